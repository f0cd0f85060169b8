//! Divides the messages of a stream that is not JSON into lines, which can span messages.

use std::ops::Range;

use serde::de::IgnoredAny;

use super::joined::Joined;
use super::joins::{Joins, Key};

/// The most memory for a line that spans messages.
const LINE_BYTES_MAX: usize = 32 << 20;

/// A line without its line break, or a message of JSON.
pub(super) enum Line<'a> {
    InMessage { offset: u64, bytes: &'a [u8] },
    AcrossMessages(&'a Joined),
}

/// Keeps the line that has not ended yet.
#[derive(Default)]
pub(super) struct Lines {
    open: Joined,
    has_cut_json: bool,
}

impl Lines {
    /// Calls `each` with the lines that end in the message at `offset`.
    pub(super) fn add(&mut self, offset: u64, message: &[u8], mut each: impl FnMut(&Line<'_>)) {
        let mut start = 0;
        while start < message.len() {
            let (rest, offset) = (&message[start..], offset + start as u64);
            let line_break = memchr::memchr(b'\n', rest);
            let bytes = &rest[..line_break.unwrap_or(rest.len())];
            start += bytes.len() + 1;
            if self.open.bytes().is_empty() && (line_break.is_some() || is_object(bytes)) {
                each(&Line::in_message(offset, bytes));
                continue;
            }
            self.open.push(offset, bytes);
            if line_break.is_some() {
                self.end_line(&mut each);
            } else if self.open.memory() > LINE_BYTES_MAX {
                self.has_cut_json |= self.open.bytes().contains(&b'"');
                self.end_line(&mut each);
            }
        }
    }

    pub(super) fn end_line(&mut self, mut each: impl FnMut(&Line<'_>)) {
        each(&Line::AcrossMessages(&self.open));
        self.open.clear();
    }

    /// Whether a line that may be JSON was too long, so that some of its strings were not joined.
    pub(super) fn has_cut_json(&self) -> bool {
        self.has_cut_json
    }
}

/// A stream with one JSON object in each message needs no line breaks.
fn is_object(bytes: &[u8]) -> bool {
    bytes.ends_with(b"}") && serde_json::from_slice::<IgnoredAny>(bytes).is_ok()
}

impl<'a> Line<'a> {
    pub(super) fn in_message(offset: u64, bytes: &'a [u8]) -> Self {
        Self::InMessage { offset, bytes }
    }

    pub(super) fn bytes(&self) -> &'a [u8] {
        match self {
            Self::InMessage { bytes, .. } => bytes,
            Self::AcrossMessages(joined) => joined.bytes(),
        }
    }

    /// Appends its bytes in `range` to the join of `key`.
    #[inline(always)]
    pub(super) fn add_to(&self, joins: &mut Joins<'_>, key: Key, range: Range<usize>) {
        match self {
            Self::InMessage { offset, bytes } => {
                joins.add(key, offset + range.start as u64, &bytes[range]);
            }
            Self::AcrossMessages(joined) => joins.add_all(key, joined.pieces(range)),
        }
    }

    /// The data in a line of server-sent events, unless that is a JSON object.
    pub(super) fn plain_event_data(&self) -> Option<Range<usize>> {
        let line = self.bytes().strip_suffix(b"\r").unwrap_or(self.bytes());
        let value = line.strip_prefix(b"data:")?;
        let data = value.strip_prefix(b" ").unwrap_or(value);
        (!data.starts_with(b"{\"")).then(|| line.len() - data.len()..line.len())
    }
}
