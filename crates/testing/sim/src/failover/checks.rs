//! What must hold under any faults. The times here are those of `docs/reference/take-overs.md`,
//! not the constants of the rules.

use super::oracle::{OfEpoch, Oracle};
use super::state::{Clients, Disk, Ms, NEVER, SECOND, ms};
use super::world::World;
use crate::oracle::{Check, violation};

/// A standby may take over because of a heartbeat that was late this long before its poll.
const LATENESS_COUNTS: Ms = 10 * SECOND;

/// A standby may take over because of a disk that was full this long before its poll.
const FULL_DISK_COUNTS: Ms = 6 * SECOND;

/// An owner is in use for this long after a client or a standby has reached it.
const IN_USE_FOR: Ms = 2 * SECOND;

impl World {
    /// An owner whose heartbeats arrive in time is never replaced, unless it has ended, or its
    /// disk is full and that of the standby is not.
    pub(super) fn check_claim(&self, no: usize, epoch: u64, polled_at: Ms) -> Check {
        let OfEpoch { heartbeat_due, late_at, full_at, .. } = self.oracle.owner;
        let is_owner_full = full_at.is_some_and(|at| polled_at <= at + FULL_DISK_COUNTS);
        if is_owner_full && self.nodes[no].disk != Disk::Full {
            return Ok(());
        }
        let is_in_time =
            self.now <= heartbeat_due && late_at.is_none_or(|at| at + LATENESS_COUNTS < polled_at);
        if epoch == self.store.epoch && is_in_time && self.is_served() {
            return violation!("node {no} deposes an owner whose heartbeats arrive in time");
        }
        Ok(())
    }

    /// An owner that is in use never gives up.
    pub(super) fn check_give_up(&mut self, no: usize) -> Check {
        let Oracle { served_at, give_ups, owner, .. } = &mut self.oracle;
        give_ups[no] = if owner.reached_at.is_some() { 1 } else { give_ups[no] + 1 };
        if self.now < owner.reached_at.unwrap_or(0).max(*served_at) + IN_USE_FOR {
            return violation!("node {no} gives up while clients or standbys reach it");
        }
        Ok(())
    }

    /// Clients that reach a node are served after a bounded wait for each of a few owners.
    pub(super) fn check_wait(&mut self) -> Check {
        if !self.must_serve() {
            self.oracle.note_change(self.now);
            return Ok(());
        }
        let Oracle { waiting_since, owners_tried, give_ups, owner, .. } = &self.oracle;
        let settings = self.nodes.iter().map(|node| ms(node.settings.takeover_after));
        let takeover_after = settings.max().unwrap_or(NEVER);
        let unreached = match owner.reached_at {
            None => ((30 * SECOND) << give_ups[self.store.owner].min(5)).min(600 * SECOND),
            Some(_) => 0,
        };
        // An uplink times out, the members are read, a standby has its turn, and restores.
        let steps = 30 * SECOND + 2 * takeover_after + 40 * self.store_delay;
        let waited = self.now - owner.claimed_at.max(*waiting_since);
        if waited > unreached + steps {
            return violation!("clients have waited {waited} ms for one owner");
        }
        // A slow store changes the order of the claims.
        let rounds = if self.store_delay < 100 { 1 } else { 3 };
        if *owners_tried > rounds * self.nodes.len() + 1 {
            return violation!("{owners_tried} owners in a row have served no client");
        }
        Ok(())
    }

    /// Whether the rules promise to serve the clients. No owner gives up while a standby reaches
    /// it, even one without clients.
    fn must_serve(&self) -> bool {
        let has_node =
            (0..self.nodes.len()).any(|no| self.nodes[no].has_clients && self.is_running(no));
        let is_reached = self.oracle.owner.reached_at.is_some_and(|at| self.now < at + 6 * SECOND);
        self.clients != Clients::Idle && has_node && !(is_reached && self.is_served())
    }

    /// While the faults stay the same for `duration`, each node's wait doubles.
    pub(super) fn check_moves(&self, moves: u64, duration: Ms) -> Check {
        let has_room = self.nodes.iter().all(|node| node.disk == Disk::HasRoom);
        let first_wait = if has_room { 30 * SECOND } else { 5 * SECOND };
        let for_each_node = (duration / first_wait + 1).ilog2() + 1;
        if moves > u64::from(for_each_node) * self.nodes.len() as u64 {
            return violation!("ownership has moved {moves} times in {duration} ms");
        }
        Ok(())
    }
}
