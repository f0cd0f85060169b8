//! Standbys that prepare the state, and the comparison of each such failover with a cold one.

use std::rc::Rc;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use headwater_engine::{Dependencies, Engine, PreparationHost, Prepared, Preparedness};
use headwater_replication::layout::Version;
use headwater_replication::{Client, Clock, StoreView};
use headwater_storage::Error;

use super::Shortcut;
use super::host::Host;
use super::process::{Preparer, Process};
use super::setup::Machine;
use super::task::{self, MS};

/// One process in this many has `--cold-standby`.
const COLD_ODDS: u128 = 5;

/// While there are faults, one check of the memory in this many fails.
const NO_ROOM_ODDS: u64 = 300;

impl Process {
    /// Lets the prepared state follow `newest`. Bugs in other rules are searched without it.
    pub(super) fn prepare_for(self: &Rc<Self>, client: &Arc<Client>, newest: Option<&Version>) {
        self.preparer.newest.replace(newest.cloned());
        let is_wanted = self.env().config.shortcut.is_none_or(Shortcut::is_of_preparation);
        if !is_wanted
            || self.host.id.is_multiple_of(COLD_ODDS)
            || self.preparer.is_started.replace(true)
        {
            return;
        }
        self.preparer.preparation.borrow_mut().get_or_insert_default();
        let client = Arc::clone(client);
        self.spawn(move |process| {
            let preparer = &process.preparer;
            while !preparer.is_suspended.get()
                && let Some(mut preparation) = preparer.preparation.take()
            {
                let newest = preparer.newest.borrow().clone();
                preparation.step(&client, newest.as_ref(), &**process);
                preparer.preparation.replace(Some(preparation));
                // Long pauses let the owner replace log files that this standby has not read.
                task::sleep(process.env().pick(&[50, 300, 300, 2_000]) * MS);
            }
        });
    }

    /// The state at the `claim` of this process, if it has one.
    pub(super) fn finish_preparation(
        &self,
        client: &Arc<Client>,
        claim: &Version,
    ) -> Option<Prepared> {
        let Preparer { preparation, is_started, .. } = &self.preparer;
        task::wait_until(|| !is_started.get() || preparation.borrow().is_some());
        preparation.take()?.finish(client, claim, &|_| true)
    }

    /// Compares the engine of a prepared failover with a cold recovery from the store.
    pub(super) fn compare_with_cold(&self, engine: &Engine) {
        if !engine.was_prepared() {
            return self.host.event("failover: cold");
        }
        if !self.host.is_owner() || !self.env().bucket.lock().lost.is_empty() {
            return;
        }
        let host = Host::new(&self.host.env, 0, Machine::default());
        // The requests of another thread take no simulated time, and do not fail.
        let cold = thread::scope(|scope| scope.spawn(|| recover(&host)).join());
        match cold.unwrap_or_else(|panic| std::panic::resume_unwind(panic)) {
            Err(error) => self.env().fail(format!("missing: a cold recovery fails: {error}")),
            Ok(cold) => match engine.differs_from_cold(&cold) {
                Some(what) => {
                    self.env().fail(format!("stale: a prepared failover differs in {what}"));
                }
                None => self.host.event("failover: prepared equals cold"),
            },
        }
    }
}

fn recover(host: &Host) -> Result<Arc<Engine>, Error> {
    let setup = &host.env.setup;
    let client =
        Client::new(Arc::new(host.clone()), Arc::new(host.clone()), setup.settings.clone());
    let (disk, clock) = (StoreView::open(&client)?.disk(), Box::new(host.clone()));
    let dependencies = Dependencies { disk, clock, log_id: 1, directory_id: 1 };
    Engine::open(dependencies, setup.options.clone()).map_err(|error| error.0)
}

impl PreparationHost for Process {
    fn now(&self) -> Duration {
        Clock::now(&self.host)
    }

    fn has_room(&self, _bytes: u64) -> bool {
        !(self.env().has_faults() && self.env().one_in(NO_ROOM_ODDS))
    }

    fn report(&self, preparedness: Preparedness) {
        if self.preparer.preparedness.replace(preparedness) == Preparedness::Prepared {
            self.host.event("node: prepared state dropped");
        }
    }
}
