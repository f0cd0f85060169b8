//! What only Linux offers to a benchmark: precise timers, and the resource usage of any process.

#[cfg(target_os = "linux")]
mod timerfd;

use std::io;
use std::path::{Path, PathBuf};

use tokio::time::Instant;

/// The most precise timer of this system.
#[derive(Debug)]
pub(crate) enum Timer {
    #[cfg(target_os = "linux")]
    Kernel(timerfd::TimerFd),
    /// Up to a millisecond late.
    Runtime,
}

impl Timer {
    #[cfg_attr(not(target_os = "linux"), expect(clippy::unnecessary_wraps, reason = "as on Linux"))]
    pub(crate) fn new() -> io::Result<Self> {
        #[cfg(target_os = "linux")]
        if !is_portable_forced() {
            return timerfd::TimerFd::new().map(Self::Kernel);
        }
        Ok(Self::Runtime)
    }

    /// Waits until `moment`. Returns immediately if it has passed.
    pub(crate) async fn until(&self, moment: Instant) -> io::Result<()> {
        match self {
            #[cfg(target_os = "linux")]
            Self::Kernel(timer) => timer.until(moment).await?,
            Self::Runtime if moment <= Instant::now() => {}
            Self::Runtime => tokio::time::sleep_until(moment).await,
        }
        Ok(())
    }
}

/// Whether a test has selected the portable implementation, as for the server.
fn is_portable_forced() -> bool {
    std::env::var_os("HEADWATER_TEST_PORTABLE").is_some_and(|value| value == "1")
}

/// The directory of a process in `/proc`, if the system has that.
pub(crate) fn proc_dir(pid: &str) -> Option<PathBuf> {
    (cfg!(target_os = "linux") && !is_portable_forced()).then(|| Path::new("/proc").join(pid))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn a_reused_timer_never_returns_early() {
        for timer in [Timer::new().expect("a timer"), Timer::Runtime] {
            let mut moment = Instant::now();
            timer.until(moment).await.expect("past moments are fine");
            for _ in 0..20 {
                moment += Duration::from_micros(300);
                timer.until(moment).await.expect("a timer");
                assert!(Instant::now() >= moment);
            }
        }
    }
}
