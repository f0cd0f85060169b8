//! A connection can die without a reset, and only a timeout shows that. So a request that will be
//! repeated does not wait for the whole timeout at first.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use headwater_client::internal::{Hop, SHORT_WAIT, Sent};

/// A first attempt waits for the timeout divided by this, or for [`SHORT_WAIT`] if that is less.
const TIMEOUT_DIVISOR: u32 = 3;
/// A first attempt waits at least this many times as long as the previous response took.
const SLOWDOWN_MAX: u32 = 2;

/// How long the short requests of one client wait for their responses.
#[derive(Debug)]
pub(super) struct Waits {
    timeout: Duration,
    is_first_attempt: AtomicBool,
    /// How long the previous response took to begin.
    latency: Mutex<Option<Duration>>,
}

impl Waits {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { timeout, is_first_attempt: AtomicBool::new(false), latency: Mutex::new(None) }
    }

    pub(super) fn first_attempt<T>(&self, request: impl FnOnce() -> T) -> T {
        self.is_first_attempt.store(true, Ordering::Relaxed);
        let result = request();
        self.is_first_attempt.store(false, Ordering::Relaxed);
        result
    }

    pub(super) fn send(&self, hop: Hop, body: Option<&[u8]>) -> Sent {
        let latency = || self.latency.lock().unwrap_or_else(PoisonError::into_inner);
        let usual = latency().filter(|_| self.is_first_attempt.load(Ordering::Relaxed));
        let shortest = SHORT_WAIT.min(self.timeout / TIMEOUT_DIVISOR);
        let limit = usual
            .map_or(self.timeout, |usual| (usual * SLOWDOWN_MAX).clamp(shortest, self.timeout));
        let begun = Instant::now();
        hop.send(body, limit).inspect(|_| *latency() = Some(begun.elapsed()))
    }
}
