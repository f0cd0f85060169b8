//! Read access to the current state, for metrics, authentication, offline tools and tests. These
//! methods do not wait for durability, so their results must not be sent to clients.

use headwater_core::access::{Key, KeyId};
use headwater_core::ids::{
    BucketId, Incarnation, Lsn, NodeTime, Revision, ShardNo, StreamId, StreamName, WallTime,
};
use headwater_core::state::{Bucket, ClockStep, State, wall_at};
use headwater_core::stream::read::StreamMetadata;
use headwater_storage::Blobs;

use super::Engine;

/// The stream that has a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Peeked {
    /// Its incarnation.
    pub id: StreamId,
    /// Its revision.
    pub revision: Revision,
    /// Whether only its forks keep it.
    pub is_deleted: bool,
}

impl Peeked {
    /// The stream at its revision.
    pub fn incarnation(self) -> Incarnation {
        Incarnation { stream: self.id, revision: self.revision }
    }
}

/// The current state of a stream.
#[derive(Debug)]
pub struct StreamNow {
    /// As a read would get it.
    pub metadata: StreamMetadata,
    /// Whether only its forks keep it.
    pub is_deleted: bool,
}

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
    /// Reads a shard under its lock.
    pub fn with_state<T>(&self, shard: ShardNo, read: impl FnOnce(&State) -> T) -> T {
        read(&self.shards.get(shard).state)
    }

    /// Counts the contents, shard by shard.
    pub fn contents(&self) -> Contents {
        let mut contents = Contents::default();
        for shard in self.shards.all() {
            let state = &shard.lock().state;
            contents.streams += state.stream_count() as u64;
            contents.buckets += state.bucket_count() as u64;
        }
        contents.snapshots = self.blob_uses.count() as u64;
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
        for shard in self.shards.all() {
            let shard = shard.lock();
            let buckets = shard.state.buckets_after("");
            let own = buckets.filter(|(id, _)| !shard.state.is_foreign(id.as_str()));
            sizes.extend(own.map(|(id, bucket)| size(id, bucket)));
        }
        let base = BucketId::base();
        let shard = self.shards.get(base.shard());
        sizes.extend(shard.state.bucket(&base).ok().map(|bucket| size(&base, bucket)));
        sizes
    }

    /// The incarnation called `name`, even if it is soft-deleted or expired.
    pub fn peek(&self, name: &StreamName) -> Option<Peeked> {
        let shard = self.shards.get(name.shard());
        shard.state.find(name).map(|it| Peeked {
            id: it.id,
            revision: it.revision(),
            is_deleted: it.is_soft_deleted(),
        })
    }

    /// The metadata of the stream called `name`, even if it is soft-deleted or expired.
    pub fn stream_now(&self, name: &StreamName) -> Option<StreamNow> {
        let shard = self.shards.get(name.shard());
        let stream = shard.state.find(name)?;
        Some(StreamNow { metadata: stream.metadata(), is_deleted: stream.is_soft_deleted() })
    }

    /// The names of all streams of clients, including deleted ones that forks need, in order.
    pub fn names(&self) -> Vec<StreamName> {
        let mut names = Vec::new();
        for shard in self.shards.all() {
            let shard = shard.lock();
            let all = shard.state.streams_unsorted().map(|stream| &stream.name);
            names.extend(all.filter(|name| !name.is_internal()).cloned());
        }
        names.sort_unstable();
        names
    }

    /// The current state of a bucket, if it exists.
    pub fn bucket_now(&self, id: &BucketId) -> Option<BucketNow> {
        let shard = self.shards.get(id.shard());
        let bucket = shard.state.bucket(id).ok()?;
        let listed = bucket.page(id, "", "", usize::MAX - 1).names;
        Some(BucketNow { streams: (listed.len() + bucket.soft_deleted().len()) as u64, listed })
    }

    /// The current API keys.
    pub fn keys_now(&self) -> Vec<Key> {
        let keys = self.shards.get(KeyId::shard()).state.shared_keys();
        keys.iter().map(|key| Key::clone(key)).collect()
    }

    /// The current state of an API key, if it was not revoked.
    pub fn key_now(&self, id: KeyId) -> Option<Key> {
        self.shards.get(KeyId::shard()).state.key(id).cloned()
    }

    /// The creation time of a bucket in wall clock time, if it exists.
    pub fn bucket_created_at(&self, id: &BucketId) -> Option<WallTime> {
        let created_at = self.shards.get(id.shard()).state.bucket(id).ok()?.created_at;
        // New steps are read first, so that one that is logged meanwhile is not missed.
        let new = self.clock.new_steps();
        if new.first().is_some_and(|step| step.node <= created_at) {
            return Some(wall_at(&new, created_at));
        }
        Some(wall_at(self.shards.get(ClockStep::shard()).state.clock_steps(), created_at))
    }

    /// The first shard whose state differs from that of the other engine.
    pub fn differs_from(&self, other: &Self) -> Option<ShardNo> {
        ShardNo::all().find(|no| self.shards.get(*no).state != other.shards.get(*no).state)
    }

    /// The first shard whose state differs from that of `later` by more than the clock step that
    /// `later` has recorded last.
    pub fn differs_before_clock_step(&self, later: &Self) -> Option<ShardNo> {
        ShardNo::all().find(|no| {
            !self.shards.get(*no).state.eq_before_clock_step(&later.shards.get(*no).state)
        })
    }

    /// The position up to which the log is durable.
    pub fn durable_lsn(&self) -> Lsn {
        self.log.store.durable()
    }

    /// The newest position that was assigned.
    pub fn enqueued_lsn(&self) -> Lsn {
        self.log.store.enqueued()
    }

    /// The position of the newest log entry that affects `name`. Lookups wait until it is durable.
    pub fn stream_touched(&self, name: &StreamName) -> Lsn {
        self.shards.get(name.shard()).state.touched(name)
    }

    /// The snapshot bodies.
    pub fn blobs(&self) -> &Blobs {
        self.log.store.blobs()
    }
}
