//! Deterministic simulation tests of the engine, with a simulated disk and clock.
//!
//! One seed defines one simulation: several runs of the process with clients, faults and background
//! work. Each run ends with a crash and a recovery. Everything that the engine returns, stores and
//! recovers is compared with a simple model. The same seed repeats the same events.
//!
//! Start reading at [`run`], then `world.rs`. `history.rs` defines the states that a crash can
//! leave, `oracle.rs` the comparisons, and [`headwater_testkit::disk`] the power cuts.
//! `world/features.rs` adds retention rules, subscriptions and the change feed, and
//! `world/progress.rs` checks that they finish their work. Some seeds have redactions, here and in
//! clusters: see `workload/redactions.rs`.
//!
//! [`cluster`] simulates several nodes on one object store, [`cluster::split`] several clusters,
//! and [`failover`] the rules for when ownership moves. [`page_loads`] has temporary producers on a
//! server that is short of memory, and [`key_bursts`] streams with many idempotency keys.
//! [`pools`] has the leases of a pool, on one disk and in clusters that split.
//!
//! Gaps: there is no `--paused`, and there are too few streams to fill a wake. A write soon after a
//! start may end one delay of a stalled subscription. The simulated cluster has no HTTP, no faults
//! of the local disk except flipped bits, and no files above 1 MiB. Only its splits have
//! subscriptions and rules. It never answers "no such key" for a manifest version or the end of a
//! log, and gives no three wrong downloads of a key in a row. Only one planned scenario has a
//! replica. Only the simulation of uplinks has API keys, and it has no rate limits, TTLs, leases,
//! redactions or requests on many streams.

mod bug;
mod clock;
pub mod cluster;
mod evidence;
pub mod failover;
mod history;
pub mod key_bursts;
mod model;
mod oracle;
pub mod page_loads;
pub mod pools;
mod record;
mod workload;
mod world;

pub use bug::Bug;
pub use headwater_testkit::disk::Failure;
pub use oracle::Violation;
pub use world::{
    Config, Damage, Explored, PlannedFault, Points, Report, SCENARIOS, SOMETIMES, Start, damage,
    explore, fail_each, fail_each_read, run,
};
