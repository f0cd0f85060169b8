//! The alarms that workers and operators set, and what the log must say about them.

use headwater_core::ids::{StreamId, WallTime};
use headwater_core::subscription::{AlarmChange, Position};

use super::Bug;
use super::term::Term;

/// New alarms are at most this far from the present, in milliseconds.
const PAST_MS: u64 = 500;
const FUTURE_MS: u64 = 2_000;

/// A simulation waits this long for its last alarms. Later ones were set by a clock that was hours
/// ahead.
const AWAITED_MS: u64 = 30_000;

/// By how much the engine's clock is ahead with [`Bug::AlarmRingsEarly`], in milliseconds.
const EARLY_MS: u64 = 400;

impl Term {
    /// The caller has allowed alarms.
    pub(crate) fn note_alarms_allowed(&mut self) {
        self.are_alarms_allowed = true;
    }

    pub(crate) fn are_alarms_allowed(&self) -> bool {
        self.are_alarms_allowed
    }

    pub(crate) fn has_alarms(&self) -> bool {
        !self.stored.alarms().is_empty()
    }

    /// The time by which alarms are due.
    pub(super) fn wall(&self) -> WallTime {
        let is_ahead = self.bug == Some(Bug::AlarmRingsEarly);
        WallTime(self.engine.now().wall.0 - if is_ahead { EARLY_MS } else { 0 })
    }

    /// Whether a stream has messages for a worker, or a due alarm.
    pub(super) fn is_pending(&self, id: StreamId) -> bool {
        self.stored.is_pending(id, self.wall())
    }

    /// Whether an alarm has yet to ring before the simulation may end.
    pub(super) fn awaits_alarm(&self) -> bool {
        self.stored.alarms().values().any(|at| at.0 < self.wall().0 + AWAITED_MS)
    }

    pub(super) fn pick_alarm(&mut self) -> AlarmChange {
        match self.rng.below(8) {
            0..3 => AlarmChange::Set(WallTime(
                self.wall().0 - PAST_MS + self.rng.below(PAST_MS + FUTURE_MS),
            )),
            3 => AlarmChange::Clear,
            _ => AlarmChange::Keep,
        }
    }

    /// Whether the engine has to refuse a position, because the format has no alarms yet.
    pub(super) fn sets_alarm_too_early(&self, id: StreamId, position: &Position) -> bool {
        let is_new = |at| self.stored.alarm(id) != Some(at);
        !self.are_alarms_allowed && matches!(position.alarm, AlarmChange::Set(at) if is_new(at))
    }

    /// Records what an accepted request has asked for.
    pub(super) fn expect_alarm(&mut self, id: StreamId, change: AlarmChange) {
        match change {
            AlarmChange::Keep => {}
            AlarmChange::Clear => drop(self.alarms.remove(&id)),
            AlarmChange::Set(at) => {
                self.alarms.insert(id, at);
                self.acked.entry(id).or_default();
            }
        }
    }

    /// Follows a change in the log. It is progress if it clears or postpones a due alarm.
    pub(super) fn note_alarm_set(&mut self, id: StreamId, new: Option<WallTime>) {
        let due = self.stored.alarm(id).filter(|at| *at <= self.wall());
        if due.is_some_and(|old| new.is_none_or(|new| new > old)) {
            self.stalls.remove(&id);
            let lease = self.stored.leases().find(|lease| lease.tail.stream == id);
            self.handled_alarms.extend(lease.map(|lease| lease.generation));
        }
    }

    /// When the clock is set back, a stream can stop being pending. If the engine notices that in
    /// time, it forgets the stalls and the delay of the stream.
    pub(super) fn doubt_stalls(&mut self) {
        let idle: Vec<_> = self.stalls.keys().copied().filter(|id| !self.is_pending(*id)).collect();
        for id in idle {
            self.doubtful_stalls.insert(id);
            self.asked_delays.entry(id).and_modify(|until| until.0 = 0);
        }
    }
}
