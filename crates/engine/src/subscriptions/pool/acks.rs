//! Applies the acks and releases of a pool's workers (`protocol.md` §25.9). An ack can also claim.
//! Its new leases are then part of the same command, so that they share its commit.

use headwater_core::ids::{Offset, StreamId, StreamName, SubscriptionName, WallTime};
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::state::Now;
use headwater_core::subscription::{
    Ack, Alarm, EndedTurn, LeaseEnd, Offer, PoolClaim, Position, Verb,
};
use headwater_core::values::{StreamLease, Subscription};

use super::claims::PoolWake;
use crate::subscriptions::links::Acknowledged;
use crate::subscriptions::{SubscriptionNo, Subscriptions, Tracker};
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

    /// Whether one of these acks is refused only because [`crate::Engine::allow_alarms`] has not
    /// succeeded yet.
    pub fn acks_set_first_alarm(&self, name: &SubscriptionName, acks: &[Ack<Position>]) -> bool {
        let asks = acks.iter().flat_map(|ack| &ack.offsets).any(Position::sets_alarm);
        let sets = |pool: &Subscription| {
            let mut accepted = acks.iter().flat_map(|it| AcceptedAck::of(it, LeaseEnd::Done, pool));
            accepted.any(|it| it.sets_alarm())
        };
        asks && !self.tracker.lock().accepts_alarms && self.with(name, sets) == Ok(true)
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
    /// The alarm of the leased stream before the ack, and after it.
    old_alarm: Option<WallTime>,
    new_alarm: Option<WallTime>,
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
        let (old_alarm, new_alarm) =
            (pool.alarm_of(lease.tail.stream), pool.alarm_after(lease, &ack.offsets));
        Ok(Self { ack, lease: lease.clone(), cursor, old_alarm, new_alarm, end, skipped })
    }

    fn sets_alarm(&self) -> bool {
        self.new_alarm.is_some() && self.new_alarm != self.old_alarm
    }

    /// Whether the ack ends the stalls of its stream.
    fn is_progress(&self, now: WallTime) -> bool {
        self.cursor.is_some() || self.handles_alarm(now)
    }

    /// Whether the ack clears or postpones a due alarm.
    fn handles_alarm(&self, now: WallTime) -> bool {
        self.old_alarm.is_some_and(|at| Alarm::new(at, now).is_handled_by(self.new_alarm))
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
        let accept = |ack, pool: &Subscription| match AcceptedAck::of(ack, end, pool)? {
            it if it.sets_alarm() && !self.accepts_alarms => {
                Err(Refusal::from(SubscriptionRefusal::FirstAlarm))
            }
            it => Ok(it),
        };
        let check = |pool: &Subscription| acks.iter().map(|ack| accept(ack, pool)).collect();
        let found = self.number(name).and_then(|no| Some((no, self.with_stored(no, check)?)));
        let Some((no, checked)): Option<(_, Vec<_>)> = found else {
            return Ok(Err(SubscriptionRefusal::NotFound.into()));
        };
        let accepted: Vec<_> = checked.iter().flatten().collect();
        let Now { node: now, wall, .. } = self.clock.now();
        if let Some(pool) = self.pool(no) {
            for AcceptedAck { lease, .. } in &accepted {
                pool.extend_lease(lease, now);
            }
        }
        let mut offer = claim.and_then(|claim| self.offer_after(no, claim, &accepted, wall));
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
        let results = checked.into_iter().map(|it| Ok(self.note_ack(no, it?, wall))).collect();
        let wakes = offer.map(|offer| self.note_leases(no, &offer)).unwrap_or_default();
        self.advance(no);
        Ok(Ok(AckedLeases { results, wakes }))
    }

    /// Follows an ack in the log.
    fn note_ack(
        &mut self,
        no: SubscriptionNo,
        accepted: AcceptedAck<'_>,
        now: WallTime,
    ) -> Acknowledged {
        let (handles_alarm, is_progress) = (accepted.handles_alarm(now), accepted.is_progress(now));
        let AcceptedAck { lease, old_alarm, new_alarm, end, skipped, .. } = accepted;
        if handles_alarm && let Some(pool) = self.pool(no) {
            pool.alarms.handled_by.insert(lease.generation);
        }
        if is_progress {
            self.acknowledged(no, &[lease.tail.stream]);
        } else if new_alarm != old_alarm {
            self.check(no, lease.tail.stream);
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
        now: WallTime,
    ) -> Option<Offer> {
        if self.is_paused(no) {
            return None;
        }
        self.ring_alarms(no);
        let returning: Vec<_> =
            acks.iter().filter_map(|ack| self.ready_after(no, ack, now)).collect();
        let guests = self.rotation.waiting_claims(self.tracked.get(&no)?.name.id());
        let share = self.pool(no)?.queue.share_of_ack(claim.limit, guests, &returning);
        Some(self.offer(no, claim, &share)).filter(|offer| !offer.streams.is_empty())
    }

    /// The stream that will be ready because this ack ends its lease.
    fn ready_after(
        &self,
        no: SubscriptionNo,
        accepted: &AcceptedAck<'_>,
        now: WallTime,
    ) -> Option<StreamId> {
        let AcceptedAck { lease, cursor: moved, new_alarm, end, .. } = accepted;
        let (end, tracked) = ((*end)?, self.tracked.get(&no)?);
        let tail = self.shards.tail_named(&lease.tail.name)?;
        let is_leased = tail.stream == lease.tail.stream;
        if !is_leased {
            // A new stream may have waited for the lease of its name.
            return tracked.pending.contains(tail.stream).then_some(tail.stream);
        }
        let may_have_messages = *moved < Some(tail.offset) && tracked.pending.contains(tail.stream);
        let is_alarm_due = new_alarm.is_some_and(|at| Alarm::new(at, now).is_due);
        if !(may_have_messages || is_alarm_due) {
            return None;
        }
        let link = self.with_stored(no, |pool| pool.link_at(&tail))??;
        let cursor = moved.or(link.acked);
        let mut turn = tracked.pool.as_ref()?.ended_turn(lease, end, cursor, tail.offset);
        turn.has_handled_alarm |= accepted.handles_alarm(now);
        let earlier_stalls = if accepted.is_progress(now) { 0 } else { turn.earlier_stalls };
        let turn = EndedTurn { is_alarm_due, earlier_stalls, ..turn };
        ((link.has_pending() || is_alarm_due) && !turn.is_delayed()).then_some(tail.stream)
    }
}
