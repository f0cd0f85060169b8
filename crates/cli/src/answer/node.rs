//! Looks into JSON without `serde_json::Value`, which rounds long numbers, and refuses the halves
//! of surrogate pairs that tokens can have.

use std::collections::BTreeMap;
use std::fmt;

use headwater_core::json::RawJson;
use serde::Deserializer as _;
use serde::de::Visitor;

/// The text of a JSON value. It is empty for a missing one.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Node<'a>(&'a str);

/// The length of an escape like `\ud83d`.
const ESCAPE_BYTES: usize = 6;

impl<'a> Node<'a> {
    pub(super) fn parse(json: &'a [u8]) -> Self {
        Self(str::from_utf8(json).unwrap_or_default())
    }

    pub(super) fn json(self) -> &'a str {
        self.0
    }

    pub(super) fn is_missing(self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn get(self, name: &str) -> Self {
        let members: BTreeMap<String, RawJson<&'a str>> =
            serde_json::from_str(self.0).unwrap_or_default();
        Self(members.get(name).map_or("", |value| value.0))
    }

    /// The member `type`.
    pub(super) fn kind(self) -> String {
        self.get("type").text().unwrap_or_default()
    }

    pub(super) fn elements(self) -> Vec<Self> {
        let elements: Vec<RawJson<&'a str>> = serde_json::from_str(self.0).unwrap_or_default();
        elements.into_iter().map(|element| Self(element.0)).collect()
    }

    /// The text of a string.
    pub(super) fn text(self) -> Option<String> {
        let mut parser = serde_json::Deserializer::from_str(self.0);
        parser.deserialize_bytes(LossyText).ok()
    }

    /// The text of a string after `half`. If it ends with the first half of a surrogate pair,
    /// `half` gets that escape.
    pub(super) fn continued_text(self, half: &mut String) -> String {
        let inner = self.0.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        let mut escaped = std::mem::take(half) + inner.unwrap_or_default();
        let at = escaped.len().saturating_sub(ESCAPE_BYTES);
        if let Some((before, end)) = escaped.split_at_checked(at)
            && let Some(Ok(0xd800..=0xdbff)) =
                end.strip_prefix("\\u").map(|digits| u16::from_str_radix(digits, 16))
            && before.bytes().rev().take_while(|&byte| byte == b'\\').count().is_multiple_of(2)
        {
            *half = escaped.split_off(at);
        }
        Node(&format!("\"{escaped}\"")).text().unwrap_or_default()
    }
}

/// As bytes, a string may have lone surrogates.
struct LossyText;

impl Visitor<'_> for LossyText {
    type Value = String;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<String, E> {
        Ok(String::from_utf8_lossy(bytes).into_owned())
    }
}
