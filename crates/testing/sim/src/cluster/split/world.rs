//! The processes of all clusters, and the scheduler that runs their tasks in the order of time.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::collections::btree_map::OccupiedEntry;
use std::rc::Rc;
use std::sync::Arc;

use super::config::{Bug, Config};
use super::process::{Hooks, Process};
use super::shared::{ClusterNo, Shared};
use crate::cluster::env::Env;
use crate::cluster::host::Host;
use crate::cluster::setup::Setup;
use crate::cluster::task::{MS, Micros, SECOND, Task};
use crate::oracle::{Check, violation};
use crate::workload::has_redactions;

/// Without faults, nothing may take longer than this.
const WAIT_MAX: Micros = 120 * SECOND;

pub(super) struct World {
    pub(super) shared: Rc<Shared>,
    /// The newest process on each machine of each cluster.
    pub(super) processes: BTreeMap<(ClusterNo, usize), Rc<Process>>,
    /// The sleeping tasks, by when they wake up and by when they fell asleep.
    queue: BTreeMap<(Micros, u64), (Host, Task)>,
    sleeps: u64,
    starts: u128,
}

impl World {
    pub(super) fn new(seed: u64, config: Config) -> Self {
        let of_cluster = crate::cluster::Config { lines: config.lines, ..Default::default() };
        let first = Env::new(Setup::random(seed), of_cluster);
        let [second, third] = [(); 2].map(|()| first.sibling(Setup::random(seed)));
        let is_chosen = has_redactions(seed) && !config.has_pool;
        let redacts = config.bug.map_or(is_chosen, |bug| bug == Bug::RedactionLost);
        let shared = Rc::new(Shared::new([first, second, third].map(Arc::new), config, redacts));
        Self { shared, processes: BTreeMap::new(), queue: BTreeMap::new(), sleeps: 0, starts: 0 }
    }

    pub(super) fn env(&self) -> &Env {
        &self.shared.envs[0]
    }

    /// Starts a process with an empty directory, and kills the one that runs on its machine.
    pub(super) fn start(&mut self, cluster: ClusterNo, machine: usize) -> Rc<Process> {
        self.starts += 1;
        let env = &self.shared.envs[cluster];
        let clocks = env.setup.machines[(cluster + machine) % env.setup.machines.len()];
        let host = Host::new(env, self.starts, clocks);
        host.log(format_args!("starts in cluster {cluster}"));
        let serving = |process: &Rc<Process>| {
            process.start_clients();
            process.start_operator();
        };
        let hooks = Hooks { opened: Process::check_opened, serving };
        let process = Process::start(host, &self.shared, cluster, hooks);
        self.processes.insert((cluster, machine), Rc::clone(&process)).inspect(|it| it.host.end());
        process
    }

    /// The process that serves a cluster.
    pub(super) fn owner(&self, cluster: ClusterNo) -> Option<Rc<Process>> {
        let mut serving = self.processes.values().filter(|it| it.is_serving.get());
        serving
            .find(|it| it.cluster == cluster && it.host.is_owner() && !it.host.has_ended())
            .cloned()
    }

    pub(super) fn run_for(&mut self, duration: Micros) -> Check {
        let end = self.env().now() + duration;
        loop {
            for (host, task) in self.shared.spawned.take() {
                self.wake_at(self.env().now(), host, task);
            }
            let next = self.queue.first_entry().filter(|next| next.key().0 <= end);
            let next = next.map(OccupiedEntry::remove_entry);
            let time = next.as_ref().map_or(end, |((time, _), _)| *time);
            self.shared.envs.iter().try_for_each(|env| {
                env.advance_to(time);
                env.check()
            })?;
            let Some((_, (host, task))) = next else { return Ok(()) };
            self.step(host, task);
        }
    }

    pub(super) fn run_until(&mut self, goal: &str, is_reached: impl Fn(&Self) -> bool) -> Check {
        self.run_with(goal, |world| is_reached(world))
    }

    /// Calls `tick` regularly, until it returns true.
    pub(super) fn run_with(
        &mut self,
        goal: &str,
        mut tick: impl FnMut(&mut Self) -> bool,
    ) -> Check {
        let end = self.env().now() + WAIT_MAX;
        while !tick(self) {
            if self.env().now() >= end {
                return violation!("waited in vain for {goal}");
            }
            self.run_for(50 * MS)?;
        }
        Ok(())
    }

    /// Runs `work` as a client of `process`. It must succeed.
    pub(super) fn run_client(
        &mut self,
        process: &Rc<Process>,
        goal: &str,
        work: impl FnOnce(&Process) -> Option<()> + 'static,
    ) -> Check {
        let has_succeeded = Rc::new(Cell::new(false));
        let result = Rc::clone(&has_succeeded);
        process.spawn(move |process| result.set(work(process).is_some()));
        self.run_until(goal, |_| has_succeeded.get())
    }

    fn step(&mut self, host: Host, mut task: Task) {
        let (now, paused_until) = (self.env().now(), host.state.lock().paused_until);
        let wakes_at = match paused_until {
            _ if host.has_ended() => None,
            // The threads continue in any order.
            until if until > now => Some(until + self.env().below(200 * MS)),
            _ => task.resume().map(|duration| now + duration),
        };
        self.processes.values().filter(|it| it.host.id == host.id).for_each(|it| it.watch());
        if let Some(time) = wakes_at {
            self.wake_at(time, host, task);
        }
    }

    fn wake_at(&mut self, time: Micros, host: Host, task: Task) {
        self.sleeps += 1;
        self.queue.insert((time, self.sleeps), (host, task));
    }
}

/// Tasks that have not started refer to their own list.
impl Drop for World {
    fn drop(&mut self) {
        self.shared.spawned.take();
    }
}
