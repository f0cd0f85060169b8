//! Estimates the memory of streams, so that a server can refuse what it cannot keep. The numbers
//! are measured, and include indexes and the overhead of the allocator.

use bytes::Bytes;

use super::Stream;
use crate::entry::Entry;

const STREAM_BYTES: usize = 230;
const EXTRA_BYTES: usize = 130;
const PRODUCER_BYTES: usize = 100;
/// The indexes of a stream with many producers.
const INDEXED_PRODUCER_BYTES: usize = 130;
const HISTORY_BYTES: usize = 400;
const RARE_BYTES: usize = 300;

impl Stream {
    /// About how many bytes of memory it takes.
    pub fn memory_bytes(&self) -> u64 {
        let extra = self.extra.as_ref().map_or(0, |extra| {
            let indexes = if extra.producers.is_indexed() { INDEXED_PRODUCER_BYTES } else { 0 };
            EXTRA_BYTES
                + extra.attributes.as_ref().map_or(0, Bytes::len)
                + extra.producers.len() * (PRODUCER_BYTES + indexes)
                + self.history().map_or(0, |_| HISTORY_BYTES)
                + self.rare().map_or(0, |_| RARE_BYTES)
        });
        (STREAM_BYTES + self.name.key().len() + extra) as u64
    }
}

impl Entry {
    /// Whether it gives an existing stream attributes or a snapshot, or can give it a new producer.
    pub fn enlarges_stream(&self) -> bool {
        match self {
            Self::Appended(it) => it.producer.as_ref().is_some_and(|stamp| stamp.seq == 0),
            Self::AttributesSet { json, .. } => json.is_some(),
            Self::Published { .. } => true,
            _ => false,
        }
    }
}
