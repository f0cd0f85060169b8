//! The start with `--durable-in`: probe the store, stand by, take over. All calls block.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use headwater_format::names::{LOCK, STORE_CACHE};
use headwater_objects::StoreUrl;
use headwater_remote::layout::Mode;
use headwater_remote::{Client, Owner, Settings, Standby};
use headwater_storage::{Disk, Error, Kind, is_data_directory};
use tokio::sync::watch;

use super::backend::{Backend, Starter, lock};
use super::error::{RunError, stop_the_process};
use super::restart;
use super::store::Store;
use super::store_tasks::StoreTasks;
use crate::clock::BootClock;
use crate::cluster::{Claim, Cluster, Role};
use crate::engine::{OpenError, Remote};
use crate::node_url::NodeUrl;

/// Log files are no larger than this, because a hand-over waits for the last one.
const LOG_FILE_BYTES_MAX: u64 = 16 << 20;

/// Besides a configured reserve, the cache leaves this much of the disk for files that are being
/// written, or one part in this many if that is less.
const FREE_BYTES: u64 = 1 << 30;
const FREE_SHARE: u64 = 3;

/// How often a new owner checks whether its lease has begun.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// A node that may become the owner of the store.
pub(super) struct Candidate {
    starter: Starter,
    url: StoreUrl,
    client: Arc<Client>,
    standby: Standby,
    cluster: Arc<Cluster>,
    draining: watch::Receiver<bool>,
}

impl Candidate {
    /// Locks the cache, checks that the store fences, and reads who owns it. `None` if the server
    /// got a stop signal meanwhile.
    pub(super) fn join(
        starter: Starter,
        url: &StoreUrl,
        cluster: Arc<Cluster>,
        draining: watch::Receiver<bool>,
    ) -> Result<Option<Self>, RunError> {
        let config = &starter.config;
        if is_data_directory(&lock(&config.data_dir, false)?) {
            return Err(RunError::Config(format!(
                "{} has data of its own, which --durable-in would not serve: to move it, run the \
                 server with --replicate {url} until nothing is left to upload, stop it with \
                 SIGTERM, and then use --durable-in with an empty --data-dir",
                config.data_dir.display()
            )));
        }
        let cache = config.data_dir.join(STORE_CACHE);
        let is_new = !cache.join(LOCK).exists();
        let local = starter.watched(lock(&cache, false)?);
        let free_bytes = FREE_BYTES.min(local.capacity().unwrap_or(u64::MAX) / FREE_SHARE);
        let free_bytes_min = free_bytes.saturating_add(config.disk_reserve.unwrap_or(0));
        let settings = Settings { free_bytes_min, ..starter.store_settings() };

        let joined = Store::connect(url, &*local).and_then(|store| {
            let client = Client::new(Arc::clone(&store.objects), Arc::new(BootClock), settings);
            cluster.client.get_or_init(|| Arc::clone(&client));
            let read = || read_store(&starter, &store, &client, &local);
            let waits = store.is_known;
            let standby = repeat(read, waits, client.settings(), &cluster, &draining);
            Ok(standby.map_err(RunError::store(url))?.map(|standby| (client, standby)))
        });
        if joined.is_err() && is_new {
            // With an empty cache, the directory may still be used in any mode.
            drop(local.remove(LOCK));
        }
        let url = url.clone();
        Ok(joined?.map(|(client, standby)| Self {
            starter,
            url,
            client,
            standby,
            cluster,
            draining,
        }))
    }

    /// Whether the server has got a stop signal.
    pub(super) fn is_stopping(&self) -> bool {
        *self.draining.borrow()
    }

    /// Lets requests go to the owner, sleeps for the poll interval, and reads its heartbeat.
    pub(super) fn watch(&mut self) -> Result<(), RunError> {
        let (epoch, owner) = self.standby.newest().map_or((0, ""), |it| (it.epoch, &it.url));
        let claim = Claim { store: self.standby.newest().map_or(0, |it| it.store_id), epoch };
        if self.cluster.set_role(&Role::Standby { claim, owner: NodeUrl::parse(owner) }) {
            tracing::info!(owner, epoch, "standing by");
        }
        thread::sleep(self.client.settings().poll_interval());
        let polled = self.standby.poll();
        self.unless_temporary(polled).map(drop)
    }

    /// Fences the owner and claims the store, if the owner has stopped.
    pub(super) fn try_claim(&mut self) -> Result<Option<Arc<Owner>>, RunError> {
        if !self.standby.should_take_over() || !restart::may_claim() {
            return Ok(None);
        }
        let claimed = self.standby.take_over();
        self.unless_temporary(claimed).map(Option::flatten)
    }

    /// Restores the state after a claim. Returns when no earlier owner can be serving any more.
    /// `None` if the server got a stop signal meanwhile. The store is released then, if it answers.
    pub(super) fn promote(mut self, owner: &Arc<Owner>) -> Result<Option<Backend>, RunError> {
        let began = Instant::now();
        tracing::info!(store = %self.url, epoch = owner.epoch(), "claimed the object store");
        self.cluster.set_role(&Role::TakingOver { epoch: owner.epoch() });
        let tasks =
            StoreTasks::start(Remote::Owner(Arc::clone(owner))).map_err(RunError::System)?;
        let restore = || owner.restore();
        let disk = repeat(restore, true, self.client.settings(), &self.cluster, &self.draining);
        let Some(disk) = disk.map_err(RunError::store(&self.url))? else { return Ok(None) };
        let config = &mut self.starter.config;
        config.log_file_bytes = config.log_file_bytes.min(LOG_FILE_BYTES_MAX);
        let backend = match self.starter.start(disk, Some(tasks), began) {
            Err(RunError::Open(OpenError(error))) if error.kind == Kind::Unavailable => {
                stop_the_process(&error)
            }
            started => started?,
        };
        while !owner.lease().has_begun() && !*self.draining.borrow() {
            thread::sleep(LEASE_CHECK_INTERVAL);
        }
        // If this fails, requests wait for the next renewal.
        drop(owner.renew_lease());
        backend.announce();
        if *self.draining.borrow() { backend.stop().map(|()| None) } else { Ok(Some(backend)) }
    }

    /// Logs that the store is away, or has damage that its owner may repair. Other errors end the
    /// server.
    fn unless_temporary<T>(&self, result: Result<T, Error>) -> Result<Option<T>, RunError> {
        self.cluster.set_reaches_store(result.is_ok());
        match result {
            Err(error) if matches!(error.kind, Kind::Unavailable | Kind::Corrupt) => {
                tracing::warn!(%error, "the object store is unavailable");
                Ok(None)
            }
            result => result.map(Some).map_err(RunError::store(&self.url)),
        }
    }
}

/// One attempt to probe the store, and to read who owns it.
fn read_store(
    starter: &Starter,
    store: &Store,
    client: &Arc<Client>,
    local: &Arc<dyn Disk>,
) -> Result<Standby, Error> {
    store.probe_for_owner()?;
    let standby = Standby::new(Arc::clone(client), Arc::clone(local), starter.node())?;
    if starter.config.must_exist && standby.newest().is_none() {
        return Err(Error::format("", "it has no data, but existing data is required"));
    }
    if standby.newest().is_none_or(|newest| newest.mode != Mode::Durable) {
        store.probe_for_first_owner()?;
    }
    Ok(standby)
}

/// Repeats a step of the start for the store's timeout, while its error may pass. If it `waits`, it
/// goes on for as long as the store is unavailable. `None` if the server got a stop signal.
fn repeat<T>(
    step: impl Fn() -> Result<T, Error>,
    waits: bool,
    settings: &Settings,
    cluster: &Cluster,
    draining: &watch::Receiver<bool>,
) -> Result<Option<T>, Error> {
    let mut until = Instant::now() + settings.timeout;
    while !*draining.borrow() {
        let result = step();
        cluster.set_reaches_store(result.is_ok());
        let Err(error) = result else { return result.map(Some) };
        if waits && error.kind == Kind::Unavailable {
            until = Instant::now() + settings.timeout;
        } else if !matches!(error.kind, Kind::Unavailable | Kind::Corrupt)
            || Instant::now() >= until
        {
            return Err(error);
        }
        tracing::warn!(%error, "the object store is unavailable");
        thread::sleep(settings.poll_interval());
    }
    Ok(None)
}
