//! Subscriptions, and the requests of their workers.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::Page;
use crate::multi::ReadResult;

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub enum SubscriptionType {
    Webhook,
    PullWake,
    Pool,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum SubscriptionStart {
    Now,
}

#[derive(Serialize, JsonSchema)]
pub struct NewSubscription {
    pub r#type: SubscriptionType,
    /// A new pool skips the messages that its streams have already. It is not stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start: Option<SubscriptionStart>,
    #[serde(flatten)]
    pub settings: SubscriptionSettings,
}

#[derive(Default, Serialize, JsonSchema)]
#[schemars(extend("additionalProperties" = false))]
pub struct SubscriptionUpdate {
    /// Like pattern, streams and wake_stream, it must be the stored value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub r#type: Option<SubscriptionType>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub paused: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_now: Option<bool>,
    #[serde(flatten)]
    pub settings: SubscriptionSettings,
}

#[derive(Default, Serialize, JsonSchema)]
pub struct SubscriptionSettings {
    /// A subscription needs a pattern, streams, or both.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub streams: Option<Vec<String>>,
    /// For the type webhook.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub webhook: Option<WebhookDestination>,
    /// For the type pull-wake.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wake_stream: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1_000, max = 600_000))]
    pub lease_ttl_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct WebhookDestination {
    pub url: String,
}

#[derive(Serialize, JsonSchema)]
pub struct Subscription {
    #[serde(flatten)]
    pub entry: SubscriptionEntry,
    pub streams: Vec<LinkedStream>,
    #[serde(flatten)]
    pub page: Page,
}

#[derive(Serialize, JsonSchema)]
pub struct SubscriptionEntry {
    pub id: String,
    pub subscription_id: String,
    pub r#type: SubscriptionType,
    pub pattern: Option<String>,
    pub webhook: Option<Webhook>,
    pub wake_stream: Option<String>,
    pub lease_ttl_ms: u64,
    pub description: Option<String>,
    pub created_at: String,
    pub status: SubscriptionState,
    pub paused: bool,
    pub generation: u64,
    pub holder: Option<String>,
    /// Only for a pool.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leased_streams: Option<usize>,
    /// Only for a pool: the number of its streams that have an alarm.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alarms: Option<usize>,
    /// Only for a pool: for how long its oldest alarm has been due. It is null if none is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("nullable" = true))]
    pub alarm_late_ms: Option<Option<u64>>,
    pub pending_streams: usize,
    pub pending_since: Option<String>,
    pub next_attempt_at: Option<String>,
    pub last_error: Option<String>,
    /// Only for the operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_response: Option<String>,
}

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum SubscriptionState {
    Active,
    Paused,
    Failed,
}

#[derive(Serialize, JsonSchema)]
pub struct Webhook {
    pub url: String,
    pub signing: WebhookSigning,
}

#[derive(Clone, Serialize, JsonSchema)]
pub struct WebhookSigning {
    pub alg: &'static str,
    pub kid: Option<String>,
    pub jwks_url: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
pub struct LinkedStream {
    pub path: String,
    #[serde(default)]
    #[schemars(extend("enum" = ["explicit", "glob"]))]
    pub link_type: String,
    #[serde(default)]
    pub acked_offset: String,
    pub tail_offset: String,
    pub has_pending: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub discarded: Option<DiscardedRange>,
    /// When a pool is shown: the worker that has the lease of this stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("nullable" = true))]
    pub holder: Option<Option<String>>,
    /// When a pool is shown: the time of that worker's claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("nullable" = true))]
    pub leased_since: Option<Option<String>>,
    /// When a pool is shown: 1 plus the stalls since the stream has last made progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u64>,
    /// When a pool is shown: the time of the stream's alarm.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("nullable" = true))]
    pub alarm_at_ms: Option<Option<u64>>,
    /// When a pending stream is shown: the record at acked_offset. It is null unless the stream is
    /// JSON, and if storage is slow.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("nullable" = true))]
    pub acked_record: Option<Option<u64>>,
    /// When a pending stream is shown: the messages from acked_offset to tail_offset. It is null if
    /// storage is slow.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("nullable" = true))]
    pub pending_messages: Option<Option<u64>>,
    /// When a pending stream is shown: the time of its first pending message. It is null if that
    /// has no stored time, and if storage is slow.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("nullable" = true))]
    pub pending_since: Option<Option<String>>,
    /// When a pending or stalled stream of a pool is shown: the error of its last stall.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("nullable" = true))]
    pub last_error: Option<Option<String>>,
    /// When a pending or stalled stream of a pool is shown: the worker of its last stall.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("nullable" = true))]
    pub last_worker: Option<Option<String>>,
    /// When a pending or stalled stream of a pool is shown: the delay that its handler has asked
    /// for at its last stall. Such a stream is delayed, and not failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("nullable" = true))]
    pub retry_after_ms: Option<Option<u64>>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct DiscardedRange {
    pub from_offset: String,
    pub to_offset: String,
}

#[derive(Serialize, JsonSchema)]
pub struct SubscriptionListing {
    pub prefix: String,
    pub subscription_count: usize,
    pub subscriptions: Vec<SubscriptionEntry>,
    pub limits: SubscriptionQuotas,
    #[serde(flatten)]
    pub page: Page,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct SubscriptionQuotas {
    pub subscriptions: Quota,
    pub links: Quota,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct Quota {
    pub used: usize,
    pub max: Option<usize>,
}

#[derive(Serialize, JsonSchema)]
pub struct NewLinks {
    pub streams: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct Seek {
    pub cursors: Vec<SeekCursor>,
}

#[derive(Debug, Clone, Default, Serialize, JsonSchema)]
pub struct SeekCursor {
    pub stream: String,
    /// A cursor needs either an offset or a record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub offset: Option<String>,
    /// Only for a JSON stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub record: Option<u64>,
    /// The seek is refused unless this is the present acked_offset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expected_offset: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<String>,
    /// Only in a pool: sets the stream's alarm to this Unix time in milliseconds. 0 clears it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 9_007_199_254_740_991_u64))]
    pub alarm_at_ms: Option<u64>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct Cursor {
    pub stream: String,
    pub offset: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<String>,
}

/// A cursor in the ack of a pool's wake.
#[derive(Serialize, JsonSchema)]
pub struct PoolCursor {
    #[serde(flatten)]
    pub cursor: Cursor,
    /// Sets the stream's alarm to this Unix time in milliseconds. 0 clears it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 9_007_199_254_740_991_u64))]
    pub alarm_at_ms: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub struct Claim {
    pub worker: String,
    /// The most wakes. A pool requires it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 500))]
    pub limit: Option<usize>,
}

#[derive(Serialize, JsonSchema)]
pub struct Lease {
    pub wake_id: String,
    pub generation: u64,
    /// The credential for ack and release.
    pub token: String,
    pub streams: Vec<LinkedStream>,
    pub lease_ttl_ms: u64,
}

/// The response to a claim on a pool. It has no wakes after the timeout.
#[derive(Serialize, JsonSchema)]
pub struct PoolWakes {
    pub wakes: Vec<PoolWake>,
}

#[derive(Serialize, JsonSchema)]
pub struct PoolWake {
    #[serde(flatten)]
    pub wake: Lease,
    /// 1 plus the stalls since the stream has last made progress.
    pub attempt: u64,
    /// For the header Stream-Lease, and for ack and release.
    pub lease: String,
    /// The time of the stream's alarm, in Unix milliseconds.
    pub alarm_at_ms: Option<u64>,
    /// Whether that time had come at the claim.
    pub alarm_due: bool,
    /// Only with a due alarm: the stream is closed at the wake's tail.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub closed: bool,
}

/// A claim on all pools of one name.
#[derive(Serialize, JsonSchema)]
pub struct PoolsClaim {
    pub worker: String,
    /// The most wakes. With 0, the claim only waits until a stream is ready.
    #[schemars(range(max = 500))]
    pub limit: usize,
}

/// The response to a claim on all pools of one name.
#[derive(JsonSchema)]
pub struct BucketWakes {
    pub wakes: Vec<BucketWake>,
    /// The first messages of some of these wakes, by the ids of their buckets.
    pub streams: BTreeMap<String, Vec<ReadResult>>,
    /// Whether a further stream is ready in this cluster.
    pub ready: bool,
    /// The store of this cluster, if it has neighbors.
    pub cluster: Option<String>,
    /// The stores of the clusters that it has split with. Each needs its own claims.
    pub neighbors: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct BucketWake {
    #[serde(flatten)]
    pub wake: PoolWake,
    /// The bucket of the pool, whose routes take the acks.
    pub bucket_id: String,
}

/// One wake of a pool, or several.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub enum OneOrMoreWakes<T> {
    One(T),
    More { wakes: Vec<T> },
}

/// The acks of one wake of a pool, or of several.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub enum LeaseAcks {
    One(LeaseAck),
    More {
        wakes: Vec<LeaseAck>,
        /// Claims the streams that are ready after the acks, without a wait.
        claim: Option<AckClaim>,
    },
}

/// The claim in the acks of a pool's worker.
#[derive(Serialize, JsonSchema)]
pub struct AckClaim {
    pub worker: String,
    /// The most wakes.
    #[schemars(range(min = 1, max = 500))]
    pub limit: usize,
}

/// The ack of a pool's wake.
#[derive(Serialize, JsonSchema)]
pub struct LeaseAck {
    pub lease: String,
    pub acks: Option<Vec<PoolCursor>>,
    pub done: Option<bool>,
    /// With done: why the turn has failed. The server keeps the first 512 bytes.
    pub error: Option<String>,
    /// With done: the shortest delay before the next wake of the stream, up to an hour.
    pub retry_after_ms: Option<u64>,
}

/// The release of a pool's wake.
#[derive(Serialize, JsonSchema)]
pub struct LeaseRelease {
    pub lease: String,
}

/// The response to a request with the member wakes, in its order.
#[derive(Serialize, JsonSchema)]
pub struct WakeResults {
    pub results: Vec<WakeResult>,
}

/// The response to an ack with a claim.
#[derive(JsonSchema)]
pub struct WakeResultsWithClaim {
    pub results: Vec<WakeResult>,
    /// Empty if no stream is ready, or if only the claim was refused.
    pub wakes: Vec<PoolWake>,
    /// The first messages of some of these wakes, from their acked_offset on.
    pub streams: Vec<ReadResult>,
}

#[derive(Serialize, JsonSchema)]
pub struct WakeResult {
    /// The status of the same request for this wake alone.
    pub status: u16,
    #[serde(flatten)]
    pub result: AckResult,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct Ack {
    pub wake_id: String,
    pub generation: u64,
    pub acks: Option<Vec<Cursor>>,
    pub done: Option<bool>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AckResult {
    pub ok: bool,
    pub next_wake: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct Release {
    pub wake_id: String,
    pub generation: u64,
}

#[derive(Serialize, JsonSchema)]
pub struct JwkSet {
    pub keys: Vec<Jwk>,
}

#[derive(Serialize, JsonSchema)]
pub struct Jwk {
    pub kty: &'static str,
    pub crv: &'static str,
    pub alg: &'static str,
    pub r#use: &'static str,
    pub kid: String,
    pub x: String,
}
