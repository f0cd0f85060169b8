//! The derived state of a pool (`protocol.md` §25.9). [`Pool`] reads no shard and submits nothing.
//! The tracker does that for it in `acks.rs`, `claims.rs`, `name_claims.rs` and `driving.rs`.
//!
//! Deadlines are only in memory, so each start gives all leases their whole time.

mod acks;
mod alarms;
mod claims;
mod driving;
mod lag;
mod name_claims;
mod queue;
mod rotation;
mod stalls;
mod views;

use std::sync::Arc;

use headwater_core::ids::{NodeTime, Offset, StreamId, WallTime};
use headwater_core::state::Now;
use headwater_core::subscription::{EndedTurn, LeaseEnd};
use headwater_core::values::{StreamLease, Subscription};

pub use self::acks::AckedLeases;
use self::alarms::Alarms;
pub use self::claims::{PoolWake, WaitingClaim};
use self::lag::Lags;
pub use self::name_claims::{ClaimedByName, WaitingNameClaim};
pub(super) use self::queue::Place;
use self::queue::PoolQueue;
pub(super) use self::rotation::Rotation;
use self::rotation::Seat;
pub use self::stalls::LastStall;
use self::stalls::Stalls;
pub use self::views::{PoolStats, PoolStream};
use crate::Usage;
use crate::timers::Timers;

/// The most leases that one entry ends at their deadlines.
const EXPIRIES_A_STEP: usize = 256;

pub(super) struct Pool {
    queue: PoolQueue,
    stalls: Stalls,
    lags: Lags,
    alarms: Alarms,
    /// The end of each lease, by its generation.
    deadlines: Timers<u64, NodeTime>,
    /// Its place among the pools of its name.
    seat: Option<Seat>,
    /// Until when claims on its name take nothing from it.
    left_out_until: Option<NodeTime>,
}

impl Pool {
    /// `None` for another type of subscription.
    pub(super) fn of(stored: &Subscription, usage: &Arc<Usage>, now: NodeTime) -> Option<Self> {
        stored.definition.config.is_pool().then(|| {
            let mut pool = Self {
                queue: PoolQueue::new(Arc::clone(usage)),
                stalls: Stalls::new(Arc::clone(usage)),
                lags: Lags::new(Arc::clone(usage)),
                alarms: Alarms::default(),
                deadlines: Timers::default(),
                seat: None,
                left_out_until: None,
            };
            for lease in stored.leases.all() {
                pool.extend_lease(lease, now);
            }
            pool
        })
    }

    /// Ends the delay of a stream, if it has one.
    pub(super) fn end_delay(&mut self, id: StreamId) {
        self.queue.end_delay(id);
    }

    /// Ends the delays of all streams.
    pub(super) fn end_all_delays(&mut self) {
        self.queue.end_delays(NodeTime(u64::MAX));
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

    /// When the first delay ends.
    pub(super) fn next_attempt(&self) -> Option<NodeTime> {
        self.queue.next_delay_end()
    }

    /// For how many milliseconds the oldest alarm has been due, if it is.
    pub(super) fn alarm_late_ms(&self, now: WallTime) -> Option<u64> {
        self.alarms.late_ms(now)
    }

    /// The text of `last_error` if a stream is failing, and apart from it that stream's error.
    pub(super) fn last_error(&self) -> Option<(String, Option<&str>)> {
        self.stalls.describe()
    }

    /// The number of streams with repeated stalls.
    pub(super) fn failing_streams(&self) -> usize {
        self.stalls.failing_count()
    }

    /// Takes a stream out of the queue for a new lease. Returns the number of the attempt.
    fn begin_lease(&mut self, stream: StreamId, generation: u64, deadline: NodeTime) -> u64 {
        self.queue.remove(stream);
        self.deadlines.set(generation, deadline);
        self.stalls.attempt(stream)
    }

    /// Gives a lease its whole time.
    fn extend_lease(&mut self, lease: &StreamLease, now: NodeTime) {
        self.deadlines.set(lease.generation, now.plus(lease.ttl_ms));
    }

    /// Forgets a lease. Returns whether its turn has cleared or postponed a due alarm.
    fn forget_lease(&mut self, generation: u64) -> bool {
        self.deadlines.cancel(generation);
        self.alarms.handled_by.remove(&generation)
    }

    /// The generations of the first leases whose deadlines have passed.
    fn expired_leases(&self, now: NodeTime) -> Vec<u64> {
        let due = self.deadlines.iter().take_while(|(at, _)| *at <= now);
        due.take(EXPIRIES_A_STEP).map(|(_, generation)| generation).collect()
    }

    /// The turn of a lease if it ended now, with its stream at this cursor and this tail.
    fn ended_turn<'a>(
        &self,
        lease: &'a StreamLease,
        end: LeaseEnd<'a>,
        cursor: Option<Offset>,
        tail: Offset,
    ) -> EndedTurn<'a> {
        EndedTurn {
            lease,
            end,
            cursor,
            tail,
            has_handled_alarm: self.alarms.handled_by.contains(&lease.generation),
            is_alarm_due: self.alarms.is_due(lease.tail.stream),
            earlier_stalls: self.stalls.count(lease.tail.stream),
        }
    }

    /// Queues the stream of a turn again, and records its lag and its stall. `pending_since` moves
    /// on if the turn has reached the tail of its wake.
    fn requeue(
        &mut self,
        turn: &EndedTurn<'_>,
        place: Place,
        pending_since: &mut NodeTime,
        random: impl FnOnce() -> u64,
    ) {
        let (EndedTurn { lease, end, .. }, cursor) = (*turn, turn.cursor.unwrap_or_default());
        if cursor < lease.tail.offset {
            self.lags.note(lease, cursor, *pending_since);
        } else {
            self.lags.forget(place.stream);
            *pending_since = place.since;
        }
        if turn.is_stall() {
            let had_messages = lease.acked.unwrap_or_default() < lease.tail.offset;
            let last =
                LastStall { worker: Arc::clone(&lease.holder), error: end.error(), had_messages };
            self.stalls.note(place.stream, &lease.tail.name, last, end.asked_delay_ms());
        }
        self.queue.add(place, turn.delay_ms(random).map(|ms| place.since.plus(ms)));
    }

    /// Whether a claim on its name can take a stream, unless the pool is paused.
    fn can_take_turn(&self) -> bool {
        self.queue.ready_count() > 0 && self.left_out_until.is_none()
    }

    /// Ends the waits that last until `now` at most.
    fn end_waits(&mut self, now: NodeTime) {
        self.queue.end_delays(now);
        self.left_out_until.take_if(|until| *until <= now);
    }

    /// When the next lease or wait ends, or the alarms need a look.
    fn next_timer(&self, now: Now) -> Option<NodeTime> {
        let next_alarm = self.alarms.wait_ms(now.wall).map(|ms| now.node.plus(ms));
        let ends = [self.deadlines.next(), self.queue.next_delay_end(), self.left_out_until];
        ends.into_iter().chain([next_alarm]).flatten().min()
    }
}
