//! Which limits of the operating system count for a server.

use headwater_os::platform;

use crate::config::Config;

/// The limits of this process, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct SystemLimits {
    /// At this one, the kernel kills the process.
    pub(super) container: Option<u64>,
    /// Above this one, the kernel throttles it.
    pub(super) high: Option<u64>,
    pub(super) machine: Option<u64>,
}

impl SystemLimits {
    pub(super) fn read(container: Option<u64>) -> Self {
        let platform = platform::current();
        let machine = platform.machine_memory().map(|memory| memory.total);
        Self { container, high: platform.memory_high(), machine }
    }

    /// The lowest limit for which the server may refuse requests.
    pub(super) fn for_refusals(self, config: &Config) -> Option<u64> {
        let others = [self.high, self.machine].into_iter().flatten();
        others.filter(|_| config.counts_all_memory_limits).chain(self.container).min()
    }

    /// The lowest limit for buffers and warnings.
    pub(super) fn for_warnings(self, config: &Config) -> Option<u64> {
        self.for_refusals(config).into_iter().chain(self.high).min()
    }
}
