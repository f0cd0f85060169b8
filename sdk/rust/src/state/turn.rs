//! The calls of a handle take turns. An outage counts against the retries of all that wait.

use std::time::Duration;

use tokio::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::loader::Folded;
use crate::error::{HeadwaterError, Result};
use crate::retry::{Failure, Kind, Patience};

/// A call that is out of time by less than this still gets one attempt.
const GRACE: Duration = Duration::from_secs(1);

/// What one call leaves to the next.
#[derive(Default)]
pub(super) struct Kept<S> {
    /// A call takes the state out, so that a panic or a cancellation leaves none.
    pub(super) folded: Option<Folded<S>>,
    outage: Option<Outage>,
}

/// The calls in a row that have given up their retries.
struct Outage {
    since: Instant,
    /// The last error, from the second call on. The first can be due to that call alone.
    repeated_error: Option<HeadwaterError>,
}

pub(super) struct Turn<'a, S> {
    pub(super) kept: MutexGuard<'a, Kept<S>>,
    /// How long this call may still retry. The time that it has waited during an outage is used up,
    /// or each of the waiting calls would retry for the whole time, one after another.
    pub(super) patience: Patience,
    began: Instant,
}

impl<'a, S> Turn<'a, S> {
    /// Fails if an outage has used up `retry_for` meanwhile. Other waiting does not count.
    pub(super) async fn wait(kept: &'a Mutex<Kept<S>>, retry_for: Duration) -> Result<Self> {
        let called = Instant::now();
        let mut kept = kept.lock().await;
        let outage = kept.outage.as_ref();
        let lost = outage.map_or(Duration::ZERO, |outage| outage.since.max(called).elapsed());
        if lost.saturating_sub(retry_for) > GRACE
            && let Some(error) = outage.and_then(|outage| outage.repeated_error.clone())
        {
            return Err(error);
        }
        let patience = Patience::For(retry_for.saturating_sub(lost));
        if let Some(folded) = &mut kept.folded {
            folded.patience = patience;
        }
        Ok(Self { kept, patience, began: Instant::now() })
    }

    /// Notes whether the call has met an outage, and passes on its result.
    pub(super) fn record<T>(&mut self, result: Result<T>) -> Result<T> {
        let failure = result.as_ref().err().cloned().map(Failure::from);
        let earlier = self.kept.outage.take();
        if let Some(Failure { error, kind: Kind::Temporary }) = failure {
            self.kept.outage = Some(match earlier {
                Some(Outage { since, .. }) => Outage { since, repeated_error: Some(error) },
                None => Outage { since: self.began, repeated_error: None },
            });
        }
        result
    }
}
