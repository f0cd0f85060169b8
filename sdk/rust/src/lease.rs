//! The lease of a stream in a pool, and what connects the writes that require it to its worker.

use std::fmt;
use std::sync::Arc;

use tokio::sync::watch;

use crate::cancellation::Cancellation;
use crate::error::{HeadwaterError, Result};

/// The refusal of a request whose wake has ended.
pub(crate) const ENDED_CODE: &str = "FENCED";

/// Names the lease that a worker of a pool has on one stream. It grants no rights.
///
/// Pass it to [`with_lease`](crate::AsyncBucket::with_lease). Another process can use its text, but
/// the worker knows nothing of the writers of a lease that was made from that text.
#[derive(Clone)]
pub struct Lease(Arc<State>);

struct State {
    text: String,
    /// Cancels the lease's handler.
    cancellation: Cancellation,
    writers: watch::Sender<Writers>,
}

#[derive(Default)]
struct Writers {
    sending: usize,
    /// The failures that no call has returned to the application.
    unreported: usize,
    last_error: Option<HeadwaterError>,
}

/// Delays the acks of a lease while a writer sends.
pub(crate) struct Unflushed(Lease);

/// Prevents the acks of a lease until the application learns that a writer has lost messages.
#[derive(Debug)]
pub(crate) struct UnreportedLoss(Lease);

impl Lease {
    /// The value of the header `Stream-Lease`.
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    /// Without this check, a handler of another type of subscription would write unguarded.
    pub(crate) fn required(lease: Option<&Self>) -> Result<Self> {
        let lease = lease.filter(|lease| !lease.as_str().is_empty()).cloned();
        lease.ok_or_else(|| {
            HeadwaterError::bad_argument("the lease is missing: only a pool has one")
        })
    }

    pub(crate) fn cancellation(&self) -> &Cancellation {
        &self.0.cancellation
    }

    /// Cancels the handler if the `refusal` of a write shows that the lease has ended.
    pub(crate) fn note_refusal(&self, refusal: &HeadwaterError) {
        if refusal.code() == Some(ENDED_CODE) {
            self.0.cancellation.cancel();
        }
    }

    pub(crate) fn begin_sending(&self) -> Unflushed {
        self.0.writers.send_modify(|writers| writers.sending += 1);
        Unflushed(self.clone())
    }

    pub(crate) fn note_loss(&self, error: HeadwaterError) -> UnreportedLoss {
        self.0.writers.send_modify(|writers| {
            writers.unreported += 1;
            writers.last_error = Some(error);
        });
        UnreportedLoss(self.clone())
    }

    /// Waits until no writer sends. Fails if one has lost messages, and no call has said so.
    pub(crate) async fn flush(&self) -> Result<()> {
        let mut writers = self.0.writers.subscribe();
        let Ok(writers) = writers.wait_for(|it| it.sending == 0).await else { return Ok(()) };
        writers.last_error.clone().filter(|_| writers.unreported > 0).map_or(Ok(()), Err)
    }
}

impl From<&str> for Lease {
    fn from(text: &str) -> Self {
        let (cancellation, writers) = Default::default();
        Self(Arc::new(State { text: text.to_owned(), cancellation, writers }))
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Lease").field(&self.as_str()).finish()
    }
}

impl Drop for Unflushed {
    fn drop(&mut self) {
        self.0.0.writers.send_modify(|writers| writers.sending -= 1);
    }
}

impl UnreportedLoss {
    pub(crate) fn mark_reported(self) {
        self.0.0.writers.send_modify(|writers| writers.unreported -= 1);
    }
}
