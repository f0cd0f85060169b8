//! Collects the pieces that belong together, and searches them in batches with bounded memory.

use hashbrown::HashTable;

use super::firsts::Firsts;
use super::joined::Joined;
use super::matches::Matches;
use super::pattern::Pattern;

/// So much memory is filled between two searches. Tests have a search after a few pieces.
const BATCH_BYTES: usize = if cfg!(test) { 1 << 9 } else { 64 << 10 };
/// The most memory for the ends of the joins by path. A stream can have any number of paths, for
/// example with ids as the names of members.
const PATHS_BYTES_MAX: usize = 8 << 20;
/// The most memory for the joins of the recent ids.
const IDS_BYTES_MAX: usize = 1 << 20;
/// What a join costs besides its content.
const JOIN_BYTES: usize = 128;
/// UTF-8 lacks this byte, so no match spans it.
const SEPARATOR: u8 = 0xff;

/// The most joins by path that a search keeps.
#[cfg(test)]
pub(super) const PATHS_MAX: usize = PATHS_BYTES_MAX / JOIN_BYTES;

/// Says which pieces are joined.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Key {
    /// The messages of a stream that is not JSON.
    Messages,
    /// The data of server-sent events.
    EventData,
    /// The names of members, with a separator after each.
    Names,
    /// The strings with this hash of their path.
    Path(u64),
    /// The strings with this hash of their path and of the id beside them.
    Id(u64),
}

/// All joins of one stream.
pub(super) struct Joins<'a> {
    pattern: &'a Pattern,
    pub(super) matches: Matches,
    firsts: Firsts,
    by_id: Table,
    others: Table,
    /// The joins that have grown since their last search.
    unsearched: Vec<Key>,
    batch_bytes: usize,
}

#[derive(Default)]
struct Table {
    joins: HashTable<Join>,
    memory: usize,
}

struct Join {
    key: Key,
    joined: Joined,
    is_unsearched: bool,
    /// Whether it has ended with the beginning of the text at its last search.
    has_begun: bool,
}

impl<'a> Joins<'a> {
    pub(super) fn new(pattern: &'a Pattern, matches: Matches) -> Self {
        let (firsts, by_id, others, unsearched) = Default::default();
        Self { pattern, matches, firsts, by_id, others, unsearched, batch_bytes: 0 }
    }

    /// Appends the piece that is stored at `offset` to the join of `key`.
    #[inline(always)]
    pub(super) fn add(&mut self, key: Key, offset: u64, piece: &[u8]) {
        match piece.len() {
            0 => {}
            1..=BATCH_BYTES => self.add_chunk(key, offset, piece, false),
            _ => self.add_in_chunks(key, offset, piece),
        }
    }

    /// Appends the pieces of a string that spans messages.
    #[cold]
    pub(super) fn add_all<'p>(&mut self, key: Key, pieces: impl Iterator<Item = (u64, &'p [u8])>) {
        pieces.for_each(|(offset, piece)| self.add(key, offset, piece));
    }

    /// Keeps the next piece of [`Key::Names`] from continuing the last one.
    pub(super) fn end_name(&mut self) {
        self.add_chunk(Key::Names, 0, &[SEPARATOR], false);
    }

    pub(super) fn finish(mut self) -> Matches {
        self.search();
        self.matches.finish();
        self.matches
    }

    #[cold]
    fn add_in_chunks(&mut self, key: Key, offset: u64, piece: &[u8]) {
        for (index, chunk) in piece.chunks(BATCH_BYTES).enumerate() {
            self.add_chunk(key, offset + (index * BATCH_BYTES) as u64, chunk, index > 0);
        }
    }

    #[inline(always)]
    fn add_chunk(&mut self, key: Key, offset: u64, chunk: &[u8], continues_piece: bool) {
        let table = if key.is_id() { &mut self.by_id } else { &mut self.others };
        let Some(join) = table.joins.find_mut(key.hash(), |join| join.key == key) else {
            return self.begin_join(key, offset, chunk);
        };
        let added = if continues_piece && join.joined.ends_at(offset) {
            join.joined.extend(chunk)
        } else {
            join.joined.push(offset, chunk)
        };
        table.memory += added;
        self.batch_bytes += added;
        if !join.is_unsearched {
            join.is_unsearched = true;
            self.unsearched.push(key);
        }
        if self.batch_bytes >= BATCH_BYTES {
            self.search();
            self.limit_memory();
        }
    }

    #[inline(never)]
    fn begin_join(&mut self, key: Key, offset: u64, chunk: &[u8]) {
        let mut joined = Joined::default();
        if let Key::Id(hash) = key {
            // The first piece needs no search yet, since the join of its path has it too.
            let Some((offset, first)) = self.firsts.get(hash) else {
                return self.firsts.insert(hash, offset, chunk);
            };
            joined.push(offset, first);
        }
        let join = Join { key, joined, is_unsearched: false, has_begun: false };
        let table = if key.is_id() { &mut self.by_id } else { &mut self.others };
        table.memory += join.memory();
        self.batch_bytes += join.memory();
        table.joins.insert_unique(key.hash(), join, |join| join.key.hash());
        self.add_chunk(key, offset, chunk, false);
    }

    #[inline(never)]
    fn search(&mut self) {
        for key in self.unsearched.drain(..) {
            let table = if key.is_id() { &mut self.by_id } else { &mut self.others };
            let Some(join) = table.joins.find_mut(key.hash(), |join| join.key == key) else {
                continue;
            };
            let (before, in_strings) = (join.memory(), key.is_of_strings());
            join.has_begun = join.joined.search(self.pattern, in_strings, &mut self.matches);
            join.is_unsearched = false;
            table.memory -= before - join.memory();
        }
        self.batch_bytes = 0;
    }

    #[inline(never)]
    fn limit_memory(&mut self) {
        while self.by_id.memory > IDS_BYTES_MAX {
            self.by_id.drop_lower_half(|join| (false, join.joined.last_offset()));
        }
        while self.others.memory > PATHS_BYTES_MAX {
            let rank = |join: &Join| (join.has_begun, join.joined.last_offset());
            self.matches.has_dropped_beginning |= self.others.drop_lower_half(rank);
        }
    }
}

impl Table {
    /// Drops at least one join. Returns whether a dropped one had the beginning of the text.
    #[cold]
    fn drop_lower_half(&mut self, rank: impl Fn(&Join) -> (bool, u64)) -> bool {
        let mut ranks: Vec<_> = self.joins.iter().map(&rank).collect();
        let middle = (ranks.len() - 1) / 2;
        let (_, &mut highest_dropped, _) = ranks.select_nth_unstable(middle);
        let mut had_begun = false;
        for dropped in self.joins.extract_if(|join| rank(join) <= highest_dropped) {
            self.memory -= dropped.memory();
            had_begun |= dropped.has_begun;
        }
        had_begun
    }
}

impl Join {
    fn memory(&self) -> usize {
        JOIN_BYTES + self.joined.memory()
    }
}

impl Key {
    fn hash(self) -> u64 {
        match self {
            Self::Path(hash) | Self::Id(hash) => hash,
            Self::Messages | Self::EventData | Self::Names => u64::MAX,
        }
    }

    fn is_id(self) -> bool {
        matches!(self, Self::Id(_))
    }

    fn is_of_strings(self) -> bool {
        !matches!(self, Self::Messages | Self::EventData)
    }
}
