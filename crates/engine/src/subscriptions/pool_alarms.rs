//! Rings the alarms of a pool (`protocol.md` §25.10). [`Tracker::check`] makes a stream pending
//! while its alarm is due, so ringing only checks the stream again at the right time, and writes
//! nothing. After a start, the scan for pending streams finds the stored alarms.

use std::collections::BTreeSet;

use headwater_core::ids::{StreamId, SubscriptionName, WallTime};
use headwater_core::state::Now;
use headwater_core::subscription::{Alarm, Position, Quota};

use super::{SubscriptionNo, Subscriptions, Tracker};
use crate::timers::Timers;

/// The most alarms that one step rings.
const ALARMS_A_STEP: usize = 256;

/// The longest wait for the next look at the alarms, in milliseconds. The tracker waits in node
/// time, which does not follow when the wall clock is set.
const WAIT_MS_MAX: u64 = 1_000;

/// The alarms of a pool in the order of their times. None of this is stored.
#[derive(Default)]
pub(super) struct Alarms {
    /// Each alarm is in one of these two, as it was at the last check of its stream.
    waiting: Timers<StreamId, WallTime>,
    due: Timers<StreamId, WallTime>,
    /// The generations of the running leases that have cleared or postponed a due alarm.
    pub(super) handled_by: BTreeSet<u64>,
}

impl Alarms {
    /// For how many milliseconds the oldest alarm has been due, if it is.
    pub(super) fn late_ms(&self, now: WallTime) -> Option<u64> {
        now.0.checked_sub(self.waiting.next().into_iter().chain(self.due.next()).min()?.0)
    }

    /// In how many milliseconds [`Tracker::ring_alarms`] should be called, if there are alarms.
    pub(super) fn wait_ms(&self, now: WallTime) -> Option<u64> {
        if self.outdated(now).next().is_some() {
            return Some(0);
        }
        let until_next = self.waiting.next().map_or(u64::MAX, |at| at.0.saturating_sub(now.0));
        (!self.is_empty()).then_some(until_next.min(WAIT_MS_MAX))
    }

    /// The streams whose alarms have fallen due, or are no longer due since the clock was set back.
    fn outdated(&self, now: WallTime) -> impl Iterator<Item = StreamId> {
        let fallen_due = self.waiting.iter().take_while(move |(at, _)| *at <= now);
        let no_longer_due = self.due.iter().rev().take_while(move |(at, _)| *at > now);
        no_longer_due.chain(fallen_due).map(|(_, id)| id)
    }

    /// Whether the alarm of a stream was due at its last check.
    pub(super) fn is_due(&self, id: StreamId) -> bool {
        self.due.contains(id)
    }

    fn is_empty(&self) -> bool {
        self.waiting.len() + self.due.len() == 0
    }
}

impl Subscriptions {
    /// Lets acks and seeks set alarms, now that the stored format has them.
    pub(crate) fn accept_alarms(&self) {
        self.tracker.lock().accepts_alarms = true;
    }
}

impl Tracker {
    /// Records the stored alarm of a stream, or that it has none. Returns whether it is due.
    pub(super) fn note_alarm(
        &mut self,
        no: SubscriptionNo,
        id: StreamId,
        at: Option<WallTime>,
    ) -> bool {
        let Some(pool) = self.tracked.get_mut(&no).and_then(|it| it.pool.as_mut()) else {
            return false;
        };
        let alarms = &mut pool.alarms;
        let Some(at) = at else {
            if !alarms.is_empty() {
                alarms.waiting.cancel(id);
                alarms.due.cancel(id);
            }
            return false;
        };
        let Now { node, wall, .. } = self.clock.now();
        let is_due = Alarm::new(at, wall).is_due;
        if is_due {
            alarms.waiting.cancel(id);
            alarms.due.set(id, at);
        } else {
            alarms.due.cancel(id);
            alarms.waiting.set(id, at);
            self.timers.set_earlier(no, node.plus((at.0 - wall.0).min(WAIT_MS_MAX)));
        }
        is_due
    }

    /// Does one step of bringing the pending streams in line with the clock. Returns whether more
    /// may be left.
    pub(super) fn ring_alarms(&mut self, no: SubscriptionNo) -> bool {
        let outdated: Vec<_> = self.outdated_alarms(no).take(ALARMS_A_STEP).collect();
        for id in &outdated {
            self.check(no, *id);
        }
        outdated.len() == ALARMS_A_STEP
    }

    /// See [`Alarms::outdated`].
    pub(super) fn outdated_alarms(&self, no: SubscriptionNo) -> impl Iterator<Item = StreamId> {
        let pool = self.tracked.get(&no).and_then(|tracked| tracked.pool.as_ref());
        let alarms = pool.map(|pool| &pool.alarms).filter(|alarms| !alarms.is_empty());
        alarms.into_iter().flat_map(|alarms| alarms.outdated(self.clock.now().wall))
    }

    /// Whether a seek would store an alarm before [`crate::Engine::allow_alarms`] has succeeded.
    pub(super) fn seek_sets_first_alarm(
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
