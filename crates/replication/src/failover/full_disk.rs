//! When a standby replaces an owner that is alive, but refuses writes because its disk is full.
//!
//! The disk is only a cache, so any node with room can go on. Each standby knows its own disk, and
//! asks the owner about the other one. If no standby has room, nobody claims, and reads go on.

use std::time::Duration;

use super::contact::Contact;
use super::turn::{Preparedness, Vacancy};

/// How long the owner's disk must stay full. An upload or a compaction may free space in this time.
const FULL_FOR: Duration = Duration::from_secs(4);

/// The same for a cold standby, whose failover ends all reads until it has loaded the streams. A
/// prepared one comes first, even if it asks the owner up to one check later.
const FULL_FOR_IF_COLD: Duration = Duration::from_secs(7);

/// How long a node that has lost the store leaves it to a full owner. The time doubles from the
/// first value to the second with each loss. So ownership rarely moves between nodes whose disks
/// are large enough for a standby, but fill up under an owner.
const PAUSE_AFTER_LOSS: [Duration; 2] = [Duration::from_secs(10), Duration::from_mins(10)];

/// A standby's rule for an owner whose disk is full.
#[derive(Debug, Clone, Copy)]
pub struct FullDisk {
    not_before: Duration,
}

impl FullDisk {
    /// How often a standby asks the owner for [`Contact::note_disk`].
    pub const CHECK_INTERVAL: Duration = Duration::from_secs(2);

    /// A node forgets its losses when it has run for this long.
    pub const LOSSES_LAST: Duration = Duration::from_hours(1);

    /// For a process that starts at `now`, after its node has lost the store `losses` times.
    pub fn new(now: Duration, losses: u32) -> Self {
        let [shortest, longest] = PAUSE_AFTER_LOSS;
        let factor = losses.checked_sub(1).map_or(0, |doublings| 2u32.saturating_pow(doublings));
        Self { not_before: now + shortest.saturating_mul(factor).min(longest) }
    }

    /// Whether to claim the store now, although its owner serves. To be called after each poll.
    pub fn replaces_owner(self, now: Duration, seen: Vacancy, contact: &Contact) -> bool {
        let full_for = contact.owner_full_for(now, seen.epoch);
        let has_waited = match seen.preparedness {
            Preparedness::Prepared | Preparedness::Off => full_for >= FULL_FOR,
            Preparedness::Cold => full_for >= FULL_FOR_IF_COLD,
            // The owner serves reads until this node has the state.
            Preparedness::Preparing => false,
        };
        seen.has_room && !seen.is_stopping && now >= self.not_before && has_waited
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERVED: Vacancy = Vacancy {
        epoch: 5,
        is_vacant: false,
        is_stopping: false,
        has_room: true,
        preparedness: Preparedness::Off,
    };

    /// The second of the claim. `answer` has the owner's answer in each even second, if any.
    fn claim(losses: u32, seen: Vacancy, answer: impl Fn(u64) -> Option<bool>) -> Option<u64> {
        let rule = FullDisk::new(Duration::ZERO, losses);
        let mut contact = Contact::default();
        (0..3_600).step_by(2).find(|second| {
            let now = Duration::from_secs(*second);
            if let Some(is_full) = answer(*second) {
                contact.note_disk(now, 5, is_full);
            }
            rule.replaces_owner(now, seen, &contact)
        })
    }

    #[test]
    fn a_standby_with_room_replaces_an_owner_that_stays_full() {
        assert_eq!(claim(0, SERVED, |second| Some(second >= 100)), Some(104));
        assert_eq!(claim(0, SERVED, |second| Some(second % 6 > 0)), None);
    }

    #[test]
    fn a_cold_standby_comes_after_a_prepared_one_and_none_claims_while_it_prepares() {
        use Preparedness::{Cold, Prepared, Preparing};
        let seconds = [Prepared, Cold, Preparing]
            .map(|preparedness| claim(0, Vacancy { preparedness, ..SERVED }, |_| Some(true)));
        assert_eq!(seconds, [Some(4), Some(8), None]);
    }

    #[test]
    fn a_full_or_stopping_standby_leaves_the_store_to_a_full_owner() {
        for seen in [Vacancy { has_room: false, ..SERVED }, Vacancy { is_stopping: true, ..SERVED }]
        {
            assert_eq!(claim(0, seen, |_| Some(true)), None);
        }
    }

    #[test]
    fn old_answers_and_those_of_an_earlier_owner_do_not_count() {
        assert_eq!(claim(0, Vacancy { epoch: 6, ..SERVED }, |_| Some(true)), None);
        assert_eq!(claim(3, SERVED, |second| (second < 20).then_some(true)), None);
    }

    #[test]
    fn the_pause_doubles_with_each_loss_up_to_ten_minutes() {
        let seconds = [1, 2, 3, 7, u32::MAX].map(|losses| claim(losses, SERVED, |_| Some(true)));
        assert_eq!(seconds, [10, 20, 40, 600, 600].map(Some));
    }
}
