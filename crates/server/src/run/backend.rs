//! Opens the engine and starts its threads, on a local disk or with an object store.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_engine::clock::{BootClock, Clock};
use headwater_engine::{Dependencies, Engine, Prepared, Remote};
use headwater_format::restored::Mark;
use headwater_os::random;
use headwater_replication::{Client, Node, Position, Replicator, Settings};
use headwater_storage::{Disk, Kind, Options, OsDisk, Recovery};

use super::directory::check_data_directory;
use super::error::{RunError, stop_the_process};
use super::store::{Store, location_id};
use super::store_tasks::{StoreTasks, give_up_if_deleted};
use crate::common::metrics::Metrics;
use crate::common::metrics::disk::Watched;
use crate::config::Config;
use crate::config::descriptors::DescriptorLimits;
use crate::config::memory::container;
use crate::node::engine_threads::Threads;

/// How long a start waits for another process to release the lock of the data directory.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a start retries the lock.
const LOCK_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// How long a worker blocks while the disk creates the next log file. After that, the write waits
/// in its task.
const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(1);

/// The log file of a replicating server ends after this many slots. No failover waits for them.
const REPLICA_FILE_SLOTS_MAX: u64 = 4_000;

/// What it takes to open the engine.
pub(super) struct Starter {
    pub(super) config: Config,
    pub(super) clock: Box<dyn Clock>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) shares: DescriptorLimits,
}

/// An open engine with its running threads.
pub(super) struct Backend {
    pub(super) engine: Arc<Engine>,
    threads: Threads,
    store_tasks: Option<StoreTasks>,
}

impl Starter {
    /// Starts on the data directory, with or without a replica. Also returns the mark of a restore,
    /// which only a paused server keeps.
    pub(super) fn start_local(self) -> Result<(Backend, Option<Mark>), RunError> {
        let began = Instant::now();
        let disk = self.watched(lock(&self.config.data_dir, self.config.must_exist)?);
        check_data_directory(&self.config)?;
        let restored = Mark::load(&*disk).map_err(RunError::open)?;
        if restored.is_none() || !self.config.paused {
            if restored.is_some() {
                Mark::remove(&*disk).map_err(RunError::open)?;
                tracing::info!("this restored directory has nothing to decide, and is live now");
            }
            return Ok((self.start_live(disk, began)?, None));
        }
        tracing::info!(
            "this directory was restored: until `headwater go-live`, the server accepts only the \
             root key and newer API keys, and uploads nothing"
        );
        Ok((self.start(disk, None, None, began)?, restored))
    }

    fn start_live(self, disk: Arc<dyn Disk>, began: Instant) -> Result<Backend, RunError> {
        let Some(url) = &self.config.store.replicate else {
            return self.start(disk, None, None, began);
        };
        let store = Store::connect(url, &*disk)?;
        store.probe_for_replica()?;
        let (file_slots_max, window) = (REPLICA_FILE_SLOTS_MAX, self.config.store.window());
        let settings = Settings { file_slots_max, window, ..self.store_settings() };
        let client = Client::new(store.objects, Arc::new(BootClock), settings);
        let replicator =
            Replicator::new(client, disk, self.node()).map_err(RunError::store(url))?;
        let disk = replicator.disk();
        let tasks = StoreTasks::start(Remote::Replicator(replicator)).map_err(RunError::System)?;
        self.start(disk, Some(tasks), None, began)
    }

    /// Runs recovery on `disk`, and starts the threads.
    pub(super) fn start(
        self,
        disk: Arc<dyn Disk>,
        mut store_tasks: Option<StoreTasks>,
        prepared: Option<Prepared>,
        began: Instant,
    ) -> Result<Backend, RunError> {
        let Self { config, clock, metrics, shares } = self;
        // Compaction reads its log files in the order of streams, so they have to fit in the cache.
        let cache_bytes = match config.store.durable_in {
            Some(_) => config.store.cache_bytes.min(disk.capacity().unwrap_or(u64::MAX) / 2),
            None => u64::MAX,
        };
        let local = Arc::clone(&disk);
        let log_id = random::id();
        let directory_id = random::id();
        let dependencies = Dependencies { disk, clock, log_id, directory_id };
        let defaults = Options::default();
        let log_file_bytes = config.log_file_bytes.min(config.store.log_file_bytes_max());
        let options = Options {
            log_file_bytes,
            disk_reserve: config.disk_reserve,
            allocation_timeout: Some(ALLOCATION_TIMEOUT),
            replay_bytes_max: config.replay_bytes_max.unwrap_or(defaults.replay_bytes_max),
            is_replay_adaptive: config.replay_bytes_max.is_none(),
            purge_within: config.purge_within,
            purge_rate: config.purge_rate,
            open_files_max: shares.storage,
            compact_bytes: config.buffers.compaction_bytes.min(log_file_bytes.max(cache_bytes / 4)),
            tail_cache_bytes: config.buffers.tail_cache_bytes,
            footer_cache_bytes: config.buffers.footer_cache_bytes,
            ..defaults
        };
        let engine = match &store_tasks {
            None => Engine::open(dependencies, options).inspect(|it| leave_replica(&*local, it)),
            Some(tasks) => {
                Engine::open_prepared(dependencies, tasks.remote().clone(), prepared, options)
            }
        };
        let engine = engine.map_err(RunError::Open)?;
        *metrics.recovery.lock() = began.elapsed();
        report(&engine);
        if config.paused {
            engine.pause();
        }
        engine
            .rules
            .set_snapshot_grace(config.snapshot_grace.as_millis().try_into().unwrap_or(u64::MAX));
        engine.usage.set_quotas(config.limits.quotas);
        if let Some(jwt) = config.auth.as_ref().and_then(|rules| rules.jwt.as_ref()) {
            engine.usage.set_scope_streams(&jwt.scope_streams);
        }
        container::update_quota(&engine, &config);
        let mut limits = config.limits.subscriptions;
        limits.deliveries_max = limits.deliveries_max.min(shares.webhooks);
        engine.subscriptions.start(limits);

        let window = config.store.window();
        if let Some(tasks) = &mut store_tasks {
            tasks.start_uploads(&engine, window).map_err(RunError::System)?;
        }

        let failed = Arc::clone(&engine);
        let on_failure = Arc::new(move |error| {
            if let Some(Remote::Owner(owner)) = failed.remote() {
                give_up_if_deleted(owner, failed.now(), &error);
            }
            stop_the_process(&error)
        });
        let threads =
            Threads::start(&engine, &metrics, window, on_failure).map_err(RunError::System)?;
        Ok(Backend { engine, threads, store_tasks })
    }

    pub(super) fn watched(&self, disk: OsDisk) -> Arc<dyn Disk> {
        Arc::new(Watched::new(disk, Arc::clone(&self.metrics.written)))
    }

    pub(super) fn store_settings(&self) -> Settings {
        let Config { store, buffers, .. } = &self.config;
        Settings {
            memory_cache_bytes: buffers.download_cache_bytes,
            concurrency: buffers.transfers,
            timeout: store.timeout,
            takeover_after: store.takeover_after,
            delete_after: store.delete_after,
            inherits_delete_after: !store.is_delete_after_given,
            cache_bytes: store.cache_bytes,
            ..Settings::default()
        }
    }

    /// A new identity for this start.
    pub(super) fn node(&self) -> Node {
        let Config { listen, store, .. } = &self.config;
        let scheme = self.config.scheme();
        let url = store.advertise_url.clone().unwrap_or_else(|| {
            if listen.ip().is_unspecified() {
                let system = rustix::system::uname();
                format!("{scheme}://{}:{}", system.nodename().to_string_lossy(), listen.port())
            } else {
                format!("{scheme}://{listen}")
            }
        });
        Node {
            id: random::id(),
            url,
            store_url: store.url().map(ToString::to_string).unwrap_or_default(),
            location_id: location_id(&self.config.data_dir, &*self.clock),
        }
    }
}

impl Backend {
    /// Writes the next heartbeat at once.
    pub(super) fn announce(&self) {
        self.store_tasks.iter().for_each(StoreTasks::run_now);
    }

    /// Stops the threads, seals the log, and releases the object store.
    pub(super) fn stop(self) -> Result<(), RunError> {
        if let Some(client) = self.engine.remote().map(Remote::client) {
            client.close_after(client.settings().timeout);
        }
        if let Err(error) = self.threads.stop() {
            if let Some(tasks) = self.store_tasks.filter(|_| error.is_missing_file()) {
                tasks.ship_last_commits();
            }
            return Err(RunError::Seal(error));
        }
        let released = self.store_tasks.map_or(Ok(()), StoreTasks::release);
        released.map_err(|error| RunError::Incomplete(Box::new(error)))
    }
}

/// Records that a directory goes on without its replica, so that its new writes are not taken for
/// those of the replica.
fn leave_replica(disk: &dyn Disk, engine: &Engine) {
    if let Err(error) = Position::end_run(disk, engine.durable_lsn()) {
        tracing::warn!(%error, "cannot record the start without a replica");
    }
}

/// Locks the data directory for this process. The lock of a killed process may last until the
/// operating system has freed its memory, so this retries for [`LOCK_TIMEOUT`].
pub(super) fn lock(dir: &Path, must_exist: bool) -> Result<OsDisk, RunError> {
    let open = if must_exist { OsDisk::open_existing } else { OsDisk::open };
    let until = Instant::now() + LOCK_TIMEOUT;
    let mut is_logged = false;
    loop {
        match open(dir) {
            Err(error) if error.kind == Kind::Locked && Instant::now() < until => {
                if !std::mem::replace(&mut is_logged, true) {
                    tracing::info!(
                        "the data directory is locked by another process; waiting for it"
                    );
                }
                std::thread::sleep(LOCK_CHECK_INTERVAL);
            }
            taken => return taken.map_err(RunError::open),
        }
    }
}

/// Logs what recovery found. After a clean stop it logs no warning.
fn report(engine: &Engine) {
    let Recovery { is_new, clean, cut_bytes, cut_files, files, groups } = engine.recovered();
    // The last log file of an owner that has stopped cleanly may not have been uploaded.
    let is_handed_over =
        matches!(engine.remote(), Some(Remote::Owner(it)) if it.follows_clean_stop());
    if engine.was_prepared() {
        tracing::info!(groups, "continued the prepared state");
    }
    if *is_new {
        tracing::info!("created a new data directory");
    }
    if !clean && !is_handed_over {
        tracing::warn!(files, groups, "the last run did not stop cleanly; its log was replayed");
    }
    if *cut_bytes > 0 {
        tracing::warn!(
            cut_bytes,
            ?cut_files,
            "cut the torn end of the log; it had no acknowledged writes"
        );
    }
}
