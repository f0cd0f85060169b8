//! Names in URLs.

use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::error::{HeadwaterError, Result};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Percent-encodes one segment of a path, or one value of a query.
pub fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

pub(crate) fn is_bucket_id(id: &str) -> bool {
    (4..=64).contains(&id.len())
        && id.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-'))
}

/// Encodes an id. Refuses one that would lead to another resource.
pub(crate) fn segment(id: &str) -> Result<String> {
    if ["", ".", ".."].contains(&id) {
        return Err(HeadwaterError::bad_argument(format!("{id:?} is not an id")));
    }
    Ok(escape(id))
}

/// Where a stream is.
#[derive(Debug, Clone)]
pub(crate) struct StreamPath {
    /// The path in URLs.
    pub(crate) encoded: String,
    /// `/` and the bucket's id. It is empty on the base surface.
    pub(crate) scope: String,
    /// The stream's name in that scope.
    pub(crate) name: String,
}

impl StreamPath {
    /// Refuses a path that would lead to another resource than a stream.
    pub(crate) fn new(path: &str) -> Result<Self> {
        let segments: Vec<_> = path.strip_prefix('/').unwrap_or(path).split('/').collect();
        let place = match segments[..] {
            _ if segments.iter().any(|segment| ["", ".", ".."].contains(segment)) => None,
            ["v1", "stream", first, ..] if first != "__ds" && !segments.contains(&"~") => {
                Some((String::new(), segments[2..].join("/")))
            }
            ["ds", bucket, name] | [bucket, name] if is_bucket_id(bucket) && name != "streams" => {
                Some((format!("/{bucket}"), name.to_owned()))
            }
            _ => None,
        };
        let Some((scope, name)) = place else {
            let detail = format!("{path:?} is not BUCKET/NAME, ds/BUCKET/NAME or v1/stream/PATH");
            return Err(HeadwaterError::bad_argument(detail));
        };
        let encoded = segments.iter().fold(String::new(), |path, part| path + "/" + &escape(part));
        Ok(Self { encoded, scope, name })
    }
}

impl fmt::Display for StreamPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&full_name(&self.scope, &self.name))
    }
}

/// How errors name a stream: `BUCKET/NAME`, or `/PATH` on the base surface.
pub(crate) fn full_name(scope: &str, name: &str) -> String {
    format!("{}/{name}", scope.trim_start_matches('/'))
}
