//! The random simulation: clients use all nodes, while the nodes and the store fail.

use std::rc::Rc;

use headwater_storage::MemDisk;
use headwater_testkit::Rng;

use super::nodes::Nodes;
use super::process::Process;
use super::setup::MACHINES;
use super::task::{MS, Micros, SECOND};
use super::{Focus, restores};
use crate::oracle::Check;

const DURATION: Micros = 20 * SECOND;
const TICK: Micros = 20 * MS;

/// The average number of ticks until an ended process is restarted.
const RESTART_TICKS: u64 = 50;

/// The average number of ticks between two restores.
const RESTORE_TICKS: u64 = 60;

/// The average number of ticks between two requests for a purge.
const PURGE_TICKS: u64 = 500;

/// The average number of ticks for which the store is fast, and for which it is slow.
const FAST_STORE_TICKS: u64 = 300;
const SLOW_STORE_TICKS: u64 = 150;

/// The most time that a slow store adds to a request.
const STORE_DELAY_MAX: Micros = 1_500 * MS;

struct Chaos<'a> {
    nodes: &'a mut Nodes,
    rng: Rng,
}

pub(super) fn run(nodes: &mut Nodes) -> Check {
    nodes.env.set_faults(true);
    nodes.shared.has_clients.set(true);
    for machine in 0..MACHINES {
        nodes.start(machine, MemDisk::new());
    }
    let rng = nodes.env.rng.lock().fork();
    let mut chaos = Chaos { nodes, rng };
    for _ in 0..DURATION / TICK {
        chaos.tick()?;
    }
    nodes.env.bucket.lock().delay = 0;
    nodes.check_fresh_node()
}

impl Chaos<'_> {
    fn tick(&mut self) -> Check {
        let owner = self.owner();
        self.nodes.run_for(TICK)?;
        if let Some(former) = owner.filter(|owner| !owner.host.is_owner() && owner.has_lease())
            && !self.rng.one_in(3)
        {
            // Its lease is as fresh as can be, and it does not learn of the claim.
            former.host.cut_off();
        }
        for machine in 0..MACHINES {
            if self.nodes.processes[&machine].host.has_ended() && self.rng.one_in(RESTART_TICKS) {
                self.restart(machine);
            }
        }
        if self.rng.one_in(self.nodes.env.setup.incident_interval / TICK) {
            self.incident();
        }
        if let Some(owner) = self.owner().filter(|it| it.is_serving.get())
            && self.rng.one_in(PURGE_TICKS)
        {
            owner.host.event("node: purge");
            owner.engine().purges.request();
        }
        if self.nodes.env.setup.focus == Focus::SlowStore {
            self.vary_store_delay();
        }
        if self.nodes.env.setup.has_history() && self.rng.one_in(RESTORE_TICKS) {
            restores::check_random_moment(self.nodes, &mut self.rng)?;
        }
        Ok(())
    }

    fn vary_store_delay(&mut self) {
        let delay = &mut self.nodes.env.bucket.lock().delay;
        if *delay == 0 && self.rng.one_in(FAST_STORE_TICKS) {
            self.nodes.env.count("fault: slow store");
            *delay = self.rng.within(1, STORE_DELAY_MAX);
        } else if self.rng.one_in(SLOW_STORE_TICKS) {
            *delay = 0;
        }
    }

    fn owner(&self) -> Option<Rc<Process>> {
        self.nodes.processes.values().find(|process| process.host.is_owner()).cloned()
    }

    fn incident(&mut self) {
        let machine = self.rng.index(MACHINES);
        let any = Rc::clone(&self.nodes.processes[&machine]);
        let victim = self.owner().filter(|_| !self.rng.one_in(4)).unwrap_or(any);
        let spares_owner = self.nodes.env.setup.focus == Focus::Failovers;
        if spares_owner && !victim.has_lease() {
            return;
        }
        match self.rng.within(if spares_owner { 5 } else { 0 }, 9) {
            0 => {
                victim.host.event("node: pause");
                victim.host.pause();
            }
            1 => victim.host.cut_off(),
            2 => {
                victim.host.event("node: crash");
                victim.host.end();
            }
            3 => victim.host.state.lock().dies_after = Some(1 + self.rng.index(30)),
            4 | 5 => victim.must_stop.set(true),
            6 => self.nodes.start(machine, victim.disk.copy()).host.event("node: start on a copy"),
            _ => self.suspect(),
        }
    }

    /// Lets some standbys take over. A few of them are told to stop before they serve.
    fn suspect(&mut self) {
        for standby in self.nodes.processes.values().filter(|it| it.host.epoch().is_none()) {
            if !self.rng.one_in(3) {
                standby.host.event("node: false suspicion");
                standby.suspects.set(true);
                standby.must_stop.set(self.rng.one_in(3));
            }
        }
    }

    fn restart(&mut self, machine: usize) {
        // The tasks of the ended process may still refer to its disk.
        let (disk, event) = if self.rng.one_in(3) {
            (MemDisk::new(), "node: start on an empty directory")
        } else {
            (self.nodes.processes[&machine].disk.copy(), "node: start on its own directory")
        };
        self.nodes.start(machine, disk).host.event(event);
    }
}
