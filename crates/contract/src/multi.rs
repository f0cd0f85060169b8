//! Requests on many streams. The server parses and writes them without these types, since their
//! messages pass through it as bytes.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::common::{Either, JsonObject, skips_none};
use crate::problem::ErrorDetails;

#[derive(Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MultiAppend {
    /// 1 to 1000 appends.
    pub appends: Vec<StreamAppend>,
    /// Apply all appends or none.
    pub atomic: Option<bool>,
}

#[derive(Default, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StreamAppend {
    pub stream: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages: Option<Vec<Value>>,
    /// In a body of frames: the number of messages.
    pub frames: Option<u64>,
    pub content_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub producer: Option<ProducerStamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_offset: Option<String>,
    pub incarnation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub close: Option<bool>,
    /// Create the stream if it is missing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub create: Option<Either<bool, NewStream>>,
    /// Attributes to set if the append is stored. null removes one, and others stay.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attrs: Option<JsonObject>,
}

#[derive(Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProducerStamp {
    pub id: String,
    pub epoch: u64,
    pub seq: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_age_ms: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewStream {
    pub ttl_seconds: Option<u64>,
    /// RFC 3339. It excludes ttl_seconds.
    pub expires_at: Option<String>,
    pub retention_rule: Option<String>,
    pub attrs: Option<JsonObject>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MultiAppendResults {
    pub results: Vec<AppendResult>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = skips_none)]
pub struct AppendResult {
    #[serde(flatten)]
    pub outcome: Outcome,
    pub producer_seq: Option<u64>,
    pub duplicate: Option<bool>,
}

// What the result of each stream has.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Outcome {
    /// The status of the same request on this stream alone.
    #[schemars(with = "u64")]
    pub status: u16,
    pub code: Option<String>,
    pub detail: Option<String>,
    pub incarnation: Option<String>,
    pub record_start: Option<u64>,
    pub record_next: Option<u64>,
    #[serde(flatten)]
    pub details: ErrorDetails,
}

#[derive(JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MultiRead {
    /// 1 to 1000 names of streams, each with the offset at which to begin: -1, oldest, now, a
    /// next_offset, or tail-N for the last N bytes.
    pub streams: BTreeMap<String, Either<String, ReadPosition>>,
}

#[derive(JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ReadPosition {
    pub offset: String,
    pub incarnation: Option<String>,
    /// A stream with a snapshot is then 412.
    #[serde(default)]
    pub if_no_snapshot: bool,
}

#[derive(JsonSchema)]
pub struct MultiReadResults {
    pub streams: Vec<ReadResult>,
}

#[derive(JsonSchema)]
#[schemars(transform = skips_none)]
pub struct ReadResult {
    #[serde(flatten)]
    pub outcome: Outcome,
    pub stream: String,
    pub messages: Vec<Value>,
    /// With times=true, for JSON: when each message was appended, in milliseconds since 1970.
    pub times: Option<Vec<Option<u64>>>,
    pub up_to_date: Option<bool>,
    /// The offset was beyond the end of the stream.
    pub beyond_tail: Option<bool>,
    /// With `if_no_snapshot`, if it has one.
    pub retention_rule: Option<String>,
    /// Unless the stream has JSON.
    #[schemars(extend("enum" = ["base64"]))]
    pub encoding: Option<String>,
    pub content_type: Option<String>,
}
