//! One start of a server: it follows the source if it has one, stands by, takes over and serves.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::WallTime;
use headwater_core::state::Now;
use headwater_engine::clock::Clock;
use headwater_engine::{
    Dependencies, Engine, Preparation, PreparationHost, Prepared, Preparedness, Remote,
};
use headwater_replication::layout::{Load, Member, Version};
use headwater_replication::split::{Connect, Follower};
use headwater_replication::{Client, Node, Owner, Recovery, Standby, takeover};
use headwater_storage::{Disk, Error, Kind, MemDisk};

use super::config::Death;
use super::prefix::{Prefix, URLS};
use super::shared::{ClusterNo, Shared};
use crate::cluster::env::Env;
use crate::cluster::host::{Host, micros};
use crate::cluster::task::{self, MS, Micros, SECOND, Task};
use crate::pools::Term;

/// What a process does with its engine besides the work of a server.
#[derive(Clone, Copy)]
pub(super) struct Hooks {
    pub(super) opened: fn(&Rc<Process>),
    pub(super) serving: fn(&Rc<Process>),
}

pub(super) struct Process {
    pub(super) host: Host,
    pub(super) shared: Rc<Shared>,
    pub(super) cluster: ClusterNo,
    /// Makes a standby take over, whatever the heartbeat says.
    pub(super) suspects: Cell<bool>,
    pub(super) is_serving: Cell<bool>,
    pub(super) engine: OnceCell<Arc<Engine>>,
    /// See [`Self::with_pool`].
    pub(super) pool_term: RefCell<Option<Term>>,
    owner: OnceCell<Arc<Owner>>,
    /// See [`Self::reading`].
    is_reading: Cell<bool>,
    hooks: Hooks,
}

impl Process {
    pub(super) fn start(
        host: Host,
        shared: &Rc<Shared>,
        cluster: ClusterNo,
        hooks: Hooks,
    ) -> Rc<Self> {
        let (suspects, is_serving, engine, pool_term, owner, is_reading) = Default::default();
        let shared = Rc::clone(shared);
        let process = Self {
            host,
            shared,
            cluster,
            suspects,
            is_serving,
            engine,
            pool_term,
            owner,
            is_reading,
            hooks,
        };
        let process = Rc::new(process);
        process.spawn(|process| process.run().unwrap_or_else(|error| process.exit(&error)));
        process
    }

    pub(super) fn spawn(self: &Rc<Self>, work: impl FnOnce(&Rc<Self>) + 'static) {
        let (host, process) = (self.host.clone(), Rc::clone(self));
        self.shared.spawned.borrow_mut().push((host, Task::new(move || work(&process))));
    }

    /// Starts a thread that repeats `step`: soon if it was busy, or else after about `interval`.
    pub(super) fn repeat(
        self: &Rc<Self>,
        interval: Micros,
        step: fn(&Rc<Self>) -> Result<bool, Error>,
    ) {
        self.spawn(move |process| {
            loop {
                let (shortest, spread) = match step(process) {
                    Ok(true) => (1, 5 * MS),
                    Err(error) if error.kind != Kind::Unavailable => return process.exit(&error),
                    _ => (interval / 2, interval),
                };
                task::sleep(shortest + process.env().below(spread));
            }
        });
    }

    pub(super) fn env(&self) -> &Env {
        &self.host.env
    }

    pub(super) fn engine(&self) -> &Arc<Engine> {
        self.engine.get().expect("the engine is open")
    }

    pub(super) fn owner(&self) -> &Arc<Owner> {
        self.owner.get().expect("the store is claimed")
    }

    /// Runs a call that holds a real lock while it waits for the store. Such calls take turns.
    pub(super) fn reading<T>(&self, read: impl FnOnce() -> T) -> T {
        task::wait_until(|| !self.is_reading.replace(true));
        let result = read();
        self.is_reading.set(false);
        result
    }

    pub(super) fn connect(&self) -> Arc<Connect> {
        let (host, envs, bug) =
            (self.host.clone(), self.shared.envs.clone(), self.shared.config.bug);
        Arc::new(move |url| Ok(Prefix::new(&host, &envs, &url.to_string(), bug)))
    }

    /// An object may be missing only after a loss, or for a former owner.
    pub(super) fn check_error(&self, error: &Error) {
        let has_cause = match error.kind {
            Kind::Fenced => self.host.is_fenced(),
            Kind::Corrupt if self.owner.get().is_some() && !self.host.is_owner() => true,
            Kind::Corrupt => !self.env().bucket.lock().lost.is_empty(),
            kind => kind == Kind::Unavailable,
        };
        if !has_cause {
            self.env().fail(format!("missing: process {} fails: {error}", self.host.id));
        }
    }

    fn run(self: &Rc<Self>) -> Result<(), Error> {
        let (client, id) = (self.client_of(self.cluster), self.host.id);
        let preparation = self.env().one_in(2).then(Preparation::default);
        let mut start = Start { process: self, client: &client, preparation, prepared: None };
        let moves = self.shared.moves.borrow().clone();
        if let Some(source) = moves.iter().find(|it| it.target == self.cluster).map(|it| it.source)
        {
            let join = || Follower::join(&self.client_of(source), URLS[source], &client, id);
            if let Some(follower) = takeover::join(&mut start, &client, false, join)?.flatten() {
                start.follow(follower);
            }
        }
        let (url, store_url) = (format!("http://node-{id}"), URLS[self.cluster].to_owned());
        let node = Node { id, url, store_url, location_id: None };
        let read = || Standby::new(Arc::clone(&client), Arc::new(MemDisk::new()), node.clone());
        let standby = takeover::join(&mut start, &client, self.cluster > 0, read)?;
        takeover::take_over(&mut start, standby.expect("no process stops"))?;
        self.host.log(format_args!("serves"));
        self.is_serving.set(true);
        (self.hooks.serving)(self);
        Ok(())
    }

    fn client_of(&self, cluster: ClusterNo) -> Arc<Client> {
        let store =
            Prefix::new(&self.host, &self.shared.envs, URLS[cluster], self.shared.config.bug);
        Client::new(store, Arc::new(self.host.clone()), self.env().setup.settings.clone())
    }

    /// Ends the process after a while, in which its other threads go on.
    fn exit(&self, error: &Error) {
        self.host.log(format_args!("ends: {error}"));
        self.check_error(error);
        self.env().sleep_up_to(2 * SECOND);
        self.host.end();
    }

    /// Each failure of the engine ends the process.
    fn unless_failed(&self, is_busy: Result<bool, Error>) -> bool {
        is_busy.inspect_err(|error| self.exit(error)).unwrap_or(false)
    }

    fn now(&self) -> Now {
        let before_engine = || Now::new(self.owner().inherited_time(), self.host.wall());
        self.engine.get().map_or_else(before_engine, |engine| engine.now())
    }
}

/// The part of a process in its failover.
struct Start<'a> {
    process: &'a Rc<Process>,
    client: &'a Arc<Client>,
    /// `None` with `--cold-standby`.
    preparation: Option<Preparation>,
    prepared: Option<Prepared>,
}

impl Start<'_> {
    /// Returns when the store is ready. Unlike a server, it prepares each version of the source at
    /// once, so that it often reads past the split.
    fn follow(&mut self, mut follower: Follower) {
        let (url, token_hash, commit, load) = <(_, _, _, Load)>::default();
        // It is recent for each clock.
        let (version, wall) = (Member::OWN_VERSION.to_owned(), WallTime(u64::MAX));
        let member = Member { url, token_hash, version, commit, wall, epoch: 0, uplinks: 0, load };
        while self.client.put_member(self.process.host.id, &member).is_err() {}
        while !follower.is_ready().unwrap_or(false) {
            task::sleep(300 * MS);
            if let Some(preparation) = &mut self.preparation {
                let newest = follower.poll_source().ok().map(|()| follower.followed());
                preparation.step_in_source(follower.source(), newest, &**self.process);
            }
        }
    }
}

impl PreparationHost for Process {
    fn now(&self) -> Duration {
        headwater_replication::Clock::now(&self.host)
    }

    fn has_room(&self, _bytes: u64) -> bool {
        true
    }

    fn report(&self, _: Preparedness) {}
}

impl takeover::Candidate for Start<'_> {
    type Engine = ();
    type Error = Error;

    fn store_error(&self, error: Error) -> Error {
        error
    }

    fn report(&mut self, error: Option<&Error>) {
        error.inspect(|error| self.process.check_error(error));
    }

    fn is_stopping(&self) -> bool {
        false
    }

    fn should_claim(&mut self, standby: &Standby) -> bool {
        let Process { host, shared, cluster, suspects, .. } = &**self.process;
        let claims = suspects.take() || standby.should_take_over();
        if let Some(Death::OfTarget(requests)) = shared.config.death
            && claims
            && *cluster > 0
            && shared.has_clients.get()
            && !shared.has_planned_death.replace(true)
        {
            host.state.lock().dies_after = Some(requests);
        }
        claims
    }

    fn stand_by(&mut self, newest: Option<&Version>) {
        if let Some(preparation) = &mut self.preparation {
            preparation.step(self.client, newest, &**self.process);
        }
    }

    fn catch_up(&mut self, owner: &Owner) -> Recovery {
        self.prepared =
            self.preparation.take().and_then(|it| it.finish(self.client, owner.claim(), &|_| true));
        if self.prepared.is_some() { Recovery::Prepared } else { Recovery::Cold }
    }

    fn start_heartbeat(&mut self, owner: &Arc<Owner>) -> Result<(), Error> {
        let process = self.process;
        process.host.state.lock().epoch = Some(owner.epoch());
        process.owner.get_or_init(|| Arc::clone(owner));
        let interval = micros(process.env().setup.settings.heartbeat_interval());
        process.repeat(interval, |it| it.owner().heartbeat(it.now()).map(|()| false));
        process.repeat(100 * MS, |it| it.owner().renew_lease().map(|()| false));
        Ok(())
    }

    fn open(&mut self, disk: Arc<dyn Disk>) -> Result<(), Error> {
        let (process, env) = (self.process, self.process.env());
        let (log_id, directory_id, clock) = (env.id(), env.id(), Box::new(process.host.clone()));
        let engine = Engine::open_prepared(
            Dependencies { disk, clock, log_id, directory_id },
            Remote::Owner(Arc::clone(process.owner())),
            self.prepared.take(),
            env.setup.options.clone(),
        );
        let engine = engine.map_err(|error| error.0)?;
        process.engine.get_or_init(|| engine);
        (process.hooks.opened)(process);
        process.repeat(100 * MS, |it| {
            let uploaded = match it.owner().upload(it.now()) {
                Err(error) if error.kind != Kind::Unavailable => return Err(error),
                uploaded => uploaded,
            };
            if it.engine().was_prepared() {
                it.reading(|| it.owner().fill_cache());
            }
            it.owner().collect_garbage(it.now()).and(uploaded).map(|_| false)
        });
        process.repeat(40 * MS, |it| Ok(it.unless_failed(it.engine().commit())));
        process.repeat(150 * MS, |it| Ok(it.unless_failed(it.reading(|| it.engine().maintain()))));
        Ok(())
    }
}
