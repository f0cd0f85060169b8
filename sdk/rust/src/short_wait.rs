//! A lost machine resets no connection. So a request that is safe to repeat does not wait the whole
//! timeout for its response to begin (`docs/reference/clients.md`).

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::retry::{MAX_DELAY, Patience};

/// The first wait for a response. A standby has replaced a silent owner by then.
pub const SHORT_WAIT: Duration = Duration::from_secs(7);
/// A call that is retried for less time keeps the whole timeout.
const MIN_PATIENCE: Duration = Duration::from_secs(40);
/// For so long after a late response, requests have the whole timeout.
const SLOW_SERVER: Duration = Duration::from_mins(1);

/// How long a request is certain to be repeated. One for several calls has the least of theirs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Retried {
    /// The request has the whole timeout.
    No,
    Until(Instant),
    WithoutLimit,
}

impl Retried {
    pub(crate) fn from_now(patience: Patience) -> Self {
        Self::since(Instant::now(), patience)
    }

    pub(crate) fn since(called_at: Instant, patience: Patience) -> Self {
        match patience {
            Patience::For(time) if time >= MIN_PATIENCE => {
                called_at.checked_add(time).map_or(Self::WithoutLimit, Self::Until)
            }
            Patience::For(_) | Patience::Retries(_) => Self::No,
            Patience::Unlimited => Self::WithoutLimit,
        }
    }
}

/// Decides which requests of a client have a short wait.
#[derive(Default)]
pub(crate) struct ShortWait {
    is_slow_until: Mutex<Option<Instant>>,
}

/// The wait for one response. Drop it when the response begins.
pub(crate) struct Wait<'a> {
    pub(crate) is_short: bool,
    due_at: Instant,
    of_client: &'a ShortWait,
}

impl ShortWait {
    /// The wait is `short` only if a retry can follow it.
    pub(crate) fn begin(&self, short: Duration, retried: Retried) -> Option<Wait<'_>> {
        let now = (retried != Retried::No).then(Instant::now)?;
        let due_at = now + short;
        let is_slow = self.is_slow_until.lock().is_some_and(|end| now < end);
        let is_short = !is_slow && Retried::Until(due_at + MAX_DELAY) < retried;
        Some(Wait { is_short, due_at, of_client: self })
    }
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        let now = Instant::now();
        if now >= self.due_at {
            *self.of_client.is_slow_until.lock() = Some(now + SLOW_SERVER);
        }
    }
}
