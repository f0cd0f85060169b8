//! When the attempts of an operation are due, and when they end.

use std::thread;
use std::time::Duration;

use tokio::time::Instant;

pub(crate) const FIRST_DELAY: Duration = Duration::from_millis(100);
pub(crate) const MAX_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_AFTER: Duration = Duration::from_mins(1);
/// A blocking attempt that lasted this long had reached a working server.
const LONG_ATTEMPT: Duration = Duration::from_secs(1);

/// How long an operation is retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Patience {
    /// This many times.
    Retries(u64),
    /// For this long after the operation's first failure.
    For(Duration),
    /// Until it succeeds, or fails for good.
    Unlimited,
}

impl Patience {
    pub(crate) const NONE: Self = Self::For(Duration::ZERO);
}

/// Delays that double, less up to half at random.
#[derive(Debug, Clone)]
pub struct Backoff {
    next: Duration,
    max: Duration,
}

impl Default for Backoff {
    /// The delays between the attempts of a request.
    fn default() -> Self {
        Self::new(FIRST_DELAY, MAX_DELAY)
    }
}

impl Backoff {
    /// Delays from `first` to `max`.
    pub const fn new(first: Duration, max: Duration) -> Self {
        Self { next: first, max }
    }

    /// The delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.next / 100 * (51 + getrandom::u32().unwrap_or_default() % 50);
        self.next = self.max.min(self.next.saturating_mul(2));
        delay
    }
}

/// The failures in a row of one operation, and the delays between them.
#[derive(Debug)]
pub struct Schedule {
    patience: Patience,
    backoff: Backoff,
    failed_at: Option<Instant>,
    failures: u64,
}

impl Schedule {
    /// The schedule of an operation that has not failed yet.
    pub const fn new(patience: Patience, backoff: Backoff) -> Self {
        Self { patience, backoff, failed_at: None, failures: 0 }
    }

    pub(super) fn is_unlimited(&self) -> bool {
        self.patience == Patience::Unlimited
    }

    /// Counts a failure with which the server has `asked` for a wait. Returns the delay before the
    /// next attempt, and whether the patience lasts for it.
    pub(super) fn after_failure(&mut self, asked: Duration) -> (Duration, bool) {
        let backoff = self.backoff.next_delay();
        let elapsed = self.failed_at.get_or_insert_with(Instant::now).elapsed();
        self.failures += 1;
        let is_in_time = match self.patience {
            Patience::Retries(max) => self.failures <= max,
            Patience::For(limit) => asked.saturating_add(backoff) <= limit.saturating_sub(elapsed),
            Patience::Unlimited => true,
        };
        (asked.min(MAX_RETRY_AFTER) + backoff, is_in_time)
    }

    /// Whether an attempt has failed.
    pub fn has_failed(&self) -> bool {
        self.failed_at.is_some()
    }

    /// Counts a failure of a blocking attempt, and returns the delay before the next one. The last
    /// attempt is at the end of the patience, to which at most `counted_max` of the time counts.
    pub fn delay_after_failure(&mut self, counted_max: Duration) -> Option<Duration> {
        let elapsed = self.failed_at.map_or(Duration::ZERO, |at| at.elapsed()).min(counted_max);
        let (delay, is_in_time) = self.after_failure(Duration::ZERO);
        match self.patience {
            Patience::For(limit) => {
                (elapsed < limit).then(|| delay.min(limit.saturating_sub(elapsed)))
            }
            Patience::Retries(_) | Patience::Unlimited => is_in_time.then_some(delay),
        }
    }

    /// Calls `attempt` on this thread, and again after each result for which `retries` is true.
    /// `retries` is not called for the last attempt.
    pub fn repeat<T>(
        mut self,
        mut attempt: impl FnMut() -> T,
        mut retries: impl FnMut(&T) -> bool,
    ) -> T {
        let shortest = self.backoff.clone();
        loop {
            let begun = Instant::now();
            let result = attempt();
            if begun.elapsed() >= LONG_ATTEMPT {
                self.backoff = shortest.clone();
            }
            match self.delay_after_failure(Duration::MAX).filter(|_| retries(&result)) {
                Some(delay) => thread::sleep(delay),
                None => return result,
            }
        }
    }
}
