//! The JSON Schemas of the types, in a form that generators of clients understand.

mod check;

pub use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde_json::Value;

use crate::common::JsonObject;

/// The type of a body.
#[derive(Clone, Copy)]
pub struct BodyType {
    name: fn() -> &'static str,
    schema: fn(&mut SchemaGenerator) -> Schema,
}

impl BodyType {
    pub const fn of<T: JsonSchema>() -> Self {
        Self { name: std::any::type_name::<T>, schema: SchemaGenerator::subschema_for::<T> }
    }
}

/// Collects the schemas of either requests or responses.
pub struct Schemas(SchemaGenerator);

impl Schemas {
    pub fn of_requests() -> Self {
        Self(settings().for_deserialize().into_generator())
    }

    pub fn of_responses() -> Self {
        Self::of_responses_with(settings())
    }

    fn of_responses_with(settings: SchemaSettings) -> Self {
        let settings = settings.with_transform(RecursiveTransform(skipped_is_not_null));
        Self(settings.for_serialize().into_generator())
    }

    /// The schema of a body. It refers to [`Self::into_components`].
    pub fn add(&mut self, body: BodyType) -> Value {
        let mut schema = (body.schema)(&mut self.0);
        self.0.transforms_mut().for_each(|it| it.transform(&mut schema));
        schema.to_value()
    }

    /// The schemas with names.
    pub fn into_components(mut self) -> JsonObject {
        self.0.take_definitions(true)
    }
}

fn settings() -> SchemaSettings {
    let mut settings = SchemaSettings::draft2020_12();
    settings.definitions_path = "/components/schemas".into();
    settings.with_transform(RecursiveTransform(simplify))
}

/// Leaves out what is particular to Rust, and writes each type that can be null as `anyOf`.
fn simplify(schema: &mut Schema) {
    if schema.as_bool() == Some(false) {
        return;
    }
    let object = schema.ensure_object();
    object.remove("default");
    if object.remove("format").is_some_and(|format| format != "double") {
        object.insert("format".into(), "int64".into());
    }
    if let Some(Value::String(description)) = object.get_mut("description") {
        *description = description.replace('\n', " ");
    }
    if let Some(Value::Array(values)) = object.get_mut("enum") {
        values.retain(|value| !value.is_null());
    }
    if let Some(not_null) = object.get("type").and_then(|types| types.get(0)).cloned() {
        object.insert("type".into(), not_null);
        let outer = ["description", NULLABLE].map(|key| object.remove_entry(key));
        *schema = json_schema!({ "anyOf": [object, { "type": "null" }] });
        schema.ensure_object().extend(outer.into_iter().flatten());
    }
}

/// Marks a field of a response that can be both skipped and null: an `Option<Option<T>>`.
const NULLABLE: &str = "nullable";

/// A response that skips `None` never has null in its place.
fn skipped_is_not_null(schema: &mut Schema) {
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    let members = schema.get_mut("properties").and_then(Value::as_object_mut).into_iter().flatten();
    let optional = members.filter(|(name, _)| required.iter().all(|it| it != *name));
    for member in optional.filter_map(|(_, member)| member.as_object_mut()) {
        if member.remove(NULLABLE).is_none()
            && let Some(Value::Object(not_null)) = member.remove("anyOf").map(|mut it| it[0].take())
        {
            member.extend(not_null);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{NewSignedLink, Readiness};

    #[test]
    fn a_member_of_a_response_is_null_only_if_the_server_writes_that() {
        let mut schemas = Schemas::of_responses();
        let reference = schemas.add(BodyType::of::<Readiness>());
        assert_eq!(reference, json!({ "$ref": "#/components/schemas/Readiness" }));
        let readiness = &schemas.into_components()["Readiness"];
        let count = json!({ "type": "integer", "format": "int64", "minimum": 0 });
        assert_eq!(readiness["required"], json!(["status", "recovered", "disk", "draining"]));
        assert_eq!(readiness["properties"]["owner"], json!({ "type": "string" }));
        assert_eq!(
            readiness["properties"]["epoch"],
            json!({ "anyOf": [count, { "type": "null" }] })
        );
    }

    #[test]
    fn an_optional_member_of_a_request_can_be_null() {
        let mut schemas = Schemas::of_requests();
        schemas.add(BodyType::of::<NewSignedLink>());
        let link = &schemas.into_components()["NewSignedLink"];
        let seconds =
            json!({ "type": "integer", "format": "int64", "minimum": 1, "maximum": 315_360_000 });
        let member =
            json!({ "anyOf": [seconds, { "type": "null" }], "description": "Default: 900." });
        assert_eq!(link["properties"]["expires_in_seconds"], member);
        assert_eq!(link["required"], json!(["path"]));
        assert_eq!(link["additionalProperties"], false);
    }
}
