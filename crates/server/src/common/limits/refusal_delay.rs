//! Delays responses with the status 429 while they are frequent.
//!
//! A refusal is faster than an append. So a client that retries without a pause would send more
//! requests with a limit than without one, and take the processor from other clients.

use std::num::NonZeroU32;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use headwater_core::ids::NodeTime;
use headwater_uplink::wire::Tokens;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::{Rate, Refill};

/// The refusals a second that a node sends at once.
const IMMEDIATE_MAX: NonZeroU32 = NonZeroU32::new(100).expect("not zero");

/// The delays of further ones. They are short beside the least `Retry-After`, which is one second.
/// With equal delays, all connections of a client would retry at the same moment.
const DELAYS_MS: Range<u64> = 50..150;

/// Counts the refusals of a node.
#[derive(Debug)]
pub(crate) struct RefusalDelay {
    /// The token bucket of immediate refusals, as [`Refill::count`] takes it.
    full_at: Mutex<u64>,
    /// Permits for refusals that wait. Without one, a refusal is sent at once.
    waiting: Semaphore,
    /// How many refusals have waited.
    delayed: AtomicU64,
}

impl RefusalDelay {
    pub(crate) fn with_permits(permits: usize) -> Self {
        let waiting = Semaphore::new(permits.min(Semaphore::MAX_PERMITS));
        Self { full_at: Mutex::new(0), waiting, delayed: AtomicU64::new(0) }
    }

    /// Counts a refusal, and resolves when it may be sent.
    pub(crate) async fn wait(&self, now: NodeTime) {
        if let Some(_waiting) = self.count(now) {
            tokio::time::sleep(self.next_delay()).await;
        }
    }

    fn next_delay(&self) -> Duration {
        let number = self.delayed.fetch_add(1, Ordering::Relaxed);
        Duration::from_millis(DELAYS_MS.start + number % (DELAYS_MS.end - DELAYS_MS.start))
    }

    /// `None` if the refusal is sent at once.
    fn count(&self, now: NodeTime) -> Option<SemaphorePermit<'_>> {
        let refill = Refill::new(Rate { per_second: IMMEDIATE_MAX, burst: IMMEDIATE_MAX });
        let shortage = refill.count(&mut self.full_at.lock(), now, Tokens::Request);
        shortage.and_then(|_| self.waiting.try_acquire().ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn immediate(delay: &RefusalDelay, now_ms: u64) -> usize {
        (0..1000).take_while(|_| delay.count(NodeTime(now_ms)).is_none()).count()
    }

    #[test]
    fn a_hundred_refusals_a_second_are_not_delayed() {
        let delay = RefusalDelay::with_permits(1);
        assert_eq!([0, 0, 500, 9000].map(|now_ms| immediate(&delay, now_ms)), [100, 0, 50, 100]);
    }

    #[test]
    fn consecutive_refusals_get_different_delays() {
        let delay = RefusalDelay::with_permits(1);
        assert!((0..200).map(|_| delay.next_delay().as_millis()).eq((50..150).chain(50..150)));
    }

    #[test]
    fn refusals_are_not_delayed_while_all_permits_are_taken() {
        let delay = RefusalDelay::with_permits(2);
        let waiting: Vec<_> = (0..1000).filter_map(|_| delay.count(NodeTime(0))).collect();
        assert_eq!(waiting.len(), 2);
        drop(waiting);
        assert!(delay.count(NodeTime(0)).is_some());
    }
}
