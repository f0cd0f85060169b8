//! Splits the chunks of a read into messages, for the formats that show their boundaries.

use bytes::{Bytes, BytesMut};
use headwater_core::ids::{Record, WallTime};
use headwater_core::json;
use headwater_format::times::{TimeRun, time_of};
use headwater_storage::Chunk;

/// Messages are collected until a piece of the response has about this many bytes. Each piece takes
/// a system call, and wakes the client.
pub(crate) const PIECE_BYTES: usize = 176 * 1024;

/// The longest part of a message. A piece with one more part still fits its permit of memory.
const PART_BYTES_MAX: usize = 64 * 1024;

/// The bytes before each message of the format with frames: its length.
pub(crate) const FRAME_HEADER_BYTES: u64 = 4;

/// Splits a chunk into parts, each of a single message. A chunk from memory may be as large as an
/// append, so it is not converted as a whole.
pub(crate) struct MessageParts {
    chunk: Chunk,
    /// Bytes and messages that were returned already.
    at: usize,
    messages: usize,
}

/// A part of a message, of at most [`PART_BYTES_MAX`].
pub(crate) struct MessagePart<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) record: Record,
    times: &'a [TimeRun],
    /// Whether the message ends with this part.
    pub(crate) is_last: bool,
    /// The bytes of the message from the start of this part on.
    pub(crate) remaining: u64,
}

impl MessagePart<'_> {
    /// When the message was appended, if that was stored and read.
    pub(crate) fn time(&self) -> Option<WallTime> {
        time_of(self.times, self.record)
    }

    /// The bytes without the separator after a JSON message.
    #[inline]
    pub(crate) fn content(&self, is_json: bool) -> &[u8] {
        if is_json && self.is_last { json::without_separator(self.bytes) } else { self.bytes }
    }

    /// Writes the length of the message that begins with this part.
    #[inline]
    pub(crate) fn begin_frame(&self, out: &mut BytesMut, is_json: bool) {
        // Storage has no longer messages.
        let len = u32::try_from(self.remaining - u64::from(is_json)).unwrap_or(u32::MAX);
        out.extend_from_slice(&len.to_be_bytes());
    }
}

impl MessageParts {
    pub(crate) fn new(chunk: Chunk) -> Self {
        Self { chunk, at: 0, messages: 0 }
    }

    /// The next piece of a response, in which `write` has converted each part. `None` at the end of
    /// the chunk.
    pub(crate) fn convert(
        &mut self,
        write: impl FnMut(&mut BytesMut, MessagePart<'_>),
    ) -> Option<Bytes> {
        if self.at == self.chunk.bytes.len() {
            return None;
        }
        let frames = (self.chunk.ends.len() - self.messages + 1) as u64;
        let framed_len = frames_len((self.chunk.bytes.len() - self.at) as u64, frames, false);
        let mut out =
            BytesMut::with_capacity(capacity_for(framed_len.try_into().unwrap_or(usize::MAX)));
        self.fill(&mut out, write);
        (!out.is_empty()).then(|| out.freeze())
    }

    /// The next piece as NDJSON. Lines are as long as stored messages, so one copy makes all.
    pub(crate) fn next_lines(&mut self) -> Option<Bytes> {
        let start = self.at;
        self.at = self.chunk.bytes.len().min(start + PIECE_BYTES);
        let ends = &self.chunk.ends[self.messages..];
        let ends = &ends[..ends.partition_point(|end| *end as usize <= self.at)];
        self.messages += ends.len();
        let mut out = BytesMut::with_capacity(self.at - start);
        let ends = ends.iter().map(|end| *end as usize - start);
        json::write_lines(&mut out, &self.chunk.bytes[start..self.at], ends);
        (!out.is_empty()).then(|| out.freeze())
    }

    /// Like [`Self::convert`], for a piece that was begun.
    pub(crate) fn fill(
        &mut self,
        out: &mut BytesMut,
        mut write: impl FnMut(&mut BytesMut, MessagePart<'_>),
    ) {
        let Chunk { record, continues, .. } = self.chunk;
        let (bytes, ends, times) =
            (&self.chunk.bytes[..], &self.chunk.ends[..], &self.chunk.times[..]);
        let (mut at, mut messages) = (self.at, self.messages);
        while out.len() < PIECE_BYTES && at < bytes.len() {
            let rest = &bytes[at..];
            let end = ends.get(messages).map(|end| *end as usize - at);
            let len = end.unwrap_or(rest.len()).min(PART_BYTES_MAX);
            let (record, is_last) = (Record(record.0 + messages as u64), end == Some(len));
            let remaining = end.map_or(rest.len() as u64 + continues, |end| end as u64);
            write(out, MessagePart { bytes: &rest[..len], record, times, is_last, remaining });
            at += len;
            messages += usize::from(is_last);
        }
        (self.at, self.messages) = (at, messages);
    }
}

/// The capacity for the next piece of a response that has about `bytes_left`. The last message of a
/// piece ends beyond [`PIECE_BYTES`], and a small one needs no copy.
pub(crate) fn capacity_for(bytes_left: usize) -> usize {
    bytes_left.min(PIECE_BYTES + PIECE_BYTES / 16)
}

/// The length of `count` messages with `bytes` stored bytes, as frames.
pub(crate) fn frames_len(bytes: u64, count: u64, is_json: bool) -> u64 {
    bytes + count * (FRAME_HEADER_BYTES - u64::from(is_json))
}
