//! The clients and checks of [`crate::pools`], in a bucket that moves. They run only with
//! [`super::Config::has_pool`], or for their bug.

use std::rc::Rc;

use headwater_engine::Engine;
use headwater_format::manifest::Features;
use headwater_storage::Error;

use super::config::Bug;
use super::process::Process;
use super::seen::bucket_id;
use super::world::World;
use crate::cluster::task::{MS, Micros};
use crate::oracle::Check;
use crate::pools::{self, BUCKET, Term};

/// The average time between two requests.
const REQUEST_INTERVAL: Micros = 25 * MS;

impl Process {
    /// Must be called when the engine begins to drive its subscriptions.
    pub(super) fn start_pool_clients(self: &Rc<Self>) {
        // No other process can make anything durable in the bucket.
        if !(self.host.is_owner() && self.shared.home(BUCKET) == self.cluster) {
            return;
        }
        let (env, history) = (self.env(), &self.shared.pool_history);
        let rng = env.rng.lock().fork();
        let bug = self.shared.has(Bug::WakeBeforeDurable).then_some(pools::Bug::WakeBeforeDurable);
        let term = Term::begin(self.engine(), history, rng, env.trace.clone(), bug);
        let Some(term) = env.report(term) else { return };
        let has_moved = self.shared.pool_home.replace(self.cluster) != self.cluster;
        if has_moved && term.has_leases() {
            history.borrow_mut().count("split: a lease moves");
        }
        if has_moved && term.has_alarms() {
            history.borrow_mut().count("split: an alarm moves");
        }
        self.pool_term.replace(Some(term));
        self.repeat(REQUEST_INTERVAL, |process| {
            if process.shared.has_clients.get() {
                process.use_pool();
            }
            Ok(false)
        });
    }

    /// Runs a step of the pool, unless this process does not have its bucket.
    pub(super) fn with_pool<T>(&self, step: impl FnOnce(&mut Term) -> Check<T>) -> Option<T> {
        let mut term = self.pool_term.borrow_mut();
        let shard = bucket_id(BUCKET).shard();
        term.take_if(|_| self.engine().with_state(shard, |state| state.is_foreign(BUCKET)));
        self.env().report(step(term.as_mut()?))
    }

    fn use_pool(&self) {
        match self.with_pool(|term| Ok((term.has_pool(), term.are_alarms_allowed()))) {
            Some((false, _)) if self.env().one_in(4) => {
                if self.allow(Engine::allow_pools, Features::POOLS) {
                    self.with_pool(Term::create_pool);
                }
            }
            Some((true, false)) if self.env().one_in(4) => {
                if self.allow(Engine::allow_alarms, Features::ALARMS) {
                    self.pool_term.borrow_mut().iter_mut().for_each(Term::note_alarms_allowed);
                }
            }
            _ => drop(self.with_pool(Term::step)),
        }
    }

    /// Returns whether `allow` has succeeded. The store must then declare `features`.
    fn allow(&self, allow: fn(&Engine) -> Result<(), Error>, features: Features) -> bool {
        let is_allowed = self.reading(|| allow(self.engine())).is_ok();
        if is_allowed && !self.store_declares(features) {
            self.env().fail(format!("{features:?} are allowed before the store declares them"));
        }
        is_allowed
    }

    pub(super) fn store_declares(&self, features: Features) -> bool {
        self.env()
            .bucket
            .lock()
            .newest
            .as_ref()
            .is_some_and(|it| it.data_features.include(features))
    }
}

/// The last owner of the bucket must let workers finish, and its store must declare the pool.
pub(super) fn finish_work(world: &mut World, owner: &Process) -> Check {
    let is_done = |_: &World| owner.with_pool(Term::finish_work).unwrap_or(true);
    world.run_until("the work of the pool", is_done)?;
    owner.env().check()?;
    let used = match owner.with_pool(|term| Ok((term.has_pool(), term.has_alarms()))) {
        Some((_, true)) => Features::ALARMS,
        Some((true, _)) => Features::POOLS,
        _ => return Ok(()),
    };
    world.run_until("a manifest with pools", |_| owner.store_declares(used))
}
