//! A message inside a JSON response, with the exact text of its writer.

use std::fmt;

use serde::de::{self, Deserialize, Deserializer, IgnoredAny, MapAccess, Visitor};
use serde_json::value::RawValue;

/// Like `&RawValue`, which since `serde_json` 1.0.158 refuses a message if one of its objects
/// begins with a member named [`RESERVED_NAME`].
pub(crate) struct RawMessage<'a>(pub(crate) &'a str);

/// Asks `serde_json` for the text of a value, which comes as the only member of a map.
const RESERVED_NAME: &str = "$serde_json::private::RawValue";

impl<'de: 'a, 'a> Deserialize<'de> for RawMessage<'a> {
    fn deserialize<D: Deserializer<'de>>(parser: D) -> Result<Self, D::Error> {
        parser.deserialize_newtype_struct(RESERVED_NAME, MessageText).map(Self)
    }
}

struct MessageText;

impl<'de> Visitor<'de> for MessageText {
    type Value = &'de str;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON message")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut wrapper: A) -> Result<&'de str, A::Error> {
        match wrapper.next_entry()? {
            Some((IgnoredAny, text)) => Ok(text),
            None => Err(de::Error::invalid_length(0, &self)),
        }
    }

    /// Applications choose their version of `serde_json`, and a later one may reserve another name.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, parser: D) -> Result<&'de str, D::Error> {
        <&RawValue>::deserialize(parser).map(RawValue::get)
    }
}
