//! What a worker tells the server about a wake, and the server's response.

use std::error::Error;
use std::iter;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{LinkedStream, RetryAfter};
use crate::page::Batch;

/// These two are the server's limits.
const MAX_ERROR_BYTES: usize = 512;
const MAX_DELAY: Duration = Duration::from_hours(1);

pub(super) enum Report {
    /// Only extends the lease.
    Heartbeat,
    /// Moves a cursor.
    Ack(Ack),
    /// Ends the wake, with the acks that have not been sent.
    Done(Vec<Ack>, Option<Failure>),
    /// Ends the wake, and counts as no failure of its streams.
    Release,
}

#[derive(Clone, Serialize)]
pub(super) struct Ack {
    pub(super) stream: String,
    offset: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    incarnation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) alarm_at_ms: Option<u64>,
}

/// A report as the server gets it. Only a pool's wake is named by its `lease`.
#[derive(Default, Serialize)]
pub(super) struct ReportBody {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lease: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    acks: Option<Vec<Ack>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    done: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u128>,
}

/// Why the turn of a pool's stream has failed.
pub(super) struct Failure {
    error: String,
    delay: Option<Duration>,
}

impl Report {
    pub(super) fn ends_wake(&self) -> bool {
        matches!(self, Self::Done(..) | Self::Release)
    }

    /// Without the members that name the wake.
    pub(super) fn into_body(self) -> ReportBody {
        let with =
            |acks, done| ReportBody { acks: Some(acks), done: Some(done), ..ReportBody::default() };
        match self {
            Self::Heartbeat => with(Vec::new(), false),
            Self::Ack(ack) => with(vec![ack], false),
            Self::Done(acks, None) => with(acks, true),
            Self::Done(acks, Some(Failure { error, delay })) => {
                let delay_ms = delay.map(|delay| delay.min(MAX_DELAY).as_micros().div_ceil(1000));
                ReportBody { error: Some(error), retry_after_ms: delay_ms, ..with(acks, true) }
            }
            Self::Release => ReportBody::default(),
        }
    }
}

impl Ack {
    pub(super) fn after(batch: &Batch, linked: &LinkedStream) -> Self {
        // The server knows the incarnation if the wake names it.
        let incarnation = batch.incarnation.as_ref().filter(|_| linked.incarnation.is_none());
        let (stream, offset) = (linked.stream.clone(), batch.offset.clone());
        Self { stream, offset, incarnation: incarnation.cloned(), alarm_at_ms: None }
    }
}

impl Failure {
    /// The server takes an empty text for no failure.
    pub(super) fn new(text: &str) -> Self {
        let text = if text.is_empty() { "an error without a message" } else { text };
        Self { error: text[..text.floor_char_boundary(MAX_ERROR_BYTES)].to_owned(), delay: None }
    }

    pub(super) fn of(error: &(dyn Error + 'static)) -> Self {
        let mut causes = iter::successors(Some(error), |error| (*error).source());
        let delay = causes.find_map(|cause| cause.downcast_ref()).map(|RetryAfter(delay)| *delay);
        Self { delay, ..Self::new(&error.to_string()) }
    }
}

#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub(super) struct Acknowledged {
    /// Whether the wake has ended, and streams are pending.
    pub(super) next_wake: bool,
    /// The streams that were deleted, replaced or unlinked.
    pub(super) skipped: Vec<String>,
}
