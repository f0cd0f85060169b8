//! Converts the attributes of a stream. The server keeps any JSON object, and a `Value` does not.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use headwater_raw_json::{RawJson, may_have_private_name};
use serde::{Deserialize as _, Deserializer};
use serde_json::Value;

/// The deepest nesting that `serde_json` parses.
const MAX_DEPTH: usize = 128;

/// Half a surrogate pair becomes U+FFFD. A number beyond `f64`, or a value that is nested too
/// deeply, becomes null.
pub(crate) fn to_value(RawJson(json): RawJson<&str>) -> Value {
    let usual = (!may_have_private_name(json)).then(|| serde_json::from_str(json).ok());
    usual.flatten().unwrap_or_else(|| convert_each_value(&without_half_pairs(json), MAX_DEPTH))
}

/// Reads the attributes in an entry of a listing.
pub(crate) fn deserialize<'de, D: Deserializer<'de>>(json: D) -> Result<Option<Value>, D::Error> {
    Ok(Option::<RawJson<&'de str>>::deserialize(json)?.map(to_value))
}

fn convert_each_value(json: &str, depth_left: usize) -> Value {
    let inner = |RawJson(json): RawJson<&str>| convert_each_value(json, depth_left - 1);
    let converted = match json.as_bytes().first() {
        Some(b'{' | b'[') if depth_left == 0 => return Value::Null,
        Some(b'{') => serde_json::from_str::<BTreeMap<String, _>>(json)
            .map(|members| members.into_iter().map(|(name, it)| (name, inner(it))).collect()),
        Some(b'[') => {
            serde_json::from_str::<Vec<_>>(json).map(|items| items.into_iter().map(inner).collect())
        }
        _ => serde_json::from_str(json),
    };
    converted.unwrap_or_default()
}

fn without_half_pairs(mut json: &str) -> String {
    let first_unit = |text: &str| u16::from_str_radix(text.strip_prefix("\\u")?.get(..4)?, 16).ok();
    let mut mended = String::with_capacity(json.len());
    while let Some(escape) = json.find('\\') {
        mended.push_str(&json[..escape]);
        json = &json[escape..];
        let mut units = Vec::new();
        while let Some(unit) = first_unit(json) {
            units.push(unit);
            json = &json["\\u0000".len()..];
        }
        for unit in String::from_utf16_lossy(&units).encode_utf16() {
            let _infallible = write!(mended, "\\u{unit:04x}");
        }
        if units.is_empty() {
            let (other_escape, rest) = json.split_at_checked(2).unwrap_or((json, ""));
            mended.push_str(other_escape);
            json = rest;
        }
    }
    mended + json
}
