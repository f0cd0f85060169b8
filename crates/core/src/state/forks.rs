//! The live forks of a stream, and the offsets that each inherits.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};

use crate::ids::{Offset, StreamId};

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Forks {
    by_id: BTreeMap<StreamId, Range<Offset>>,
    /// The number of forks for each start and end.
    by_range: BTreeMap<(Offset, Offset), u64>,
}

impl Forks {
    pub(crate) fn by_id(&self) -> &BTreeMap<StreamId, Range<Offset>> {
        &self.by_id
    }

    pub(crate) fn insert(&mut self, fork: StreamId, inherited: Range<Offset>) {
        self.remove(fork);
        *self.by_range.entry((inherited.start, inherited.end)).or_default() += 1;
        self.by_id.insert(fork, inherited);
    }

    pub(crate) fn remove(&mut self, fork: StreamId) {
        let Some(Range { start, end }) = self.by_id.remove(&fork) else { return };
        if let Some(count) = self.by_range.remove(&(start, end)).filter(|count| *count > 1) {
            self.by_range.insert((start, end), count - 1);
        }
    }

    /// The number of bytes of `range` that any fork has inherited. It takes one step for all forks
    /// with the same start, which is the source's boundary of retention at their creation.
    pub(crate) fn inherited_bytes(&self, mut range: Range<Offset>) -> u64 {
        let (mut bytes, mut next) = (0, self.by_range.keys().next());
        while let Some(&(start, _)) = next.filter(|it| it.0.max(range.start) < range.end) {
            let last = (start, Offset(u64::MAX));
            let longest = self.by_range.range(..=last).next_back().map_or(start, |(it, _)| it.1);
            let (from, to) = (start.max(range.start), longest.min(range.end));
            bytes += to.0.saturating_sub(from.0);
            range.start = from.max(to);
            let mut later = self.by_range.range((Bound::Excluded(last), Bound::Unbounded));
            next = later.next().map(|(it, _)| it);
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_several_forks_inherit_count_once_until_the_last_is_removed() {
        let mut forks = Forks::default();
        for (id, range) in (0..).zip([0..10, 0..30, 0..30, 5..20, 25..40, 60..70, 80..80]) {
            forks.insert(StreamId(id), Offset(range.start)..Offset(range.end));
        }
        let bytes = |forks: &Forks, start, end| forks.inherited_bytes(Offset(start)..Offset(end));
        assert_eq!(
            [bytes(&forks, 0, 100), bytes(&forks, 8, 65), bytes(&forks, 40, 60)],
            [50, 37, 0]
        );
        forks.remove(StreamId(1));
        assert_eq!(bytes(&forks, 0, 100), 50);
        forks.remove(StreamId(2));
        assert_eq!(bytes(&forks, 0, 100), 45);
    }
}
