//! A failed webhook is sent again after a growing delay (`protocol.md` §25.3), which can go on
//! without end. Many failing webhooks then have two needs that conflict. Their requests should be
//! spread out, so that they do not reach the receiver together. But their log entries should be
//! written together, because an object store bills each commit.
//!
//! This module separates the two. Each request leaves at its own random time, `retry_at`. Once the
//! delay has reached its maximum, the entries are written at the *shared times* before and after
//! the request, which are the multiples of [`SHARED_PERIOD_MS`] and the same for all webhooks:
//!
//! ```text
//! shared time              retry_at                shared time
//! ─────┼──────────────────────┼─────────────────────────┼─────►
//! the wake is prepared    the request fails    the retry is recorded
//! ```

use super::Backlog;
use super::progress::{SHARED_PERIOD_MS, delay_ms, is_longest_delay, shared_time_before};
use crate::entry::SubscriptionChange as Change;
use crate::ids::NodeTime;
use crate::state::Now;
use crate::values::{Progress, Subscription, Tail};

/// The longest delay that a receiver or a worker can ask for, in milliseconds.
pub(super) const RETRY_AFTER_MS_MAX: u64 = 3_600_000;

/// A prepared retry is late after a tenth of its lease, but not before this many milliseconds.
const LATE_MS_MIN: u64 = 1_000;

/// Why a webhook request has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// A sentence for `last_error`.
    pub error: String,
    /// How long the receiver has asked the server to wait, in milliseconds.
    pub retry_after_ms: Option<u64>,
}

impl Failure {
    /// The failure of a request that has outlasted its lease.
    pub fn unanswered() -> Self {
        "no response before the end of the lease".into()
    }
}

impl<T: Into<String>> From<T> for Failure {
    fn from(error: T) -> Self {
        Self { error: error.into(), retry_after_ms: None }
    }
}

/// A failure with the time of the next attempt. It can be recorded later, even after the lease.
#[derive(Debug, Clone)]
pub struct Retry {
    generation: u64,
    error: String,
    at: NodeTime,
}

impl Progress {
    /// The retry after a failure at `now`. It has its own jitter, even at the longest delay.
    pub fn retry(&self, failure: &Failure, random: u64, now: NodeTime) -> Retry {
        let asked_ms = failure.retry_after_ms.unwrap_or(0).min(RETRY_AFTER_MS_MAX);
        let jitter_ms = random % (asked_ms / 5).clamp(1, SHARED_PERIOD_MS);
        let at = now.plus(delay_ms(self.failures, random).max(asked_ms + jitter_ms));
        Retry { generation: self.generation, error: failure.error.clone(), at }
    }

    /// Records a retry, unless its wake was delivered or has ended meanwhile.
    pub fn record(&mut self, retry: &Retry) {
        if self.is_undelivered(retry.generation) {
            self.fail_until(&retry.error, retry.at);
        }
    }

    /// Whether the wake has this generation, and has not reached a worker.
    pub fn is_undelivered(&self, generation: u64) -> bool {
        self.generation == generation && self.wake.as_ref().is_some_and(|wake| !wake.is_delivered)
    }

    /// Whether failures have led to the longest delay, and nobody has cut it short.
    pub fn has_longest_delay(&self) -> bool {
        self.failures.checked_sub(1).is_some_and(is_longest_delay) && self.next_attempt().is_some()
    }

    /// When to record a failure that happens `now`.
    pub fn record_at(&self, now: NodeTime) -> NodeTime {
        if self.has_longest_delay() { shared_time_before(now.plus(SHARED_PERIOD_MS)) } else { now }
    }

    /// When to prepare the wake of the next retry. `None` if there is nothing to prepare.
    pub fn prepare_at(&self, backlog: Backlog, now: Now) -> Option<NodeTime> {
        let is_paused = self.is_paused || now.is_paused;
        let will_retry = backlog != Backlog::Empty && !is_paused && now.node < self.retry_at;
        let needs_wake = will_retry && self.current(self.retry_at).is_none();
        (needs_wake && self.has_longest_delay()).then(|| shared_time_before(self.retry_at))
    }
}

impl Subscription {
    /// Gives the next retry a wake with a whole lease, so that its request needs no entry. A wake
    /// that is still running is extended, since a worker may have it.
    pub(super) fn prepare(&self, pending: &[Tail], random: u64, now: NodeTime) -> Vec<Change> {
        let retry_at = self.progress.retry_at;
        let mut changes = vec![self.progressed(|progress| {
            progress.woken(random, now).lease_until = Some(self.lease_from(retry_at));
            progress.retry_at = retry_at;
        })];
        if self.progress.current(now).is_none() {
            changes.push(Change::Announced(pending.to_vec()));
        }
        changes
    }

    /// Whether a prepared retry has lost much of its lease, in a queue or during a restart.
    pub(super) fn is_retry_late(&self, now: NodeTime) -> bool {
        let retry_at = self.progress.retry_at;
        let is_prepared = self.progress.has_longest_delay()
            && self.progress.lease_until() == Some(self.lease_from(retry_at));
        let late_ms = (self.definition.config.lease_ttl_ms / 10).max(LATE_MS_MIN);
        is_prepared && retry_at.plus(late_ms) <= now
    }

    /// Moves the retry to `now`, with a whole lease. An answer after the lease would not count.
    pub(super) fn move_retry(&self, now: NodeTime) -> Change {
        self.progressed(|progress| {
            progress.retry_at = now;
            let is_running = progress.current(now).is_some();
            if let Some(wake) = progress.wake.as_mut().filter(|_| is_running) {
                wake.lease_until = Some(self.lease_from(now));
            }
        })
    }
}
