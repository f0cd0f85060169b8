//! The alarms of a pool (`protocol.md` §25.10) in the order of their times. None of this is stored:
//! after a start, the scan for pending streams finds the stored alarms.

use std::collections::BTreeSet;

use headwater_core::ids::{StreamId, WallTime};
use headwater_core::subscription::Alarm;

use crate::timers::Timers;

/// The longest wait for the next look at the alarms, in milliseconds. The tracker waits in node
/// time, which does not follow when the wall clock is set.
const WAIT_MS_MAX: u64 = 1_000;

#[derive(Default)]
pub(super) struct Alarms {
    /// Each alarm is in one of these two, as it was at the last check of its stream.
    waiting: Timers<StreamId, WallTime>,
    due: Timers<StreamId, WallTime>,
    /// The generations of the running leases that have cleared or postponed a due alarm.
    pub(super) handled_by: BTreeSet<u64>,
}

impl Alarms {
    /// Records the alarm of a stream. Returns in how many milliseconds it needs the next look, or
    /// `None` if it is due.
    pub(super) fn note(&mut self, id: StreamId, at: WallTime, now: WallTime) -> Option<u64> {
        if Alarm::new(at, now).is_due {
            self.waiting.cancel(id);
            self.due.set(id, at);
            return None;
        }
        self.due.cancel(id);
        self.waiting.set(id, at);
        Some((at.0 - now.0).min(WAIT_MS_MAX))
    }

    /// Records that a stream has no alarm.
    pub(super) fn forget(&mut self, id: StreamId) {
        if !self.is_empty() {
            self.waiting.cancel(id);
            self.due.cancel(id);
        }
    }

    /// For how many milliseconds the oldest alarm has been due, if it is.
    pub(super) fn late_ms(&self, now: WallTime) -> Option<u64> {
        now.0.checked_sub(self.waiting.next().into_iter().chain(self.due.next()).min()?.0)
    }

    /// In how many milliseconds the alarms need the next look, if there are any.
    pub(super) fn wait_ms(&self, now: WallTime) -> Option<u64> {
        if self.outdated(now).next().is_some() {
            return Some(0);
        }
        let until_next = self.waiting.next().map_or(u64::MAX, |at| at.0.saturating_sub(now.0));
        (!self.is_empty()).then_some(until_next.min(WAIT_MS_MAX))
    }

    /// The streams whose alarms have fallen due, or are no longer due since the clock was set back.
    pub(super) fn outdated(&self, now: WallTime) -> impl Iterator<Item = StreamId> {
        let fallen_due = self.waiting.iter().take_while(move |(at, _)| *at <= now);
        let no_longer_due = self.due.iter().rev().take_while(move |(at, _)| *at > now);
        no_longer_due.chain(fallen_due).map(|(_, id)| id)
    }

    /// The streams whose alarms were due at their last checks, the oldest alarm first.
    pub(super) fn due_streams(&self) -> impl Iterator<Item = StreamId> {
        self.due.iter().map(|(_, id)| id)
    }

    /// Whether the alarm of a stream was due at its last check.
    pub(super) fn is_due(&self, id: StreamId) -> bool {
        self.due.contains(id)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.len() + self.due.len() == 0
    }
}
