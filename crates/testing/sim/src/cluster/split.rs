//! Splits: up to three clusters in the prefixes of one store, with the faults of [`super`].
//!
//! ```text
//! plan ─► world ─► process ─► prefix ─► network ─► bucket
//!                     └─ clients, operator ─► seen
//! ```
//! The first cluster splits, and then perhaps one of the two sides. Clients ask each cluster for
//! each bucket, as if all routes were stale. `seen.rs` has the rules for the answers, and
//! `aftermath.rs` those for the end. `pool.rs` adds a pool, and `redactions.rs` redactions.

mod aftermath;
mod clients;
mod config;
mod operator;
mod plan;
mod pool;
mod prefix;
mod process;
mod redactions;
mod seen;
mod shared;
mod world;

pub use self::config::{Bug, Config, Death};
use self::world::World;
pub use super::events::SPLIT_EVENTS as EVENTS;
use crate::oracle::Violation;
use crate::world::{Report, guarded};

/// A bug must be detected within this many seeds.
pub const SEEDS_FOR_A_BUG: u64 = 300;

/// Runs the simulation of `seed`.
pub fn run(seed: u64, config: Config) -> Report {
    let mut world = World::new(seed, config);
    let violation = guarded(|| plan::run(&mut world)).err();
    let envs = &world.shared.envs;
    let mut coverage = envs[0].counts();
    let happened = coverage.contains_key("node: crash");
    coverage.retain(|event, _| EVENTS.contains(event));
    coverage.extend(&world.shared.pool_history.borrow().counts);
    let (trace, lines) = (envs[0].trace.hash(), envs[0].trace.lines());
    Report { trace, lines, coverage, happened, violation }
}

/// The first seed from `start` on that detects `bug`, with the violation.
pub fn detect(bug: Bug, start: u64) -> Option<(u64, Violation)> {
    let config = Config { bug: Some(bug), ..Config::default() };
    (start..start + SEEDS_FOR_A_BUG).find_map(|seed| Some((seed, run(seed, config).violation?)))
}

/// Kills the owner of the source after each `stride`th of its requests in a split without other
/// faults, and then that of the target. Returns the number of runs.
///
/// # Errors
/// The first violation.
pub fn kill_after_each_request(seed: u64, stride: usize) -> Result<u64, Violation> {
    let mut runs = 0;
    for death in [Death::OfSource, Death::OfTarget] {
        for death in (1..).step_by(stride).map(death) {
            let report = run(seed, Config { death: Some(death), ..Config::default() });
            if let Some(violation) = report.violation {
                return Err(violation.prefixed(&format!("seed {seed}, {death:?}")));
            }
            if !report.happened {
                break;
            }
            runs += 1;
        }
    }
    Ok(runs)
}
