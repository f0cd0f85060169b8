//! Refuses writes above the limits of a bucket for streams and bytes, or above the quota of the
//! whole server.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use headwater_core::access::ScopeStreamTemplate;
use headwater_core::command::{Command, Logged, PublishReceipt};
use headwater_core::ids::{BucketId, StreamName};
use headwater_core::limits::{
    EffectiveLimit, Limit, OVERFILL_FACTOR, SnapshotGrowth, limit_for_scope_streams,
};
use headwater_core::multi_append::Growth;
use headwater_core::refusal::Refusal;
use headwater_core::state::{Bucket, Now, State, StreamMemory};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::values::{PRODUCER_LIMIT_LOW, default_producer_limit};
use parking_lot::MutexGuard;

use super::key_memory::excess_for_keys;
use super::{OtherMemory, Usage};
use crate::BucketCounters;
use crate::shards::Locked;

/// A write that frees memory frees a little more for the next ones: the quota divided by this
/// number, up to these bytes.
const SPARE_DIVISOR: u64 = 128;
const SPARE_BYTES_MAX: u64 = 64 << 10;

/// The quotas. Those of buckets are defaults for their limits. `None` means no limit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Quotas {
    /// The most streams on the server, including deleted ones that forks still need.
    pub streams_max: Option<u64>,
    /// The most streams in a bucket, counted in the same way.
    pub bucket_streams_max: Option<u64>,
    /// The most bytes that a bucket may retain, visible snapshots included. At the limit, creates
    /// and appends are refused, and so are snapshots that [`SnapshotGrowth`] does not allow.
    /// Concurrent requests may exceed it slightly.
    pub bucket_bytes_max: Option<u64>,
    /// The most producers of a stream, without temporary ones. With `None`, it follows the memory.
    pub producers_max: Option<u32>,
    /// The memory of all streams.
    pub memory: Option<MemoryQuota>,
    /// Whether one of several buckets may use all of each limit that they share.
    pub no_bucket_shares: bool,
}

impl Quotas {
    /// How many of the server's `buckets` get only a share of each limit.
    #[inline]
    pub fn buckets_with_shares(&self, buckets: usize) -> usize {
        if self.no_bucket_shares { 0 } else { buckets }
    }
}

/// The limits for [`Usage::memory_bytes`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryQuota {
    /// The memory of the whole server, which refusals name.
    pub limit: u64,
    /// From here on, creates are refused.
    pub create_max: u64,
    /// From here on, existing streams cannot grow. It is more, so that they stay writable.
    pub enlarge_max: u64,
    /// Whether buckets, keys, subscriptions and segments count too. New ones of the first three are
    /// then refused from `enlarge_max` on.
    pub covers_all_state: bool,
    /// Otherwise nothing is refused, and the quota serves only warnings and metrics.
    pub is_enforced: bool,
}

/// What a write needs memory for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemoryUse {
    Create,
    Enlarge,
    /// A key beyond [`PRODUCER_LIMIT_LOW`], without [`Quotas::producers_max`].
    ManyKeys,
}

/// The [`MemoryQuota`] in force. Each append reads it, so it has no lock. During a change, a write
/// may see old and new fields.
#[derive(Default)]
pub(super) struct CurrentMemoryQuota {
    is_set: AtomicBool,
    limit: AtomicU64,
    create_max: AtomicU64,
    enlarge_max: AtomicU64,
    covers_all_state: AtomicBool,
    is_enforced: AtomicBool,
}

impl CurrentMemoryQuota {
    fn set(&self, quota: Option<MemoryQuota>) {
        if let Some(quota) = quota {
            self.limit.store(quota.limit, Ordering::Relaxed);
            self.create_max.store(quota.create_max, Ordering::Relaxed);
            self.enlarge_max.store(quota.enlarge_max, Ordering::Relaxed);
            self.covers_all_state.store(quota.covers_all_state, Ordering::Relaxed);
            self.is_enforced.store(quota.is_enforced, Ordering::Relaxed);
        }
        self.is_set.store(quota.is_some(), Ordering::Release);
    }

    #[inline]
    fn get(&self) -> Option<MemoryQuota> {
        self.is_set.load(Ordering::Acquire).then(|| MemoryQuota {
            limit: self.limit.load(Ordering::Relaxed),
            create_max: self.create_max.load(Ordering::Relaxed),
            enlarge_max: self.enlarge_max.load(Ordering::Relaxed),
            covers_all_state: self.covers_all_state.load(Ordering::Relaxed),
            is_enforced: self.is_enforced.load(Ordering::Relaxed),
        })
    }
}

impl Usage {
    /// Sets the quotas. Must be called once, before the first change.
    pub fn set_quotas(&self, quotas: Quotas) {
        self.has_byte_limit.fetch_or(quotas.bucket_bytes_max.is_some(), Ordering::Relaxed);
        if self.quotas.set(quotas).is_ok() {
            self.set_memory_quota(quotas.memory);
        }
    }

    /// Sets the names of the scope streams, for which [`limit_for_scope_streams`] holds. Must be
    /// called at most once, before the first change.
    pub fn set_scope_streams(&self, templates: &[ScopeStreamTemplate]) {
        self.scope_streams.get_or_init(|| templates.to_vec());
    }

    /// Replaces [`Quotas::memory`], at any time.
    pub fn set_memory_quota(&self, quota: Option<MemoryQuota>) {
        self.memory_quota.set(quota);
    }

    /// The estimated memory of the streams and of the other state.
    pub fn state_memory_bytes(&self) -> u64 {
        self.memory_bytes() + self.other_memory.bytes(self.bucket_count())
    }

    /// The refusal of a snapshot of `len` bytes by the quota, if it is known before its body
    /// arrives. It does not depend on the snapshot's offset. `discards` is true on `/ds`.
    pub fn refuse_snapshot(
        &self,
        metadata: &StreamMetadata,
        len: u64,
        discards: bool,
    ) -> Option<Refusal> {
        let bytes = len.saturating_sub(metadata.snapshot.as_ref().map_or(0, |it| it.len));
        let covered = metadata.tail.since(metadata.retained);
        let growth = SnapshotGrowth { bytes, covered, freed: if discards { covered } else { 0 } };
        self.refuse_growth(metadata.name.bucket_str(), growth)
    }

    /// Like [`Self::refuse_snapshot`], for a publish that the core has accepted.
    pub(crate) fn refuse_published(
        &self,
        state: &State,
        receipt: &PublishReceipt,
    ) -> Option<Refusal> {
        let (snapshot, stream) = (&receipt.snapshot, state.stream(receipt.stream)?);
        let inherited = self.inherited.lock().discarded_by_sources(stream, snapshot.offset);
        let growth = SnapshotGrowth {
            bytes: snapshot.len.saturating_sub(stream.snapshot().map_or(0, |it| it.len)),
            covered: stream.own_retained_bytes(snapshot.offset) + inherited,
            // Forks may keep what the request discards.
            freed: if stream.has_forks() { 0 } else { stream.own_retained_bytes(receipt.retained) },
        };
        self.refuse_growth(stream.name.bucket_str(), growth)
    }

    /// The refusal of a fork that inherits a snapshot of `len` bytes, which counts for it too.
    pub(crate) fn refuse_inherited_snapshot(&self, bucket: &BucketId, len: u64) -> Option<Refusal> {
        self.refuse_growth(bucket.as_str(), SnapshotGrowth { bytes: len, covered: len, freed: 0 })
    }

    /// Held from the check of a snapshot until it is counted. Snapshots in different shards could
    /// otherwise each take the same room.
    pub(crate) fn lock_snapshots(&self) -> Option<MutexGuard<'_, ()>> {
        self.has_byte_limit().then(|| self.snapshots.lock())
    }

    /// The bytes that a bucket retains, and the most that it may, if it has such a limit.
    pub(crate) fn bytes_and_limit(&self, bucket: &str) -> Option<(u64, u64)> {
        let counters = self.counters(bucket)?;
        Some((counters.stored_bytes(), self.byte_limit(&counters)?.value))
    }

    /// Whether the quota of a bucket allows another event in a wake stream.
    pub(crate) fn allows_wake_event(&self, bucket: &BucketId) -> bool {
        self.counters(bucket.as_str()).is_none_or(|counters| {
            let bytes = counters.stored_bytes() / OVERFILL_FACTOR;
            self.byte_limit(&counters).is_none_or(|limit| bytes < limit.value)
        })
    }

    /// The refusal of one more stream on the server after `growth`.
    pub(crate) fn refuse_on_server(&self, growth: Growth) -> Option<Refusal> {
        let streams = self.streams.load(Ordering::Relaxed) + growth.streams;
        let limit = self.quotas().streams_max.filter(|max| streams >= *max);
        let too_many = limit.map(|limit| Refusal::StreamLimit { limit });
        too_many.or_else(|| self.refuse_memory(MemoryUse::Create))
    }

    /// The time for the decision of an append, and when a new producer would be refused unless it
    /// replaces another.
    #[inline]
    pub(crate) fn now_for_appends(&self) -> Now {
        let is_memory_full = self.refuse_memory(MemoryUse::Enlarge).is_some();
        let is_producer_limit_lowered = self.lacks_memory_for_keys();
        let producer_limit =
            if is_producer_limit_lowered { PRODUCER_LIMIT_LOW } else { self.full_producer_limit() };
        Now { is_memory_full, producer_limit, is_producer_limit_lowered, ..self.clock.now() }
    }

    /// Like [`Self::now_for_appends`]. An append without a producer needs only the time.
    #[inline]
    pub(crate) fn now_for(&self, command: &Command) -> Now {
        match command {
            Command::Append(append) if append.producer.is_none() => self.clock.now(),
            _ => self.now_for_appends(),
        }
    }

    /// The most keys of a stream while the server has memory for them.
    #[inline]
    pub(crate) fn full_producer_limit(&self) -> u32 {
        let memory_limit = || self.memory_quota.get().map(|quota| quota.limit);
        self.quotas().producers_max.unwrap_or_else(|| default_producer_limit(memory_limit()))
    }

    /// A quota that is not enforced counts too, since its limit is known.
    #[inline]
    fn lacks_memory_for_keys(&self) -> bool {
        self.quotas().producers_max.is_none()
            && self.excess(MemoryUse::ManyKeys) > 0
            && self.memory().extra_keys >= self.freeing_keys_from.load(Ordering::Relaxed)
            && self.full_producer_limit() > PRODUCER_LIMIT_LOW
    }

    /// Whether a write that needs memory for `wanted` would be refused for lack of it.
    pub(crate) fn lacks_memory(&self, wanted: MemoryUse) -> bool {
        match wanted {
            MemoryUse::Create | MemoryUse::Enlarge => self.refuse_memory(wanted).is_some(),
            MemoryUse::ManyKeys => self.lacks_memory_for_keys(),
        }
    }

    /// Until [`Self::end_freeing`], writes may take the memory that has been freed since the
    /// streams took `before`. They need not wait until all of the excess is free.
    pub(crate) fn begin_freeing(&self, wanted: MemoryUse, before: StreamMemory) {
        if wanted == MemoryUse::ManyKeys {
            self.freeing_keys_from.store(before.extra_keys, Ordering::Relaxed);
        } else {
            self.freeing_from.store(before.total, Ordering::Relaxed);
        }
    }

    /// See [`Self::begin_freeing`].
    pub(crate) fn end_freeing(&self, wanted: MemoryUse) {
        self.begin_freeing(wanted, StreamMemory::default());
    }

    /// The refusal of a group that enlarges the state, if the memory is full.
    #[inline]
    pub(crate) fn refuse_enlarging(
        &self,
        locked: &Locked<'_>,
        group: &[Logged],
    ) -> Option<Refusal> {
        let covers_all_state =
            || self.memory_quota.get().is_some_and(|quota| quota.covers_all_state);
        let enlarges = |Logged { entry, .. }: &Logged| {
            locked.get(entry.shard()).is_some_and(|state| state.is_enlarged_by(entry))
                || (OtherMemory::is_enlarged_by(entry) && covers_all_state())
        };
        self.refuse_memory(MemoryUse::Enlarge).filter(|_| group.iter().any(enlarges))
    }

    #[inline]
    pub(crate) fn refuse_memory(&self, wanted: MemoryUse) -> Option<Refusal> {
        let quota = self.memory_quota.get().filter(|quota| quota.is_enforced)?;
        let is_full = self.excess_of(self.memory(), &quota, wanted) > 0
            && self.memory_bytes() >= self.freeing_from.load(Ordering::Relaxed);
        is_full.then_some(Refusal::MemoryFull { limit: quota.limit })
    }

    /// See [`MemoryQuota::is_enforced`].
    pub fn is_memory_quota_enforced(&self) -> bool {
        self.memory_quota.get().is_some_and(|quota| quota.is_enforced)
    }

    /// The [`Self::memory_bytes`] from which an enforced quota refuses creates.
    pub fn memory_bytes_max(&self) -> Option<u64> {
        Some(self.left_for_streams(&self.memory_quota.get()?, MemoryUse::Create))
    }

    /// How many bytes have to be freed before the quota allows `wanted`. Zero if it does.
    #[inline]
    pub(crate) fn excess(&self, wanted: MemoryUse) -> u64 {
        self.memory_quota.get().map_or(0, |quota| self.excess_of(self.memory(), &quota, wanted))
    }

    #[inline]
    fn excess_of(&self, memory: StreamMemory, quota: &MemoryQuota, wanted: MemoryUse) -> u64 {
        let limit = self.left_for_streams(quota, wanted);
        match wanted {
            MemoryUse::Create | MemoryUse::Enlarge => (memory.total + 1).saturating_sub(limit),
            MemoryUse::ManyKeys => excess_for_keys(memory, limit),
        }
    }

    #[inline]
    fn left_for_streams(&self, quota: &MemoryQuota, wanted: MemoryUse) -> u64 {
        let taken =
            if quota.covers_all_state { self.other_memory.bytes(self.bucket_count()) } else { 0 };
        match wanted {
            MemoryUse::Create | MemoryUse::ManyKeys => quota.create_max.saturating_sub(taken),
            MemoryUse::Enlarge => quota.enlarge_max.saturating_sub(taken),
        }
    }

    /// Whether the quota allows `wanted` for several writes.
    pub(crate) fn has_spare_memory(&self, wanted: MemoryUse) -> bool {
        self.memory_quota.get().is_none_or(|quota| {
            let bytes =
                (self.left_for_streams(&quota, wanted) / SPARE_DIVISOR).min(SPARE_BYTES_MAX);
            let spare = StreamMemory { total: bytes, without_temporary: bytes, extra_keys: bytes };
            self.excess_of(self.memory() + spare, &quota, wanted) == 0
        })
    }

    /// The refusal of one more stream in `bucket` after `growth`.
    pub(crate) fn refuse_stream(&self, bucket: &Bucket, growth: Growth) -> Option<Refusal> {
        if let Some(refusal) = self.refuse_on_server(growth) {
            return Some(refusal);
        }
        let default = self.quotas().bucket_streams_max;
        let limit = EffectiveLimit::of(bucket.limits().get(Limit::Streams), default)?;
        let is_reached = bucket.streams() + growth.streams >= limit.value;
        is_reached.then_some(Refusal::BucketStreamLimit(limit))
    }

    /// Whether [`Self::refuse_bytes`] can refuse anything.
    #[inline]
    pub(crate) fn has_byte_limit(&self) -> bool {
        self.has_byte_limit.load(Ordering::Relaxed)
    }

    /// The refusal of a create or an append, if the bucket is full for `stream` after `growth`.
    pub(crate) fn refuse_bytes(
        &self,
        bucket: &BucketCounters,
        stream: &StreamName,
        growth: Growth,
    ) -> Option<Refusal> {
        let limit = self.byte_limit(bucket)?;
        let bytes = bucket.stored_bytes().saturating_add(growth.bytes);
        let is_full = bytes >= limit.value
            && (bytes >= limit_for_scope_streams(limit.value) || !self.is_scope_stream(stream));
        is_full.then_some(Refusal::BucketBytesLimit(limit))
    }

    fn is_scope_stream(&self, name: &StreamName) -> bool {
        self.scope_streams.get().into_iter().flatten().any(|template| template.can_name(name))
    }

    fn refuse_growth(&self, bucket: &str, growth: SnapshotGrowth) -> Option<Refusal> {
        let counters = self.counters(bucket)?;
        let limit = self.byte_limit(&counters)?;
        let fits = growth.fits(counters.stored_bytes(), limit.value);
        (!fits).then_some(Refusal::BucketBytesLimit(limit))
    }

    fn byte_limit(&self, bucket: &BucketCounters) -> Option<EffectiveLimit> {
        EffectiveLimit::of(bucket.limit(Limit::Bytes), self.quotas().bucket_bytes_max)
    }

    /// See [`Quotas::buckets_with_shares`].
    #[inline]
    pub fn buckets_with_shares(&self) -> usize {
        let buckets = self.bucket_count();
        self.quotas.get().map_or(buckets, |quotas| quotas.buckets_with_shares(buckets))
    }

    fn quotas(&self) -> Quotas {
        self.quotas.get().copied().unwrap_or_default()
    }
}
