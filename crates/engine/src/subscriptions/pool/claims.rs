//! Gives the ready streams of a pool to claims (`protocol.md` §25.9), and begins their leases.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use headwater_core::ids::{StreamId, SubscriptionName};
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::subscription::{Alarm, Offer, PoolClaim, Verb};
use headwater_core::values::{LeaseName, Tail, WakeId};

use super::queue::Claims;
use crate::subscriptions::links::Wake;
use crate::subscriptions::{SubscriptionNo, Subscriptions, Tracker};
use crate::{DurableResult, EngineError};

/// The wake of one stream as its worker gets it.
#[derive(Debug, Clone)]
pub struct PoolWake {
    /// The wake, which has one link.
    pub wake: Wake,
    /// The name of its lease, for `Stream-Lease`.
    pub lease: LeaseName,
    /// 1 plus the stalls since the stream has last made progress.
    pub attempt: u64,
    /// The alarm of its stream at the claim.
    pub alarm: Option<Alarm>,
    /// Whether that alarm is due, and the stream is closed at the tail of the wake.
    pub closed: bool,
}

/// A claim that may wait. The ready streams of a pool are divided among all of them.
pub struct WaitingClaim {
    no: SubscriptionNo,
    waiter: Waiter,
}

impl WaitingClaim {
    /// Resolves when the claim should try again.
    pub async fn turn(&self) {
        self.waiter.turn().await;
    }
}

/// Counts among some waiting claims until it is dropped.
pub(super) struct Waiter {
    claims: Arc<Claims>,
    /// The number of waiting claims of all pools.
    total: Arc<AtomicUsize>,
}

impl Waiter {
    pub(super) fn new(claims: Arc<Claims>, total: &Arc<AtomicUsize>) -> Self {
        claims.count.fetch_add(1, Ordering::Relaxed);
        total.fetch_add(1, Ordering::Relaxed);
        Self { claims, total: Arc::clone(total) }
    }

    pub(super) async fn turn(&self) {
        self.claims.turn.notified().await;
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.claims.count.fetch_sub(1, Ordering::Relaxed);
        self.total.fetch_sub(1, Ordering::Relaxed);
        self.claims.turn.notify_one();
    }
}

impl Subscriptions {
    /// Adds a claim to those that wait for the streams of a pool. A refusal may not be durable.
    pub fn begin_claim(&self, name: &SubscriptionName) -> Result<WaitingClaim, Refusal> {
        let mut tracker = self.tracker.lock();
        let no = tracker.number(name).ok_or(SubscriptionRefusal::NotFound)?;
        let pool = tracker.pool(no).ok_or(SubscriptionRefusal::NotFound)?;
        let waiter = Waiter::new(Arc::clone(&pool.queue.claims), &self.waiting_claims);
        Ok(WaitingClaim { no, waiter })
    }

    /// Leases the share of a claim to a worker. `None` if the claim has to wait.
    pub fn claim_streams(
        &self,
        waiting: &WaitingClaim,
        claim: &PoolClaim,
    ) -> Result<Option<DurableResult<Vec<PoolWake>>>, EngineError> {
        let claimed = self.tracker.lock().claim_streams(waiting.no, claim)?;
        let has_to_wait = claimed.as_ref().is_ok_and(Vec::is_empty);
        Ok((!has_to_wait).then(|| self.log.after_whole_log(claimed)))
    }
}

impl Tracker {
    fn claim_streams(
        &mut self,
        no: SubscriptionNo,
        claim: &PoolClaim,
    ) -> Result<Result<Vec<PoolWake>, Refusal>, EngineError> {
        self.ring_alarms(no);
        let found = self.tracked.get(&no).and_then(|it| Some((it, it.pool.as_ref()?)));
        let Some((tracked, pool)) = found else {
            return Ok(Err(SubscriptionRefusal::NotFound.into()));
        };
        let share = pool.queue.share(claim.limit, self.rotation.waiting_claims(tracked.name.id()));
        if share.is_empty() || self.is_paused(no) {
            return Ok(Ok(Vec::new()));
        }
        self.lease_streams(no, claim, &share)
    }

    /// Begins the leases of those ready streams that are still pending.
    pub(super) fn lease_streams(
        &mut self,
        no: SubscriptionNo,
        claim: &PoolClaim,
        share: &[StreamId],
    ) -> Result<Result<Vec<PoolWake>, Refusal>, EngineError> {
        let offer = self.offer(no, claim, share);
        if !offer.streams.is_empty()
            && let Some(name) = self.tracked.get(&no).map(|it| it.name.clone())
            && let Err(refusal) = self.submit(&name, Verb::BeginLeases(offer.clone()), None)?
        {
            return Ok(Err(refusal));
        }
        let wakes = self.note_leases(no, &offer);
        self.advance(no);
        Ok(Ok(wakes))
    }

    /// Whether the pool or the whole server is paused.
    pub(super) fn is_paused(&self, no: SubscriptionNo) -> bool {
        self.tracked.get(&no).is_some_and(|it| it.is_paused) || self.clock.now().is_paused
    }

    /// Offers those of the streams that still exist. The others leave the queue.
    pub(super) fn offer(
        &mut self,
        no: SubscriptionNo,
        claim: &PoolClaim,
        share: &[StreamId],
    ) -> Offer {
        let mut streams = Vec::with_capacity(share.len());
        for id in share {
            match self.shards.tail_of(*id) {
                Some(tail) => streams.push((WakeId(self.random.next()), tail)),
                None => self.check(no, *id),
            }
        }
        Offer { worker: Arc::clone(&claim.worker), streams }
    }

    /// Begins the time of the leases that an offer has led to, and returns their wakes.
    pub(super) fn note_leases(&mut self, no: SubscriptionNo, offer: &Offer) -> Vec<PoolWake> {
        let mut wakes = Vec::with_capacity(offer.streams.len());
        for (id, tail) in &offer.streams {
            match self.note_lease(no, tail, *id) {
                Some(wake) => wakes.push(wake),
                // If the clock was just set back, the stream has to leave the queue.
                None => self.check(no, tail.stream),
            }
        }
        wakes
    }

    fn note_lease(&mut self, no: SubscriptionNo, tail: &Tail, id: WakeId) -> Option<PoolWake> {
        let (fence, deadline, link, alarm, definition) = self.with_stored(no, |pool| {
            let lease = pool.leases.of(&tail.name).filter(|lease| lease.id == id)?;
            let deadline = lease.since.plus(lease.ttl_ms);
            let (link, alarm) = (pool.link_at(tail)?, pool.alarm_of(tail.stream));
            Some((lease.fence(), deadline, link, alarm, Arc::clone(&pool.definition)))
        })??;
        let alarm = alarm.map(|at| Alarm::new(at, self.clock.now().wall));
        let closed = alarm.is_some_and(|alarm| alarm.is_due)
            && self.shards.with_stream(tail.stream, |it| it.closed() && it.tail == tail.offset)
                == Some(true);
        let link = self.shards.with_state(link);
        if link.discarded().is_some() {
            // The ack can arrive before the change of the trim, which would count nothing then.
            self.check(no, tail.stream);
        }
        self.counts.leases += 1;
        let name = self.tracked.get(&no)?.name.clone();
        Some(PoolWake {
            attempt: self.pool(no)?.begin_lease(tail.stream, fence.generation, deadline),
            alarm,
            closed,
            lease: LeaseName { pool: name.clone(), generation: fence.generation, id },
            wake: Wake { name, definition, fence, links: vec![link] },
        })
    }
}
