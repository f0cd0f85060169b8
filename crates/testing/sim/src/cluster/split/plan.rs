//! The course of a simulation: one or two splits under load, while nodes and store fail.

use headwater_core::values::SplitPhase;

use super::aftermath;
use super::prefix::URLS;
use super::process::Process;
use super::shared::{ClusterNo, Move, Wish};
use super::world::World;
use crate::cluster::bucket::Write;
use crate::cluster::task::{Micros, SECOND};
use crate::oracle::Check;

/// The nodes of each cluster.
const NODES: usize = 2;
/// How long a split or a cancellation has faults.
const FAULT_TIME: Micros = 20 * SECOND;
/// The average number of ticks until an ended process is restarted, and between two incidents.
const RESTART_TICKS: u64 = 20;
const INCIDENT_TICKS: u64 = 80;

const FIRST_MOVE: Move = Move { source: 0, target: 1, buckets: &["acme", "beta"] };
const SECOND_MOVES: [Move; 2] = [
    Move { source: 0, target: 2, buckets: &["corp"] },
    Move { source: 1, target: 2, buckets: &["beta"] },
];

pub(super) fn run(world: &mut World) -> Check {
    let first = world.start(0, 0);
    world.run_until("the first owner", |_| first.is_serving.get())?;
    world.run_client(&first, "the buckets", Process::set_up)?;
    world.start(0, 1);
    world.shared.has_clients.set(true);
    world.run_for(SECOND + world.env().below(4 * SECOND))?;
    split(world, FIRST_MOVE)?;
    let has_moved = world.shared.exists(FIRST_MOVE.target);
    if has_moved && world.shared.config.death.is_none() && world.env().one_in(2) {
        let second = world.env().pick(&SECOND_MOVES);
        world.env().count(["split: the source again", "split: the target again"][second.source]);
        split(world, second)?;
    }
    aftermath::check(world)
}

fn split(world: &mut World, planned: Move) -> Check {
    world.shared.moves.borrow_mut().push(planned);
    (0..NODES).for_each(|machine| drop(world.start(planned.target, machine)));
    world.shared.wish.set(Wish::Split);
    if world.shared.config.death.is_none() && world.env().one_in(5) {
        cancel(world, planned)?;
        if is_retired(world, planned) {
            world.env().count("split: target retired");
            world.shared.moves.borrow_mut().pop();
            return Ok(());
        }
        world.shared.wish.set(Wish::Split);
    }
    run_with_faults(world, "the end of the split", |it| {
        is_closed(it, planned.source) && is_closed(it, planned.target)
    })?;
    // An open split blocks redactions.
    if world.shared.has_redactions { world.run_for(2 * SECOND) } else { Ok(()) }
}

fn cancel(world: &mut World, planned: Move) -> Check {
    let is_open =
        |it: &World| it.owner(planned.source).is_some_and(|it| it.engine().open_split().is_some());
    run_with_faults(world, "the begin", |it| is_open(it) || it.shared.exists(planned.target))?;
    world.run_for(world.env().below(SECOND))?;
    world.shared.wish.set(Wish::Cancel);
    run_with_faults(world, "the cancellation", |it| is_closed(it, planned.source))?;
    if !world.shared.exists(planned.target) {
        world.env().count("split: cancelled");
    }
    Ok(())
}

fn is_closed(world: &World, cluster: ClusterNo) -> bool {
    world.owner(cluster).is_some_and(|it| {
        it.engine().open_split().is_none()
            && it.engine().durable_lsn() == it.engine().enqueued_lsn()
    })
}

fn is_retired(world: &World, planned: Move) -> bool {
    let placement = world.owner(planned.source).and_then(|it| it.engine().placement());
    placement.is_some_and(|it| it.retired.contains(URLS[planned.target]))
}

fn run_with_faults(world: &mut World, goal: &str, is_reached: impl Fn(&World) -> bool) -> Check {
    let calm_from = world.env().now() + FAULT_TIME;
    world.run_with(goal, |world| {
        let has_faults = world.shared.config.death.is_none() && world.env().now() < calm_from;
        world.shared.set_faults(has_faults);
        for (cluster, machine) in world.processes.keys().copied().collect::<Vec<_>>() {
            let process = &world.processes[&(cluster, machine)];
            if process.host.has_ended() && world.env().one_in(RESTART_TICKS) {
                world.start(cluster, machine);
            } else if has_faults {
                disturb(process);
            }
        }
        if !has_faults {
            copy_lost_objects(world);
        }
        is_reached(world)
    })?;
    world.shared.set_faults(false);
    Ok(())
}

/// The short phases of a split get more incidents.
fn disturb(process: &Process) {
    let (env, host) = (process.env(), &process.host);
    let odds = match process.engine.get().and_then(|it| it.open_split()).map(|it| it.phase) {
        _ if host.has_ended() || host.state.lock().paused_until > env.now() => return,
        Some(SplitPhase::Fence(_) | SplitPhase::Drop | SplitPhase::Cancel) => INCIDENT_TICKS / 10,
        Some(_) => INCIDENT_TICKS,
        None => 4 * INCIDENT_TICKS,
    };
    if env.one_in(odds) {
        match env.below(4) {
            _ if host.epoch().is_none() && env.one_in(2) => process.suspects.set(true),
            0 => host.pause(),
            1 => host.cut_off(),
            2 => host.end(),
            _ => host.state.lock().dies_after = Some(1 + env.rng.lock().index(30)),
        }
    }
}

/// What an operator does if the audit of a target misses objects. The source must still have them.
fn copy_lost_objects(world: &World) {
    let Some(Move { source, target, .. }) = world.shared.last_move() else { return };
    if world.owner(target).is_none_or(|it| it.owner().health().missing_objects == 0) {
        return;
    }
    let [source, target] = [source, target].map(|it| &world.shared.envs[it]);
    let lost = target.bucket.lock().lost.clone();
    for key in lost {
        let Some(body) = source.bucket.lock().get(&key) else { continue };
        let mut bucket = target.bucket.lock();
        if bucket.get(&key).is_none() {
            target.count("split: lost copy made again");
            target.report(bucket.write(&key, &Write::Put(body), target.now()));
        }
    }
}
