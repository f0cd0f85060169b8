//! The alarms of a pool. A stream is pending while its alarm is due.

use std::collections::BTreeMap;

use serde_json::Value;

use super::invalid;
use crate::ask::Expect;
use crate::json::elements;
use crate::model::Live;

#[derive(Debug, Clone, Default)]
pub(super) struct Alarms {
    /// By the id of their stream, which may have ended.
    times: BTreeMap<u64, u64>,
    /// The present time, once the server has noticed it.
    pub(super) now: u64,
}

/// Refuses the whole request if an element of `acks` or `cursors` has an invalid alarm.
pub(super) fn check_members(list: &Value) -> Result<(), Expect> {
    let is_valid = |alarm: &Value| alarm.is_null() || alarm.as_u64().is_some_and(|ms| ms < 1 << 53);
    if elements(list).all(|it| is_valid(&it["alarm_at_ms"])) { Ok(()) } else { Err(invalid()) }
}

impl Alarms {
    pub(super) fn of(&self, id: u64) -> Option<u64> {
        self.times.get(&id).copied()
    }

    pub(super) fn is_due(&self, id: u64) -> bool {
        self.of(id).is_some_and(|at| at <= self.now)
    }

    /// Applies the member `alarm_at_ms`. Returns whether it clears or postpones a due alarm.
    pub(super) fn apply(&mut self, id: u64, member: &Value) -> bool {
        let Some(new) = member.as_u64() else { return false };
        let is_progress = self.is_due(id) && (new == 0 || Some(new) > self.of(id));
        self.remove(id);
        self.times.extend((new > 0).then_some((id, new)));
        is_progress
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.times.remove(&id);
    }

    /// Adds the members `alarms` and `alarm_late_ms` to the entry of a pool.
    pub(super) fn describe(&self, entry: &mut Value, live: &Live<'_>) {
        let times = || live.values().filter_map(|stream| self.of(stream.id));
        entry["alarms"] = times().count().into();
        entry["alarm_late_ms"] = times().min().and_then(|at| self.now.checked_sub(at)).into();
    }
}
