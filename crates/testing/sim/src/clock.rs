//! Simulated clocks, which advance only when the test says so.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use headwater_core::ids::WallTime;
use headwater_core::state::Uptime;
use headwater_engine::clock::Clock;

/// Start time of every simulation: midnight of 2030-01-01 UTC.
pub(crate) const EPOCH_MS: u64 = 1_893_456_000_000;

/// The machine's clocks. Clones share their time. The monotonic clock continues after a restart of
/// the process, as on a machine that did not reboot.
#[derive(Debug, Clone)]
pub(crate) struct SimClock {
    wall: Arc<AtomicU64>,
    monotonic: Arc<AtomicU64>,
    boot: Arc<AtomicU64>,
}

impl SimClock {
    /// Clocks at the epoch.
    pub(crate) fn new() -> Self {
        Self {
            wall: Arc::new(AtomicU64::new(EPOCH_MS)),
            monotonic: Arc::new(AtomicU64::new(1_000)),
            boot: Arc::default(),
        }
    }

    /// Advances both clocks.
    pub(crate) fn advance(&self, ms: u64) {
        self.wall.fetch_add(ms, Ordering::Relaxed);
        self.monotonic.fetch_add(ms, Ordering::Relaxed);
    }

    /// Simulates a reboot, which invalidates the uptime.
    pub(crate) fn reboot(&self) {
        self.boot.fetch_add(1, Ordering::Relaxed);
    }

    /// Sets the wall clock forward or back, like an operator or NTP.
    pub(crate) fn jump_wall(&self, ms: i64) {
        let now = self.wall.load(Ordering::Relaxed);
        self.wall.store(now.saturating_add_signed(ms).max(EPOCH_MS), Ordering::Relaxed);
    }
}

impl Clock for SimClock {
    fn wall(&self) -> WallTime {
        WallTime(self.wall.load(Ordering::Relaxed))
    }

    fn uptime(&self) -> Option<Uptime> {
        let boot = u128::from(self.boot.load(Ordering::Relaxed));
        Some(Uptime { boot, ms: self.monotonic_ms() })
    }

    fn monotonic_ms(&self) -> u64 {
        self.monotonic.load(Ordering::Relaxed)
    }
}
