//! The streams of a shard, found by id and by name. A server may have a million streams, most of
//! them idle, so this keeps the memory per stream small. Each stream is in a [`Slab`]. Two hash
//! tables refer to it by its slot of four bytes, instead of repeating its id and name.

use std::collections::{BTreeSet, HashSet};
use std::hash::{BuildHasher, Hasher, RandomState};

use hashbrown::HashTable;

use super::producers::REPLACED_FROM;
use super::slab::{Slab, Slot};
use super::{State, Stream};
use crate::content::ContentType;
use crate::ids::{Masks, Revision, StreamId, StreamName};

/// The maximum number of content types that the streams of a shard share. Clients can use any
/// number of types, but only the frequent ones matter for memory.
const SHARED_CONTENTS_MAX: usize = 64;

/// Hashes with a random seed. Clients choose the names, and could otherwise choose colliding ones.
#[derive(Debug, Default)]
struct NameHasher(RandomState);

impl NameHasher {
    /// Faster than `hash_one`, which also hashes a terminator.
    fn hash(&self, name: &StreamName) -> u64 {
        let mut hasher = self.0.build_hasher();
        hasher.write(name.key().as_bytes());
        hasher.finish()
    }
}

#[derive(Debug)]
pub(crate) struct Streams {
    slots: Slab<Stream>,
    by_id: HashTable<Slot>,
    by_name: HashTable<Slot>,
    /// Whether the index of names is not built yet, see [`State::postpone_names`].
    is_unnamed: bool,
    hasher: NameHasher,
    contents: HashSet<ContentType>,
    /// The content type that was shared last. Most streams have the type of the previous one.
    last_content: ContentType,
    /// The streams that have had more than [`REPLACED_FROM`] producers since they were loaded.
    with_many_producers: BTreeSet<StreamId>,
    /// The streams with masks or a revision.
    redacted: BTreeSet<StreamId>,
}

impl Streams {
    pub(super) fn new() -> Self {
        Self {
            slots: Slab::new(),
            by_id: HashTable::new(),
            by_name: HashTable::new(),
            is_unnamed: false,
            hasher: NameHasher::default(),
            contents: HashSet::new(),
            last_content: ContentType::default(),
            with_many_producers: BTreeSet::new(),
            redacted: BTreeSet::new(),
        }
    }

    /// Reserves space for `more` streams, so that the tables are not rehashed while they grow.
    pub(super) fn reserve(&mut self, more: usize) {
        let slots = &self.slots;
        self.by_id.reserve(more, |slot| hash(slots.at(*slot).id));
        self.by_name.reserve(more, |slot| self.hasher.hash(&slots.at(*slot).name));
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(crate) fn get(&self, id: StreamId) -> Option<&Stream> {
        let slot = self.by_id.find(hash(id), |slot| self.slots.at(*slot).id == id)?;
        Some(self.slots.at(*slot))
    }

    pub(crate) fn get_mut(&mut self, id: StreamId) -> Option<&mut Stream> {
        let slot = *self.by_id.find(hash(id), |slot| self.slots.at(*slot).id == id)?;
        Some(self.slots.at_mut(slot))
    }

    /// The newest stream with this name.
    pub(crate) fn named(&self, name: &StreamName) -> Option<&Stream> {
        let hash = self.hasher.hash(name);
        let slot = self.by_name.find(hash, |slot| self.slots.at(*slot).name == *name)?;
        Some(self.slots.at(*slot))
    }

    /// Adds a stream, and replaces the one with the same id. The name then refers to this stream,
    /// unless a newer stream has it.
    pub(crate) fn insert(&mut self, mut stream: Stream) {
        stream.content = self.shared(stream.content);
        self.restore(stream);
    }

    /// Like [`Streams::insert`], for a stream whose content type is already shared.
    pub(super) fn restore(&mut self, stream: Stream) {
        self.remove(stream.id);
        self.note_producers(stream.id, stream.producer_count());
        let by_id = hash(stream.id);
        let slot = self.slots.put(stream);
        let slots = &self.slots;
        self.by_id.insert_unique(by_id, slot, |slot| hash(slots.at(*slot).id));
        if !self.is_unnamed {
            self.name(slot);
        }
    }

    /// Notes the number of a stream's producers, after it has grown.
    pub(crate) fn note_producers(&mut self, id: StreamId, count: usize) {
        if count > REPLACED_FROM {
            self.with_many_producers.insert(id);
        }
    }

    /// Replaces the revision and the masks of a stream, if it exists.
    pub(crate) fn set_masks(&mut self, id: StreamId, revision: Revision, masks: Masks) {
        if let Some(stream) = self.get_mut(id) {
            stream.change_rare(|rare| (rare.revision, rare.masks) = (revision, masks));
            self.redacted.insert(id);
        }
    }

    /// The streams with masks or a revision, in the order of their ids.
    pub(super) fn redacted(&self) -> impl Iterator<Item = &Stream> {
        self.redacted.iter().filter_map(|id| self.get(*id))
    }

    /// Makes the name of a stream refer to it, unless a newer stream has the name.
    fn name(&mut self, slot: Slot) {
        let slots = &self.slots;
        let name = &slots.at(slot).name;
        let by_name = self.hasher.hash(name);
        if let Some(named) = self.by_name.find_mut(by_name, |slot| slots.at(*slot).name == *name) {
            if slots.at(*named).id < slots.at(slot).id {
                *named = slot;
            }
        } else {
            let rehash = |slot: &Slot| self.hasher.hash(&slots.at(*slot).name);
            self.by_name.insert_unique(by_name, slot, rehash);
        }
    }

    pub(crate) fn remove(&mut self, id: StreamId) -> Option<Stream> {
        let found = self.by_id.find_entry(hash(id), |slot| self.slots.at(*slot).id == id);
        let (slot, _) = found.ok()?.remove();
        let stream = self.slots.take(slot);
        self.with_many_producers.remove(&id);
        self.redacted.remove(&id);
        // The name is removed only if it refers to this stream.
        let hash = self.hasher.hash(&stream.name);
        if let Ok(named) = self.by_name.find_entry(hash, |named| *named == slot) {
            named.remove();
        }
        Some(stream)
    }

    /// The streams, in no particular order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Stream> {
        self.slots.iter()
    }

    /// The streams, in no particular order.
    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Stream> {
        self.slots.iter_mut()
    }

    /// An equal content type whose memory is shared with other streams.
    fn shared(&mut self, content: ContentType) -> ContentType {
        if content.is_static() {
            return content;
        }
        if self.last_content != content {
            if let Some(known) = self.contents.get(&content) {
                self.last_content = known.clone();
            } else {
                if self.contents.len() == SHARED_CONTENTS_MAX {
                    self.contents.clear();
                }
                self.contents.insert(content.clone());
                self.last_content = content;
            }
        }
        self.last_content.clone()
    }
}

impl State {
    /// Leaves streams out of the index of names until [`State::index_names`], which builds it at
    /// once and in its final size. Replay finds streams by id.
    pub fn postpone_names(&mut self) {
        self.streams.is_unnamed = true;
    }

    /// Builds the index of names, see [`State::postpone_names`].
    pub fn index_names(&mut self) {
        let streams = &mut self.streams;
        if std::mem::take(&mut streams.is_unnamed) {
            let mut slots: Vec<Slot> = streams.by_id.iter().copied().collect();
            // The slots are visited in the order of memory.
            slots.sort_unstable();
            streams.by_name = HashTable::with_capacity(slots.len());
            for slot in slots {
                streams.name(slot);
            }
        }
    }

    /// All incarnations of this shard in no particular order, without the sort of
    /// [`State::streams`].
    pub fn streams_unsorted(&self) -> impl Iterator<Item = &Stream> {
        self.streams.iter()
    }

    /// Whether a stream has masks or a revision.
    pub fn has_redaction(&self) -> bool {
        !self.streams.redacted.is_empty()
    }

    /// All streams that may forget expired keys, and perhaps a few others, without a scan.
    pub fn streams_with_many_producers(&self) -> impl Iterator<Item = &Stream> {
        self.streams.with_many_producers.iter().filter_map(|id| self.streams.get(*id))
    }
}

/// Ids are counters of the server, so clients cannot choose colliding ones. The low bits select the
/// bucket of the hash table and differ between consecutive ids. The high bits distinguish ids in
/// one bucket.
fn hash(id: StreamId) -> u64 {
    id.0.wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Equal if the same streams have the same names.
impl PartialEq for Streams {
    fn eq(&self, other: &Self) -> bool {
        let same = |stream: &Stream| {
            other.get(stream.id) == Some(stream)
                && self.named(&stream.name).map(|named| named.id)
                    == other.named(&stream.name).map(|named| named.id)
        };
        self.len() == other.len() && self.iter().all(same)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{NodeTime, ShardNo};

    fn id(counter: u64) -> StreamId {
        StreamId::new(ShardNo(7), counter)
    }

    fn stream(counter: u64, name: &str, content: &str) -> Stream {
        let name = StreamName::on_base(&format!("/{name}")).unwrap();
        Stream::new(id(counter), name, ContentType::parse(content).unwrap(), NodeTime(0))
    }

    fn named(streams: &Streams, name: &str) -> Option<StreamId> {
        streams.named(&StreamName::on_base(&format!("/{name}")).unwrap()).map(|stream| stream.id)
    }

    #[test]
    fn a_stream_is_found_by_id_and_name_until_it_is_removed() {
        let mut streams = Streams::new();
        for counter in 0..5_000 {
            streams.insert(stream(counter, &format!("s{counter}"), "a/b"));
        }
        for gone in (0..5_000).step_by(2) {
            assert_eq!(streams.remove(id(gone)).map(|stream| stream.id), Some(id(gone)));
            assert_eq!(streams.remove(id(gone)), None);
        }
        // New streams reuse the slots of removed ones.
        for counter in 5_000..6_000 {
            streams.insert(stream(counter, &format!("s{counter}"), "a/b"));
        }
        assert_eq!((streams.len(), streams.iter().count()), (3_500, 3_500));
        for counter in 0..6_000 {
            let there = (counter % 2 == 1 || counter >= 5_000).then_some(id(counter));
            assert_eq!(streams.get(id(counter)).map(|stream| stream.id), there);
            assert_eq!(named(&streams, &format!("s{counter}")), there);
        }
    }

    #[test]
    fn a_name_resolves_to_the_newest_stream_after_an_older_one_is_removed() {
        let mut streams = Streams::new();
        streams.insert(stream(1, "a", "a/b"));
        streams.insert(stream(2, "a", "a/b"));
        assert_eq!((streams.len(), named(&streams, "a")), (2, Some(id(2))));
        streams.remove(id(1));
        assert_eq!((streams.len(), named(&streams, "a")), (1, Some(id(2))));
        streams.insert(stream(2, "b", "a/b"));
        assert_eq!((streams.len(), named(&streams, "a")), (1, None));
        assert_eq!(named(&streams, "b"), Some(id(2)));
    }

    #[test]
    fn postponed_names_are_found_after_indexing() {
        let mut state = State::new(ShardNo(7));
        state.postpone_names();
        for (counter, name) in [(1, "a"), (2, "b"), (3, "a"), (4, "c")] {
            state.streams.insert(stream(counter, name, "a/b"));
        }
        state.streams.remove(id(4));
        assert_eq!(named(&state.streams, "a"), None);
        state.index_names();
        let found = ["a", "b", "c"].map(|name| named(&state.streams, name));
        assert_eq!(found, [Some(id(3)), Some(id(2)), None]);
    }

    #[test]
    fn the_table_of_shared_content_types_is_bounded() {
        let mut streams = Streams::new();
        for counter in 0..1_000 {
            let content = format!("a/b{}", counter % 100);
            streams.insert(stream(counter, &format!("s{counter}"), &content));
            assert_eq!(streams.get(id(counter)).unwrap().content.as_str(), content);
            assert!(streams.contents.len() <= SHARED_CONTENTS_MAX);
        }
    }
}
