//! Entries and the stream bytes in them, as the engine passes them to storage.

use std::sync::Arc;

use bytes::Bytes;
use headwater_core::ids::{Offset, Record, ShardNo, StreamId, WallTime};
use smallvec::SmallVec;

/// An encoded change. Most are short enough to need no heap memory.
pub type EncodedEntry = SmallVec<[u8; 64]>;

/// One change of one shard. Storage never reads `encoded`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The shard that is changed.
    pub shard: ShardNo,
    /// The change, in the engine's encoding.
    pub encoded: EncodedEntry,
    /// The stream bytes that become readable with the change.
    pub data: Option<Data>,
}

/// Consecutive messages of one stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Data {
    /// The incarnation that the bytes belong to.
    pub stream: StreamId,
    /// The offset of the first byte.
    pub offset: Offset,
    /// The ordinal of the first message.
    pub record: Record,
    /// The length of each message. Their sum is the length of `payload`.
    pub lens: Lens,
    /// The concatenated messages. Never empty.
    pub payload: Bytes,
    /// When the messages were appended, if that is stored.
    pub time: Option<WallTime>,
}

/// The lengths of consecutive messages, each at least 1. A single message needs no heap memory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lens {
    /// A single message.
    One(u32),
    /// Usually two or more messages. One is valid too.
    Many(Arc<[u32]>),
}

impl Lens {
    /// The lengths in order.
    pub fn as_slice(&self) -> &[u32] {
        match self {
            Self::One(len) => std::slice::from_ref(len),
            Self::Many(lens) => lens,
        }
    }

    /// The number of messages.
    pub fn count(&self) -> u64 {
        self.as_slice().len() as u64
    }

    /// The sum of the lengths.
    pub fn total(&self) -> u64 {
        self.as_slice().iter().map(|len| u64::from(*len)).sum()
    }
}

impl FromIterator<u32> for Lens {
    fn from_iter<I: IntoIterator<Item = u32>>(lens: I) -> Self {
        let mut lens = lens.into_iter();
        match (lens.next(), lens.next()) {
            (Some(only), None) => Self::One(only),
            (first, second) => Self::Many(first.into_iter().chain(second).chain(lens).collect()),
        }
    }
}

/// The data of an entry without the bytes, as recovery returns it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataHead {
    /// The incarnation that the bytes belong to.
    pub stream: StreamId,
    /// The offset of the first byte.
    pub offset: Offset,
    /// The ordinal of the first message.
    pub record: Record,
    /// The length of each message.
    pub lens: Lens,
    /// The number of bytes.
    pub payload_len: u64,
    /// When the messages were appended, if that is stored.
    pub time: Option<WallTime>,
}

/// The data of one entry, as in the index of its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Placed {
    /// The incarnation that the bytes belong to.
    pub stream: StreamId,
    /// The offset of the first byte.
    pub offset: Offset,
    /// The ordinal of the first message.
    pub record: Record,
    /// The length of the payload in bytes.
    pub payload_len: u32,
    /// Number of messages.
    pub count: u32,
    /// The position of the data head: in the frame during encoding, then in the file.
    pub position: u32,
    /// The length of head and payload.
    pub len: u32,
}

impl Placed {
    /// Converts a position in a frame into a position in the file.
    ///
    /// # Panics
    /// If the position is greater than the maximum size of a log file.
    pub fn shift(&mut self, frame: u64) {
        let frame = u32::try_from(frame).expect("a log file has fewer than 2^32 bytes");
        self.position += frame;
    }
}
