//! Gives each event of the State Protocol its `headers.offset` (`protocol.md` §9.5).
//!
//! ```text
//! stored   {"key":"a","headers":{"operation":"insert"}}
//! sent     {"key":"a","headers":{"operation":"insert","offset":"00000000000000000045"}}
//! ```
//!
//! An event is an object whose `headers` has a text `operation` or `control`. Of repeated names the
//! last one counts, as in JavaScript. Messages arrive in parts, and may be too long for memory.

use bytes::{BufMut as _, BytesMut};

use crate::ids::Offset;

#[cfg(test)]
mod tests;

/// The most bytes from a writer's own offset to the end of its `headers` that are held back.
/// Beyond that, the own member stays, and the server's follows it.
pub const HELD_BYTES_MAX: usize = 64 * 1024;

/// The bytes of the member `offset`, with the comma before it.
pub const MEMBER_BYTES: u64 = 32;

/// The longest name that matters, with its quotes, if each letter is written as an escape.
const NAME_BYTES_MAX: usize = 2 + "operation".len() * r"\u0000".len();

/// Copies the messages of a JSON stream, and adds the offsets.
#[derive(Debug, Default)]
pub struct OffsetWriter {
    place: Place,
    /// The number of open arrays and objects.
    depth: usize,
    /// The start of the latest string, with its quotes. It is a name if a colon follows.
    string: Vec<u8>,
    /// The name whose value begins next.
    name: Option<Name>,
    /// Set inside the `headers` of a message.
    headers: Option<Headers>,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Place {
    #[default]
    OutsideStrings,
    InString,
    AfterBackslash,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Name {
    Headers,
    Operation,
    Control,
    Offset,
}

/// What was read of a `headers` object.
#[derive(Debug, Default)]
struct Headers {
    has_operation: bool,
    has_control: bool,
    held: Option<Held>,
}

/// A writer's own offset and the text after it. Only the end of `headers` shows whether it stays.
#[derive(Debug, Default)]
struct Held {
    text: Vec<u8>,
    /// The length of the offset, once it has ended.
    value_len: Option<usize>,
}

impl OffsetWriter {
    /// Writes the next part of a message that ends at `end`. Separators are copied too.
    pub fn write(&mut self, out: &mut BytesMut, part: &[u8], end: Offset) {
        let mut rest = part;
        while let Some(&first) = rest.first() {
            let len = if self.place == Place::OutsideStrings {
                self.read_structure(out, first, end);
                1
            } else {
                self.read_string(rest)
            };
            match &mut self.headers {
                Some(headers) => headers.copy(out, &rest[..len]),
                None => out.put_slice(&rest[..len]),
            }
            rest = &rest[len..];
        }
    }

    /// Reads up to the next quote or backslash, and returns the number of bytes.
    fn read_string(&mut self, text: &[u8]) -> usize {
        let mut len = 1;
        if self.place == Place::AfterBackslash {
            self.place = Place::InString;
        } else if let Some(at) = memchr::memchr2(b'"', b'\\', text) {
            self.place =
                if text[at] == b'"' { Place::OutsideStrings } else { Place::AfterBackslash };
            len += at;
        } else {
            len = text.len();
        }
        let room = NAME_BYTES_MAX - self.string.len();
        self.string.extend_from_slice(&text[..len.min(room)]);
        len
    }

    /// Reads a byte outside of strings, and writes what belongs before it.
    fn read_structure(&mut self, out: &mut BytesMut, byte: u8, end: Offset) {
        if byte.is_ascii_whitespace() {
            return;
        }
        if let Some(name) = self.name.take() {
            self.begin_value(out, name, byte);
        }
        let is_in_headers = self.headers.is_some() && self.depth == 2;
        match byte {
            b'"' => {
                self.place = Place::InString;
                self.string.clear();
                self.string.push(byte);
            }
            b':' if self.depth == 1 || is_in_headers => self.name = Name::parse(&self.string),
            b',' if is_in_headers => self.headers.iter_mut().for_each(Headers::end_member),
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => {
                if let Some(headers) = self.headers.take_if(|_| is_in_headers) {
                    headers.finish(out, end);
                }
                self.depth = self.depth.saturating_sub(1);
            }
            _ => {}
        }
    }

    fn begin_value(&mut self, out: &mut BytesMut, name: Name, first: u8) {
        match (&mut self.headers, name) {
            (None, Name::Headers) if first == b'{' => self.headers = Some(Headers::default()),
            (Some(headers), Name::Operation) => headers.has_operation = first == b'"',
            (Some(headers), Name::Control) => headers.has_control = first == b'"',
            (Some(headers), Name::Offset) => {
                headers.release(out);
                headers.held = Some(Held::default());
            }
            _ => {}
        }
    }
}

impl Name {
    /// `None` for all other names.
    fn parse(quoted: &[u8]) -> Option<Self> {
        if quoted.contains(&b'\\') {
            let unescaped: String = serde_json::from_slice(quoted).ok()?;
            return Self::of_text(unescaped.as_bytes());
        }
        Self::of_text(quoted.strip_prefix(b"\"")?.strip_suffix(b"\"")?)
    }

    fn of_text(text: &[u8]) -> Option<Self> {
        match text {
            b"headers" => Some(Self::Headers),
            b"operation" => Some(Self::Operation),
            b"control" => Some(Self::Control),
            b"offset" => Some(Self::Offset),
            _ => None,
        }
    }
}

impl Headers {
    fn copy(&mut self, out: &mut BytesMut, text: &[u8]) {
        match &mut self.held {
            Some(held) if held.text.len() + text.len() <= HELD_BYTES_MAX => {
                held.text.extend_from_slice(text);
            }
            _ => {
                self.release(out);
                out.put_slice(text);
            }
        }
    }

    /// Writes the held text as it is.
    fn release(&mut self, out: &mut BytesMut) {
        if let Some(held) = self.held.take() {
            out.put_slice(&held.text);
        }
    }

    fn end_member(&mut self) {
        if let Some(held) = &mut self.held {
            held.value_len.get_or_insert(held.text.trim_ascii_end().len());
        }
    }

    /// Writes what is missing before the closing brace.
    fn finish(mut self, out: &mut BytesMut, end: Offset) {
        if !self.has_operation && !self.has_control {
            return self.release(out);
        }
        self.end_member();
        if self.held.is_none() {
            out.put_slice(b",\"offset\":");
        }
        out.put_u8(b'"');
        out.put_slice(&end.digits());
        out.put_u8(b'"');
        if let Some(Held { text, value_len: Some(value_len) }) = self.held {
            out.put_slice(&text[value_len..]);
        }
    }
}
