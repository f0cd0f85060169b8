//! The state of one shard: the streams and the buckets whose names hash to it. One shard also has
//! the API keys, and one the steps of the wall clock. Only [`State::apply`] changes the state, so a
//! replayed shard equals the live one. The exceptions are fields that replay cannot restore. They
//! are marked *volatile*, and left out of images and comparisons.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use crate::access::KeyId;
use crate::ids::{BucketId, Lsn, NodeTime, ShardNo, StreamId, StreamName};
use crate::limits::BucketLimits;
use crate::refusal::Refusal;
use crate::retention_rule::RetentionRule;
use crate::values::{Placement, StoredUsage, Subscription, WebhookKey};

mod boundary;
mod clock;
mod image;
mod key_table;
mod memory;
mod names;
pub(crate) mod producers;
mod slab;
mod stream;
mod stream_memory;
mod streams;

pub use crate::values::{
    ClockStep, Deadline, Digest, Grace, Life, Now, Origin, ProducerStamp, Snapshot, Uptime,
    Volatile, wall_at,
};
pub(crate) use clock::step as step_clock;
pub use clock::{CLOCK_STEPS_MAX, CLOCK_TOLERANCE_MS};
pub use image::{PendingImage, VERSION as IMAGE_VERSION, VERSION_MAX as IMAGE_VERSION_MAX};
use key_table::KeyTable;
pub use names::{Listings, Names};
pub use producers::{DiscardedProducers, ProducerState};
pub use stream::Stream;
pub(crate) use stream::{Extra, Rare};
pub use stream_memory::StreamMemory;
use streams::Streams;

/// The state of one shard.
#[derive(Debug)]
pub struct State {
    pub(crate) shard: ShardNo,
    pub(crate) streams: Streams,
    pub(crate) buckets: BTreeMap<BucketId, Bucket>,
    /// The counter of the next [`StreamId`] of this shard.
    pub(crate) next_stream: u64,
    /// API keys. They exist only in the shard [`KeyId::shard`].
    pub(crate) keys: KeyTable,
    /// The keys that sign webhooks, oldest first, in the same shard.
    pub(crate) webhook_keys: Vec<WebhookKey>,
    /// The steps of the wall clock relative to node time. They exist only in the shard
    /// [`ClockStep::shard`].
    pub(crate) clock_steps: Vec<ClockStep>,
    /// What splits have stored. It is volatile except in the shard [`KeyId::shard`].
    pub(crate) placement: Option<Arc<Placement>>,
    /// Volatile: the newest entry that removed something. A "not found" answer waits until it is
    /// durable.
    pub(crate) removed_lsn: Lsn,
    /// Volatile: the newest entry that added, changed or removed a key.
    pub(crate) keys_lsn: Lsn,
}

/// The shards that a decision can use, locked together, in ascending order.
#[derive(Debug)]
pub struct View<'a>(pub &'a [(ShardNo, &'a State)]);

impl<'a> View<'a> {
    /// The state of `shard`, or [`Undecided::Widen`](crate::decision::Undecided::Widen) if it is
    /// not locked.
    pub fn shard(&self, shard: ShardNo) -> Result<&'a State, crate::decision::Undecided> {
        let found = self.0.binary_search_by_key(&shard, |(no, _)| *no).ok();
        found.map(|at| self.0[at].1).ok_or(crate::decision::Undecided::Widen(shard))
    }
}

/// A named group of streams.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Bucket {
    /// When it was created.
    pub created_at: NodeTime,
    /// The retention rule of new streams that request none.
    pub default_rule: RetentionRule,
    /// The part of its usage that does not follow from its streams.
    pub usage: StoredUsage,
    /// `None` if all limits have their defaults.
    pub(crate) limits: Option<Box<BucketLimits>>,
    /// Its subscriptions by id. They are deleted with the bucket.
    pub(crate) subscriptions: BTreeMap<String, Subscription>,
    /// Streams that listings show, ordered by name.
    pub(crate) listed: BTreeSet<StreamName>,
    /// Soft-deleted streams, which only forks need.
    pub(crate) soft_deleted: BTreeSet<StreamName>,
    /// Volatile: listed streams whose lifetime is over, until an entry ends them. They are not
    /// counted.
    pub(crate) expired: Volatile<BTreeSet<StreamName>>,
    /// Volatile: the newest entry that changed this bucket.
    pub(crate) touched: Volatile<Lsn>,
    /// Volatile: the newest entry that ended one of its streams.
    pub(crate) ended_lsn: Volatile<Lsn>,
    /// Volatile: the entry that created this bucket, unless it was loaded from an image.
    pub(crate) created_lsn: Volatile<Lsn>,
}

impl Bucket {
    /// The number of streams that prevent the deletion of this bucket.
    pub fn streams(&self) -> u64 {
        (self.soft_deleted.len() + self.listed.len() - self.expired.0.len()) as u64
    }

    /// The number of its subscriptions.
    pub fn subscription_count(&self) -> usize {
        self.subscriptions.len()
    }

    /// The streams that are soft-deleted and needed only by forks.
    pub fn soft_deleted(&self) -> &BTreeSet<StreamName> {
        &self.soft_deleted
    }

    /// The entry that created this bucket. Zero if the bucket was loaded from an image.
    pub fn created_lsn(&self) -> Lsn {
        self.created_lsn.0
    }

    /// The newest entry that ended one of its streams. Zero if that was before its image.
    pub fn ended_lsn(&self) -> Lsn {
        self.ended_lsn.0
    }

    /// The newest entry that changed this bucket.
    pub fn touched(&self) -> Lsn {
        self.touched.0
    }
}

impl State {
    /// An empty shard, without streams. Its only bucket is the base namespace, if that belongs to
    /// it.
    pub fn new(shard: ShardNo) -> Self {
        let mut buckets = BTreeMap::new();
        // The base namespace always exists. No request creates it.
        if BucketId::base().shard() == shard {
            buckets.insert(BucketId::base(), Bucket::default());
        }
        Self {
            shard,
            streams: Streams::new(),
            buckets,
            next_stream: 0,
            keys: KeyTable::default(),
            webhook_keys: Vec::new(),
            clock_steps: Vec::new(),
            placement: None,
            removed_lsn: Lsn::ZERO,
            keys_lsn: Lsn::ZERO,
        }
    }

    /// The number of this shard.
    pub fn shard(&self) -> ShardNo {
        self.shard
    }

    /// The counter of the next incarnation. All existing ones have lower counters.
    pub fn next_counter(&self) -> u64 {
        self.next_stream
    }

    /// The stream with this name, soft-deleted and expired ones included.
    pub fn find(&self, name: &StreamName) -> Option<&Stream> {
        self.streams.named(name)
    }

    /// The incarnation with this id.
    pub fn stream(&self, id: StreamId) -> Option<&Stream> {
        self.streams.get(id)
    }

    /// All incarnations of this shard, ordered by id. They are sorted on each call, so the order is
    /// deterministic.
    pub fn streams(&self) -> impl ExactSizeIterator<Item = &Stream> {
        let mut streams: Vec<_> = self.streams.iter().collect();
        streams.sort_unstable_by_key(|stream| stream.id);
        streams.into_iter()
    }

    /// The stream with this name, if clients may use it. See [`Stream::check_live`].
    #[inline]
    pub fn live(&self, name: &StreamName, now: Now) -> Result<&Stream, Refusal> {
        let stream = self.find(name).ok_or(Refusal::StreamNotFound)?;
        stream.check_live(now).map(|()| stream)
    }

    /// The bucket with this id.
    pub fn bucket(&self, id: &BucketId) -> Result<&Bucket, Refusal> {
        self.buckets.get(id).ok_or(Refusal::BucketNotFound)
    }

    /// All buckets of this shard in order, from `after` (exclusive) on, without the base namespace.
    pub fn buckets_after(&self, after: &str) -> impl Iterator<Item = (&BucketId, &Bucket)> {
        self.buckets.range::<str, _>((Bound::Excluded(after), Bound::Unbounded))
    }

    /// Those of [`Self::buckets_after`] whose ids start with `prefix`.
    pub fn buckets_with(
        &self,
        prefix: &str,
        after: &str,
    ) -> impl Iterator<Item = (&BucketId, &Bucket)> {
        let start = if prefix > after { Bound::Included(prefix) } else { Bound::Excluded(after) };
        let rest = self.buckets.range::<str, _>((start, Bound::Unbounded));
        rest.take_while(move |(id, _)| id.as_str().starts_with(prefix))
    }

    /// The streams that the current wakes of this shard's subscriptions name.
    pub fn announced_streams(&self) -> impl Iterator<Item = StreamId> {
        let subscriptions = self.buckets.values().flat_map(|bucket| bucket.subscriptions.values());
        let tails = subscriptions.flat_map(|subscription| {
            subscription.announced.iter().chain(subscription.leases.all().map(|it| &it.tail))
        });
        tails.map(|tail| tail.stream)
    }

    /// The number of incarnations in this shard, without the audit log.
    pub fn stream_count(&self) -> usize {
        self.streams.len() - self.audit_stream_count()
    }

    /// The number of buckets in this shard, without the base namespace.
    pub fn bucket_count(&self) -> usize {
        self.buckets.len() - usize::from(self.buckets.contains_key(""))
    }

    /// The newest entry that changed the stream `name`, or may have removed it.
    pub fn touched(&self, name: &StreamName) -> Lsn {
        self.find(name).map_or(self.removed_lsn, Stream::touched)
    }

    /// The same for a bucket.
    pub fn bucket_touched(&self, id: &BucketId) -> Lsn {
        self.buckets.get(id).map_or(self.removed_lsn, Bucket::touched)
    }
}

/// Compares the contents without the volatile fields: the part that replay must restore.
impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        self.eq_except_clock_steps(other) && self.clock_steps == other.clock_steps
    }
}

impl State {
    /// Whether `later` equals this state, apart from a further clock step that it ends with.
    pub fn eq_before_clock_step(&self, later: &Self) -> bool {
        let mut stepped = Self { clock_steps: self.clock_steps.clone(), ..Self::new(self.shard) };
        if let Some(step) = later.clock_steps.last() {
            stepped.apply_clock_stepped(*step);
        }
        self.eq_except_clock_steps(later) && stepped.clock_steps == later.clock_steps
    }

    /// Whether both states are equal, apart from the steps of the clock.
    pub fn eq_except_clock_steps(&self, other: &Self) -> bool {
        self.shard == other.shard
            && self.next_stream == other.next_stream
            && self.streams == other.streams
            && self.buckets == other.buckets
            && self.keys == other.keys
            && self.webhook_keys == other.webhook_keys
            && self.stored_placement() == other.stored_placement()
    }

    fn stored_placement(&self) -> Option<&Placement> {
        self.placement.as_deref().filter(|_| self.shard == KeyId::shard())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{Key, KeyHash, Scopes};
    use crate::content::ContentType;
    use crate::ids::WallTime;

    /// Recovery is checked with `==`, so a difference in any field must count.
    #[test]
    fn shards_that_differ_in_one_part_are_not_equal() {
        let bucket = BucketId::parse("demo").unwrap();
        let id = StreamId::new(ShardNo(7), 0);
        let name = StreamName::in_bucket(&bucket, "a").unwrap();
        let stream = Stream::new(id, name, ContentType::default(), NodeTime(0));
        let key = Key {
            id: KeyId(1),
            hash: KeyHash([7; 32]),
            label: String::new(),
            scopes: Scopes::parse("demo:read").unwrap(),
            deleted_buckets: Vec::new(),
            created_at: NodeTime(0),
            expires_at: None,
        };
        let step = ClockStep { node: NodeTime(1), wall: WallTime(2), uptime: None };
        let webhook_key =
            WebhookKey { seed: crate::values::Secret([7; 32]), created_at: NodeTime(0) };
        let changes: [&dyn Fn(&mut State); 7] = [
            &|state| state.shard = ShardNo(8),
            &|state| state.next_stream = 1,
            &|state| state.streams.insert(stream.clone()),
            &|state| drop(state.buckets.insert(bucket.clone(), Bucket::default())),
            &|state| state.keys.insert(key.clone()),
            &|state| state.clock_steps.push(step),
            &|state| state.webhook_keys.push(webhook_key),
        ];
        for (number, change) in changes.iter().enumerate() {
            let (mut one, mut other) = (State::new(ShardNo(7)), State::new(ShardNo(7)));
            change(&mut one);
            assert_ne!(one, other, "part {number}");
            change(&mut other);
            assert_eq!(one, other, "part {number}");
        }
    }

    #[test]
    fn a_shard_counts_its_streams_and_buckets_without_the_base_bucket() {
        let base = BucketId::base();
        let mut state = State::new(base.shard());
        assert_eq!((state.stream_count(), state.bucket_count()), (0, 0));
        let name = StreamName::on_base("/a").unwrap();
        for counter in 0..3 {
            let id = StreamId::new(base.shard(), counter);
            let stream = Stream::new(id, name.clone(), ContentType::default(), NodeTime(0));
            state.streams.insert(stream);
        }
        state.buckets.insert(BucketId::parse("demo").unwrap(), Bucket::default());
        assert_eq!((state.stream_count(), state.bucket_count()), (3, 1));
    }
}
