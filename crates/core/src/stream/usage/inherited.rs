//! A fork refers to the messages of its source instead of copying them. When the source discards
//! messages that a fork can still read, they stay stored. They must then still count towards the
//! stored bytes of the source's bucket, and only once, however many forks can read them.
//!
//! A fork and its sources can be in different shards, so no shard can compute that count.
//! [`InheritedBytes`] keeps it outside of the shards. For each source, it has the range that the
//! source has discarded, and the ranges that its forks, and their forks, can read. The overlap is
//! what counts. It is updated when one of these streams changes, and rebuilt by recovery.

use std::collections::{BTreeMap, HashMap};
use std::ops::{Bound, Range};
use std::sync::Arc;

use crate::ids::{BucketId, Lineage, Offset, StreamId};
use crate::state::Stream;

/// The part of a stream that [`InheritedBytes`] depends on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sharing {
    id: StreamId,
    /// If it has forks.
    as_source: Option<Discarded>,
    /// If clients can read inherited messages through it.
    as_fork: Option<Inheritance>,
}

/// The own messages of a source that only forks can read.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Discarded {
    bucket: BucketId,
    offsets: Range<Offset>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Inheritance {
    lineage: Arc<Lineage>,
    retained: Offset,
}

/// The bytes that each source stores only for its forks, and for forks of these.
#[derive(Debug, Default)]
pub struct InheritedBytes(HashMap<StreamId, Source>);

#[derive(Debug, Default)]
struct Source {
    discarded: Option<Discarded>,
    /// The number of forks that can read each range of its messages, by start and end.
    readable: BTreeMap<(Offset, Offset), u64>,
    /// The bytes that were last reported for its bucket.
    counted: u64,
}

impl Stream {
    /// `None` if it shares no messages with another stream.
    pub fn sharing(&self) -> Option<Sharing> {
        let discarded = || Discarded { bucket: self.name.bucket(), offsets: self.own_discarded() };
        let as_source = self.has_forks().then(discarded);
        let as_fork = self.inheritance();
        (as_source.is_some() || as_fork.is_some()).then_some(Sharing {
            id: self.id,
            as_source,
            as_fork,
        })
    }

    fn inheritance(&self) -> Option<Inheritance> {
        let retained = self.retained();
        let lineage = self.lineage().filter(|it| retained < it.end && !self.is_soft_deleted())?;
        Some(Inheritance { lineage: Arc::clone(lineage), retained })
    }
}

impl Inheritance {
    /// Each source, with those of its own messages that the fork can read.
    fn ranges(&self) -> impl Iterator<Item = (StreamId, Range<Offset>)> {
        let sources = std::iter::successors(Some(&self.lineage), |it| it.parent.as_ref());
        sources.take_while(|source| self.retained < source.end).map(|source| {
            let start = source.parent.as_ref().map_or(Offset::ZERO, |parent| parent.end);
            (source.stream, start.max(self.retained)..source.end)
        })
    }
}

impl InheritedBytes {
    /// Follows the change of one stream. `count` gets each change of a bucket's stored bytes, which
    /// wraps around for a decrease.
    pub fn update(
        &mut self,
        before: Option<&Sharing>,
        after: Option<&Sharing>,
        mut count: impl FnMut(&BucketId, u64),
    ) {
        let mut changed = Vec::new();
        if let Some(before) = before {
            self.remove(before, |id| changed.push(id));
        }
        if let Some(after) = after {
            self.insert(after, |id| changed.push(id));
        }
        changed.sort_unstable();
        changed.dedup();
        for id in changed {
            let Some(source) = self.0.get_mut(&id) else { continue };
            source.recount(&mut count);
            if source.readable.is_empty() && source.is_idle() {
                self.0.remove(&id);
            }
        }
    }

    /// Adds a recovered stream. [`Self::count_recovered`] follows after the last one.
    pub fn recover(&mut self, stream: &Sharing) {
        self.insert(stream, drop);
    }

    /// Calls `count` with the bytes of each source.
    pub fn count_recovered(&mut self, mut count: impl FnMut(&BucketId, u64)) {
        self.0.values_mut().for_each(|source| source.recount(&mut count));
    }

    /// The bytes before `end` that `fork` can read, and that their source has discarded.
    pub fn discarded_by_sources(&self, fork: &Stream, end: Offset) -> u64 {
        let overlap = |(id, readable): (StreamId, Range<Offset>)| {
            let discarded = &self.0.get(&id)?.discarded.as_ref()?.offsets;
            readable.end.min(discarded.end).min(end).0.checked_sub(readable.start.0)
        };
        fork.inheritance().map_or(0, |it| it.ranges().filter_map(overlap).sum())
    }

    fn insert(&mut self, stream: &Sharing, mut changed: impl FnMut(StreamId)) {
        if let Some(discarded) = &stream.as_source {
            self.0.entry(stream.id).or_default().discarded = Some(discarded.clone());
            changed(stream.id);
        }
        for (id, Range { start, end }) in stream.as_fork.iter().flat_map(Inheritance::ranges) {
            *self.0.entry(id).or_default().readable.entry((start, end)).or_default() += 1;
            changed(id);
        }
    }

    fn remove(&mut self, stream: &Sharing, mut changed: impl FnMut(StreamId)) {
        if let Some(discarded) = self.0.get_mut(&stream.id).and_then(|it| it.discarded.as_mut()) {
            // The bucket stays, since its count has yet to be lowered.
            discarded.offsets = Range::default();
            changed(stream.id);
        }
        for (id, Range { start, end }) in stream.as_fork.iter().flat_map(Inheritance::ranges) {
            let Some(Source { readable, .. }) = self.0.get_mut(&id) else { continue };
            if let Some(forks) = readable.remove(&(start, end)).filter(|forks| *forks > 1) {
                readable.insert((start, end), forks - 1);
            }
            changed(id);
        }
    }
}

impl Source {
    /// Whether it has discarded nothing. It is added again when it does.
    fn is_idle(&self) -> bool {
        self.discarded.as_ref().is_none_or(|it| it.offsets.is_empty())
    }

    fn recount(&mut self, count: &mut impl FnMut(&BucketId, u64)) {
        let Some(Discarded { bucket, offsets }) = &self.discarded else { return };
        let bytes = self.readable_bytes(offsets.clone());
        if bytes != self.counted {
            count(bucket, bytes.wrapping_sub(self.counted));
            self.counted = bytes;
        }
    }

    /// The number of bytes of `range` that any fork can read. It takes one step for all forks with
    /// the same start.
    fn readable_bytes(&self, mut range: Range<Offset>) -> u64 {
        let (mut bytes, mut next) = (0, self.readable.keys().next());
        while let Some(&(start, _)) = next.filter(|it| it.0.max(range.start) < range.end) {
            let last = (start, Offset(u64::MAX));
            let longest = self.readable.range(..=last).next_back().map_or(start, |(it, _)| it.1);
            let (from, to) = (start.max(range.start), longest.min(range.end));
            bytes += to.0.saturating_sub(from.0);
            range.start = from.max(to);
            let mut later = self.readable.range((Bound::Excluded(last), Bound::Unbounded));
            next = later.next().map(|(it, _)| it);
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stream 0 has discarded the offsets up to `end`.
    fn source(end: u64) -> Sharing {
        let discarded = Discarded { bucket: BucketId::base(), offsets: Offset(0)..Offset(end) };
        Sharing { id: StreamId(0), as_source: Some(discarded), as_fork: None }
    }

    /// A fork that can read these offsets of stream 0.
    fn fork(Range { start, end }: Range<u64>) -> Sharing {
        let lineage = Arc::new(Lineage { stream: StreamId(0), end: Offset(end), parent: None });
        let as_fork = Some(Inheritance { lineage, retained: Offset(start) });
        Sharing { id: StreamId(1), as_source: None, as_fork }
    }

    #[test]
    fn discarded_bytes_count_once_while_any_fork_can_read_them() {
        let (mut inherited, mut total) = (InheritedBytes::default(), 0_u64);
        let mut update = |before: Option<Sharing>, after: Option<Sharing>| {
            let count = |_: &BucketId, more| total = total.wrapping_add(more);
            inherited.update(before.as_ref(), after.as_ref(), count);
            total
        };
        for range in [0..30, 0..30, 25..40, 60..70] {
            assert_eq!(update(None, Some(fork(range))), 0);
        }
        assert_eq!(update(None, Some(source(65))), 45);
        assert_eq!(update(Some(source(65)), Some(source(100))), 50);
        assert_eq!(update(Some(fork(0..30)), None), 50);
        assert_eq!(update(Some(fork(0..30)), Some(fork(20..30))), 30);
        for (range, left) in [(25..40, 20), (60..70, 10), (20..30, 0)] {
            assert_eq!(update(Some(fork(range)), None), left);
        }
        assert_eq!(update(Some(source(100)), None), 0);
        assert!(inherited.0.is_empty());
    }
}
