//! The exact text of a value within a document that `serde_json` parses or writes.
//!
//! `serde_json`'s own type for this, `RawValue`, refuses valid JSON since version 1.0.158: any
//! value with an object whose first member has a certain private name. Users choose the names in
//! their JSON. No public part of `serde_json` accepts such a value, so this crate alone knows that
//! private name.
//!
//! The server and the Rust package share this crate. It is internal: each version may change it.

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::BorrowedStrDeserializer;
use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, MapAccess, Unexpected, Visitor};
use serde::ser::{Serialize, SerializeStruct as _, Serializer};
use serde_json::value::RawValue;

/// For a newtype with this name, `serde_json` checks the syntax of the next value, and passes its
/// text as the only member of a map. It writes the only field of such a struct without quotes.
const RAW_VALUE: &str = "$serde_json::private::RawValue";

/// The exact text of one JSON value, without the white space around it. `T` is `&str`, or `String`
/// if the document comes from a reader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RawJson<T>(pub T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for RawJson<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_newtype_struct(RAW_VALUE, TextVisitor(PhantomData)).map(Self)
    }
}

/// Writes the text unchecked, so it has to be valid JSON.
impl<T: AsRef<str>> Serialize for RawJson<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut raw = serializer.serialize_struct(RAW_VALUE, 1)?;
        raw.serialize_field(RAW_VALUE, self.0.as_ref())?;
        raw.end()
    }
}

/// Whether `json` may have a member with a private name of `serde_json`, whose `Value` takes the
/// object around such a member for another value.
pub fn may_have_private_name(json: &str) -> bool {
    json.contains("serde_json::private")
}

struct TextVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for TextVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<T, A::Error> {
        let member = map.next_entry::<IgnoredAny, T>()?;
        member.map(|(_, text)| text).ok_or_else(|| Error::invalid_type(Unexpected::Map, &self))
    }

    /// The name is not a public part of `serde_json`. A version that has another one ends up here.
    fn visit_newtype_struct<D: Deserializer<'de>>(self, value: D) -> Result<T, D::Error> {
        T::deserialize(BorrowedStrDeserializer::new(<&RawValue>::deserialize(value)?.get()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// JSON in which many objects begin with the reserved name, plain or with an escape.
    fn text() -> impl Strategy<Value = String> {
        let leaves = vec!["null", "1.0", "1e999", "\"{}\"", "\"\\ud800\"", "[ ]", "{}"];
        prop::sample::select(leaves).prop_map(String::from).prop_recursive(4, 16, 3, |inner| {
            let names = vec![RAW_VALUE, "\\u0024serde_json::private::RawValue", "a"];
            let member = (prop::sample::select(names), inner.clone())
                .prop_map(|(name, value)| format!("\"{name}\" : {value}"));
            prop_oneof![
                prop::collection::vec(inner, 1..3).prop_map(|all| format!("[{}]", all.join(" ,"))),
                prop::collection::vec(member, 1..3)
                    .prop_map(|all| format!("{{ {}}}", all.join(","))),
            ]
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn each_value_keeps_its_text_whatever_its_names_are(first in text(), second in text()) {
            let array = format!("[ {first}\n,\t{second} ]");
            let borrowed: [RawJson<&str>; 2] = serde_json::from_str(&array)?;
            prop_assert_eq!(borrowed, [RawJson(first.as_str()), RawJson(second.as_str())]);
            prop_assert_eq!(serde_json::to_string(&borrowed)?, format!("[{first},{second}]"));
            let owned: [RawJson<String>; 2] = serde_json::from_reader(array.as_bytes())?;
            prop_assert_eq!(owned, [RawJson(first), RawJson(second)]);
        }
    }

    #[test]
    fn invalid_json_is_refused() {
        for text in [&b""[..], b"{\"a\"}", b"[1,]", b"01", b"1 2", b"\"\xff\""] {
            assert!(serde_json::from_slice::<RawJson<&str>>(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_parser_that_does_not_know_the_name_still_gives_the_text() {
        let mut parser = serde_json::Deserializer::from_str(" [1, 2] ");
        let text = parser.deserialize_newtype_struct("other", TextVisitor::<&str>(PhantomData));
        assert_eq!(text.unwrap(), "[1, 2]");
    }
}
