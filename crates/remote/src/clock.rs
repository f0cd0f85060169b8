//! The clock for leases, timeouts and pauses.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use headwater_core::ids::WallTime;
use rustix::time::{ClockId, clock_gettime};

/// A monotonic clock that also counts the time in which the machine is suspended.
pub trait Clock: Send + Sync {
    /// The time since a fixed point.
    fn now(&self) -> Duration;

    /// The wall clock. It only labels states for a restore to a point in time.
    fn wall_time(&self) -> WallTime;

    /// Blocks the calling thread.
    fn sleep(&self, duration: Duration);
}

/// `CLOCK_BOOTTIME`. An `Instant` stands still during a suspend, and would extend a lease.
#[derive(Debug)]
pub struct BootClock;

impl Clock for BootClock {
    fn now(&self) -> Duration {
        clock_gettime(ClockId::Boottime).try_into().expect("the time since boot is not negative")
    }

    fn wall_time(&self) -> WallTime {
        WallTime(millis(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()))
    }

    fn sleep(&self, duration: Duration) {
        std::thread::sleep(duration);
    }
}

/// A duration in whole milliseconds.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
