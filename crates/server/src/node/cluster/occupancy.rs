//! A node that has reached `--max-connections` makes new clients wait. If other nodes have room, it
//! should fail its readiness check, so that the load balancer sends new clients to them. But if all
//! nodes are full and all do that, an overload becomes an outage.
//!
//! So a node leaves the load balancer only if it has been full for [`BURST_MAX`], and at least half
//! of the nodes have just reported that they have room. An overload of all nodes only makes clients
//! wait.
//!
//! The nodes cannot all be out at once: a report of room counts only for [`REPORT_LIFETIME`], so it
//! expires before its sender can have been full for long enough to leave.

use std::time::Duration;

use headwater_core::wire::query::ReadyRole;

/// A node that is full for less than this stays.
const BURST_MAX: Duration = Duration::from_secs(3);

/// How long another node's report of room counts, from the request for it.
pub(crate) const REPORT_LIFETIME: Duration = Duration::from_secs(2);

/// A node has room while more than one of this many connections is free.
const ROOM_DIVISOR: u64 = 10;

/// The use of this node's connections, and what it knows of the other nodes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Occupancy {
    full_since: Option<Duration>,
    has_room: bool,
    elsewhere: RoomElsewhere,
}

/// Whether enough other nodes have reported room: among all, and among the standbys.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RoomElsewhere {
    pub(crate) asked_at: Duration,
    pub(crate) among_all: bool,
    pub(crate) among_standbys: bool,
}

impl Occupancy {
    /// Records the number of open connections, served or waiting.
    pub(crate) fn note_connections(&mut self, now: Duration, open: u64, served_max: u64) {
        self.full_since = (open >= served_max).then_some(self.full_since.unwrap_or(now));
        self.has_room = open < served_max - served_max / ROOM_DIVISOR;
    }

    pub(crate) fn note_room(&mut self, elsewhere: RoomElsewhere) {
        self.elsewhere = elsewhere;
    }

    pub(crate) fn is_full(&self) -> bool {
        self.full_since.is_some()
    }

    /// Whether this node can take the new clients of a full one.
    pub(crate) fn has_room(&self) -> bool {
        self.has_room
    }

    /// Whether a balancer that checks for `role` has a better node for new clients.
    pub(crate) fn should_leave(&self, now: Duration, role: ReadyRole) -> bool {
        let has_alternative = match role {
            ReadyRole::Owner => false,
            ReadyRole::Any => self.elsewhere.among_all,
            ReadyRole::Standby => self.elsewhere.among_standbys,
        };
        has_alternative
            && now < self.elsewhere.asked_at + REPORT_LIFETIME
            && self.full_since.is_some_and(|since| now >= since + BURST_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn on_the_owner(asked_at: Duration) -> RoomElsewhere {
        RoomElsewhere { asked_at, among_all: true, among_standbys: false }
    }

    #[test]
    fn a_node_leaves_after_a_burst_and_only_while_a_report_is_fresh() {
        let mut node = Occupancy::default();
        node.note_connections(Duration::ZERO, 40, 40);
        node.note_room(on_the_owner(2 * SECOND));
        let leaves = |role| [2, 3, 4].map(|seconds| node.should_leave(seconds * SECOND, role));
        assert_eq!(leaves(ReadyRole::Any), [false, true, false]);
        assert_eq!(leaves(ReadyRole::Standby), [false; 3]);
        assert_eq!(leaves(ReadyRole::Owner), [false; 3]);
    }

    #[test]
    fn no_course_of_the_load_takes_both_nodes_out() {
        const SECONDS: u32 = 8;
        // One bit for each node and second says whether it is full. Only reports of room arrive.
        for course in 0..1_u64 << (2 * SECONDS) {
            let mut nodes = [Occupancy::default(); 2];
            for second in 0..SECONDS {
                let (now, bits) = (second * SECOND, course >> (2 * second));
                for no in 0..2 {
                    nodes[no].note_connections(now, (bits >> no) & 1, 1);
                    if nodes[no].has_room() {
                        nodes[1 - no].note_room(on_the_owner(now));
                    }
                }
                assert!(!nodes.iter().all(|it| it.should_leave(now, ReadyRole::Any)), "{course:b}");
            }
        }
    }
}
