//! The checker of the alarm of one inbox. Each wake shows the stored alarm, which must be the one
//! that the last effective ack has left.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::log::{Checked, breach};

/// The value of `alarm_at_ms` that clears an alarm. Here it also stands for a missing alarm.
pub(super) const NO_ALARM: u64 = 0;

/// The acks with `alarm_at_ms`, by the generation of their lease. Each lease sends one value.
#[derive(Debug, Default)]
pub(super) struct Alarms(BTreeMap<u64, Sent>);

#[derive(Debug)]
struct Sent {
    at_ms: u64,
    /// Any other ack may have taken effect too, since a refusal can follow a lost response.
    is_accepted: bool,
}

impl Alarms {
    /// Records an ack before it is sent.
    pub(super) fn send(&mut self, generation: u64, at_ms: u64) {
        self.0.entry(generation).or_insert(Sent { at_ms, is_accepted: false });
    }

    pub(super) fn accepted(&mut self, generation: u64) {
        self.0.entry(generation).and_modify(|sent| sent.is_accepted = true);
    }

    /// Checks the alarm in the wake with this generation.
    pub(super) fn check(&self, generation: u64, at_ms: u64) -> Checked {
        for (earlier, sent) in self.0.range(..generation).rev() {
            if sent.at_ms == at_ms {
                return Ok(());
            }
            if sent.is_accepted {
                return breach!(
                    "the wake {generation} has the alarm {at_ms} after {earlier}: {sent:?}"
                );
            }
        }
        if at_ms == NO_ALARM { Ok(()) } else { breach!("nobody has set the alarm {at_ms}") }
    }
}

/// The wall clock, which the servers share with this process.
pub(super) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_alarm_and_a_cleared_one_are_found_but_an_unknown_outcome_passes() {
        let mut alarms = Alarms::default();
        assert!(alarms.check(1, NO_ALARM).is_ok() && alarms.check(1, 70).is_err());
        alarms.send(1, 70);
        alarms.accepted(1);
        assert!(alarms.check(2, 70).is_ok() && alarms.check(2, NO_ALARM).is_err());
        alarms.send(2, NO_ALARM);
        assert!(alarms.check(3, 70).is_ok() && alarms.check(3, NO_ALARM).is_ok());
        alarms.accepted(2);
        assert!(alarms.check(3, 70).is_err() && alarms.check(2, 70).is_ok());
    }
}
