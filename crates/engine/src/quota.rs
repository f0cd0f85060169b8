//! Quotas for buckets and the whole server. The counters are computed at the start and updated with
//! each applied entry, and are not stored. Without quotas nothing is counted.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use headwater_core::command::PublishReceipt;
use headwater_core::ids::{BucketId, StreamId};
use headwater_core::multi_append::Growth;
use headwater_core::refusal::Refusal;
use headwater_core::state::{State, Stream};
use headwater_core::stream::read::StreamMetadata;
use parking_lot::RwLock;

use super::Engine;

/// Wake events may fill a bucket to this multiple of its quota. A retention rule that waits for
/// workers could otherwise not empty a full bucket.
const WAKE_EVENT_QUOTA_FACTOR: u64 = 2;

/// The quotas. `None` means no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Quotas {
    /// The most streams on the server, including deleted ones that forks still need.
    pub streams_max: Option<u64>,
    /// The most streams in a bucket, counted in the same way.
    pub bucket_streams_max: Option<u64>,
    /// The most bytes that a bucket may retain, visible snapshots included. At the limit, creates
    /// and appends are refused, and so are snapshots, unless they are no longer than the history
    /// that they cover. Concurrent requests may exceed it slightly.
    pub bucket_bytes_max: Option<u64>,
}

/// The storage used, for comparison with the quotas.
pub(super) struct Usage {
    quotas: Quotas,
    streams: AtomicU64,
    /// Bytes by bucket, if there is a quota for them.
    bytes: RwLock<HashMap<BucketId, Arc<AtomicU64>>>,
}

/// The storage used by one stream.
pub(super) struct StreamUsage {
    bucket: BucketId,
    bytes: u64,
}

impl Engine {
    /// Sets the quotas. Must be called once, before the first change.
    pub fn set_quotas(&self, quotas: Quotas) {
        if quotas == Quotas::default() {
            return;
        }
        let usage = Usage { quotas, streams: AtomicU64::new(0), bytes: RwLock::default() };
        for shard in &self.shards {
            for stream in shard.lock().state.streams() {
                usage.follow(None, Some(&StreamUsage::of(stream)));
            }
        }
        let _imposed_already = self.usage.set(usage).is_err();
    }

    /// The refusal of a snapshot of `len` bytes by the quota, if it is known before its body
    /// arrives. It does not depend on the snapshot's offset.
    pub fn refuse_snapshot(&self, metadata: &StreamMetadata, len: u64) -> Option<Refusal> {
        let replaced = metadata.snapshot.as_ref().map_or(0, |snapshot| snapshot.len);
        let covered = metadata.tail.since(metadata.retained);
        self.usage.get()?.refuse_snapshot(&metadata.name.bucket(), len, [replaced, covered])
    }

    /// Whether the quota of a bucket allows another event in a wake stream.
    pub(super) fn allows_wake_event(&self, bucket: &BucketId) -> bool {
        let Some(usage) = self.usage.get() else { return true };
        usage.quotas.bucket_bytes_max.is_none_or(|limit| {
            usage.bytes_of(bucket).load(Ordering::Relaxed) / WAKE_EVENT_QUOTA_FACTOR < limit
        })
    }
}

impl Usage {
    /// Like [`Engine::refuse_snapshot`], for a publish that the core has accepted.
    pub(super) fn refuse_published(
        &self,
        state: &State,
        receipt: &PublishReceipt,
    ) -> Option<Refusal> {
        let snapshot = &receipt.snapshot;
        let stream = state.stream(receipt.stream)?;
        let replaced = stream.snapshot().map_or(0, |snapshot| snapshot.len);
        // A fork also has data of its source, which its retention does not free.
        let own = stream.kept_bytes().saturating_sub(replaced);
        let covered = snapshot.offset.0.saturating_sub(stream.retained().0).min(own);
        self.refuse_snapshot(&stream.name.bucket(), snapshot.len, [replaced, covered])
    }
}

impl StreamUsage {
    fn of(stream: &Stream) -> Self {
        Self { bucket: stream.name.bucket(), bytes: stream.kept_bytes() }
    }

    /// The usage of a stream, if it exists and counts.
    pub(super) fn find(state: &State, stream: Option<StreamId>) -> Option<Self> {
        state.stream(stream?).map(Self::of)
    }
}

impl Usage {
    /// Updates the counters after a change of a stream.
    pub(super) fn follow(&self, before: Option<&StreamUsage>, after: Option<&StreamUsage>) {
        match (before, after) {
            (None, Some(_)) => {
                self.streams.fetch_add(1, Ordering::Relaxed);
            }
            (Some(_), None) => {
                self.streams.fetch_sub(1, Ordering::Relaxed);
            }
            (None, None) | (Some(_), Some(_)) => {}
        }
        if self.quotas.bucket_bytes_max.is_none() {
            return;
        }
        let Some(bucket) = before.or(after).map(|share| &share.bucket) else {
            return;
        };
        let bytes = |share: Option<&StreamUsage>| share.map_or(0, |share| share.bytes);
        // Wrapping arithmetic is exact here, since only counted bytes are subtracted.
        let change = bytes(after).wrapping_sub(bytes(before));
        self.bytes_of(bucket).fetch_add(change, Ordering::Relaxed);
    }

    /// The refusal of one more stream in a bucket that has `bucket_streams` before `growth`.
    pub(super) fn refuse_stream(&self, bucket_streams: u64, growth: Growth) -> Option<Refusal> {
        let reached = |max: Option<u64>, has: u64| max.filter(|max| has + growth.streams >= *max);
        if let Some(limit) = reached(self.quotas.streams_max, self.streams.load(Ordering::Relaxed))
        {
            return Some(Refusal::StreamLimit { limit });
        }
        let limit = reached(self.quotas.bucket_streams_max, bucket_streams)?;
        Some(Refusal::BucketStreamLimit { limit })
    }

    /// The refusal of a create or an append, if `bucket` is full after `growth`.
    pub(super) fn refuse_bytes(&self, bucket: &BucketId, growth: Growth) -> Option<Refusal> {
        let limit = self.quotas.bucket_bytes_max?;
        let bytes = self.bytes_of(bucket).load(Ordering::Relaxed).saturating_add(growth.bytes);
        (bytes >= limit).then_some(Refusal::BucketBytesLimit { limit })
    }

    /// The refusal of a snapshot of `len` bytes. It replaces one of `replaced` bytes, and `covered`
    /// bytes of messages can be discarded after it.
    fn refuse_snapshot(
        &self,
        bucket: &BucketId,
        len: u64,
        [replaced, covered]: [u64; 2],
    ) -> Option<Refusal> {
        let limit = self.quotas.bucket_bytes_max?;
        let more = len.saturating_sub(replaced);
        let bytes = self.bytes_of(bucket).load(Ordering::Relaxed);
        let fits = more <= covered || bytes.saturating_add(more) <= limit;
        (!fits).then_some(Refusal::BucketBytesLimit { limit })
    }

    fn bytes_of(&self, bucket: &BucketId) -> Arc<AtomicU64> {
        if let Some(bytes) = self.bytes.read().get(bucket) {
            return Arc::clone(bytes);
        }
        Arc::clone(self.bytes.write().entry(bucket.clone()).or_default())
    }

    /// Removes a deleted bucket.
    pub(super) fn forget(&self, bucket: &BucketId) {
        self.bytes.write().remove(bucket);
    }
}
