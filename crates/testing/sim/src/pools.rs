//! A pool with its workers, on one disk that crashes and fills up. [`crate::cluster::split`] runs
//! the same clients and checks through failovers and splits.
//!
//! ```text
//! workers, writes, changes ─► engine ─► log ─► term ─► stored ─► history ◄─ the next start
//! ```
//! `term.rs` checks the log: a name has one lease at a time, no write follows the end of its lease,
//! no lease expires early, a heartbeat writes nothing, and no stream gets two turns while another
//! waits. `workers.rs` predicts each result, and `history.rs` checks what a start has recovered.
//! Only requests change an alarm, and none rings early, even if the clock is set (`alarms.rs`). In
//! the end, workers must be able to finish all work, and each alarm must have rung.
//!
//! Gaps: only one bucket has a pool, only one claim waits at a time, the length of a delay is not
//! checked, and no request has enough appends for two groups.

mod alarms;
mod changes;
mod history;
mod stored;
mod term;
mod workers;
mod writes;

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use derive_more::Display;
use headwater_core::command::Command;
use headwater_engine::clock::{Clock as _, ManualClock};
use headwater_engine::{Dependencies, Engine, SubscriptionLimits};
use headwater_format::manifest::{Features, Manifest};
use headwater_storage::{Error, Kind, Options};
use headwater_testkit::disk::FaultDisk;
use headwater_testkit::{Rng, Trace};

pub(crate) use self::history::History;
pub(crate) use self::stored::BUCKET;
pub(crate) use self::term::Term;
use self::writes::Path;
use crate::clock::EPOCH_MS;
use crate::oracle::{Check, Violation, violation};
use crate::page_loads::failed;
use crate::world::{Report, guarded};

/// The rare events that a few seeds must reach.
pub const EVENTS: [&str; 26] = [
    "ack: a lease of an earlier term",
    "ack: a turn ends early",
    "ack: a turn fails after progress",
    "ack: a worker asks for a delay",
    "ack: accepted",
    "ack: an alarm waits for its format",
    "ack: claims its own stream",
    "ack: fenced",
    "ack: invalid",
    "ack: skipped",
    "change: a leased stream is unlinked",
    "change: a seek ends a lease",
    "claim: a stream after its delay",
    "claim: by name",
    "claim: only an alarm is due",
    "claim: waits while paused",
    "clock: set back with a due alarm",
    "full disk: a request is refused",
    "log: a lease expires",
    "log: a new stream has waited for the lease of its name",
    "log: pending messages are trimmed",
    "start: unanswered changes are lost",
    "write: a batch is fenced",
    "write: a fork",
    "write: a single one is fenced",
    "write: one to many streams is fenced",
];

/// The events that only clusters can reach.
pub const SPLIT_EVENTS: [&str; 3] =
    ["split: a lease moves", "split: an alarm moves", "split: an ack is refused"];

const STEPS: usize = 600;
const AMPLE_CAPACITY: u64 = 64 << 20;
const LOG_FILE_BYTES: u64 = 8 << 10;
const CLOCK_STEP_MS_MAX: u64 = 5_000;

/// All work must be done within this time. The longest delay of a stream is 72 s.
const FINISH_SECONDS_MAX: usize = 100;

/// An injected bug, which the checks must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display("{self:?}")]
pub enum Bug {
    /// A single write ignores its lease.
    SingleWriteUnfenced,
    /// A batch ignores its lease.
    BatchUnfenced,
    /// A write to many streams ignores its lease.
    MultiAppendUnfenced,
    /// A heartbeat succeeds without extending its lease.
    HeartbeatIgnored,
    /// A start gives stored leases less than their whole time.
    LeaseShortenedAtStart,
    /// A worker gets its wake before the lease is durable.
    WakeBeforeDurable,
    /// A pool is created before the manifest declares pools.
    PoolBeforeManifest,
    /// An ack without an alarm clears the stored one.
    AckForgetsAlarm,
    /// An alarm rings before its time.
    AlarmRingsEarly,
}

/// Settings of a simulation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Config {
    /// The injected bug, if any.
    pub bug: Option<Bug>,
    /// Whether to keep the trace as text.
    pub lines: bool,
}

/// What outlasts the process.
struct Machine {
    rng: Rng,
    trace: Trace,
    clock: ManualClock,
    disk: FaultDisk,
    history: Rc<RefCell<History>>,
    bug: Option<Bug>,
    /// The features that the manifest may have.
    allowed: Features,
}

impl Bug {
    /// All bugs.
    pub const ALL: [Self; 9] = [
        Self::SingleWriteUnfenced,
        Self::BatchUnfenced,
        Self::MultiAppendUnfenced,
        Self::HeartbeatIgnored,
        Self::LeaseShortenedAtStart,
        Self::WakeBeforeDurable,
        Self::PoolBeforeManifest,
        Self::AckForgetsAlarm,
        Self::AlarmRingsEarly,
    ];

    /// A bug must be detected within this many seeds.
    pub const SEEDS_MAX: u64 = 50;

    /// The first seed from `start` on that detects this bug, with the violation.
    pub fn detect(self, start: u64) -> Option<(u64, Violation)> {
        let config = Config { bug: Some(self), lines: false };
        (start..start + Self::SEEDS_MAX).find_map(|seed| Some((seed, run(seed, config).violation?)))
    }

    fn unfenced_path(self) -> Option<Path> {
        match self {
            Self::SingleWriteUnfenced => Some(Path::Single),
            Self::BatchUnfenced => Some(Path::Batch),
            Self::MultiAppendUnfenced => Some(Path::Multi),
            _ => None,
        }
    }
}

/// Runs the simulation of `seed`.
pub fn run(seed: u64, Config { bug, lines }: Config) -> Report {
    let mut rng = Rng::new(seed);
    let trace = if lines { Trace::with_lines() } else { Trace::default() };
    let disk = FaultDisk::new(AMPLE_CAPACITY, rng.fork(), trace.clone());
    let (clock, history) = (ManualClock::at(EPOCH_MS), Rc::default());
    let mut machine = Machine { rng, trace, clock, disk, history, bug, allowed: Features::NONE };
    let violation = guarded(|| machine.run()).err();
    let (trace, coverage) = (&machine.trace, machine.history.take().counts);
    Report { trace: trace.hash(), lines: trace.lines(), coverage, happened: false, violation }
}

impl Machine {
    fn run(&mut self) -> Check {
        let mut term = self.start()?;
        term.engine.submit(&Command::CreateBucket(stored::bucket(), None)).map_err(failed)?;
        self.commit(&mut term)?;
        for _ in 0..STEPS {
            match self.rng.below(200) {
                0..15 if !term.has_pool() => self.create_pool(&mut term)?,
                0..8 if !term.are_alarms_allowed() => self.allow_alarms(&mut term)?,
                0..112 => term.step()?,
                112..115 => self.set_clock(&term),
                115..145 => self.commit(&mut term)?,
                145..170 => notify(&mut term)?,
                170..186 => self.clock.pass(self.rng.below(1_000)),
                186..193 => self.unless_full(term.engine.maintain())?,
                193..195 => self.checkpoint(&mut term)?,
                195..197 => self.change_capacity(),
                _ => term = self.restart(term)?,
            }
        }
        self.finish(&mut term)
    }

    /// All workers die, and new ones do what is left.
    fn finish(&mut self, term: &mut Term) -> Check {
        self.disk.with(|medium| medium.capacity = AMPLE_CAPACITY);
        self.commit(term)?;
        self.history.borrow_mut().wakes.clear();
        for _ in 0..2 * FINISH_SECONDS_MAX {
            if term.finish_work()? {
                return Ok(());
            }
            self.commit(term)?;
            self.unless_full(term.engine.maintain())?;
            self.clock.pass(500);
            notify(term)?;
        }
        violation!("work is left: {:?}", term.stored)
    }

    fn start(&mut self) -> Check<Term> {
        let declared = self.declared()?;
        if !self.allowed.include(declared) {
            return violation!("the manifest declares {declared:?} before their first use");
        }
        let dependencies = Dependencies {
            disk: Arc::new(self.disk.clone()),
            clock: Box::new(self.clock.clone()),
            log_id: self.rng.id(),
            directory_id: self.rng.id(),
        };
        let options = Options {
            log_file_bytes: LOG_FILE_BYTES,
            disk_reserve: Some(3 * LOG_FILE_BYTES),
            frame_bytes_max: *self.rng.pick(&[200, 1 << 20]),
            ..Options::default()
        };
        let engine = match Engine::open(dependencies, options) {
            Ok(engine) => engine,
            Err(error) if error.0.kind == Kind::Full && self.is_tight() => {
                self.disk.with(|medium| medium.capacity = AMPLE_CAPACITY);
                self.disk = self.disk.crash(false);
                return self.start();
            }
            Err(error) => return violation!("the data directory does not open: {}", error.0),
        };
        // Leases get their time from the moment when their workers can reach the server.
        self.clock.pass(self.rng.below(2_000));
        engine.subscriptions.start(SubscriptionLimits::default());
        if self.bug == Some(Bug::LeaseShortenedAtStart) {
            self.clock.pass(900);
        }
        Term::begin(&engine, &self.history, self.rng.fork(), self.trace.clone(), self.bug)
    }

    /// Kills the process, perhaps during a commit, and perhaps cuts the power.
    fn restart(&mut self, mut term: Term) -> Check<Term> {
        if self.rng.one_in(2) {
            let after = self.rng.below(4);
            self.disk.with(|medium| medium.faults.die_in = Some(after));
            while term.engine.commit().unwrap_or(false) {}
        }
        term.follow()?;
        let is_power_cut = self.rng.one_in(2);
        self.trace.line(format_args!("kill; power cut: {is_power_cut}"));
        self.disk = self.disk.crash(is_power_cut);
        self.disk.with(|medium| medium.faults.die_in = None);
        drop(term);
        if is_power_cut {
            self.clock.reboot();
        }
        self.clock.pass(self.rng.below(10_000));
        self.start()
    }

    fn create_pool(&mut self, term: &mut Term) -> Check {
        self.allowed = self.allowed.with(Features::POOLS);
        if self.bug != Some(Bug::PoolBeforeManifest) {
            match term.engine.allow_pools() {
                Ok(()) => {}
                Err(_) if self.is_tight() => return Ok(()),
                Err(error) => return violation!("no pools: {error}"),
            }
        }
        term.create_pool()?;
        if term.has_pool() && !self.declared()?.pools {
            return violation!("a pool is in the log before the manifest declares pools");
        }
        Ok(())
    }

    fn allow_alarms(&mut self, term: &mut Term) -> Check {
        self.allowed = self.allowed.with(Features::ALARMS);
        match term.engine.allow_alarms() {
            Ok(()) if self.declared()?.alarms => term.note_alarms_allowed(),
            Ok(()) => return violation!("alarms are allowed before the manifest declares them"),
            Err(_) if self.is_tight() => {}
            Err(error) => return violation!("no alarms: {error}"),
        }
        Ok(())
    }

    /// Sets the wall clock back or ahead.
    fn set_clock(&mut self, term: &Term) {
        let from = self.clock.wall().0;
        let to = from - CLOCK_STEP_MS_MAX + self.rng.below(2 * CLOCK_STEP_MS_MAX);
        self.trace.line(format_args!("the clock is set from {from} to {to}"));
        if term.stored.alarms().values().any(|at| to < at.0 && at.0 <= from) {
            term.count("clock: set back with a due alarm");
        }
        self.clock.jump(to);
    }

    /// The features that the manifest would have after a power cut.
    fn declared(&self) -> Check<Features> {
        let manifest = Manifest::load(&self.disk.copy().crash(true)).map_err(failed)?;
        Ok(manifest.map_or(Features::NONE, |manifest| manifest.features))
    }

    fn commit(&self, term: &mut Term) -> Check {
        self.trace.line(format_args!("commit"));
        while term.engine.commit().map_err(failed)? {}
        term.follow()
    }

    fn checkpoint(&self, term: &mut Term) -> Check {
        self.unless_full(term.engine.checkpoints.begin())?;
        self.commit(term)?;
        self.unless_full(term.engine.checkpoints.finish())
    }

    /// Fills the disk, or makes room again.
    fn change_capacity(&mut self) {
        let (is_tight, spare) = (self.is_tight(), self.rng.below(2 * LOG_FILE_BYTES));
        self.trace.line(format_args!("the disk is full: {}", !is_tight));
        self.disk.with(|medium| {
            medium.capacity = if is_tight { AMPLE_CAPACITY } else { medium.used() + spare };
        });
    }

    fn is_tight(&self) -> bool {
        self.disk.with(|medium| medium.capacity < AMPLE_CAPACITY)
    }

    fn unless_full<T>(&self, result: Result<T, Error>) -> Check {
        match result {
            Err(error) if error.kind != Kind::Full || !self.is_tight() => Err(failed(error)),
            _ => Ok(()),
        }
    }
}

/// One step of the notifier thread.
fn notify(term: &mut Term) -> Check {
    term.engine.distribute_changes();
    term.engine.subscriptions.drive();
    term.follow()
}
