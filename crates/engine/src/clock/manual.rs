//! A clock for tests, and for data that must not expire while it is read.

use std::sync::Arc;

use headwater_core::ids::WallTime;
use headwater_core::state::Uptime;
use parking_lot::Mutex;

use super::Clock;

/// A clock that moves only when it is told to. Clones share their time. Times are milliseconds.
#[derive(Debug, Clone)]
pub struct ManualClock(Arc<Mutex<Times>>);

#[derive(Debug)]
struct Times {
    wall: u64,
    monotonic: u64,
    uptime: Option<Uptime>,
}

impl ManualClock {
    /// A clock at `wall`, on a machine whose uptime is unknown.
    pub fn at(wall: u64) -> Self {
        Self(Arc::new(Mutex::new(Times { wall, monotonic: 0, uptime: None })))
    }

    /// The same on a machine that has been up for `ms`.
    pub fn with_uptime(wall: u64, ms: u64) -> Self {
        let uptime = Some(Uptime { boot: 0, ms });
        Self(Arc::new(Mutex::new(Times { wall, monotonic: ms, uptime })))
    }

    /// Lets time pass on all clocks.
    pub fn pass(&self, ms: u64) {
        self.advance(ms, ms);
    }

    /// Suspends the machine for `ms`, which the monotonic clock does not count.
    pub fn sleep(&self, ms: u64) {
        self.advance(ms, 0);
    }

    /// Sets the wall clock forward or back, like an operator or NTP.
    pub fn jump(&self, to: u64) {
        self.0.lock().wall = to;
    }

    /// Starts the machine anew, which invalidates earlier uptimes.
    pub fn reboot(&self) {
        if let Some(uptime) = &mut self.0.lock().uptime {
            uptime.boot += 1;
        }
    }

    fn advance(&self, ms: u64, awake_ms: u64) {
        let mut times = self.0.lock();
        times.wall += ms;
        times.monotonic += awake_ms;
        if let Some(uptime) = &mut times.uptime {
            uptime.ms += ms;
        }
    }
}

impl Clock for ManualClock {
    fn wall(&self) -> WallTime {
        WallTime(self.0.lock().wall)
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.lock().monotonic
    }

    fn uptime(&self) -> Option<Uptime> {
        self.0.lock().uptime
    }
}
