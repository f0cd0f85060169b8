//! The period in which a benchmark measures.

use std::time::Duration;

use tokio::time::Instant;

/// The measured period.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Window {
    pub(crate) from: Instant,
    pub(crate) until: Instant,
}

impl Window {
    /// A window that begins after the warm-up.
    pub(crate) fn after(warm_up: Duration, length: Duration) -> Self {
        let from = Instant::now() + warm_up;
        Self { from, until: from + length }
    }

    /// Elapsed time of the window.
    pub(crate) fn elapsed(self) -> Duration {
        Instant::now().min(self.until).saturating_duration_since(self.from)
    }
}
