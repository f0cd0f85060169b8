//! One start of a server: it stands by, takes over, serves and stops. It has the threads of
//! `server/run/`, and must follow changes in the order of their calls.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use headwater_core::state::Now;
use headwater_remote::{Client, Node, Owner, Position, Standby};
use headwater_server::clock::Clock;
use headwater_server::engine::{Dependencies, Engine, Remote};
use headwater_storage::{Error, Kind, MemDisk};

use super::env::Env;
use super::host::{Host, micros};
use super::ledger::{Ledger, Term};
use super::shortcut::ShortcutStore;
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
    has_failed: Cell<bool>,
    owner: OnceCell<Arc<Owner>>,
    term: OnceCell<Rc<Term>>,
}

impl Shared {
    pub(super) fn new(env: &Env) -> Self {
        let workload = RefCell::new(Workload::new(env.rng.lock().fork()));
        let (spawned, ledger, unanswered, has_clients) = Default::default();
        Self { spawned, ledger, workload, unanswered, has_clients }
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
        let owner = self.stand_by()?;
        self.host.state.lock().epoch = Some(owner.epoch());
        self.owner.get_or_init(|| owner);

        let (store_threads, engine_threads) = (Rc::default(), Rc::default());
        let interval = micros(self.env().setup.settings.heartbeat_interval());
        self.repeat(&store_threads, interval, |it| store_step(it.owner().heartbeat(it.now())));
        self.repeat(&store_threads, 100 * MS, |it| store_step(it.owner().renew_lease()));
        let engine = self.open().inspect_err(|error| self.check_read_error(error))?;
        let term = self.shared.ledger.borrow_mut().begin_term(&self.host, &engine);
        let Some(term) = self.env().report(term) else { return Ok(()) };
        self.term.get_or_init(|| term);
        self.repeat(&store_threads, 100 * MS, |it| {
            store_step(
                it.owner().upload(it.now()).and_then(|_| it.owner().collect_garbage(it.now())),
            )
        });
        self.repeat(&engine_threads, 40 * MS, |it| it.engine().commit());
        self.repeat(&engine_threads, 150 * MS, |it| it.reading(|| it.engine().maintain()));

        self.serve();
        self.stop(&engine_threads, store_threads)
    }

    fn stand_by(&self) -> Result<Arc<Owner>, Error> {
        let settings = &self.env().setup.settings;
        let client = Client::new(
            Arc::clone(&self.store) as _,
            Arc::new(self.host.clone()),
            settings.clone(),
        );
        let (id, store_url) = (self.host.id, "s3://simulated".to_owned());
        let node = Node { id, url: format!("http://node-{id}"), store_url, directory_id: None };
        let join = || Standby::new(Arc::clone(&client), Arc::new(self.disk.clone()), node.clone());
        let mut standby = self.start_step(join, !Position::load(&self.disk)?.is_empty())?;
        let mut is_at_start = standby.should_take_over();
        loop {
            if self.suspects.take() || standby.should_take_over() {
                let began = self.host.elapsed();
                match self.unless_temporary(standby.take_over())? {
                    Some(Some(owner)) => {
                        self.host.event("take-over: claim won");
                        self.store.after_claim(began, is_at_start);
                        return Ok(owner);
                    }
                    Some(None) => self.host.event("take-over: claim lost"),
                    None => {}
                }
            }
            is_at_start = false;
            task::sleep(micros(settings.poll_interval()));
            self.unless_temporary(standby.poll())?;
        }
    }

    fn open(&self) -> Result<Arc<Engine>, Error> {
        let env = self.env();
        let disk = self.start_step(|| self.owner().restore(), true)?;
        let clock = Box::new(self.host.clone());
        let dependencies = Dependencies { disk, clock, log_id: env.id(), directory_id: env.id() };
        let remote = Remote::Owner(Arc::clone(self.owner()));
        Engine::open_remote(dependencies, remote, env.setup.options.clone()).map_err(|it| it.0)
    }

    /// Repeats a step of the start for the store's timeout. If it `waits`, it goes on for as long
    /// as the store is unavailable.
    fn start_step<T>(&self, step: impl Fn() -> Result<T, Error>, waits: bool) -> Result<T, Error> {
        let settings = &self.env().setup.settings;
        let deadline = || self.host.elapsed() + micros(settings.timeout);
        let mut until = deadline();
        loop {
            match step() {
                Err(error) if waits && error.kind == Kind::Unavailable => until = deadline(),
                Err(error) if self.is_temporary(&error) && self.host.elapsed() < until => {}
                result => return result,
            }
            self.host.event("node: start step repeated");
            task::sleep(micros(settings.poll_interval()));
        }
    }

    fn unless_temporary<T>(&self, result: Result<T, Error>) -> Result<Option<T>, Error> {
        match result {
            Err(error) if self.is_temporary(&error) => Ok(None),
            result => result.map(Some),
        }
    }

    /// A server tries again after any `Corrupt`. Here, one without a cause is a violation.
    fn is_temporary(&self, error: &Error) -> bool {
        let has_cause = || self.is_replaced() || !self.env().bucket.lock().lost.is_empty();
        error.kind == Kind::Unavailable || (error.kind == Kind::Corrupt && has_cause())
    }

    fn is_replaced(&self) -> bool {
        self.owner.get().is_some() && !self.host.is_owner()
    }

    /// Waits for the beginning of the lease, and then lets clients in.
    fn serve(self: &Rc<Self>) {
        while !self.must_stop.get() {
            if !self.is_serving.get() && self.owner().lease().has_begun() {
                self.host.event("take-over: serving");
                drop(self.owner().renew_lease());
                self.is_serving.set(true);
                self.spawn(Self::write);
                self.start_readers();
            }
            task::sleep(if self.is_serving.get() { 300 * MS } else { 10 * MS });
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
            self.reading(|| engine.begin_checkpoint().and_then(|()| engine.finish_checkpoint()))?;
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

/// A thread for the store is never busy, and tries again if the store is away.
fn store_step<T>(result: Result<T, Error>) -> Result<bool, Error> {
    match result {
        Err(error) if error.kind != Kind::Unavailable => Err(error),
        _ => Ok(false),
    }
}
