//! The alarms of a pool (`protocol.md` §25.10). Each stream has at most one, and is pending while
//! that is due. Only the times are stored. The engine keeps their order.

use std::collections::BTreeMap;

use super::{Ack, AlarmChange, Position, Quota};
use crate::entry::SubscriptionChange as Change;
use crate::ids::{Offset, StreamId, WallTime};
use crate::values::{StreamLease, Subscription};

/// The latest time of an alarm. JavaScript reads no larger number exactly.
pub const ALARM_MS_MAX: u64 = (1 << 53) - 1;

/// The new alarms of some streams. `None` clears one.
pub(super) type ChangedAlarms = BTreeMap<StreamId, Option<WallTime>>;

/// The alarm of a stream, as a worker or an operator sees it at some time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Alarm {
    /// Its time.
    pub at: WallTime,
    /// Whether the clock has reached that time.
    pub is_due: bool,
}

impl Alarm {
    /// The alarm with the time `at`, as it is `now`.
    pub fn new(at: WallTime, now: WallTime) -> Self {
        Self { at, is_due: at <= now }
    }

    /// Whether it is progress to replace this alarm with `next`.
    pub fn is_handled_by(self, next: Option<WallTime>) -> bool {
        self.is_due && next.is_none_or(|next| next > self.at)
    }
}

impl StreamLease {
    /// Whether a turn that ends at `cursor` has handled all messages of its wake, while the stream
    /// has newer ones up to `tail`. If its alarm is due, a stall is then the alarm's, and gets no
    /// delay, because an alarm never holds messages back.
    pub fn has_only_newer_messages(&self, cursor: Option<Offset>, tail: Offset) -> bool {
        (self.tail.offset..tail).contains(&cursor.unwrap_or_default())
    }
}

impl Position {
    /// Whether the client asks for an alarm, which needs a newer stored format.
    pub fn sets_alarm(&self) -> bool {
        matches!(self.alarm, AlarmChange::Set(_))
    }
}

impl Subscription {
    /// The time of the alarm of a stream, if it has one.
    pub fn alarm_of(&self, stream: StreamId) -> Option<WallTime> {
        self.alarms.get(&stream).copied()
    }

    /// The time of the alarm of a leased stream after an accepted ack. A skipped position changes
    /// nothing.
    pub fn alarm_after(&self, lease: &StreamLease, positions: &[Position]) -> Option<WallTime> {
        let changes = positions.iter().filter(|it| it.alarm != AlarmChange::Keep);
        let applied = changes.filter(|position| !self.skips(position, Some(&lease.tail)));
        let before = self.alarm_of(lease.tail.stream);
        applied.fold(before, |alarm, position| position.alarm.applied_to(alarm))
    }

    /// Whether a seek would be accepted, and store the time of an alarm.
    pub fn seek_sets_alarm(&self, positions: &[Position], links: Quota) -> bool {
        let changes = self.seek(positions, links).unwrap_or_default();
        changes.iter().any(|change| {
            matches!(change, Change::AlarmsSet(all) if all.iter().any(|(_, at)| at.is_some()))
        })
    }

    /// The alarms that accepted acks change.
    pub(super) fn alarms_of_acks(&self, acks: &[Ack<Position>]) -> ChangedAlarms {
        self.changed_alarms(acks.iter().filter_map(|ack| {
            let lease = self.leases.get(ack.fence.generation)?;
            Some((lease.tail.stream, self.alarm_after(lease, &ack.offsets)))
        }))
    }

    /// The alarms that a seek changes. If it names a stream twice, the later alarm counts.
    pub(super) fn alarms_of_seek(&self, positions: &[Position]) -> ChangedAlarms {
        let changes = positions.iter().filter(|it| it.alarm != AlarmChange::Keep);
        let alarms =
            changes.filter_map(|it| Some((it.tail.as_ref()?.stream, it.alarm.applied_to(None))));
        self.changed_alarms(alarms.collect::<ChangedAlarms>())
    }

    /// Leaves out the alarms that stay as they are, so that clearing a missing one writes nothing.
    fn changed_alarms(
        &self,
        alarms: impl IntoIterator<Item = (StreamId, Option<WallTime>)>,
    ) -> ChangedAlarms {
        alarms.into_iter().filter(|(id, at)| self.alarms.get(id) != at.as_ref()).collect()
    }

    /// Whether the alarm of a stream is due once `changed` is stored.
    pub(super) fn is_due_after(
        &self,
        changed: &ChangedAlarms,
        id: StreamId,
        now: WallTime,
    ) -> bool {
        let alarm = changed.get(&id).map_or_else(|| self.alarms.get(&id), Option::as_ref);
        alarm.is_some_and(|at| Alarm::new(*at, now).is_due)
    }

    /// A stream with an alarm always has a cursor, since the end of a stream is noticed only by its
    /// cursor.
    pub(super) fn apply_alarms_set(&mut self, alarms: &[(StreamId, Option<WallTime>)]) {
        for (stream, alarm) in alarms.iter().filter(|_| self.definition.config.is_pool()) {
            if let Some(at) = alarm {
                self.alarms.insert(*stream, *at);
                self.cursors.entry(*stream).or_default();
            } else {
                self.alarms.remove(stream);
            }
        }
    }
}
