//! Subscriptions, and the requests of their workers.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::common::Page;

#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(inline)]
pub enum SubscriptionType {
    Webhook,
    PullWake,
}

#[derive(Serialize, JsonSchema)]
pub struct NewSubscription {
    pub r#type: SubscriptionType,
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

#[derive(Serialize, Deserialize, JsonSchema)]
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
    pub cursors: Vec<Cursor>,
}

#[derive(Debug, Clone, Serialize, JsonSchema)]
pub struct Cursor {
    pub stream: String,
    pub offset: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub incarnation: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct Claim {
    pub worker: String,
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
