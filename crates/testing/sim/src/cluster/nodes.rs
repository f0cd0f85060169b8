//! The processes of a simulation, and the scheduler that runs their tasks in the order of time.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use headwater_replication::layout::BodyName;
use headwater_storage::MemDisk;

use super::Config;
use super::env::Env;
use super::host::Host;
use super::ledger::Term;
use super::network::LATE_MAX;
use super::process::{Process, Shared};
use super::setup::Setup;
use super::task::{MS, Micros, SECOND, Task};
use crate::model::secrets_in;
use crate::oracle::{self, Check, violation};

/// Without faults, nothing may take longer than this.
const WAIT_MAX: Micros = 120 * SECOND;

pub(super) struct Nodes {
    pub(super) env: Arc<Env>,
    pub(super) shared: Rc<Shared>,
    /// The newest process of each machine that was used.
    pub(super) processes: BTreeMap<usize, Rc<Process>>,
    /// The sleeping tasks, by when they wake up and by when they fell asleep.
    queue: BTreeMap<(Micros, u64), (Rc<Process>, Task)>,
    sleeps: u64,
    starts: u128,
}

impl Nodes {
    pub(super) fn new(setup: Setup, config: Config) -> Self {
        let env = Arc::new(Env::new(setup, config));
        let shared = Rc::new(Shared::new(&env));
        Self {
            env,
            shared,
            processes: BTreeMap::new(),
            queue: BTreeMap::new(),
            sleeps: 0,
            starts: 0,
        }
    }

    /// Starts a process, and kills the one that runs on its machine.
    pub(super) fn start(&mut self, machine: usize, disk: MemDisk) -> Rc<Process> {
        self.starts += 1;
        let host = Host::new(&self.env, self.starts, self.env.setup.machines[machine]);
        host.log(format_args!("starts on machine {machine}"));
        let process = Process::start(host, &self.shared, disk);
        if let Some(old) = self.processes.insert(machine, Rc::clone(&process)) {
            old.host.end();
        }
        process
    }

    pub(super) fn run_for(&mut self, duration: Micros) -> Check {
        let end = self.env.now() + duration;
        loop {
            for (process, task) in self.shared.spawned.take() {
                self.wake_at(self.env.now(), process, task);
            }
            let Some(next) = self.queue.first_entry().filter(|next| next.key().0 <= end) else {
                break;
            };
            let ((time, _), (process, task)) = next.remove_entry();
            self.env.advance_to(time);
            self.step(process, task);
            self.env.check()?;
        }
        self.env.advance_to(end);
        self.env.check()
    }

    pub(super) fn run_until(&mut self, goal: &str, is_reached: impl Fn() -> bool) -> Check {
        let end = self.env.now() + WAIT_MAX;
        while !is_reached() {
            if self.env.now() >= end {
                return violation!("waited in vain for {goal}");
            }
            self.run_for(100 * MS)?;
        }
        Ok(())
    }

    pub(super) fn run_until_serving(&mut self, process: &Process) -> Check<Rc<Term>> {
        self.run_until("a failover", || process.is_serving.get())?;
        Ok(Rc::clone(process.term()))
    }

    /// Lets clients use the owner for `duration`, and waits for their last write.
    pub(super) fn use_for(&mut self, owner: &Process, duration: Micros) -> Check {
        self.shared.has_clients.set(true);
        self.run_for(duration)?;
        self.shared.has_clients.set(false);
        self.run_until("the last write", || {
            let (durable, queued) =
                (owner.term().engine.durable_lsn(), owner.term().engine.enqueued_lsn());
            !owner.is_writing.get() && durable == queued
        })
    }

    /// Ends all faults and processes. A node with an empty directory must then have everything,
    /// accept writes, erase what was deleted, and delete all garbage.
    pub(super) fn check_fresh_node(&mut self) -> Check {
        self.env.set_faults(false);
        self.shared.has_clients.set(false);
        self.processes.values().for_each(|process| process.host.end());
        self.run_for(LATE_MAX)?;
        self.env.bucket.lock().lost.clear();
        let fresh = self.start(0, MemDisk::new());
        let term = self.run_until_serving(&fresh)?;
        self.check_data(&fresh)?;
        self.use_for(&fresh, SECOND)?;
        if self.env.one_in(2) {
            self.check_purge(&fresh)?;
        }
        let garbage = || fresh.host.env.bucket.lock().garbage(&term.model.borrow());
        for _ in 0..WAIT_MAX / SECOND {
            self.run_for(SECOND)?;
            if garbage().is_empty() {
                self.check_data(&fresh)?;
                return self.shared.ledger.borrow().record.check();
            }
        }
        violation!("garbage stays: {:?}", garbage())
    }

    /// When a purge has ended, the store may have no earlier slot, log file, checkpoint or garbage.
    /// No object may have a secret that was redacted.
    fn check_purge(&mut self, owner: &Process) -> Check {
        let mut bucket = self.env.bucket.lock();
        let (unused, old) =
            (bucket.garbage(&owner.term().model.borrow()), bucket.logs_and_images());
        bucket.named_since.clear();
        let redacted = owner.term().model.borrow().redacted_secrets();
        let has_secret = |bytes: &[u8]| secrets_in(bytes).any(|secret| redacted.contains(secret));
        let had_secret = !redacted.is_empty() && bucket.object_with(has_secret).is_some();
        drop(bucket);
        let requested_at = owner.engine().purges.request();
        let oldest = || owner.engine().purges.status().oldest_deletion;
        self.run_until("the end of a purge", || oldest().is_none_or(|it| it > requested_at))?;
        let bucket = self.env.bucket.lock();
        if had_secret {
            if let Some(key) = bucket.object_with(has_secret) {
                return violation!("a purge has ended, but {key} has a redacted secret");
            }
            self.env.count("node: purge erased redacted bytes");
        }
        // A new segment is uploaded before a version names it.
        let garbage = unused.iter().filter(|key| !bucket.named_since.contains(*key));
        let has_data = |key: &&String| !key.starts_with(BodyName::PREFIX);
        match garbage.filter(has_data).chain(&old).find(|key| bucket.get(key).is_some()) {
            Some(key) => violation!("a purge has ended, but {key} stays"),
            None => Ok(()),
        }
    }

    /// Reads all streams and snapshots from an owner without clients.
    pub(super) fn check_data(&mut self, owner: &Process) -> Check {
        self.run_until("the end of a read", || !owner.is_reading.get())?;
        let term = owner.term();
        term.follow_removals();
        self.shared.ledger.borrow().check_complete(term)?;
        oracle::check_everything(&term.engine, &term.model.borrow())
            .map_err(|why| why.prefixed("missing"))
    }

    fn step(&mut self, process: Rc<Process>, mut task: Task) {
        let state = process.host.state.lock();
        let (now, has_ended, paused_until) = (self.env.now(), state.has_ended, state.paused_until);
        drop(state);
        if has_ended {
            return;
        }
        if paused_until > now {
            // The threads continue in any order.
            let delay = self.env.below(self.env.pick(&[20 * MS, 500 * MS]));
            self.wake_at(paused_until + delay, process, task);
        } else if let Some(duration) = task.resume() {
            self.check_only_lease(&process);
            self.wake_at(now + duration, process, task);
        }
    }

    fn check_only_lease(&self, process: &Rc<Process>) {
        let mut others = self.processes.values().filter(|other| !Rc::ptr_eq(other, process));
        if process.is_serving.get() && others.any(|other| other.has_lease()) && process.has_lease()
        {
            self.env.fail("two processes have a valid lease".to_owned());
        }
    }

    fn wake_at(&mut self, time: Micros, process: Rc<Process>, task: Task) {
        self.sleeps += 1;
        self.queue.insert((time, self.sleeps), (process, task));
    }
}

/// Tasks that have not started refer to their own list.
impl Drop for Nodes {
    fn drop(&mut self) {
        self.shared.spawned.take();
    }
}
