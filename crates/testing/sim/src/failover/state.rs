//! The models of the store, the network, the clients and the processes.

use std::time::Duration;

use headwater_replication::Settings;
use headwater_replication::failover::{
    Arrivals, Contact, FullDisk, GiveUps, Isolation, Preparedness, Silence, Ticks, Turn,
};
use headwater_replication::layout::{Heartbeat, Member};

/// A time or a duration in milliseconds.
pub(super) type Ms = u64;

pub(super) const SECOND: Ms = 1_000;
pub(super) const NEVER: Ms = Ms::MAX / 2;

/// How long a standby takes to load the state.
const PREPARATION: Ms = 3 * SECOND;

pub(super) fn time(ms: Ms) -> Duration {
    Duration::from_millis(ms)
}

pub(super) fn ms(time: Duration) -> Ms {
    time.as_secs() * SECOND + Ms::from(time.subsec_millis())
}

/// What a poll finds in the store.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Store {
    pub(super) epoch: u64,
    /// The node that has claimed the epoch.
    pub(super) owner: usize,
    pub(super) heartbeat: Option<Heartbeat>,
    /// When the store got that heartbeat, or else the claim. Only the checks know it.
    pub(super) heartbeat_at: Ms,
    pub(super) log_end: u64,
    /// Whether the successor need not wait for the lease.
    pub(super) has_clean_seal: bool,
}

/// The time of the requests of an owner for which the store is slow. Standbys notice only that its
/// heartbeats are late.
#[derive(Debug, Clone, Copy)]
pub(super) struct Slowness {
    pub(super) shortest: Ms,
    pub(super) longest: Ms,
    /// Whether its GETs are as slow as its PUTs, so that its lease lapses.
    pub(super) has_lapses: bool,
    /// The timeout of an attempt to write the heartbeat. It doubles until an attempt succeeds.
    pub(super) timeout: Ms,
}

impl Slowness {
    /// The time of the attempts that time out, if each PUT takes `took`.
    pub(super) fn time_out(&mut self, took: Ms) -> Ms {
        let mut lost = 0;
        while self.timeout <= took {
            (lost, self.timeout) = (lost + self.timeout, 2 * self.timeout);
        }
        lost
    }
}

/// The way of the connections that one node opens to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    Open,
    /// All packets are dropped.
    Silent,
    /// Only the packets on the way back are dropped.
    NoReplies,
    Reset,
}

/// What the clients do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Clients {
    Idle,
    Writers,
    /// They send a request only when their live read has ended.
    Readers,
}

/// The disk of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Disk {
    HasRoom,
    Full,
    /// It has room for a standby, and is full under an owner.
    Small,
}

/// A machine.
pub(super) struct Node {
    /// Whether owners refuse its uplink, so that it proxies.
    pub(super) proxies: bool,
    pub(super) settings: Settings,
    pub(super) has_clients: bool,
    pub(super) disk: Disk,
    /// What it is as a standby, once it has tried to load the state.
    pub(super) preparedness: Preparedness,
    /// The last epoch that was claimed in its data directory.
    pub(super) claimed: Option<u64>,
    /// Until then it runs nothing and answers no packet.
    pub(super) paused_until: Ms,
    pub(super) process: Option<Process>,
    /// Its object in the store.
    pub(super) member: Option<Member>,
    /// When its next timer is due.
    pub(super) wakes_at: Ms,
}

pub(super) struct Process {
    pub(super) started_at: Ms,
    /// The end of the shutdown delay, after a stop signal.
    pub(super) drains_at: Ms,
    pub(super) give_ups: GiveUps,
    /// How often the runs before this one have lost the store.
    pub(super) losses: u32,
    pub(super) contact: Contact,
    pub(super) role: Role,
}

pub(super) enum Role {
    Standby(Box<Standby>),
    Owner(Box<Owner>),
}

pub(super) struct Standby {
    /// The store at the last poll.
    pub(super) known: Store,
    pub(super) silence: Silence,
    pub(super) turn: Turn,
    pub(super) full_disk: FullDisk,
    /// The time of the next question about the owner's disk.
    pub(super) asks_at: Ms,
    /// When it has loaded the state.
    pub(super) prepared_at: Ms,
    pub(super) election: Election,
    pub(super) uplink: Option<Uplink>,
    /// The time of the next ping or connection.
    pub(super) sends_at: Ms,
    pub(super) ticks: Ticks,
    pub(super) ticks_at: Ms,
}

#[derive(Clone, Copy)]
pub(super) enum Election {
    Pausing {
        since: Ms,
    },
    /// The store has answered at the earliest moment, with `found`.
    Polling {
        began: Ms,
        until: Ms,
        found: Store,
    },
    Claiming {
        until: Ms,
    },
}

#[derive(Clone, Copy)]
pub(super) struct Uplink {
    pub(super) epoch: u64,
    pub(super) answered_at: Ms,
}

pub(super) struct Owner {
    pub(super) epoch: u64,
    pub(super) serves_at: Ms,
    pub(super) heartbeats: u64,
    pub(super) heartbeat_at: Ms,
    /// A heartbeat on its way, and when the store gets it.
    pub(super) in_flight: Option<(Ms, Heartbeat)>,
    pub(super) arrivals: Arrivals,
    pub(super) has_readers: bool,
    /// `None` before it serves.
    pub(super) isolation: Option<Isolation>,
    pub(super) ticks_at: Ms,
    /// Whether the next tick is the end of a read of the members.
    pub(super) reads_members: bool,
    /// Set when it serves no more. It ends after its last heartbeat.
    pub(super) ending: Option<Ending>,
}

#[derive(Clone, Copy)]
pub(super) enum Ending {
    Stop,
    GiveUp(GiveUps),
}

impl Process {
    pub(super) fn standby(settings: &Settings, now: Ms, give_ups: GiveUps, losses: u32) -> Self {
        let standby = Standby {
            known: Store::default(),
            silence: Silence::new(settings, time(now)),
            turn: Turn::new(settings, give_ups),
            full_disk: FullDisk::new(time(now), losses),
            asks_at: now + ms(FullDisk::CHECK_INTERVAL),
            prepared_at: now + PREPARATION,
            election: Election::Pausing { since: now },
            uplink: None,
            sends_at: now,
            ticks: Ticks::default(),
            ticks_at: now,
        };
        let role = Role::Standby(Box::new(standby));
        let contact = Contact::default();
        Self { started_at: now, drains_at: NEVER, give_ups, losses, contact, role }
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.drains_at != NEVER
    }
}

impl Node {
    pub(super) fn as_standby(&self) -> Option<&Standby> {
        match &self.process.as_ref()?.role {
            Role::Standby(standby) => Some(standby),
            Role::Owner(_) => None,
        }
    }

    pub(super) fn has_uplink(&self, epoch: u64) -> bool {
        self.as_standby().and_then(|it| it.uplink).is_some_and(|uplink| uplink.epoch == epoch)
    }
}
