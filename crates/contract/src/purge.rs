//! The erasure of deleted data.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct PurgeStatus {
    pub oldest_deletion_age_ms: Option<u64>,
    pub deadline_ms: u64,
    pub erased_before_ms: u64,
    pub files_erased_before_ms: u64,
    pub requested: bool,
    /// In the response to POST.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requested_at_ms: Option<u64>,
    pub phase: Option<String>,
    pub done_bytes: Option<u64>,
    pub total_bytes: Option<u64>,
    pub store_keeps_ms: Option<u64>,
    pub failed_files: Vec<String>,
    /// After a split: each purges by itself.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub other_clusters: Vec<String>,
    /// How the object store may keep deleted objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept_by_store: Option<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ForkHolds {
    pub count: u64,
    pub streams: Vec<ForkHold>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ForkHold {
    pub path: Option<String>,
    pub deleted: bool,
    pub bytes: u64,
    pub snapshot: bool,
    pub forks: Vec<Option<String>>,
    pub has_more_forks: bool,
}
