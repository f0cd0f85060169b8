//! The start with `--durable-in`: the server's part in [`takeover`]. All calls block.

mod preparer;
mod standby_disk;

use std::mem::replace;
use std::sync::Arc;
use std::time::Instant;

use headwater_engine::Preparedness::Cold;
use headwater_engine::clock::BootClock;
use headwater_engine::{OpenError, Prepared, Remote};
use headwater_format::names::{LOCK, STORE_CACHE};
use headwater_replication::failover::{
    DiskCheck, FullDisk, Occasion, Poll, Room, Turn, UplinkSign,
};
use headwater_replication::layout::{Mode, Version};
use headwater_replication::takeover::{self, Candidate as _};
use headwater_replication::{Client, Node, Owner, Recovery, Settings, Standby};
use headwater_storage::{Disk, Error, Kind, is_data_directory};
use headwater_store_client::StoreUrl;
use parking_lot::{Mutex, MutexGuard};

use self::preparer::Preparer;
use self::standby_disk::StandbyDisk;
use super::backend::{Backend, Starter, lock};
use super::error::{RunError, stop_the_process};
use super::following::{self, Following};
use super::restart;
use super::store::Store;
use super::store_tasks::StoreTasks;
use crate::config::Config;
use crate::config::memory::MemoryPlan;
use crate::config::node_url::NodeUrl;
use crate::http::Shutdown;
use crate::node::cluster::{self, Claim, Cluster, Listing, Role};

/// Besides a configured reserve, the cache leaves this much of the disk for files that are being
/// written, or one part in this many if that is less.
const FREE_BYTES: u64 = 1 << 30;
const FREE_DIVISOR: u64 = 3;

/// A node that may become the owner of the store.
pub(super) struct Candidate<'a> {
    /// Taken when the engine is opened.
    starter: Option<Starter>,
    url: StoreUrl,
    cluster: Arc<Cluster>,
    shutdown: Arc<Shutdown>,
    /// Set at the first poll.
    turn: Option<Turn>,
    full_disk: FullDisk,
    /// Set when the cache is locked.
    disk: Option<StandbyDisk>,
    /// Locked from before a claim until the candidate stands by again, or is dropped.
    claiming: &'a Mutex<()>,
    guard: Option<MutexGuard<'a, ()>>,
    /// The tasks of a claim, and its time.
    claimed: Option<(StoreTasks, Instant)>,
    /// Runs from the first pause of a standby until its claim.
    preparer: Option<Preparer>,
    prepared: Option<Prepared>,
}

impl<'a> Candidate<'a> {
    pub(super) fn new(
        url: StoreUrl,
        cluster: Arc<Cluster>,
        shutdown: Arc<Shutdown>,
        claiming: &'a Mutex<()>,
    ) -> Self {
        let (starter, turn, guard, claimed) = (None, None, None, None);
        let full_disk = FullDisk::new(cluster::now(), restart::losses());
        let (disk, preparer, prepared) = (None, None, None);
        Self {
            starter,
            url,
            cluster,
            shutdown,
            turn,
            full_disk,
            disk,
            claiming,
            guard,
            claimed,
            preparer,
            prepared,
        }
    }

    /// Returns when this node may serve as the owner. `None` if the server got a stop signal
    /// meanwhile. A claimed store is released then, if it answers.
    pub(super) fn run(&mut self, starter: Starter) -> Result<Option<Backend>, RunError> {
        let Some(standby) = self.join(&starter)? else { return Ok(None) };
        if let Some(source) = &starter.config.store.split_from {
            following::warn_if_ignored(source, standby.newest());
        }
        self.starter = Some(starter);
        let backend = takeover::take_over(self, standby);
        self.claimed = None;
        let Some(backend) = backend? else { return Ok(None) };
        backend.announce();
        if self.is_stopping() { backend.stop().map(|()| None) } else { Ok(Some(backend)) }
    }

    /// Locks the cache, checks that the store fences, and reads who owns it.
    fn join(&mut self, starter: &Starter) -> Result<Option<Standby>, RunError> {
        let (config, url) = (&starter.config, &self.url);
        if is_data_directory(&lock(&config.data_dir, false)?).map_err(RunError::open)? {
            return Err(RunError::Config(format!(
                "{} has data of its own, which --durable-in would not serve: to move it, run the \
                 server with --replicate {url} until nothing is left to upload, stop it with \
                 SIGTERM, and then use --durable-in with an empty --data-dir",
                config.data_dir.display()
            )));
        }
        let cache = config.data_dir.join(STORE_CACHE);
        let is_new = matches!(cache.join(LOCK).try_exists(), Ok(false));
        let local = starter.watched(lock(&cache, false)?);
        let free_bytes = FREE_BYTES.min(local.capacity().unwrap_or(u64::MAX) / FREE_DIVISOR);
        let free_bytes_min = free_bytes.saturating_add(config.disk_reserve.unwrap_or(0));
        let settings = Settings { free_bytes_min, ..starter.store_settings() };

        self.disk = Some(StandbyDisk::new(Arc::clone(&local), config.disk_reserve));

        let joined = Store::connect(url, &*local).and_then(|store| {
            let client = Client::new(Arc::clone(&store.objects), Arc::new(BootClock), settings);
            self.cluster.client.get_or_init(|| Arc::clone(&client));
            let node = Node { id: self.cluster.identity.node_id, ..starter.node() };
            if let Some(source) = &config.store.split_from {
                let (cluster, store, client) = (&Arc::clone(&self.cluster), &store, &client);
                let following = Following { cluster, source, store, client, local: &*local };
                if let Some(follower) = following.join(self)? {
                    let preparer = self.start_preparer(config);
                    following.wait(self, follower, |source, newest| {
                        if let Some(preparer) = &preparer {
                            preparer.follow_source(source, newest);
                        }
                    })?;
                    self.preparer = preparer;
                    // Clients wait from here on, and the store has passed its probes.
                    let read =
                        || Standby::new(Arc::clone(client), Arc::clone(&local), node.clone());
                    return takeover::join(self, client, true, read);
                }
            }
            let read = || read_store(starter, &node, &store, &client, &local);
            takeover::join(self, &client, store.is_known, read)
        });
        if joined.is_err() && is_new {
            // With an empty cache, the directory may still be used in any mode.
            drop(local.remove(LOCK));
        }
        joined
    }

    /// What this node knows after the last poll of `standby`.
    fn last_poll(&self, standby: &Standby) -> Poll {
        let contact = self.cluster.contact();
        Poll {
            epoch: epoch(standby),
            is_vacant: standby.should_take_over(),
            is_stopping: self.shutdown.is_stopping(),
            preparedness: *self.cluster.preparedness.borrow(),
            contact,
        }
    }

    /// Checks the room on this node's disk, and shows a lack of it in the metrics.
    fn check_disk(&mut self, standby: &Standby, occasion: Option<Occasion>) -> DiskCheck {
        let (Some(disk), Some(starter)) = (&mut self.disk, &self.starter) else {
            return DiskCheck { occasion, room: Room::Enough };
        };
        let room = disk.poll(standby, occasion);
        starter.metrics.blockers.set_disk(disk.room() != Room::Enough);
        DiskCheck { occasion, room }
    }

    /// Whether the last check of the disk has found enough room.
    fn has_room(&self) -> bool {
        self.disk.as_ref().is_none_or(|disk| disk.room() == Room::Enough)
    }

    /// Takes the lock that a stop waits for, and says whether this process may still claim.
    fn lock_for_claim(&mut self) -> bool {
        self.guard = Some(self.claiming.lock());
        !self.is_stopping() && restart::may_claim()
    }

    /// Lets the prepared state follow `newest`, unless the settings forbid that.
    fn prepare(&mut self, newest: &Version) {
        if let (None, Some(starter)) = (&self.preparer, &self.starter) {
            self.preparer = self.start_preparer(&starter.config);
        }
        if let Some(preparer) = &self.preparer {
            preparer.follow(self.cluster.reaches_store().then(|| newest.clone()));
        }
    }

    /// `None` if the settings forbid it, or if there is no thread for it.
    fn start_preparer(&self, config: &Config) -> Option<Preparer> {
        if config.store.cold_standby {
            self.cluster.preparedness.send_if_modified(|it| replace(it, Cold) != Cold);
            return None;
        }
        let client = self.cluster.client.get()?;
        let plan = MemoryPlan::of_this_process(config);
        Preparer::start(Arc::clone(client), Arc::clone(&self.cluster), plan).ok()
    }
}

impl takeover::Candidate for Candidate<'_> {
    type Engine = Backend;
    type Error = RunError;

    fn store_error(&self, error: Error) -> RunError {
        RunError::store(&self.url)(error)
    }

    fn report(&mut self, error: Option<&Error>) {
        self.cluster.set_reaches_store(error.is_none());
    }

    fn is_stopping(&self) -> bool {
        self.shutdown.is_draining()
    }

    fn should_claim(&mut self, standby: &Standby) -> bool {
        self.cluster.note_poll(epoch(standby), standby.heartbeat());
        let poll = self.last_poll(standby);
        let disk = self.check_disk(standby, poll.occasion(cluster::now(), self.full_disk));

        let first_turn = || Turn::new(standby.client().settings(), restart::give_ups());
        let turn = self.turn.get_or_insert_with(first_turn);
        let claim = poll.claim(cluster::now(), disk, turn, self.full_disk);
        if claim == Some(Occasion::FullOwner) {
            tracing::warn!(epoch = poll.epoch, "the disk of the owner is full; taking over");
        }
        self.lock_for_claim() && claim.is_some()
    }

    /// Lets requests go to the owner.
    fn stand_by(&mut self, newest: Option<&Version>) {
        self.guard = None;
        if let Some(newest) = newest {
            self.prepare(newest);
        }
        let (epoch, owner) = newest.map_or((0, ""), |it| (it.epoch, &it.url));
        let (store, owner_id) = newest.map_or((0, 0), |it| (it.store_id, it.owner));
        let claim = Claim { store, epoch, owner: owner_id, is_of_source: false };
        if self.cluster.set_role(&Role::Standby { claim, owner: NodeUrl::parse(owner) }) {
            tracing::info!(owner, epoch, "standing by");
        }
        if newest.is_some() {
            let is_url_claimed = NodeUrl::parse(owner).is_some_and(|url| url == self.cluster.url);
            self.cluster.set_listing(Listing { epoch: 0, is_url_claimed });
        }
    }

    fn pause(&mut self, standby: &Standby) {
        let heeds_pings = standby.heeds_pings() && self.has_room();
        self.cluster.wait_for_poll(standby.client().settings(), heeds_pings);
        if let Some(Err(deleted)) = self.disk.as_ref().map(StandbyDisk::check_files) {
            restart::request(&deleted);
        }
    }

    fn uplink_sign(&self, standby: &Standby) -> UplinkSign {
        // A standby with room but without an uplink waits for the ordinary limit, and comes first.
        if !self.has_room() {
            return UplinkSign::Unknown;
        }
        self.cluster.contact().uplink_sign(cluster::now(), epoch(standby))
    }

    fn start_heartbeat(&mut self, owner: &Arc<Owner>) -> Result<(), RunError> {
        tracing::info!(store = %self.url, epoch = owner.epoch(), "claimed the object store");
        self.cluster.note_poll(owner.epoch(), None);
        self.cluster.set_role(&Role::TakingOver { epoch: owner.epoch() });
        let tasks = StoreTasks::start(Remote::Owner(Arc::clone(owner)));
        self.claimed = Some((tasks.map_err(RunError::System)?, Instant::now()));
        Ok(())
    }

    fn catch_up(&mut self, owner: &Owner) -> Recovery {
        self.prepared = self.preparer.take().and_then(|preparer| preparer.finish(owner.claim()));
        if self.prepared.is_some() { Recovery::Prepared } else { Recovery::Cold }
    }

    fn open(&mut self, disk: Arc<dyn Disk>) -> Result<Backend, RunError> {
        let started = self.starter.take().zip(self.claimed.take());
        let (starter, (tasks, began)) = started.expect("one engine is opened, after the claim");
        match starter.start(disk, Some(tasks), self.prepared.take(), began) {
            Err(RunError::Open(OpenError(error))) if error.kind == Kind::Unavailable => {
                stop_the_process(&error)
            }
            started => started,
        }
    }
}

/// The newest epoch, or 0 if the store was never used.
fn epoch(standby: &Standby) -> u64 {
    standby.newest().map_or(0, |newest| newest.epoch)
}

/// One attempt to probe the store, and to read who owns it.
fn read_store(
    starter: &Starter,
    node: &Node,
    store: &Store,
    client: &Arc<Client>,
    local: &Arc<dyn Disk>,
) -> Result<Standby, Error> {
    store.probe_for_owner()?;
    let standby = Standby::new(Arc::clone(client), Arc::clone(local), node.clone())?;
    if starter.config.must_exist && standby.newest().is_none() {
        return Err(Error::format("", "it has no data, but existing data is required"));
    }
    if standby.newest().is_none_or(|newest| newest.mode != Mode::Durable) {
        store.probe_for_first_owner()?;
    } else if let Some(owner) = standby.newest().filter(|newest| newest.url != node.url)
        && let Some(url) = NodeUrl::parse(&owner.url)
    {
        // A rolling upgrade restarts the owner last. Listing all nodes could take minutes.
        client.check_upgrade_from(Cluster::member_id_at(&url))?;
    }
    Ok(standby)
}
