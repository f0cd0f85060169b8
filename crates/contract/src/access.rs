//! Credentials, and the audit log.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::{JsonObject, Page, skips_none};

#[derive(Serialize, JsonSchema)]
pub struct Me {
    pub auth: bool,
    pub credential: String,
    pub key_id: Option<String>,
    pub label: Option<String>,
    pub expires_at_ms: Option<u64>,
    pub scopes: Vec<String>,
    pub scope_streams: Vec<String>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSignedLink {
    /// The percent-encoded path of a stream.
    pub path: String,
    /// Default: 900.
    #[schemars(range(min = 1, max = NewSignedLink::SECONDS_MAX))]
    pub expires_in_seconds: Option<u64>,
}

impl NewSignedLink {
    /// Ten years.
    pub const SECONDS_MAX: u64 = 315_360_000;
}

#[derive(Serialize, JsonSchema)]
pub struct SignedLink {
    pub url: String,
    pub token: Option<String>,
    pub expires_at_ms: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewKey {
    /// At least one, such as demo/*:read,append.
    pub scopes: Vec<String>,
    /// At most 100 bytes.
    #[serde(default)]
    pub label: String,
    /// That of a key of another cluster, for a copy of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub token: Option<String>,
    /// Above 0.
    pub expires_in_seconds: Option<u64>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Key {
    pub key_id: String,
    pub label: String,
    pub scopes: Vec<String>,
    pub created_at_ms: u64,
    pub expires_at_ms: Option<u64>,
    pub expired: bool,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct CreatedKey {
    #[serde(flatten)]
    pub key: Key,
    pub token: String,
    /// After a split: those that have buckets of its scopes, and need a copy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_clusters: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct KeyListing {
    pub key_count: usize,
    pub keys: Vec<Key>,
    #[serde(flatten)]
    pub page: Page,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = skips_none)]
pub struct AuditCredential {
    pub r#type: String,
    pub key_id: Option<String>,
    pub label: Option<String>,
    pub subject: Option<String>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = skips_none)]
pub struct AuditRecord {
    pub seq: u64,
    pub time: String,
    pub action: String,
    #[schemars(extend("enum" = ["applied", "refused", "unknown", "dropped"]))]
    pub outcome: String,
    pub status: Option<u64>,
    pub code: Option<String>,
    pub bucket_id: Option<String>,
    pub stream_digest: Option<String>,
    pub subscription_id: Option<String>,
    pub credential: AuditCredential,
    pub address: Option<String>,
    pub request_id: Option<String>,
    pub details: Option<JsonObject>,
}

#[derive(JsonSchema)]
pub struct AuditLog {
    pub record_count: usize,
    pub records: Vec<AuditRecord>,
    #[serde(flatten)]
    pub page: Page,
}
