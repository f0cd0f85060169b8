//! Server-sent events (`protocol.md` §11).
//!
//! ```text
//! event: data          one space after `event:`
//! data:first line      none after `data:`, because the client's parser would remove it,
//! data:  second        so a line that begins with a space gets another one before it
//!                      a blank line ends the event
//! ```
//!
//! A payload is split into `data:` lines at each CR, LF and CRLF. So it cannot forge events. A
//! parser joins the lines with LF. So the client receives the payload with its line ends changed to
//! LF, including a last empty line.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{BufMut, BytesMut};

use crate::json;

#[cfg(test)]
mod tests;

/// The exact content type of the answer.
pub const MEDIA_TYPE: &str = "text/event-stream";

/// The content type of the data that [`data_envelope`] writes.
pub const ENVELOPE_MEDIA_TYPE: &str = "application/vnd.durable-stream-record+json";

/// The start of an answer: the number of milliseconds after which a browser reconnects. The line
/// belongs to the event after it, because some parsers turn a single line into an event.
pub const RETRY: &[u8] = b"retry:1000\n";

/// The content of a `control` event, which follows each `data` event in the same write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Control<'a> {
    /// The offset at which to continue.
    pub next_offset: &'a str,
    /// The cursor for reconnecting. `None` if the stream is closed.
    pub cursor: Option<&'a str>,
    /// Whether all messages up to the tail were sent.
    pub up_to_date: bool,
    /// Whether the stream is closed and was sent completely.
    pub closed: bool,
    /// The first retained record, on JSON streams.
    pub first_record: Option<u64>,
    /// The record at which to continue, on JSON streams.
    pub next_record: Option<u64>,
}

/// Writes the id of an event: the offset at which to continue after it. A reconnecting
/// browser sends it as `Last-Event-ID`. An offset cannot contain a line end.
fn id(out: &mut BytesMut, next_offset: &str) {
    debug_assert!(next_offset.bytes().all(|b| b.is_ascii_digit() || b == b'_'), "an offset");
    out.put_slice(b"id:");
    out.put_slice(next_offset.as_bytes());
    out.put_u8(b'\n');
}

/// How the events of one response get their ids.
#[derive(Debug, Clone, Copy)]
pub struct Ids {
    /// The end of the read, if the ids have it: see [`crate::position::EventId`].
    pub end_record: Option<u64>,
}

impl Ids {
    /// Writes one event, with its id last. Some clients remember an id before its event is
    /// complete, and would otherwise skip an event that was cut off.
    pub fn write(self, out: &mut BytesMut, next_offset: &str, event: impl FnOnce(&mut BytesMut)) {
        event(out);
        debug_assert!(out.ends_with(b"\n\n"), "a blank line ends an event");
        out.truncate(out.len() - 1);
        self.write_id(out, next_offset);
        out.put_u8(b'\n');
    }

    fn write_id(self, out: &mut BytesMut, next_offset: &str) {
        match self.end_record {
            None => id(out, next_offset),
            Some(end) => out.put_slice(format!("id:{next_offset}:{end}\n").as_bytes()),
        }
    }
}

/// Writes the `control` event, for [`Ids::write`]: one JSON object on one line.
pub fn control(out: &mut BytesMut, control: &Control<'_>) {
    // An offset needs no escapes, see `id`.
    out.put_slice(b"event: control\ndata:{\"streamNextOffset\":\"");
    out.put_slice(control.next_offset.as_bytes());
    out.put_u8(b'"');
    if let Some(cursor) = control.cursor {
        out.put_slice(b",\"streamCursor\":");
        put_json_string(out, cursor);
    }
    if control.up_to_date {
        out.put_slice(b",\"upToDate\":true");
    }
    if control.closed {
        out.put_slice(b",\"streamClosed\":true");
    }
    for (name, record) in
        [("streamFirstRecord", control.first_record), ("streamNextRecord", control.next_record)]
    {
        if let Some(record) = record {
            out.put_slice(format!(",\"{name}\":{record}").as_bytes());
        }
    }
    out.put_slice(b"}\n\n");
}

/// Writes a `data` event with a JSON array of messages. `messages` are canonical bytes, cut at
/// message boundaries.
pub fn data_json_array(out: &mut BytesMut, messages: &[u8]) {
    let messages = json::without_separator(messages);
    out.reserve(messages.len() + 32);
    out.put_slice(b"event: data\ndata:[");
    // The line already begins with the bracket, so no space at the start of a message is lost.
    put_lines(out, messages);
    out.put_slice(b"]\n\n");
}

/// Writes a `data` event with one JSON message and its record. `message` has its separator.
pub fn data_envelope(out: &mut BytesMut, record: u64, message: &[u8]) {
    out.put_slice(format!("event: data\ndata:{{\"record\":{record},\"value\":").as_bytes());
    put_lines(out, json::without_separator(message));
    out.put_slice(b"}\n\n");
}

/// Writes the `streams` event of a multi-stream read, whose data is a JSON object.
pub fn streams(out: &mut BytesMut, object: &[u8]) {
    out.reserve(object.len() + 32);
    out.put_slice(b"event: streams\ndata:");
    put_lines(out, object);
    out.put_slice(b"\n\n");
}

/// Writes a `data` event with `payload` in base64 (standard alphabet, with padding).
pub fn data_base64(out: &mut BytesMut, payload: &[u8]) {
    out.put_slice(b"event: data\ndata:");
    let start = out.len();
    let encoded_len = base64::encoded_len(payload.len(), true)
        .expect("the encoded length of a buffer in memory fits into usize");
    out.resize(start + encoded_len, 0);
    let written = STANDARD.encode_slice(payload, &mut out[start..]);
    debug_assert_eq!(written, Ok(encoded_len), "room for exactly the encoded bytes was made");
    out.put_slice(b"\n\n");
}

/// The number of bytes before a position that determine the initial state of [`TextEvents`].
pub const LOOK_BACK_BYTES: u64 = 3;

/// Converts the messages of a `text/*` stream into events. A message may end inside a character or
/// inside a CRLF. A character belongs to the event in which it ends. A line end belongs to the
/// event with its CR.
///
/// The value is the state after the last event: the first bytes of an incomplete character, or a
/// CR. Neither contains a zero byte, so zeros fill the rest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TextEvents([u8; 3]);

impl TextEvents {
    /// The state after the text `before`. Only its last [`LOOK_BACK_BYTES`] matter.
    pub fn behind(before: &[u8]) -> Self {
        let len = if before.ends_with(b"\r") { 1 } else { incomplete_len(before) };
        let mut open = [0; 3];
        open[..len].copy_from_slice(&before[before.len() - len..]);
        Self(open)
    }

    /// Writes a `data` event with `payload`. An incomplete character at the end is kept for the
    /// next event, unless the text `ends` here. Bytes that are not UTF-8 are replaced by U+FFFD,
    /// one for each maximal invalid part.
    pub fn data(&mut self, out: &mut BytesMut, payload: &[u8], ends: bool) {
        let text = match (self.open(), payload) {
            (b"\r", [b'\n', rest @ ..]) => Cow::Borrowed(rest),
            (b"" | b"\r", _) => Cow::Borrowed(payload),
            (begun, _) => Cow::Owned([begun, payload].concat()),
        };
        let kept = if ends { 0 } else { incomplete_len(&text) };
        data_text(out, &text[..text.len() - kept]);
        if ends {
            *self = Self::default();
        } else if !payload.is_empty() {
            *self = Self::behind(&text);
        }
    }

    /// Whether the text ends inside a character.
    pub fn is_inside_character(self) -> bool {
        !matches!(self.open(), b"" | b"\r")
    }

    fn open(&self) -> &[u8] {
        let len = self.0.iter().take_while(|byte| **byte != 0).count();
        &self.0[..len]
    }
}

/// Writes a `data` event with `payload` as text.
fn data_text(out: &mut BytesMut, payload: &[u8]) {
    let text = String::from_utf8_lossy(payload);
    out.reserve(text.len() + 32);
    out.put_slice(b"event: data\ndata:");
    put_space_before_space(out, text.as_bytes());
    put_lines(out, text.as_bytes());
    out.put_slice(b"\n\n");
}

/// The number of bytes at the end of `payload` that begin an incomplete character: 0 to 3.
fn incomplete_len(payload: &[u8]) -> usize {
    // A first byte of a longer character cannot occur elsewhere in a character. So the last one
    // begins the last character.
    for len in 1..=payload.len().min(3) {
        let piece = &payload[payload.len() - len..];
        match piece[0] {
            0x80..=0xBF => {}
            0xC2..=0xF4 => {
                let unfinished = std::str::from_utf8(piece)
                    .is_err_and(|error| error.valid_up_to() == 0 && error.error_len().is_none());
                return if unfinished { len } else { 0 };
            }
            _ => return 0,
        }
    }
    0
}

/// Writes `text`, and replaces each line end by the start of a new `data:` line.
fn put_lines(out: &mut BytesMut, text: &[u8]) {
    let mut rest = text;
    while let Some(end) = memchr::memchr2(b'\n', b'\r', rest) {
        out.put_slice(&rest[..end]);
        let len = if rest[end..].starts_with(b"\r\n") { 2 } else { 1 };
        rest = &rest[end + len..];
        out.put_slice(b"\ndata:");
        put_space_before_space(out, rest);
    }
    out.put_slice(rest);
}

/// A parser removes one space at the start of a line, so an additional one is written before it.
fn put_space_before_space(out: &mut BytesMut, line: &[u8]) {
    if line.first() == Some(&b' ') {
        out.put_u8(b' ');
    }
}

fn put_json_string(out: &mut BytesMut, text: &str) {
    serde_json::to_writer(out.writer(), text).expect("a buffer in memory takes any string");
}
