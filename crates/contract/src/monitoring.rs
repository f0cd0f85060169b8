//! What a server reports about itself: health, traffic, errors and its object store.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, JsonSchema)]
pub struct Version {
    pub name: &'static str,
    pub version: &'static str,
    pub commit: &'static str,
}

#[derive(Serialize, JsonSchema)]
pub struct Health {
    pub status: &'static str,
}

#[derive(Serialize, JsonSchema)]
pub struct Readiness {
    pub status: &'static str,
    pub recovered: bool,
    pub disk: &'static str,
    pub draining: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("nullable" = true))]
    pub epoch: Option<Option<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prepared: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub room: Option<bool>,
}

#[derive(Serialize, JsonSchema)]
pub struct Stats {
    /// As in `/-/readyz`.
    pub status: &'static str,
    /// Whether the server runs with `--paused`.
    pub paused: bool,
    pub version: &'static str,
    pub started_at_ms: u64,
    pub now_ms: u64,
    pub streams: u64,
    pub buckets: u64,
    pub subscriptions: usize,
    /// The longest time for which a subscription's messages have had no ack.
    pub oldest_pending_ms: u64,
    /// The failing streams of pools, and the pending streams of other failed subscriptions.
    pub failing_streams: usize,
    /// How long the running commit has taken so far.
    pub commit_age_ms: u64,
    /// The damaged parts of files that were found.
    pub damage_found: u64,
    pub disk: Disk,
    pub connections: InUse,
    pub body_memory: InUse,
    pub answer_memory: InUse,
    pub store: Option<StoreHealth>,
    /// The error responses of the last 15 minutes.
    pub errors: Vec<ErrorCount>,
    pub interval_ms: u64,
    pub samples: Vec<Sample>,
}

#[derive(Serialize, JsonSchema)]
pub struct Disk {
    pub free_bytes: Option<u64>,
    pub reserve_bytes: Option<u64>,
    pub total_bytes: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub struct InUse {
    pub used: u64,
    pub max: u64,
}

/// The responses with one error code, and the samples in which they began and ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ErrorCount {
    pub code: &'static str,
    pub cause: Cause,
    pub count: u64,
    pub first_at_ms: u64,
    pub last_at_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum Cause {
    Request,
    Limit,
    Server,
}

/// The interval that ends at at_ms.
#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct Sample {
    pub at_ms: u64,
    pub appends_per_second: f64,
    pub messages_per_second: f64,
    pub bytes_per_second: f64,
    pub live_readers: u64,
    pub ack_p50_ms: Option<f64>,
    pub ack_p99_ms: Option<f64>,
    pub refused: u64,
    pub failed: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct StoreHealth {
    pub mode: StoreMode,
    pub lag_ms: u64,
    pub missing_objects: u64,
    pub upload_blocked: bool,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum StoreMode {
    Durable,
    Replica,
}

#[derive(Serialize, JsonSchema)]
pub struct Store {
    pub mode: StoreMode,
    pub url: String,
    /// Why the store could not be read.
    pub error: Option<String>,
    pub owner_url: Option<String>,
    pub epoch: Option<u64>,
    pub heartbeat_at_ms: Option<u64>,
    pub lag_ms: u64,
    pub lag_bytes: u64,
    pub missing_objects: u64,
    pub restorable_from_ms: Option<u64>,
    pub restorable_to_ms: Option<u64>,
    pub nodes: Option<Vec<Node>>,
}

/// What a node has last reported about itself.
#[derive(Serialize, JsonSchema)]
pub struct Node {
    pub url: String,
    #[schemars(extend("enum" = ["owner", "standby", "unresponsive"]))]
    pub role: &'static str,
    pub version: String,
    pub commit: String,
    pub uplinks: u64,
    pub connections: u64,
    pub live_readers: u64,
    pub requests_per_second: u64,
    pub cpu_percent: u64,
    pub reported_at_ms: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct Top {
    pub seconds: u64,
    pub streams: Vec<BusyStream>,
    pub buckets: Vec<BusyBucket>,
}

#[derive(Serialize, JsonSchema)]
pub struct BusyStream {
    pub stream: String,
    #[serde(flatten)]
    pub traffic: Traffic,
}

#[derive(Serialize, JsonSchema)]
pub struct BusyBucket {
    pub bucket_id: String,
    #[serde(flatten)]
    pub traffic: Traffic,
}

#[derive(Serialize, JsonSchema)]
pub struct Traffic {
    pub requests: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Refusals {
    pub refusals: Vec<RefusedRequest>,
}

/// The requests with one method and path that got the same error code.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct RefusedRequest {
    pub method: String,
    pub path: String,
    #[schemars(with = "u64")]
    pub status: u16,
    pub code: String,
    pub detail: String,
    pub count: u64,
    pub last_at_ms: u64,
}
