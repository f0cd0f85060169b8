//! The redaction of ranges of a stream.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewRedaction {
    /// The bytes to overwrite with x. Each range lies in one message.
    #[schemars(length(min = 1))]
    pub ranges: Vec<RedactedRange>,
    /// The digests of snapshots that stay, although they cover a range.
    #[serde(default)]
    pub keep_snapshots: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RedactedRange {
    /// The offset of the first byte.
    pub offset: u64,
    /// The number of bytes.
    #[schemars(range(min = 1))]
    pub length: u64,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Redaction {
    /// Each stream that can read one of the ranges, in the order of the paths.
    pub streams: Vec<RedactedStream>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RedactedStream {
    pub path: String,
    /// Its Stream-Incarnation after the redaction.
    pub incarnation: String,
}
