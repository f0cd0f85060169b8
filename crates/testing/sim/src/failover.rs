//! The rules of [`headwater_replication::failover`] in a cluster of two, three or five nodes, some
//! with the rules of release `2c10673`.
//!
//! ```text
//! plan ─► world ─► standby, owner ─► the rules
//!           └─► oracle ─► checks
//! ```
//! Only the rules are the server's own. The store, the network and the processes are small models
//! without data, so a seed covers minutes of faults in milliseconds. [`crate::cluster`] checks that
//! no failover loses data.

mod checks;
mod full_disks;
mod oracle;
mod owner;
mod plan;
mod silences;
mod standby;
mod state;
mod world;

use derive_more::Display;

use self::world::World;
use crate::oracle::Violation;
use crate::world::Report;

/// The rare events that many seeds must reach.
pub const EVENTS: &[&str] = &[
    "claim after a give-up",
    "claim after a lost uplink",
    "claim after missed pings",
    "claim after silence",
    "claim from a full owner",
    "claim while cold",
    "claim while full",
    "claim while preparing",
    "claim while stopping",
    "drill: all disks full",
    "drill: cut-off standby",
    "drill: full owner",
    "drill: full standby",
    "drill: killed owner",
    "drill: partition and slow store",
    "drill: rolling restart",
    "drill: short pauses",
    "drill: silent owner",
    "drill: slow store",
    "drill: small disks",
    "drill: unreachable owner",
    "owner fenced",
    "owner gives up",
    "owner gives up again",
    "readers reconnect",
];

/// An injected bug, which the oracle must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display("{self:?}")]
pub enum Bug {
    /// A standby claims after a lost uplink, although the heartbeat goes on.
    ResetAloneTakesOver,
    /// The checks of a load balancer keep an isolated owner from giving up.
    HealthCheckCountsAsClient,
    /// An owner that no standby has reached always waits for the shortest time.
    NoDoubling,
    /// An isolated owner gives up without ending its live reads first.
    LiveReadsNotEnded,
    /// The owner names no successor.
    NoSuccessor,
    /// A standby ignores the interval in the owner's heartbeat.
    OwnLimitOnly,
    /// No standby asks the owner about its disk.
    FullOwnerStays,
    /// A standby acts as if its disk had room.
    OwnDiskIgnored,
    /// A node that has lost the store replaces a full owner without a pause.
    LossesForgotten,
    /// A standby claims when the owner misses its pings, although the heartbeat goes on.
    PingsAloneTakeOver,
    /// A standby keeps its early limit, although the owner has written while it missed pings.
    PartitionIgnored,
    /// A standby ignores the frames of an owner whose lease has lapsed.
    LapseCountsAsSilence,
    /// A standby counts the ticks that it has missed while it was paused.
    OwnPauseCounts,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Self; 13] = [
        Self::ResetAloneTakesOver,
        Self::HealthCheckCountsAsClient,
        Self::NoDoubling,
        Self::LiveReadsNotEnded,
        Self::NoSuccessor,
        Self::OwnLimitOnly,
        Self::FullOwnerStays,
        Self::OwnDiskIgnored,
        Self::LossesForgotten,
        Self::PingsAloneTakeOver,
        Self::PartitionIgnored,
        Self::LapseCountsAsSilence,
        Self::OwnPauseCounts,
    ];

    /// It must be detected within this many seeds.
    pub const SEEDS_MAX: u64 = 500;

    /// The first seed from `start` on that detects it, with the violation.
    pub fn detect(self, start: u64) -> Option<(u64, Violation)> {
        let config = Config { bug: Some(self), lines: false };
        (start..start + Self::SEEDS_MAX).find_map(|seed| Some((seed, run(seed, config).violation?)))
    }
}

/// Settings of a simulation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Config {
    /// The injected bug, if any.
    pub bug: Option<Bug>,
    /// Whether to keep the trace as text.
    pub lines: bool,
}

/// Runs the simulation of `seed`.
pub fn run(seed: u64, config: Config) -> Report {
    let mut world = World::new(seed, config);
    let violation = plan::run(&mut world).err();
    world.into_report(violation)
}
