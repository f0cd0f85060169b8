//! Whether a standby claims the store after a poll.
//!
//! It decides in two steps, because the room that a claim needs costs requests to the store:
//! [`Poll::occasion`] says whether a claim is possible, the standby checks its disk for that, and
//! [`Poll::claim`] decides.

use std::time::Duration;

use super::contact::Contact;
use super::full_disk::FullDisk;
use super::turn::{Preparedness, Turn, Vacancy};

/// What a standby knows after a poll, before it checks its disk.
#[derive(Debug, Clone, Copy)]
pub struct Poll {
    /// The newest epoch in the store.
    pub epoch: u64,
    /// Whether its owner has stopped or is silent.
    pub is_vacant: bool,
    /// Whether this node has got a stop signal.
    pub is_stopping: bool,
    /// Whether this node has the state in memory.
    pub preparedness: Preparedness,
    /// What this node has heard from the owner.
    pub contact: Contact,
}

/// Why a standby may claim the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Occasion {
    /// The owner has stopped or is silent.
    Vacancy,
    /// The owner refuses writes, because its disk is full.
    FullOwner,
}

/// What a standby could do with its disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Room {
    /// It could take over and accept writes.
    Enough,
    /// It could take over, but would soon refuse writes.
    Little,
    /// It could not copy the tail, or not even record its claim: no block or inode is free, or the
    /// disk is read-only.
    Nothing,
}

/// A standby's check of its disk.
#[derive(Debug, Clone, Copy)]
pub struct DiskCheck {
    /// What it was made for. Without an occasion, it leaves out the log that a claim has to copy.
    pub occasion: Option<Occasion>,
    /// What it has found.
    pub room: Room,
}

impl Poll {
    /// Why the standby may claim the store, if its disk has room.
    pub fn occasion(&self, now: Duration, full_disk: FullDisk) -> Option<Occasion> {
        if self.is_vacant {
            return Some(Occasion::Vacancy);
        }
        let seen = self.with_room(Room::Enough);
        full_disk.replaces_owner(now, seen, &self.contact).then_some(Occasion::FullOwner)
    }

    /// Why the standby claims the store now, if it does. To be called after each poll.
    pub fn claim(
        &self,
        now: Duration,
        disk: DiskCheck,
        turn: &mut Turn,
        full_disk: FullDisk,
    ) -> Option<Occasion> {
        let seen = self.with_room(disk.room);
        // The turn has to see each poll, even one that allows no claim.
        let has_turn = turn.has_come(now, seen, &self.contact);
        if disk.occasion.is_none() || disk.room == Room::Nothing {
            None
        } else if full_disk.replaces_owner(now, seen, &self.contact) {
            Some(Occasion::FullOwner)
        } else {
            has_turn.then_some(Occasion::Vacancy)
        }
    }

    fn with_room(&self, room: Room) -> Vacancy {
        let Self { epoch, is_vacant, is_stopping, preparedness, contact: _ } = *self;
        Vacancy { epoch, is_vacant, is_stopping, has_room: room == Room::Enough, preparedness }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::failover::GiveUps;
    use crate::settings::Settings;

    const ROOMS: [Room; 3] = [Room::Enough, Room::Little, Room::Nothing];

    #[derive(Clone, Copy, PartialEq)]
    enum Owner {
        Healthy,
        Full,
        Gone,
    }

    /// The second of the claim, and its reason. `check` is the standby's check of its disk.
    fn first_claim(
        owner: Owner,
        check: impl Fn(Option<Occasion>) -> DiskCheck,
    ) -> Option<(u64, Occasion)> {
        let mut turn = Turn::new(&Settings::default(), GiveUps::default());
        let full_disk = FullDisk::new(Duration::ZERO, 0);
        let mut poll = Poll {
            epoch: 5,
            is_vacant: owner == Owner::Gone,
            is_stopping: false,
            preparedness: Preparedness::Prepared,
            contact: Contact::default(),
        };
        (0..60).find_map(|second| {
            let now = Duration::from_secs(second);
            poll.contact.note_disk(now, poll.epoch, owner == Owner::Full);
            let disk = check(poll.occasion(now, full_disk));
            Some((second, poll.claim(now, disk, &mut turn, full_disk)?))
        })
    }

    fn claims_by_room(owner: Owner) -> [Option<(u64, Occasion)>; 3] {
        ROOMS.map(|room| first_claim(owner, |occasion| DiskCheck { occasion, room }))
    }

    #[test]
    fn a_vacant_store_is_claimed_later_with_little_room_and_never_without_any() {
        let expected = [Some((0, Occasion::Vacancy)), Some((4, Occasion::Vacancy)), None];
        assert_eq!(claims_by_room(Owner::Gone), expected);
    }

    #[test]
    fn an_owner_is_replaced_only_if_it_is_full_and_the_standby_is_not() {
        assert_eq!(claims_by_room(Owner::Full), [Some((4, Occasion::FullOwner)), None, None]);
        assert_eq!(claims_by_room(Owner::Healthy), [None; 3]);
    }

    #[test]
    fn a_check_that_has_left_out_the_log_allows_no_claim() {
        let check = DiskCheck { occasion: None, room: Room::Enough };
        assert_eq!(first_claim(Owner::Full, |_| check), None);
    }
}
