//! Which limits of the operating system count for a server.

use headwater_os::platform;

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

    pub(super) fn lowest(self) -> Option<u64> {
        [self.container, self.high, self.machine].into_iter().flatten().min()
    }
}
