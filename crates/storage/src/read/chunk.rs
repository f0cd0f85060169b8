//! The result of a read: verified bytes with their message boundaries.

use std::ops::Deref;

use bytes::{Bytes, BytesMut};
use headwater_core::ids::{Masks, Offset, Record};
use headwater_format::codec::{CHUNK_BYTES, chunk_crcs};
use headwater_format::error::Result;
use headwater_format::group::Head;
use headwater_format::times::TimeRun;

use super::context::LineageRange;
use super::walk::Walk;
use super::{between, damaged, narrow, narrow32, parse_head};
use crate::location::IndexedBlock;

/// Consecutive bytes of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// The offset of the first byte.
    pub offset: Offset,
    /// The ordinal of the message with the first byte. Meaningless if only bytes were requested.
    pub record: Record,
    /// The bytes; never empty.
    pub bytes: Bytes,
    /// The positions in `bytes` (exclusive) at which messages end. Empty if only bytes were
    /// requested.
    pub ends: Ends,
    /// If the chunk ends inside a message, the number of its bytes in later chunks.
    pub continues: u64,
    /// The times of the messages, if they were requested.
    pub times: Vec<TimeRun>,
}

impl Chunk {
    /// A chunk that ends with a message.
    pub(super) fn new(offset: Offset, record: Record, bytes: Bytes, ends: Ends) -> Self {
        Self { offset, record, bytes, ends, continues: 0, times: Vec::new() }
    }

    /// The offset after its last byte.
    pub(crate) fn end(&self) -> Offset {
        self.offset.plus(self.bytes.len() as u64)
    }

    /// Applies `masks` to a copy of the bytes, since caches share them with other readers.
    #[cold]
    pub(super) fn mask(&mut self, masks: &Masks) {
        if !masks.is_applied(self.offset, &self.bytes) {
            let mut copy = self.bytes.to_vec();
            masks.apply(self.offset, &mut copy);
            self.bytes = copy.into();
        }
    }
}

/// The ends of messages in a chunk, in ascending order, usable as a slice. A chunk with one message
/// needs no heap memory.
#[derive(Debug, Clone)]
pub enum Ends {
    /// One message ends in the chunk.
    One(u32),
    /// No message or several messages end in the chunk.
    Many(Vec<u32>),
}

impl Deref for Ends {
    type Target = [u32];

    fn deref(&self) -> &[u32] {
        match self {
            Self::One(end) => std::slice::from_ref(end),
            Self::Many(ends) => ends,
        }
    }
}

impl PartialEq for Ends {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Ends {}

/// What a reader requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Want {
    /// The bytes with their message boundaries.
    Messages,
    /// Only the bytes.
    Bytes,
    /// The bytes with the boundaries and times of their messages.
    Times,
}

impl Want {
    /// The times of the messages of a block, if they are requested.
    pub(super) fn times(self, head: &Head<'_>) -> Vec<TimeRun> {
        if self == Self::Times { head.times().collect() } else { Vec::new() }
    }
}

/// A large entry that is read in parts.
pub(super) struct OpenEntry {
    pub(super) block: IndexedBlock,
    pub(super) walk: Walk,
    /// The ordinal of the current message of `walk`.
    pub(super) record: Record,
    /// The end of this message, counted from the start of the payload.
    pub(super) message_end: u64,
    pub(super) crcs: Bytes,
    pub(super) times: Vec<TimeRun>,
    /// The position of the payload in the file.
    pub(super) payload_at: u64,
}

impl OpenEntry {
    /// The message with the byte `start`, and the ends of messages up to `end`. Both are positions
    /// in the payload, and must not decrease between calls. The returned ends are relative to
    /// `start`.
    pub(super) fn messages(&mut self, start: u64, end: u64) -> (Record, Ends) {
        let next = |this: &mut Self| {
            let Some(message_end) = this.walk.next_end() else { return false };
            this.message_end = message_end;
            this.record = Record(this.record.0 + 1);
            true
        };
        while self.message_end <= start && next(self) {}
        let record = self.record;
        let mut ends = Vec::new();
        while self.message_end <= end {
            ends.push(u32::try_from(self.message_end - start).unwrap_or(u32::MAX));
            if !next(self) {
                break;
            }
        }
        (record, Ends::Many(ends))
    }
}

/// The source of an entry's bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Trust {
    /// The tail cache. It has the bytes that were written to the log, so the payload is not
    /// checked.
    Memory,
    /// A file. The payload must match its checksums.
    Disk,
}

/// The part of an entry that `piece` requests. `bytes` is the whole entry.
pub(super) fn entry_chunk(
    block: &IndexedBlock,
    bytes: &Bytes,
    piece: LineageRange,
    trust: Trust,
    want: Want,
) -> Result<Chunk> {
    let head = parse_head(block, bytes)?;
    payload_chunk(block, &head, bytes, &bytes.slice(head.len..), piece, trust, want)
}

/// The part of a payload that `piece` requests. `head` was parsed from `heads`.
pub(super) fn payload_chunk(
    block: &IndexedBlock,
    head: &Head<'_>,
    heads: &Bytes,
    payload: &Bytes,
    piece: LineageRange,
    trust: Trust,
    want: Want,
) -> Result<Chunk> {
    if trust == Trust::Disk && !matches(payload, head.crcs) {
        return Err(damaged(block, 0));
    }
    let offset = piece.from.max(block.offset);
    let start = between(block.offset, offset);
    let end = between(block.offset, piece.to.min(block.end));
    let chunk = payload.slice(narrow(start)..narrow(end));
    if want == Want::Bytes {
        let ends = Ends::Many(Vec::new());
        return Ok(Chunk::new(offset, block.record, chunk, ends));
    }
    let times = want.times(head);
    if head.count == 1 {
        let whole = (end == u64::from(head.payload_len)).then(|| end - start);
        let ends = whole.map(|end| Ends::One(narrow32(end)));
        let ends = ends.unwrap_or(Ends::Many(Vec::new()));
        return Ok(Chunk { times, ..Chunk::new(offset, block.record, chunk, ends) });
    }
    let (mut walk, mut record) = (Walk::new(head, heads), block.record);
    let mut ends = Vec::with_capacity(chunk.len().min(head.count as usize));
    while let Some(message_end) = walk.next_end().filter(|it| *it <= end) {
        if message_end <= start {
            record = Record(record.0 + 1);
        } else {
            ends.push(narrow32(message_end - start));
        }
    }
    Ok(Chunk { times, ..Chunk::new(offset, record, chunk, Ends::Many(ends)) })
}

/// Whether a payload matches its checksums. A part of a payload must start at a checksummed chunk.
pub(super) fn matches(bytes: &[u8], crcs: &[u8]) -> bool {
    let (crcs, _) = crcs.as_chunks::<4>();
    let enough = crcs.len() >= bytes.len().div_ceil(CHUNK_BYTES);
    enough && chunk_crcs(bytes).zip(crcs).all(|(crc, stored)| crc == u32::from_le_bytes(*stored))
}

/// Joins adjacent chunks. A single chunk is not copied.
pub(super) fn join(mut chunks: Vec<Chunk>) -> Chunk {
    if chunks.len() == 1 {
        return chunks.remove(0);
    }
    let total = chunks.iter().map(|chunk| chunk.bytes.len()).sum();
    let mut bytes = BytesMut::with_capacity(total);
    let mut ends = Vec::with_capacity(chunks.iter().map(|chunk| chunk.ends.len()).sum());
    for chunk in &chunks {
        let start = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        ends.extend(chunk.ends.iter().map(|end| start.saturating_add(*end)));
        bytes.extend_from_slice(&chunk.bytes);
    }
    let first = chunks.first().expect("a window holds at least one entry");
    let (offset, record) = (first.offset, first.record);
    let times = chunks.iter().flat_map(|chunk| &chunk.times).copied().collect();
    Chunk { times, ..Chunk::new(offset, record, bytes.freeze(), Ends::Many(ends)) }
}
