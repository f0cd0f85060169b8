//! Errors. The server collects their members at several places, so these types only describe them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{JsonObject, skips_none};

/// The body of error responses (RFC 9457).
#[derive(JsonSchema)]
#[schemars(transform = skips_none)]
pub struct Problem {
    pub r#type: String,
    pub title: String,
    #[schemars(range(min = 400, max = 599))]
    pub status: u64,
    pub detail: String,
    pub code: String,
    /// Also in the server's log.
    pub request_id: Option<String>,
    /// The append for which an atomic request has failed.
    pub index: Option<u64>,
    /// The stream of that append, or the path of the stream whose snapshot blocks a redaction.
    pub stream: Option<String>,
    /// Some streams of a bucket.
    pub listed_streams: Option<Vec<String>>,
    /// Deleted ones that forks need.
    pub held_streams: Option<Vec<HeldStream>>,
    /// The worker that has claimed a subscription.
    pub current_holder: Option<String>,
    pub generation: Option<u64>,
    /// After a split: the store of the cluster to ask.
    pub store: Option<String>,
    /// For subscriptions: the code and a message.
    pub error: Option<JsonObject>,
    #[serde(flatten)]
    pub details: ErrorDetails,
}

#[derive(Serialize, JsonSchema)]
pub struct HeldStream {
    pub stream: String,
    pub forks: Vec<String>,
}

// What an error says beyond its code. In a request on many streams, that includes its headers.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ErrorDetails {
    pub limit: Option<u64>,
    /// The setting, or the limit of the bucket, that raises the limit.
    pub limit_name: Option<String>,
    #[schemars(extend("enum" = ["not-applied", "unknown"]))]
    pub effect: Option<String>,
    pub next_offset: Option<String>,
    pub retained_offset: Option<String>,
    pub snapshot_offset: Option<String>,
    pub closed: Option<bool>,
    /// With STREAM_REPLACED: it is still the same stream, but a redaction has changed its messages.
    pub redacted: Option<bool>,
    pub producer_epoch: Option<u64>,
    pub producer_expected_seq: Option<u64>,
    pub producer_received_seq: Option<u64>,
    /// Seconds after which to try again.
    pub retry_after: Option<u64>,
}
