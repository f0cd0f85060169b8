//! The parts that many bodies share.

use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub type JsonObject = Map<String, Value>;

// The end of a page of a listing.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Page {
    pub has_more: bool,
    /// The parameter after of the next page.
    pub next_cursor: Option<String>,
}

impl Page {
    /// The last page has no cursor.
    pub fn new(next_cursor: Option<String>) -> Self {
        Self { has_more: next_cursor.is_some(), next_cursor }
    }
}

#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(inline)]
pub enum Either<A, B> {
    Left(A),
    Right(B),
}

/// For a response that is not written by serde: it skips each member that is `None` in the type.
pub(crate) fn skips_none(schema: &mut Schema) {
    let members = schema.get("properties").cloned().unwrap_or_default();
    let is_option = |member: &Value| member["type"].is_array() || member["anyOf"].is_array();
    if let Some(Value::Array(required)) = schema.get_mut("required") {
        required.retain(|name| name.as_str().is_none_or(|name| !is_option(&members[name])));
    }
}
