//! What must hold under any faults. The times here are those of `docs/reference/take-overs.md`,
//! not the constants of the rules.

use super::oracle::{Link, Oracle};
use super::state::{Clients, Disk, Ms, NEVER, SECOND, Store, ms};
use super::world::World;
use crate::oracle::{Check, violation};

/// A ping must be unanswered for this long before a standby takes over early.
const UNANSWERED_MIN: Ms = 2_500;

/// A standby may take over because of a disk that was full this long before its poll.
const FULL_DISK_COUNTS: Ms = 6 * SECOND;

/// An owner is in use for this long after a client or a standby has reached it.
const IN_USE_FOR: Ms = 2 * SECOND;

impl World {
    /// An owner that has not ended is replaced only if its disk is full and that of the standby is
    /// not, or if its heartbeat is missing for as long as the standby's connections to it justify.
    /// The standby has found the store as in `known`, with a poll that began at `polled_at`.
    pub(super) fn check_claim(&self, no: usize, known: Store, polled_at: Ms) -> Check {
        let (node, full_at) = (&self.nodes[no], self.oracle.owner.full_at);
        let is_owner_full = full_at.is_some_and(|at| polled_at <= at + FULL_DISK_COUNTS);
        if known.epoch != self.store.epoch || (is_owner_full && node.disk != Disk::Full) {
            return Ok(());
        }
        let Link { unanswered_since, is_refused } = self.oracle.links[no];
        let takeover_after = ms(node.settings.takeover_after);
        let misses_pings = unanswered_since.is_some_and(|since| self.now >= since + UNANSWERED_MIN);
        let limit = match known.heartbeat.map(|heartbeat| heartbeat.interval_ms) {
            // The time before the poll that has found the claim counts too.
            None => takeover_after * 3 / 4,
            Some(interval) if is_refused => interval + (interval / 2).min(300),
            Some(interval @ ..=1_200) if misses_pings && takeover_after <= 8 * SECOND => {
                2 * interval
            }
            Some(interval) => takeover_after.max(4 * interval),
        };
        let missing_for = self.now - known.heartbeat_at;
        if missing_for < limit {
            return violation!(
                "node {no} deposes an owner {missing_for} ms after its heartbeat, not {limit} ms"
            );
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
