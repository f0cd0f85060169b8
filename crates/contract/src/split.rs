//! The split of a cluster.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewSplit {
    /// The --durable-in of the new cluster.
    pub target: String,
    /// The ids of the buckets that move.
    pub buckets: Vec<String>,
    /// Both clusters keep keys for both sides.
    #[serde(default)]
    pub duplicate_keys: bool,
    /// The new nodes may admit more requests.
    #[serde(default)]
    pub allow_weaker_access: bool,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SplitStatus {
    /// The --durable-in of this cluster.
    pub store: Option<String>,
    /// Null if no split is open.
    pub phase: Option<SplitPhase>,
    pub source: Option<String>,
    pub target: Option<String>,
    pub buckets: Vec<String>,
    /// Copied objects, or dropped streams.
    pub done: u64,
    pub total: u64,
    /// Why the last step has failed.
    pub error: Option<String>,
    /// The buckets that have left this cluster.
    pub moved: Vec<MovedBucket>,
    /// The source, if a split has made this one.
    pub other_buckets_in: Option<String>,
    /// When a split begins: how the new nodes differ.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// When a split begins: how the new nodes protect less.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum SplitPhase {
    Copy,
    Fence,
    Audit,
    Drop,
    Cancel,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct MovedBucket {
    pub bucket_id: String,
    pub store: String,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SplitPlan {
    /// About how many are copied. They have all buckets.
    pub objects: u64,
    pub bytes: u64,
    /// The streams that move.
    pub streams: u64,
    /// The ids of keys with scopes on both sides.
    pub shared_keys: Vec<String>,
    /// The forks whose sources are on the other side.
    pub forks: u64,
    /// Settings of nodes that the operator should check.
    pub notes: Vec<String>,
    /// How the new nodes protect less.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}
