//! What a standby concludes from its connections to the owner.
//!
//! Without answers, a standby is either *cut off*, or the owner is gone. The heartbeat tells which.
//! A standby that is cut off leaves the load balancer. If the owner is gone, all standbys stay in
//! it and hold their requests.

use std::time::Duration;

use super::pings::{Pings, Ticks, UplinkSign};
use crate::layout::Heartbeat;
use crate::settings::Settings;

/// A standby is ready for this long after an answer, unless it is cut off. That outlasts a
/// failover.
const READY_FOR: Duration = Duration::from_secs(30);

/// A standby is cut off if the owner's heartbeat goes on after this long without an answer.
const CUT_OFF_AFTER: Duration = Duration::from_secs(3);

/// A standby checks the owner when it has had no answer for this long.
const CHECK_AFTER: Duration = Duration::from_secs(1);

/// For how long the end of an uplink is a sign that the owner has died or stops.
const SIGN_LASTS: Duration = Duration::from_secs(10);

/// For how long the owner's answer that its disk is full counts.
const FULL_ANSWER_LASTS: Duration = Duration::from_secs(5);

/// How often a standby reads the store while its uplink is lost or quiet, and after the owner's
/// `Bye`.
const POLL_AFTER_LOSS: Duration = Duration::from_millis(100);
const POLL_AFTER_BYE: Duration = Duration::from_millis(50);

/// A standby's record of the owner's answers and heartbeats. Events of earlier epochs are ignored.
#[derive(Debug, Clone, Copy, Default)]
pub struct Contact {
    /// The last answer of any owner.
    answered_at: Option<Duration>,
    owner: OfEpoch,
}

/// What is known about the owner of one epoch.
#[derive(Debug, Clone, Copy, Default)]
struct OfEpoch {
    epoch: u64,
    bye: Option<Bye>,
    uplink_ended_at: Option<Duration>,
    pings: Pings,
    /// Whether a connection was refused since the last answer.
    has_refused: bool,
    /// The count of the last heartbeat, and when the first one of the serving owner was read.
    heartbeat: Option<u64>,
    serves_since: Option<Duration>,
    /// The new heartbeats since the last answer.
    unanswered_heartbeats: u32,
    is_cut_off: bool,
    full_answers: Option<FullAnswers>,
}

/// The times of the first and the last of the owner's answers in a row that its disk is full.
#[derive(Debug, Clone, Copy)]
struct FullAnswers {
    first: Duration,
    last: Duration,
}

#[derive(Debug, Clone, Copy)]
struct Bye {
    at: Duration,
    names_another: bool,
}

impl Contact {
    /// Records an answer of an owner.
    pub fn note_answer(&mut self, now: Duration) {
        self.answered_at = Some(now);
        let owner = &mut self.owner;
        (owner.has_refused, owner.unanswered_heartbeats, owner.is_cut_off) = (false, 0, false);
    }

    /// Records that a new connection was refused or reset, or has led to no owner. A timeout is not
    /// recorded, since a network that drops packets says nothing about the owner.
    pub fn note_refusal(&mut self, epoch: u64) {
        if let Some(owner) = self.owner_of(epoch) {
            owner.has_refused = true;
        }
    }

    /// Records that an uplink has received a frame of any kind. Unlike an answer, a frame also
    /// comes from an owner whose lease has lapsed because the store is slow.
    pub fn note_frame(&mut self, epoch: u64) {
        if let Some(owner) = self.owner_of(epoch) {
            owner.pings.note_frame();
        }
    }

    /// Records that the uplink with these `ticks` sends a ping.
    pub fn note_tick(&mut self, epoch: u64, ticks: &mut Ticks) {
        if let Some(owner) = self.owner_of(epoch) {
            owner.pings.note_tick(ticks);
        }
    }

    /// Records the end of an uplink.
    pub fn note_uplink_end(&mut self, now: Duration, epoch: u64) {
        if let Some(owner) = self.owner_of(epoch) {
            owner.uplink_ended_at = Some(now);
            owner.pings.note_uplink_end();
        }
    }

    /// Records that the owner stops, and whether it names another standby as its successor.
    pub fn note_bye(&mut self, now: Duration, epoch: u64, names_another: bool) {
        if let Some(owner) = self.owner_of(epoch) {
            (owner.bye, owner.is_cut_off) = (Some(Bye { at: now, names_another }), false);
        }
    }

    /// Records the owner's answer to the question whether its disk is full.
    pub fn note_disk(&mut self, now: Duration, epoch: u64, is_full: bool) {
        if let Some(owner) = self.owner_of(epoch) {
            let first = owner.recent_full_answers(now).map_or(now, |answers| answers.first);
            owner.full_answers = is_full.then_some(FullAnswers { first, last: now });
        }
    }

    /// Records the newest epoch in the store, and its heartbeat.
    pub fn note_poll(&mut self, now: Duration, epoch: u64, heartbeat: Option<Heartbeat>) {
        let answered_at = self.answered_at.unwrap_or_default();
        let (Some(owner), Some(heartbeat)) = (self.owner_of(epoch), heartbeat) else { return };
        if heartbeat.has_stopped || heartbeat.serving_ms == 0 || owner.bye.is_some() {
            owner.is_cut_off = false;
        } else if owner.heartbeat.replace(heartbeat.count) != Some(heartbeat.count) {
            let since = answered_at.max(*owner.serves_since.get_or_insert(now));
            owner.unanswered_heartbeats = owner.unanswered_heartbeats.saturating_add(1);
            // The last heartbeats of an owner that has died are read soon after its last answer.
            owner.is_cut_off = owner.unanswered_heartbeats >= 2 && now >= since + CUT_OFF_AFTER;
        }
    }

    /// Whether the owner serves, but does not answer this node.
    pub fn is_cut_off(&self) -> bool {
        self.owner.is_cut_off
    }

    /// Whether requests reach an owner, at the latest after a failover.
    pub fn is_ready(&self, now: Duration) -> bool {
        self.has_recent_answer(now) && !self.is_cut_off()
    }

    /// The same for a node that cannot read the store, and so would miss a failover.
    pub fn is_ready_without_store(&self, now: Duration) -> bool {
        is_within(self.answered_at, CUT_OFF_AFTER, now)
    }

    /// Whether this node has had a route to an owner within the time of a failover.
    pub fn has_recent_answer(&self, now: Duration) -> bool {
        is_within(self.answered_at, READY_FOR, now)
    }

    /// Whether the standby should open a connection to check the owner. The owner counts checks
    /// too, so it does not give up while a standby without an uplink reaches it.
    pub fn needs_check(&self, now: Duration) -> bool {
        !is_within(self.answered_at, CHECK_AFTER, now)
    }

    /// What the uplinks say about the owner of `epoch`. A firewall can cause each bad sign too, so
    /// such a sign only shortens the limit of [`super::Silence`].
    pub fn uplink_sign(&self, now: Duration, epoch: u64) -> UplinkSign {
        let owner = &self.owner;
        if owner.epoch != epoch || owner.bye.is_some() {
            UplinkSign::Unknown
        } else if owner.has_refused && is_within(owner.uplink_ended_at, SIGN_LASTS, now) {
            UplinkSign::Lost
        } else {
            owner.pings.sign()
        }
    }

    /// The pause before the next read of the store. See [`super::Silence::heeds_pings`].
    pub fn poll_interval(&self, now: Duration, settings: &Settings, heeds_pings: bool) -> Duration {
        let usual = settings.poll_interval();
        let bye_at = self.owner.bye.filter(|bye| !bye.names_another).map(|bye| bye.at);
        let sign = self.uplink_sign(now, self.owner.epoch);
        if is_within(bye_at, SIGN_LASTS, now) {
            usual.min(POLL_AFTER_BYE)
        } else if sign == UplinkSign::Lost || (heeds_pings && sign.misses_pings()) {
            usual.min(POLL_AFTER_LOSS)
        } else {
            usual
        }
    }

    /// Whether any owner has answered this process.
    pub fn has_had_answer(&self) -> bool {
        self.answered_at.is_some()
    }

    /// Whether the owner of `epoch` has said that it stops.
    pub fn has_bye(&self, epoch: u64) -> bool {
        self.owner.epoch == epoch && self.owner.bye.is_some()
    }

    pub(super) fn is_another_named(&self, epoch: u64) -> bool {
        self.owner.epoch == epoch && self.owner.bye.is_some_and(|bye| bye.names_another)
    }

    /// For how long the owner of `epoch` has been answering that its disk is full.
    pub(super) fn owner_full_for(&self, now: Duration, epoch: u64) -> Duration {
        let answers = self.owner.recent_full_answers(now).filter(|_| self.owner.epoch == epoch);
        answers.map_or(Duration::ZERO, |answers| answers.last.saturating_sub(answers.first))
    }

    /// `None` if a later epoch is known.
    fn owner_of(&mut self, epoch: u64) -> Option<&mut OfEpoch> {
        if epoch > self.owner.epoch {
            self.owner = OfEpoch { epoch, ..OfEpoch::default() };
        }
        Some(&mut self.owner).filter(|owner| owner.epoch == epoch)
    }
}

impl OfEpoch {
    fn recent_full_answers(&self, now: Duration) -> Option<FullAnswers> {
        self.full_answers.filter(|answers| now < answers.last + FULL_ANSWER_LASTS)
    }
}

fn is_within(event: Option<Duration>, period: Duration, now: Duration) -> bool {
    event.is_some_and(|at| now < at + period)
}

#[cfg(test)]
mod tests {
    use headwater_core::ids::{NodeTime, WallTime};

    use super::*;
    use crate::layout::Lag;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Polls once a second. The owner writes a heartbeat each second up to `last`.
    fn poll(contact: &mut Contact, epoch: u64, seconds: std::ops::RangeInclusive<u64>, last: u64) {
        for second in seconds {
            let heartbeat = Heartbeat {
                count: second.min(last),
                time: NodeTime(0),
                wall: WallTime(0),
                lag: Lag::default(),
                has_stopped: false,
                interval_ms: 1_000,
                serving_ms: 1,
                missing_objects: 0,
            };
            contact.note_poll(at(second), epoch, Some(heartbeat));
        }
    }

    /// Has had its last answer after 10 s, in epoch 1.
    fn connected() -> Contact {
        let mut contact = Contact::default();
        poll(&mut contact, 1, 0..=10, 10);
        contact.note_answer(at(10));
        contact
    }

    #[test]
    fn a_standby_is_unready_while_the_heartbeat_goes_on_without_answers() {
        let mut contact = connected();
        poll(&mut contact, 1, 11..=12, 99);
        assert!(contact.is_ready(at(12)));
        poll(&mut contact, 1, 13..=13, 99);
        assert!(!contact.is_ready(at(13)));
        contact.note_answer(at(14));
        assert!(contact.is_ready(at(14)));
    }

    #[test]
    fn a_standby_stays_ready_after_the_last_heartbeats_of_a_dead_owner() {
        let mut contact = connected();
        poll(&mut contact, 1, 11..=39, 12);
        assert!(contact.is_ready(at(39)) && !contact.is_ready(at(40)));
        assert!(contact.is_ready_without_store(at(12)) && !contact.is_ready_without_store(at(13)));
    }

    #[test]
    fn a_standby_stays_ready_while_the_owner_drains_and_while_its_successor_begins() {
        let mut contact = connected();
        contact.note_bye(at(10), 1, false);
        poll(&mut contact, 1, 11..=20, 99);
        assert!(contact.is_ready(at(20)));
        poll(&mut contact, 2, 21..=23, 99);
        assert!(contact.is_ready(at(23)));
        poll(&mut contact, 2, 24..=24, 99);
        assert!(!contact.is_ready(at(24)));
    }

    #[test]
    fn missed_pings_count_only_in_their_epoch_and_before_a_bye() {
        let (mut contact, mut ticks) = (connected(), Ticks::default());
        contact.note_frame(1);
        (0..6).for_each(|_| contact.note_tick(1, &mut ticks));
        assert_eq!(contact.uplink_sign(at(13), 1), UplinkSign::Silent);
        assert_eq!(contact.uplink_sign(at(13), 2), UplinkSign::Unknown);
        let poll_ms = |heeds_pings| {
            contact.poll_interval(at(13), &Settings::default(), heeds_pings).as_millis()
        };
        assert_eq!([true, false].map(poll_ms), [100, 500]);
        contact.note_bye(at(13), 1, false);
        assert_eq!(contact.uplink_sign(at(13), 1), UplinkSign::Unknown);
    }

    #[test]
    fn an_uplink_is_lost_only_after_a_refusal_without_bye_and_in_its_epoch() {
        let mut contact = connected();
        let is_lost = |it: &Contact, now, epoch| it.uplink_sign(at(now), epoch) == UplinkSign::Lost;
        contact.note_uplink_end(at(10), 1);
        assert!(!is_lost(&contact, 11, 1));
        contact.note_refusal(1);
        assert!(is_lost(&contact, 11, 1) && !is_lost(&contact, 20, 1));
        let mut replaced = contact;
        replaced.note_refusal(2);
        replaced.note_uplink_end(at(11), 1);
        assert!(!is_lost(&replaced, 11, 2));
        contact.note_bye(at(11), 1, false);
        assert!(!is_lost(&contact, 11, 1));
    }
}
