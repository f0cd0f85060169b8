//! Buckets, their limits and their usage.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::Page;

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Bucket {
    pub bucket_id: String,
    pub streams: u64,
    pub created_at_ms: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retention_rule: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subscriptions: Option<usize>,
    /// In a listing: the failing streams of its subscriptions, if there are any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failing_streams: Option<usize>,
    /// In a listing: the longest wait of its subscriptions, if one has pending streams.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest_pending_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub struct BucketListing {
    pub prefix: String,
    pub bucket_count: usize,
    pub buckets: Vec<Bucket>,
    #[serde(flatten)]
    pub page: Page,
}

const AMOUNT_MAX: u64 = (1 << 53) - 1;
const RATE_MAX: u64 = 1_000_000_000;

// Null sets a limit to its default.
#[derive(JsonSchema)]
pub struct LimitChanges {
    #[schemars(range(max = AMOUNT_MAX))]
    pub max_streams: Option<u64>,
    #[schemars(range(max = AMOUNT_MAX))]
    pub max_bytes: Option<u64>,
    #[schemars(range(min = 1, max = RATE_MAX))]
    pub max_request_rate: Option<u64>,
    /// It needs max_request_rate.
    #[schemars(range(min = 1, max = RATE_MAX))]
    pub max_request_burst: Option<u64>,
    #[schemars(range(max = AMOUNT_MAX))]
    pub max_live_readers: Option<u64>,
    #[schemars(range(max = AMOUNT_MAX))]
    pub max_subscriptions: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "DefaultLimits")]
pub struct LimitValues {
    pub max_streams: Option<u64>,
    pub max_bytes: Option<u64>,
    pub max_request_rate: Option<u64>,
    pub max_request_burst: Option<u64>,
    pub max_live_readers: Option<u64>,
    pub max_subscriptions: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
pub struct Limits {
    pub bucket_id: String,
    pub defaults: LimitValues,
    #[serde(flatten)]
    pub own: LimitValues,
}

#[derive(Serialize, JsonSchema)]
pub struct Usage {
    pub bucket_id: String,
    /// Totals of two incarnations cannot be subtracted.
    pub incarnation: String,
    pub created_at_ms: u64,
    pub streams: u64,
    pub stored_bytes: u64,
    pub appended_bytes: u64,
    pub read_bytes: u64,
    pub live_readers: u64,
    pub subscriptions: u64,
}
