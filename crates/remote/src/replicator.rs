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
use headwater_format::error::{Error, Result};
use headwater_format::footer::Summary;
use headwater_format::log_file::FileNo;
use headwater_format::manifest::{IndexedFile, Manifest};
use headwater_storage::Mirror;

use self::shipper::Shipper;
use crate::claim::Claim;
use crate::client::Client;
use crate::clock::millis;
use crate::disk::TieredDisk;
use crate::layout::{FileName, Lag, Mode, Slot};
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
    node: Node,
    disk: Arc<TieredDisk>,
    started_at: Duration,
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
}

impl Connected {
    /// Runs uploads. After a failure, a small request has to succeed first: reading and signing
    /// megabytes for a store that is away would take processor time from clients.
    fn attempt<T>(&self, uploads: impl FnOnce() -> Result<T>) -> Result<T> {
        if self.has_failed.load(Ordering::Relaxed) {
            self.claim.confirm()?;
            self.has_failed.store(false, Ordering::Relaxed);
        }
        uploads().inspect_err(|_| self.has_failed.store(true, Ordering::Relaxed))
    }
}

impl Replicator {
    /// Prepares the replication of the data directory on `local`, before it is opened. A store that
    /// is away is no error.
    ///
    /// # Errors
    /// `Format` if the store has other data, or refuses a directory that has never used it.
    pub fn new(client: Arc<Client>, local: Arc<dyn Disk>, node: Node) -> Result<Arc<Self>> {
        connect::check(&client, &*local)?;
        let blobs = match local.list(blob::DIR) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
            names => names.map_err(|e| Error::io(blob::DIR, "listing blobs", e))?,
        };
        let disk = Arc::new(TieredDisk::new(&client, local, None));
        for id in blobs.iter().filter_map(|name| blob::parse_name(name)) {
            let mut inventory = disk.inventory.lock();
            inventory.queued.insert(blob::path(id), 0);
            inventory.keep(FileName::Blob(id));
        }
        let (started_at, (recovered, connected)) = (client.now(), Default::default());
        Ok(Arc::new(Self { client, node, disk, started_at, recovered, connected }))
    }

    /// The disk for the data directory.
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk) as _
    }

    /// The client of the store.
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// How far the replica is behind. Its bytes are 0 only if a restore gets every commit.
    pub fn lag(&self) -> Lag {
        let stored = self.connected.get().and_then(|connected| connected.uploader.restorable());
        let inventory = self.disk.inventory.lock();
        let bytes = inventory.unsent_bytes() + inventory.end.bytes;
        let age = |time| millis(self.client.now().saturating_sub(time));
        let Some(stored) = stored else {
            return Lag { stored: Lsn::ZERO, ms: age(self.started_at), bytes: bytes.max(1) };
        };
        let ms = if stored.lsn < inventory.end.lsn { age(stored.time) } else { 0 };
        Lag { stored: stored.lsn, ms, bytes: bytes - stored.bytes }
    }

    /// Uploads the new blobs and frames. The first call that reaches the store claims it.
    pub fn ship(&self) -> Result<()> {
        let Some(recovered) = self.recovered.get() else { return Ok(()) };
        let connected = if let Some(connected) = self.connected.get() {
            connected
        } else {
            let claim = connect::claim(&self.client, &self.disk, &self.node, *recovered)?;
            let uploader = Uploader::new(&claim, &self.disk);
            let shipper = Shipper::new(&claim, &self.disk, *recovered);
            let has_failed = AtomicBool::new(false);
            self.connected.get_or_init(|| Connected { claim, uploader, shipper, has_failed })
        };
        connected.attempt(|| connected.shipper.ship(&connected.uploader.files))
    }

    /// Uploads complete files, and creates a manifest version for them. Returns false if there was
    /// nothing to do.
    pub fn upload(&self) -> Result<bool> {
        let Some(connected) = self.connected.get() else { return Ok(false) };
        connected.attempt(|| connected.uploader.publish(&connected.shipper.log()))
    }

    /// Does one step of deleting unused objects. Returns false if there was nothing to do.
    pub fn collect_garbage(&self) -> Result<bool> {
        self.connected.get().map_or(Ok(false), |connected| connected.uploader.collect_garbage())
    }

    /// Writes the heartbeat, and checks that the store has no other writer.
    pub fn heartbeat(&self, now: Now) -> Result<()> {
        let Some(Connected { claim, .. }) = self.connected.get() else { return Ok(()) };
        claim.confirm()?;
        claim.write_heartbeat(now, self.lag(), false)
    }

    /// Uploads the rest after the last commit, and marks the replica as complete.
    pub fn release(&self, now: Now) -> Result<()> {
        self.ship()?;
        while self.upload()? {}
        let lag = self.lag();
        let Some(connected) = self.connected.get().filter(|_| lag.bytes == 0) else {
            return Err(Error::unavailable("", "the replica is not complete"));
        };
        let seal = Slot::Seal { is_clean: true }.encode();
        connected.shipper.log().append(&self.client, &seal, Mode::Replica)?;
        connected.claim.write_heartbeat(now, lag, true)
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
        self.disk.inventory.lock().set_files(manifest, newer_logs, durable);
        self.recovered.get_or_init(|| durable);
    }

    fn file_to_end(&self) -> Option<FileNo> {
        self.connected.get()?.shipper.log().file_to_end(self.client.settings().file_slots_max)
    }

    fn has_backlog(&self) -> bool {
        false
    }
}
