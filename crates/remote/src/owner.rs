//! The owner of a store in which data is durable: a commit ends when the store has its frame.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headwater_core::ids::{BlobId, Lsn, NodeTime};
use headwater_core::state::Now;
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Kind, Result};
use headwater_format::footer::Summary;
use headwater_format::log_file::FileNo;
use headwater_format::manifest::{IndexedFile, Manifest};
use headwater_storage::Mirror;

use crate::cache::Cache;
use crate::claim::Claim;
use crate::client::Client;
use crate::clock::millis;
use crate::disk::TieredDisk;
use crate::layout::{BLOCK_BYTES, Body, FileName, Lag, LogName, Mode, Slot, StoredFile};
use crate::lease::Lease;
use crate::log::{LogEnd, RemoteLog};
use crate::restore::restore;
use crate::uploader::Uploader;
use crate::versions;

/// The pause before a commit is tried again after the store has refused it or timed out.
const COMMIT_PAUSE: Duration = Duration::from_millis(500);

/// Compaction pauses while this many of its segments wait for their upload.
const QUEUED_SEGMENTS_MAX: usize = 2;

/// A node that has claimed the store. Its caller:
///
/// 1. calls [`Owner::heartbeat`] and [`Owner::renew_lease`] regularly from now on;
/// 2. opens the data directory from [`Owner::restore`], with the owner as its mirror;
/// 3. calls [`Owner::keep_blobs`], and then [`Owner::upload`] and [`Owner::collect_garbage`]
///    regularly.
///
/// Each call may fail as `Unavailable`, which is temporary, or as `Fenced`, which is final.
pub struct Owner {
    claim: Arc<Claim>,
    lease: Lease,
    disk: Arc<TieredDisk>,
    uploader: Uploader,
    /// Set by the restore.
    log: OnceLock<Arc<RemoteLog>>,
    /// A node time of an earlier owner, and when it was read.
    node_time: Option<(NodeTime, Duration)>,
}

impl Owner {
    pub(crate) fn new(
        claim: Arc<Claim>,
        local: Arc<dyn Disk>,
        must_wait: bool,
        node_time: Option<(NodeTime, Duration)>,
    ) -> Result<Arc<Self>> {
        let lease = Lease::new(Arc::clone(claim.client.clock()), must_wait);
        let cache = Cache::open(&claim.client, claim.version.store_id, Arc::clone(&local))?;
        let disk = Arc::new(TieredDisk::new(&claim.client, local, Some(cache)));
        let uploader = Uploader::new(&claim, &disk);
        Ok(Arc::new(Self { claim, lease, disk, uploader, log: OnceLock::new(), node_time }))
    }

    /// The client of the store.
    pub fn client(&self) -> &Client {
        &self.claim.client
    }

    /// The epoch that this node has won.
    pub fn epoch(&self) -> u64 {
        self.claim.version.epoch
    }

    /// The id of the store.
    pub fn store_id(&self) -> u128 {
        self.claim.version.store_id
    }

    /// The permission to answer requests.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// The disk space that cached blocks use, in bytes.
    pub fn cached_bytes(&self) -> u64 {
        self.disk.cache.as_ref().map_or(0, |cache| cache.bytes())
    }

    /// The node time that the previous owner would have at least, or 0. It does not depend on a
    /// wall clock, so a clock that is ahead ends no TTL early.
    pub fn inherited_time(&self) -> NodeTime {
        let Some((time, read_at)) = self.node_time else { return NodeTime(0) };
        NodeTime(time.0 + millis(self.client().now().saturating_sub(read_at)))
    }

    /// Makes the data directory of the claim, and downloads what its recovery will read.
    pub fn restore(&self) -> Result<Arc<dyn Disk>> {
        let version = &self.claim.version;
        let body = versions::body(self.client(), version)?;
        let lsn = restore(self.client(), &self.disk, &body, &version.tail)?;
        if let Some(cache) = &self.disk.cache {
            cache.prefetch(body.files.iter().filter(|file| is_needed_soon(&body, file)))?;
        }
        let log = RemoteLog::new(LogName { epoch: version.epoch, id: version.owner }, lsn);
        log.end_batch(LogEnd { lsn, ..LogEnd::default() });
        self.log.get_or_init(|| Arc::new(log));
        Ok(Arc::clone(&self.disk) as _)
    }

    /// Names the blobs that the restored state refers to. The sweep deletes other old blobs.
    pub fn keep_blobs(&self, blobs: impl Iterator<Item = BlobId>) {
        let mut inventory = self.disk.inventory.lock();
        blobs.for_each(|id| inventory.keep(FileName::Blob(id)));
    }

    /// Writes the heartbeat. To be called at each [`crate::Settings::heartbeat_interval`].
    ///
    /// # Errors
    /// Also `Io` if the local disk is gone. This node cannot go on then, and a heartbeat would keep
    /// the standbys from taking over.
    pub fn heartbeat(&self, now: Now) -> Result<()> {
        self.disk.local.list("").map_err(|e| Error::io("", "listing the data directory", e))?;
        self.claim.write_heartbeat(now, self.lag(), false)
    }

    /// Renews the lease, unless that was done recently.
    pub fn renew_lease(&self) -> Result<()> {
        if self.lease.needs_renewal() { self.renewing(|| self.claim.confirm()) } else { Ok(()) }
    }

    /// Uploads complete files, and creates a manifest version for them. Returns false if there was
    /// nothing to do.
    ///
    /// # Errors
    /// Also `Corrupt` if a local file is damaged. The store has its data, so a restart repairs it.
    pub fn upload(&self) -> Result<bool> {
        let segments = self.disk.pin(self.disk.inventory.lock().queued.paths());
        let segments = self.uploader.files.upload_all(segments)?;
        Ok(self.uploader.publish(self.log())? || !segments.is_empty())
    }

    /// Does one step of deleting unused objects. Returns false if there was nothing to do.
    pub fn collect_garbage(&self) -> Result<bool> {
        // Until the lease has begun, the previous owner may serve reads from these objects.
        Ok(self.lease.has_begun() && self.uploader.collect_garbage()?)
    }

    /// Gives up the store after the last commit, so that a standby takes over at once.
    pub fn release(&self, now: Now) -> Result<()> {
        self.lease.end();
        // Before this lease has begun, that of the previous owner may be valid.
        let seal = Slot::Seal { is_clean: self.lease.has_begun() };
        self.log().append(self.client(), &seal.encode(), Mode::Durable)?;
        self.claim.write_heartbeat(now, self.lag(), true)
    }

    fn log(&self) -> &Arc<RemoteLog> {
        self.log.get().expect("the data directory is restored before it is used")
    }

    fn lag(&self) -> Lag {
        Lag { stored: self.disk.inventory.lock().end.lsn, ..Lag::default() }
    }

    /// Runs requests whose success shows that no other node had claimed the store before the first
    /// of them. A later time would be wrong: a repeated put can succeed in a slot that a successor
    /// has already deleted.
    fn renewing(&self, requests: impl FnOnce() -> Result<()>) -> Result<()> {
        let began = self.lease.now();
        let result = requests();
        match &result {
            Ok(()) => self.lease.renew(began),
            Err(error) if error.kind == Kind::Fenced => self.lease.end(),
            Err(_) => {}
        }
        result
    }
}

/// Whether recovery reads a file, or it is a small log file. A read of a stream follows its log
/// files one by one, which would cost a request each.
fn is_needed_soon(body: &Body, file: &StoredFile) -> bool {
    match file.name {
        FileName::Log(_, no) => {
            let listed = body.manifest.files.iter().find(|(listed, _)| *listed == no);
            let is_replayed = listed.is_none_or(|(_, log)| log.last_lsn > body.manifest.saved());
            is_replayed || file.len <= BLOCK_BYTES
        }
        FileName::Checkpoint(..) => true,
        FileName::Segment(..) | FileName::Blob(_) => false,
    }
}

impl Mirror for Owner {
    fn is_primary(&self) -> bool {
        true
    }

    /// The frame is applied already, so this tries until the store has it or the process ends.
    fn frame(&self, summary: &Summary, frame: &[u8]) -> Result<()> {
        let (client, slot) =
            (self.client(), Slot::Frames { bytes: frame, ends_batch: true }.encode());
        self.renewing(|| {
            loop {
                match self.log().append(client, &slot, Mode::Durable) {
                    Err(error) if error.kind == Kind::Unavailable && !client.is_closed() => {
                        tracing::warn!(%error, "a commit is waiting for the object store");
                        client.clock().sleep(COMMIT_PAUSE);
                    }
                    result => return result,
                }
            }
        })?;
        let mut inventory = self.disk.inventory.lock();
        inventory.add_frame(summary, frame.len() as u64);
        self.log().end_batch(inventory.end);
        Ok(())
    }

    fn blob(&self, path: &str, _len: u64) -> Result<()> {
        self.uploader.files.upload(path).map(drop)
    }

    /// The output of a compaction may be larger than the disk, so it is uploaded early.
    fn segment(&self, path: &str, len: u64) {
        self.disk.inventory.lock().queued.insert(path.to_owned(), len);
    }

    fn files(&self, manifest: &Manifest, newer_logs: &[(FileNo, IndexedFile)], durable: Lsn) {
        self.disk.inventory.lock().set_files(manifest, newer_logs, durable);
    }

    fn file_to_end(&self) -> Option<FileNo> {
        self.log().file_to_end(self.client().settings().file_slots_max)
    }

    fn has_backlog(&self) -> bool {
        self.disk.inventory.lock().queued.paths().len() >= QUEUED_SEGMENTS_MAX
    }
}
