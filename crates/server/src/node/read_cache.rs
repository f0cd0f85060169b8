//! What bootstraps and replays have sent lately: snapshots with their compressed form, and pages as
//! they were sent. All workers of a node share them, so each is read and compressed once for all
//! its readers.
//!
//! A key names bytes that never change, so an entry is never stale. A request gets its key from the
//! current metadata of its stream, after its permission was checked.

mod entries;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::Shared;
use hashlink::LinkedHashMap;
use headwater_core::ids::{BlobId, Incarnation, Offset};
use headwater_core::wire::accept::Representation;
use headwater_core::wire::coding::Coding;
use headwater_storage::MemoryCopy;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::common::blocking::COMPRESS;
use crate::common::limits::{Budget, Permit, Tenant};
use crate::http::Failure;
use crate::http::response::gzip::Blocks;

/// A body is cached if it has at most the size of the cache divided by this number.
const BODY_DIVISOR: u64 = 4;

/// The most entries.
const ENTRIES_MAX: u64 = 1024;

/// The most bodies of which the cache remembers only a first read.
const FIRST_READS_MAX: usize = 4096;

/// An entry is dropped this long after its last use, and a first read is forgotten.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// Compression must save the length of a snapshot divided by this number.
const SAVING_DIVISOR: u64 = 8;

pub(crate) struct ReadCache {
    budget: Arc<Budget>,
    entries: Mutex<Entries>,
    /// The oldest one is first.
    first_reads: Mutex<LinkedHashMap<Key, Instant>>,
    loads: AtomicU64,
    compressions: AtomicU64,
}

type Entries = entries::Entries<Key, Entry>;

/// The result of work that many requests wait for. It is an error if the work has failed.
type Pending<T> = Shared<oneshot::Receiver<Arc<T>>>;

/// A standby that has taken over does not use its earlier entries: its purges do not know them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Key {
    Stored(BlobId),
    FromOwner(BlobId),
    Replay(Replay),
}

/// The body of a page that ends at the tail of its stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Replay {
    pub(crate) incarnation: Incarnation,
    pub(crate) from: Offset,
    pub(crate) to: Offset,
    pub(crate) representation: Representation,
    pub(crate) coding: Coding,
}

struct Entry {
    used_at: Instant,
    cached: Pending<CachedBody>,
}

/// A snapshot as it was read, or a replay as it was sent.
pub(crate) struct Loaded {
    pub(crate) pieces: Vec<Bytes>,
    /// Makes a purge wait for this copy. A standby has none.
    pub(crate) copy: Option<MemoryCopy>,
}

pub(crate) struct CachedBody {
    pub(crate) key: Key,
    pub(crate) body: Loaded,
    tenant: Tenant,
    len: u64,
    compressed: Mutex<Option<Pending<Blocks>>>,
}

/// The result of [`ReadCache::compressed`].
pub(crate) enum Compressed {
    Blocks(Arc<Blocks>),
    DoesNotShrink,
    NoRoom,
}

impl Loaded {
    fn len(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.len() as u64).sum()
    }
}

impl Entry {
    /// Whether it is loaded, and no response is sending it.
    fn is_idle(&self) -> bool {
        matches!(self.cached.peek(), Some(Ok(cached)) if Arc::strong_count(cached) == 1)
    }
}

impl CachedBody {
    fn new(key: Key, tenant: Tenant, loaded: Loaded, permit: Permit) -> Arc<Self> {
        let len = loaded.len();
        let body = Loaded { pieces: charged(loaded.pieces, permit), ..loaded };
        Arc::new(Self { key, body, tenant, len, compressed: Mutex::default() })
    }

    pub(crate) fn len(&self) -> u64 {
        self.len
    }
}

impl ReadCache {
    pub(crate) fn new(bytes_max: u64) -> Arc<Self> {
        Arc::new(Self {
            budget: Budget::new(bytes_max),
            entries: Mutex::new(Entries::new()),
            first_reads: Mutex::default(),
            loads: AtomicU64::new(0),
            compressions: AtomicU64::new(0),
        })
    }

    /// The body, if it is loaded already.
    pub(crate) fn loaded(&self, key: Key) -> Option<Arc<CachedBody>> {
        let mut entries = self.entries.lock();
        let entry = entries.touch(key)?;
        entry.used_at = Instant::now();
        entry.cached.peek()?.as_ref().ok().cloned()
    }

    /// Whether the body has had a reader lately.
    pub(crate) fn was_read(&self, key: Key) -> bool {
        let has_entry = self.entries.lock().contains(key);
        has_entry || self.first_reads.lock().contains_key(&key)
    }

    /// Remembers a read that may leave no entry.
    pub(crate) fn note_first_read(&self, key: Key) {
        let mut first_reads = self.first_reads.lock();
        first_reads.insert(key, Instant::now());
        if first_reads.len() > FIRST_READS_MAX {
            first_reads.pop_front();
        }
    }

    /// The snapshot of `len` bytes. The first request starts `load`, and later ones wait for it.
    /// `None` if it does not fit, or was not loaded. Only the first request gets the error.
    pub(crate) async fn get<Load>(
        self: &Arc<Self>,
        key: Key,
        tenant: Tenant,
        len: u64,
        load: impl FnOnce() -> Load,
    ) -> Result<Option<Arc<CachedBody>>, Failure>
    where
        Load: Future<Output = Result<Option<Loaded>, Failure>> + Send + 'static,
    {
        if len > self.budget.max() / BODY_DIVISOR {
            return Ok(None);
        }
        let (snapshot, loading) = {
            let mut entries = self.entries.lock();
            if let Some(entry) = entries.touch(key) {
                entry.used_at = Instant::now();
                (entry.cached.clone(), None)
            } else {
                let charged_bytes = self.charge(len);
                let Some(permit) = self.reserve(&mut entries, tenant, charged_bytes) else {
                    return Ok(None);
                };
                let (sender, receiver) = oneshot::channel();
                let snapshot = receiver.shared();
                let entry = Entry { used_at: Instant::now(), cached: snapshot.clone() };
                entries.insert(key, tenant, charged_bytes, entry);
                // A task, so that the load goes on if its first client leaves.
                let fill = Arc::clone(self).fill(key, tenant, permit, load(), sender);
                (snapshot, Some(tokio::spawn(fill)))
            }
        };
        if let Some(loading) = loading {
            loading.await??;
        }
        Ok(snapshot.await.ok())
    }

    async fn fill(
        self: Arc<Self>,
        key: Key,
        tenant: Tenant,
        permit: Permit,
        load: impl Future<Output = Result<Option<Loaded>, Failure>>,
        sender: oneshot::Sender<Arc<CachedBody>>,
    ) -> Result<(), Failure> {
        let loaded = match load.await {
            Ok(Some(loaded)) => loaded,
            failed => {
                self.entries.lock().remove(key);
                return failed.map(drop);
            }
        };
        self.loads.fetch_add(1, Ordering::Relaxed);
        drop(sender.send(CachedBody::new(key, tenant, loaded, permit)));
        Ok(())
    }

    /// The memory for a replay of at most `len` bytes, if it is free. A replay evicts nothing: it
    /// saves less than a snapshot, and many replays in turn would only evict each other.
    pub(crate) fn room_for_replay(&self, tenant: Tenant, len: u64) -> Option<Permit> {
        let fits = len <= self.budget.max() / BODY_DIVISOR;
        fits.then(|| self.budget.take(tenant, self.charge(len)))?
    }

    /// Adds a replay, in the place of one that a concurrent request has added.
    pub(crate) fn keep_replay(
        &self,
        replay: Replay,
        tenant: Tenant,
        loaded: Loaded,
        mut room: Permit,
    ) -> Arc<CachedBody> {
        let (key, charged_bytes) = (Key::Replay(replay), self.charge(loaded.len()));
        room.resize(charged_bytes);
        let body = CachedBody::new(key, tenant, loaded, room);
        let (sender, receiver) = oneshot::channel();
        drop(sender.send(Arc::clone(&body)));
        let cached = receiver.shared();
        // Until it is polled, it counts as loading.
        drop(cached.clone().now_or_never());
        let mut entries = self.entries.lock();
        entries.remove(key);
        entries.insert(key, tenant, charged_bytes, Entry { used_at: Instant::now(), cached });
        body
    }

    /// What an entry of `len` bytes counts for.
    fn charge(&self, len: u64) -> u64 {
        len.max(self.budget.max() / ENTRIES_MAX)
    }

    /// The deflate blocks of a snapshot. The first request starts their compression, on a thread
    /// that serves no connections, and later ones wait for it.
    pub(crate) async fn compressed(&self, snapshot: &CachedBody) -> Compressed {
        let pending = {
            let mut compressed = snapshot.compressed.lock();
            if let Some(Ok(blocks)) = compressed.as_ref().and_then(Shared::peek) {
                return Compressed::Blocks(Arc::clone(blocks));
            }
            if compressed.is_none() {
                *compressed = self.begin_compression(snapshot);
            }
            compressed.clone()
        };
        match pending {
            Some(pending) => pending.await.map_or(Compressed::DoesNotShrink, Compressed::Blocks),
            None => Compressed::NoRoom,
        }
    }

    fn begin_compression(&self, snapshot: &CachedBody) -> Option<Pending<Blocks>> {
        let CachedBody { tenant, len, .. } = *snapshot;
        let mut permit = self.reserve(&mut self.entries.lock(), tenant, len)?;
        self.compressions.fetch_add(1, Ordering::Relaxed);
        let pieces = snapshot.body.pieces.clone();
        let (sender, receiver) = oneshot::channel();
        let compress = move || {
            if let Ok(Some(blocks)) = Blocks::compress(&pieces, len - len / SAVING_DIVISOR) {
                permit.resize(blocks.len());
                let pieces = charged(blocks.pieces, permit);
                drop(sender.send(Arc::new(Blocks { pieces, crc: blocks.crc })));
            }
        };
        tokio::spawn(async move { drop(COMPRESS.thread(tenant).await.run(compress)) });
        Some(receiver.shared())
    }

    /// Takes memory within the share of `tenant`, and evicts entries if that is needed.
    fn reserve(&self, entries: &mut Entries, tenant: Tenant, bytes: u64) -> Option<Permit> {
        loop {
            if let Some(permit) = self.budget.take(tenant, bytes) {
                return Some(permit);
            }
            entries.evict(tenant, Entry::is_idle)?;
        }
    }

    /// Drops the entries that were not used lately, and those that a purge waits for.
    pub(crate) fn free_unused(&self) {
        let now = Instant::now();
        self.first_reads.lock().retain(|_, read_at| now < *read_at + IDLE_MAX);
        self.entries.lock().retain(|entry| match entry.cached.clone().now_or_never() {
            None => true,
            Some(Ok(cached)) => {
                let is_awaited = cached.body.copy.as_ref().is_some_and(MemoryCopy::is_awaited);
                now < entry.used_at + IDLE_MAX && !is_awaited
            }
            Some(Err(_panicked)) => false,
        });
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.budget.used()
    }

    /// How many snapshots were read into the cache.
    pub(crate) fn loads(&self) -> u64 {
        self.loads.load(Ordering::Relaxed)
    }

    /// How many snapshots were compressed.
    pub(crate) fn compressions(&self) -> u64 {
        self.compressions.load(Ordering::Relaxed)
    }
}

/// Attaches `permit` to `pieces`. It is returned when the last response has sent them.
fn charged(pieces: Vec<Bytes>, permit: Permit) -> Vec<Bytes> {
    struct ChargedPiece {
        bytes: Bytes,
        _permit: Arc<Permit>,
    }
    impl AsRef<[u8]> for ChargedPiece {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }
    let permit = Arc::new(permit);
    let charge = |bytes| Bytes::from_owner(ChargedPiece { bytes, _permit: Arc::clone(&permit) });
    pieces.into_iter().map(charge).collect()
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;
    use headwater_core::ids::StreamId;

    use super::*;
    use crate::common::limits::budget::tests::tenants;

    /// The cache of the tests has room for 16 snapshots of this length.
    const LEN: u64 = 4096;

    fn cache() -> Arc<ReadCache> {
        ReadCache::new(16 * LEN)
    }

    async fn get(cache: &Arc<ReadCache>, tenant: Tenant, blob: u128) -> Option<Arc<CachedBody>> {
        let pieces = vec![vec![7; usize::try_from(LEN).unwrap()].into()];
        let load = || async move { Ok(Some(Loaded { pieces, copy: None })) };
        cache.get(Key::Stored(BlobId(blob)), tenant, LEN, load).await.unwrap()
    }

    #[tokio::test]
    async fn a_thousand_readers_cause_one_load_and_one_compression() {
        let cache = cache();
        let read = || async {
            let snapshot = get(&cache, Tenant::SOLE, 1).await.unwrap();
            assert!(matches!(cache.compressed(&snapshot).await, Compressed::Blocks(_)));
        };
        join_all((0..1000).map(|_| read())).await;
        assert_eq!((cache.loads(), cache.compressions()), (1, 1));
    }

    #[tokio::test]
    async fn a_bucket_with_many_snapshots_evicts_only_its_own() {
        let cache = cache();
        let [busy, quiet] = tenants();
        get(&cache, quiet, 0).await.unwrap();
        for blob in 1..100 {
            get(&cache, busy, blob).await.unwrap();
        }
        get(&cache, quiet, 0).await.unwrap();
        get(&cache, busy, 99).await.unwrap();
        assert_eq!(cache.loads(), 100);
    }

    #[tokio::test]
    async fn slow_readers_of_a_bucket_leave_room_to_another() {
        let cache = cache();
        let [busy, quiet] = tenants();
        let held = join_all((1..100).map(|blob| get(&cache, busy, blob))).await;
        assert_eq!(held.iter().flatten().count(), 12);
        assert!(get(&cache, quiet, 0).await.is_some());
    }

    #[tokio::test]
    async fn an_expired_snapshot_counts_until_its_last_piece_is_sent() {
        let (cache, key) = (cache(), Key::Stored(BlobId(1)));
        let piece = get(&cache, Tenant::SOLE, 1).await.unwrap().body.pieces[0].clone();
        cache.free_unused();
        cache.entries.lock().touch(key).unwrap().used_at -= IDLE_MAX;
        cache.free_unused();
        assert_eq!((cache.was_read(key), cache.used_bytes()), (false, LEN));
        drop(piece);
        assert_eq!(cache.used_bytes(), 0);
    }

    #[test]
    fn a_first_read_is_forgotten_after_some_time_or_many_others() {
        let cache = cache();
        let keys: Vec<_> = (0..=FIRST_READS_MAX).map(|n| Key::Stored(BlobId(n as u128))).collect();
        for key in &keys {
            cache.note_first_read(*key);
        }
        cache.first_reads.lock()[&keys[1]] -= IDLE_MAX;
        cache.free_unused();
        assert_eq!([0, 1, 2].map(|n| cache.was_read(keys[n])), [false, false, true]);
    }

    fn replay(cache: &ReadCache, stream: u64) -> Option<Arc<CachedBody>> {
        let room = cache.room_for_replay(Tenant::SOLE, LEN)?;
        let (representation, coding) = (Representation::Array, Coding::Identity);
        let incarnation = Incarnation::original(StreamId(stream));
        let (from, to) = (Offset::ZERO, Offset(LEN));
        let pieces = vec![vec![7; usize::try_from(LEN).unwrap()].into()];
        let replay = Replay { incarnation, from, to, representation, coding };
        Some(cache.keep_replay(replay, Tenant::SOLE, Loaded { pieces, copy: None }, room))
    }

    #[tokio::test]
    async fn a_snapshot_evicts_a_replay_but_a_replay_evicts_nothing() {
        let cache = cache();
        let kept: Vec<_> = (0..100).filter_map(|no| Some(replay(&cache, no)?.key)).collect();
        assert!((1..=16).contains(&kept.len()));
        assert!(kept.iter().all(|key| cache.loaded(*key).is_some()));
        get(&cache, Tenant::SOLE, 1).await.unwrap();
        assert!(cache.loaded(kept[0]).is_none());
        assert!(replay(&cache, 100).is_none());
    }

    #[tokio::test]
    async fn a_failed_load_is_not_cached() {
        let cache = cache();
        let load = || async { Err(Failure::unsettled()) };
        assert!(cache.get(Key::Stored(BlobId(1)), Tenant::SOLE, LEN, load).await.is_err());
        assert_eq!(cache.used_bytes(), 0);
        assert!(get(&cache, Tenant::SOLE, 1).await.is_some());
    }
}
