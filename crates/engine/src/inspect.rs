//! Read access to the current state, for metrics, authentication, offline tools and tests. These
//! methods do not wait for durability, so their results must not be sent to clients.

use headwater_core::access::{Key, KeyId};
use headwater_core::command::Logged;
use headwater_core::ids::{
    BucketId, Lsn, NodeTime, Offset, Record, ShardNo, StreamId, StreamName, WallTime,
};
use headwater_core::state::{Bucket, ClockStep, State, wall_at};
use headwater_core::stream::read::StreamMetadata;
use headwater_storage::{Blobs, Error, Reader};

use super::Engine;

/// See [`Engine::observe_log`].
pub(super) type LogObserver = Box<dyn Fn(Lsn, &[Logged]) + Send + Sync>;

/// The current state of a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketNow {
    /// The number of streams, including deleted ones that forks still need.
    pub streams: u64,
    /// The names of the streams that are not deleted.
    pub listed: Vec<StreamName>,
}

/// The size of a bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketSize {
    /// Its id.
    pub id: BucketId,
    /// When it was created.
    pub created_at: NodeTime,
    /// The number of streams, including deleted ones that forks still need.
    pub streams: u64,
}

/// The size of the whole database.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Contents {
    /// The number of streams, including deleted ones that forks still need.
    pub streams: u64,
    /// The number of buckets, without the base name space.
    pub buckets: u64,
    /// The number of snapshot bodies. Forks share them.
    pub snapshots: u64,
}

impl Engine {
    /// Calls `observer` with each later group of entries when it is queued, under the locks of its
    /// shards. The simulator checks the entries of background work with it.
    pub fn observe_log(&self, observer: impl Fn(Lsn, &[Logged]) + Send + Sync + 'static) {
        let _set_already = self.log_observer.set(Box::new(observer)).is_err();
    }

    /// Reads a shard under its lock.
    pub fn with_state<T>(&self, shard: ShardNo, read: impl FnOnce(&State) -> T) -> T {
        read(&self.shard(shard).lock().state)
    }

    /// Counts the contents, shard by shard.
    pub fn contents(&self) -> Contents {
        let mut contents = Contents::default();
        for shard in &self.shards {
            let (streams, buckets) = shard.lock().state.counts();
            contents.streams += streams as u64;
            contents.buckets += buckets as u64;
        }
        contents.snapshots = self.blob_uses.lock().len() as u64;
        contents
    }

    /// The size of each bucket, including the base name space, in no particular order.
    pub fn bucket_sizes(&self) -> Vec<BucketSize> {
        let size = |id: &BucketId, bucket: &Bucket| BucketSize {
            id: id.clone(),
            created_at: bucket.created_at,
            streams: bucket.streams(),
        };
        let mut sizes = Vec::new();
        for shard in &self.shards {
            let shard = shard.lock();
            sizes.extend(shard.state.buckets_after("").map(|(id, bucket)| size(id, bucket)));
        }
        let base = BucketId::base();
        let shard = self.shard(base.shard()).lock();
        sizes.extend(shard.state.bucket(&base).ok().map(|bucket| size(&base, bucket)));
        sizes
    }

    /// The incarnation called `name`, even if it has expired, and whether it is soft-deleted.
    pub fn peek(&self, name: &StreamName) -> Option<(StreamId, bool)> {
        let shard = self.shard(name.shard()).lock();
        shard.state.find(name).map(|stream| (stream.id, stream.is_soft_deleted()))
    }

    /// The metadata of the stream called `name`, even if it is deleted or expired, and whether it
    /// is soft-deleted.
    pub fn facts_now(&self, name: &StreamName) -> Option<(StreamMetadata, bool)> {
        let shard = self.shard(name.shard()).lock();
        shard.state.find(name).map(|stream| (stream.metadata(), stream.is_soft_deleted()))
    }

    /// Whether a checkpoint is in progress.
    pub fn in_checkpoint(&self) -> bool {
        self.pending_checkpoint.lock().is_some()
    }

    /// The names of all streams of clients, including deleted ones that forks need, in order.
    pub fn names(&self) -> Vec<StreamName> {
        let mut names: Vec<_> = self
            .shards
            .iter()
            .flat_map(|shard| {
                let shard = shard.lock();
                shard.state.streams().map(|stream| stream.name.clone()).collect::<Vec<_>>()
            })
            .filter(|name| !name.is_internal())
            .collect();
        names.sort();
        names
    }

    /// The current state of a bucket, if it exists.
    pub fn bucket_now(&self, id: &BucketId) -> Option<BucketNow> {
        let shard = self.shard(id.shard()).lock();
        let bucket = shard.state.bucket(id).ok()?;
        let listed = bucket.page(id, "", "", usize::MAX - 1).names;
        Some(BucketNow { streams: (listed.len() + bucket.soft_deleted().len()) as u64, listed })
    }

    /// The current API keys.
    pub fn keys_now(&self) -> Vec<Key> {
        self.shard(KeyId::shard()).lock().state.keys().cloned().collect()
    }

    /// The current state of an API key, if it was not revoked.
    pub fn key_now(&self, id: KeyId) -> Option<Key> {
        self.shard(KeyId::shard()).lock().state.key(id).cloned()
    }

    /// The creation time of a bucket in wall clock time, if it exists.
    pub fn bucket_created_at(&self, id: &BucketId) -> Option<WallTime> {
        let created_at = self.shard(id.shard()).lock().state.bucket(id).ok()?.created_at;
        // New steps are read first, so that one that is logged meanwhile is not missed.
        let new = self.clock.new_steps();
        if new.first().is_some_and(|step| step.node <= created_at) {
            return Some(wall_at(&new, created_at));
        }
        Some(wall_at(self.shard(ClockStep::shard()).lock().state.clock_steps(), created_at))
    }

    /// The first shard whose state differs from that of the other engine.
    pub fn differs_from(&self, other: &Self) -> Option<ShardNo> {
        ShardNo::all().find(|no| self.shard(*no).lock().state != other.shard(*no).lock().state)
    }

    /// The durable position of the log, and the newest position that was assigned.
    pub fn positions(&self) -> (Lsn, Lsn) {
        (self.store.durable(), self.store.enqueued())
    }

    /// The position of the newest log entry that affects `name`. Lookups wait until it is durable.
    pub fn stream_touched(&self, name: &StreamName) -> Lsn {
        self.shard(name.shard()).lock().state.touched(name)
    }

    /// Like [`Engine::stream_touched`], for a bucket.
    pub fn bucket_touched(&self, id: &BucketId) -> Lsn {
        self.shard(id.shard()).lock().state.bucket_touched(id)
    }

    /// The snapshot bodies.
    pub fn blobs(&self) -> &Blobs {
        self.store.blobs()
    }

    /// A reader of a range of a stream. Both ends must be message boundaries.
    pub fn range(&self, metadata: &StreamMetadata, from: Offset, to: Offset) -> Reader {
        self.store.read(metadata.id, metadata.lineage.as_deref(), from, to)
    }

    /// The number of the message that starts at `offset`, if there is one.
    pub fn record_at(
        &self,
        metadata: &StreamMetadata,
        offset: Offset,
    ) -> Result<Option<Record>, Error> {
        let lineage = metadata.lineage.as_deref();
        self.store.boundary(metadata.id, lineage, offset, metadata.tail, metadata.next)
    }

    /// The offset at which message `record` starts.
    pub fn start_of(&self, metadata: &StreamMetadata, record: Record) -> Result<Offset, Error> {
        let lineage = metadata.lineage.as_deref();
        self.store.offset_of(metadata.id, lineage, record, metadata.tail, metadata.next)
    }
}
