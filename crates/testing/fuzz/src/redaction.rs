//! The ranges of a redaction, compared with the model's rule and with `serde_json`.

use std::ops::Range;

use headwater_core::content::ContentType;
use headwater_core::ids::{Masks, Offset};
use headwater_core::json;
use headwater_core::stream::redact::check_ranges;
use headwater_model::ranges::{edges, is_redactable};
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::input::Input;

const JSON: &str = "application/json";
const TEXT: &str = "text/plain";
const BINARY: &str = "application/octet-stream";

/// A short message is also checked with each range of up to this many bytes, which is more than a
/// pair of escaped surrogates has.
const SHORT_RANGE_BYTES: usize = 14;
const SHORT_MESSAGE_BYTES: usize = 40;

/// Input: the number of ranges, the start and the length of each, and a message.
pub(crate) fn run(data: &[u8]) {
    let mut input = Input::new(data);
    let count = 1 + input.below(4);
    let mut range = || {
        let start = usize::from(input.byte());
        start..start + usize::from(input.byte())
    };
    let ranges: Vec<_> = (0..count).map(|_| range()).collect();
    let body = input.rest();
    check_message(TEXT, body, &ranges);
    check_message(BINARY, body, &ranges);
    // A JSON stream stores only valid messages, each with a comma after it.
    if let Ok(messages) = json::split(body)
        && let Some(len) = messages.lens.first()
    {
        check_message(JSON, &messages.bytes[..*len as usize], &ranges);
    }
}

fn check_message(kind: &str, message: &[u8], ranges: &[Range<usize>]) {
    check(kind, message, ranges);
    for start in (0..message.len()).filter(|_| message.len() <= SHORT_MESSAGE_BYTES) {
        for end in start..=(start + SHORT_RANGE_BYTES).min(message.len() + 1) {
            check(kind, message, std::slice::from_ref(&(start..end)));
        }
    }
}

fn check(kind: &str, message: &[u8], ranges: &[Range<usize>]) {
    let content = ContentType::parse(kind).expect("a legal content type");
    let checked = check_ranges(&content, message, ranges);
    // The model has no rule for text that is invalid UTF-8.
    if kind != TEXT || str::from_utf8(message).is_ok() {
        let is_valid = ranges.iter().all(|range| is_redactable(message, kind, range));
        assert_eq!(checked.is_ok(), is_valid, "{kind}, {ranges:?}: {checked:?}");
    }
    if checked.is_err() {
        return;
    }
    let masked = mask(message, ranges);
    let mut at = 0;
    for chunk in message.utf8_chunks() {
        let end = at + chunk.valid().len();
        assert!(str::from_utf8(&masked[at..end]).is_ok(), "{ranges:?} cut a character");
        at = end + chunk.invalid().len();
    }
    if kind == JSON {
        let end = message.len() - 1;
        assert_eq!(masked[end], b',', "{ranges:?} overwrite the separator");
        check_json(&message[..end], &masked[..end]);
    }
}

/// Overwrites the ranges like a reader of the server, and checks that no other byte changes.
fn mask(message: &[u8], ranges: &[Range<usize>]) -> Vec<u8> {
    let offsets = |range: &Range<usize>| Offset(range.start as u64)..Offset(range.end as u64);
    let masks: Masks = ranges.iter().map(offsets).collect();
    let mut masked = message.to_vec();
    let (first, second) = masked.split_at_mut(message.len() / 2);
    masks.apply(Offset(first.len() as u64), second);
    masks.apply(Offset::ZERO, first);
    let mut expected = message.to_vec();
    for range in ranges {
        expected[range.clone()].fill(b'x');
    }
    assert_eq!(masked, expected, "{ranges:?}");
    masked
}

/// The masked message must be valid, and may differ only inside its strings.
fn check_json(message: &[u8], masked: &[u8]) {
    assert!(serde_json::from_slice::<IgnoredAny>(masked).is_ok(), "it is not JSON any more");
    // Unlike `IgnoredAny`, a `Value` refuses half a pair of surrogates.
    if serde_json::from_slice::<Value>(message).is_ok() {
        assert!(serde_json::from_slice::<Value>(masked).is_ok(), "a string is invalid now");
    }
    assert_eq!(with_blank_strings(masked), with_blank_strings(message), "the structure differs");
}

fn with_blank_strings(json: &[u8]) -> Vec<u8> {
    let mut blank = json.to_vec();
    for string in edges(json, true) {
        blank[string[0]..string[string.len() - 1]].fill(0);
    }
    blank
}
