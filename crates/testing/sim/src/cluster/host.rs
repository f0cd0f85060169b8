//! The machine as one process sees it: its clocks, and whether it runs and reaches the store.

mod hedges;
mod wrong_answers;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::WallTime;
use headwater_core::state::Uptime;
use headwater_engine::Dependencies;
use headwater_replication::Client;
use headwater_replication::layout::LogName;
use headwater_storage::Disk;
use parking_lot::Mutex;

use self::hedges::Hedges;
use self::wrong_answers::WrongAnswers;
use super::Shortcut;
use super::env::Env;
use super::setup::Machine;
use super::task::{self, MS, Micros, SECOND};
use crate::clock::EPOCH_MS;

const HOUR_MS: i64 = 3_600_000;

/// Clones share their state.
#[derive(Clone)]
pub(super) struct Host {
    pub(super) env: Arc<Env>,
    /// The number of the process, from 1.
    pub(super) id: u128,
    machine: Machine,
    pub(super) state: Arc<Mutex<HostState>>,
}

#[derive(Default)]
pub(super) struct HostState {
    pub(super) has_ended: bool,
    pub(super) paused_until: Micros,
    pub(super) cut_until: Micros,
    /// The keys that the process cannot reach until then.
    pub(super) cut_prefix: &'static str,
    /// The store refuses all its writes with this prefix.
    pub(super) refused_prefix: Option<&'static str>,
    pub(super) wrong_answers: WrongAnswers,
    pub(super) hedges: Hedges,
    /// The process is killed when the store has handled this many further requests.
    pub(super) dies_after: Option<usize>,
    /// The epoch that the process has won.
    pub(super) epoch: Option<u64>,
    /// What shortcuts add to the clock of the lease, and what they take from it.
    pub(super) clock_gain: Micros,
    clock_loss: Micros,
}

pub(super) fn micros(duration: Duration) -> Micros {
    duration.as_secs() * SECOND + u64::from(duration.subsec_micros())
}

impl Host {
    pub(super) fn new(env: &Arc<Env>, id: u128, machine: Machine) -> Self {
        Self { env: Arc::clone(env), id, machine, state: Arc::default() }
    }

    /// The same process, as it reaches another prefix of the store.
    pub(super) fn in_env(&self, env: &Arc<Env>) -> Self {
        Self { env: Arc::clone(env), ..self.clone() }
    }

    /// A new client of the store, without shortcuts.
    pub(super) fn client(&self) -> Arc<Client> {
        Client::new(Arc::new(self.clone()), Arc::new(self.clone()), self.env.setup.settings.clone())
    }

    /// What an engine on `disk` needs from this machine.
    pub(super) fn dependencies(&self, disk: Arc<dyn Disk>) -> Dependencies {
        let clock = Box::new(self.clone());
        Dependencies { disk, clock, log_id: self.env.id(), directory_id: self.env.id() }
    }

    pub(super) fn log(&self, text: fmt::Arguments<'_>) {
        self.env.log(format_args!("process {}: {text}", self.id));
    }

    /// Counts an event, and adds it to the trace.
    pub(super) fn event(&self, event: &'static str) {
        self.env.count(event);
        self.log(format_args!("{event}"));
    }

    /// Suspends all threads, perhaps for longer than a failover.
    pub(super) fn pause(&self) {
        let duration = self.outage();
        let mut state = self.state.lock();
        state.paused_until = state.paused_until.max(self.env.now()) + duration;
        if self.env.takes(Shortcut::ClockStopsInPause) {
            state.clock_loss += duration;
        }
    }

    /// Lets requests fail: all of them, or those for one prefix, as when a store throttles it.
    pub(super) fn cut_off(&self) {
        self.event("node: cut off");
        let mut state = self.state.lock();
        state.cut_until = state.paused_until.max(self.env.now()) + self.outage();
        state.cut_prefix = self.env.pick(self.env.setup.focus.cut_prefixes());
    }

    /// Ends the process. None of its threads continues after it sleeps.
    pub(super) fn end(&self) {
        self.state.lock().has_ended = true;
    }

    pub(super) fn has_ended(&self) -> bool {
        self.state.lock().has_ended
    }

    pub(super) fn epoch(&self) -> Option<u64> {
        self.state.lock().epoch
    }

    /// Whether the newest manifest version names this process. Only the simulator can know that.
    pub(super) fn is_owner(&self) -> bool {
        self.env.bucket.lock().newest.as_ref().is_some_and(|newest| newest.owner == self.id)
    }

    /// Whether another process has claimed the store, or has begun to by sealing the log.
    pub(super) fn is_fenced(&self) -> bool {
        let log = self.epoch().map(|epoch| LogName { epoch, id: self.id });
        log.is_some_and(|log| !self.is_owner() || self.env.bucket.lock().has_seal(log))
    }

    /// The time since the start of the machine, on its own clock.
    pub(super) fn elapsed(&self) -> Micros {
        self.env.now() * (100 + self.machine.drift) / 100
    }

    fn outage(&self) -> Micros {
        self.env.pick(&[0, 2, 5, 7]) * SECOND + self.env.below(3 * SECOND)
    }
}

impl headwater_replication::Clock for Host {
    fn now(&self) -> Duration {
        let state = self.state.lock();
        Duration::from_micros((self.elapsed() + state.clock_gain).saturating_sub(state.clock_loss))
    }

    fn wall_time(&self) -> WallTime {
        headwater_engine::clock::Clock::wall(self)
    }

    fn sleep(&self, duration: Duration) {
        if task::can_sleep() {
            task::sleep((micros(duration) * 100).div_ceil(100 + self.machine.drift));
        }
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) {
        self.log(format_args!("starts a task in the background"));
        task::spawn(work);
    }
}

impl headwater_engine::clock::Clock for Host {
    fn wall(&self) -> WallTime {
        // A clock that is behind must not be before the epoch.
        let start = EPOCH_MS.saturating_add_signed((24 + self.machine.wall_ahead_hours) * HOUR_MS);
        WallTime(start + self.monotonic_ms())
    }

    fn monotonic_ms(&self) -> u64 {
        self.elapsed() / MS
    }

    fn uptime(&self) -> Option<Uptime> {
        Some(Uptime { boot: self.machine.boot, ms: self.monotonic_ms() })
    }
}
