//! The stored part of a bucket's usage (`protocol.md` §29). The bytes appended to a stream follow
//! from its offsets, so an append stores nothing more. The group that removes a stream adds them
//! to its bucket. The base namespace has no usage.

mod inherited;

use std::ops::Range;

pub use self::inherited::{InheritedBytes, Sharing};
use crate::decision::{Decision, Logged, Receipt, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{BucketId, Offset};
use crate::state::{State, Stream, View};
use crate::values::StoredUsage;

/// Whether a write is subject to the limits of its bucket, and counts as appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Metering {
    /// The write of a client.
    Metered,
    /// The operator restores a stream. Its bytes count only as stored.
    Restore,
}

/// Marks the appends of a decided group as [`Metering::Restore`].
pub fn mark_restored(group: &mut [Logged]) {
    for logged in group {
        if let Entry::Appended(appended) = &mut logged.entry {
            appended.is_restored = appended.evicted.is_none();
        }
    }
}

/// Records bytes that were sent to readers.
pub(crate) fn count_reads(
    view: &View<'_>,
    bucket: &BucketId,
    read_bytes: u64,
) -> Result<Decision, Undecided> {
    view.shard(bucket.shard())?.bucket(bucket)?;
    let entry = added(bucket.clone(), StoredUsage { read_bytes, removed_bytes: 0 });
    Ok(entry.map_or(Decision::Repeat(Receipt::Done), |entry| {
        Decision::Write(vec![entry.into()], Receipt::Done)
    }))
}

/// The entry that keeps the appended bytes of a stream that is removed, if it has any.
pub(crate) fn of_removed(stream: &Stream) -> Option<Entry> {
    let usage = StoredUsage { removed_bytes: stream.appended_bytes(), read_bytes: 0 };
    added(stream.name.bucket(), usage)
}

fn added(bucket: BucketId, usage: StoredUsage) -> Option<Entry> {
    let is_counted = !bucket.is_base() && usage != StoredUsage::default();
    is_counted.then_some(Entry::UsageAdded { bucket, usage })
}

impl Stream {
    /// The bytes of all messages that clients have written to this stream, including discarded
    /// ones. Inherited and restored messages do not count, nor offsets before a copy's start.
    pub fn appended_bytes(&self) -> u64 {
        let unmetered = self.rare().map_or(0, |rare| rare.unmetered_bytes);
        self.tail.0.saturating_sub(self.own_discarded().start.0).saturating_sub(unmetered)
    }

    /// The bytes of the visible snapshot and its own retained messages. [`InheritedBytes`] counts
    /// what it stores only for forks.
    pub fn kept_bytes(&self) -> u64 {
        self.own_retained_bytes(self.tail) + self.snapshot().map_or(0, |snapshot| snapshot.len)
    }

    /// The bytes before `end` that its readers can read, without those of its source.
    pub fn own_retained_bytes(&self, end: Offset) -> u64 {
        end.0.saturating_sub(self.own_discarded().end.0)
    }

    /// The offsets of the messages that only its forks can read, without those of its source.
    pub fn own_discarded(&self) -> Range<Offset> {
        let start = self.lineage().map_or(Offset::ZERO, |lineage| lineage.end);
        let end = if self.is_soft_deleted() { self.tail } else { self.retained() };
        start..end.max(start)
    }
}

impl State {
    pub(crate) fn apply_usage_added(&mut self, id: &BucketId, more: StoredUsage) -> Effects {
        if let Some(bucket) = self.buckets.get_mut(id) {
            let StoredUsage { removed_bytes, read_bytes } = &mut bucket.usage;
            *removed_bytes = removed_bytes.saturating_add(more.removed_bytes);
            *read_bytes = read_bytes.saturating_add(more.read_bytes);
        }
        Effects::default()
    }
}
