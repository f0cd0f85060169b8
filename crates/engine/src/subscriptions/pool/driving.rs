//! Keeps a [`Pool`] in line with the log and the clock: queues its pending streams, ends its
//! leases, and rings its alarms. [`Tracker::check`] makes a stream pending while its alarm is due,
//! so ringing only checks the stream again at the right time, and writes nothing.

use headwater_core::ids::{BucketId, StreamId, StreamName, SubscriptionName, WallTime};
use headwater_core::subscription::{EndedTurn, LeaseEnd, Position, Quota, Verb};
use headwater_core::values::{StreamLease, Subscription, Tail};

use super::Pool;
use super::queue::Place;
use crate::subscriptions::{SubscriptionNo, Subscriptions, Tracked, Tracker};

/// The most alarms that one step rings.
const ALARMS_A_STEP: usize = 256;

impl Subscriptions {
    /// Forgets the errors that workers have reported in the selected buckets, since they can quote
    /// messages that are being erased.
    pub(crate) fn forget_errors(&self, selects: impl Fn(&BucketId) -> bool) {
        let mut tracker = self.tracker.lock();
        let selected = tracker.tracked.values_mut().filter(|it| selects(it.name.bucket()));
        for pool in selected.filter_map(|it| it.pool.as_mut()) {
            pool.stalls.forget_errors();
        }
    }

    /// Lets acks and seeks set alarms, now that the stored format has them.
    pub(crate) fn accept_alarms(&self) {
        self.tracker.lock().accepts_alarms = true;
    }
}

impl Tracker {
    pub(in crate::subscriptions) fn pool(&mut self, no: SubscriptionNo) -> Option<&mut Pool> {
        self.tracked.get_mut(&no)?.pool.as_deref_mut()
    }

    pub(in crate::subscriptions) fn with_stored<T>(
        &self,
        no: SubscriptionNo,
        read: impl FnOnce(&Subscription) -> T,
    ) -> Option<T> {
        self.shards.with_subscription(&self.tracked.get(&no)?.name, read).ok()
    }

    /// Queues a stream that has become pending, unless it has to wait for the lease of its name.
    pub(in crate::subscriptions) fn queue_new(
        &mut self,
        no: SubscriptionNo,
        name: &StreamName,
        place: Place,
    ) -> Option<()> {
        if self.with_stored(no, |pool| pool.leases.of(name).is_none())? {
            self.pool(no)?.queue.add(place, None);
            self.join_rotation(no);
        }
        Some(())
    }

    /// The place of a stream that joins the end of the queue now.
    pub(in crate::subscriptions) fn last_place(&self, stream: StreamId) -> Place {
        Place { since: self.clock.now().node, lsn: self.log.store.enqueued(), stream }
    }

    /// Follows the end of a lease in the log. If the stream that has its name now is pending, that
    /// goes last in the queue, and is returned.
    pub(in crate::subscriptions) fn note_lease_end(
        &mut self,
        no: SubscriptionNo,
        lease: &StreamLease,
        end: LeaseEnd<'_>,
    ) -> Option<StreamId> {
        let has_handled_alarm = self.pool(no)?.forget_lease(lease.generation);
        let Tail { stream, offset: tail, .. } = self.shards.tail_named(&lease.tail.name)?;
        self.check(no, stream);
        if !self.tracked.get(&no)?.pending.contains(stream) {
            return None;
        }
        let place = self.last_place(stream);
        let Tracked { name, pending, pool, .. } = self.tracked.get_mut(&no)?;
        let pool = pool.as_deref_mut()?;
        if stream == lease.tail.stream {
            let cursor = self.shards.with_subscription(name, |it| it.cursors.get(&stream).copied());
            let turn = pool.ended_turn(lease, end, cursor.ok()?, tail);
            let turn = EndedTurn { has_handled_alarm, ..turn };
            self.counts.stalls += u64::from(turn.is_stall());
            pool.requeue(&turn, place, pending.since_mut(stream)?, || self.random.next());
        } else {
            pool.queue.add(place, None);
        }
        Some(stream)
    }

    /// Rings the alarms that are due, ends the leases and delays that are over, and sets the timer
    /// for the next ones.
    pub(in crate::subscriptions) fn advance_pool(&mut self, no: SubscriptionNo) -> Option<()> {
        self.ring_alarms(no);
        let now = self.clock.now();
        let pool = self.pool(no)?;
        pool.end_waits(now.node);
        let expired = pool.expired_leases(now.node);
        if !expired.is_empty() {
            self.expire_leases(no, expired)?;
        }
        let pool = self.pool(no)?;
        pool.queue.wake_claim_if_ready();
        let next = pool.next_timer(now);
        self.wait(no, next);
        self.join_rotation(no);
        Some(())
    }

    /// `None` after a failed write. The timer of the pool then leads to the next attempt.
    fn expire_leases(&mut self, no: SubscriptionNo, generations: Vec<u64>) -> Option<()> {
        let leases: Vec<_> = self.with_stored(no, |pool| {
            generations.iter().filter_map(|it| pool.leases.get(*it)).cloned().collect()
        })?;
        self.submit_own(no, Verb::EndLeases(generations.clone()))?;
        let pool = self.pool(no)?;
        for generation in generations {
            pool.deadlines.cancel(generation);
        }
        for lease in &leases {
            self.counts.expired_leases += 1;
            self.note_lease_end(no, lease, LeaseEnd::Expired);
        }
        Some(())
    }

    /// Records the stored alarm of a stream, or that it has none. Returns whether it is due.
    pub(in crate::subscriptions) fn note_alarm(
        &mut self,
        no: SubscriptionNo,
        id: StreamId,
        at: Option<WallTime>,
    ) -> bool {
        let Some(pool) = self.tracked.get_mut(&no).and_then(|it| it.pool.as_mut()) else {
            return false;
        };
        let Some(at) = at else {
            pool.alarms.forget(id);
            return false;
        };
        let now = self.clock.now();
        let wait_ms = pool.alarms.note(id, at, now.wall);
        if let Some(ms) = wait_ms {
            self.timers.set_earlier(no, now.node.plus(ms));
        }
        wait_ms.is_none()
    }

    /// Does one step of bringing the pending streams in line with the clock. Returns whether more
    /// may be left.
    pub(in crate::subscriptions) fn ring_alarms(&mut self, no: SubscriptionNo) -> bool {
        let outdated: Vec<_> = self.outdated_alarms(no).take(ALARMS_A_STEP).collect();
        for id in &outdated {
            self.check(no, *id);
        }
        outdated.len() == ALARMS_A_STEP
    }

    /// The streams whose alarms have fallen due, or are no longer due since the clock was set back.
    pub(in crate::subscriptions) fn outdated_alarms(
        &self,
        no: SubscriptionNo,
    ) -> impl Iterator<Item = StreamId> {
        let pool = self.tracked.get(&no).and_then(|tracked| tracked.pool.as_ref());
        let alarms = pool.map(|pool| &pool.alarms).filter(|alarms| !alarms.is_empty());
        alarms.into_iter().flat_map(|alarms| alarms.outdated(self.clock.now().wall))
    }

    /// Whether a seek would store an alarm before [`crate::Engine::allow_alarms`] has succeeded.
    pub(in crate::subscriptions) fn seek_sets_first_alarm(
        &self,
        name: &SubscriptionName,
        positions: &[Position],
        links: Quota,
    ) -> bool {
        !self.accepts_alarms
            && positions.iter().any(Position::sets_alarm)
            && self.shards.with_subscription(name, |pool| pool.seek_sets_alarm(positions, links))
                == Ok(true)
    }
}
