//! The framing of a bootstrap answer (`protocol.md` §18.1): `multipart/mixed` without preamble and
//! epilogue.
//!
//! ```text
//! --B CRLF Content-Type: T CRLF CRLF body CRLF … --B-- CRLF
//! ```

use bytes::{BufMut, BytesMut};

/// The bytes after the body of each part.
pub const PART_TAIL: &[u8] = b"\r\n";

/// The boundary of one answer. It has 128 random bits, so it does not occur in a body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Boundary(String);

impl Boundary {
    /// The boundary for the number `random`, which must be new for each answer.
    pub fn new(random: u128) -> Self {
        Self(format!("{random:032x}"))
    }

    /// The value of the answer's `Content-Type` header.
    pub fn content_type(&self) -> String {
        format!("multipart/mixed; boundary={}", self.0)
    }

    /// Begins a part whose body has `content_type`, a valid media type. The body and [`PART_TAIL`]
    /// follow.
    pub fn begin_part(&self, out: &mut BytesMut, content_type: &str) {
        for piece in self.part_head(content_type) {
            out.put_slice(piece.as_bytes());
        }
    }

    /// The bytes that a part has besides its body.
    pub fn part_overhead(&self, content_type: &str) -> u64 {
        len_of(&self.part_head(content_type)) + PART_TAIL.len() as u64
    }

    /// The bytes that [`Self::close`] writes.
    pub fn close_len(&self) -> u64 {
        len_of(&self.end())
    }

    /// Ends the answer. Without this end, clients detect that the answer is incomplete.
    pub fn close(&self, out: &mut BytesMut) {
        for piece in self.end() {
            out.put_slice(piece.as_bytes());
        }
    }

    fn part_head<'a>(&'a self, content_type: &'a str) -> [&'a str; 5] {
        ["--", &self.0, "\r\nContent-Type: ", content_type, "\r\n\r\n"]
    }

    fn end(&self) -> [&str; 3] {
        ["--", &self.0, "--\r\n"]
    }
}

fn len_of(pieces: &[&str]) -> u64 {
    pieces.iter().map(|piece| piece.len() as u64).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multipart_output_matches_the_specification() {
        let boundary = Boundary::new(0xB0);
        let token = "000000000000000000000000000000b0";
        assert_eq!(boundary.content_type(), format!("multipart/mixed; boundary={token}"));

        let mut out = BytesMut::new();
        boundary.begin_part(&mut out, "application/octet-stream");
        out.put_slice(PART_TAIL);
        boundary.begin_part(&mut out, "text/plain; charset=utf-8");
        out.put_slice(b"hello");
        out.put_slice(PART_TAIL);
        boundary.close(&mut out);
        let expected = format!(
            "--{token}\r\nContent-Type: application/octet-stream\r\n\r\n\r\n\
             --{token}\r\nContent-Type: text/plain; charset=utf-8\r\n\r\nhello\r\n\
             --{token}--\r\n"
        );
        assert_eq!(out, expected);

        let overhead = boundary.part_overhead("application/octet-stream")
            + boundary.part_overhead("text/plain; charset=utf-8")
            + boundary.close_len();
        assert_eq!(overhead, (out.len() - "hello".len()) as u64);
    }
}
