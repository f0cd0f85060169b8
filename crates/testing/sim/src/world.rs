//! A simulation: one server with clients and faults, driven by a seed.

mod act;
mod background;
mod crash;
mod damage;
mod deadlines;
mod durable_reads;
mod exhaustive;
mod features;
mod feed;
mod maintenance;
mod multi;
mod nth;
mod perturb;
mod progress;
mod purge;
mod read_checks;
mod reads;
mod redactions;
mod requests;
mod rot;
mod script;
mod sometimes;
mod usage;
mod wakes;
mod webhooks;
mod workers;

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{self, AssertUnwindSafe};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::{Lsn, StreamId};
use headwater_engine::clock::{Clock as _, ManualClock};
use headwater_engine::{
    Durable, Engine, EngineError, PendingOutcome, StreamWatch, SubscriptionLimits,
};
use headwater_storage::{Error, Kind, Options, Reader};
use headwater_testkit::disk::FaultDisk;
use headwater_testkit::{Rng, Trace};

use crate::bug::Bug;
use crate::clock::EPOCH_MS;
use crate::history::History;
use crate::model::{Action, Answer};
use crate::oracle::{self, Check, Expected, Violation, violation};
use crate::record::{PendingAppend, Record};
use crate::workload::{Workload, has_redactions};

pub(crate) use act::describe;
pub use damage::{Damage, damage};
pub use exhaustive::{Explored, Start, explore};
pub use nth::{Points, SCENARIOS, fail_each};
pub use reads::fail_each_read;
pub use sometimes::SOMETIMES;

/// Settings of a simulation.
#[derive(Debug, Clone)]
pub struct Config {
    /// The only fault: its type, and the number of calls of its type before it. It occurs in the
    /// second run of the process. With `None`, the seed decides about faults.
    pub planned_fault: Option<(PlannedFault, u64)>,
    /// Number of runs of the process.
    pub generations: u32,
    /// Maximum steps per run.
    pub steps: u32,
    /// The injected bug, if any.
    pub bug: Option<Bug>,
    /// Whether to keep the trace as text.
    pub lines: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self { planned_fault: None, generations: 4, steps: 150, bug: None, lines: false }
    }
}

/// Faults that can be planned for a point in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PlannedFault {
    /// The process is killed during a change of the disk.
    Death,
    /// A sync fails.
    FailedSync,
    /// A write fails.
    FailedWrite,
}

/// Result of a simulation.
#[derive(Debug)]
pub struct Report {
    /// The same for the same seed.
    pub trace: u64,
    /// The trace as text, if it was kept.
    pub lines: Vec<String>,
    /// Number of occurrences of each rare event.
    pub coverage: BTreeMap<&'static str, u64>,
    /// Whether the fault of [`Config::planned_fault`] occurred.
    pub happened: bool,
    /// The first violation.
    pub violation: Option<Violation>,
}

/// Space for a snapshot's body is allocated in pieces of this size.
const SNAPSHOT_PIECE_BYTES: u64 = 4 << 20;

/// The longest pause of storage before it repeats a failed task.
const REPAIR_RETRY_MS_MAX: u64 = 300_000;

/// Runs the simulation of `seed`.
pub fn run(seed: u64, config: &Config) -> Report {
    let mut world = World::new(seed, config);
    let lived = panic::catch_unwind(AssertUnwindSafe(|| world.live(config)));
    let violation =
        lived.unwrap_or_else(|payload| violation!("panic: {}", message(&*payload))).err();
    let lines = world.trace.lines();
    Report {
        trace: world.trace.hash(),
        lines,
        coverage: world.coverage,
        happened: world.happened,
        violation,
    }
}

/// Turns a panic into a violation.
pub(crate) fn guarded<T>(f: impl FnOnce() -> Check<T>) -> Check<T> {
    let done = panic::catch_unwind(AssertUnwindSafe(f));
    done.unwrap_or_else(|payload| violation!("panic: {}", message(&*payload)))
}

fn message(payload: &(dyn Any + Send)) -> &str {
    let text = payload.downcast_ref::<&str>().copied();
    text.or_else(|| payload.downcast_ref::<String>().map(String::as_str)).unwrap_or("of no text")
}

/// A command without a result yet.
struct Flight {
    pending: PendingOutcome,
    action: Action,
    expected: Answer,
    /// The recorded append, if it is one.
    asked: Option<PendingAppend>,
    /// Position of the newest change on which the result depends.
    needs: Lsn,
}

/// A slow reader.
struct SlowRead {
    reader: Reader,
    expected: Expected,
    name: String,
    /// The stream, and its first record when the read began.
    from: (StreamId, usize),
    began_at: u64,
}

struct Watched {
    watch: StreamWatch,
    id: StreamId,
    since: u64,
    changed: Pin<Box<dyn Future<Output = ()>>>,
}

#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
struct World {
    rng: Rng,
    options: Options,
    trace: Trace,
    coverage: BTreeMap<&'static str, u64>,
    /// The machine's clocks, which continue after a restart of the process.
    clock: ManualClock,
    disk: FaultDisk,
    /// The disk at the start of this run, for bugs that recover an older state.
    earlier: Option<FaultDisk>,
    engine: Option<Arc<Engine>>,
    workload: Workload,
    history: History,
    /// The groups that the engine has queued, until they are in the history.
    log: background::Log,
    marks: purge::Marks,
    /// `None` in a simulation of streams alone.
    features: Option<SubscriptionLimits>,
    clients: features::Clients,
    record: Record,
    flights: Vec<Flight>,
    slow: Vec<SlowRead>,
    watched: Vec<Watched>,
    /// Reads whose responses wait until their renewals are recorded.
    renewals: Vec<(Durable, StreamId, u64)>,
    /// The engine has failed and needs a restart.
    down: bool,
    /// Node time at the start of this run.
    born: u64,
    elapsed: u64,
    /// Whether the log has the uptime of this boot, from which the next start derives how long the
    /// process was down.
    uptime_logged: bool,
    /// Whether the wall clock was changed since the machine started.
    clock_was_set: bool,
    ample_capacity: u64,
    tight: bool,
    /// Whether the disk was nearly full at some time in this run.
    was_tight: bool,
    /// Whether it was at the start of this run, and has been since.
    started_tight: bool,
    /// Whether the requested fault occurred.
    happened: bool,
    /// Whether commands without a result before the crash are being repeated.
    retrying: bool,
    /// Whether only the script decides what happens.
    scripted: bool,
    /// Whether clients pause at times, for so long that the server counts as idle.
    has_pauses: bool,
    /// Whether runs end in the middle of a purge.
    interrupts_purges: bool,
    /// Whether the settings for producers differ from their defaults, and clients resend batches.
    tests_producers: bool,
    has_redactions: bool,
    bug: Option<Bug>,
}

impl World {
    fn new(seed: u64, config: &Config) -> Self {
        let mut rng = Rng::new(seed);
        let trace = if config.lines { Trace::with_lines() } else { Trace::default() };
        let log_file_bytes = *rng.pick(&[16, 32, 32, 64]) << 10;
        let options = Options {
            log_file_bytes,
            disk_reserve: Some(3 * log_file_bytes),
            frame_bytes_max: *rng.pick(&[500, 4_000, 1 << 20]),
            tail_cache_bytes: *rng.pick(&[0, 2_000, 1 << 20]),
            footer_cache_bytes: *rng.pick(&[0, 500, 1 << 20]),
            open_files_max: *rng.pick(&[1, 2, 64]),
            compact_bytes: *rng.pick(&[1, 10_000, 40_000]),
            segment_bytes: *rng.pick(&[500, 4_000, 1 << 20]),
            compact_step_bytes: *rng.pick(&[300, 5_000, 1 << 20]),
            long_run_bytes: *rng.pick(&[1, 300, 4_000]),
            replay_bytes_max: *rng.pick(&[10_000, 40_000, 1 << 20]),
            purge_within: Duration::from_secs(if seed.is_multiple_of(3) { 8 } else { 1 << 20 }),
            ..Options::default()
        };
        let ample_capacity = 64 << 20;
        let disk = FaultDisk::new(ample_capacity, rng.fork(), trace.clone());
        disk.with(|medium| medium.faults.injected = config.bug.and_then(Bug::disk_fault));
        let workload = Workload::new(rng.fork());
        trace.line(format_args!("seed {seed}: {options:?}"));
        Self {
            rng,
            options,
            trace,
            coverage: BTreeMap::new(),
            clock: ManualClock::with_uptime(EPOCH_MS, 1_000),
            disk,
            earlier: None,
            engine: None,
            workload,
            history: History::default(),
            log: background::Log::default(),
            marks: purge::Marks::default(),
            features: None,
            clients: features::Clients::default(),
            record: Record::default(),
            flights: Vec::new(),
            slow: Vec::new(),
            watched: Vec::new(),
            renewals: Vec::new(),
            down: false,
            born: 0,
            elapsed: 0,
            uptime_logged: false,
            clock_was_set: false,
            ample_capacity,
            tight: false,
            was_tight: false,
            started_tight: false,
            happened: false,
            retrying: false,
            scripted: false,
            has_pauses: seed % 7 == 6,
            interrupts_purges: seed % 10 == 8 && config.planned_fault.is_none(),
            tests_producers: seed % 8 == 3,
            has_redactions: has_redactions(seed),
            bug: config.bug,
        }
    }

    fn live(&mut self, config: &Config) -> Check {
        self.choose_features();
        if self.has_redactions {
            self.workload.add_redactions();
        }
        self.recover()?;
        for generation in 0..config.generations {
            self.trace.line(format_args!("generation {generation}"));
            match config.planned_fault {
                None => self.plan_faults(),
                Some((planned_fault, after)) if generation == 1 => self.plan(planned_fault, after),
                Some(_) => {}
            }
            let steps = self.rng.within(1, u64::from(config.steps));
            for _ in 0..steps.max(u64::from(config.steps / 2)) {
                let stepped = self.step().and_then(|()| self.poll());
                let stepped = stepped.and_then(|()| self.check_durable_states());
                // Results of a process that is killed during a call are ignored.
                self.down |= self.disk.with(|medium| medium.dead);
                if self.down {
                    break;
                }
                stepped?;
            }
            if generation == 1 {
                let waiting = self.disk.with(|medium| medium.faults.is_waiting());
                self.happened = config.planned_fault.is_some() && !waiting;
            }
            if self.interrupts_purges {
                self.end_run_in_purge()?;
            } else {
                self.end_run()?;
            }
        }
        if self.features.is_some() {
            // A start rebuilds all timers, and would hide a lost one from the check of progress.
            for _ in 0..self.rng.below(u64::from(config.steps) + 1) {
                self.step()?;
                self.poll()?;
            }
        }
        self.delete_all_streams()?;
        self.record.check()?;
        self.rot()
    }

    /// Plans random faults for this run.
    fn plan_faults(&mut self) {
        let after = self.rng.below(400);
        match self.rng.below(8) {
            0 => self.plan(PlannedFault::FailedSync, after / 4),
            1 => self.plan(PlannedFault::FailedWrite, after / 3),
            2..=4 => self.plan(PlannedFault::Death, after),
            _ => {}
        }
        self.tight = self.rng.one_in(6);
    }

    fn plan(&mut self, planned_fault: PlannedFault, after: u64) {
        self.disk.with(|medium| match planned_fault {
            PlannedFault::Death => medium.faults.die_in = Some(after),
            PlannedFault::FailedSync => medium.faults.fail_sync_in = Some(after),
            PlannedFault::FailedWrite => medium.faults.fail_write_in = Some(after),
        });
    }

    fn step(&mut self) -> Check {
        if self.features.is_some() && self.rng.one_in(2) {
            self.step_features()?;
            self.poll()?;
            if self.down || self.disk.with(|medium| medium.dead) {
                return Ok(());
            }
        }
        match self.rng.below(100) {
            0..=14 if self.tests_producers => self.submit_resent(),
            43 if self.has_redactions => self.purge(),
            44 if self.has_redactions => self.compact_during_redaction(),
            0..=44 => self.submit_next(),
            45 => self.purge(),
            46..=49 => self.submit_multi(),
            50..=52 => self.submit_batch(),
            53..=69 => self.commit(),
            70..=75 => self.maintain_a_while(),
            76..=78 => self.begin_checkpoint(),
            79..=81 => self.finish_checkpoint(),
            82..=86 => self.read_something(),
            87..=88 => self.read_slowly(),
            89..=90 => self.watch(),
            91 if self.has_pauses => self.pause_clients(),
            91..=94 => self.let_time_pass(),
            95 => self.abandon_blob(),
            96 => self.change_capacity(),
            97 => self.compare_replay(),
            _ => self.check(),
        }
    }

    fn engine(&self) -> Arc<Engine> {
        Arc::clone(self.engine.as_ref().expect("the process is running"))
    }

    fn sometimes(&mut self, what: &'static str) {
        debug_assert!(SOMETIMES.contains(&what), "{what} is not listed");
        *self.coverage.entry(what).or_insert(0) += 1;
    }

    /// Handles a failed engine call. It is allowed if the disk failed or was full.
    fn failed(&mut self, doing: &str, error: &Error) -> Check {
        self.trace.line(format_args!("{doing}: {error}"));
        if self.has_disk_failed() {
            self.down = true;
            return Ok(());
        }
        if error.kind == Kind::Full && self.is_tight() {
            self.sometimes("disk full");
            return Ok(());
        }
        violation!("{doing} failed on a healthy disk: {error}")
    }

    /// Handles a write that was not queued: the disk is full or has failed.
    fn refused_write(&mut self, doing: &str, fault: &EngineError) -> Check {
        self.absorb()?;
        self.down |= fault.cause.is_none();
        fault.cause.as_ref().map_or(Ok(()), |cause| self.failed(doing, cause))
    }

    fn has_disk_failed(&self) -> bool {
        self.disk.with(|medium| medium.dead || medium.failed.is_some())
    }

    /// Whether "disk full" errors are allowed.
    fn is_tight(&self) -> bool {
        let (capacity, used) = self.disk.with(|medium| (medium.capacity, medium.used()));
        if self.disk.with(|medium| medium.full) {
            return true;
        }
        let reserve = self.options.disk_reserve.unwrap_or(0);
        // Space for a snapshot is allocated in pieces, and log files are allocated in advance.
        let wanted = SNAPSHOT_PIECE_BYTES + 3 * self.options.log_file_bytes;
        capacity.saturating_sub(used) < reserve + wanted
    }

    fn commit(&mut self) -> Check {
        let engine = self.engine();
        let before = self.history.unsettled();
        match engine.commit() {
            Ok(busy) => {
                let durable = engine.durable_lsn();
                self.history.settle(durable);
                self.trace.line(format_args!("commit: {busy}, durable {}", durable.0));
                if before > self.history.unsettled() + 1 {
                    self.sometimes("answered after several in one frame");
                }
                self.poll()?;
                self.check_woken()?;
                if !busy && (!self.flights.is_empty() || self.history.unsettled() > 0) {
                    return violation!("nothing is queued, but answers are still waiting");
                }
                Ok(())
            }
            Err(error) => {
                self.failed("commit", &error)?;
                if !self.down {
                    return violation!("a commit ran out of room that was reserved: {error}");
                }
                let changes = self.disk.with(|medium| medium.changes);
                if engine.commit().is_ok_and(|busy| busy)
                    || self.disk.with(|medium| medium.changes) != changes
                {
                    return violation!("a failed commit was tried again");
                }
                Ok(())
            }
        }
    }

    /// Commits until nothing is queued.
    fn commit_all(&mut self) -> Check {
        let engine = self.engine();
        let queued = || {
            let (durable, enqueued) = (engine.durable_lsn(), engine.enqueued_lsn());
            durable < enqueued
        };
        while !self.down && (queued() || !self.flights.is_empty()) {
            self.commit()?;
        }
        Ok(())
    }

    /// Runs one or several steps of background work.
    fn maintain_a_while(&mut self) -> Check {
        for _ in 0..*self.rng.pick(&[1, 1, 12]) {
            if self.down {
                break;
            }
            self.maintain()?;
        }
        Ok(())
    }

    fn begin_checkpoint(&mut self) -> Check {
        match self.engine().checkpoints.begin() {
            Ok(()) => self.trace.line(format_args!("checkpoint begins")),
            Err(error) => self.failed("beginning a checkpoint", &error)?,
        }
        Ok(())
    }

    fn finish_checkpoint(&mut self) -> Check {
        let files = self.log_files();
        match self.engine().checkpoints.finish() {
            Ok(done) => {
                self.trace.line(format_args!("checkpoint finished: {done}"));
                if done && self.history.unsettled() > 0 {
                    self.sometimes("checkpoint finished with changes in flight");
                }
            }
            Err(error) => self.failed("finishing a checkpoint", &error)?,
        }
        self.note_reclaim(&files);
        Ok(())
    }

    /// The node time.
    fn now(&self) -> u64 {
        self.engine().now().node.0
    }

    fn pass(&mut self, ms: u64) {
        self.clock.pass(ms);
        self.elapsed += ms;
    }

    fn let_time_pass(&mut self) -> Check {
        let ms = *self.rng.pick(&[1, 20, 200, 1_000, 4_000]);
        self.pass(ms);
        if self.rng.one_in(8) {
            let jump = i64::try_from(self.rng.below(7_200_000)).expect("below two hours");
            let to = self.clock.wall().0.saturating_add_signed(jump - 3_600_000);
            self.clock.jump(to.max(EPOCH_MS));
            self.clock_was_set = true;
        }
        self.trace.line(format_args!("{ms} ms pass"));
        let now = self.engine().now().node.0;
        let passed = self.born + self.elapsed;
        // A change of the wall clock adds a millisecond.
        if now != passed && now != passed + 1 {
            return violation!("node time is {now} instead of {passed}");
        }
        self.elapsed = now - self.born;
        Ok(())
    }

    /// Other processes use or free disk space.
    fn change_capacity(&mut self) -> Check {
        if !self.tight {
            return Ok(());
        }
        let spare = self.rng.below(8 * self.options.log_file_bytes);
        let ample_capacity = self.rng.one_in(3).then_some(self.ample_capacity);
        self.disk.with(|medium| {
            medium.capacity = ample_capacity.unwrap_or_else(|| medium.used() + spare);
        });
        self.was_tight = true;
        self.trace.line(format_args!("{spare} bytes are free; {ample_capacity:?}"));
        self.finish_start()
    }

    /// After a start on a full disk, writes fail until the maintenance thread has found space.
    fn finish_start(&mut self) -> Check {
        if self.is_tight() || !std::mem::take(&mut self.started_tight) {
            return Ok(());
        }
        self.pass(REPAIR_RETRY_MS_MAX);
        self.maintain()
    }

    /// Commits everything and compares it with the model.
    fn check(&mut self) -> Check {
        self.commit_all()?;
        if self.down {
            return Ok(());
        }
        self.absorb()?;
        let mut steps = self.engine().clock_steps();
        self.commit_all()?;
        if self.down {
            return Ok(());
        }
        self.uptime_logged |= !self.was_tight && steps.poll().is_ok_and(|steps| steps.is_some());
        oracle::check_everything(&self.engine(), &self.history.live)
    }
}
