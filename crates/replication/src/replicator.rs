//! Replication: commits wait only for the local disk, and a copy in the store follows.
//!
//! Nothing is buffered for a store that is away, and no file is kept for it. If the frames that it
//! lacks are gone when it returns, it gets the files that have replaced them.

mod connect;
mod shipper;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headwater_core::ids::Lsn;
use headwater_core::state::Now;
use headwater_format::blob;
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Kind, Result};
use headwater_format::footer::Summary;
use headwater_format::log_file::FileNo;
use headwater_format::manifest::{IndexedFile, Manifest};
use headwater_storage::Mirror;
use parking_lot::Mutex;

use self::connect::Connector;
use self::shipper::Shipper;
use crate::claim::{Claim, Progress};
use crate::client::Client;
use crate::clock::millis;
use crate::disk::TieredDisk;
use crate::file_set::FileSet;
use crate::health::Health;
use crate::layout::Lag;
use crate::position::Position;
use crate::purge::StorePurge;
use crate::settings::Node;
use crate::uploader::Uploader;

/// Keeps a replica of a data directory. Its caller opens the data directory on
/// [`Replicator::disk`], with the replicator as its mirror. Then it calls [`Replicator::ship`],
/// [`Replicator::upload`], [`Replicator::collect_garbage`] and [`Replicator::heartbeat`] regularly.
///
/// Each call may fail as `Unavailable`, which is temporary. After `Format` and `Fenced`, the store
/// belongs to another data directory.
pub struct Replicator {
    client: Arc<Client>,
    disk: Arc<TieredDisk>,
    connector: Mutex<Connector>,
    started_at: Duration,
    /// When another directory has taken the store.
    fenced_at: OnceLock<Duration>,
    /// The last group when the data directory was opened.
    recovered: OnceLock<Lsn>,
    connected: OnceLock<Connected>,
}

/// The parts that exist once the store is claimed.
struct Connected {
    claim: Arc<Claim>,
    uploader: Uploader,
    shipper: Shipper,
    has_failed: AtomicBool,
    has_damaged_frame: AtomicBool,
    /// Whether a heartbeat has reported the first complete upload.
    is_announced: AtomicBool,
}

impl Replicator {
    /// Prepares the replication of the data directory on `local`, before it is opened. A store that
    /// is away is no error.
    ///
    /// # Errors
    /// `Format` if the store has other data, or another writer.
    pub fn new(client: Arc<Client>, local: Arc<dyn Disk>, node: Node) -> Result<Arc<Self>> {
        let mut connector = Connector::new(Arc::clone(&client), node);
        connector.check(&*local)?;
        let blobs = match local.list(blob::DIR) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            names => names.map_err(|e| Error::io(blob::DIR, "listing blobs", e))?,
        };
        let disk = Arc::new(TieredDisk::new(&client, local, None));
        disk.release_held(false);
        for id in blobs.iter().filter_map(|name| blob::parse_name(name)) {
            let mut inventory = disk.inventory.lock();
            inventory.queued.insert(blob::path(id), 0);
            inventory.keep_blob(id);
        }
        let (connector, started_at) = (Mutex::new(connector), client.now());
        let (fenced_at, recovered, connected) = Default::default();
        Ok(Arc::new(Self { client, disk, connector, started_at, fenced_at, recovered, connected }))
    }

    /// The disk for the data directory.
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk) as _
    }

    /// The client of the store.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// How far the replica is behind. Its bytes are 0 only if a restore gets every commit, as far
    /// as the last audit has seen.
    pub fn lag(&self) -> Lag {
        let stored = self.connected.get().and_then(|connected| connected.uploader.restorable());
        let (health, inventory) = (self.health(), self.disk.inventory.lock());
        let bytes = inventory.unsent_bytes() + inventory.end.bytes;
        let age = |time| millis(self.client.now().saturating_sub(time));
        let lost_at = self.fenced_at.get().copied().or(health.missing_since);
        let (Some(stored), None) = (stored, lost_at) else {
            let ms = age(lost_at.unwrap_or(self.started_at)).max(1);
            return Lag { stored: Lsn::ZERO, ms, bytes: bytes.max(1) };
        };
        let ms = if stored.lsn < inventory.end.lsn { age(stored.time) } else { 0 };
        Lag {
            stored: stored.lsn,
            ms,
            bytes: (bytes - stored.bytes).max((!health.is_audited).into()),
        }
    }

    /// The number of segments, each of which takes memory.
    pub fn segment_count(&self) -> usize {
        self.disk.inventory.lock().segment_count()
    }

    /// What the checks of the store and of local files have found.
    pub fn health(&self) -> Health {
        let Some(connected) = self.connected.get() else { return Health::default() };
        let mut health = *connected.uploader.health.lock();
        health.is_blocked |= connected.has_damaged_frame.load(Ordering::Relaxed);
        health
    }

    /// Uploads the new blobs and frames. The first call that may do so claims the store.
    pub fn ship(&self, now: Now) -> Result<()> {
        let began = self.client.now();
        self.noting_fence(self.connect())?;
        let shipped = self.attempt(|Connected { shipper, uploader, has_damaged_frame, .. }| {
            let shipped = shipper.ship(&uploader.files, now, began);
            let is_damage = shipped.as_ref().is_err_and(|error| error.kind == Kind::Corrupt);
            has_damaged_frame.store(is_damage, Ordering::Relaxed);
            shipped.map(|()| true)
        });
        self.disk.release_held(!matches!(shipped, Ok(true)));
        shipped.map(drop)
    }

    /// Uploads complete files, creates a manifest version for them, and audits the store. Returns
    /// false if there was nothing to do.
    pub fn upload(&self, now: Now) -> Result<bool> {
        self.attempt(|connected| connected.uploader.upload(&connected.shipper.log(), now.node))
    }

    /// Does one step of deleting unused objects. Returns false if there was nothing to do.
    pub fn collect_garbage(&self, now: Now) -> Result<bool> {
        let Some(connected) = self.connected.get() else { return Ok(false) };
        self.noting_fence(connected.uploader.collect_garbage(now.node))
    }

    /// See [`crate::Owner::begin_purge`].
    pub fn begin_purge(&self) -> StorePurge {
        StorePurge::new(&self.disk)
    }

    /// See [`crate::Owner::has_erased`].
    pub fn has_erased(&self, purge: &mut StorePurge) -> bool {
        self.connected.get().is_some_and(|connected| connected.uploader.has_erased(purge))
    }

    /// Writes the heartbeat, and checks that the store has no other writer. To be called at each
    /// [`crate::Settings::heartbeat_interval`], and more often until [`Self::is_announced`].
    pub fn heartbeat(&self, now: Now) -> Result<()> {
        let Some(Connected { claim, is_announced, .. }) = self.connected.get() else {
            return Ok(());
        };
        self.noting_fence(claim.confirm())?;
        let is_audited = self.health().is_audited;
        claim.write_heartbeat(now, self.progress(), false)?;
        is_announced.fetch_or(is_audited, Ordering::Relaxed);
        Ok(())
    }

    /// Whether a heartbeat has reported the first complete upload of this run.
    pub fn is_announced(&self) -> bool {
        self.connected.get().is_some_and(|connected| connected.is_announced.load(Ordering::Relaxed))
    }

    /// Uploads the rest after the last commit, checks the store, and marks the replica as complete.
    ///
    /// # Errors
    /// Any error means that the replica may lack acknowledged writes.
    pub fn release(&self, now: Now) -> Result<()> {
        self.ship(now)?;
        let waits =
            || Error::unavailable("", "the last server of the replica may still be running");
        let connected = self.connected.get().ok_or_else(waits)?;
        connected.uploader.begin_audit();
        // A store with millions of objects takes longer than a stop. Its last audit counts then.
        let audit_until = self.client.now() + self.client.settings().timeout / 2;
        while self.upload(now)? && (self.client.now() < audit_until || self.lag().bytes > 0) {}
        if self.lag().bytes > 0 {
            let detail = format!("{} bytes are not uploaded", self.lag().bytes);
            return Err(Error::unavailable("", detail));
        }
        connected.claim.confirm()?;
        connected.shipper.log().seal(&self.client, true)?;
        connected.claim.write_heartbeat(now, self.progress(), true).map(drop)
    }

    fn connect(&self) -> Result<()> {
        let mut connector = self.connector.lock();
        if let (Some(recovered), None) = (self.recovered.get(), self.connected.get())
            && let Some((claim, lists)) = connector.claim(&self.disk, *recovered)?
        {
            let uploader = Uploader::new(&claim, &self.disk);
            uploader.inherit_lists(lists);
            let shipper = Shipper::new(&claim, &self.disk, *recovered);
            let (has_failed, has_damaged_frame, is_announced) = Default::default();
            let connected =
                Connected { claim, uploader, shipper, has_failed, has_damaged_frame, is_announced };
            self.connected.get_or_init(|| connected);
        }
        Ok(())
    }

    /// Runs uploads once the store is claimed. After a failure, a small request has to succeed
    /// first: reading and signing megabytes for a store that is away would take processor time from
    /// clients.
    fn attempt(&self, uploads: impl FnOnce(&Connected) -> Result<bool>) -> Result<bool> {
        let Some(connected) = self.connected.get() else { return Ok(false) };
        if connected.has_failed.load(Ordering::Relaxed) {
            self.noting_fence(connected.claim.confirm())?;
            connected.has_failed.store(false, Ordering::Relaxed);
        }
        let result = self.noting_fence(uploads(connected));
        result.inspect_err(|_| connected.has_failed.store(true, Ordering::Relaxed))
    }

    fn noting_fence<T>(&self, result: Result<T>) -> Result<T> {
        if result.as_ref().is_err_and(|error| matches!(error.kind, Kind::Fenced | Kind::Format)) {
            self.fenced_at.get_or_init(|| self.client.now());
        }
        result
    }

    fn progress(&self) -> Progress {
        let serving = self.client.now().saturating_sub(self.started_at);
        Progress { lag: self.lag(), serving, missing_objects: self.health().missing_objects }
    }
}

impl Mirror for Replicator {
    fn is_primary(&self) -> bool {
        false
    }

    fn frame(&self, summary: &Summary, frame: &[u8]) -> Result<()> {
        self.disk.inventory.lock().add_frame(summary, frame.len() as u64);
        Ok(())
    }

    fn blob(&self, path: &str, len: u64) -> Result<()> {
        self.disk.inventory.lock().queued.insert(path.to_owned(), len);
        Ok(())
    }

    fn segment(&self, _path: &str, _len: u64) {}

    fn files(&self, manifest: &Manifest, newer_logs: &[(FileNo, IndexedFile)], durable: Lsn) {
        self.disk.set_files(FileSet::new(manifest, newer_logs, durable), &**self.client.clock());
        if self.recovered.set(durable).is_ok() {
            // If this fails, the claim tries it again.
            drop(Position::end_run(&*self.disk.local, durable));
        }
    }

    fn file_to_end(&self) -> Option<FileNo> {
        self.connected.get()?.shipper.log().file_to_end(self.client.settings().file_slots_max)
    }

    fn has_backlog(&self) -> bool {
        false
    }
}
