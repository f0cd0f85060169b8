//! Content types. They determine how the bytes of a stream are split into messages, joined and
//! sent.

use arcstr::{ArcStr, literal};

use crate::invalid::{Invalid, code, shown};

/// The maximum length of a content type, in bytes.
pub const CONTENT_TYPE_BYTES_MAX: usize = 256;

/// How messages are stored and sent, depending on the content type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Mode {
    /// `application/json` with any parameters: JSON values, sent as one array.
    Json,
    /// `text/*`: bytes that server-sent events (SSE) contain as text.
    Text,
    /// All other types, including `application/ndjson` and `+json` types: bytes that SSE contains
    /// in encoded form.
    Binary,
}

/// A valid media type with its parameters, exactly as sent. It has only printable ASCII and tabs,
/// so it can be written into any header. Cloning copies only a pointer.
///
/// `==` compares the texts. The protocol compares with [`ContentType::same_media_type`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ContentType(ArcStr);

impl ContentType {
    /// Parses the value of a `Content-Type` header (RFC 9110 §8.3.1). An empty value means a
    /// missing header, which the caller must check.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        if text.len() > CONTENT_TYPE_BYTES_MAX {
            let detail = format!(
                "a content type must have at most {CONTENT_TYPE_BYTES_MAX} bytes, got {}",
                text.len()
            );
            return Err(Invalid::new(code::INVALID_CONTENT_TYPE, detail));
        }
        if let Some(usual) = Self::usual(text.as_bytes()) {
            return Ok(usual);
        }
        if !is_media_type(text) {
            let detail = format!(
                "a content type must be type/subtype with optional parameters, got {}",
                shown(text)
            );
            return Err(Invalid::new(code::INVALID_CONTENT_TYPE, detail));
        }
        Ok(Self(ArcStr::from(text)))
    }

    /// The content type of most requests. It needs no check and no memory.
    pub(crate) fn usual(text: &[u8]) -> Option<Self> {
        match text {
            b"application/json" => Some(Self::json()),
            b"application/octet-stream" => Some(Self::octet_stream()),
            b"text/plain" => Some(Self(literal!("text/plain"))),
            _ => None,
        }
    }

    /// Whether the type is a constant, which needs no memory per stream.
    pub(crate) fn is_static(&self) -> bool {
        ArcStr::is_static(&self.0)
    }

    /// `application/json`.
    pub fn json() -> Self {
        Self(literal!("application/json"))
    }

    /// `application/octet-stream`, the type of a body without a content type.
    pub fn octet_stream() -> Self {
        Self(literal!("application/octet-stream"))
    }

    /// The text, exactly as sent.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// How messages of this type are stored and sent.
    pub fn mode(&self) -> Mode {
        match self.as_str() {
            // The usual types need no parsing.
            "application/json" => Mode::Json,
            "application/octet-stream" => Mode::Binary,
            other => Mode::of(other),
        }
    }

    /// `type/subtype` in lower case, without parameters.
    pub fn media_type(&self) -> String {
        without_parameters(&self.0).to_ascii_lowercase()
    }

    /// Whether `bytes` of this type have the same meaning in a stream with the same media type but
    /// other parameters. For text this depends on the character sets. Text without a character set
    /// is accepted unchanged.
    pub fn reads_the_same_in(&self, stream: &Self, bytes: &[u8]) -> bool {
        let Some(own) = self.charset().filter(|_| stream.mode() == Mode::Text) else { return true };
        let there = stream.charset().unwrap_or(UTF_8);
        is_same_charset(own, there)
            || (extends_ascii(own) && extends_ascii(there) && bytes.is_ascii())
    }

    /// Whether both types have the same character set. If either names none, or if `other` is not
    /// text, the result is true.
    pub fn same_charset(&self, other: &Self) -> bool {
        let both = self.charset().zip(other.charset()).filter(|_| other.mode() == Mode::Text);
        both.is_none_or(|(own, there)| is_same_charset(own, there))
    }

    fn charset(&self) -> Option<&str> {
        let parameters =
            self.0.split(';').skip(1).filter_map(|parameter| parameter.split_once('='));
        let mut named = parameters.filter(|(name, _)| name.trim().eq_ignore_ascii_case("charset"));
        named.next().map(|(_, value)| value.trim().trim_matches('"'))
    }

    /// Whether type and subtype are equal. Case and parameters are ignored.
    pub fn same_media_type(&self, other: &Self) -> bool {
        self == other
            || without_parameters(&self.0).eq_ignore_ascii_case(without_parameters(&other.0))
    }
}

/// The default character set of text.
const UTF_8: &str = "utf-8";

fn is_same_charset(one: &str, other: &str) -> bool {
    let bare = |name: &str| match name.to_ascii_lowercase().replace(['-', '_'], "").as_str() {
        // These are names of one character set (WHATWG Encoding §4.2).
        "latin1" | "l1" | "windows1252" | "cp1252" => "iso88591".to_owned(),
        other => other.to_owned(),
    };
    bare(one) == bare(other)
}

/// Whether ASCII bytes have their usual meaning in a character set. Only a few sets differ.
fn extends_ascii(charset: &str) -> bool {
    const OTHERS: [&str; 5] = ["utf-16", "utf-32", "utf-7", "iso-2022", "ucs-"];
    !OTHERS.iter().any(|other| after(charset, other).is_some())
}

impl Default for ContentType {
    fn default() -> Self {
        Self::octet_stream()
    }
}

impl Mode {
    /// This is called for each message, so it reads as few bytes as possible.
    fn of(text: &str) -> Self {
        if let Some(rest) = after(text, "application/json")
            && (rest.is_empty() || rest.starts_with([';', ' ', '\t']))
        {
            Self::Json
        } else if after(text, "text/").is_some() {
            Self::Text
        } else {
            Self::Binary
        }
    }
}

/// The part of `text` after `prefix`, which is compared without regard to case.
fn after<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    let (front, rest) = text.split_at_checked(prefix.len())?;
    front.eq_ignore_ascii_case(prefix).then_some(rest)
}

/// The part before the first semicolon. Types and subtypes cannot contain one.
fn without_parameters(text: &str) -> &str {
    text.split(';').next().unwrap_or(text).trim_ascii_end()
}

/// ```text
/// media-type = token "/" token *( OWS ";" OWS [ token "=" ( token / quoted-string ) ] )
/// ```
fn is_media_type(text: &str) -> bool {
    let mut scan = Scan(text.as_bytes());
    if !(scan.token() && scan.byte(b'/') && scan.token()) {
        return false;
    }
    while !scan.0.is_empty() {
        scan.white_space();
        if !scan.byte(b';') {
            return false;
        }
        scan.white_space();
        // RFC 9110 allows an empty parameter, so a trailing or doubled semicolon is valid.
        if scan.0.first().is_none_or(|b| *b == b';') {
            continue;
        }
        if !(scan.token() && scan.byte(b'=') && (scan.token() || scan.quoted_string())) {
            return false;
        }
    }
    true
}

/// The remaining text. Each method consumes the named element and returns whether it was there.
struct Scan<'a>(&'a [u8]);

impl Scan<'_> {
    fn byte(&mut self, expected: u8) -> bool {
        match self.0.split_first() {
            Some((byte, rest)) if *byte == expected => {
                self.0 = rest;
                true
            }
            _ => false,
        }
    }

    fn white_space(&mut self) {
        while self.byte(b' ') || self.byte(b'\t') {}
    }

    fn token(&mut self) -> bool {
        let len = self.0.iter().take_while(|b| is_token_byte(**b)).count();
        self.0 = &self.0[len..];
        len > 0
    }

    fn quoted_string(&mut self) -> bool {
        if !self.byte(b'"') {
            return false;
        }
        while let Some((byte, rest)) = self.0.split_first() {
            self.0 = rest;
            match byte {
                b'"' => return true,
                b'\\' => match self.0.split_first() {
                    Some((b'\t' | b' '..=b'~', rest)) => self.0 = rest,
                    _ => return false,
                },
                b'\t' | b' '..=b'~' => {}
                _ => return false,
            }
        }
        false
    }
}

/// Whether `byte` is allowed in a token (RFC 9110 §5.6.2).
fn is_token_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn media_types_are_kept_exactly_as_sent() {
        for good in [
            "text/plain",
            "TEXT/Plain",
            "text/plain;charset=utf-8",
            "text/plain \t;\t charset=utf-8 ; x=\"a\tb;\\\"c\\\\\"",
            "application/vnd.x+json;",
            "a/b;;c=d",
            "a/b; ",
            "!#$%&'*+-.^_`|~/x",
        ] {
            assert_eq!(ContentType::parse(good).expect(good).as_str(), good);
        }
    }

    #[test]
    fn malformed_media_types_are_refused() {
        for bad in [
            "",
            "text",
            "text/",
            "/plain",
            "text/plain/x",
            " text/plain",
            "text/plain ",
            "text /plain",
            "text/plain x",
            "text/plain;charset",
            "text/plain;charset=",
            "text/plain;charset =utf-8",
            "text/plain;charset= utf-8",
            "text/plain;=utf-8",
            "text/plain;x=\"a",
            "text/plain;x=\"a\\",
            "text/plain;x=\"a\"b",
            "text/plain;x=\"a\\\r\"",
            "text/plain\r\nX: y",
            "text/plain\0",
            "text/plain;x=\"\r\n\"",
            "text/plain;x=\"é\"",
            "téxt/plain",
            "text/plain, text/html",
        ] {
            let error = ContentType::parse(bad).expect_err(bad);
            assert_eq!(error.code, code::INVALID_CONTENT_TYPE);
        }
    }

    #[test]
    fn a_content_type_has_at_most_256_bytes() {
        let of_len = |len: usize| format!("text/{}", "x".repeat(len - 5));
        assert!(ContentType::parse(&of_len(256)).is_ok());
        assert!(ContentType::parse(&of_len(257)).is_err());
    }

    #[test]
    fn only_application_json_itself_is_json_and_only_text_is_text() {
        for (text, mode) in [
            ("application/json", Mode::Json),
            ("APPLICATION/JSON ; charset=utf-8", Mode::Json),
            ("application/ndjson", Mode::Binary),
            ("application/problem+json", Mode::Binary),
            ("application/jsonx", Mode::Binary),
            ("text/plain", Mode::Text),
            ("Text/Event-Stream;x=y", Mode::Text),
            ("textual/plain", Mode::Binary),
            ("image/png", Mode::Binary),
        ] {
            assert_eq!(ContentType::parse(text).unwrap().mode(), mode, "{text}");
        }
        assert_eq!(ContentType::default().mode(), Mode::Binary);
        assert_eq!(ContentType::parse("application/octet-stream"), Ok(ContentType::default()));
    }

    #[test]
    fn types_are_compared_without_case_and_parameters() {
        let parse = |text| ContentType::parse(text).unwrap();
        let json = parse("application/json; charset=utf-8");
        assert_eq!(json.media_type(), "application/json");
        assert!(json.same_media_type(&parse("APPLICATION/Json")));
        assert!(!json.same_media_type(&parse("application/jso")));
        assert_ne!(json, parse("application/json"));
    }

    #[test]
    fn text_in_another_charset_is_compatible_only_if_its_bytes_mean_the_same() {
        let reads = |own: &str, stream: &str, bytes: &[u8]| {
            let parse = |text| ContentType::parse(text).unwrap();
            parse(own).reads_the_same_in(&parse(stream), bytes)
        };
        let (utf_8, latin) = ("text/plain; charset=utf-8", "text/plain;charset=\"ISO-8859-1\"");
        assert!(reads(latin, utf_8, b"plain") && !reads(latin, utf_8, b"caf\xe9"));
        assert!(
            !reads(latin, "text/plain", b"caf\xe9") && !reads(utf_8, latin, "caf\u{e9}".as_bytes())
        );
        assert!(reads("text/plain; CharSet=UTF8", utf_8, "caf\u{e9}".as_bytes()));
        assert!(reads("text/plain", utf_8, b"\xff") && reads(latin, latin, b"\xe9"));
        assert!(!reads("text/plain; charset=utf-16le", utf_8, b"a\0"));
        let json = "application/json; charset=ISO-8859-1";
        assert!(reads(json, "application/json", b"\xe9") && reads(latin, "image/png", b"\xe9"));
    }

    proptest! {
        #[test]
        fn an_accepted_content_type_is_one_printable_line(
            text in "[a-z]{1,3}/[ -~\t\r\n\u{0}é;=\"]{0,12}",
        ) {
            if let Ok(parsed) = ContentType::parse(&text) {
                let printable = |b: u8| b == b'\t' || (b' '..=b'~').contains(&b);
                prop_assert!(parsed.as_str().bytes().all(printable));
                prop_assert_eq!(parsed.as_str(), text);
            }
        }

        #[test]
        fn parsing_arbitrary_text_never_panics(text in ".{0,300}") {
            ContentType::parse(&text).ok();
        }
    }
}
