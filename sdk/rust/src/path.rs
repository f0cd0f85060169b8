//! Names in URLs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::error::{HeadwaterError, Result};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(crate) fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

pub(crate) fn is_bucket_id(id: &str) -> bool {
    (4..=64).contains(&id.len())
        && id.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-'))
}

/// Encodes a path. Refuses one that would lead to another resource than a stream.
pub(crate) fn of_stream(path: &str) -> Result<String> {
    let segments: Vec<_> = path.strip_prefix('/').unwrap_or(path).split('/').collect();
    let is_stream = match segments[..] {
        ["v1", "stream", first, ..] => first != "__ds" && !segments.contains(&"~"),
        ["ds", bucket, name] | [bucket, name] => is_bucket_id(bucket) && name != "streams",
        _ => false,
    };
    if !is_stream || segments.iter().any(|segment| ["", ".", ".."].contains(segment)) {
        let detail = format!("{path:?} is not BUCKET/NAME, ds/BUCKET/NAME or v1/stream/PATH");
        return Err(HeadwaterError::Invalid(detail));
    }
    Ok(segments.into_iter().fold(String::new(), |path, segment| path + "/" + &escape(segment)))
}
