//! Drives pools (`protocol.md` §25.9): queues their pending streams, gives them to claims, and ends
//! their leases. Deadlines are only in memory, so each start gives all leases their whole time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use headwater_core::ids::{NodeTime, Offset, StreamId, StreamName, SubscriptionName};
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::subscription::{Ack, Position, TurnFailure, Verb, stall_delay_ms};
use headwater_core::values::{LeaseName, StreamLease, Subscription, WakeId};

use super::links::{Acknowledged, Wake};
use super::pool_lag::Lags;
use super::pool_queue::{Claims, Place, PoolQueue};
use super::pool_stalls::{LastStall, Stalls};
use super::{SubscriptionNo, Subscriptions, Tracked, Tracker};
use crate::timers::Timers;
use crate::{DurableResult, EngineError, Usage};

/// The most leases that one entry ends at their deadlines.
const EXPIRIES_A_STEP: usize = 256;

/// The `last_error` of a stream after an expiry.
const EXPIRY_ERROR: &str = "its last lease has expired";

/// How a lease has ended.
#[derive(Clone, Copy)]
pub(super) enum LeaseEnd<'a> {
    /// A release or a seek has ended it, which is never a stall.
    Released,
    /// The worker has sent `done`. That is a stall if the cursor has not moved.
    Done,
    /// The worker has sent `done` with a failure. That is a stall even after progress.
    Failed(&'a TurnFailure),
    /// Its deadline has passed. That is a stall even after progress.
    Expired,
}

/// The derived state of a pool.
pub(super) struct Pool {
    pub(super) queue: PoolQueue,
    pub(super) stalls: Stalls,
    pub(super) lags: Lags,
    /// The end of each lease, by its generation.
    pub(super) deadlines: Timers<u64, NodeTime>,
}

/// The wake of one stream as its worker gets it.
#[derive(Debug, Clone)]
pub struct PoolWake {
    /// The wake, which has one link.
    pub wake: Wake,
    /// The name of its lease, for `Stream-Lease`.
    pub lease: LeaseName,
    /// 1 plus the stalls since the cursor has moved.
    pub attempt: u64,
}

/// A claim that may wait. The ready streams of a pool are divided among all of them.
pub struct WaitingClaim {
    no: SubscriptionNo,
    claims: Arc<Claims>,
    /// The number of waiting claims of all pools.
    total: Arc<AtomicUsize>,
}

impl WaitingClaim {
    /// Resolves when the claim should try again.
    pub async fn turn(&self) {
        self.claims.turn.notified().await;
    }
}

impl Drop for WaitingClaim {
    fn drop(&mut self) {
        self.claims.count.fetch_sub(1, Ordering::Relaxed);
        self.total.fetch_sub(1, Ordering::Relaxed);
        self.claims.turn.notify_one();
    }
}

impl Pool {
    /// `None` for another type of subscription.
    pub(super) fn of(stored: &Subscription, usage: &Arc<Usage>, now: NodeTime) -> Option<Self> {
        stored.definition.config.is_pool().then(|| {
            let mut deadlines = Timers::default();
            for lease in stored.leases.all() {
                deadlines.set(lease.generation, now.plus(lease.ttl_ms));
            }
            Self {
                queue: PoolQueue::new(Arc::clone(usage)),
                stalls: Stalls::new(Arc::clone(usage)),
                lags: Lags::new(Arc::clone(usage)),
                deadlines,
            }
        })
    }

    /// Forgets the stalls of a stream whose cursor has moved, and ends its delay.
    pub(super) fn forget_stalls(&mut self, id: StreamId) {
        if self.stalls.forget(id) {
            self.queue.end_delay(id);
        }
    }

    /// Forgets a stream that is no longer pending.
    pub(super) fn forget(&mut self, id: StreamId) {
        self.queue.remove(id);
        self.stalls.forget(id);
        self.lags.forget(id);
    }

    /// Since when the first stream has been waiting for a lease, or lagging.
    pub(super) fn pending_since(&self) -> Option<NodeTime> {
        self.queue.waiting_since().into_iter().chain(self.lags.since()).min()
    }
}

impl Subscriptions {
    /// Adds a claim to those that wait for the streams of a pool. A refusal may not be durable.
    pub fn begin_claim(&self, name: &SubscriptionName) -> Result<WaitingClaim, Refusal> {
        let mut tracker = self.tracker.lock();
        let no = tracker.number(name).ok_or(SubscriptionRefusal::NotFound)?;
        let pool = tracker.pool(no).ok_or(SubscriptionRefusal::NotFound)?;
        pool.queue.claims.count.fetch_add(1, Ordering::Relaxed);
        self.waiting_claims.fetch_add(1, Ordering::Relaxed);
        let (claims, total) = (Arc::clone(&pool.queue.claims), Arc::clone(&self.waiting_claims));
        Ok(WaitingClaim { no, claims, total })
    }

    /// Leases the share of a claim to a worker. `None` if the claim has to wait.
    pub fn claim_streams(
        &self,
        claim: &WaitingClaim,
        worker: &str,
        limit: usize,
    ) -> Result<Option<DurableResult<Vec<PoolWake>>>, EngineError> {
        let claimed = self.tracker.lock().claim_streams(claim.no, worker, limit)?;
        let has_to_wait = claimed.as_ref().is_ok_and(Vec::is_empty);
        Ok((!has_to_wait).then(|| self.log.after_whole_log(claimed)))
    }

    /// Applies the acks of distinct wakes, and returns the result of each. The positions come from
    /// [`Self::prepare_ack`]. Even after an error, all leases are extended.
    pub fn acknowledge_leases(
        &self,
        name: &SubscriptionName,
        acks: &[Ack<Position>],
    ) -> Result<DurableResult<Vec<Result<Acknowledged, Refusal>>>, EngineError> {
        let results = self.tracker.lock().apply_acks(name, acks, LeaseEnd::Done)?;
        Ok(self.log.after_whole_log(results))
    }

    /// Like [`Self::acknowledge_leases`], for acks that are `done` and have no offsets. These count
    /// as no stalls.
    pub fn release_leases(
        &self,
        name: &SubscriptionName,
        releases: &[Ack<Position>],
    ) -> Result<DurableResult<Vec<Result<Acknowledged, Refusal>>>, EngineError> {
        let results = self.tracker.lock().apply_acks(name, releases, LeaseEnd::Released)?;
        Ok(self.log.after_whole_log(results))
    }

    /// Forgets the errors that workers have reported, since they can quote messages that are being
    /// erased.
    pub(crate) fn forget_errors(&self) {
        for pool in self.tracker.lock().tracked.values_mut().filter_map(|it| it.pool.as_mut()) {
            pool.stalls.forget_errors();
        }
    }
}

/// An ack that the pool accepts.
struct AcceptedAck {
    lease: StreamLease,
    moves_cursor: bool,
    skipped: Vec<StreamName>,
}

impl AcceptedAck {
    fn of(ack: &Ack<Position>, pool: &Subscription) -> Result<Self, Refusal> {
        let moves_cursor = pool.check_pool_ack(ack)?.is_some();
        let lease = pool.lease_of(&ack.fence)?;
        let skipped = pool.skipped_in(lease, &ack.offsets).map(|it| it.name.clone()).collect();
        Ok(Self { lease: lease.clone(), moves_cursor, skipped })
    }
}

impl Tracker {
    pub(super) fn pool(&mut self, no: SubscriptionNo) -> Option<&mut Pool> {
        self.tracked.get_mut(&no)?.pool.as_deref_mut()
    }

    fn with_stored<T>(
        &self,
        no: SubscriptionNo,
        read: impl FnOnce(&Subscription) -> T,
    ) -> Option<T> {
        self.shards.with_subscription(&self.tracked.get(&no)?.name, read).ok()
    }

    /// Queues a stream that has become pending, unless it has to wait for the lease of its name.
    pub(super) fn queue_new(
        &mut self,
        no: SubscriptionNo,
        name: &StreamName,
        place: Place,
    ) -> Option<()> {
        if self.with_stored(no, |pool| pool.leases.of(name).is_none())? {
            self.pool(no)?.queue.add(place, None);
        }
        Some(())
    }

    fn claim_streams(
        &mut self,
        no: SubscriptionNo,
        worker: &str,
        limit: usize,
    ) -> Result<Result<Vec<PoolWake>, Refusal>, EngineError> {
        let found = self.tracked.get(&no).and_then(|it| Some((it, it.pool.as_ref()?)));
        let Some((tracked, pool)) = found else {
            return Ok(Err(SubscriptionRefusal::NotFound.into()));
        };
        if tracked.is_paused || self.clock.now().is_paused {
            return Ok(Ok(Vec::new()));
        }
        let (name, share) = (tracked.name.clone(), pool.queue.share(limit));
        let mut streams = Vec::with_capacity(share.len());
        for id in &share {
            match self.shards.tail_of(*id) {
                Some(tail) => streams.push((WakeId(self.random()), tail)),
                None => self.check(no, *id),
            }
        }
        let names: Vec<_> = streams.iter().map(|(id, tail)| (*id, tail.name.clone())).collect();
        if !streams.is_empty()
            && let Err(refusal) =
                self.submit(&name, Verb::BeginLeases(worker.into(), streams), None)?
        {
            return Ok(Err(refusal));
        }
        let wakes = names.iter().filter_map(|(id, stream)| self.note_lease(no, stream, *id));
        let wakes = wakes.collect();
        if !share.is_empty() {
            self.advance(no);
        }
        Ok(Ok(wakes))
    }

    /// Begins the time of the new lease with this id, and returns its wake.
    fn note_lease(
        &mut self,
        no: SubscriptionNo,
        stream: &StreamName,
        id: WakeId,
    ) -> Option<PoolWake> {
        let (lease, link, definition) = self.with_stored(no, |pool| {
            let lease = pool.leases.of(stream).filter(|lease| lease.id == id)?;
            Some((lease.clone(), pool.link_at(&lease.tail)?, Arc::clone(&pool.definition)))
        })??;
        let link = self.shards.with_retention(link);
        if link.discarded().is_some() {
            // The ack can arrive before the change of the trim, which would count nothing then.
            self.check(no, lease.tail.stream);
        }
        self.counts.leases += 1;
        let name = self.tracked.get(&no)?.name.clone();
        let pool = self.pool(no)?;
        pool.queue.remove(lease.tail.stream);
        pool.deadlines.set(lease.generation, lease.since.plus(lease.ttl_ms));
        Some(PoolWake {
            attempt: pool.stalls.attempt(lease.tail.stream),
            lease: LeaseName { pool: name.clone(), generation: lease.generation, id },
            wake: Wake { name, definition, fence: lease.fence(), links: vec![link] },
        })
    }

    /// `end` is how the leases end whose acks are `done` and report no failure.
    fn apply_acks(
        &mut self,
        name: &SubscriptionName,
        acks: &[Ack<Position>],
        end: LeaseEnd<'_>,
    ) -> Result<Result<Vec<Result<Acknowledged, Refusal>>, Refusal>, EngineError> {
        let check = |pool: &Subscription| acks.iter().map(|it| AcceptedAck::of(it, pool)).collect();
        let found = self.number(name).and_then(|no| Some((no, self.with_stored(no, check)?)));
        let Some((no, checked)): Option<(_, Vec<_>)> = found else {
            return Ok(Err(SubscriptionRefusal::NotFound.into()));
        };
        let now = self.clock.now().node;
        if let Some(pool) = self.pool(no) {
            for AcceptedAck { lease, .. } in checked.iter().flatten() {
                pool.deadlines.set(lease.generation, now.plus(lease.ttl_ms));
            }
        }
        let accepted = acks.iter().zip(&checked).filter(|(_, checked)| checked.is_ok());
        let verb = Verb::AckLeases(accepted.map(|(ack, _)| ack.clone()).collect());
        if let Err(refusal) = self.submit(name, verb, None)? {
            return Ok(Err(refusal));
        }
        let results = acks.iter().zip(checked).map(|(ack, checked)| {
            let AcceptedAck { lease, moves_cursor, skipped } = checked?;
            if moves_cursor {
                self.acknowledged(no, &[lease.tail.stream]);
            }
            let end = ack.failure.as_ref().map_or(end, LeaseEnd::Failed);
            let next_wake = ack.done && self.note_lease_end(no, &lease, end).is_some();
            Ok(Acknowledged { next_wake, skipped })
        });
        let results = results.collect();
        self.advance(no);
        Ok(Ok(results))
    }

    /// Follows the end of a lease in the log. If the stream that has its name now is pending, that
    /// goes last in the queue, and is returned.
    pub(super) fn note_lease_end(
        &mut self,
        no: SubscriptionNo,
        lease: &StreamLease,
        end: LeaseEnd<'_>,
    ) -> Option<StreamId> {
        self.pool(no)?.deadlines.cancel(lease.generation);
        let stream = self.shards.tail_named(&lease.tail.name)?.stream;
        self.check(no, stream);
        if !self.tracked.get(&no)?.pending.contains(stream) {
            return None;
        }
        let (since, mut until) = (self.clock.now().node, None);
        if stream == lease.tail.stream {
            let cursor = self.with_stored(no, |pool| pool.cursors.get(&stream).copied())?;
            self.note_lag(no, lease, cursor.unwrap_or_default(), since);
            let has_moved = cursor != lease.acked;
            until = self.note_stall(no, lease, end, has_moved).map(|ms| since.plus(ms));
        }
        let place = Place { since, lsn: self.log.store.enqueued(), stream };
        self.pool(no)?.queue.add(place, until);
        Some(stream)
    }

    /// Records whether a turn that has left its stream pending has reached the tail of its wake.
    fn note_lag(
        &mut self,
        no: SubscriptionNo,
        lease: &StreamLease,
        cursor: Offset,
        now: NodeTime,
    ) -> Option<()> {
        let Tracked { pending, pool, .. } = self.tracked.get_mut(&no)?;
        let (lags, since) = (&mut pool.as_mut()?.lags, pending.since_mut(lease.tail.stream)?);
        if cursor < lease.tail.offset {
            lags.note(lease, cursor, *since);
        } else {
            lags.forget(lease.tail.stream);
            *since = now;
        }
        Some(())
    }

    /// Counts the end of a lease if it is a stall. Returns the delay of its stream in milliseconds,
    /// if it gets one.
    fn note_stall(
        &mut self,
        no: SubscriptionNo,
        lease: &StreamLease,
        end: LeaseEnd<'_>,
        has_moved: bool,
    ) -> Option<u64> {
        let (error, asked_ms) = match end {
            LeaseEnd::Failed(failure) => (failure.error.clone(), failure.retry_after_ms),
            LeaseEnd::Expired => (Some(EXPIRY_ERROR.into()), None),
            LeaseEnd::Done if !has_moved => (None, None),
            LeaseEnd::Done | LeaseEnd::Released => return None,
        };
        self.counts.stalls += 1;
        let last = LastStall { worker: Arc::clone(&lease.holder), error };
        let stalls = self.pool(no)?.stalls.note(lease.tail.stream, &lease.tail.name, last);
        stall_delay_ms(stalls, self.random()).max(asked_ms)
    }

    /// Ends the leases and delays that are over, and sets the timer for the next ones.
    pub(super) fn advance_pool(&mut self, no: SubscriptionNo) -> Option<()> {
        let now = self.clock.now().node;
        let due = self.pool(no)?.deadlines.iter().take_while(|(at, _)| *at <= now);
        let expired: Vec<_> = due.take(EXPIRIES_A_STEP).map(|(_, generation)| generation).collect();
        self.pool(no)?.queue.end_delays(now);
        if !expired.is_empty() {
            let leases: Vec<_> = self.with_stored(no, |pool| {
                expired.iter().filter_map(|it| pool.leases.get(*it)).cloned().collect()
            })?;
            self.submit_own(no, Verb::EndLeases(expired.clone()))?;
            for generation in expired {
                self.pool(no)?.deadlines.cancel(generation);
            }
            for lease in &leases {
                self.counts.expired_leases += 1;
                self.note_lease_end(no, lease, LeaseEnd::Expired);
            }
        }
        let Pool { queue, deadlines, .. } = self.pool(no)?;
        if queue.ready_count() > 0 {
            queue.claims.turn.notify_one();
        }
        let next = deadlines.next().into_iter().chain(queue.next_delay_end()).min();
        self.wait(no, next);
        Some(())
    }
}
