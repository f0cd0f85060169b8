//! The producers of a stream that has many, sorted by id, in chunks that are copied on write.
//!
//! An image shares the chunks, and encodes them while the stream goes on changing. A chunk keeps
//! its ids in one string. With an allocation for each id, copying a chunk would be slow, and the
//! allocator would hold its lock for a long time after a million of them were freed.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::ops::{Bound, Range};
use std::sync::Arc;

use super::{Amount, Idle, Kind, ProducerState};
use crate::ids::NodeTime;

/// A chunk is split at this length. Sharing a table takes time for each chunk, and a write can take
/// time for each producer of its chunk.
const CHUNK_MAX: usize = 64;

/// A chunk grows by this many producers, because doubling would leave much of it unused.
const GROWTH: usize = 8;

/// Up to this many producers, the write of a known one leaves [`Chunk::oldest`] too early. That
/// keeps such writes fast, and [`Table::idle`] visits only a few chunks in vain.
const UNREFRESHED_MAX: usize = 256;

#[derive(Debug, Clone)]
pub(super) struct Table {
    /// In the order of their ids. The first one starts at the empty id, and only it can be empty.
    chunks: Vec<Chunk>,
    /// By [`Kind`]: the chunks, each with its [`Chunk::oldest`] and its [`Chunk::start`].
    by_idleness: [BTreeSet<Idle>; 2],
    len: usize,
}

#[derive(Debug, Clone, Default)]
struct Chunk {
    /// Lower ids belong to earlier chunks.
    start: Arc<str>,
    /// By [`Kind`]: the time of the producer that is idle longest, or an earlier one.
    oldest: [Option<NodeTime>; 2],
    rows: Arc<Rows>,
}

/// The producers of a chunk.
#[derive(Debug, Clone, Default)]
struct Rows {
    /// In the order of their ids.
    sorted: Vec<Row>,
    ids: String,
}

#[derive(Debug, Clone)]
pub(super) struct Row {
    /// A part of [`Rows::ids`].
    id: Range<usize>,
    state: ProducerState,
}

/// The producers that a table had at one time.
pub(crate) struct SharedProducers(Vec<Arc<Rows>>);

/// One allocation of a table that is being freed.
#[derive(Debug)]
pub(super) enum Buffer {
    Rows(Vec<Row>),
    Ids(String),
}

impl Buffer {
    fn address(&self) -> usize {
        match self {
            Self::Rows(rows) => rows.as_ptr().addr(),
            Self::Ids(ids) => ids.as_ptr().addr(),
        }
    }
}

impl Table {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, id: &str) -> Option<&ProducerState> {
        let rows = &self.chunks[self.chunk_of(id)].rows;
        Some(&rows.sorted[rows.search(id).ok()?].state)
    }

    /// The producers from `start` on, in the order of their ids.
    pub(super) fn range(&self, start: Bound<&str>) -> impl Iterator<Item = (&str, &ProducerState)> {
        let first = match start {
            Bound::Included(id) | Bound::Excluded(id) => self.chunk_of(id),
            Bound::Unbounded => 0,
        };
        let is_before = move |id: &str| match start {
            Bound::Included(start) => id < start,
            Bound::Excluded(start) => id <= start,
            Bound::Unbounded => false,
        };
        let producers = self.chunks[first..].iter().flat_map(|chunk| chunk.rows.iter());
        producers.skip_while(move |(id, _)| is_before(id))
    }

    /// The producers of `kind` whose last write is at `until` or earlier, from the one that is idle
    /// longest on. It visits a chunk only when that may have the next one.
    pub(super) fn idle(
        &self,
        kind: Kind,
        until: NodeTime,
    ) -> impl Iterator<Item = (NodeTime, &str)> {
        let chunks = self.by_idleness[kind.index()].iter();
        let mut unvisited = chunks.take_while(move |chunk| chunk.since <= until).peekable();
        // The next producer of each visited chunk, with the index of that chunk.
        let mut heads = BinaryHeap::<Reverse<((NodeTime, &str), usize)>>::new();
        let head_of = move |index: usize, after| {
            let head = self.chunks[index].rows.oldest_after(kind, after)?;
            (head.0 <= until).then_some(Reverse((head, index)))
        };
        std::iter::from_fn(move || {
            while let Some(chunk) = unvisited.next_if(|chunk| {
                heads.peek().is_none_or(|Reverse((head, _))| (chunk.since, &*chunk.id) <= *head)
            }) {
                heads.extend(head_of(self.chunk_of(&chunk.id), None));
            }
            let Reverse((oldest, index)) = heads.pop()?;
            heads.extend(head_of(index, Some(oldest)));
            Some(oldest)
        })
    }

    /// The keys whose last write is at `until` or earlier. If more than `chunks_max` chunks have
    /// such keys, the result is an estimate from that many.
    pub(super) fn expired_keys(&self, until: NodeTime, chunks_max: usize) -> Amount {
        let has_expired =
            |chunk: &&Chunk| chunk.oldest[Kind::Key.index()].is_some_and(|since| since <= until);
        let chunks: Vec<_> = self.chunks.iter().filter(has_expired).collect();
        let stride = chunks.len().div_ceil(chunks_max.max(1)).max(1);
        let mut expired = Amount::default();
        for group in chunks.chunks(stride) {
            let rows = &group[group.len() / 2].rows;
            for row in rows.sorted.iter().filter(|row| row.state.at <= until) {
                if Kind::of(rows.id(row)) == Some(Kind::Key) {
                    expired.count += group.len();
                    expired.id_bytes += group.len() * row.id.len();
                }
            }
        }
        expired
    }

    /// Returns the state that the producer had.
    pub(super) fn insert(&mut self, id: &str, state: ProducerState) -> Option<ProducerState> {
        let index = self.chunk_of(id);
        let chunk = &mut self.chunks[index];
        let before = Arc::make_mut(&mut chunk.rows).insert(id, state);
        self.len += usize::from(before.is_none());
        if chunk.rows.sorted.len() >= CHUNK_MAX {
            self.split(index);
        } else if let Some(kind) = Kind::of(id) {
            let refreshes = self.len > UNREFRESHED_MAX;
            let may_change = chunk.oldest[kind.index()].is_none_or(|oldest| {
                state.at < oldest || before.is_some_and(|before| refreshes && before.at == oldest)
            });
            if may_change {
                self.find_oldest(index, kind);
            }
        }
        before
    }

    /// Returns the state that the producer had.
    pub(super) fn remove(&mut self, id: &str) -> Option<ProducerState> {
        let index = self.chunk_of(id);
        let rows = &mut self.chunks[index].rows;
        let at = rows.search(id).ok()?;
        let state = Arc::make_mut(rows).remove(at);
        self.len -= 1;
        if let Some(kind) = Kind::of(id) {
            self.find_oldest(index, kind);
        }
        self.merge_if_small(index + 1);
        self.merge_if_small(index);
        Some(state)
    }

    pub(super) fn share(&self) -> SharedProducers {
        SharedProducers(self.chunks.iter().map(|chunk| Arc::clone(&chunk.rows)).collect())
    }

    /// The buffers that no image shares, by their addresses, so that neighbours free whole pages.
    pub(super) fn into_buffers(self) -> Vec<Buffer> {
        let unshared = self.chunks.into_iter().filter_map(|chunk| Arc::into_inner(chunk.rows));
        let buffers = unshared.flat_map(|rows| [Buffer::Rows(rows.sorted), Buffer::Ids(rows.ids)]);
        let mut buffers: Vec<_> = buffers.collect();
        buffers.sort_unstable_by_key(Buffer::address);
        buffers
    }

    fn chunk_of(&self, id: &str) -> usize {
        self.chunks[1..].partition_point(|chunk| *chunk.start <= *id)
    }

    fn split(&mut self, index: usize) {
        let rows = Arc::clone(&self.chunks[index].rows);
        let half = rows.sorted.len() / 2;
        let start = rows.id(&rows.sorted[half]).into();
        self.chunks.insert(index + 1, Chunk { start, ..Chunk::default() });
        self.set_rows(index, Rows::of(rows.iter().take(half)));
        self.set_rows(index + 1, Rows::of(rows.iter().skip(half)));
    }

    /// Adds a chunk to the one before it, if it is empty or they fill at most half of one together.
    fn merge_if_small(&mut self, index: usize) {
        let Some(before) = index.checked_sub(1) else { return };
        let Some([lower, upper]) = self.chunks.get(before..=index) else { return };
        let count = lower.rows.sorted.len() + upper.rows.sorted.len();
        if count > CHUNK_MAX / 2 && !upper.rows.sorted.is_empty() {
            return;
        }
        let merged = Rows::of(lower.rows.iter().chain(upper.rows.iter()));
        self.set_rows(index, Rows::default());
        self.chunks.remove(index);
        self.set_rows(before, merged);
        if self.chunks.capacity() > 4 * self.chunks.len() {
            self.chunks.shrink_to_fit();
        }
    }

    fn set_rows(&mut self, index: usize, rows: Rows) {
        self.chunks[index].rows = Arc::new(rows);
        self.find_oldest(index, Kind::Temporary);
        self.find_oldest(index, Kind::Key);
    }

    /// Updates [`Chunk::oldest`], and the place of the chunk in [`Self::by_idleness`].
    fn find_oldest(&mut self, index: usize, kind: Kind) {
        let chunk = &mut self.chunks[index];
        let oldest = chunk.rows.oldest_after(kind, None).map(|(since, _)| since);
        let before = std::mem::replace(&mut chunk.oldest[kind.index()], oldest);
        if before == oldest {
            return;
        }
        let order = &mut self.by_idleness[kind.index()];
        let place = |since| Idle { since, id: Arc::clone(&chunk.start) };
        if let Some(before) = before {
            order.remove(&place(before));
        }
        order.extend(oldest.map(place));
    }
}

impl Default for Table {
    fn default() -> Self {
        Self { chunks: vec![Chunk::default()], by_idleness: Default::default(), len: 0 }
    }
}

impl Rows {
    /// `producers` are in the order of their ids.
    fn of<'a>(producers: impl Iterator<Item = (&'a str, &'a ProducerState)> + Clone) -> Self {
        let mut rows = Self {
            sorted: Vec::with_capacity(producers.clone().count()),
            ids: String::with_capacity(producers.clone().map(|(id, _)| id.len()).sum()),
        };
        for (id, state) in producers {
            rows.add(rows.sorted.len(), id, *state);
        }
        rows
    }

    fn id(&self, row: &Row) -> &str {
        &self.ids[row.id.clone()]
    }

    fn iter(&self) -> impl Iterator<Item = (&str, &ProducerState)> + Clone {
        self.sorted.iter().map(|row| (self.id(row), &row.state))
    }

    fn search(&self, id: &str) -> Result<usize, usize> {
        self.sorted.binary_search_by(|row| self.ids.as_bytes()[row.id.clone()].cmp(id.as_bytes()))
    }

    /// The producer of `kind` that follows `after` in the order of time and id.
    fn oldest_after(
        &self,
        kind: Kind,
        after: Option<(NodeTime, &str)>,
    ) -> Option<(NodeTime, &str)> {
        let mut oldest = None;
        for row in &self.sorted {
            if oldest.is_some_and(|(since, _)| since <= row.state.at) {
                continue;
            }
            let id = self.id(row);
            if Kind::of(id) == Some(kind) && Some((row.state.at, id)) > after {
                oldest = Some((row.state.at, id));
            }
        }
        oldest
    }

    fn insert(&mut self, id: &str, state: ProducerState) -> Option<ProducerState> {
        match self.search(id) {
            Ok(at) => Some(std::mem::replace(&mut self.sorted[at].state, state)),
            Err(at) => {
                self.add(at, id, state);
                None
            }
        }
    }

    fn add(&mut self, at: usize, id: &str, state: ProducerState) {
        if self.sorted.len() == self.sorted.capacity() {
            self.sorted.reserve_exact(GROWTH);
        }
        let start = self.ids.len();
        if start + id.len() > self.ids.capacity() {
            self.ids.reserve_exact(GROWTH * id.len());
        }
        self.ids.push_str(id);
        self.sorted.insert(at, Row { id: start..self.ids.len(), state });
    }

    fn remove(&mut self, at: usize) -> ProducerState {
        let Row { id: gap, state } = self.sorted.remove(at);
        for row in self.sorted.iter_mut().filter(|row| row.id.start >= gap.end) {
            row.id = row.id.start - gap.len()..row.id.end - gap.len();
        }
        self.ids.drain(gap);
        if self.sorted.capacity() - self.sorted.len() > 2 * GROWTH {
            self.sorted.shrink_to_fit();
            self.ids.shrink_to_fit();
        }
        state
    }
}

impl SharedProducers {
    pub(crate) fn len(&self) -> usize {
        self.0.iter().map(|rows| rows.sorted.len()).sum()
    }

    /// Visits the producers in the order of their ids, and releases each chunk after its last one.
    pub(crate) fn for_each(self, mut visit: impl FnMut(&str, &ProducerState)) {
        for rows in self.0 {
            for (id, state) in rows.iter() {
                visit(id, state);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::super::{NO_BATCH, TEMPORARY_PREFIX};
    use super::*;

    const IDS: u16 = 600;

    type Map = BTreeMap<String, ProducerState>;

    fn id(number: u16) -> String {
        format!("{}{number}", ["a", TEMPORARY_PREFIX, "é"][usize::from(number % 3)])
    }

    fn check(table: &Table, map: &Map, until: NodeTime) {
        let all = || map.iter().map(|(id, state)| (id.as_str(), state));
        assert_eq!(table.len(), map.len());
        assert!(table.range(Bound::Unbounded).eq(all()));
        for start in (0..IDS).step_by(97).map(id) {
            assert_eq!(table.get(&start), map.get(&start));
            assert!(
                table.range(Bound::Included(&start)).eq(all().filter(|(id, _)| **id >= *start))
            );
            assert!(table.range(Bound::Excluded(&start)).eq(all().filter(|(id, _)| **id > *start)));
        }
        for kind in [Kind::Temporary, Kind::Key] {
            let idle = all().filter(|(id, state)| Kind::of(id) == Some(kind) && state.at <= until);
            let idle: BTreeSet<_> = idle.map(|(id, state)| (state.at, id)).collect();
            assert!(table.idle(kind, until).eq(idle));
            assert!(table.by_idleness[kind.index()].len() <= table.chunks.len());
        }
        let lens: Vec<_> = table.idle(Kind::Key, until).map(|(_, id)| id.len()).collect();
        let expired = Amount { count: lens.len(), id_bytes: lens.iter().sum() };
        assert_eq!(table.expired_keys(until, table.chunks.len()), expired);
    }

    #[test]
    fn a_sample_of_the_chunks_estimates_the_expired_keys() {
        const KEYS: u64 = 20_000;
        // Ids in the order of their times, and scattered ones.
        for factor in [1, 0x9e37_79b9_7f4a_7c15_u64] {
            let mut table = Table::default();
            for at in 0..KEYS {
                let state = ProducerState { epoch: 0, seq: 0, at: NodeTime(at), last: NO_BATCH };
                table.insert(&format!("{:016x}", at.wrapping_mul(factor)), state);
            }
            let estimate = table.expired_keys(NodeTime(KEYS / 4), 64).count;
            assert!((4_500..5_500).contains(&estimate), "{estimate}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn a_table_behaves_like_a_sorted_map_and_what_it_has_shared_stays(
            writes in prop::collection::vec((0..IDS, 0..40u64), 0..1_500),
            removals in Just((0..IDS).collect::<Vec<_>>()).prop_shuffle(),
            until in (0..45u64).prop_map(NodeTime),
        ) {
            let mut table = Table::default();
            let mut map = Map::new();
            let mut shared = Vec::new();
            let writes = writes.into_iter().map(|(number, at)| (number, Some(NodeTime(at))));
            let removals = removals.into_iter().map(|number| (number, None));
            for (step, (number, at)) in writes.chain(removals).enumerate() {
                if let Some(at) = at {
                    let state = ProducerState { epoch: 0, seq: step as u64, at, last: NO_BATCH };
                    let before = map.insert(id(number), state);
                    prop_assert_eq!(table.insert(&id(number), state), before);
                } else {
                    prop_assert_eq!(table.remove(&id(number)), map.remove(&id(number)));
                }
                if step % 100 == 0 {
                    check(&table, &map, until);
                    shared.push((table.share(), map.clone()));
                }
            }
            check(&table, &map, until);
            prop_assert_eq!(table.chunks.len(), 1);
            for (producers, expected) in shared {
                prop_assert_eq!(producers.len(), expected.len());
                let mut visited = Vec::new();
                producers.for_each(|id, state| visited.push((id.to_owned(), *state)));
                prop_assert_eq!(visited, Vec::from_iter(expected));
            }
        }
    }
}
