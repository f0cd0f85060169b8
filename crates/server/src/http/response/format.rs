//! The formats of a page: bytes, a JSON array, lines, or frames.

use std::mem;
use std::ops::Range;

use bytes::Bytes;
use headwater_core::ids::{Boundary, Offset};
use headwater_core::json;
use headwater_core::json::state_offsets::OffsetWriter;
use headwater_core::wire::accept::Representation;
use headwater_storage::Chunk;

use super::messages::{MessageParts, frames_len};

/// The range of messages in a response.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Page {
    pub(crate) from: Boundary,
    pub(crate) to: Boundary,
}

/// Converts canonical bytes to the requested format, chunk by chunk.
pub(crate) enum Form {
    /// Unchanged bytes.
    Raw { chunk: Option<Bytes> },
    /// A JSON array: the bytes in brackets, without the separator just before `end`.
    Array { end: Offset, chunk: Option<Bytes> },
    /// A JSON array with the offsets of State Protocol events. `unread` is the rest of the page.
    ArrayWithOffsets {
        parts: Option<MessageParts>,
        writer: Box<OffsetWriter>,
        unread: Range<Offset>,
    },
    /// One message per line (NDJSON).
    Lines { parts: Option<MessageParts> },
    /// A line for each message, with its record. A message may arrive in several chunks.
    Records { parts: Option<MessageParts>, is_open: bool },
    /// Each message behind its length.
    Frames { parts: Option<MessageParts>, is_json: bool, is_open: bool },
}

impl Form {
    pub(crate) fn new(is_json: bool, representation: Representation, page: Page) -> Self {
        match (is_json, representation) {
            (_, Representation::Frames) => Self::Frames { parts: None, is_json, is_open: false },
            (false, _) => Self::Raw { chunk: None },
            (true, Representation::Array) => Self::Array { end: page.to.offset, chunk: None },
            (true, Representation::ArrayWithOffsets) => Self::ArrayWithOffsets {
                parts: None,
                writer: Box::default(),
                unread: page.from.offset..page.to.offset,
            },
            (true, Representation::Ndjson) => Self::Lines { parts: None },
            (true, Representation::RecordNdjson) => Self::Records { parts: None, is_open: false },
        }
    }

    /// Whether the format needs the message boundaries.
    pub(crate) fn needs_messages(&self) -> bool {
        !matches!(self, Self::Raw { .. } | Self::Array { .. })
    }

    /// Whether it is a JSON array, whose content shows its end.
    pub(crate) fn is_array(&self) -> bool {
        matches!(self, Self::Array { .. } | Self::ArrayWithOffsets { .. })
    }

    /// The length of the page in this format, if it is known before the page is read.
    pub(crate) fn len(&self, page: Page) -> Option<u64> {
        let len = page.to.offset.since(page.from.offset);
        match self {
            // A line end replaces each separator.
            Self::Raw { .. } | Self::Lines { .. } => Some(len),
            // The two brackets, minus the last separator.
            Self::Array { .. } if len > 0 => Some(len + 1),
            Self::Array { .. } => Some(2),
            Self::ArrayWithOffsets { .. } | Self::Records { .. } => None,
            Self::Frames { is_json, .. } => {
                Some(frames_len(len, page.to.record.0 - page.from.record.0, *is_json))
            }
        }
    }

    /// The body of a page without messages.
    pub(crate) fn empty(&self) -> Bytes {
        Bytes::from_static(if self.is_array() { b"[]" } else { b"" })
    }

    /// The bytes before the first chunk.
    pub(crate) fn begin(&self) -> Bytes {
        Bytes::from_static(if self.is_array() { b"[" } else { b"" })
    }

    /// Whether the last byte before `end` is left out.
    pub(crate) fn ends_before(&self, end: Offset) -> bool {
        matches!(self, Self::Array { end: page_end, .. } if *page_end == end)
    }

    /// Sets the next chunk, after the one before was taken completely.
    pub(crate) fn give(&mut self, given: Chunk) {
        let leaves_out = self.ends_before(given.offset.plus(given.bytes.len() as u64));
        match self {
            Self::Raw { chunk } => *chunk = Some(given.bytes),
            Self::Array { chunk, .. } => {
                let len = given.bytes.len();
                *chunk = Some(given.bytes.slice(..len - usize::from(leaves_out)));
            }
            Self::ArrayWithOffsets { parts, .. }
            | Self::Lines { parts }
            | Self::Records { parts, .. }
            | Self::Frames { parts, .. } => {
                *parts = Some(MessageParts::new(given));
            }
        }
    }

    /// The next converted piece of the chunk; `None` at its end.
    pub(crate) fn take(&mut self) -> Option<Bytes> {
        match self {
            Self::Raw { chunk } | Self::Array { chunk, .. } => chunk.take(),
            Self::ArrayWithOffsets { parts, writer, unread } => {
                parts.as_mut()?.convert(|out, part| {
                    let message_end = unread.start.plus(part.remaining);
                    unread.start = unread.start.plus(part.bytes.len() as u64);
                    let text = if unread.is_empty() { part.content(true) } else { part.bytes };
                    writer.write(out, text, message_end);
                })
            }
            Self::Lines { parts } => parts.as_mut()?.next_lines(),
            Self::Records { parts, is_open } => parts.as_mut()?.convert(|out, part| {
                if !mem::replace(is_open, !part.is_last) {
                    json::begin_record_line(out, part.record, part.time());
                }
                if part.is_last {
                    json::end_record_line(out, part.bytes);
                } else {
                    json::write_on_one_line(out, part.bytes);
                }
            }),
            Self::Frames { parts, is_json, is_open } => parts.as_mut()?.convert(|out, part| {
                if !mem::replace(is_open, !part.is_last) {
                    part.begin_frame(out, *is_json);
                }
                out.extend_from_slice(part.content(*is_json));
            }),
        }
    }

    /// The bytes after the last chunk.
    pub(crate) fn finish(&self) -> Bytes {
        Bytes::from_static(if self.is_array() { b"]" } else { b"" })
    }
}
