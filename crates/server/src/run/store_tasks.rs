//! The background threads for an object store. Each task has its own, so that a long upload delays
//! neither the heartbeat nor the lease.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use headwater_core::ids::NodeTime;
use headwater_core::state::Now;
use headwater_engine::clock::{Clock, SystemClock};
use headwater_engine::{Engine, Remote};
use headwater_os::abort::AbortOnPanic;
use headwater_replication::{Lease, Owner};
use headwater_storage::{Error, Kind};

use super::error::stop_the_process;

/// How often a task checks whether it has work.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How often a replica writes its heartbeat until its first upload is complete.
const FIRST_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(2);

/// The shortest interval of any task.
const INTERVAL_MIN: Duration = Duration::from_millis(1);

/// The pause of a task after a failure.
const FAILURE_PAUSE: Duration = Duration::from_millis(500);

/// The pause after it has found a damaged file, which each attempt reads again.
const DAMAGE_PAUSE: Duration = Duration::from_secs(10);

/// How long a hand-over waits for the last upload and audit.
const LAST_UPLOAD_WAIT: Duration = Duration::from_secs(1);

/// The running tasks. Dropping this stops them.
pub(super) struct StoreTasks {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

struct Shared {
    remote: Remote,
    /// Set after recovery.
    engine: OnceLock<Arc<Engine>>,
    is_stopped: AtomicBool,
    /// Each change makes all tasks due.
    wake_ups: AtomicU64,
}

impl StoreTasks {
    /// Starts the tasks that must already run during recovery.
    pub(super) fn start(remote: Remote) -> io::Result<Self> {
        let interval = remote.client().settings().heartbeat_interval();
        let (engine, is_stopped, wake_ups) = Default::default();
        let shared = Shared { remote, engine, is_stopped, wake_ups };
        let mut tasks = Self { shared: Arc::new(shared), threads: Vec::new() };
        let interval = move |shared: &Shared| match &shared.remote {
            Remote::Replicator(it) if !it.is_announced() => interval.min(FIRST_HEARTBEAT_INTERVAL),
            Remote::Replicator(_) => interval,
            Remote::Owner(owner) => owner.heartbeat_interval(),
        };
        let gap = tasks.remote().client().settings().heartbeat_gap();
        tasks.spawn_with_gap("heartbeat", interval, gap, |shared| match &shared.remote {
            Remote::Owner(owner) => owner.heartbeat(shared.now()),
            Remote::Replicator(replicator) => replicator.heartbeat(shared.now()),
        })?;
        if let Remote::Owner(owner) = tasks.remote().clone() {
            for owner in std::iter::repeat_n(owner, Lease::RENEWAL_THREADS) {
                let waiter = Arc::clone(&owner);
                let interval = move |_: &Shared| waiter.lease().time_to_renewal();
                tasks.spawn("lease", interval, move |_| owner.renew_lease())?;
            }
        }
        Ok(tasks)
    }

    pub(super) fn remote(&self) -> &Remote {
        &self.shared.remote
    }

    /// Starts the other tasks after recovery. A replica gets the new frames once in each `window`.
    pub(super) fn start_uploads(
        &mut self,
        engine: &Arc<Engine>,
        window: Duration,
    ) -> io::Result<()> {
        self.shared.engine.get_or_init(|| Arc::clone(engine));
        if let Remote::Replicator(replicator) = self.remote().clone() {
            self.spawn(
                "log_shipping",
                move |_| window,
                move |shared| replicator.ship(shared.now()),
            )?;
        }
        self.spawn(
            "upload",
            |_| CHECK_INTERVAL,
            |shared| {
                // The store may have the only copy of the data now, so all of it stays as it is.
                if shared.engine.get().is_some_and(|engine| engine.store().has_deleted_file()) {
                    return Ok(());
                }
                let began = Instant::now();
                // If only listings or uploads fail, deletions must go on, or the store only grows.
                let uploaded = match shared.remote.upload(shared.now()) {
                    Err(error) if error.kind != Kind::Unavailable => return Err(error),
                    uploaded => uploaded,
                };
                if let (Remote::Owner(owner), Ok(_)) = (&shared.remote, &uploaded) {
                    owner.fill_cache();
                }
                // Deletions get as much time as uploads, so that they keep up under load.
                let until = Instant::now() + began.elapsed();
                while !shared.is_stopped()
                    && shared.remote.collect_garbage(shared.now())?
                    && Instant::now() < until
                {}
                uploaded.map(drop)
            },
        )
    }

    /// Runs each task now.
    pub(super) fn run_now(&self) {
        self.shared.wake_ups.fetch_add(1, Ordering::AcqRel);
        self.threads.iter().for_each(|thread| thread.thread().unpark());
    }

    /// Uploads the rest after the log was sealed, and gives up the store. Fails if the store
    /// may be incomplete.
    pub(super) fn release(self) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        if shared.is_stopped() {
            return Err(Error::format("", "the object store belongs to another data directory"));
        }
        match &shared.remote {
            Remote::Owner(owner) => {
                self.upload_rest(owner);
                let missing = owner.health().missing_objects;
                if let Err(error) = owner.release(shared.now()) {
                    tracing::warn!(%error, "the handover has failed; a failover will be slower");
                }
                if missing > 0 {
                    return Err(Error::corrupt("", 0, format!("missing objects: {missing}")));
                }
                Ok(())
            }
            Remote::Replicator(replicator) => {
                drop(self);
                replicator.release(shared.now())
            }
        }
    }

    /// Stops the tasks of a server whose files are deleted, and gives a replica the last commits.
    pub(super) fn ship_last_commits(self) {
        let shared = Arc::clone(&self.shared);
        drop(self);
        if let Remote::Replicator(replicator) = &shared.remote
            && let Err(error) = replicator.ship(shared.now())
        {
            tracing::error!(%error, "the replica lacks the last commits");
        }
    }

    /// Stops the tasks, uploads the last files and audits the store. Unless the store has lost
    /// objects, it waits only for [`LAST_UPLOAD_WAIT`]: the upload only saves the successor
    /// requests, and does no harm if it ends after the seal.
    fn upload_rest(self, owner: &Arc<Owner>) {
        let (uploader, now, (done, ended)) =
            (Arc::clone(owner), self.shared.now(), mpsc::channel::<()>());
        drop(thread::Builder::new().name("upload".to_owned()).spawn(move || {
            drop(self);
            drop((uploader.upload_rest(now), done));
        }));
        let _ended_or_not = ended.recv_timeout(LAST_UPLOAD_WAIT).is_ok();
        // After a repair at the start, only the audit shows whether files are lost too.
        let health = owner.health();
        if health.missing_objects > 0 || health.repairs > 0 {
            let _ended_or_not = ended.recv_timeout(owner.client().settings().timeout).is_ok();
        }
    }

    /// Runs `step` once in each `interval`.
    fn spawn(
        &mut self,
        task: &'static str,
        interval: impl Fn(&Shared) -> Duration + Send + 'static,
        step: impl Fn(&Shared) -> Result<(), Error> + Send + 'static,
    ) -> io::Result<()> {
        self.spawn_with_gap(task, interval, Duration::ZERO, step)
    }

    /// Like [`Self::spawn`], with at least `gap` from the end of one step to the next.
    fn spawn_with_gap(
        &mut self,
        task: &'static str,
        interval: impl Fn(&Shared) -> Duration + Send + 'static,
        gap: Duration,
        step: impl Fn(&Shared) -> Result<(), Error> + Send + 'static,
    ) -> io::Result<()> {
        let shared = Arc::clone(&self.shared);
        self.threads.push(thread::Builder::new().name(task.to_owned()).spawn(move || {
            let _needed = AbortOnPanic::new("a thread for the object store");
            let (mut next, mut seen) = (Instant::now(), 0);
            while !shared.is_stopped() {
                let wake_ups = shared.wake_ups.load(Ordering::Acquire);
                if std::mem::replace(&mut seen, wake_ups) == wake_ups
                    && let Some(rest) = next.checked_duration_since(Instant::now())
                {
                    thread::park_timeout(rest);
                    continue;
                }
                next = Instant::now() + interval(&shared).max(INTERVAL_MIN);
                if let Err(error) = step(&shared) {
                    shared.handle_failure(task, &error);
                    let is_damage = error.kind == Kind::Corrupt;
                    next = Instant::now() + if is_damage { DAMAGE_PAUSE } else { FAILURE_PAUSE };
                }
                if !gap.is_zero() {
                    next = next.max(Instant::now() + gap);
                }
            }
        })?);
        Ok(())
    }
}

/// Lets the next owner begin at once if `error` is about a deleted file. That may be the next run
/// of this node, which has no file left to tell it that this run has ended.
pub(super) fn give_up_if_deleted(owner: &Owner, now: Now, error: &Error) {
    if error.is_missing_file() {
        tracing::error!(%error, "local files are deleted; giving up the object store");
        // If the store does not take the last heartbeat, the failover comes after the silence.
        drop(owner.give_up(now));
    }
}

impl Drop for StoreTasks {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Release);
        for thread in self.threads.drain(..) {
            thread.thread().unpark();
            let _aborts_after_a_panic = thread.join().is_err();
        }
    }
}

impl Shared {
    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Acquire)
    }

    fn now(&self) -> Now {
        let before_recovery = |node| Now::new(node, SystemClock::new().wall());
        match (self.engine.get(), &self.remote) {
            (Some(engine), _) => engine.now(),
            (None, Remote::Owner(owner)) => before_recovery(owner.inherited_time()),
            (None, Remote::Replicator(_)) => before_recovery(NodeTime(0)),
        }
    }

    fn handle_failure(&self, task: &str, error: &Error) {
        let cause = error.source.as_ref().map(tracing::field::display);
        match (&self.remote, error.kind) {
            _ if self.is_stopped() => {}
            // The store has everything, and the next start uses no local file unchecked.
            (Remote::Owner(owner), kind)
                if kind != Kind::Unavailable && !error.lacks_descriptors() =>
            {
                give_up_if_deleted(owner, self.now(), error);
                stop_the_process(error);
            }
            (Remote::Replicator(_), Kind::Fenced | Kind::Format) => {
                self.is_stopped.store(true, Ordering::Release);
                tracing::error!(%error, "replication has stopped; the server goes on without it");
            }
            (_, Kind::Corrupt) => {
                tracing::error!(task, %error, "damaged data holds up the replica");
            }
            _ => tracing::warn!(task, %error, cause, "an object store task will be retried"),
        }
    }
}
