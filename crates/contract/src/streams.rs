//! A stream, its resources, and the listings of streams.

use headwater_raw_json::RawJson;
use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::common::{Either, JsonObject, Page};

// A message or an array of messages, or a snapshot. `allOf` restricts nothing here. It makes
// generators declare a type, by which their code tells a body of JSON from one of bytes.
#[derive(JsonSchema)]
#[schemars(extend("allOf" = [{}]))]
pub struct JsonContent(pub Value);

/// A page of a JSON stream.
pub type Messages = Vec<Value>;

// Listings are long, so the server writes this type and the next in the order of their fields.
#[derive(Serialize, JsonSchema)]
pub struct StreamListing {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attr: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bucket_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contains: Option<String>,
    #[serde(flatten)]
    pub page: Page,
    pub prefix: String,
    pub stream_count: usize,
    pub streams: Vec<StreamEntry>,
}

#[derive(Serialize, JsonSchema)]
pub struct StreamEntry {
    pub content_type: String,
    pub created_at_ms: u64,
    /// The end of what a fork has inherited.
    pub fork_offset: Option<u64>,
    pub incarnation: String,
    pub last_write_at_ms: u64,
    pub next_record: Option<u64>,
    /// The name of a stream under /v1/stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    pub retained_offset: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention_rule: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("nullable" = true))]
    pub retention_waits_for: Option<Option<String>>,
    pub snapshot_offset: Option<u64>,
    pub status: StreamStatus,
    /// The name of a stream in a bucket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream_id: Option<String>,
    pub tail_offset: u64,
    // Attributes stay as they were sent, also numbers of any length.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "JsonObject")]
    pub attrs: Option<RawJson<String>>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(inline)]
pub enum StreamStatus {
    Open,
    Closed,
}

// The server writes it in pieces, since it can have all streams of a bucket.
#[derive(JsonSchema)]
pub struct Changes {
    /// The parameter attr, if the request had it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attr: Option<String>,
    pub bucket_id: String,
    /// The parameter after of the next request.
    pub next: String,
    /// Whether this is the whole listing.
    pub complete: bool,
    pub streams: Vec<Either<StreamEntry, DeletedStream>>,
}

#[derive(Serialize, JsonSchema)]
pub struct DeletedStream {
    /// Unmatched: the stream exists, but does not match the parameter attr.
    #[schemars(extend("enum" = ["Deleted", "Unmatched"]))]
    pub status: &'static str,
    pub stream_id: String,
}

#[derive(Serialize, JsonSchema)]
#[schemars(transform = without_attributes)]
pub struct StreamInfo {
    #[serde(flatten)]
    pub entry: StreamEntry,
    pub first_record: Option<u64>,
    pub ttl_seconds: Option<u64>,
    pub expires_at: Option<String>,
    pub snapshot: Option<Snapshot>,
    pub source: Option<ForkSource>,
    pub has_forks: bool,
    pub producers: usize,
    pub live_readers: usize,
}

/// Only a listing or the feed adds the attributes to an entry.
fn without_attributes(schema: &mut Schema) {
    if let Some(Value::Object(members)) = schema.get_mut("properties") {
        members.remove("attrs");
    }
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Snapshot {
    pub offset: u64,
    pub record: Option<u64>,
    pub bytes: u64,
    pub content_type: String,
    pub digest: String,
    pub placeholder: bool,
}

#[derive(Serialize, JsonSchema)]
pub struct ForkSource {
    pub path: Option<String>,
    pub offset: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct ForkListing {
    pub fork_count: usize,
    pub forks: Vec<Fork>,
    #[serde(flatten)]
    pub page: Page,
}

#[derive(Serialize, JsonSchema)]
pub struct Fork {
    pub path: String,
    pub incarnation: String,
    pub offset: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct ProducerListing {
    pub prefix: String,
    pub producer_count: usize,
    /// The most producers that the stream may have now, apart from temporary ones.
    pub producer_limit: u32,
    pub producers: Vec<Producer>,
    #[serde(flatten)]
    pub page: Page,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Producer {
    pub producer_id: String,
    pub epoch: u64,
    pub seq: u64,
    pub last_write_at_ms: u64,
    pub record_start: Option<u64>,
    pub record_next: Option<u64>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Boundary {
    pub offset: u64,
    pub record: Option<u64>,
}

/// The result of one frame of a batch.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct FrameResult {
    /// The status of the same append alone.
    #[schemars(with = "u64")]
    pub status: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_name: Option<String>,
    pub stream_next_offset: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream_record_start: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream_record_next: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stream_closed: bool,
}
