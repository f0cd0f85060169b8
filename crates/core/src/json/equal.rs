//! Compares JSON texts by their meaning. `serde_json`'s `Value` cannot: it rounds long numbers, and
//! refuses some names and strings that are valid.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Deserialize;

use super::RawJson;

/// Whether two valid texts have the same value. White space, the order of members and the spelling
/// of strings and numbers do not matter. Of members with the same name, the last one counts.
pub(super) fn equal(one: &[u8], other: &[u8]) -> bool {
    let same = |RawJson(one): &RawJson<&str>, RawJson(other): &RawJson<&str>| {
        equal(one.as_bytes(), other.as_bytes())
    };
    let (one, other) = (one.trim_ascii(), other.trim_ascii());
    one == other
        || match one.first() {
            // As `Bytes`, a string may have half of a surrogate pair.
            Some(b'"') => other.starts_with(b"\"") && both(one, other, |a: Bytes, b| a == b),
            Some(b'[') => both(one, other, |a: Vec<_>, b| {
                a.len() == b.len() && a.iter().zip(&b).all(|(a, b)| same(a, b))
            }),
            Some(b'{') => both(one, other, |a: BTreeMap<Bytes, _>, b| {
                a.keys().eq(b.keys()) && a.values().zip(b.values()).all(|(a, b)| same(a, b))
            }),
            _ => Number::parse(one).is_some_and(|one| Some(one) == Number::parse(other)),
        }
}

/// Whether `object` has each top-level member of the object `wanted`, with an [`equal`] value. A
/// missing member counts as `null`.
pub(crate) fn has_members(object: &[u8], wanted: &[u8]) -> bool {
    both(object, wanted, |members: BTreeMap<Bytes, RawJson<&str>>, wanted| {
        wanted.iter().all(|(name, RawJson(wanted))| {
            let value = members.get(name).map_or("null", |RawJson(value)| value);
            equal(value.as_bytes(), wanted.as_bytes())
        })
    })
}

/// Whether both texts are a `T`, and `are_equal`.
fn both<'a, T: Deserialize<'a>>(
    one: &'a [u8],
    other: &'a [u8],
    are_equal: impl FnOnce(T, T) -> bool,
) -> bool {
    let parse = |text| serde_json::from_slice(text).ok();
    parse(one).zip(parse(other)).is_some_and(|(one, other)| are_equal(one, other))
}

/// The exact value of a number: `digits` times ten to the power of `exponent`.
#[derive(Default, PartialEq, Eq)]
struct Number {
    is_negative: bool,
    /// Without zeros at either end.
    digits: String,
    exponent: i128,
}

impl Number {
    fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?;
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        if !unsigned.starts_with(|c: char| c.is_ascii_digit()) {
            return None;
        }
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        let significant = all.trim_end_matches('0');
        if significant.is_empty() {
            return Some(Self::default());
        }
        let shift = whole.len() as i128 - significant.len() as i128;
        Some(Self {
            is_negative: text.starts_with('-'),
            digits: significant.trim_start_matches('0').to_owned(),
            exponent: i128::from(exponent.parse::<i64>().ok()?) + shift,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_equal_if_and_only_if_they_have_the_same_value() {
        let groups: &[&[&str]] = &[
            &["123456789012345678901", "1.23456789012345678901e20"],
            &["123456789012345678902"],
            &["100", "1e2", "100.00", "0.1E+3"],
            &["-100"],
            &["0.01", "1e-2"],
            &["0", "-0.0"],
            &["1e999", "10e998"],
            &["null"],
            &["true"],
            &["\"100\""],
            &["\"é\"", r#""\u00e9""#],
            &["[195,169]", "[ 195, 169 ]"],
            &["[169,195]"],
            &["[195]"],
            &[r#"{"\ud800":"\ud800"}"#, r#"{"\uD800":"\uD800"}"#],
            &[r#"{"a":1,"b":2}"#, r#"{ "b":2, "a":0, "\u0061":1 }"#],
            &[r#"{"a":1,"c":2}"#],
            &[r#"{"$serde_json::private::RawValue":"1"}"#],
            &[
                r#"{"$serde_json::private::RawValue":1}"#,
                r#"{"$serde_json::private::RawValue": 1}"#,
            ],
            &["1"],
        ];
        let texts = groups.iter().enumerate().flat_map(|(group, texts)| {
            texts.iter().map(move |text| (group, format!(r#"{{"member":{text}}}"#)))
        });
        for (group, one) in texts.clone() {
            for (other_group, other) in texts.clone() {
                let is_equal = equal(one.as_bytes(), other.as_bytes());
                assert_eq!(is_equal, group == other_group, "{one} {other}");
            }
        }
    }
}
