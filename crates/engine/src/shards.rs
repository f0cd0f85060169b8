//! All shards behind their locks. Several of them are locked in ascending order.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use headwater_core::access::KeyId;
use headwater_core::command::{Command, View};
use headwater_core::ids::{
    BucketId, Lsn, Masks, Offset, ShardNo, StreamId, StreamName, SubscriptionName,
};
use headwater_core::needed;
use headwater_core::refusal::Refusal;
use headwater_core::state::{Now, State, Stream};
use headwater_core::values::{LeaseName, Placement, Subscription, Tail};
use headwater_storage::NeededData;
use parking_lot::{Mutex, MutexGuard, RwLock};
use smallvec::{SmallVec, smallvec};

use super::shard::Shard;

/// The state of all streams. It is ahead of the log, so what is read here may not be durable.
pub(super) struct Shards {
    all: Box<[Mutex<Shard>]>,
    /// The earliest expiry timers in node time and in wall clock time. They may be too early, never
    /// too late.
    next_expiry: [AtomicU64; 2],
    /// The placement that each shard has, from the first split on. Locked after any shard.
    placement: OnceLock<RwLock<Arc<Placement>>>,
}

/// The needed shards, in ascending order. Most commands need one.
pub(super) type Needed = SmallVec<[ShardNo; 4]>;

/// Shards locked in ascending order.
pub(super) struct Locked<'a>(SmallVec<[(ShardNo, MutexGuard<'a, Shard>); 1]>);

impl Locked<'_> {
    pub(super) fn view<T>(&self, read: impl FnOnce(&View<'_>) -> T) -> T {
        if let [(no, shard)] = &*self.0 {
            return read(&View(&[(*no, &shard.state)]));
        }
        let states: Vec<(ShardNo, &State)> =
            self.0.iter().map(|(no, shard)| (*no, &shard.state)).collect();
        read(&View(&states))
    }

    #[inline]
    pub(super) fn shard(&mut self, no: ShardNo) -> &mut Shard {
        let at = self.position(no).expect("a decision writes only to locked shards");
        &mut self.0[at].1
    }

    fn position(&self, no: ShardNo) -> Option<usize> {
        match &*self.0 {
            [(held, _)] => (*held == no).then_some(0),
            all => all.binary_search_by_key(&no, |(held, _)| *held).ok(),
        }
    }

    pub(super) fn touched(&self, command: &Command) -> Lsn {
        self.view(|view| command.touched(view))
    }

    /// The refusal of a write whose lease has ended. The lease's bucket must be locked, and the
    /// refusal depends on the whole log.
    #[inline]
    pub(super) fn refuse_ended(&self, lease: Option<&LeaseName>) -> Option<Refusal> {
        let lease = lease?;
        let state = self.get(lease.pool.bucket().shard());
        state.map_or(Err(Refusal::LeaseEnded), |state| state.check_lease(lease)).err()
    }

    pub(super) fn get(&self, no: ShardNo) -> Option<&State> {
        self.position(no).map(|at| &self.0[at].1.state)
    }
}

pub(super) fn add(needed: &mut Needed, shard: ShardNo) {
    if let Err(at) = needed.binary_search(&shard) {
        needed.insert(at, shard);
    }
}

/// Adds the shard that [`Locked::refuse_ended`] needs.
#[inline]
pub(super) fn add_for_lease(needed: &mut Needed, lease: Option<&LeaseName>) {
    if let Some(lease) = lease {
        add(needed, lease.pool.bucket().shard());
    }
}

impl Shards {
    pub(super) fn new(shards: Vec<Shard>) -> Self {
        let (next_expiry, placement) = Default::default();
        let all = shards.into_iter().map(Mutex::new).collect();
        let shards = Self { all, next_expiry, placement };
        shards.share_placement(&mut shards.lock_all());
        shards
    }

    pub(super) fn lock_all(&self) -> Locked<'_> {
        Locked(ShardNo::all().map(|no| (no, self.get(no))).collect())
    }

    /// Gives all shards the placement that the shard of the keys stores.
    pub(super) fn share_placement(&self, all: &mut Locked<'_>) {
        let Some(placement) = all.shard(KeyId::shard()).state.placement().cloned() else { return };
        all.0.iter_mut().for_each(|(_, shard)| shard.state.share_placement(&placement));
        let shared = self.placement.get_or_init(|| RwLock::new(Arc::clone(&placement)));
        *shared.write() = placement;
    }

    /// `None` before the first split.
    #[inline]
    pub(super) fn placement(&self) -> Option<Arc<Placement>> {
        self.placement.get().map(|placement| Arc::clone(&placement.read()))
    }

    /// Refuses a request for a bucket that this cluster does not serve. It locks no shard.
    #[inline]
    pub(super) fn check_bucket<'a>(
        &self,
        bucket: impl FnOnce() -> Option<&'a str>,
    ) -> Result<(), Refusal> {
        let Some(placement) = self.placement.get() else { return Ok(()) };
        bucket().map_or(Ok(()), |bucket| placement.read().check_bucket(bucket))
    }

    pub(super) fn all(&self) -> &[Mutex<Shard>] {
        &self.all
    }

    /// Locks one shard.
    pub(super) fn get(&self, no: ShardNo) -> MutexGuard<'_, Shard> {
        self.all[no.index()].lock()
    }

    #[inline]
    pub(super) fn lock(&self, needed: &[ShardNo]) -> Locked<'_> {
        Locked(needed.iter().map(|no| (*no, self.get(*no))).collect())
    }

    /// Locks the shards of a stream and of its bucket.
    pub(super) fn lock_both(&self, name: &StreamName) -> Locked<'_> {
        let mut needed: Needed = smallvec![name.shard()];
        if needed[0] != name.bucket().shard() {
            add(&mut needed, name.bucket().shard());
        }
        self.lock(&needed)
    }

    /// Reads a subscription under the lock of its shard. It may not be durable.
    pub(super) fn with_subscription<T>(
        &self,
        name: &SubscriptionName,
        read: impl FnOnce(&Subscription) -> T,
    ) -> Result<T, Refusal> {
        self.get(name.bucket().shard()).state.subscription(name).map(read)
    }

    /// Reads a stream under the lock of its shard. `None` if it has ended.
    pub(super) fn with_stream<T>(
        &self,
        id: StreamId,
        read: impl FnOnce(&Stream) -> T,
    ) -> Option<T> {
        let shard = self.get(id.shard());
        shard.state.stream(id).filter(|stream| !stream.is_soft_deleted()).map(read)
    }

    /// The retention boundary of a stream. It is beyond all offsets if the stream has ended.
    pub(super) fn readable_from(&self, id: StreamId) -> Offset {
        self.with_stream(id, Stream::retained).unwrap_or(Offset(u64::MAX))
    }

    pub(super) fn tail_of(&self, id: StreamId) -> Option<Tail> {
        self.get(id.shard()).state.stream(id)?.current_tail()
    }

    pub(super) fn tail_named(&self, name: &StreamName) -> Option<Tail> {
        self.get(name.shard()).state.find(name)?.current_tail()
    }

    /// The position of the newest log entry that affects a bucket.
    pub(super) fn bucket_touched(&self, id: &BucketId) -> Lsn {
        self.get(id.shard()).state.bucket_touched(id)
    }

    /// The number of streams, including deleted ones that forks still need.
    pub(super) fn stream_count(&self) -> u64 {
        self.all.iter().map(|shard| shard.lock().state.stream_count() as u64).sum()
    }

    /// What clients can still read of the `bytes` that `owner` has stored.
    pub(super) fn needed(&self, owner: StreamId, bytes: Range<Offset>) -> NeededData {
        let (start, mut search, mut older) =
            (bytes.start, needed::Search::new(owner, bytes), false);
        let mut masks = Masks::default();
        while let Some((id, range)) = search.next_stream() {
            if let Some(stream) = self.get(id.shard()).state.stream(id) {
                if id == owner {
                    (older, masks) = (stream.needs(Offset::ZERO, start), stream.masks());
                }
                search.visit(stream, range);
            }
        }
        NeededData { ranges: search.finish(), older, masks }
    }

    /// Sets the expiry timer of a stream.
    pub(super) fn schedule_expiry(&self, shard: &mut Shard, id: StreamId, now: Now) {
        if shard.schedule_expiry(id, now) {
            self.note_timers(shard);
        }
    }

    /// Lowers the earliest times to those of the shard's timers.
    pub(super) fn note_timers(&self, shard: &Shard) {
        let node = shard.node_timers.next().map(|at| at.0);
        let wall = shard.wall_timers.next().map(|at| at.0);
        for (next, at) in self.next_expiry.iter().zip([node, wall]) {
            if let Some(at) = at {
                next.fetch_min(at, Ordering::AcqRel);
            }
        }
    }

    /// Whether an expiry timer may be due. If so, the caller must note the timers of each shard.
    pub(super) fn take_due_expiry(&self, now: Now) -> bool {
        let [node, wall] = self.next_expiry.each_ref().map(|next| next.load(Ordering::Acquire));
        let is_due = node <= now.node.0 || wall <= now.wall.0;
        if is_due {
            self.next_expiry.iter().for_each(|next| next.store(u64::MAX, Ordering::Release));
        }
        is_due
    }

    /// For a caller that has not looked at all shards after [`Self::take_due_expiry`].
    pub(super) fn keep_expiry_due(&self) {
        self.next_expiry[0].store(0, Ordering::Release);
    }
}
