//! The usage of buckets. Each bucket has [`BucketCounters`] outside the shards, since its streams
//! are in all shards. Recovery computes them from the state, and each applied entry updates them.
//!
//! A stored counter that each append raises would lock a second shard and add an entry. A counter
//! in each shard would take up to 256 times the memory, and a pointer to the counters would cost
//! each idle stream 8 bytes.

mod key_memory;
mod other_memory;
mod quota;
mod reads;
mod stream_memory;

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use headwater_core::access::ScopeStreamTemplate;
use headwater_core::entry::{Effects, Entry};
use headwater_core::ids::{BucketId, StreamId};
use headwater_core::limits::{BucketLimits, Limit};
use headwater_core::state::{DiscardedProducers, State, Stream, StreamMemory};
use headwater_core::stream::usage::{InheritedBytes, Sharing};
use headwater_os::heap;
use parking_lot::Mutex;

pub use self::key_memory::MEMORY_WARNING_PERCENT;
pub use self::other_memory::OtherMemory;
use self::quota::CurrentMemoryQuota;
pub(crate) use self::quota::MemoryUse;
pub use self::quota::{MemoryQuota, Quotas};
use self::reads::UnloggedReads;
use self::stream_memory::CountedMemory;
use super::clock::NodeClock;
use super::counters::{BucketCounters, CountersTable};
use super::shard::Shard;

/// The counters and quotas of all buckets. Its locks are taken after those of shards.
pub struct Usage {
    clock: Arc<NodeClock>,
    quotas: OnceLock<Quotas>,
    /// See [`Self::set_scope_streams`].
    scope_streams: OnceLock<Vec<ScopeStreamTemplate>>,
    memory_quota: CurrentMemoryQuota,
    table: CountersTable,
    reads: UnloggedReads,
    /// Locked only for streams that share messages.
    inherited: Mutex<InheritedBytes>,
    /// See [`Self::lock_snapshots`].
    snapshots: Mutex<()>,
    /// The streams of the whole server.
    streams: AtomicU64,
    /// See [`Self::memory`].
    memory: CountedMemory,
    /// See [`Self::begin_freeing`]. Otherwise zero.
    freeing_from: AtomicU64,
    /// The same for [`MemoryUse::ManyKeys`], in bytes of [`StreamMemory::extra_keys`].
    freeing_keys_from: AtomicU64,
    /// What streams have left since the last step of the maintenance thread, which drops all of it.
    discarded_producers: Mutex<Vec<DiscardedProducers>>,
    /// The memory of the state besides streams.
    pub other_memory: OtherMemory,
    /// Whether any bucket has had a limit of bytes in this run. Until then, appends skip the check.
    has_byte_limit: AtomicBool,
    /// The number of buckets with a rate limit. Without any, requests skip the lookup.
    rate_limits: AtomicUsize,
}

/// What one stream adds to the stored bytes and to the memory.
#[derive(Default)]
struct Stored {
    bytes: u64,
    memory: StreamMemory,
    sharing: Option<Sharing>,
}

impl Stored {
    fn of(stream: &Stream) -> Self {
        Self { bytes: stream.kept_bytes(), memory: stream.memory(), sharing: stream.sharing() }
    }
}

impl Usage {
    pub(super) fn new(clock: Arc<NodeClock>) -> Self {
        let (quotas, table, reads, streams, has_byte_limit, rate_limits) = Default::default();
        let (inherited, snapshots, memory) = Default::default();
        Self {
            clock,
            quotas,
            scope_streams: OnceLock::new(),
            memory_quota: CurrentMemoryQuota::default(),
            table,
            reads,
            inherited,
            snapshots,
            streams,
            memory,
            freeing_from: AtomicU64::new(0),
            freeing_keys_from: AtomicU64::new(0),
            discarded_producers: Mutex::default(),
            other_memory: OtherMemory::default(),
            has_byte_limit,
            rate_limits,
        }
    }

    /// The counters of a bucket, if it exists.
    pub fn counters(&self, bucket: &str) -> Option<Arc<BucketCounters>> {
        self.table.get(bucket)
    }

    /// The number of buckets, without the base surface.
    #[inline]
    pub fn bucket_count(&self) -> usize {
        self.table.buckets()
    }

    /// The number of streams that [`Quotas::streams_max`] limits.
    pub fn stream_count(&self) -> u64 {
        self.streams.load(Ordering::Relaxed)
    }

    /// About how many bytes of memory the streams take, without those of the audit log.
    pub fn memory_bytes(&self) -> u64 {
        self.memory().total
    }

    /// [`Self::memory_bytes`] with its parts.
    #[inline]
    pub fn memory(&self) -> StreamMemory {
        self.memory.get()
    }

    /// Whether any bucket has a rate limit.
    #[inline]
    pub fn has_rates(&self) -> bool {
        self.rate_limits.load(Ordering::Relaxed) > 0
    }

    /// Adds the buckets and the keys of a recovered shard.
    pub(super) fn restore_buckets(&self, state: &State) {
        self.other_memory.count_keys(state);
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
        let mut memory = StreamMemory::default();
        let add = |stream: &&Stream| {
            if !stream.name.is_internal() {
                memory = memory + stream.memory();
            }
            if let Some(sharing) = stream.sharing() {
                self.inherited.lock().recover(&sharing);
            }
        };
        let mut streams = state.streams_unsorted().inspect(add).peekable();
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
        self.memory.add(memory);
        self.streams.fetch_add(state.stream_count() as u64, Ordering::Relaxed);
    }

    /// Adds what sources store for their forks, after the streams of all shards.
    pub(super) fn restore_inherited(&self) {
        self.inherited.lock().count_recovered(|bucket, bytes| self.add_stored(bucket, bytes));
    }

    /// Sets what a standby has counted, in place of [`Self::restore_streams`].
    pub(super) fn adopt(&self, streams: u64, memory: StreamMemory, inherited: InheritedBytes) {
        self.streams.store(streams, Ordering::Relaxed);
        self.memory.add(memory - self.memory());
        *self.inherited.lock() = inherited;
    }

    fn add_stored(&self, bucket: &BucketId, bytes: u64) {
        if let Some(counters) = self.table.get(bucket.as_str()) {
            counters.add(bytes, 0);
        }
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
        if let Entry::Appended(appended) = entry {
            let may_enlarge = appended.producer.as_ref().is_some_and(|stamp| stamp.seq == 0)
                || appended.stream_seq.is_some()
                || appended.is_restored;
            return if may_enlarge {
                self.apply_enlarging(&mut shard.state, entry, appended.id)
            } else {
                shard.state.apply(entry)
            };
        }
        let before = self.before(shard, entry);
        if let Some(producers) = shard.state.discard_producers_for(entry) {
            self.discarded_producers.lock().push(producers);
        }
        let effects = shard.state.apply(entry);
        self.after(shard, entry, before);
        effects
    }

    /// Frees a part of the producers of each stream that has ended.
    ///
    /// The allocator holds its lock while it returns pages to the system. For a million producers
    /// at once, workers would wait for that lock for tens of milliseconds.
    pub(super) fn free_discarded_producers(&self) {
        let mut discarded = std::mem::take(&mut *self.discarded_producers.lock());
        discarded.retain_mut(DiscardedProducers::free_part);
        if !discarded.is_empty() {
            heap::request_trim();
            self.discarded_producers.lock().append(&mut discarded);
        }
    }

    fn apply_enlarging(&self, state: &mut State, entry: &Entry, id: StreamId) -> Effects {
        let before = state.stream(id).map(Stream::memory).unwrap_or_default();
        let effects = state.apply(entry);
        let after = state.stream(id).map(Stream::memory).unwrap_or_default();
        self.memory.add(after - before);
        effects
    }

    /// The stored bytes of the stream of `entry`, if it exists.
    fn before(&self, shard: &mut Shard, entry: &Entry) -> Option<Stored> {
        let id = entry.stream()?;
        // The cache keeps the counters for the time after a removal.
        self.of_stream(shard, id);
        shard.state.stream(id).map(Stored::of)
    }

    fn after(&self, shard: &mut Shard, entry: &Entry, before: Option<Stored>) {
        let Some(id) = entry.stream() else {
            self.other_memory.count_keys(&shard.state);
            return self.follow_bucket(entry);
        };
        let counted = shard.state.stream(id);
        if counted.is_some_and(|stream| stream.name.is_internal()) {
            return;
        }
        let after = counted.map(Stored::of);
        // Wrapping arithmetic is exact here, since only what was counted is subtracted.
        let streams = u64::from(after.is_some()).wrapping_sub(before.is_some().into());
        self.streams.fetch_add(streams, Ordering::Relaxed);
        let (before, after) = (before.unwrap_or_default(), after.unwrap_or_default());
        self.memory.add(after.memory - before.memory);
        let Some(counters) = self.of_stream(shard, id) else { return };
        let mut change = after.bytes.wrapping_sub(before.bytes);
        // The bucket's counter changes in one step and under this lock, so that no quota is checked
        // against a count without the bytes that a source passes to its forks.
        let mut inherited = (before.sharing != after.sharing).then(|| self.inherited.lock());
        if let Some(inherited) = &mut inherited {
            inherited.update(before.sharing.as_ref(), after.sharing.as_ref(), |bucket, bytes| {
                if *bucket == counters.id {
                    change = change.wrapping_add(bytes);
                } else {
                    self.add_stored(bucket, bytes);
                }
            });
        }
        counters.add(change, 0);
    }

    /// Counts the messages of an entry that is in the queue of the log. A client that sees them in
    /// the usage then waits until they are durable.
    #[inline]
    pub(super) fn count_queued(&self, shard: &mut Shard, entry: &Entry) {
        let (id, stored, appended) = match entry {
            Entry::Appended(it) => (it.id, it.bytes, if it.is_restored { 0 } else { it.bytes }),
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
