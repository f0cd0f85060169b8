//! Applies the acks and releases of a pool's workers (`protocol.md` §25.9). An ack can also claim.
//! Its new leases are then part of the same command, so that they share its commit.

use headwater_core::ids::{Offset, StreamId, StreamName, SubscriptionName};
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::subscription::{Ack, Offer, PoolClaim, Position, Verb};
use headwater_core::values::{StreamLease, Subscription};

use super::links::Acknowledged;
use super::pool::LeaseEnd;
use super::pool_claims::PoolWake;
use super::{SubscriptionNo, Subscriptions, Tracker};
use crate::{DurableResult, EngineError};

/// The result of the acks or releases of one request.
#[derive(Debug)]
pub struct AckedLeases {
    /// The result of each, in their order.
    pub results: Vec<Result<Acknowledged, Refusal>>,
    /// The wakes of the request's claim. There are none if only the claim was refused.
    pub wakes: Vec<PoolWake>,
}

impl Subscriptions {
    /// Applies the acks of distinct wakes, and then the claim, which does not wait. The positions
    /// come from [`Self::prepare_ack`]. Even after an error, all leases are extended.
    pub fn acknowledge_leases(
        &self,
        name: &SubscriptionName,
        acks: &[Ack<Position>],
        claim: Option<&PoolClaim>,
    ) -> Result<DurableResult<AckedLeases>, EngineError> {
        let acked = self.tracker.lock().apply_acks(name, acks, LeaseEnd::Done, claim)?;
        Ok(self.log.after_whole_log(acked))
    }

    /// Like [`Self::acknowledge_leases`], for acks that are `done` and have no offsets. These count
    /// as no stalls.
    pub fn release_leases(
        &self,
        name: &SubscriptionName,
        releases: &[Ack<Position>],
    ) -> Result<DurableResult<AckedLeases>, EngineError> {
        let acked = self.tracker.lock().apply_acks(name, releases, LeaseEnd::Released, None)?;
        Ok(self.log.after_whole_log(acked))
    }
}

/// An ack that the pool accepts.
struct AcceptedAck<'a> {
    ack: &'a Ack<Position>,
    lease: StreamLease,
    /// The new cursor, if the ack moves it.
    cursor: Option<Offset>,
    /// How the ack ends its lease, if it is `done`.
    end: Option<LeaseEnd<'a>>,
    skipped: Vec<StreamName>,
}

impl<'a> AcceptedAck<'a> {
    /// `end` is how the lease ends if the ack is `done` and reports no failure.
    fn of(ack: &'a Ack<Position>, end: LeaseEnd<'a>, pool: &Subscription) -> Result<Self, Refusal> {
        let cursor = pool.check_pool_ack(ack)?.map(|(_, offset)| offset);
        let lease = pool.lease_of(&ack.fence)?;
        let end = ack.done.then(|| ack.failure.as_ref().map_or(end, LeaseEnd::Failed));
        let skipped = pool.skipped_in(lease, &ack.offsets).map(|it| it.name.clone()).collect();
        Ok(Self { ack, lease: lease.clone(), cursor, end, skipped })
    }
}

impl Tracker {
    fn apply_acks(
        &mut self,
        name: &SubscriptionName,
        acks: &[Ack<Position>],
        end: LeaseEnd<'_>,
        claim: Option<&PoolClaim>,
    ) -> Result<Result<AckedLeases, Refusal>, EngineError> {
        let check =
            |pool: &Subscription| acks.iter().map(|it| AcceptedAck::of(it, end, pool)).collect();
        let found = self.number(name).and_then(|no| Some((no, self.with_stored(no, check)?)));
        let Some((no, checked)): Option<(_, Vec<_>)> = found else {
            return Ok(Err(SubscriptionRefusal::NotFound.into()));
        };
        let accepted: Vec<_> = checked.iter().flatten().collect();
        let now = self.clock.now().node;
        if let Some(pool) = self.pool(no) {
            for AcceptedAck { lease, .. } in &accepted {
                pool.deadlines.set(lease.generation, now.plus(lease.ttl_ms));
            }
        }
        let mut offer = claim.and_then(|claim| self.offer_after(no, claim, &accepted));
        let verb =
            |offer| Verb::AckLeases(accepted.iter().map(|it| it.ack.clone()).collect(), offer);
        let mut decided = self.submit(name, verb(offer.clone()), None)?;
        // The refusal may concern only the claim, such as at the limit of leases.
        if decided.is_err() && offer.take().is_some() {
            decided = self.submit(name, verb(None), None)?;
        }
        if let Err(refusal) = decided {
            return Ok(Err(refusal));
        }
        let results = checked.into_iter().map(|it| Ok(self.note_ack(no, it?))).collect();
        let wakes = offer.map(|offer| self.note_leases(no, &offer)).unwrap_or_default();
        self.advance(no);
        Ok(Ok(AckedLeases { results, wakes }))
    }

    /// Follows an ack in the log.
    fn note_ack(&mut self, no: SubscriptionNo, accepted: AcceptedAck<'_>) -> Acknowledged {
        let AcceptedAck { lease, cursor, end, skipped, .. } = accepted;
        if cursor.is_some() {
            self.acknowledged(no, &[lease.tail.stream]);
        }
        let next_wake = end.and_then(|end| self.note_lease_end(no, &lease, end)).is_some();
        Acknowledged { next_wake, skipped }
    }

    /// The streams that a claim would get right after these acks, if there are any.
    fn offer_after(
        &mut self,
        no: SubscriptionNo,
        claim: &PoolClaim,
        acks: &[&AcceptedAck<'_>],
    ) -> Option<Offer> {
        if self.is_paused(no) {
            return None;
        }
        let returning: Vec<_> = acks.iter().filter_map(|ack| self.ready_after(no, ack)).collect();
        let share = self.pool(no)?.queue.share_of_ack(claim.limit, &returning);
        Some(self.offer(no, claim, &share)).filter(|offer| !offer.streams.is_empty())
    }

    /// The stream that [`Self::note_lease_end`] will queue without a delay after this ack.
    fn ready_after(&self, no: SubscriptionNo, accepted: &AcceptedAck<'_>) -> Option<StreamId> {
        let AcceptedAck { lease, cursor: moved, end, .. } = accepted;
        let (end, tracked) = ((*end)?, self.tracked.get(&no)?);
        let tail = self.shards.tail_named(&lease.tail.name)?;
        let is_leased = tail.stream == lease.tail.stream;
        if (is_leased && *moved >= Some(tail.offset)) || !tracked.pending.contains(tail.stream) {
            return None;
        }
        if !is_leased {
            // A new stream has waited for the lease of its name.
            return Some(tail.stream);
        }
        let link = self.with_stored(no, |pool| pool.link_at(&tail))??;
        let has_moved = moved.or(link.acked) != lease.acked;
        let stalls = tracked.pool.as_ref()?.stalls.count(tail.stream);
        let is_delayed = end.causes_delay(has_moved, if moved.is_some() { 0 } else { stalls });
        (link.has_pending() && !is_delayed).then_some(tail.stream)
    }
}
