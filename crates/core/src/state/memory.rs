//! Estimates the memory of streams, so that a server can refuse what it cannot keep. The numbers
//! are measured, and include indexes and the overhead of the allocator.

use bytes::Bytes;

use super::stream::Rare;
use super::{State, Stream, StreamMemory};
use crate::entry::Entry;
use crate::values::Properties;

const STREAM_BYTES: usize = 230;
const EXTRA_BYTES: usize = 130;
const HISTORY_BYTES: usize = 400;
const RARE_BYTES: usize = 300;

/// Streams share the usual content types, which are at most this long.
const USUAL_CONTENT_BYTES: usize = 40;
const OWN_CONTENT_BYTES: usize = 64;

impl Stream {
    /// About how much memory it takes.
    pub fn memory(&self) -> StreamMemory {
        let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        let content = Some(self.content.as_str().len()).filter(|len| *len > USUAL_CONTENT_BYTES);
        let content = content.map_or(0, |len| OWN_CONTENT_BYTES + len);
        let extra = self.extra.as_ref().map_or(0, |extra| {
            EXTRA_BYTES
                + len(&extra.attributes)
                + self.history().map_or(0, |_| HISTORY_BYTES)
                + self.rare().map_or(0, Rare::memory_bytes)
        });
        let own = (STREAM_BYTES + self.name.key().len() + content + extra) as u64;
        let producers = self.extra.as_ref().map(|extra| extra.producers.memory());
        StreamMemory { total: own, without_temporary: own, extra_keys: 0 }
            + producers.unwrap_or_default()
    }
}

impl Rare {
    fn memory_bytes(&self) -> usize {
        let properties = match self.properties.as_deref() {
            // These are short enough for `RARE_BYTES`. A longer value has to add its length.
            None | Some(Properties { is_imported: _, copy_of: _ }) => 0,
        };
        let masks = size_of_val(self.masks.ranges());
        RARE_BYTES + self.stream_seq.as_deref().map_or(0, <[u8]>::len) + properties + masks
    }
}

impl State {
    /// Whether a client's `entry` would give an existing stream something that takes more memory.
    pub fn is_enlarged_by(&self, entry: &Entry) -> bool {
        let Some(stream) = entry.stream().and_then(|id| self.stream(id)) else { return false };
        match entry {
            Entry::Appended(it) => {
                let is_known = |id| stream.extra.as_ref().and_then(|it| it.producers.get(id));
                let is_new = it.producer.as_ref().is_some_and(|it| is_known(&it.id).is_none());
                (is_new && it.evicted.is_none())
                    || (it.stream_seq.is_some() && stream.rare().is_none())
            }
            Entry::AttributesSet { json, .. } => {
                json.as_ref().map(Bytes::len) > stream.attributes().map(Bytes::len)
            }
            Entry::Published { .. } | Entry::RuleSet { .. } => stream.history().is_none(),
            _ => false,
        }
    }
}
