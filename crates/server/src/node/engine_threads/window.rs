//! The commit window: spaces the commits to an object store, since each one is a paid request.

use std::thread;
use std::time::{Duration, Instant};

use headwater_engine::Engine;

/// The time for an answer to reach a writer in the same region, and for its next write to arrive.
const ROUND_TRIP: Duration = Duration::from_millis(8);
/// A slow commit has more writers to answer, so the wait grows by one part in this many of it.
const LINGER_GROWTH_DIVISOR: u32 = 25;
/// The wait takes at most one part in this many of the commit.
const LINGER_SHARE_DIVISOR: u32 = 4;
const LINGER_MAX: Duration = Duration::from_millis(20);

/// How often the queue is checked during the wait.
const CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// When the next commit may begin.
pub(super) struct CommitWindow {
    length: Duration,
    ends_at: Instant,
    lingers_until: Instant,
    /// The number of groups that were committed or queued at the end of the last commit.
    writers: u64,
}

impl CommitWindow {
    pub(super) fn new(length: Duration) -> Self {
        let now = Instant::now();
        Self { length, ends_at: now, lingers_until: now, writers: 0 }
    }

    /// Runs `commit` when the window of the last commit has ended, or at once if a frame is full.
    pub(super) fn pace<T>(&mut self, engine: &Engine, commit: impl FnOnce() -> T) -> T {
        let (store, durable) = (engine.store(), engine.store().durable());
        let queued = || store.enqueued().0 - durable.0;
        while !store.has_full_frame() {
            let due = self.due(queued());
            let Some(rest) = due.checked_duration_since(Instant::now()) else { break };
            thread::sleep(rest.min(CHECK_INTERVAL));
        }
        let began = Instant::now();
        let committed = commit();
        self.note_commit(began, began.elapsed(), queued());
        committed
    }

    /// When a commit of `queued` groups may begin.
    fn due(&self, queued: u64) -> Instant {
        if queued < self.writers { self.lingers_until } else { self.ends_at }
    }

    fn note_commit(&mut self, began: Instant, took: Duration, writers: u64) {
        self.ends_at = began + self.length;
        self.lingers_until = self.ends_at.max(began + took + linger(took));
        self.writers = writers;
    }
}

/// How long the next commit waits for the writers that were just answered. Otherwise they would
/// miss it, and each write would take two commits. Other writes lose half of that time on average.
fn linger(commit: Duration) -> Duration {
    let wanted = ROUND_TRIP + commit / LINGER_GROWTH_DIVISOR;
    wanted.min(commit / LINGER_SHARE_DIVISOR).min(LINGER_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WRITERS: u64 = 4;

    /// The milliseconds from the beginning of a commit to that of the next one.
    fn interval_ms(window_ms: u64, commit_ms: u64, queued: u64) -> u128 {
        let mut window = CommitWindow::new(Duration::from_millis(window_ms));
        let began = Instant::now();
        window.note_commit(began, Duration::from_millis(commit_ms), WRITERS);
        window.due(queued).duration_since(began).as_millis().max(commit_ms.into())
    }

    #[test]
    fn a_commit_waits_a_round_trip_for_missing_writers() {
        assert_eq!(interval_ms(50, 50, WRITERS - 1), 60);
        assert_eq!(interval_ms(50, 100, WRITERS - 1), 112);
    }

    #[test]
    fn a_commit_begins_when_all_writers_are_back() {
        assert_eq!(interval_ms(50, 100, WRITERS), 100);
    }

    #[test]
    fn the_wait_is_short_after_a_fast_commit_and_limited_after_a_slow_one() {
        assert_eq!(interval_ms(0, 8, 1), 10);
        assert_eq!(interval_ms(50, 3000, 1), 3020);
    }

    #[test]
    fn commits_that_fit_into_the_window_are_one_window_apart() {
        for (commit_ms, queued) in [(1, 1), (1, WRITERS), (40, 1), (40, 1000)] {
            assert_eq!(interval_ms(50, commit_ms, queued), 50);
        }
    }
}
