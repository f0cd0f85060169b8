//! The two threads that drive the engine. The log writer does the group commit, the maintenance
//! thread does background work. When the log writer is idle, the thread that serves a request can
//! commit its own entries. This saves a single client two thread switches.

mod file_check;
mod window;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use headwater_core::command::Command;
use headwater_core::ids::Lsn;
use headwater_engine::{Engine, EngineError, PendingOutcome};
use headwater_os::abort::AbortOnPanic;
use headwater_storage::{Error, Failure};

use self::file_check::FileCheck;
use self::window::CommitWindow;
use crate::common::metrics::{Commits, Metrics};

/// How long the log writer waits for work, and between its attempts on a full disk.
const LOG_WRITER_WAIT: Duration = Duration::from_millis(200);

/// How long the maintenance thread sleeps when there is no work.
const MAINTENANCE_REST: Duration = Duration::from_millis(50);

/// While clients write, the maintenance thread sleeps after each step for as long as the step took.
/// Clients then get most of the CPU and disk. Steps shorter than the first value do not count; no
/// sleep is longer than the second value.
const MAINTENANCE_PACE: [Duration; 2] = [Duration::from_millis(1), Duration::from_millis(20)];

/// How long the maintenance thread sleeps between the parts of a log file that it allocates in
/// advance. Writing a part takes less time than the disk needs to store it.
const ALLOCATING_REST: Duration = Duration::from_millis(1);

/// Called when the log has failed, at most once by each thread. Applied changes cannot be undone,
/// so the process must end.
pub(crate) type OnFailure = Arc<dyn Fn(Error) + Send + Sync>;

/// The running threads of one engine.
pub(crate) struct Threads {
    engine: Arc<Engine>,
    stop: Arc<AtomicBool>,
    log_writer: JoinHandle<()>,
    maintenance: JoinHandle<()>,
}

impl Threads {
    /// Starts the threads. `window` is the shortest time between two commits to an object store.
    pub(crate) fn start(
        engine: &Arc<Engine>,
        metrics: &Metrics,
        window: Duration,
        on_failure: OnFailure,
    ) -> std::io::Result<Self> {
        let (commits, damage) = (Arc::clone(&metrics.commits), Arc::clone(&metrics.damage));
        let mut window = engine.store().is_remote().then(|| CommitWindow::new(window));
        let stop = Arc::new(AtomicBool::new(false));
        let log_writer =
            spawn("log_writer", engine, &stop, Arc::clone(&on_failure), move |engine| {
                let has_work = engine.store().wait_for_work(LOG_WRITER_WAIT);
                match &mut window {
                    Some(window) if has_work => window.pace(engine, || commit(engine, &commits)),
                    _ => commit(engine, &commits),
                }
            })?;
        let mut file_check = FileCheck::new();
        let maintenance = spawn("maintenance", engine, &stop, on_failure, move |engine| {
            file_check.run_if_due(engine)?;
            let (began, durable) = (Instant::now(), engine.store().durable());
            let maintained = engine.maintain();
            for failure in engine.store().take_failures() {
                damage.add(u64::from(!failure.is_retried));
                log_failure(&failure);
            }
            if maintained? {
                pace(engine, began.elapsed(), durable);
                if engine.store().is_allocating() {
                    thread::park_timeout(ALLOCATING_REST);
                }
            } else {
                thread::park_timeout(MAINTENANCE_REST);
            }
            Ok(())
        })?;
        Ok(Self { engine: Arc::clone(engine), stop, log_writer, maintenance })
    }

    /// Stops the threads and seals the log, so that the next start needs no recovery.
    pub(crate) fn stop(self) -> Result<(), Error> {
        self.stop.store(true, Ordering::Release);
        self.maintenance.thread().unpark();
        self.engine.store().interrupt_wait();
        for thread in [self.maintenance, self.log_writer] {
            if thread.join().is_err() {
                tracing::error!("an engine thread has panicked");
            }
        }
        if self.engine.store().is_remote() {
            self.engine.checkpoint_for_successor()?;
        } else {
            let _reported_by_the_seal = self.engine.store().check_files().is_err();
        }
        self.engine.seal()
    }
}

/// Commits, and counts the commit.
fn commit(engine: &Engine, commits: &Commits) -> Result<(), Error> {
    let began = Instant::now();
    if let Some(frame) = engine.commit_frame()? {
        commits.note(began.elapsed(), frame.groups, frame.bytes);
    }
    Ok(())
}

/// Like [`Engine::submit`]. If the log writer is idle, the calling thread commits its own entries,
/// and blocks on the disk meanwhile.
pub(crate) fn submit_and_commit(
    engine: &Engine,
    commits: &Commits,
    command: &Command,
) -> Result<PendingOutcome, EngineError> {
    // Behind a commit that hangs, a second worker would stop serving too.
    let turn = if engine.is_committing() { None } else { engine.store().take_commit_turn() };
    let Some(turn) = turn else { return engine.submit(command) };
    let pending = engine.submit(command);
    let needed = AbortOnPanic::new("a commit");
    // The log writer gets the same error and ends the process.
    let _failed = commit(engine, commits).is_err();
    needed.done();
    drop(turn);
    pending
}

/// Sleeps after a step of background work if clients write and the maintenance is not behind.
fn pace(engine: &Engine, took: Duration, durable_before: Lsn) {
    let [shortest, longest] = MAINTENANCE_PACE;
    let in_the_way = took >= shortest && engine.store().durable() > durable_before;
    if in_the_way && !engine.store().is_behind() {
        thread::park_timeout(took.min(longest));
    }
}

/// Logs a failed task of the maintenance thread, and why it failed.
fn log_failure(failure: &Failure) {
    let Failure { task, error, is_retried } = failure;
    let reason = error.source.as_ref().map(tracing::field::display);
    if *is_retried {
        tracing::warn!(%error, reason, "{task} has failed and will be retried");
    } else {
        tracing::error!(%error, reason, "{task} has found damaged data, which is left unchanged");
    }
}

fn spawn(
    name: &str,
    engine: &Arc<Engine>,
    stop: &Arc<AtomicBool>,
    on_failure: OnFailure,
    mut step: impl FnMut(&Engine) -> Result<(), Error> + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    let (engine, stop) = (Arc::clone(engine), Arc::clone(stop));
    thread::Builder::new().name(name.to_owned()).spawn(move || {
        // Without the log writer, writes would wait for ever. Without the maintenance thread, the
        // disk would fill up.
        let _needed = AbortOnPanic::new("an engine thread");
        while !stop.load(Ordering::Acquire) {
            #[cfg(test)]
            headwater_os::abort::provoke::panic_at(thread::current().name().unwrap_or_default());
            if let Err(error) = step(&engine) {
                on_failure(error);
                return;
            }
        }
    })
}

#[cfg(test)]
mod tests;
