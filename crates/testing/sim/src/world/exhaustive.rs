//! Tries every short sequence of operations, and every state that a power cut at any point of it
//! can leave.
//!
//! Only the last operation of a sequence is examined, since the earlier ones were examined with
//! shorter sequences. Two optimizations hide no errors. Of equal disks, only one is opened per
//! operation. And nothing is opened after an operation that changed neither the disk nor the set of
//! durable changes: the disks are the same as before, and the oracle would only allow more.

use std::sync::Arc;

use Op::{Append, AppendBy, Checkpoint, Close, Commit, Create, Delete, Fork, Retain, Snapshot};
use headwater_engine::{Dependencies, Engine};
use headwater_testkit::disk::FaultDisk;

use super::World;
use super::script::{Op, options};
use crate::history::History;
use crate::oracle::{self, Check, Violation, violation};

/// The operations: on two streams, the log and the checkpoint.
const OPS: [Op; 18] = [
    Create(0),
    Create(1),
    Append(0),
    Append(1),
    AppendBy(0),
    AppendBy(1),
    Close(0),
    Close(1),
    Delete(0),
    Delete(1),
    Fork(0, 2),
    Fork(1, 3),
    Snapshot(0),
    Snapshot(1),
    Retain(0),
    Retain(1),
    Commit,
    Checkpoint,
];

/// Content at the start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// Nothing.
    Empty,
    /// Two streams with messages, one with a snapshot, and a change that is not durable yet.
    Used,
}

/// Results of the search.
#[derive(Debug, Default)]
pub struct Explored {
    /// Sequences of operations.
    pub sequences: u64,
    /// States that were opened and compared.
    pub states: u64,
    /// Points in time with more states than were tried.
    pub capped: u64,
    /// Violations.
    pub violations: Vec<Violation>,
}

/// Tries every sequence of up to `length` operations. Only sequences whose first operation belongs
/// to `part` of `parts` are tried.
pub fn explore(start: Start, length: usize, (part, parts): (usize, usize)) -> Explored {
    let mut explored = Explored::default();
    let mut sequence = Vec::new();
    for (_, op) in OPS.iter().enumerate().filter(|(no, _)| no % parts == part) {
        sequence.push(*op);
        descend(start, length, &mut sequence, &mut explored);
        sequence.pop();
    }
    explored
}

fn descend(start: Start, length: usize, sequence: &mut Vec<Op>, explored: &mut Explored) {
    explored.sequences += 1;
    if let Err(Violation(why)) = super::guarded(|| examine(start, sequence, explored)) {
        explored.violations.push(Violation(format!("{start:?} {sequence:?}: {why}")));
    }
    if sequence.len() == length {
        return;
    }
    for op in OPS {
        sequence.push(op);
        descend(start, length, sequence, explored);
        sequence.pop();
    }
}

/// Runs a sequence, and opens all states that its last operation can leave.
fn examine(start: Start, sequence: &[Op], explored: &mut Explored) -> Check {
    let mut world = World::scripted(options())?;
    if start == Start::Used {
        world.follow(&[Create(0), Append(0), Create(1), AppendBy(1), Snapshot(1), Commit])?;
        world.follow(&[Append(1)])?;
    }
    let Some((last, before)) = sequence.split_last() else { return Ok(()) };
    world.follow(before)?;
    if *last == Checkpoint {
        watch(&mut world, explored, World::begin_checkpoint)?;
        watch(&mut world, explored, World::commit_all)?;
        return watch(&mut world, explored, World::finish_checkpoint);
    }
    watch(&mut world, explored, |world| world.perform(*last))
}

/// Runs one action, and opens all states that a power cut during or after it can leave.
fn watch(
    world: &mut World,
    explored: &mut Explored,
    act: impl FnOnce(&mut World) -> Check,
) -> Check {
    let earlier = world.history.clone();
    let changes = world.disk.with(|medium| medium.changes);
    world.disk.note_moments();
    act(world)?;
    let settled = earlier.unsettled() > world.history.unsettled();
    if world.disk.with(|medium| medium.changes) == changes && !settled {
        return Ok(());
    }
    // During the action, the changes that are durable after it may not have been.
    let (mut within, capped) = world.disk.outcomes();
    explored.capped += u64::from(capped);
    let (after, _) = world.disk.outcomes();
    within.retain(|print, _| !after.contains_key(print));
    let later = world.history.clone();
    for (disks, history) in [(within, earlier), (after, later)] {
        for disk in disks.into_values() {
            explored.states += 1;
            judge(world, &disk, &history)?;
        }
    }
    Ok(())
}

fn judge(world: &mut World, disk: &FaultDisk, history: &History) -> Check {
    let dependencies = Dependencies { disk: Arc::new(disk.clone()), ..world.dependencies() };
    let engine = match Engine::open(dependencies, world.options.clone()) {
        Ok(engine) => engine,
        Err(error) => return violation!("it does not open: {}", error.0),
    };
    let (model, ..) = oracle::resolve(&engine, history, &[])?;
    oracle::check_everything(&engine, &model)
}
