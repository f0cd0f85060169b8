//! The producers that a stream remembers. Most streams have one, which must take little memory. A
//! few have a million, and must find the next one to forget without a look at each.

mod table;

use std::ops::Bound;
use std::sync::Arc;

use smallvec::SmallVec;

pub(crate) use self::table::SharedProducers;
use self::table::{Buffer, Table};
use super::StreamMemory;
use crate::ids::{NodeTime, Record, RecordRange};

/// The beginning of the id of a temporary producer, which may be forgotten after any idle time.
pub const TEMPORARY_PREFIX: &str = "hw-tmp-";

/// After this idle time, a producer has expired, and may be forgotten: seven days.
pub const PRODUCER_IDLE_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// With this many producers, a stream forgets one for each new one, if it may. Images and
/// `apply` depend on this number, so it is no setting.
pub(crate) const REPLACED_FROM: usize = 10_000;

/// The id under which a stream keeps [`Producers::forgotten_until`]. No request can have this id.
/// It is stored like a temporary producer.
pub(crate) const LAST_FORGOTTEN: &str = "hw-tmp-\x7f";

/// The last batch of [`LAST_FORGOTTEN`]. Images of version 0.4.0 have a real one.
const NO_BATCH: RecordRange = RecordRange { start: Record(0), next: Record(0) };

/// Up to this many producers are in an array of their exact size.
const FEW_MAX: usize = 16;

/// The part of a discarded table that is freed in one step.
const BUFFERS_FREED_AT_ONCE: usize = 4096;

/// The most producers that a partial copy has for one append.
const COPIED_AN_APPEND: usize = 3;

/// The memory of a producer without its id, in that array and in [`Many`]. The second has room for
/// the chunks that are copied during a checkpoint.
const FEW_BYTES: usize = 80;
const MANY_BYTES: usize = 200;

/// The memory quota leaves room for the image of a usual shard. Producers beyond this number can
/// make one image a large part of the state, so they count with their bytes in it too.
const IMAGE_COUNTED_FROM: usize = 20_000;

/// The bytes of a producer in an image, without its id.
const IMAGE_BYTES: usize = 24;

/// The state of one producer on one stream (`protocol.md` §8).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerState {
    /// Its current epoch.
    pub epoch: u64,
    /// The highest sequence number accepted in that epoch.
    pub seq: u64,
    /// The time of that batch.
    pub at: NodeTime,
    /// The messages of its last batch.
    pub last: RecordRange,
}

/// A producer's place in the order of idleness.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Idle {
    pub(crate) since: NodeTime,
    pub(crate) id: Arc<str>,
}

/// Producers of each kind have their own order of idleness.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Temporary,
    /// Any other producer, such as an idempotency key.
    Key,
}

/// The producers of a stream that has ended. Dropping them takes too long for a lock or a worker.
#[derive(Debug)]
pub struct DiscardedProducers {
    producers: Producers,
    /// What is left of them after the first part was freed.
    buffers: Vec<Buffer>,
}

impl DiscardedProducers {
    /// Frees the memory of about 100,000 producers. Returns whether others remain.
    pub fn free_part(&mut self) -> bool {
        if let Producers::Many(many) = std::mem::take(&mut self.producers) {
            self.buffers = many.table.into_buffers();
        }
        self.buffers.truncate(self.buffers.len().saturating_sub(BUFFERS_FREED_AT_ONCE));
        !self.buffers.is_empty()
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Producers {
    /// In the order of their ids.
    Few(Box<[(Arc<str>, ProducerState)]>),
    Many(Box<Many>),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Many {
    table: Table,
    /// With those that are omitted.
    temporary: usize,
    id_bytes: usize,
    /// The part of `id_bytes` that belongs to keys.
    key_id_bytes: usize,
    /// What `table` has for [`LAST_FORGOTTEN`]. Each new producer of a full stream needs it.
    last_forgotten: Option<ProducerState>,
    /// How many producers a [partial copy](Producers::partial_copy) only counts.
    omitted: usize,
}

/// A number of producers, and the length of all their ids.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Amount {
    count: usize,
    id_bytes: usize,
}

/// The expired keys that a stream may forget.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExpiredKeys {
    /// Their number.
    pub count: usize,
    /// The memory that forgetting them would free.
    pub bytes: u64,
}

pub(crate) fn is_temporary(id: &str) -> bool {
    id.starts_with(TEMPORARY_PREFIX)
}

impl Producers {
    /// Their number, without [`LAST_FORGOTTEN`].
    pub(crate) fn len(&self) -> usize {
        let entries = match self {
            Self::Few(few) => few.len(),
            Self::Many(many) => many.table.len() + many.omitted,
        };
        entries - usize::from(self.last_forgotten().is_some())
    }

    /// The number of temporary producers.
    pub(crate) fn temporary_count(&self) -> usize {
        match self {
            Self::Few(few) => few.iter().filter(|(id, _)| is_real_temporary(id)).count(),
            Self::Many(many) => many.temporary,
        }
    }

    /// The number of producers that are not temporary.
    pub(crate) fn key_count(&self) -> usize {
        self.len() - self.temporary_count()
    }

    /// About how much memory they take.
    pub(crate) fn memory(&self) -> StreamMemory {
        match self {
            Self::Few(few) => {
                let mut memory = StreamMemory::default();
                for (id, _) in few {
                    let bytes = (FEW_BYTES + id.len()) as u64;
                    memory.total += bytes;
                    memory.without_temporary += if is_temporary(id) { 0 } else { bytes };
                }
                memory
            }
            Self::Many(many) => {
                let total = Amount { count: many.table.len(), id_bytes: many.id_bytes };
                let total = total.memory_bytes();
                let keys = Amount { count: self.key_count(), id_bytes: many.key_id_bytes };
                // Rounding can make a part look larger than the whole.
                let without_temporary = keys.memory_bytes().min(total);
                let kept = keys.at_most(REPLACED_FROM).memory_bytes();
                let extra_keys = without_temporary.saturating_sub(kept);
                StreamMemory { total, without_temporary, extra_keys }
            }
        }
    }

    /// The expired keys beyond [`REPLACED_FROM`]. See [`Table::expired_keys`] for `chunks_max`.
    pub(crate) fn expired_keys(&self, now: NodeTime, chunks_max: usize) -> ExpiredKeys {
        let (Self::Many(many), Some(until)) = (self, expired_until(now)) else {
            return ExpiredKeys::default();
        };
        let keys = Amount { count: self.key_count(), id_bytes: many.key_id_bytes };
        let surplus = keys.count.saturating_sub(REPLACED_FROM);
        let expired = many.table.expired_keys(until, chunks_max).at_most(surplus);
        let left = Amount {
            count: keys.count - expired.count,
            id_bytes: keys.id_bytes.saturating_sub(expired.id_bytes),
        };
        let bytes = keys.memory_bytes().saturating_sub(left.memory_bytes());
        ExpiredKeys { count: expired.count, bytes }
    }

    pub(crate) fn get(&self, id: &str) -> Option<&ProducerState> {
        match self {
            Self::Few(few) => few.iter().find(|it| *it.0 == *id).map(|(_, state)| state),
            Self::Many(many) => many.table.get(id),
        }
    }

    /// The id of a known producer. With few producers, it takes no further memory.
    pub(crate) fn shared_id(&self, id: &str) -> Option<Arc<str>> {
        match self {
            Self::Few(few) => few.iter().map(|(id, _)| id).find(|known| ***known == *id).cloned(),
            Self::Many(many) => many.table.get(id).map(|_| id.into()),
        }
    }

    /// The producers from `start` on, in the order of their ids, with [`LAST_FORGOTTEN`].
    pub(crate) fn range<'a>(
        &'a self,
        start: Bound<&'a str>,
    ) -> impl Iterator<Item = (&'a str, &'a ProducerState)> {
        let range = (start, Bound::Unbounded);
        let (few, many) = match self {
            Self::Few(few) => (&few[..], None),
            Self::Many(many) => (&[][..], Some(many.table.range(start))),
        };
        let few =
            few.iter().filter(move |it| std::ops::RangeBounds::<str>::contains(&range, &*it.0));
        few.map(|(id, state)| (&**id, state)).chain(many.into_iter().flatten())
    }

    /// All of [`Self::range`] as it is now, without a copy. `None` for few producers.
    pub(crate) fn share(&self) -> Option<SharedProducers> {
        match self {
            Self::Few(_) => None,
            Self::Many(many) => Some(many.table.share()),
        }
    }

    /// The temporary producers, from the one that is idle longest on.
    pub(crate) fn temporary(&self) -> impl Iterator<Item = Idle> {
        self.idle(Kind::Temporary, NodeTime(u64::MAX))
    }

    /// The other producers that have expired, from the one that is idle longest on.
    pub(crate) fn expired(&self, now: NodeTime) -> impl Iterator<Item = Idle> {
        expired_until(now).into_iter().flat_map(|until| self.idle(Kind::Key, until))
    }

    fn idle(&self, kind: Kind, until: NodeTime) -> impl Iterator<Item = Idle> {
        let (few, many) = match self {
            Self::Few(few) => (&few[..], None),
            Self::Many(many) => (&[][..], Some(many.table.idle(kind, until))),
        };
        let mut of_few: SmallVec<[Idle; 2]> = (few.iter())
            .filter(|(id, state)| Kind::of(id) == Some(kind) && state.at <= until)
            .map(|(id, state)| Idle { since: state.at, id: Arc::clone(id) })
            .collect();
        of_few.sort_unstable();
        let of_many = many.into_iter().flatten().map(|(since, id)| Idle { since, id: id.into() });
        of_few.into_iter().chain(of_many)
    }

    /// No temporary producer whose last batch is later than this time has been forgotten.
    pub(crate) fn forgotten_until(&self) -> Option<NodeTime> {
        self.last_forgotten().map(|state| state.at)
    }

    fn last_forgotten(&self) -> Option<&ProducerState> {
        match self {
            Self::Few(_) => self.get(LAST_FORGOTTEN),
            Self::Many(many) => many.last_forgotten.as_ref(),
        }
    }

    /// A copy that is enough to decide one append for each of `ids`. Such an append needs its own
    /// producer, and forgets or renews at most one of those that are idle longest.
    pub(crate) fn partial_copy<'a>(
        &self,
        ids: impl Iterator<Item = &'a str>,
        now: NodeTime,
    ) -> Self {
        let Self::Many(many) = self else { return self.clone() };
        let ids: Vec<_> = ids.chain([LAST_FORGOTTEN]).collect();
        if self.len() <= FEW_MAX + COPIED_AN_APPEND * ids.len() {
            return self.clone();
        }
        let oldest = self.temporary().take(ids.len()).chain(self.expired(now).take(ids.len()));
        let oldest: Vec<_> = oldest.collect();
        let mut copy = Box::<Many>::default();
        for id in oldest.iter().map(|idle| &*idle.id).chain(ids) {
            if let Some(state) = many.table.get(id) {
                copy.insert(id, *state);
            }
        }
        copy.omitted = many.table.len() - copy.table.len();
        copy.temporary = many.temporary;
        Self::Many(copy)
    }

    /// Raises [`Self::forgotten_until`] to `at`.
    pub(crate) fn note_forgotten(&mut self, at: NodeTime) {
        let before = self.last_forgotten();
        let at = before.map_or(at, |before| before.at.max(at));
        let raised = ProducerState { epoch: 0, seq: 0, at, last: NO_BATCH };
        if before != Some(&raised) {
            self.insert(&LAST_FORGOTTEN.into(), raised);
        }
    }

    /// Completes producers from an image. Versions up to 0.4.0 have not recorded what they forgot
    /// at [`REPLACED_FROM`], but none of that is newer than a temporary producer that is left.
    pub(crate) fn note_unrecorded(&mut self, written_at: NodeTime) {
        let is_recorded = || self.last_forgotten().is_some_and(|state| state.last == NO_BATCH);
        if self.len() >= REPLACED_FROM && !is_recorded() {
            let oldest = self.temporary().next();
            self.note_forgotten(oldest.map_or(written_at, |idle| idle.since));
        }
    }

    pub(crate) fn insert(&mut self, id: &Arc<str>, state: ProducerState) {
        match self {
            Self::Many(many) => many.insert(id, state),
            Self::Few(few) => match few.binary_search_by(|it| it.0.cmp(id)) {
                Ok(at) => few[at].1 = state,
                Err(at) if has_room(few, id) => {
                    *few = [&few[..at], &[(Arc::clone(id), state)], &few[at..]].concat().into();
                }
                Err(_) => {
                    let mut many = Box::<Many>::default();
                    for (id, state) in few.iter() {
                        many.insert(id, *state);
                    }
                    many.insert(id, state);
                    *self = Self::Many(many);
                }
            },
        }
    }

    /// Returns the state that the producer had.
    pub(crate) fn remove(&mut self, id: &str) -> Option<ProducerState> {
        let state = match self {
            Self::Few(few) => {
                let at = few.iter().position(|(known, _)| **known == *id)?;
                let state = few[at].1;
                *few = [&few[..at], &few[at + 1..]].concat().into();
                state
            }
            Self::Many(many) => many.remove(id)?,
        };
        if matches!(self, Self::Many(_)) && self.len() <= FEW_MAX {
            let all = self.range(Bound::Unbounded).map(|(id, state)| (id.into(), *state));
            *self = Self::Few(all.collect());
        }
        Some(state)
    }

    /// Removes and returns all producers, if they are too many to drop at once.
    pub(crate) fn discard(&mut self) -> Option<DiscardedProducers> {
        (self.len() > REPLACED_FROM)
            .then(|| DiscardedProducers { producers: std::mem::take(self), buffers: Vec::new() })
    }
}

impl Kind {
    /// `None` for [`LAST_FORGOTTEN`].
    fn of(id: &str) -> Option<Self> {
        if is_temporary(id) {
            (id != LAST_FORGOTTEN).then_some(Self::Temporary)
        } else {
            Some(Self::Key)
        }
    }

    fn index(self) -> usize {
        usize::from(self == Self::Key)
    }
}

/// Keys whose last write is at this time or earlier have expired.
fn expired_until(now: NodeTime) -> Option<NodeTime> {
    now.0.checked_sub(PRODUCER_IDLE_MS).map(NodeTime)
}

fn is_real_temporary(id: &str) -> bool {
    Kind::of(id) == Some(Kind::Temporary)
}

/// Whether the array takes `id`. [`LAST_FORGOTTEN`] takes no room, because it is added at full
/// memory, and a table would need more.
fn has_room(few: &[(Arc<str>, ProducerState)], id: &str) -> bool {
    id == LAST_FORGOTTEN || few.iter().filter(|(id, _)| **id != *LAST_FORGOTTEN).count() < FEW_MAX
}

impl Amount {
    /// The memory of a table with only these producers.
    fn memory_bytes(self) -> u64 {
        let Self { count, id_bytes } = self;
        let in_table = count * MANY_BYTES + id_bytes;
        if count <= IMAGE_COUNTED_FROM {
            return in_table as u64;
        }
        (in_table + (count - IMAGE_COUNTED_FROM) * (IMAGE_BYTES + id_bytes / count)) as u64
    }

    /// Up to `count` of them, with ids of their average length.
    fn at_most(self, count: usize) -> Self {
        if self.count <= count {
            return self;
        }
        Self { count, id_bytes: self.id_bytes * count / self.count }
    }
}

impl Many {
    fn insert(&mut self, id: &str, state: ProducerState) {
        if self.table.insert(id, state).is_none() {
            self.id_bytes += id.len();
            self.key_id_bytes += if is_temporary(id) { 0 } else { id.len() };
            self.temporary += usize::from(is_real_temporary(id));
        }
        if id == LAST_FORGOTTEN {
            self.last_forgotten = Some(state);
        }
    }

    fn remove(&mut self, id: &str) -> Option<ProducerState> {
        let state = self.table.remove(id)?;
        self.id_bytes -= id.len();
        self.key_id_bytes -= if is_temporary(id) { 0 } else { id.len() };
        self.temporary -= usize::from(is_real_temporary(id));
        if id == LAST_FORGOTTEN {
            self.last_forgotten = None;
        }
        Some(state)
    }
}

impl Default for Producers {
    fn default() -> Self {
        Self::Few(Box::default())
    }
}

impl PartialEq for Producers {
    fn eq(&self, other: &Self) -> bool {
        self.range(Bound::Unbounded).eq(other.range(Bound::Unbounded))
    }
}

impl Eq for Producers {}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    /// The producers of the times 0 to 8 have expired.
    const NOW: NodeTime = NodeTime(PRODUCER_IDLE_MS + 8);

    proptest! {
        #[test]
        fn producers_behave_like_a_sorted_map_and_name_those_idle_longest(
            steps in prop::collection::vec((0..40u8, prop::option::weighted(0.9, 0..9u64)), 0..99),
        ) {
            let prefix = |no: u8| if no.is_multiple_of(2) { TEMPORARY_PREFIX } else { "k" };
            let id = |no: u8| Arc::<str>::from(format!("{}{no}", prefix(no)));
            let (mut producers, mut map) = (Producers::default(), BTreeMap::new());
            for (no, at) in steps {
                if let Some(at) = at {
                    let last = RecordRange { start: Record(0), next: Record(1) };
                    let state = ProducerState { epoch: 0, seq: at, at: NodeTime(at), last };
                    producers.insert(&id(no), state);
                    map.insert(id(no), state);
                } else {
                    prop_assert_eq!(producers.remove(&id(no)), map.remove(&id(no)));
                }
                let id = id(no);
                prop_assert_eq!(producers.len(), map.len());
                prop_assert_eq!(producers.get(&id), map.get(&id));
                let later = map.iter().filter(|it| *it.0 > id).map(|(id, state)| (&**id, state));
                prop_assert!(producers.range(Bound::Excluded(&id)).eq(later));
            }
            let by_idleness = |temporary| {
                let of_kind = map.iter().filter(|(id, _)| is_temporary(id) == temporary);
                let idle = of_kind.map(|(id, state)| Idle { since: state.at, id: Arc::clone(id) });
                idle.collect::<BTreeSet<_>>()
            };
            prop_assert_eq!(producers.temporary_count(), by_idleness(true).len());
            prop_assert!(producers.temporary().eq(by_idleness(true)));
            prop_assert_eq!(matches!(producers, Producers::Many(_)), map.len() > FEW_MAX);
            prop_assert!(producers.expired(NOW).eq(by_idleness(false)));
        }
    }

    /// Renews `id`, or adds it in the place of the producer that is idle longest. Returns all that
    /// the decision on such an append can see.
    fn append(producers: &mut Producers, id: &Arc<str>) -> String {
        let known = producers.get(id).copied();
        let oldest = [producers.temporary().next(), producers.expired(NOW).next()];
        let counts = [producers.len(), producers.temporary_count()];
        let seen = format!("{known:?} {oldest:?} {counts:?} {:?}", producers.forgotten_until());
        if let Some(idle) = oldest.into_iter().flatten().min().filter(|_| known.is_none()) {
            producers.remove(&idle.id);
            producers.note_forgotten(idle.since);
        }
        producers.insert(id, ProducerState { epoch: 0, seq: 1, at: NodeTime(9), last: NO_BATCH });
        seen
    }

    proptest! {
        #[test]
        fn appends_see_the_same_in_a_partial_copy(
            times in prop::collection::vec(0..10u64, 60),
            temporary in 0..90usize,
            numbers in prop::collection::vec(0..90usize, 0..12),
        ) {
            let prefix = |no| if no < temporary { TEMPORARY_PREFIX } else { "k" };
            let id = |no| Arc::<str>::from(format!("{}{no}", prefix(no)));
            let mut whole = Producers::default();
            whole.note_forgotten(NodeTime(1));
            for (no, at) in times.into_iter().map(NodeTime).enumerate() {
                whole.insert(&id(no), ProducerState { epoch: 0, seq: 0, at, last: NO_BATCH });
            }
            let ids: Vec<_> = numbers.into_iter().map(id).collect();
            let mut copy = whole.partial_copy(ids.iter().map(|id| &**id), NOW);
            let copied = copy.range(Bound::Unbounded).count();
            prop_assert!(copied <= COPIED_AN_APPEND * (ids.len() + 1));
            for id in &ids {
                prop_assert_eq!(append(&mut copy, id), append(&mut whole, id));
            }
        }
    }

    #[test]
    fn the_time_of_forgotten_producers_only_rises_with_few_and_with_many() {
        let state = ProducerState { epoch: 0, seq: 0, at: NodeTime(0), last: NO_BATCH };
        let mut producers = Producers::default();
        for count in 1..=2 * FEW_MAX {
            let at = NodeTime(count as u64);
            producers.note_forgotten(at);
            producers.insert(&count.to_string().into(), state);
            producers.note_forgotten(NodeTime(0));
            assert_eq!(producers.forgotten_until(), Some(at));
            assert_eq!(producers.len(), count);

            let mut without = producers.clone();
            assert_eq!(without.remove(LAST_FORGOTTEN).map(|state| state.at), Some(at));
            assert_eq!(without.forgotten_until(), None);
            assert_eq!(without.len(), count);
        }
    }

    #[test]
    fn the_memory_of_keys_is_independent_of_temporary_producers() {
        let state = |at| ProducerState { epoch: 0, seq: 0, at: NodeTime(at), last: NO_BATCH };
        let mut producers = Producers::default();
        let key = |number: usize| Arc::<str>::from(format!("{number:036}"));
        for (count, extra_bytes) in [(3, 0), (REPLACED_FROM, 0), (REPLACED_FROM + 5, 5 * 236)] {
            for number in producers.len()..count {
                producers.insert(&key(number), state(if number < 3 { 8 } else { 9 }));
            }
            let alone = producers.memory();
            assert_eq!(alone.total, alone.without_temporary);
            assert_eq!(alone.extra_keys, extra_bytes);

            let mut mixed = producers.clone();
            mixed.insert(&"hw-tmp-a".into(), state(0));
            mixed.note_forgotten(NodeTime(0));
            assert!(mixed.memory().total > alone.total);
            assert_eq!(StreamMemory { total: alone.total, ..mixed.memory() }, alone);
            let count = if extra_bytes > 0 { 3 } else { 0 };
            let expired = ExpiredKeys { count, bytes: 236 * count as u64 };
            assert_eq!(mixed.expired_keys(NOW, usize::MAX), expired);
        }
        let all_expired = producers.expired_keys(NOW.plus(1), usize::MAX);
        assert_eq!(all_expired, ExpiredKeys { count: 5, bytes: 5 * 236 });
    }

    #[test]
    fn a_full_stream_of_an_older_image_may_have_forgotten_producers() {
        let last = RecordRange { start: Record(0), next: Record(1) };
        let state = |at| ProducerState { epoch: 0, seq: 0, at: NodeTime(at), last };
        let loaded = |producers: &Producers| {
            let mut loaded = producers.clone();
            loaded.note_unrecorded(NodeTime(9));
            loaded.forgotten_until().map(|at| at.0)
        };
        let mut producers = Producers::default();
        for key in 1..REPLACED_FROM {
            producers.insert(&key.to_string().into(), state(1));
        }
        assert_eq!(loaded(&producers), None);
        producers.insert(&"last key".into(), state(1));
        assert_eq!(loaded(&producers), Some(9));
        producers.insert(&"hw-tmp-a".into(), state(5));
        producers.insert(&LAST_FORGOTTEN.into(), state(2));
        assert_eq!(loaded(&producers), Some(5));
        producers.note_forgotten(NodeTime(0));
        assert_eq!(loaded(&producers), Some(2));
    }
}
