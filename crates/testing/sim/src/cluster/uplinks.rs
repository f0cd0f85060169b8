//! Clients that use standbys, with the real ends of uplinks on a network that delays and cuts them.
//! The nodes and the store fail as in the other simulation, which checks the whole state instead.
//!
//! ```text
//! clients ─► standby: Client ─► link ─► owner: Session ─► Engine ◄─ operator
//!    └──────────────────────► observations ◄─────────────────────────┘
//! ```

mod handshake;
mod link;
mod observations;
mod owner;
mod standby;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_core::command::Body;
use headwater_core::content::ContentType;
use headwater_core::ids::StreamName;
use headwater_core::state::ProducerStamp;
use headwater_core::stream::append::Append;
use headwater_storage::MemDisk;

use self::handshake::Attacker;
use self::observations::Observations;
use super::network::LATE_MAX;
use super::nodes::Nodes;
use super::process::Process;
use super::setup::{MACHINES, Setup};
use super::task::{MS, Micros, SECOND};
use crate::oracle::Check;

const DURATION: Micros = 12 * SECOND;
const TICK: Micros = 100 * MS;

/// The average numbers of ticks between two incidents, and until an ended process is restarted.
const INCIDENT_TICKS: u64 = 30;
const RESTART_TICKS: u64 = 10;

const PARTITION_TICK: u64 = 25;

/// What the tasks of all processes share.
#[derive(Default)]
struct World {
    /// By the numbers that their claims have.
    processes: RefCell<BTreeMap<u128, Weak<Process>>>,
    observations: RefCell<Observations>,
    attacker: Attacker,
}

fn names() -> [StreamName; 2] {
    ["/a", "/b"].map(|path| StreamName::on_base(path).expect("a valid path"))
}

/// Changes the settings of a seed, so that several failovers fit into a short simulation.
pub(super) fn narrow(setup: &mut Setup) {
    setup.settings.takeover_after = Duration::from_secs(1);
    (setup.latency, setup.fault_odds) = (setup.latency.min(5 * MS), 200);
    if has_partition(setup) {
        // The owner ends after this time without its store.
        setup.settings.timeout = Duration::from_secs(10);
    }
}

/// Some seeds have one long partition in place of random incidents.
fn has_partition(setup: &Setup) -> bool {
    setup.seed.is_multiple_of(5)
}

pub(super) fn run(nodes: &mut Nodes) -> Check {
    let (world, env) = (Rc::<World>::default(), Arc::clone(&nodes.env));
    let start = |nodes: &mut Nodes, machine, disk| {
        let process = nodes.start(machine, disk);
        world.processes.borrow_mut().insert(process.host.id, Rc::downgrade(&process));
        for work in [standby::run, owner::operate] {
            let world = Rc::clone(&world);
            process.spawn(move |process| work(process, &world));
        }
    };
    env.set_faults(true);
    (0..MACHINES).for_each(|machine| start(nodes, machine, MemDisk::new()));
    for tick in 0..DURATION / TICK {
        nodes.run_for(TICK)?;
        for machine in 0..MACHINES {
            let process = &nodes.processes[&machine];
            if process.host.has_ended() && env.one_in(RESTART_TICKS) {
                let disk = process.disk.copy();
                start(nodes, machine, disk);
            }
        }
        if !has_partition(&env.setup) && env.one_in(INCIDENT_TICKS) {
            incident(nodes);
        } else if has_partition(&env.setup) && tick == PARTITION_TICK {
            partition(nodes);
        }
    }
    env.set_faults(false);
    nodes.processes.values().for_each(|process| process.host.end());
    nodes.run_for(LATE_MAX)?;
    env.bucket.lock().lost.clear();
    let fresh = nodes.start(0, MemDisk::new());
    let term = nodes.run_until_serving(&fresh)?;
    nodes.run_until("the end of a read", || !fresh.is_reading.get())?;
    world.observations.borrow_mut().check_stored(&term.engine)
}

fn incident(nodes: &Nodes) {
    let (env, all) = (&nodes.env, nodes.processes.values().collect::<Vec<_>>());
    let owner = all.iter().copied().find(|process| process.host.is_owner());
    let victim = owner.filter(|_| !env.one_in(4)).unwrap_or_else(|| env.pick(&all));
    match env.below(5) {
        0 => victim.host.pause(),
        1 => victim.host.cut_off(),
        2 => victim.host.end(),
        3 => victim.must_stop.set(true),
        _ => env.pick(&all).suspects.set(true),
    }
}

/// Cuts the owner and one standby off from the store. That standby does not learn of the successor.
fn partition(nodes: &Nodes) {
    let spared = nodes.processes.values().find(|process| !process.host.is_owner());
    for process in
        nodes.processes.values().filter(|it| !spared.is_some_and(|to| Rc::ptr_eq(it, to)))
    {
        let mut state = process.host.state.lock();
        (state.cut_until, state.cut_prefix) = (nodes.env.now() + 9 * SECOND, "");
    }
}

/// The append of message `number`. As a producer, each message has an id of its own.
fn append(name: StreamName, number: u64, is_producer: bool) -> Append {
    let producer = || ProducerStamp { id: number.to_string().into(), epoch: 0, seq: 0 };
    let body = Body::Message(Bytes::copy_from_slice(&number.to_be_bytes()));
    Append {
        producer: is_producer.then(producer),
        ..Append::new(name, Some(ContentType::octet_stream()), body)
    }
}
