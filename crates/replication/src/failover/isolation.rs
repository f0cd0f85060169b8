//! A network fault can cut an owner off from all clients and standbys while it still reaches the
//! store. Its heartbeats in the store then go on, so no standby takes over, and nobody is served. A
//! standby cannot detect this, since it may itself be the node that is cut off. Only the owner
//! knows that nothing reaches it, so this module decides when the owner gives up the store.
//!
//! ```text
//! nothing arrives ─► a standby waits ─► end live reads ─► still nothing arrives ─► give up
//! ```
//! When nothing has arrived for a while, the owner looks in the store for a standby that is running
//! but has no connection to it. If there is one, the owner ends its live reads: these readers send
//! nothing, but reconnect if they can reach it. If there is still no request, it gives up, and
//! restarts as a standby.

use std::time::Duration;

use headwater_core::ids::WallTime;

use super::contact::Contact;
use crate::layout::Member;
use crate::settings::Settings;

/// The shortest limit. A standby whose uplink is refused asks every 5 s.
const LIMIT_MIN: Duration = Duration::from_secs(6);

/// The limit of an owner that no standby has reached. It doubles from the first value to the
/// second, so that ownership rarely moves between idle nodes that cannot reach each other.
const UNREACHED_LIMIT: [Duration; 2] = [Duration::from_secs(30), Duration::from_mins(10)];

/// A longer time between two ticks is a pause of the process, in which nothing could arrive.
const TICK_MAX: Duration = Duration::from_secs(1);

/// The time between two reads of the members while there are standbys.
const READ_INTERVAL: Duration = Duration::from_secs(1);

/// The owner's watch over what reaches it.
#[derive(Debug, Clone)]
pub struct Isolation {
    limit: Duration,
    /// The give-ups before this epoch. `None` once a standby has reached this owner.
    unreached: Option<GiveUps>,
    arrivals: Arrivals,
    ticked_at: Duration,
    /// For how long nothing has arrived.
    alone: Duration,
    /// The value of `alone` when the live reads were ended.
    reads_ended: Option<Duration>,
    next_read: Duration,
}

/// Counters of what has reached a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Arrivals {
    /// Checks of standbys, and messages on uplinks.
    pub from_standbys: u64,
    /// Requests, without health checks and metrics.
    pub from_clients: u64,
}

/// What the members in the store say about standbys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standbys {
    /// None has reported recently.
    None,
    /// Each has last reported an uplink. So has one that has died since.
    Connected,
    /// One runs, and has no uplink.
    Waiting,
}

/// What an isolated owner has to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remedy {
    /// End all live reads. Readers that can reach the owner show that by reconnecting.
    EndLiveReads,
    /// Leave the store to the standbys, and restart with this record.
    GiveUp(GiveUps),
}

/// What a node remembers across its restart after it has given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GiveUps {
    /// How often it has given up without contact to another node in between.
    pub in_a_row: u32,
    /// The epoch that it has given up last.
    pub epoch: u64,
}

/// For how long an owner may be alone that standbys have reached before.
pub(super) fn limit(settings: &Settings) -> Duration {
    settings.takeover_after.max(LIMIT_MIN)
}

impl GiveUps {
    /// Those that still count for a standby with `contact`.
    #[must_use]
    pub fn after(self, contact: &Contact) -> Self {
        if contact.has_had_answer() { Self::default() } else { self }
    }
}

impl Standbys {
    /// Compares the reports of `members` with the wall clock `now`.
    pub fn among<'a>(members: impl IntoIterator<Item = &'a Member>, now: WallTime) -> Self {
        let running = members.into_iter().filter(|it| it.epoch == 0 && it.is_responsive(now));
        let each = running.map(|it| if it.uplinks == 0 { Self::Waiting } else { Self::Connected });
        each.max().unwrap_or(Self::None)
    }
}

impl Isolation {
    /// How often [`Self::tick`] has to be called.
    pub const TICK: Duration = Duration::from_millis(250);

    /// For an owner that begins to serve at `now`.
    pub fn new(settings: &Settings, give_ups: GiveUps, now: Duration, arrivals: Arrivals) -> Self {
        Self {
            limit: limit(settings),
            unreached: Some(give_ups),
            arrivals,
            ticked_at: now,
            alone: Duration::ZERO,
            reads_ended: None,
            next_read: now,
        }
    }

    /// Returns whether the caller has to read the members, and call [`Self::decide`].
    pub fn tick(&mut self, now: Duration, arrivals: Arrivals) -> bool {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.ticked_at, now));
        self.alone += elapsed.min(TICK_MAX);
        let before = std::mem::replace(&mut self.arrivals, arrivals);
        if arrivals.from_standbys != before.from_standbys {
            (self.unreached, self.next_read) = (None, now);
        }
        if arrivals != before {
            (self.alone, self.reads_ended) = (Duration::ZERO, None);
        }
        now >= self.next_read && self.alone + self.grace() >= self.current_limit()
    }

    /// What the owner of `epoch` has to do. `arrivals` are counted after the read of `standbys`.
    pub fn decide(
        &mut self,
        now: Duration,
        arrivals: Arrivals,
        standbys: Standbys,
        epoch: u64,
    ) -> Option<Remedy> {
        if !self.tick(now, arrivals) {
            return None;
        }
        // Each read is billed, and a single node may be idle for ever.
        let pause = if standbys == Standbys::None { Member::INTERVAL } else { READ_INTERVAL };
        self.next_read = now + pause;
        if standbys != Standbys::Waiting {
            self.reads_ended = None;
            return None;
        }
        let Some(ended) = self.reads_ended else {
            self.reads_ended = Some(self.alone);
            return Some(Remedy::EndLiveReads);
        };
        let in_a_row = self.unreached.map_or(0, |it| it.in_a_row).saturating_add(1);
        (self.alone >= ended + self.grace()).then_some(Remedy::GiveUp(GiveUps { in_a_row, epoch }))
    }

    /// The time for readers to reconnect, and for a standby that has just started to connect.
    fn grace(&self) -> Duration {
        self.limit / 2
    }

    fn current_limit(&self) -> Duration {
        let Some(give_ups) = self.unreached else { return self.limit };
        let [shortest, longest] = UNREACHED_LIMIT;
        let doubled = shortest.saturating_mul(2u32.saturating_pow(give_ups.in_a_row));
        doubled.min(longest).max(self.limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The remedies in one hour, with their times in seconds. `world` gets the time too.
    fn remedies(in_a_row: u32, world: impl Fn(u64) -> (Arrivals, Standbys)) -> Vec<(u64, Remedy)> {
        let (give_ups, mut remedies) = (GiveUps { in_a_row, epoch: 1 }, Vec::new());
        let mut isolation =
            Isolation::new(&Settings::default(), give_ups, Duration::ZERO, Arrivals::default());
        for second in 0..3_600 {
            let (now, (arrivals, standbys)) = (Duration::from_secs(second), world(second));
            if isolation.tick(now, arrivals)
                && let Some(remedy) = isolation.decide(now, arrivals, standbys, 7)
            {
                remedies.push((second, remedy));
                if remedy != Remedy::EndLiveReads {
                    break;
                }
            }
        }
        remedies
    }

    fn gives_up(second: u64, in_a_row: u32) -> [(u64, Remedy); 2] {
        let give_up = Remedy::GiveUp(GiveUps { in_a_row, epoch: 7 });
        [(second - 4, Remedy::EndLiveReads), (second, give_up)]
    }

    #[test]
    fn an_owner_gives_up_when_the_last_message_of_a_standby_is_too_old() {
        let until_100 = |it: u64| Arrivals { from_standbys: it.min(100), from_clients: 0 };
        assert_eq!(remedies(3, |it| (until_100(it), Standbys::Waiting)), gives_up(108, 1));
    }

    #[test]
    fn the_limit_of_an_unreached_owner_doubles_up_to_ten_minutes() {
        for (in_a_row, second) in [(0, 30), (1, 60), (4, 480), (5, 600), (99, 600)] {
            let seen = remedies(in_a_row, |_| (Arrivals::default(), Standbys::Waiting));
            assert_eq!(seen, gives_up(second, in_a_row + 1));
        }
    }

    #[test]
    fn an_owner_stays_with_clients_and_without_a_waiting_standby() {
        let clients = |second| Arrivals { from_standbys: 1, from_clients: second / 7 };
        let seen = remedies(0, |second| (clients(second), Standbys::Waiting));
        assert!(seen.iter().all(|(_, remedy)| *remedy == Remedy::EndLiveReads));
        for standbys in [Standbys::None, Standbys::Connected] {
            assert_eq!(remedies(0, |_| (Arrivals::default(), standbys)), []);
        }
    }

    #[test]
    fn a_new_standby_gets_time_to_connect_to_an_idle_owner() {
        let world = |second: u64| {
            let arrivals =
                Arrivals { from_standbys: second.saturating_sub(1_003), from_clients: 0 };
            (arrivals, if second < 1_000 { Standbys::None } else { Standbys::Waiting })
        };
        assert_eq!(remedies(0, world), [(1_001, Remedy::EndLiveReads)]);
    }
}
