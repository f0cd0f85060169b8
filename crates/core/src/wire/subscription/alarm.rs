//! The member `alarm_at_ms` (`protocol.md` §25.10). Where it would set nothing, it is refused,
//! since the client would wait for an alarm that never rings.

use super::{SubscriptionBody, invalid};
use crate::invalid::Invalid;
use crate::subscription::{ALARM_MS_MAX, AlarmChange};

const MEMBER: &str = "alarm_at_ms";

impl SubscriptionBody<'_> {
    /// The member in an element of `acks` or `cursors`.
    pub(super) fn alarm(&self) -> Result<AlarmChange, Invalid> {
        let expected = "a whole number of Unix milliseconds below 2^53, or 0 to clear the alarm";
        let ms = self.optional(MEMBER, expected, |it| it.as_u64().filter(|ms| *ms <= ALARM_MS_MAX));
        ms.map(AlarmChange::of_member)
    }

    /// The member in each element of `acks`.
    pub(super) fn alarms(&self) -> Result<Vec<AlarmChange>, Invalid> {
        self.refuse_misplaced_alarm("acks")?;
        self.ack_objects().map(|ack| ack.alarm()).collect()
    }

    /// Fails if the member is beside the list `name`, and not in its elements. A worker may send
    /// its whole wake back, which has the member together with `alarm_due`.
    pub(super) fn refuse_misplaced_alarm(&self, name: &str) -> Result<(), Invalid> {
        if self.has_stray_alarm() {
            return Err(invalid(format!("the member {MEMBER} belongs in an element of {name}")));
        }
        Ok(())
    }

    /// Whether the body or an element of its `acks` has the member.
    pub(super) fn names_alarm(&self) -> bool {
        self.has_stray_alarm() || self.ack_objects().any(|ack| !ack.object[MEMBER].is_null())
    }

    fn has_stray_alarm(&self) -> bool {
        !self.object[MEMBER].is_null() && self.object["alarm_due"].is_null()
    }

    fn ack_objects(&self) -> impl Iterator<Item = SubscriptionBody<'_>> {
        self.object["acks"].as_array().into_iter().flatten().filter_map(|ack| self.nested(ack))
    }
}
