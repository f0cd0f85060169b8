//! What a recovery derives from all streams: listings, usage, timers, and the uses of snapshots. A
//! standby derives it once, and then follows each change of a stream.

use std::collections::{BTreeSet, HashMap};

use headwater_core::ids::{BlobId, BucketId, NodeTime, StreamId, StreamName};
use headwater_core::state::{Deadline, Listings, Stream, StreamMemory};
use headwater_core::stream::usage::{InheritedBytes, Sharing};

use crate::Engine;
use crate::shard::Shard;
use crate::timers::Timers;

/// About how much memory a timer takes, and the name of a stream in a listing.
const TIMER_BYTES: u64 = 64;
const LISTED_BYTES: u64 = 24;

/// The derived state outside the shards. Expiry timers are inside them.
#[derive(Default)]
pub(in crate::recovery) struct Derived {
    pub(super) listings: Listings,
    buckets: HashMap<BucketId, Totals>,
    inherited: InheritedBytes,
    memory: StreamMemory,
    blob_uses: HashMap<BlobId, u32>,
    /// The deleted streams that nothing needs.
    removals: BTreeSet<StreamId>,
    /// The streams with a retention rule, all due at once.
    rule_checks: Timers<StreamId, NodeTime>,
}

/// The sums of a bucket's streams. They wrap around, which is exact, since only what was added is
/// subtracted.
#[derive(Default)]
struct Totals {
    streams: u64,
    stored_bytes: u64,
    appended_bytes: u64,
}

/// All that is derived from one stream.
pub(super) struct Footprint {
    name: StreamName,
    is_soft_deleted: bool,
    is_removable: bool,
    has_rule: bool,
    stored_bytes: u64,
    appended_bytes: u64,
    memory: StreamMemory,
    sharing: Option<Sharing>,
    blob: Option<BlobId>,
    deadline: Option<Deadline>,
}

impl Footprint {
    pub(super) fn of(stream: &Stream) -> Self {
        Self {
            name: stream.name.clone(),
            is_soft_deleted: stream.is_soft_deleted(),
            is_removable: stream.is_soft_deleted() && !stream.has_forks(),
            has_rule: stream.rule_state().is_some(),
            stored_bytes: stream.kept_bytes(),
            appended_bytes: stream.appended_bytes(),
            memory: if stream.name.is_internal() {
                StreamMemory::default()
            } else {
                stream.memory()
            },
            sharing: stream.sharing(),
            blob: stream.application_snapshot().map(|snapshot| snapshot.blob),
            deadline: stream.deadline(),
        }
    }
}

impl Derived {
    /// About how much memory [`Self::of`] and the listings take for the streams of `shards`.
    pub(super) fn estimated_bytes(shards: &[Shard]) -> u64 {
        let bytes_of = |stream: &Stream| {
            let timers = [stream.deadline().is_some(), stream.rule_state().is_some()];
            LISTED_BYTES + TIMER_BYTES * timers.into_iter().map(u64::from).sum::<u64>()
        };
        shards.iter().flat_map(|shard| shard.state.streams_unsorted()).map(bytes_of).sum()
    }

    /// Derives everything but the listings from replayed shards.
    pub(super) fn of(shards: &mut [Shard]) -> Self {
        let mut derived = Self::default();
        for shard in shards {
            shard.state.index_names();
            shard.state.grant_recovery_grace();
            let mut deadlines = Vec::new();
            for stream in shard.state.streams_unsorted() {
                let footprint = Footprint::of(stream);
                derived.add(stream.id, &footprint);
                footprint.sharing.iter().for_each(|sharing| derived.inherited.recover(sharing));
                deadlines.extend(footprint.deadline.map(|deadline| (stream.id, deadline)));
            }
            for (id, deadline) in deadlines {
                set_timer(shard, id, deadline);
            }
        }
        derived.inherited.count_recovered(add_inherited(&mut derived.buckets));
        derived
    }

    /// Follows the change of a stream that had the footprint `before`, if it existed.
    pub(super) fn update(&mut self, shard: &mut Shard, id: StreamId, before: Option<&Footprint>) {
        shard.state.grant_recovery_grace_to(id);
        let after = shard.state.stream(id).map(Footprint::of);
        let after = after.as_ref();
        if let Some(before) = before {
            self.subtract(id, before);
        }
        if let Some(after) = after {
            self.add(id, after);
        }
        let [old_sharing, sharing] = [before, after].map(|it| it?.sharing.as_ref());
        if old_sharing != sharing {
            self.inherited.update(old_sharing, sharing, add_inherited(&mut self.buckets));
        }
        let [old_deadline, deadline] = [before, after].map(|it| it?.deadline);
        if old_deadline != deadline {
            shard.cancel_expiry(id);
            if let Some(deadline) = deadline {
                set_timer(shard, id, deadline);
            }
        }
        if before.map(|it| it.is_soft_deleted) != after.map(|it| it.is_soft_deleted) {
            if let Some(before) = before {
                self.unlist(shard, before);
            }
            if let Some(after) = after {
                self.listings.insert(&after.name, after.is_soft_deleted);
            }
        }
    }

    fn add(&mut self, id: StreamId, stream: &Footprint) {
        let totals = match self.buckets.get_mut(stream.name.bucket_str()) {
            Some(totals) => totals,
            None => self.buckets.entry(stream.name.bucket()).or_default(),
        };
        totals.streams += 1;
        totals.stored_bytes = totals.stored_bytes.wrapping_add(stream.stored_bytes);
        totals.appended_bytes = totals.appended_bytes.wrapping_add(stream.appended_bytes);
        self.memory = self.memory + stream.memory;
        if let Some(blob) = stream.blob {
            *self.blob_uses.entry(blob).or_default() += 1;
        }
        if stream.is_removable {
            self.removals.insert(id);
        }
        if stream.has_rule {
            self.rule_checks.set(id, NodeTime(0));
        }
    }

    fn subtract(&mut self, id: StreamId, stream: &Footprint) {
        if let Some(totals) = self.buckets.get_mut(stream.name.bucket_str()) {
            totals.streams -= 1;
            totals.stored_bytes = totals.stored_bytes.wrapping_sub(stream.stored_bytes);
            totals.appended_bytes = totals.appended_bytes.wrapping_sub(stream.appended_bytes);
        }
        self.memory = self.memory - stream.memory;
        if let Some(blob) = stream.blob
            && let Some(uses) = self.blob_uses.remove(&blob).filter(|uses| *uses > 1)
        {
            self.blob_uses.insert(blob, uses - 1);
        }
        if stream.is_removable {
            self.removals.remove(&id);
        }
        if stream.has_rule {
            self.rule_checks.cancel(id);
        }
    }

    /// Forgets the name of a stream that has left its listing, and that of an empty bucket.
    fn unlist(&mut self, shard: &Shard, stream: &Footprint) {
        let Footprint { name, is_soft_deleted, .. } = stream;
        // A newer stream may have the same name.
        if shard.state.find(name).is_none_or(|newer| newer.is_soft_deleted() != *is_soft_deleted) {
            self.listings.remove(name, *is_soft_deleted);
        }
        if self.buckets.get(name.bucket_str()).is_some_and(|totals| totals.streams == 0) {
            self.buckets.remove(name.bucket_str());
        }
    }
}

impl Engine {
    /// Takes over what a standby has derived, in place of [`Self::resume`]. It visits no stream.
    pub(in crate::recovery) fn adopt(&self, mut derived: Derived) {
        for shard in self.shards.all() {
            let mut shard = shard.lock();
            self.usage.restore_buckets(&shard.state);
            derived.listings.give(&mut shard.state);
        }
        for (bucket, totals) in derived.buckets {
            if let Some(counters) = self.usage.counters(bucket.as_str()) {
                counters.add(totals.stored_bytes, totals.appended_bytes);
            }
        }
        self.usage.adopt(self.shards.stream_count(), derived.memory, derived.inherited);
        self.blob_uses.adopt(derived.blob_uses);
        self.rules.adopt(derived.rule_checks);
        self.writer.remove_later(derived.removals.into_iter().collect());
    }
}

fn set_timer(shard: &mut Shard, id: StreamId, deadline: Deadline) {
    match deadline {
        Deadline::Node(at) => shard.node_timers.set(id, at),
        Deadline::Wall(at) => shard.wall_timers.set(id, at),
    }
}

/// A function that counts a change of the bytes that a bucket stores only for forks.
fn add_inherited(buckets: &mut HashMap<BucketId, Totals>) -> impl FnMut(&BucketId, u64) {
    |bucket, bytes| {
        if let Some(totals) = buckets.get_mut(bucket) {
            totals.stored_bytes = totals.stored_bytes.wrapping_add(bytes);
        }
    }
}
