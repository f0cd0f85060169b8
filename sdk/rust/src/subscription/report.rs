//! What a worker tells the server about a wake, and the server's response.

use serde::Deserialize;
use serde_json::{Value, json};

pub(super) enum Report {
    /// Only extends the lease.
    Heartbeat,
    /// Moves a cursor.
    Ack(Value),
    /// Ends the wake, with its last ack if that has not been sent.
    Done(Option<Value>),
    /// Ends the wake, and counts as no failure of its streams.
    Release,
}

impl Report {
    pub(super) fn ends_wake(&self) -> bool {
        matches!(self, Self::Done(_) | Self::Release)
    }

    /// A JSON object, without the members that name the wake.
    pub(super) fn into_body(self) -> Value {
        match self {
            Self::Heartbeat => json!({ "acks": [], "done": false }),
            Self::Ack(ack) => json!({ "acks": [ack], "done": false }),
            Self::Done(ack) => json!({ "acks": ack.as_slice(), "done": true }),
            Self::Release => json!({}),
        }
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
