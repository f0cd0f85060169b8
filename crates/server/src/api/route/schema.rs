//! The schema of a JSON body. It is written as JSON Schema for `OpenAPI`, and debug builds compare
//! each response with it.

use serde_json::{Map, Value, json};

/// What a JSON value can be.
#[derive(Clone, Copy)]
pub(crate) enum Schema {
    Any,
    Boolean,
    Text,
    /// One of these strings.
    Choice(&'static [&'static str]),
    /// An integer from 0 on.
    Count,
    /// An integer from the first to the second one.
    Between(u64, u64),
    Number,
    OrNull(&'static Schema),
    Either(&'static Schema, &'static Schema),
    List(&'static Schema),
    /// An object whose members can have any names.
    Dictionary(&'static Schema),
    /// Any value, under a name of its own.
    Document(&'static str),
    Object {
        /// Generated clients name their type after it.
        name: &'static str,
        /// In groups, which objects can share.
        members: &'static [&'static [Member]],
        /// Whether the server refuses other members. Responses can get new ones in each version.
        is_closed: bool,
    },
}

pub(crate) struct Member {
    name: &'static str,
    schema: Schema,
    is_required: bool,
    description: &'static str,
}

pub(super) const fn object(name: &'static str, members: &'static [&[Member]]) -> Schema {
    Schema::Object { name, members, is_closed: false }
}

pub(super) const fn closed_object(name: &'static str, members: &'static [&[Member]]) -> Schema {
    Schema::Object { name, members, is_closed: true }
}

pub(super) const fn required(name: &'static str, schema: Schema) -> Member {
    Member { name, schema, is_required: true, description: "" }
}

pub(super) const fn optional(name: &'static str, schema: Schema) -> Member {
    Member { name, schema, is_required: false, description: "" }
}

impl Member {
    pub(super) const fn about(self, description: &'static str) -> Self {
        Self { description, ..self }
    }
}

impl Schema {
    /// The JSON Schema. Adds the schemas with names, to which it refers, to `components`.
    pub(crate) fn to_json(self, components: &mut Map<String, Value>) -> Value {
        let (name, definition) = match self {
            Self::Any => return json!({}),
            Self::Boolean => return json!({ "type": "boolean" }),
            Self::Text => return json!({ "type": "string" }),
            Self::Choice(values) => return json!({ "type": "string", "enum": values }),
            Self::Count => return json!({ "type": "integer", "format": "int64", "minimum": 0 }),
            Self::Between(min, max) => {
                let mut integer = Self::Count.to_json(components);
                (integer["minimum"], integer["maximum"]) = (min.into(), max.into());
                return integer;
            }
            Self::Number => return json!({ "type": "number" }),
            Self::OrNull(it) => {
                return json!({ "anyOf": [it.to_json(components), { "type": "null" }] });
            }
            Self::Either(first, second) => {
                return json!({ "anyOf": [first.to_json(components), second.to_json(components)] });
            }
            Self::List(item) => {
                return json!({ "type": "array", "items": item.to_json(components) });
            }
            Self::Dictionary(value) => {
                let value = value.to_json(components);
                return json!({ "type": "object", "additionalProperties": value });
            }
            // `allOf` restricts nothing here. It makes generators declare a type, by which their
            // code tells a body of JSON from one of bytes.
            Self::Document(name) => (name, json!({ "allOf": [{}] })),
            Self::Object { name, members, is_closed } => {
                (name, object_to_json(members, is_closed, components))
            }
        };
        let earlier = components.insert(name.to_owned(), definition);
        debug_assert!(earlier.is_none_or(|it| it == components[name]), "two schemas are {name}");
        json!({ "$ref": format!("#/components/schemas/{name}") })
    }

    /// Fails with the place at which `value` differs, or has a member that is not described.
    pub(crate) fn check(self, value: &Value) -> Result<(), String> {
        let fits = match (self, value) {
            (Self::Any | Self::Document(_), _)
            | (Self::Boolean, Value::Bool(_))
            | (Self::Text, Value::String(_))
            | (Self::Number, Value::Number(_))
            | (Self::OrNull(_), Value::Null) => true,
            (Self::Choice(values), Value::String(text)) => values.contains(&text.as_str()),
            (Self::Count, _) => value.is_u64(),
            (Self::Between(min, max), _) => value.as_u64().is_some_and(|n| min <= n && n <= max),
            (Self::OrNull(it), _) => return it.check(value),
            (Self::Either(first, second), _) => {
                return first.check(value).or_else(|_| second.check(value));
            }
            (Self::List(item), Value::Array(items)) => {
                return items.iter().try_for_each(|it| item.check(it));
            }
            (Self::Dictionary(member), Value::Object(members)) => {
                return members.values().try_for_each(|it| member.check(it));
            }
            (Self::Object { name, members, .. }, Value::Object(object)) => {
                return check_object(members, object).map_err(|place| format!("{name}.{place}"));
            }
            _ => false,
        };
        if fits { Ok(()) } else { Err(format!("unexpected value {value}")) }
    }
}

fn object_to_json(
    groups: &[&[Member]],
    is_closed: bool,
    components: &mut Map<String, Value>,
) -> Value {
    let mut object = json!({ "type": "object", "properties": {} });
    let mut required = Vec::new();
    for member in groups.iter().copied().flatten() {
        let mut property = member.schema.to_json(components);
        if !member.description.is_empty() {
            property["description"] = member.description.into();
        }
        object["properties"][member.name] = property;
        required.extend(member.is_required.then_some(member.name));
    }
    if !required.is_empty() {
        object["required"] = required.into();
    }
    if is_closed {
        object["additionalProperties"] = false.into();
    }
    object
}

fn check_object(groups: &[&[Member]], object: &Map<String, Value>) -> Result<(), String> {
    let members = || groups.iter().copied().flatten();
    if let Some(unknown) = object.keys().find(|name| members().all(|it| it.name != *name)) {
        return Err(format!("{unknown} is not in the schema"));
    }
    members().try_for_each(|Member { name, schema, is_required, .. }| match object.get(*name) {
        Some(value) => schema.check(value).map_err(|place| format!("{name}: {place}")),
        None if *is_required => Err(format!("{name} is missing")),
        None => Ok(()),
    })
}

#[cfg(test)]
mod tests {
    use super::Schema::{Count, List, OrNull, Text};
    use super::*;

    #[test]
    fn a_check_finds_a_wrong_a_missing_and_an_undescribed_member() {
        const ROW: Schema = object("Row", &[&[required("n", Count), optional("s", OrNull(&Text))]]);
        let check = |value| List(&ROW).check(&json!([value]));
        assert_eq!(check(json!({ "n": 1, "s": null })), Ok(()));
        assert_eq!(check(json!({ "n": -1 })), Err("Row.n: unexpected value -1".into()));
        assert_eq!(check(json!({ "s": "" })), Err("Row.n is missing".into()));
        assert_eq!(check(json!({ "n": 1, "x": 1 })), Err("Row.x is not in the schema".into()));
    }
}
