//! What has happened in a simulation, as far as [`super::checks`] need it.

use super::state::Ms;

/// The observations of one simulation.
pub(super) struct Oracle {
    /// The last time at which clients were served.
    pub(super) served_at: Ms,
    /// The last time at which a write was accepted.
    pub(super) written_at: Ms,
    /// Since the clients were served, the faults are the same, and the rules could have served
    /// the clients.
    pub(super) waiting_since: Ms,
    /// The claims since then.
    pub(super) owners_tried: usize,
    /// By node: how often it has given up since it had contact with another one.
    pub(super) give_ups: Vec<u32>,
    /// By node: what its last connections to an owner have shown.
    pub(super) links: Vec<Link>,
    pub(super) owner: OfEpoch,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Link {
    /// The first ping since the last answer, if there was one.
    pub(super) unanswered_since: Option<Ms>,
    /// Whether a connection was refused since the last answer.
    pub(super) is_refused: bool,
}

#[derive(Default)]
#[expect(clippy::struct_field_names, reason = "each is the time of an event")]
pub(super) struct OfEpoch {
    pub(super) claimed_at: Ms,
    /// The last message of a standby.
    pub(super) reached_at: Option<Ms>,
    /// The last time at which the owner's disk was full.
    pub(super) full_at: Option<Ms>,
}

impl Oracle {
    pub(super) fn new(nodes: usize) -> Self {
        let (give_ups, owner) = (vec![0; nodes], OfEpoch::default());
        let (served_at, written_at, waiting_since, owners_tried) = Default::default();
        let links = vec![Link::default(); nodes];
        Self { served_at, written_at, waiting_since, owners_tried, give_ups, links, owner }
    }

    /// Records that a fault has begun or ended.
    pub(super) fn note_change(&mut self, now: Ms) {
        (self.waiting_since, self.owners_tried) = (now, 0);
    }

    pub(super) fn note_served(&mut self, now: Ms) {
        self.served_at = now;
        self.note_change(now);
    }

    pub(super) fn note_claim(&mut self, now: Ms) {
        self.owner = OfEpoch { claimed_at: now, ..OfEpoch::default() };
        self.owners_tried += 1;
    }

    pub(super) fn note_reached(&mut self, now: Ms) {
        self.owner.reached_at = Some(now);
    }

    pub(super) fn note_answered(&mut self, standby: usize) {
        (self.give_ups[standby], self.links[standby]) = (0, Link::default());
    }
}
