//! What has happened in a simulation, as far as [`super::checks`] need it.

use headwater_replication::layout::Heartbeat;

use super::state::{Ms, SECOND};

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
    pub(super) owner: OfEpoch,
}

#[derive(Default)]
pub(super) struct OfEpoch {
    pub(super) claimed_at: Ms,
    /// The last message of a standby.
    pub(super) reached_at: Option<Ms>,
    /// The next heartbeat is in time until then.
    pub(super) heartbeat_due: Ms,
    /// The arrival of the last heartbeat that was not.
    pub(super) late_at: Option<Ms>,
    /// The last time at which the owner's disk was full.
    pub(super) full_at: Option<Ms>,
}

impl Oracle {
    pub(super) fn new(nodes: usize) -> Self {
        let (give_ups, owner) = (vec![0; nodes], OfEpoch::default());
        Self { served_at: 0, written_at: 0, waiting_since: 0, owners_tried: 0, give_ups, owner }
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
        self.owner = OfEpoch { claimed_at: now, heartbeat_due: now + SECOND, ..OfEpoch::default() };
        self.owners_tried += 1;
    }

    pub(super) fn note_reached(&mut self, now: Ms) {
        self.owner.reached_at = Some(now);
    }

    pub(super) fn note_answered(&mut self, standby: usize) {
        self.give_ups[standby] = 0;
    }

    pub(super) fn note_heartbeat(&mut self, now: Ms, heartbeat: Heartbeat) {
        if now > self.owner.heartbeat_due {
            self.owner.late_at = Some(now);
        }
        self.owner.heartbeat_due =
            now + heartbeat.interval_ms + (heartbeat.interval_ms / 2).min(300);
    }
}
