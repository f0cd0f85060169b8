//! The clients and checks of [`crate::pools`], in a bucket that moves. They run only with
//! [`super::Config::has_pool`], or for their bug.

use std::rc::Rc;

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
        if self.shared.pool_home.replace(self.cluster) != self.cluster && term.has_leases() {
            history.borrow_mut().count("split: a lease moves");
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
        if self.with_pool(|term| Ok(term.has_pool())) != Some(false) || !self.env().one_in(4) {
            self.with_pool(Term::step);
        } else if self.reading(|| self.engine().allow_pools()).is_ok() {
            if !self.store_declares_pools() {
                self.env().fail("a pool is allowed before the store declares pools".to_owned());
            }
            self.with_pool(Term::create_pool);
        }
    }

    fn store_declares_pools(&self) -> bool {
        self.env().bucket.lock().newest.as_ref().is_some_and(|it| it.data_features.pools)
    }
}

/// The last owner of the bucket must let workers finish, and its store must declare the pool.
pub(super) fn finish_work(world: &mut World, owner: &Process) -> Check {
    let is_done = |_: &World| owner.with_pool(Term::finish_work).unwrap_or(true);
    world.run_until("the work of the pool", is_done)?;
    owner.env().check()?;
    let has_pool = owner.with_pool(|term| Ok(term.has_pool())) == Some(true);
    world.run_until("a manifest with pools", |_| !has_pool || owner.store_declares_pools())
}
