//! Decides whether a client that has data waiting reads too slowly.

use std::time::Duration;

use tokio::time::Instant;

/// While responses wait for memory, a client must read this many bytes in each
/// `slow_reader_timeout`, on average.
const BYTES_PER_TIMEOUT: u32 = 512 * 1024;

/// The client may lag behind that rate by `slow_reader_timeout` divided by this. TCP shows a steady
/// reader's progress only in steps of about 100 KiB.
const LAG_DIVISOR: u32 = 4;

/// The progress of a client since data began to wait for it.
pub(super) struct Pace {
    timeout: Duration,
    /// When the client last read data.
    moved: Instant,
    /// When the client falls below the rate, unless it reads more.
    due: Instant,
}

impl Pace {
    pub(super) fn new(timeout: Duration, now: Instant) -> Self {
        Self { timeout, moved: now, due: now + timeout / LAG_DIVISOR }
    }

    /// Notes that the client has read `len` bytes.
    pub(super) fn advance(&mut self, len: usize, now: Instant) {
        let len = u32::try_from(len).unwrap_or(u32::MAX);
        let lag = self.timeout / LAG_DIVISOR;
        let earned = (self.timeout / BYTES_PER_TIMEOUT).saturating_mul(len).min(lag);
        self.due = (self.due.max(now) + earned).min(now + lag);
        self.moved = now;
    }

    /// Whether to disconnect the client. `is_memory_short` says whether others wait for its memory.
    pub(super) fn is_too_slow(&self, now: Instant, is_memory_short: impl FnOnce() -> bool) -> bool {
        now >= self.moved + self.timeout || (now >= self.due && is_memory_short())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(30);

    /// The second in which a client is cut whose `rate` of bytes a second shows in steps.
    fn cut_at(rate: usize, is_memory_short: bool) -> Option<u64> {
        const STEP_BYTES: usize = 96 * 1024;
        let start = Instant::now();
        let mut pace = Pace::new(TIMEOUT, start);
        let mut unseen = 0;
        (1..600).find(|second| {
            let now = start + Duration::from_secs(*second);
            unseen += rate;
            if unseen >= STEP_BYTES {
                pace.advance(unseen - unseen % STEP_BYTES, now);
                unseen %= STEP_BYTES;
            }
            pace.is_too_slow(now, || is_memory_short)
        })
    }

    #[test]
    fn without_a_shortage_only_a_silent_client_is_cut() {
        assert_eq!(cut_at(0, false), Some(30));
        assert_eq!(cut_at(4_000, false), None);
    }

    #[test]
    fn in_a_shortage_only_a_client_below_the_rate_is_cut() {
        assert_eq!(cut_at(0, true), Some(8));
        assert!(cut_at(15_000, true).is_some());
        assert_eq!(cut_at(18_000, true), None);
    }
}
