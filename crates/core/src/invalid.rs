//! [`Invalid`]: the error of all parsers of requests, for input that is malformed.

/// The longest part of an input that a message quotes, in characters after escaping.
pub const SHOWN_CHARS_MAX: usize = 80;

/// The codes of [`Invalid`]. Programs match on them, so they never change.
pub mod code {
    /// The path has a bad escape, an empty segment or an encoded slash.
    pub const INVALID_PATH: &str = "INVALID_PATH";
    /// The bucket id breaks a rule.
    pub const INVALID_BUCKET_ID: &str = "INVALID_BUCKET_ID";
    /// The stream id or base path breaks a rule.
    pub const INVALID_STREAM_ID: &str = "INVALID_STREAM_ID";
    /// A query parameter is malformed, repeated, or excluded by another one.
    pub const INVALID_QUERY: &str = "INVALID_QUERY";
    /// The offset is malformed.
    pub const INVALID_OFFSET: &str = "INVALID_OFFSET";
    /// A protocol header is repeated, not printable text, too long, or malformed.
    pub const INVALID_HEADER: &str = "INVALID_HEADER";
    /// A `Producer-*` header is missing or malformed.
    pub const INVALID_PRODUCER: &str = "INVALID_PRODUCER";
    /// The content type is not a media type.
    pub const INVALID_CONTENT_TYPE: &str = "INVALID_CONTENT_TYPE";
    /// `Stream-TTL` or `Stream-Expires-At` is malformed, or both were sent.
    pub const INVALID_LIFETIME: &str = "INVALID_LIFETIME";
    /// A `Stream-Fork*` header is missing or malformed.
    pub const INVALID_FORK: &str = "INVALID_FORK";
    /// The attributes are not a JSON object, or are too long for a header.
    pub const INVALID_ATTRIBUTES: &str = "INVALID_ATTRIBUTES";
    /// The id or the body of a request on a subscription, a signed link, many streams or limits is
    /// malformed.
    pub const INVALID_REQUEST: &str = "INVALID_REQUEST";
    /// `Stream-Retention` is malformed or missing.
    pub const INVALID_RETENTION_RULE: &str = "INVALID_RETENTION_RULE";
    /// The body of a redaction is malformed, or a range cannot be overwritten.
    pub const INVALID_REDACTION: &str = "INVALID_REDACTION";

    /// All codes, for tables that need an entry for each.
    pub const ALL: [&str; 14] = [
        INVALID_PATH,
        INVALID_BUCKET_ID,
        INVALID_STREAM_ID,
        INVALID_QUERY,
        INVALID_OFFSET,
        INVALID_HEADER,
        INVALID_PRODUCER,
        INVALID_CONTENT_TYPE,
        INVALID_LIFETIME,
        INVALID_FORK,
        INVALID_ATTRIBUTES,
        INVALID_REQUEST,
        INVALID_RETENTION_RULE,
        INVALID_REDACTION,
    ];
}

/// A malformed part of a request. The status is always 400.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct Invalid {
    /// One of [`code`].
    pub code: &'static str,
    /// One sentence for the client's developer: what happened, what was expected, what was sent.
    pub detail: String,
}

impl Invalid {
    /// An error with a complete sentence. Quote input in it only through [`shown`].
    pub fn new(code: &'static str, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into() }
    }
}

/// Quotes `input` for a message: in double quotes, escaped to printable ASCII. An ellipsis replaces
/// everything after [`SHOWN_CHARS_MAX`] characters.
pub fn shown(input: impl AsRef<[u8]>) -> String {
    let input = input.as_ref();
    let mut text = String::from("\"");
    let mut room = SHOWN_CHARS_MAX;
    for &byte in input {
        let escaped = byte.escape_ascii();
        if escaped.len() > room {
            return text + "…\"";
        }
        room -= escaped.len();
        text.extend(escaped.map(char::from));
    }
    text + "\""
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_is_quoted_escaped_and_short() {
        assert_eq!(shown("a\r\n\"é"), r#""a\r\n\"\xc3\xa9""#);
        assert_eq!(shown("x".repeat(80)), format!("\"{}\"", "x".repeat(80)));
        assert_eq!(shown("x".repeat(81)), format!("\"{}…\"", "x".repeat(80)));
        assert!(shown("\0".repeat(1000)).chars().count() <= SHOWN_CHARS_MAX + 3);
    }
}
