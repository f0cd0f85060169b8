//! Compares a response with the schema of its type. Debug builds do that, since some responses are
//! assembled from bytes, and a route could name another type than its handler sends.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::Value;

use super::{BodyType, Schemas, settings};
use crate::common::JsonObject;

/// The schema of each type that was checked, without references.
static SCHEMAS: Mutex<BTreeMap<&str, Arc<Value>>> = Mutex::new(BTreeMap::new());

impl BodyType {
    /// Fails with the place at which a response differs, or has a member that is not described.
    pub fn check(self, response: &Value) -> Result<(), String> {
        let derive = || {
            let settings = settings().with(|it| it.inline_subschemas = true);
            Arc::new(Schemas::of_responses_with(settings).add(self))
        };
        let mut schemas = SCHEMAS.lock().unwrap_or_else(PoisonError::into_inner);
        let schema = Arc::clone(schemas.entry((self.name)()).or_insert_with(derive));
        drop(schemas);
        check(&schema, response)
    }
}

fn check(schema: &Value, value: &Value) -> Result<(), String> {
    if let Some(choices) = schema["anyOf"].as_array() {
        let results = choices.iter().map(|choice| check(choice, value));
        return results.reduce(|first, other| other.or(first)).unwrap_or(Ok(()));
    }
    let fits = match (schema["type"].as_str(), value) {
        (None, _)
        | (Some("null"), Value::Null)
        | (Some("boolean"), Value::Bool(_))
        | (Some("number"), Value::Number(_)) => true,
        (Some("string"), Value::String(_)) => {
            schema["enum"].as_array().is_none_or(|values| values.contains(value))
        }
        (Some("integer"), _) => {
            let [min, max] = ["minimum", "maximum"].map(|bound| schema[bound].as_u64());
            let range = min.unwrap_or(0)..=max.unwrap_or(u64::MAX);
            value.as_u64().is_some_and(|number| range.contains(&number))
        }
        (Some("array"), Value::Array(items)) => {
            return items.iter().try_for_each(|item| check(&schema["items"], item));
        }
        (Some("object"), Value::Object(object)) => return check_object(schema, object),
        _ => false,
    };
    if fits { Ok(()) } else { Err(format!("unexpected value {value}")) }
}

fn check_object(schema: &Value, object: &JsonObject) -> Result<(), String> {
    let mut required =
        schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str);
    if let Some(name) = required.find(|name| !object.contains_key(*name)) {
        return Err(format!("{name} is missing"));
    }
    object.iter().try_for_each(|(name, value)| {
        let member = schema["properties"].get(name).or(schema.get("additionalProperties"));
        let member = member.ok_or_else(|| format!("{name} is not in the schema"))?;
        check(member, value).map_err(|place| format!("{name}: {place}"))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{AckResult, Boundary, DeletedStream};

    #[test]
    fn a_check_finds_a_wrong_a_missing_and_an_undescribed_member() {
        let check = |value| BodyType::of::<Vec<Boundary>>().check(&json!([value]));
        assert_eq!(check(json!({ "offset": 1, "record": null })), Ok(()));
        for (value, error) in [
            (json!({ "offset": 1, "record": -1 }), "record: unexpected value -1"),
            (json!({ "record": 1 }), "offset is missing"),
            (json!({ "offset": 1, "record": 1, "x": 1 }), "x is not in the schema"),
        ] {
            assert_eq!(check(value), Err(error.into()));
        }
    }

    #[test]
    fn a_check_finds_an_unknown_choice_and_null_in_place_of_a_skipped_member() {
        let stream = json!({ "stream_id": "a", "status": "Open" });
        assert!(BodyType::of::<DeletedStream>().check(&stream).is_err());
        let result = json!({ "ok": true, "next_wake": false, "skipped": null });
        assert!(BodyType::of::<AckResult>().check(&result).is_err());
    }
}
