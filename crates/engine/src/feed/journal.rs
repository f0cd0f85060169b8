//! The recent changes of each bucket that clients poll. A journal is a cache: it begins with the
//! first poll, and can be dropped at any time.

use std::collections::{BTreeMap, HashMap, VecDeque};

use headwater_core::ids::{BucketId, Lsn, StreamId};
use headwater_core::wire::changes::Selection;
use headwater_format::hash::IdHash;

use super::scan::Changed;
use crate::changes::ChangeSet;

/// The most changes in one journal, and the most that wait for its next poll.
const JOURNAL_CHANGES_MAX: usize = 16 * 1024;

/// The most changes in all journals. Beyond it, those that were polled longest ago are dropped.
const CHANGES_MAX: usize = 512 * 1024;

#[derive(Default)]
pub(super) struct Journals {
    /// The log position up to which all changes were added.
    pub(super) position: Lsn,
    buckets: BTreeMap<BucketId, Journal>,
    /// The number of changes in all journals.
    len: usize,
}

#[derive(Default)]
struct Journal {
    /// Changes up to this position are not in the journal.
    floor: Lsn,
    /// The position of the last poll.
    polled_at: Lsn,
    /// Changed streams, oldest first, each with the position of the first poll after its change.
    /// Only polls issue tokens, so no more exact position is needed.
    polled: VecDeque<(Lsn, Changed)>,
    /// The streams that have changed since the last poll.
    unpolled: HashMap<StreamId, Changed, IdHash>,
}

impl Journals {
    pub(super) fn add(&mut self, changes: &ChangeSet) {
        if self.buckets.is_empty() {
            return;
        }
        for change in changes.values() {
            let Some(journal) = self.buckets.get_mut(change.name.bucket_str()) else { continue };
            let changed = journal.unpolled.entry(change.id).or_insert_with(|| {
                self.len += 1;
                Changed { name: change.name.clone(), may_have_left: false }
            });
            changed.may_have_left |= change.has_new_attributes;
            if journal.unpolled.len() > JOURNAL_CHANGES_MAX {
                self.remove(&change.name.bucket());
            }
        }
        if self.len > CHANGES_MAX {
            self.make_room();
        }
    }

    /// Frees an eighth of the limit, so that the journals are seldom sorted.
    fn make_room(&mut self) {
        let by_poll = self.buckets.iter().map(|(bucket, it)| (it.polled_at, bucket.clone()));
        let mut by_poll: Vec<_> = by_poll.collect();
        by_poll.sort_unstable();
        for (_, bucket) in by_poll {
            if self.len <= CHANGES_MAX - CHANGES_MAX / 8 {
                return;
            }
            self.remove(&bucket);
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self { position: self.position, ..Self::default() };
    }

    pub(super) fn remove(&mut self, bucket: &BucketId) {
        if let Some(journal) = self.buckets.remove(bucket) {
            self.len -= journal.polled.len() + journal.unpolled.len();
        }
    }

    /// Records a poll at `position`. Returns the selected streams that have changed after
    /// `since`, some of them repeatedly. `None` if the journal does not reach back that far.
    pub(super) fn poll(
        &mut self,
        bucket: &BucketId,
        selection: &Selection,
        since: Option<Lsn>,
        position: Lsn,
    ) -> Option<Vec<Changed>> {
        let new = || Journal { floor: position, ..Journal::default() };
        let journal = self.buckets.entry(bucket.clone()).or_insert_with(new);
        journal.polled_at = position;
        for changed in std::mem::take(&mut journal.unpolled).into_values() {
            if journal.polled.len() == JOURNAL_CHANGES_MAX
                && let Some((oldest, _)) = journal.polled.pop_front()
            {
                journal.floor = oldest;
                self.len -= 1;
            }
            journal.polled.push_back((position, changed));
        }
        let since = since.filter(|since| *since >= journal.floor)?;
        let newer = journal.polled.iter().rev().take_while(|(lsn, _)| *lsn > since);
        let selected = newer.filter(|(_, changed)| selection.contains(&changed.name));
        Some(selected.map(|(_, changed)| changed.clone()).collect())
    }
}

#[cfg(test)]
mod tests {
    use headwater_core::change::StreamChange;
    use headwater_core::ids::StreamName;

    use super::*;

    static ALL: Selection = Selection::Prefix(String::new());

    fn changes(bucket: &BucketId, count: usize) -> ChangeSet {
        let name = StreamName::in_bucket(bucket, "a").unwrap();
        let change = |id| (id, StreamChange::created(id, name.clone()));
        (0..count as u64).map(StreamId).map(change).collect()
    }

    #[test]
    fn a_journal_poll_succeeds_only_if_no_change_was_dropped() {
        let (mut journals, demo) = (Journals::default(), BucketId::parse("demo").unwrap());
        let mut poll = |added, since, position| {
            journals.add(&changes(&demo, added));
            journals.poll(&demo, &ALL, Some(Lsn(since)), Lsn(position)).map(|names| names.len())
        };
        assert_eq!(poll(5, 0, 1), None, "changes before the first poll");
        assert_eq!(poll(3, 1, 2), Some(3));
        assert_eq!(poll(JOURNAL_CHANGES_MAX - 3, 1, 3), Some(JOURNAL_CHANGES_MAX));
        assert_eq!(poll(1, 1, 4), None, "the oldest change was dropped");
        assert_eq!(poll(0, 3, 4), Some(1));
        assert_eq!(poll(JOURNAL_CHANGES_MAX + 1, 4, 5), None, "the journal was dropped");
        assert_eq!(journals.len, 0);
    }

    #[test]
    fn the_changes_of_one_bucket_never_drop_the_journal_of_another() {
        let mut journals = Journals::default();
        let [busy, quiet] = ["busy", "quiet"].map(|it| BucketId::parse(it).unwrap());
        journals.poll(&quiet, &ALL, None, Lsn(1));
        journals.add(&changes(&quiet, 3));
        let flood = changes(&busy, JOURNAL_CHANGES_MAX);
        for position in 0..=(CHANGES_MAX / JOURNAL_CHANGES_MAX) as u64 {
            journals.poll(&busy, &ALL, None, Lsn(2 + position));
            journals.add(&flood);
        }
        assert_eq!(journals.poll(&quiet, &ALL, Some(Lsn(1)), Lsn(99)).unwrap().len(), 3);
    }

    #[test]
    fn all_journals_together_are_bounded_and_those_in_use_are_kept() {
        let (mut journals, busy) = (Journals::default(), BucketId::parse("busy").unwrap());
        journals.poll(&busy, &ALL, None, Lsn(2));
        journals.add(&changes(&busy, 3));
        for no in 0..=CHANGES_MAX / JOURNAL_CHANGES_MAX {
            let bucket = BucketId::parse(&format!("demo{no}")).unwrap();
            journals.poll(&bucket, &ALL, None, Lsn(1));
            journals.add(&changes(&bucket, JOURNAL_CHANGES_MAX));
            let stored = journals.buckets.values().map(|journal| journal.unpolled.len());
            assert!(stored.sum::<usize>() <= CHANGES_MAX);
        }
        assert_eq!(journals.poll(&busy, &ALL, Some(Lsn(2)), Lsn(3)).unwrap().len(), 3);
        assert!(journals.len > CHANGES_MAX / 2, "{}", journals.len);
    }
}
