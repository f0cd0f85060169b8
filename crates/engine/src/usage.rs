//! The usage of buckets. Each bucket has [`BucketCounters`] outside the shards, since its streams
//! are in all shards. Recovery computes them from the state, and each applied entry updates them.

mod counters;
mod reads;
mod table;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use headwater_core::entry::{Effects, Entry};
use headwater_core::ids::{BucketId, NodeTime, StreamId};
use headwater_core::limits::{BucketLimits, Limit};
use headwater_core::state::{State, Stream};

pub use self::counters::{BucketCounters, BucketReaders};
use self::reads::UnloggedReads;
pub(super) use self::table::CountersCache;
use self::table::CountersTable;
use super::shard::Shard;
use super::{DurableResult, Engine};

/// What a bucket has used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BucketUsage {
    /// When the bucket was created, and the counting began.
    pub created_at: NodeTime,
    /// Streams, including deleted ones that forks still need.
    pub streams: u64,
    /// Visible snapshots, and the messages that streams retain or forks have inherited, in bytes.
    pub stored_bytes: u64,
    /// All messages that were ever written, in bytes.
    pub appended_bytes: u64,
    /// All messages and snapshots that were ever sent to readers, in bytes.
    pub read_bytes: u64,
    /// Live readers on all nodes.
    pub live_readers: u64,
    /// Subscriptions.
    pub subscriptions: u64,
}

/// The counters of all buckets. Its locks are taken after those of shards.
#[derive(Default)]
pub(super) struct Usage {
    table: CountersTable,
    reads: UnloggedReads,
    /// The streams of the whole server.
    pub(super) streams: AtomicU64,
    /// Whether any bucket has had a limit of bytes in this run. Until then, appends skip the check.
    pub(super) has_byte_limit: AtomicBool,
    /// The number of buckets with a rate limit. Without any, requests skip the lookup.
    rate_limits: AtomicUsize,
}

impl Engine {
    /// The counters of a bucket, if it exists.
    pub fn bucket_counters(&self, bucket: &str) -> Option<Arc<BucketCounters>> {
        self.usage.table.get(bucket)
    }

    /// Whether any bucket has a rate limit.
    #[inline]
    pub fn has_bucket_rates(&self) -> bool {
        self.usage.rate_limits.load(Ordering::Relaxed) > 0
    }

    /// The usage of a bucket. It logs the bucket's reads first, so that no crash lowers a counter
    /// that a client has seen. The number of streams is exact after [`Engine::settle_counts`].
    pub fn bucket_usage(&self, id: &BucketId) -> DurableResult<BucketUsage> {
        // On a full disk, the result includes reads that are not logged.
        let is_full = self.log_reads_of(id).is_err();
        let shard = self.shard(id.shard()).lock();
        let usage = shard.state.bucket(id).map(|bucket| {
            let counters = self.bucket_counters(id.as_str());
            let count = |get: fn(&BucketCounters) -> u64| counters.as_deref().map_or(0, get);
            let unlogged = if is_full { count(BucketCounters::unlogged_read_bytes) } else { 0 };
            BucketUsage {
                created_at: bucket.created_at,
                streams: bucket.streams(),
                stored_bytes: count(BucketCounters::stored_bytes),
                appended_bytes: count(BucketCounters::appended_bytes),
                read_bytes: bucket.usage.read_bytes.saturating_add(unlogged),
                live_readers: count(BucketCounters::live_readers),
                subscriptions: bucket.subscription_count() as u64,
            }
        });
        self.after_whole_log(usage)
    }

    /// The stored bytes of each of `buckets`.
    pub fn stored_bytes(&self, buckets: &[BucketId]) -> DurableResult<Vec<u64>> {
        let counters = buckets.iter().map(|id| self.bucket_counters(id.as_str()));
        self.after_whole_log(Ok(counters.map(|it| it.map_or(0, |it| it.stored_bytes())).collect()))
    }
}

impl Usage {
    /// Adds the buckets of a recovered shard.
    pub(super) fn restore_buckets(&self, state: &State) {
        let base = BucketId::base();
        let of_base = state.bucket(&base).ok().map(|bucket| (&base, bucket));
        for (id, bucket) in state.buckets_after("").chain(of_base) {
            let counters = self.table.insert(id);
            counters.add(0, bucket.usage.removed_bytes);
            self.set_limits(&counters, bucket.limits());
        }
    }

    /// Adds the streams of a recovered shard, after the buckets of all shards.
    pub(super) fn restore_streams(&self, state: &State) {
        let mut streams = state.streams_unsorted().peekable();
        while let Some(first) = streams.next() {
            // Neighbours are often in the same bucket, and then share one lookup.
            let bucket = first.name.bucket_str();
            let (mut stored, mut appended) = (first.kept_bytes(), first.appended_bytes());
            while let Some(next) = streams.next_if(|next| next.name.bucket_str() == bucket) {
                stored = stored.wrapping_add(next.kept_bytes());
                appended = appended.wrapping_add(next.appended_bytes());
            }
            if let Some(counters) = self.table.get(bucket) {
                counters.add(stored, appended);
            }
        }
        self.streams.fetch_add(state.counts().0 as u64, Ordering::Relaxed);
    }

    /// The counters of the bucket of a stream in `shard`.
    #[inline]
    pub(super) fn of_stream<'a>(
        &self,
        shard: &'a mut Shard,
        id: StreamId,
    ) -> Option<&'a BucketCounters> {
        shard.counters.get(id, || self.table.get(shard.state.stream(id)?.name.bucket_str()))
    }

    /// Applies an entry and counts its effect. New messages are left to [`Self::count_queued`].
    #[inline]
    pub(super) fn apply(&self, shard: &mut Shard, entry: &Entry) -> Effects {
        if matches!(entry, Entry::Appended(_)) {
            return shard.state.apply(entry);
        }
        let before = self.before(shard, entry);
        let effects = shard.state.apply(entry);
        self.after(shard, entry, before);
        effects
    }

    /// The stored bytes of the stream of `entry`, if it exists.
    fn before(&self, shard: &mut Shard, entry: &Entry) -> Option<u64> {
        let id = entry.stream()?;
        // The cache keeps the counters for the time after a removal.
        self.of_stream(shard, id);
        shard.state.stream(id).map(Stream::kept_bytes)
    }

    fn after(&self, shard: &mut Shard, entry: &Entry, before: Option<u64>) {
        let Some(id) = entry.stream() else { return self.follow_bucket(entry) };
        let counted = shard.state.stream(id);
        if counted.is_some_and(|stream| stream.name.is_internal()) {
            return;
        }
        let after = counted.map(Stream::kept_bytes);
        // Wrapping arithmetic is exact here, since only what was counted is subtracted.
        let streams = u64::from(after.is_some()).wrapping_sub(before.is_some().into());
        self.streams.fetch_add(streams, Ordering::Relaxed);
        if let Some(counters) = self.of_stream(shard, id) {
            counters.add(after.unwrap_or(0).wrapping_sub(before.unwrap_or(0)), 0);
        }
    }

    /// Counts the messages of an entry that is in the queue of the log. A client that sees them in
    /// the usage then waits until they are durable.
    #[inline]
    pub(super) fn count_queued(&self, shard: &mut Shard, entry: &Entry) {
        let (id, stored, appended) = match entry {
            Entry::Appended(appended) => (appended.id, appended.bytes, appended.bytes),
            Entry::Created(created) => (created.id, 0, created.bytes),
            _ => return,
        };
        if let Some(counters) = self.of_stream(shard, id) {
            counters.add(stored, appended);
        }
    }

    fn follow_bucket(&self, entry: &Entry) {
        let (counters, limits) = match entry {
            Entry::BucketCreated { bucket, .. } => return drop(self.table.insert(bucket)),
            Entry::BucketDeleted { bucket } => (self.table.remove(bucket), BucketLimits::default()),
            Entry::LimitsSet { bucket, limits } => (self.table.get(bucket.as_str()), **limits),
            _ => return,
        };
        if let Some(counters) = counters {
            self.set_limits(&counters, limits);
        }
    }

    fn set_limits(&self, counters: &BucketCounters, limits: BucketLimits) {
        let had_rate = counters.replace_limits(limits).rate().is_some();
        let change = usize::from(limits.rate().is_some()).wrapping_sub(had_rate.into());
        self.rate_limits.fetch_add(change, Ordering::Relaxed);
        self.has_byte_limit.fetch_or(limits.get(Limit::Bytes).is_some(), Ordering::Relaxed);
    }
}
