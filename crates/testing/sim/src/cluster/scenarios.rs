//! Planned failovers on a store without faults.

use std::rc::Rc;
use std::time::Duration;

use headwater_core::command::Command;
use headwater_core::ids::StreamName;
use headwater_core::lifetime::{Lifetime, Ttl};
use headwater_core::stream::create::{Create, NewStream};
use headwater_storage::MemDisk;
use headwater_testkit::Rng;

use super::Config;
use super::ledger::check_equal;
use super::nodes::Nodes;
use super::process::Process;
use super::setup::{Machine, Setup};
use super::task::{MS, Micros, SECOND};
use crate::model::Action;
use crate::oracle::{Check, Violation};

/// How an owner loses the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    /// It is killed.
    Crash,
    /// It stops and releases the store.
    CleanStop,
    /// It runs, but does not reach the store any more.
    CutOff,
    /// It works, and another node takes over nevertheless.
    FalseSuspicion,
}

/// The extent of [`interrupt_failovers`].
#[derive(Debug, Default)]
pub struct Interrupted {
    /// The number of requests of the first failover.
    pub requests: usize,
    /// The number of simulations in which both successors were killed.
    pub pairs: usize,
}

impl Ending {
    /// All endings.
    pub const ALL: [Self; 4] = [Self::Crash, Self::CleanStop, Self::CutOff, Self::FalseSuspicion];

    pub(super) fn apply(self, owner: &Process, successor: &Process) {
        match self {
            Self::Crash => owner.host.end(),
            Self::CleanStop => owner.must_stop.set(true),
            Self::CutOff => owner.host.state.lock().cut_until = Micros::MAX,
            Self::FalseSuspicion => successor.suspects.set(true),
        }
    }
}

/// Compares the engine of an owner, at its last durable group, with that of its successor.
pub fn compare_successor(seed: u64, ending: Ending) -> Result<(), Violation> {
    let (mut nodes, owner) = used_store(Setup::random(seed), 6 * SECOND)?;
    let successor = nodes.start(1, MemDisk::new());
    ending.apply(&owner, &successor);
    check_successor(&mut nodes, &owner, &successor)
}

/// Kills a node after each request of its failover, and the next one after each `stride`th request
/// of its own. A third one must then be the only owner, with the state from before. The seed also
/// chooses the [`Ending`].
pub fn interrupt_failovers(seed: u64, stride: usize) -> Result<Interrupted, Violation> {
    let mut seen = Interrupted::default();
    loop {
        let first = seen.requests + 1;
        for second in (1 + seen.requests % stride..).step_by(stride) {
            let killed = interrupt_twice(seed, [first, second]);
            match killed.map_err(|why| why.prefixed(&format!("killed at {first} and {second}")))? {
                0 => return Ok(seen),
                1 => break,
                _ => seen.pairs += 1,
            }
        }
        seen.requests = first;
    }
}

/// Returns how many successors were killed before one has served.
fn interrupt_twice(seed: u64, requests: [usize; 2]) -> Check<usize> {
    let setup = Setup { write_interval: 80 * MS, ..Setup::random(seed) };
    let (mut nodes, owner) = used_store(setup, SECOND)?;
    let mut successor = nodes.start(1, MemDisk::new());
    Rng::new(seed).pick(&Ending::ALL).apply(&owner, &successor);
    let mut killed = 0;
    for requests in requests {
        successor.suspects.set(true);
        successor.host.state.lock().dies_after = Some(requests);
        nodes
            .run_until("a failover", || successor.is_serving.get() || successor.host.has_ended())?;
        if !successor.host.has_ended() {
            break;
        }
        killed += 1;
        let disk = if nodes.env.one_in(2) { successor.disk.copy() } else { MemDisk::new() };
        successor = nodes.start(1, disk);
    }
    successor.suspects.set(true);
    successor.host.state.lock().dies_after = None;
    check_successor(&mut nodes, &owner, &successor).map(|()| killed)
}

/// An idle owner after some use. All machines have the same clocks, since a successor with other
/// clocks adds that fact to its state.
pub(super) fn used_store(setup: Setup, duration: Micros) -> Check<(Nodes, Rc<Process>)> {
    let mut nodes = Nodes::new(Setup { machines: Default::default(), ..setup }, Config::default());
    let owner = nodes.start(0, MemDisk::new());
    nodes.run_until_serving(&owner)?;
    nodes.use_for(&owner, duration)?;
    Ok((nodes, owner))
}

pub(super) fn check_successor(nodes: &mut Nodes, owner: &Process, successor: &Process) -> Check {
    nodes.run_until_serving(successor)?;
    nodes.run_until("the lease", || successor.has_lease())?;
    check_equal(owner.engine(), successor.engine())?;
    nodes.check_data(successor)
}

/// The store moves to a machine with a wrong wall clock, and on to one with a right clock. Before
/// each move, the owner creates a stream with a TTL. Returns for how long these two have existed.
pub fn ttl_lifetimes(
    ttl: Duration,
    wall_ahead_hours: i64,
    ending: Ending,
) -> Result<Vec<Duration>, Violation> {
    let machines = [(0, 0), (1, wall_ahead_hours), (2, 0)]
        .map(|(boot, wall_ahead_hours)| Machine { boot, drift: 0, wall_ahead_hours });
    let mut nodes = Nodes::new(Setup { machines, ..Setup::random(0) }, Config::default());
    let (mut owner, mut created) = (nodes.start(0, MemDisk::new()), Vec::new());
    nodes.run_until_serving(&owner)?;
    for machine in [1, 2] {
        let name = StreamName::on_base(&format!("/ttl/{machine}")).expect("a legal name");
        owner.submit(create(&name, ttl));
        created.push((name, nodes.env.now()));
        let successor = nodes.start(machine, MemDisk::new());
        // Only the heartbeat shows this time to the successor.
        nodes.run_for(10 * SECOND)?;
        ending.apply(&owner, &successor);
        nodes.run_until_serving(&successor)?;
        owner = successor;
    }
    let mut lifetimes = vec![Duration::ZERO; created.len()];
    let end = nodes.env.now() + 2 * ttl.as_secs() * SECOND;
    while nodes.env.now() < end && !owner.engine().names().is_empty() {
        for ((name, at), lifetime) in created.iter().zip(&mut lifetimes) {
            if owner.engine().exists(name) {
                *lifetime = Duration::from_micros(nodes.env.now() - at);
            }
        }
        nodes.run_for(500 * MS)?;
    }
    Ok(lifetimes)
}

pub(super) fn create(name: &StreamName, ttl: Duration) -> Action {
    Action::plain(Command::Create(Box::new(Create {
        settings: NewStream {
            lifetime: Some(Lifetime::Ttl(Ttl::from_seconds(ttl.as_secs()).expect("a legal TTL"))),
            ..NewStream::default()
        },
        ..Create::new(name.clone())
    })))
}
