//! Which standby claims a free store. There is no vote: a standby that would be a worse owner waits
//! longer, and claims only if no other one has.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::contact::Contact;
use super::isolation::{self, GiveUps};
use crate::settings::Settings;

/// How long a standby waits for the successor that the owner has named.
const DELAY_FOR_NAMED: Duration = Duration::from_millis(1_500);

/// How long a standby waits that has got a stop signal. It would hand over again soon.
const DELAY_WHILE_STOPPING: Duration = Duration::from_secs(3);

/// How much longer than the others a standby waits that has given up, and has reached an owner
/// since. That shows no route to this standby.
const DELAY_IF_UNPROVEN: Duration = Duration::from_millis(400);

/// How long a standby waits whose disk is full. It would serve only reads, so it comes after a
/// standby that waits for a named successor, or stops.
const DELAY_IF_FULL: Duration = Duration::from_secs(4);

/// How long a standby waits that is still loading the state. Its failover would wait for that
/// anyway. It comes after a prepared standby that waits for it as the named successor.
const DELAY_WHILE_PREPARING: Duration = Duration::from_secs(2);

/// How long a standby waits that has not prepared the state: longer than the others take to poll.
const DELAY_IF_COLD: Duration = Duration::from_millis(600);

/// Whether a standby has the state of the streams in memory. Uplinks send the number of a variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Preparedness {
    /// It does not try to: by its version, or because it has just started.
    #[default]
    Off,
    /// It is loading the state.
    Preparing,
    /// A failover has to apply only the newest commits.
    Prepared,
    /// Its settings forbid it, it lacks the memory, or it could not read the state.
    Cold,
}

/// A standby's wait before its claim.
#[derive(Debug, Clone, Copy)]
pub struct Turn {
    give_ups: GiveUps,
    delay_after_give_up: Duration,
    /// The epoch whose owner is gone, and when this node has first seen that.
    vacant: Option<(u64, Duration)>,
    /// The first of the vacant epochs in a row whose owners this node has not reached.
    unreached_since: Option<u64>,
}

/// What a standby knows after a poll.
#[derive(Debug, Clone, Copy)]
pub struct Vacancy {
    /// The newest epoch in the store.
    pub epoch: u64,
    /// Whether its owner has stopped or is silent.
    pub is_vacant: bool,
    /// Whether this node has got a stop signal.
    pub is_stopping: bool,
    /// Whether this node's disk has room for the files of an owner.
    pub has_room: bool,
    /// Whether this node has the state in memory.
    pub preparedness: Preparedness,
}

impl Turn {
    /// For a process that follows `give_ups`.
    pub fn new(settings: &Settings, give_ups: GiveUps) -> Self {
        let delay_after_give_up = isolation::limit(settings);
        Self { give_ups, delay_after_give_up, vacant: None, unreached_since: None }
    }

    /// Whether to claim the store now. To be called after each poll.
    pub fn has_come(&mut self, now: Duration, seen: Vacancy, contact: &Contact) -> bool {
        self.vacant.take_if(|(epoch, _)| !seen.is_vacant || *epoch != seen.epoch);
        if contact.has_recent_answer(now) {
            self.unreached_since = None;
        } else if seen.is_vacant {
            self.unreached_since.get_or_insert(seen.epoch);
        }
        seen.is_vacant
            && now >= self.vacant.get_or_insert((seen.epoch, now)).1 + self.delay(seen, contact)
    }

    fn delay(&self, seen: Vacancy, contact: &Contact) -> Duration {
        // It is halved with each later owner, so nodes that cannot reach each other take turns.
        let give_ups = self.give_ups.after(contact);
        let owners_since = seen.epoch.saturating_sub(give_ups.epoch).min(31);
        // So is the delay of a full node, which may be the only one that clients reach.
        let owners_unreached =
            self.unreached_since.map_or(0, |epoch| seen.epoch.saturating_sub(epoch).min(31));
        let delays = [
            (give_ups.in_a_row > 0, self.delay_after_give_up / (1 << owners_since)),
            (self.give_ups.in_a_row > 0, DELAY_IF_UNPROVEN),
            // The owner may have named it, and the others poll less often then.
            (self.give_ups.in_a_row > 0 && contact.has_bye(seen.epoch), 2 * DELAY_FOR_NAMED),
            (seen.preparedness == Preparedness::Preparing, DELAY_WHILE_PREPARING),
            (seen.preparedness == Preparedness::Cold, DELAY_IF_COLD),
            (seen.is_stopping, DELAY_WHILE_STOPPING),
            (!seen.has_room, DELAY_IF_FULL / (1 << owners_unreached)),
            (contact.is_another_named(seen.epoch), DELAY_FOR_NAMED),
        ];
        let delays = delays.into_iter().filter_map(|(applies, delay)| applies.then_some(delay));
        delays.max().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VACANT: Vacancy = Vacancy {
        epoch: 5,
        is_vacant: true,
        is_stopping: false,
        has_room: true,
        preparedness: Preparedness::Prepared,
    };

    fn delay_ms(give_ups: GiveUps, seen: Vacancy, contact: &Contact) -> u64 {
        let mut turn = Turn::new(&Settings::default(), give_ups);
        (0..60_000).find(|ms| turn.has_come(Duration::from_millis(*ms), seen, contact)).unwrap()
    }

    #[test]
    fn the_named_standby_claims_first_and_a_stopping_or_full_one_last() {
        let (none, mut named, mut other) = Default::default();
        Contact::note_bye(&mut named, Duration::ZERO, 5, false);
        Contact::note_bye(&mut other, Duration::ZERO, 5, true);
        assert_eq!(delay_ms(none, VACANT, &named), 0);
        assert_eq!(delay_ms(none, VACANT, &other), 1_500);
        assert_eq!(delay_ms(none, Vacancy { epoch: 6, ..VACANT }, &other), 0);
        assert_eq!(delay_ms(none, Vacancy { is_stopping: true, ..VACANT }, &named), 3_000);
        assert_eq!(delay_ms(none, Vacancy { has_room: false, ..VACANT }, &named), 4_000);
    }

    #[test]
    fn a_prepared_standby_claims_before_a_cold_one_and_one_that_still_prepares() {
        use Preparedness::{Cold, Off, Prepared, Preparing};
        let delays = [Prepared, Off, Cold, Preparing].map(|preparedness| {
            delay_ms(GiveUps::default(), Vacancy { preparedness, ..VACANT }, &Contact::default())
        });
        assert_eq!(delays, [0, 0, 600, 2_000]);
    }

    #[test]
    fn a_full_standby_waits_less_after_each_owner_that_it_has_not_reached() {
        let mut turn = Turn::new(&Settings::default(), GiveUps::default());
        let delays = [5, 6, 7].map(|epoch| {
            let seen = Vacancy { epoch, has_room: false, ..VACANT };
            (0..60_000)
                .find(|ms| turn.has_come(Duration::from_millis(*ms), seen, &Contact::default()))
        });
        assert_eq!(delays, [Some(4_000), Some(2_000), Some(1_000)]);
    }

    #[test]
    fn the_node_that_gave_up_last_claims_last_even_if_it_reaches_an_owner() {
        let mut contact = Contact::default();
        let delay = |epoch, it: &Contact| delay_ms(GiveUps { in_a_row: 1, epoch }, VACANT, it);
        assert_eq!([5, 4, 3].map(|epoch| delay(epoch, &contact)), [8_000, 4_000, 2_000]);
        contact.note_answer(Duration::ZERO);
        assert_eq!(delay(4, &contact), 400);
        contact.note_bye(Duration::ZERO, 5, false);
        assert_eq!(delay(4, &contact), 3_000);
    }
}
