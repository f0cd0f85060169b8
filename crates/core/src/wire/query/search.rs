//! Selects the streams of a listing by a part of the name, and by an attribute (`protocol.md` §15).
//! The change feed selects by an attribute in the same way.

use std::collections::BTreeMap;

use crate::json::RawJson;

/// Parsing this many bytes of attributes is as much work as the look at one stream.
const ATTRIBUTE_BYTES_A_UNIT: usize = 64;

/// The conditions of a search. A stream has to meet both.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Search {
    /// A part of the name, in lower case.
    name_part: Option<String>,
    attribute: Option<Attribute>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Attribute {
    /// `None` stands for any attribute.
    name: Option<String>,
    value: String,
}

impl Search {
    /// After this much [work](Self::work), a search lets other requests run.
    pub const STEP_WORK: usize = 500;

    /// `attr` is `NAME=VALUE`, or `VALUE` or `=VALUE` for any attribute. An empty parameter counts
    /// as missing.
    pub(in crate::wire) fn new(contains: Option<&str>, attr: Option<&str>) -> Self {
        let attribute = attr.filter(|text| !text.is_empty()).map(|text| {
            let (name, value) = text.split_once('=').unwrap_or(("", text));
            Attribute { name: (!name.is_empty()).then(|| name.to_owned()), value: value.to_owned() }
        });
        Self { name_part: contains.filter(|text| !text.is_empty()).map(lower_case), attribute }
    }

    /// Whether it has no condition.
    pub fn is_empty(&self) -> bool {
        self.name_part.is_none() && self.attribute.is_none()
    }

    /// The cost of [`Self::matches`]. The unit is the look at one stream.
    pub fn work(&self, attributes: Option<&[u8]>) -> usize {
        let parsed = attributes.filter(|_| self.attribute.is_some()).map_or(0, <[u8]>::len);
        1 + parsed / ATTRIBUTE_BYTES_A_UNIT
    }

    /// Whether it selects the stream with this name and this JSON object of attributes.
    pub fn matches(&self, name: &str, attributes: Option<&[u8]>) -> bool {
        self.name_part.as_ref().is_none_or(|part| lower_case(name).contains(part))
            && (self.attribute.as_ref())
                .is_none_or(|wanted| attributes.is_some_and(|object| wanted.is_in(object)))
    }
}

/// Unlike `str::to_lowercase`, it maps a letter in the same way at each place of a word.
fn lower_case(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    text.chars().flat_map(char::to_lowercase).map(|c| if c == 'ς' { 'σ' } else { c }).collect()
}

impl Attribute {
    fn is_in(&self, object: &[u8]) -> bool {
        let members: BTreeMap<String, RawJson<&str>> =
            serde_json::from_slice(object).unwrap_or_default();
        let mut named =
            members.iter().filter(|(name, _)| self.name.as_ref().is_none_or(|it| it == *name));
        named.any(|(_, RawJson(value))| {
            if !value.starts_with('[') {
                return self.equals(value);
            }
            let elements: Vec<RawJson<&str>> = serde_json::from_str(value).unwrap_or_default();
            elements.into_iter().any(|RawJson(element)| self.equals(element))
        })
    }

    /// Numbers are compared as they were written, so that long ids stay exact.
    fn equals(&self, value: &str) -> bool {
        if value.starts_with('"') {
            serde_json::from_str::<String>(value).is_ok_and(|text| text == self.value)
        } else {
            value == self.value
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_of_a_name_matches_in_any_case() {
        for (part, name, is_found) in [
            ("acme", "chat-ACME-7", true),
            ("ZÜR", "visits-zürich", true),
            ("ΟΣ", "οσα", true),
            ("acme", "chat-acm-e", false),
            ("", "a", true),
        ] {
            assert_eq!(Search::new(Some(part), None).matches(name, None), is_found, "{part}");
        }
    }

    #[test]
    fn an_attribute_matches_by_its_whole_value_or_by_an_element() {
        let object = br#" {"city": "Z\u00fcrich", "id": 12345678901234567890123, "paid": true,
            "tags": ["a", 7], "query": "a=b", "inner": {"x": "y"}} "#;
        let is_found = |attr| Search::new(None, Some(attr)).matches("s", Some(object));
        for attr in [
            "city=Zürich",
            "Zürich",
            "id=12345678901234567890123",
            "paid=true",
            "tags=7",
            "query=a=b",
            "=a=b",
        ] {
            assert!(is_found(attr), "{attr}");
        }
        for attr in ["city=Zür", "id=12345678901234567890124", "tags=Zürich", "city", "x=y"] {
            assert!(!is_found(attr), "{attr}");
        }
        assert!(!Search::new(None, Some("a")).matches("a", None));
        assert!(!Search::new(Some("t"), Some("Zürich")).matches("s", Some(object)));
    }
}
