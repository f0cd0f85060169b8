//! Lets each disk call fail once, in scripts that together use all features of the engine.

use headwater_storage::Kind;
use headwater_testkit::disk::{Failure, Nth};

use super::World;
use super::script::{Op, options};
use crate::oracle::{Check, Violation, violation};

/// A script: the preparation, and the part in which each disk call fails in turn.
struct Scenario {
    name: &'static str,
    before: &'static [Op],
    part: &'static [Op],
}

use Op::{
    Append, AppendBy, Batch, Checkpoint, Close, Commit, Create, CreateShort, Delete, Fork, Kill,
    Maintenance, Pass, Retain, Snapshot, Stop,
};

const ALL_SCENARIOS: [Scenario; 14] = [
    Scenario {
        name: "create and append",
        before: &[],
        part: &[Create(0), Append(0), Commit, Append(0), Append(0), Commit],
    },
    Scenario {
        name: "producer",
        before: &[Create(0), Commit],
        part: &[AppendBy(0), Commit, AppendBy(0), AppendBy(0), Commit],
    },
    Scenario {
        name: "close",
        before: &[Create(0), Append(0), Commit],
        part: &[Close(0), Append(0), Commit],
    },
    Scenario {
        name: "delete",
        before: &[Create(0), Append(0), Commit],
        part: &[Delete(0), Commit, Create(0), Append(0), Commit],
    },
    Scenario {
        name: "fork",
        before: &[Create(0), Append(0), Commit],
        part: &[Fork(0, 1), Append(1), Commit, Delete(0), Commit],
    },
    Scenario {
        name: "fork chain",
        before: &[Create(0), Append(0), Fork(0, 1), Append(1), Commit],
        part: &[
            Fork(1, 2),
            Append(2),
            Commit,
            Fork(2, 3),
            Delete(1),
            Delete(2),
            Commit,
            Maintenance,
        ],
    },
    Scenario {
        name: "snapshot",
        before: &[Create(0), Append(0), Commit],
        part: &[Snapshot(0), Commit, Append(0), Snapshot(0), Commit],
    },
    Scenario {
        name: "retain",
        before: &[Create(0), Append(0), Append(0), Snapshot(0), Commit],
        part: &[Append(0), Retain(0), Commit, Checkpoint, Maintenance],
    },
    Scenario {
        name: "batch",
        before: &[Create(0), Commit],
        part: &[Batch(0), Commit, Batch(0), Commit],
    },
    Scenario {
        name: "checkpoint",
        before: &[Create(0), Append(0), Commit],
        part: &[Checkpoint, Append(0), Checkpoint, Append(0), Commit],
    },
    Scenario {
        name: "compaction and merge",
        before: &[
            Create(0),
            Create(1),
            Append(0),
            Append(1),
            Append(0),
            Append(1),
            Append(0),
            Commit,
            Append(0),
            Append(0),
            Append(1),
            Append(0),
            Append(0),
            Append(1),
            Commit,
        ],
        part: &[Checkpoint, Maintenance, Delete(1), Commit, Checkpoint, Maintenance],
    },
    Scenario {
        name: "recovery",
        before: &[Create(0), Append(0), Commit, Checkpoint, Append(0), Append(0), Commit],
        part: &[Kill],
    },
    Scenario {
        name: "expiry",
        before: &[CreateShort(0), Create(1), Append(0), Commit],
        part: &[Pass(5_000), Maintenance, Commit, Checkpoint, Maintenance],
    },
    Scenario {
        name: "clean stop",
        before: &[Create(0), Append(0), Commit],
        part: &[Append(0), Stop, Append(0), Commit],
    },
];

/// Number of scenarios.
pub const SCENARIOS: usize = ALL_SCENARIOS.len();

/// Results for one scenario.
#[derive(Debug)]
pub struct Points {
    /// Name of the scenario.
    pub scenario: &'static str,
    /// Number of failed calls, each in a separate simulation.
    pub points: u64,
    /// Violations, with the number of the failed call.
    pub violations: Vec<(u64, Violation)>,
}

/// Lets each matching call of a scenario fail, once or permanently.
pub fn fail_each(scenario: usize, failure: Failure, sticky: bool) -> Points {
    let script = &ALL_SCENARIOS[scenario];
    let mut points = Points { scenario: script.name, points: 0, violations: Vec::new() };
    for after in 0.. {
        let nth = Nth { failure, after, sticky, hits: 0 };
        match super::guarded(|| run(script, nth)) {
            Ok(false) => break,
            Ok(true) => {}
            Err(violation) => points.violations.push((after, violation)),
        }
        points.points += 1;
    }
    points
}

/// Runs a scenario. Returns false if it ended before the chosen call.
fn run(script: &Scenario, nth: Nth) -> Check<bool> {
    let mut world = World::scripted(options())?;
    world.follow(script.before)?;
    world.disk.with(|medium| medium.faults.nth = Some(nth));
    world.follow(script.part)?;
    let hits = world.disk.with(|medium| medium.faults.nth.map_or(0, |nth| nth.hits));
    if hits == 0 {
        return Ok(false);
    }
    if !world.down {
        // The process still runs: the disk was full, and has space again.
        world.disk.with(|medium| {
            medium.faults.nth = None;
            medium.full = false;
        });
        world.follow(&[Create(9), Append(9), Commit])?;
        world.check()?;
    }
    restart_after_failure(&mut world, nth)?;
    world.follow(&[Create(8), Append(8), AppendBy(8), Commit])?;
    world.compare()?;
    Ok(true)
}

/// Restarts after the failure. While the disk still fails, the start may fail, too.
fn restart_after_failure(world: &mut World, nth: Nth) -> Check {
    let power_cut = nth.after % 2 == 1;
    let _unanswered = world.end_process();
    world.disk = world.disk.crash(power_cut);
    if nth.sticky {
        world.disk.with(|medium| medium.faults.nth = Some(Nth { after: 0, hits: 0, ..nth }));
        let opened = headwater_engine::Engine::open(world.dependencies(), world.options.clone());
        if let Err(error) = opened
            && matches!(error.0.kind, Kind::Corrupt | Kind::Format)
        {
            return violation!("a disk that fails passes for a damaged one: {}", error.0);
        }
        world.disk = world.disk.crash(!power_cut);
    }
    world.disk.with(|medium| medium.faults.nth = None);
    world.restart()?;
    if world.down {
        return violation!("the data directory does not open on a healthy disk");
    }
    world.compare()
}
