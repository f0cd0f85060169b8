//! A strict reader of the bootstrap's multipart, written from RFC 2046 and not from the server.

use memchr::memmem::find;

/// One part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Part {
    /// Its only header.
    pub content_type: String,
    /// Its bytes.
    pub body: Vec<u8>,
}

impl Part {
    /// A part to compare with.
    pub fn new(content_type: &str, body: impl AsRef<[u8]>) -> Self {
        Self { content_type: content_type.to_owned(), body: body.as_ref().to_vec() }
    }
}

/// The parts of an answer, which must have exactly the bytes that `protocol.md` §18.1 lists: no
/// preamble, no epilogue, one header a part.
pub fn parse(content_type: &str, body: &[u8]) -> Vec<Part> {
    let token = content_type.strip_prefix("multipart/mixed; boundary=").expect(content_type);
    assert!((1..=70).contains(&token.len()), "RFC 2046 allows 70 characters: {token}");
    let delimiter = format!("--{token}");
    let between = format!("\r\n{delimiter}");
    let mut rest = body.strip_prefix(delimiter.as_bytes()).expect("no preamble");
    let mut parts = Vec::new();
    loop {
        if rest == b"--\r\n" {
            return parts;
        }
        rest = rest.strip_prefix(b"\r\nContent-Type: ").expect("one header");
        let line = find(rest, b"\r\n\r\n").expect("an end of the head");
        let content_type = String::from_utf8(rest[..line].to_vec()).expect("a head is text");
        assert!(!content_type.contains(['\r', '\n']), "one header only: {content_type:?}");
        rest = &rest[line + 4..];
        let end = find(rest, between.as_bytes()).expect("a delimiter behind each body");
        parts.push(Part { content_type, body: rest[..end].to_vec() });
        rest = &rest[end + between.len()..];
    }
}
