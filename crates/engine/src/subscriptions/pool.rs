//! Drives pools (`protocol.md` §25.9): queues their pending streams, and ends their leases.
//! Deadlines are only in memory, so each start gives all leases their whole time.

use std::sync::Arc;

use headwater_core::ids::{BucketId, NodeTime, Offset, StreamId, StreamName};
use headwater_core::state::Now;
use headwater_core::subscription::{TurnFailure, Verb, is_failing, stall_delay_ms};
use headwater_core::values::{StreamLease, Subscription, Tail};

use super::pool_alarms::Alarms;
use super::pool_lag::Lags;
use super::pool_queue::{Place, PoolQueue};
use super::pool_stalls::{LastStall, Stalls};
use super::{SubscriptionNo, Subscriptions, Tracked, Tracker};
use crate::Usage;
use crate::timers::Timers;

/// The most leases that one entry ends at their deadlines.
const EXPIRIES_A_STEP: usize = 256;

/// The `last_error` of a stream after an expiry.
const EXPIRY_ERROR: &str = "its last lease has expired";

/// How a lease has ended.
#[derive(Clone, Copy)]
pub(super) enum LeaseEnd<'a> {
    /// A release or a seek has ended it, which is never a stall.
    Released,
    /// The worker has sent `done`. That is a stall unless the turn has made progress.
    Done,
    /// The worker has sent `done` with a failure. That is a stall even after progress.
    Failed(&'a TurnFailure),
    /// Its deadline has passed. That is a stall even after progress.
    Expired,
}

impl LeaseEnd<'_> {
    /// A turn has made progress if it has moved the cursor, or has handled a due alarm.
    fn is_stall(self, has_progress: bool) -> bool {
        match self {
            Self::Released => false,
            Self::Done => !has_progress,
            Self::Failed(_) | Self::Expired => true,
        }
    }

    /// Whether a stream that is still pending gets a delay. It has had `stalls` before this end.
    pub(super) fn causes_delay(self, has_progress: bool, stalls: u64) -> bool {
        self.is_stall(has_progress) && (is_failing(stalls + 1) || self.asked_delay_ms().is_some())
    }

    fn asked_delay_ms(self) -> Option<u64> {
        if let Self::Failed(failure) = self { failure.retry_after_ms } else { None }
    }

    fn error(self) -> Option<Box<str>> {
        match self {
            Self::Failed(failure) => failure.error.clone(),
            Self::Expired => Some(EXPIRY_ERROR.into()),
            Self::Done | Self::Released => None,
        }
    }
}

/// The derived state of a pool.
pub(super) struct Pool {
    pub(super) queue: PoolQueue,
    pub(super) stalls: Stalls,
    pub(super) lags: Lags,
    pub(super) alarms: Alarms,
    /// The end of each lease, by its generation.
    pub(super) deadlines: Timers<u64, NodeTime>,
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
                alarms: Alarms::default(),
                deadlines,
            }
        })
    }

    /// Forgets the stalls of a stream that has made progress, and ends its delay.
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
    /// Forgets the errors that workers have reported in the selected buckets, since they can quote
    /// messages that are being erased.
    pub(crate) fn forget_errors(&self, selects: impl Fn(&BucketId) -> bool) {
        let mut tracker = self.tracker.lock();
        let selected = tracker.tracked.values_mut().filter(|it| selects(it.name.bucket()));
        for pool in selected.filter_map(|it| it.pool.as_mut()) {
            pool.stalls.forget_errors();
        }
    }
}

impl Tracker {
    pub(super) fn pool(&mut self, no: SubscriptionNo) -> Option<&mut Pool> {
        self.tracked.get_mut(&no)?.pool.as_deref_mut()
    }

    pub(super) fn with_stored<T>(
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

    /// The place of a stream that joins the end of the queue now.
    pub(super) fn last_place(&self, stream: StreamId) -> Place {
        Place { since: self.clock.now().node, lsn: self.log.store.enqueued(), stream }
    }

    /// Follows the end of a lease in the log. If the stream that has its name now is pending, that
    /// goes last in the queue, and is returned.
    pub(super) fn note_lease_end(
        &mut self,
        no: SubscriptionNo,
        lease: &StreamLease,
        end: LeaseEnd<'_>,
    ) -> Option<StreamId> {
        let pool = self.pool(no)?;
        pool.deadlines.cancel(lease.generation);
        let has_handled_alarm = pool.alarms.handled_by.remove(&lease.generation);
        let Tail { stream, offset: tail, .. } = self.shards.tail_named(&lease.tail.name)?;
        self.check(no, stream);
        if !self.tracked.get(&no)?.pending.contains(stream) {
            return None;
        }
        let (place @ Place { since, .. }, mut until) = (self.last_place(stream), None);
        if stream == lease.tail.stream {
            let cursor = self.with_stored(no, |pool| pool.cursors.get(&stream).copied())?;
            self.note_lag(no, lease, cursor.unwrap_or_default(), since);
            let has_progress = has_handled_alarm || lease.has_moved_to(cursor);
            let delay_ms = self.note_stall(no, lease, end, has_progress);
            let skips_delay =
                lease.has_only_newer_messages(cursor, tail) && self.pool(no)?.alarms.is_due(stream);
            until = delay_ms.filter(|_| !skips_delay).map(|ms| since.plus(ms));
        }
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
        has_progress: bool,
    ) -> Option<u64> {
        if !end.is_stall(has_progress) {
            return None;
        }
        self.counts.stalls += 1;
        let last = LastStall { worker: Arc::clone(&lease.holder), error: end.error() };
        let asked_ms = end.asked_delay_ms();
        let stalls =
            self.pool(no)?.stalls.note(lease.tail.stream, &lease.tail.name, last, asked_ms);
        stall_delay_ms(stalls, self.random()).max(asked_ms)
    }

    /// Rings the alarms that are due, ends the leases and delays that are over, and sets the timer
    /// for the next ones.
    pub(super) fn advance_pool(&mut self, no: SubscriptionNo) -> Option<()> {
        self.ring_alarms(no);
        let Now { node: now, wall, .. } = self.clock.now();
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
        let Pool { queue, deadlines, alarms, .. } = self.pool(no)?;
        if queue.ready_count() > 0 {
            queue.claims.turn.notify_one();
        }
        let next_alarm = alarms.wait_ms(wall).map(|ms| now.plus(ms));
        let next =
            [deadlines.next(), queue.next_delay_end(), next_alarm].into_iter().flatten().min();
        self.wait(no, next);
        Some(())
    }
}
