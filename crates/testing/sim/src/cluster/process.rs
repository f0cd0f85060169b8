//! One start of a server: it stands by, takes over, serves and stops. The failover is the
//! server's own. Tasks replace the threads of `server/run/`.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use headwater_core::ids::Offset;
use headwater_core::state::Now;
use headwater_engine::clock::Clock;
use headwater_engine::{Engine, Preparation, Prepared, Preparedness, Remote};
use headwater_replication::layout::Version;
use headwater_replication::{Client, Node, Owner, Position, Recovery, Standby, takeover};
use headwater_storage::{Disk, Error, Kind, MemDisk};

use super::env::Env;
use super::host::{Host, micros};
use super::ledger::{Ledger, Term};
use super::shortcut_store::ShortcutStore;
use super::task::{self, MS, Micros, SECOND, Task};
use crate::model::Action;
use crate::workload::Workload;

/// What the processes of a simulation share.
pub(super) struct Shared {
    /// New tasks for the scheduler.
    pub(super) spawned: RefCell<Vec<(Rc<Process>, Task)>>,
    pub(super) ledger: RefCell<Ledger>,
    pub(super) workload: RefCell<Workload>,
    /// The appends of producers that have no response, by when they were sent.
    pub(super) unanswered: RefCell<BTreeMap<u64, Action>>,
    pub(super) has_clients: Cell<bool>,
    /// The ranges of all redactions that were submitted.
    pub(super) redacted: RefCell<Vec<Range<Offset>>>,
}

/// The threads that a clean stop ends together.
#[derive(Default)]
struct Threads {
    running: Cell<usize>,
    must_stop: Cell<bool>,
}

pub(super) struct Process {
    pub(super) host: Host,
    pub(super) shared: Rc<Shared>,
    pub(super) disk: MemDisk,
    pub(super) store: Arc<ShortcutStore>,
    /// Makes a standby take over, whatever the heartbeat says.
    pub(super) suspects: Cell<bool>,
    /// Makes the process stop cleanly once it has opened its engine.
    pub(super) must_stop: Cell<bool>,
    pub(super) is_serving: Cell<bool>,
    pub(super) is_reading: Cell<bool>,
    pub(super) is_writing: Cell<bool>,
    /// Whether a local file was damaged on purpose.
    pub(super) has_damage: Cell<bool>,
    /// The number and the epoch of the owner that it has last found in the store.
    pub(super) known_owner: Cell<Option<(u128, u64)>>,
    pub(super) preparer: Preparer,
    has_failed: Cell<bool>,
    owner: OnceCell<Arc<Owner>>,
    term: OnceCell<Rc<Term>>,
}

impl Shared {
    pub(super) fn new(env: &Env) -> Self {
        let workload = RefCell::new(Workload::new(env.rng.lock().fork()));
        let (spawned, ledger, unanswered, has_clients, redacted) = Default::default();
        Self { spawned, ledger, workload, unanswered, has_clients, redacted }
    }
}

impl Threads {
    fn join(&self) {
        self.must_stop.set(true);
        task::wait_until(|| self.running.get() == 0);
    }
}

impl Process {
    pub(super) fn start(host: Host, shared: &Rc<Shared>, disk: MemDisk) -> Rc<Self> {
        let process = Rc::new(Self {
            store: Arc::new(ShortcutStore::new(host.clone())),
            host,
            shared: Rc::clone(shared),
            disk,
            suspects: Cell::default(),
            must_stop: Cell::default(),
            is_serving: Cell::default(),
            is_reading: Cell::default(),
            is_writing: Cell::default(),
            has_damage: Cell::default(),
            known_owner: Cell::default(),
            preparer: Preparer::default(),
            has_failed: Cell::default(),
            owner: OnceCell::new(),
            term: OnceCell::new(),
        });
        process.spawn(|process| {
            let result = process.run();
            process.exit(result);
        });
        process
    }

    pub(super) fn spawn(self: &Rc<Self>, work: impl FnOnce(&Rc<Self>) + 'static) {
        let process = Rc::clone(self);
        self.shared.spawned.borrow_mut().push((Rc::clone(self), Task::new(move || work(&process))));
    }

    pub(super) fn env(&self) -> &Env {
        &self.host.env
    }

    pub(super) fn owner(&self) -> &Arc<Owner> {
        self.owner.get().expect("the store is claimed")
    }

    pub(super) fn term(&self) -> &Rc<Term> {
        self.term.get().expect("the engine is open")
    }

    pub(super) fn engine(&self) -> &Engine {
        &self.term().engine
    }

    pub(super) fn has_lease(&self) -> bool {
        self.owner.get().is_some_and(|owner| owner.lease().is_valid()) && !self.host.has_ended()
    }

    /// Runs a call that may download. A download holds a real lock, which would block the thread of
    /// the simulation. So these calls of one process take turns.
    pub(super) fn reading<T>(&self, read: impl FnOnce() -> T) -> T {
        task::wait_until(|| !self.is_reading.get());
        self.is_reading.set(true);
        let result = read();
        self.is_reading.set(false);
        result
    }

    /// Data may be unreadable while the store is away, or after a successor has begun to serve.
    pub(super) fn check_read_error(&self, error: &Error) {
        if error.kind == Kind::Unavailable || (error.kind == Kind::Corrupt && self.has_damage.get())
        {
            return;
        }
        if self.host.is_owner() || self.has_lease() {
            let cause = error.source.as_ref().map(|it| format!(": {it}")).unwrap_or_default();
            self.env().fail(format!("missing: process {} reads {error}{cause}", self.host.id));
        } else if self.is_serving.get() {
            self.host.event("client: read failed on a former owner");
        }
    }

    fn run(self: &Rc<Self>) -> Result<(), Error> {
        let settings = self.env().setup.settings.clone();
        let client =
            Client::new(Arc::clone(&self.store) as _, Arc::new(self.host.clone()), settings);
        let (id, store_url) = (self.host.id, "s3://simulated".to_owned());
        let node = Node { id, url: format!("http://node-{id}"), store_url, location_id: None };
        let read = || Standby::new(Arc::clone(&client), Arc::new(self.disk.clone()), node.clone());
        let is_known = !Position::load(&self.disk)?.is_empty();
        let (store_threads, engine_threads, claim_began) = Default::default();
        let mut start = Start {
            process: self,
            client: &client,
            prepared: None,
            store_threads,
            engine_threads,
            claim_began,
            is_first: true,
        };
        let standby = takeover::join(&mut start, &client, is_known, read)?;
        takeover::take_over(&mut start, standby.expect("a process stops only with an engine"))?;
        if self.term.get().is_none() {
            return Ok(());
        }
        self.serve();
        self.stop(&start.engine_threads, start.store_threads)
    }

    /// A server tries again after any `Corrupt`. Here, one without a cause is a violation.
    fn check_start_error(&self, error: &Error) {
        let has_cause = self.is_replaced() || !self.env().bucket.lock().lost.is_empty();
        if error.kind == Kind::Corrupt && !has_cause {
            self.check_read_error(error);
            self.env().fail(format!("process {} ends: {error}", self.host.id));
        }
    }

    fn is_replaced(&self) -> bool {
        self.owner.get().is_some() && !self.host.is_owner()
    }

    /// Lets clients in until the stop.
    fn serve(self: &Rc<Self>) {
        if !self.must_stop.get() {
            self.host.event("failover: serving");
            self.is_serving.set(true);
            if !self.env().config.has_uplinks {
                self.spawn(Self::write);
                self.start_readers();
            }
        }
        while !self.must_stop.get() {
            task::sleep(300 * MS);
        }
    }

    /// Readers go on meanwhile, so the lease alone must keep them from stale responses.
    fn stop(
        self: &Rc<Self>,
        engine_threads: &Threads,
        store_threads: Rc<Threads>,
    ) -> Result<(), Error> {
        let (owner, engine) = (self.owner(), self.engine());
        owner.client().close_after(self.env().setup.settings.timeout);
        task::wait_until(|| !self.is_writing.get());
        engine_threads.join();
        while engine.commit()? {}
        if self.env().one_in(2) {
            self.reading(|| engine.checkpoints.begin().and_then(|()| engine.checkpoints.finish()))?;
        }
        engine.seal()?;
        self.spawn(move |process| {
            store_threads.join();
            drop(process.owner().upload(process.now()));
        });
        // The last upload may end before or after the seal.
        self.env().sleep_up_to(self.env().pick(&[10 * MS, 500 * MS]));
        owner.release(self.now())?;
        let has_served = self.is_serving.get();
        self.host.event(if has_served {
            "node: clean stop"
        } else {
            "node: clean stop before serving"
        });
        Ok(())
    }

    /// Starts a thread that repeats `step`: soon if it was busy, or else after about `interval`.
    fn repeat(
        self: &Rc<Self>,
        threads: &Rc<Threads>,
        interval: Micros,
        step: fn(&Self) -> Result<bool, Error>,
    ) {
        let threads = Rc::clone(threads);
        threads.running.update(|running| running + 1);
        self.spawn(move |process| {
            while !threads.must_stop.get() {
                match step(process) {
                    Ok(true) => process.env().sleep_up_to(5 * MS),
                    Ok(false) => task::sleep(interval / 2 + process.env().below(interval)),
                    Err(error) => return process.exit(Err(error)),
                }
            }
            threads.running.update(|running| running - 1);
        });
    }

    /// Ends the process. That takes a while, in which its other threads go on.
    fn exit(&self, result: Result<(), Error>) {
        if let Err(error) = result
            && !self.has_failed.replace(true)
        {
            self.host.log(format_args!("ends: {error}"));
            match error.kind {
                Kind::Fenced if self.host.is_fenced() => self.host.event("node: fenced"),
                Kind::Fenced => self.env().fail(format!("fenced: without a successor: {error}")),
                Kind::Unavailable => {}
                Kind::Corrupt if self.is_replaced() || self.has_damage.get() => {}
                _ => self.env().fail(format!("process {} ends: {error}", self.host.id)),
            }
        }
        self.env().sleep_up_to(2 * SECOND);
        self.host.end();
    }

    fn now(&self) -> Now {
        match self.term.get() {
            Some(term) => term.engine.now(),
            None => Now::new(self.owner().inherited_time(), self.host.wall()),
        }
    }
}

/// What the task that prepares shares with the election of its process.
#[derive(Default)]
pub(super) struct Preparer {
    /// `None` during a step, and after the claim.
    pub(super) preparation: RefCell<Option<Preparation>>,
    pub(super) preparedness: Cell<Preparedness>,
    /// Keeps the task from doing further steps.
    pub(super) is_suspended: Cell<bool>,
    pub(super) newest: RefCell<Option<Version>>,
    pub(super) is_started: Cell<bool>,
}

/// The part of a process in its failover.
struct Start<'a> {
    process: &'a Rc<Process>,
    client: &'a Arc<Client>,
    prepared: Option<Prepared>,
    store_threads: Rc<Threads>,
    engine_threads: Rc<Threads>,
    /// When the current attempt to claim began, and whether the process had never stood by.
    claim_began: Option<(Micros, bool)>,
    is_first: bool,
}

impl takeover::Candidate for Start<'_> {
    type Engine = ();
    type Error = Error;

    fn store_error(&self, error: Error) -> Error {
        if self.process.owner.get().is_some() {
            self.process.check_read_error(&error);
        }
        error
    }

    fn report(&mut self, error: Option<&Error>) {
        let Some(error) = error else { return };
        self.process.check_start_error(error);
        if self.claim_began.take().is_none()
            && (self.is_first || self.process.owner.get().is_some())
        {
            self.process.host.event("node: start step repeated");
        }
    }

    fn is_stopping(&self) -> bool {
        self.process.must_stop.get() && self.process.term.get().is_some()
    }

    fn should_claim(&mut self, standby: &Standby) -> bool {
        let is_due = standby.should_take_over();
        let claims = self.process.suspects.take() || is_due;
        self.claim_began = claims.then(|| (self.process.host.elapsed(), self.is_first && is_due));
        claims
    }

    fn stand_by(&mut self, newest: Option<&Version>) {
        self.process.known_owner.set(newest.map(|it| (it.owner, it.epoch)));
        self.process.prepare_for(self.client, newest);
        self.is_first = false;
        if self.claim_began.take().is_some() {
            self.process.host.event("failover: claim lost");
        }
    }

    fn start_heartbeat(&mut self, owner: &Arc<Owner>) -> Result<(), Error> {
        let (process, threads) = (self.process, &self.store_threads);
        let (began, is_at_start) = self.claim_began.take().expect("the process has claimed");
        process.host.event("failover: claim won");
        process.store.after_claim(began, is_at_start);
        process.host.state.lock().epoch = Some(owner.epoch());
        process.owner.get_or_init(|| Arc::clone(owner));
        let interval = micros(process.env().setup.settings.heartbeat_interval());
        process.repeat(threads, interval, |it| store_step(it.owner().heartbeat(it.now())));
        for _ in 0..process.env().setup.focus.renewal_tasks() {
            process.repeat(threads, 100 * MS, |it| store_step(it.owner().renew_lease()));
        }
        Ok(())
    }

    fn catch_up(&mut self, owner: &Owner) -> Recovery {
        self.prepared = self.process.finish_preparation(self.client, owner.claim());
        if self.prepared.is_some() { Recovery::Prepared } else { Recovery::Cold }
    }

    fn open(&mut self, disk: Arc<dyn Disk>) -> Result<(), Error> {
        let (process, env) = (self.process, self.process.env());
        let dependencies = process.host.dependencies(disk);
        let remote = Remote::Owner(Arc::clone(process.owner()));
        let engine = Engine::open_prepared(
            dependencies,
            remote,
            self.prepared.take(),
            env.setup.options.clone(),
        );
        let engine = engine.map_err(|error| self.store_error(error.0))?;
        process.compare_with_cold(&engine);
        let term = process.shared.ledger.borrow_mut().begin_term(&process.host, &engine);
        let Some(term) = env.report(term) else { return Ok(()) };
        process.term.get_or_init(|| term);
        process.repeat(&self.store_threads, 100 * MS, |it| {
            let uploaded = it.owner().upload(it.now());
            if it.engine().was_prepared() {
                it.reading(|| it.owner().fill_cache());
            }
            store_step(uploaded)?;
            store_step(it.owner().collect_garbage(it.now()))
        });
        process.repeat(&self.engine_threads, 40 * MS, |it| it.engine().commit());
        process.repeat(&self.engine_threads, 150 * MS, |it| it.reading(|| it.engine().maintain()));
        Ok(())
    }
}

/// A thread for the store is never busy, and tries again if the store is away.
fn store_step<T>(result: Result<T, Error>) -> Result<bool, Error> {
    match result {
        Err(error) if error.kind != Kind::Unavailable => Err(error),
        _ => Ok(false),
    }
}
