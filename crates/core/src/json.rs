//! JSON streams (`protocol.md` §4): splits a request body into messages. Each message keeps the
//! exact text of its writer.
//!
//! ```text
//! request    [ {"a": 1} , 2,
//!              [3] ]
//! messages   {"a": 1},2,[3],       canonical bytes: each message and one separator
//!            └───lens───┘└┘└──┘    which belongs to the message before it
//! page       [{"a": 1},2,[3]]      brackets around the bytes less the last separator
//! ```
//!
//! Parsed JSON is never written back: only the text is copied. So numbers of any length, duplicate
//! names and lone surrogate escapes are preserved.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use smallvec::SmallVec;

use crate::ids::{Record, WallTime};
pub(crate) use equal::has_members;
pub use headwater_raw_json::RawJson;
pub(crate) use merge::merge;
use scan::Scan;
pub use scan::plain_len;

pub mod bounded;
mod equal;
mod merge;
mod scan;
pub mod state_offsets;
#[cfg(test)]
mod tests;

/// The byte after each message in a stream's canonical bytes.
pub const SEPARATOR: u8 = b',';

/// The maximum nesting depth of arrays and objects in a request, including the outermost.
pub const DEPTH_MAX: u32 = 128;

/// The maximum number of messages in one request.
pub const MESSAGES_MAX: usize = 1_048_576;

/// The messages of one request, for a stream of any content type.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Messages {
    /// The canonical bytes. On JSON streams, [`SEPARATOR`] follows each message.
    pub bytes: Bytes,
    /// The length of each message, including its separator if it has one. The sum is the length of
    /// `bytes`.
    pub lens: SmallVec<[u32; 2]>,
}

/// The reason why a JSON body is not accepted. Positions are in bytes from the start of the body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    /// Not JSON (RFC 8259).
    #[error("expected {expected} at byte {at}{}", InLine(*line))]
    Syntax {
        /// The position of the error. If the body ends too early, its length.
        at: usize,
        /// The line of the error, from 1.
        line: usize,
        /// What the grammar allows at this position, as a noun.
        expected: &'static str,
    },
    /// Not UTF-8.
    #[error(
        "expected UTF-8, but byte {at}{} is not part of a valid character; the text may have a \
         legacy encoding, such as Windows-1252",
        InLine(*line)
    )]
    Utf8 {
        /// The position of the first invalid byte.
        at: usize,
        /// The line of this byte, from 1.
        line: usize,
    },
    /// The encoding is not UTF-8 without a byte order mark (RFC 8259 §8.1).
    #[error("expected plain UTF-8, found {name}")]
    Encoding {
        /// The encoding that was found.
        name: &'static str,
    },
    /// An array or object is nested deeper than [`DEPTH_MAX`].
    #[error("arrays and objects must nest at most {DEPTH_MAX} deep, exceeded at byte {at}")]
    TooDeep {
        /// The position at which it opens.
        at: usize,
    },
    /// The body has more than [`MESSAGES_MAX`] messages.
    #[error("a request must have at most {MESSAGES_MAX} messages, exceeded at byte {at}")]
    TooMany {
        /// The position of the first message over the limit.
        at: usize,
    },
    /// A message has 4 GiB or more.
    #[error("a message must have less than 4 GiB, exceeded by the one at byte {at}")]
    TooLong {
        /// The position at which it begins.
        at: usize,
    },
}

impl JsonError {
    /// The stable code. `TOO_MANY_MESSAGES` and `MESSAGE_TOO_LARGE` have status 413, the others
    /// 400.
    pub fn code(self) -> &'static str {
        match self {
            Self::Syntax { .. } | Self::Utf8 { .. } | Self::Encoding { .. } => "INVALID_JSON",
            Self::TooDeep { .. } => "JSON_TOO_DEEP",
            Self::TooMany { .. } => "TOO_MANY_MESSAGES",
            Self::TooLong { .. } => "MESSAGE_TOO_LARGE",
        }
    }
}

/// Writes a line number, unless it is the first line.
struct InLine(usize);

impl fmt::Display for InLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 > 1 { write!(f, " (line {})", self.0) } else { Ok(()) }
    }
}

/// Checks that `body` is JSON, and splits it into messages: the elements of an outer array, or else
/// the single value. An empty array has no messages, which the caller must check.
///
/// The whole body is checked before anything is returned. Nesting uses no stack.
pub fn split(body: &[u8]) -> Result<Messages, JsonError> {
    let scan = begin(body)?;
    // Each message of an array is followed by a separator in the body, except for the last one.
    let mut messages = Builder::with_room_for(body.len() + 1);
    each_message(scan, |at, text| messages.push(at, text))?;
    Ok(messages.finish())
}

/// Checks `body` like [`split`], but only counts its messages.
pub fn count(body: &[u8]) -> Result<usize, JsonError> {
    let mut count = 0;
    each_message(begin(body)?, |at, _| {
        count += 1;
        if count > MESSAGES_MAX { Err(JsonError::TooMany { at }) } else { Ok(()) }
    })?;
    Ok(count)
}

/// Like [`split`], for many texts of one request. Their messages share one allocation.
pub(crate) struct Splitter(Builder);

impl Splitter {
    /// `bytes` is the length of the request.
    pub(crate) fn with_room_for(bytes: usize) -> Self {
        Self(Builder::with_room_for(bytes))
    }

    pub(crate) fn split(&mut self, text: &str) -> Result<Messages, JsonError> {
        let checked = each_message(Scan::of_text(text), |at, text| self.0.push(at, text));
        let Builder { bytes, lens } = &mut self.0;
        // Even after an error, so that the next text does not get these messages.
        let messages = Messages { bytes: bytes.split().freeze(), lens: std::mem::take(lens) };
        checked.map(|()| messages)
    }
}

/// Calls `each` with the position and the text of each message.
fn each_message(
    mut scan: Scan<'_>,
    mut each: impl FnMut(usize, &[u8]) -> Result<(), JsonError>,
) -> Result<(), JsonError> {
    scan.white_space();
    if scan.open_array()? {
        scan.white_space();
        let mut more = !scan.eat(b']');
        while more {
            scan.white_space();
            each(scan.position(), scan.value()?)?;
            scan.white_space();
            more = scan.eat(b',');
            if !more && !scan.eat(b']') {
                return Err(scan.expected("',' or ']'"));
            }
        }
    } else {
        each(scan.position(), scan.value()?)?;
    }
    scan.end()
}

/// Checks that each text is one JSON value, and makes it a message. An array is one message too.
pub fn join(texts: &[&[u8]]) -> Result<Messages, JsonError> {
    let mut messages = Builder::with_room_for(texts.iter().map(|text| text.len() + 1).sum());
    for text in texts {
        let mut scan = begin(text)?;
        scan.white_space();
        messages.push(scan.position(), scan.value()?)?;
        scan.end()?;
    }
    Ok(messages.finish())
}

/// Removes the UTF-8 byte order mark that some editors put before a text.
pub fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)
}

/// Whether `text` begins like UTF-16: with its byte order mark, or with two Latin characters.
pub fn is_utf16(text: &[u8]) -> bool {
    matches!(
        text,
        [0xff, 0xfe, ..]
            | [0xfe, 0xff, ..]
            | [0, 1..=u8::MAX, 0, 1..=u8::MAX, ..]
            | [1..=u8::MAX, 0, 1..=u8::MAX, 0, ..]
    )
}

/// Begins to read a text, and checks that it is UTF-8 without a byte order mark.
fn begin(text: &[u8]) -> Result<Scan<'_>, JsonError> {
    let name = match text {
        [0xef, 0xbb, 0xbf, ..] => "a byte order mark (BOM) before the text",
        _ if is_utf16(text) => "UTF-16",
        _ => return Scan::new(text),
    };
    Err(JsonError::Encoding { name })
}

/// Checks that `text` is one JSON object, nested at most [`DEPTH_MAX`] deep. Returns it without
/// surrounding white space.
pub fn object(text: &[u8]) -> Result<&str, JsonError> {
    let mut scan = begin(text)?;
    scan.white_space();
    if scan.peek() != Some(b'{') {
        return Err(scan.expected("an object"));
    }
    let object = scan.value()?;
    scan.end()?;
    Ok(std::str::from_utf8(object).expect("all of the text was checked to be UTF-8"))
}

/// Collects messages.
struct Builder {
    bytes: BytesMut,
    lens: SmallVec<[u32; 2]>,
}

impl Builder {
    fn with_room_for(bytes: usize) -> Self {
        Self { bytes: BytesMut::with_capacity(bytes), lens: SmallVec::new() }
    }

    fn push(&mut self, at: usize, text: &[u8]) -> Result<(), JsonError> {
        if self.lens.len() == MESSAGES_MAX {
            return Err(JsonError::TooMany { at });
        }
        let len = u32::try_from(text.len() + 1).map_err(|_too_large| JsonError::TooLong { at })?;
        self.bytes.extend_from_slice(text);
        self.bytes.extend_from_slice(&[SEPARATOR]);
        self.lens.push(len);
        Ok(())
    }

    fn finish(self) -> Messages {
        let mut bytes = Vec::from(self.bytes);
        // If the body is mostly white space, the unused memory is released.
        if bytes.len() < bytes.capacity() / 2 {
            bytes.shrink_to_fit();
        }
        Messages { bytes: bytes.into(), lens: self.lens }
    }
}

/// Writes a page of messages as a JSON array. `messages` are canonical bytes, cut at message
/// boundaries.
pub fn write_array(out: &mut BytesMut, messages: &[u8]) {
    out.reserve(messages.len() + 2);
    out.put_u8(b'[');
    out.put_slice(without_separator(messages));
    out.put_u8(b']');
}

/// Writes stored bytes as NDJSON of the same length. `ends` are the positions in `bytes` that
/// follow a separator. The first and the last message may be incomplete.
pub fn write_lines(out: &mut BytesMut, bytes: &[u8], ends: impl IntoIterator<Item = usize>) {
    let start = out.len();
    write_on_one_line(out, bytes);
    for end in ends {
        out[start + end - 1] = b'\n';
    }
}

/// Writes what precedes a message in a line of NDJSON that has its record.
pub fn begin_record_line(out: &mut BytesMut, record: Record, time: Option<WallTime>) {
    let time = time.map(|time| format!("\"time_ms\":{},", time.0)).unwrap_or_default();
    out.put_slice(format!("{{\"record\":{record},{time}\"value\":").as_bytes());
}

/// Writes the last part of that message, with or without its separator, and ends the line.
pub fn end_record_line(out: &mut BytesMut, part: &[u8]) {
    write_on_one_line(out, without_separator(part));
    out.put_slice(b"}\n");
}

/// The messages without their last separator. No JSON text ends with a separator, so the function
/// accepts both forms.
#[inline]
pub fn without_separator(messages: &[u8]) -> &[u8] {
    messages.strip_suffix(&[SEPARATOR]).unwrap_or(messages)
}

/// Writes a message, or a part of it, without line breaks. A raw CR or LF can only be white space
/// between tokens, so a space has the same meaning.
pub fn write_on_one_line(out: &mut BytesMut, message: &[u8]) {
    let start = out.len();
    out.put_slice(message);
    for at in memchr::memchr2_iter(b'\r', b'\n', message) {
        out[start + at] = b' ';
    }
}
