//! The owner of a store in which data is durable: a commit ends when the store has its frame.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use headwater_core::ids::{BlobId, Lsn, NodeTime};
use headwater_core::state::Now;
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Kind, Result};
use headwater_format::footer::Summary;
use headwater_format::frame;
use headwater_format::log_file::FileNo;
use headwater_format::manifest::{IndexedFile, Manifest};
use headwater_storage::{Downloads, Mirror};
use parking_lot::Mutex;

use crate::cache::Cache;
use crate::claim::{Claim, Progress};
use crate::client::Client;
use crate::clock::millis;
use crate::disk::TieredDisk;
use crate::file_set::FileSet;
use crate::full_body::{FullBody, NamedList};
use crate::health::Health;
use crate::layout::{
    Batch, Body, BodyName, Heartbeat, Lag, LogName, Mode, Slot, Version, forget_decompressed, index,
};
use crate::lease::Lease;
use crate::log::{LogEnd, RemoteLog, SlotContent};
use crate::parallel;
use crate::preload::{Deferred, preload};
use crate::purge::StorePurge;
use crate::restore::Restore;
use crate::start_repair::StartRepair;
use crate::tail::LOOK_AHEAD_SLOTS;
use crate::uploader::Uploader;

/// The pause before a commit is tried again after the store has refused it or timed out.
const COMMIT_PAUSE: Duration = Duration::from_millis(500);

/// Compaction pauses while this many of its segments wait for their upload.
const QUEUED_SEGMENTS_MAX: usize = 2;

/// A node that has claimed the store. After the [failover](crate::takeover), its caller calls
/// [`Owner::upload`] and [`Owner::collect_garbage`] regularly.
///
/// Each call may fail as `Unavailable`, which is temporary, or as `Fenced`, which is final.
pub struct Owner {
    pub(crate) claim: Arc<Claim>,
    lease: Lease,
    pub(crate) disk: Arc<TieredDisk>,
    pub(crate) uploader: Uploader,
    repair: Arc<StartRepair>,
    /// Set by the restore.
    log: OnceLock<Arc<RemoteLog>>,
    /// The end of recovery.
    opened_at: OnceLock<Duration>,
    node_time: Option<InheritedTime>,
    /// The last heartbeat of the previous owner.
    last_heartbeat: Option<Heartbeat>,
    /// The slot after the commit that this owner's stored heartbeat names.
    heartbeat_slot: AtomicU64,
    follows_clean_stop: bool,
    deferred_preload: Mutex<Deferred>,
    /// The slot for the next frame, if that was prepared.
    next_slot: Mutex<Option<(Batch, Bytes)>>,
}

/// What the recovery after a claim has to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Recovery {
    /// The checkpoint, and the log after it.
    Cold,
    /// Only the tail, since the state of all complete files is in memory.
    Prepared,
}

/// A node time of an earlier owner, and when it was first read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InheritedTime {
    pub(crate) time: NodeTime,
    pub(crate) read_at: Duration,
}

impl Owner {
    pub(crate) fn new(
        claim: Arc<Claim>,
        repair: Arc<StartRepair>,
        must_wait: bool,
        node_time: Option<InheritedTime>,
        last_heartbeat: Option<Heartbeat>,
    ) -> Result<Arc<Self>> {
        let lease = Lease::new(Arc::clone(claim.client.clock()), must_wait);
        let local = Arc::clone(&repair.copies.disk);
        let cache = Cache::open(&claim.client, claim.version.checksum_id(), &repair.copies)?;
        let disk = Arc::new(TieredDisk::new(&claim.client, local, Some(cache)));
        let uploader = Uploader::new(&claim, &disk);
        let (log, opened_at, deferred_preload, next_slot) = Default::default();
        Ok(Arc::new(Self {
            claim,
            lease,
            disk,
            uploader,
            repair,
            log,
            opened_at,
            node_time,
            last_heartbeat,
            heartbeat_slot: AtomicU64::default(),
            follows_clean_stop: !must_wait,
            deferred_preload,
            next_slot,
        }))
    }

    /// The client of the store.
    pub fn client(&self) -> &Client {
        &self.claim.client
    }

    /// The epoch that this node has won.
    pub fn epoch(&self) -> u64 {
        self.claim.version.epoch
    }

    /// The manifest version with which this node has claimed the store.
    pub fn claim(&self) -> &Version {
        &self.claim.version
    }

    /// Whether the previous owner has sealed its log itself.
    pub fn follows_clean_stop(&self) -> bool {
        self.follows_clean_stop
    }

    /// The id of the store.
    pub fn store_id(&self) -> u128 {
        self.claim.version.store_id
    }

    /// The permission to answer requests.
    pub fn lease(&self) -> &Lease {
        &self.lease
    }

    /// The number of segments, each of which takes memory.
    pub fn segment_count(&self) -> usize {
        self.disk.inventory.lock().segment_count()
    }

    /// What the audits of the store have found.
    pub fn health(&self) -> Health {
        let health = *self.uploader.health.lock();
        Health { repairs: health.repairs + self.repair.uploads(), ..health }
    }

    /// The disk space that cached blocks use, in bytes.
    pub fn cached_bytes(&self) -> u64 {
        self.disk.cache.as_ref().map_or(0, |cache| cache.bytes())
    }

    /// The node time that the previous owner would have at least, or 0. It does not depend on a
    /// wall clock, so a clock that is ahead ends no TTL early.
    pub fn inherited_time(&self) -> NodeTime {
        let Some(InheritedTime { time, read_at }) = self.node_time else { return NodeTime(0) };
        NodeTime(time.0 + millis(self.client().now().saturating_sub(read_at)))
    }

    /// Makes the data directory of the claim, and downloads what its recovery will read.
    pub fn restore(&self) -> Result<Arc<dyn Disk>> {
        self.restore_for(Recovery::Cold)
    }

    /// Like [`Self::restore`]. A prepared recovery leaves the downloads to [`Self::fill_cache`].
    pub(crate) fn restore_for(&self, recovery: Recovery) -> Result<Arc<dyn Disk>> {
        match (self.try_restore(recovery), &self.disk.cache) {
            (Err(error), Some(cache)) if error.kind == Kind::Full => {
                tracing::warn!(%error, "emptying the cache to make room for the log");
                cache.retain(|_| false);
                cache.copies.remove_slots();
                self.try_restore(recovery)
            }
            (restored, _) => restored,
        }
    }

    /// Does a step of the downloads that a prepared recovery has left out. Returns false if none is
    /// left. To be called by the thread that calls [`Self::collect_garbage`].
    pub fn fill_cache(&self) -> bool {
        let step = self.deferred_preload.lock().take_step();
        step.map(|step| step.download(&self.disk)).is_some()
    }

    fn try_restore(&self, recovery: Recovery) -> Result<Arc<dyn Disk>> {
        let version = &self.claim.version;
        self.disk.cache.iter().try_for_each(|cache| cache.continue_with(version))?;
        let full = self.read_body()?;
        let body = &full.body;
        let mut restore = Restore::begin(self.client(), &self.disk, &full, None)?;
        restore.repair = Some(&self.repair);
        version.tail.iter().try_for_each(|log| restore.add_log(*log))?;
        restore.require(self.last_heartbeat)?;
        if let Some(cache) = &self.disk.cache {
            cache.copies.set_version(version, &body.lists);
            match recovery {
                Recovery::Cold => preload(self.client(), cache, body)?,
                Recovery::Prepared => *self.deferred_preload.lock() = Deferred::new(cache, body),
            }
        }
        let (name, lsn) = (LogName { epoch: version.epoch, id: version.owner }, restore.last_lsn);
        let log = RemoteLog::new(name, lsn, Mode::Durable);
        log.end_batch(LogEnd { lsn, ..LogEnd::default() });
        self.log.get_or_init(|| Arc::new(log));
        self.uploader.inherit_lists(full.lists);
        Ok(Arc::clone(&self.disk) as _)
    }

    /// Like [`FullBody::read`] for the claim, but local copies replace lost objects.
    fn read_body(&self) -> Result<FullBody> {
        let Some(key) = self.claim.version.body.map(BodyName::key) else {
            return FullBody::read(self.client(), &self.claim.version);
        };
        let body = self.repair.require(&key, |bytes| Body::decode(&key, &bytes))?;
        let lists = parallel::map(&body.lists, self.client().settings().concurrency, |list| {
            self.repair.require(&list.name.key(), |object| NamedList::decode(list, &object))
        })?;
        Ok(FullBody { body, lists })
    }

    /// Names the blobs that the restored state refers to. The sweep deletes other old blobs. Files
    /// that the state does not use leave the cache, since they may have deleted data.
    pub fn keep_blobs(&self, blobs: impl Iterator<Item = BlobId>) {
        self.disk.inventory.lock().inherit_blobs(blobs.collect());
        if let Some(cache) = &self.disk.cache {
            cache.retain(|name| self.disk.inventory.lock().has_stored(name));
        }
        self.opened_at.get_or_init(|| self.client().now());
    }

    /// Writes the heartbeat. To be called at each [`Self::heartbeat_interval`].
    ///
    /// # Errors
    /// Also `Io` if the local disk is gone. This node cannot go on then, and a heartbeat would keep
    /// the standbys from taking over.
    pub fn heartbeat(&self, now: Now) -> Result<()> {
        self.disk.local.list("").map_err(|e| Error::io("", "listing the data directory", e))?;
        self.write_heartbeat(now, false)
    }

    /// Renews the lease if that is due. To be called by [`Lease::RENEWAL_THREADS`] threads, so that
    /// a slow renewal does not delay the next one.
    pub fn renew_lease(&self) -> Result<()> {
        if self.lease.begin_renewal() { self.renewing(|| self.claim.confirm()) } else { Ok(()) }
    }

    /// Uploads complete files, creates a manifest version for them, and audits the store. Returns
    /// false if there was nothing to do.
    ///
    /// # Errors
    /// Also `Corrupt` if a local file is damaged. The store has its data, so a restart repairs it.
    pub fn upload(&self, now: Now) -> Result<bool> {
        let segments = self.disk.pin(self.disk.inventory.lock().queued.paths());
        let segments = self.uploader.files.upload_all(segments)?;
        Ok(self.uploader.upload(self.log(), now.node)? || !segments.is_empty())
    }

    /// Returns a function that says whether a manifest version has the files of this moment, or
    /// later ones.
    pub fn watch_publication(&self) -> impl Fn() -> bool {
        let file_set = self.disk.inventory.lock().file_sets();
        move || self.uploader.published_file_set() >= file_set
    }

    /// Uploads the last files and audits the store, until that is done or the store is released.
    pub fn upload_rest(&self, now: Now) -> Result<()> {
        self.uploader.begin_audit();
        while self.upload(now)? && !self.lease.has_ended() {}
        Ok(())
    }

    /// Does one step of deleting unused objects. Returns false if there was nothing to do.
    pub fn collect_garbage(&self, now: Now) -> Result<bool> {
        // Until the lease has begun, the previous owner may serve reads from these objects.
        Ok(self.lease.has_begun() && self.uploader.collect_garbage(now.node)?)
    }

    /// Begins to wait for the objects of the files that a purge has removed.
    pub fn begin_purge(&self) -> StorePurge {
        // This thread has read the replaced segments.
        forget_decompressed();
        StorePurge::new(&self.disk)
    }

    /// Whether the store has deleted all objects that `purge` has replaced.
    pub fn has_erased(&self, purge: &mut StorePurge) -> bool {
        self.uploader.has_erased(purge)
    }

    /// The time from one heartbeat to the next.
    pub fn heartbeat_interval(&self) -> Duration {
        self.claim.heartbeat_interval()
    }

    /// See [`crate::Settings::owner_heartbeat_interval`].
    pub fn set_has_uplinks(&self, has_uplinks: bool) {
        self.claim.set_has_uplinks(has_uplinks);
    }

    /// Stops serving, and lets a standby take over as after a crash, but without its wait for the
    /// heartbeat. Unlike [`Self::release`], this waits for no commit, so it cannot hang.
    pub fn give_up(&self, now: Now) -> Result<()> {
        self.lease.end();
        self.claim.give_up();
        self.write_heartbeat(now, true)
    }

    /// Gives up the store after the last commit, so that a standby takes over at once.
    pub fn release(&self, now: Now) -> Result<()> {
        self.lease.end();
        // Before this lease has begun, that of the previous owner may be valid.
        self.log().seal(self.client(), self.lease.has_begun())?;
        self.write_heartbeat(now, true)
    }

    fn log(&self) -> &Arc<RemoteLog> {
        self.log.get().expect("the data directory is restored before it is used")
    }

    fn write_heartbeat(&self, now: Now, has_stopped: bool) -> Result<()> {
        let slot = self.log.get().map_or(0, |log| log.end_slot());
        let written = self.claim.write_heartbeat(now, self.progress(), has_stopped)?;
        self.heartbeat_slot.store(slot, Ordering::Relaxed);
        self.repair.copies.save(&Heartbeat::key(self.epoch()), &written);
        Ok(())
    }

    fn progress(&self) -> Progress {
        let since = self.opened_at.get().map(|opened_at| self.lease.begins_at().max(*opened_at));
        let serving = since.and_then(|since| self.client().now().checked_sub(since));
        // If this failover fails because slots are lost, the next one must fail too.
        let inherited = self.last_heartbeat.map_or(Lsn::ZERO, |heartbeat| heartbeat.lag.stored);
        let stored = self.disk.inventory.lock().end.lsn.max(inherited);
        Progress {
            lag: Lag { stored, ..Lag::default() },
            serving: serving.map_or(Duration::ZERO, |it| it.max(Duration::from_millis(1))),
            missing_objects: self.health().missing_objects,
        }
    }

    /// Writes the next slot. Its frame is applied already, so this goes on while the store is away.
    /// If the store accepts heartbeats but not this slot, only a new process can go on without it.
    fn append(&self, content: &SlotContent, slot: &Bytes) -> Result<()> {
        let (client, mut refused_since) = (self.client(), None);
        let timeout = client.settings().timeout.max(client.settings().takeover_after);
        let key = self.log().name.key(self.log().slots().end);
        loop {
            let ready = self.stay_within_look_ahead(content.batch.node);
            let error = match ready.and_then(|()| self.log().append(client, content, slot)) {
                Err(error) if error.kind == Kind::Unavailable && !client.is_closed() => error,
                result => return result.map(|()| self.repair.copies.save(&key, slot)),
            };
            refused_since = refused_since.or(Some(client.now()));
            refused_since.take_if(|_| !self.claim.has_recent_heartbeat());
            if refused_since.is_some_and(|since| client.now() >= since + timeout) {
                let detail =
                    format!("the store accepts heartbeats, but not a commit: {}", error.detail);
                return Err(Error { detail, ..error });
            }
            tracing::warn!(%error, "a commit is waiting for the object store");
            client.clock().sleep(COMMIT_PAUSE);
        }
    }

    /// Writes a heartbeat early if a successor that cannot list could otherwise miss the next slot.
    fn stay_within_look_ahead(&self, node: NodeTime) -> Result<()> {
        let recorded = self.heartbeat_slot.load(Ordering::Relaxed).max(self.claim.tail_start());
        if self.log().slots().end <= recorded + LOOK_AHEAD_SLOTS {
            return Ok(());
        }
        self.write_heartbeat(Now::new(node, self.client().clock().wall_time()), false)
    }

    /// A long frame takes several slots, so that no request is larger than those of the probe.
    fn store_frame(
        &self,
        summary: &Summary,
        frame: &[u8],
        prepared: Option<(Batch, Bytes)>,
    ) -> Result<()> {
        let (batch, mut slot) =
            prepared.filter(|(batch, _)| batch.last_lsn == summary.last_lsn).unzip();
        let batch = batch.unwrap_or_else(|| self.batch_of(summary, frame));
        let stored = self.disk.inventory.lock().end;
        // Recovery has checked where the first frame of this process begins.
        assert!(
            stored.bytes == 0 || summary.first_lsn == stored.lsn.next(),
            "invariant violated: LSNs are consecutive, but the store would get {} after {}",
            summary.first_lsn.0,
            stored.lsn.0
        );
        let mut start = stored.bytes;
        let end = start + frame.len() as u64;
        for frames in frame.chunks(index(Slot::FRAME_BYTES_MAX)) {
            let bytes = start..start + frames.len() as u64;
            start = bytes.end;
            let content = SlotContent { ends_batch: bytes.end == end, bytes, batch };
            let slot = slot.take().unwrap_or_else(|| content.encode(frames));
            self.renewing(|| self.append(&content, &slot))?;
        }
        let mut inventory = self.disk.inventory.lock();
        inventory.add_frame(summary, frame.len() as u64);
        self.log().end_batch(inventory.end);
        Ok(())
    }

    /// What the slots of `frame` say about it.
    fn batch_of(&self, summary: &Summary, frame: &[u8]) -> Batch {
        let (wall, node) =
            (self.client().clock().wall_time(), frame::time(frame).unwrap_or_default());
        Batch { last_lsn: summary.last_lsn, wall, node, is_atomic: false }
    }

    /// Runs requests whose success shows that no other node had claimed the store before the first
    /// of them. A later time would be wrong: a repeated or hedged put can succeed in a slot that a
    /// successor has already deleted.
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

impl Mirror for Owner {
    fn is_primary(&self) -> bool {
        true
    }

    fn downloads(&self) -> Option<Arc<dyn Downloads>> {
        Some(Arc::clone(&self.disk) as _)
    }

    fn frame(&self, summary: &Summary, frame: &[u8]) -> Result<()> {
        let prepared = self.next_slot.lock().take();
        self.store_frame(summary, frame, prepared)
    }

    fn frame_beside(
        &self,
        summary: &Summary,
        frame: &[u8],
        meanwhile: &(dyn Fn() + Sync),
    ) -> Result<()> {
        let prepared = self.next_slot.lock().take();
        let store = || self.store_frame(summary, frame, prepared.clone());
        let other = || {
            meanwhile();
            Ok(())
        };
        let tasks: [&(dyn Fn() -> Result<()> + Sync); 2] = [&store, &other];
        parallel::map(&tasks, self.client().settings().concurrency, |task| task()).map(drop)
    }

    fn prepare_frame(&self, summary: &Summary, frame: &[u8]) {
        if frame.len() <= index(Slot::FRAME_BYTES_MAX) {
            let batch = self.batch_of(summary, frame);
            let slot = Slot::Frames { bytes: frame, ends_batch: true, batch: Some(batch) }.encode();
            self.client().prepare(&slot);
            *self.next_slot.lock() = Some((batch, slot));
        }
    }

    fn blob(&self, path: &str, _len: u64) -> Result<()> {
        self.uploader.files.upload(path).map(drop)
    }

    /// The output of a compaction may be larger than the disk, so it is uploaded early.
    fn segment(&self, path: &str, len: u64) {
        self.disk.inventory.lock().queued.insert(path.to_owned(), len);
    }

    fn files(&self, manifest: &Manifest, newer_logs: &[(FileNo, IndexedFile)], durable: Lsn) {
        self.disk.set_files(FileSet::new(manifest, newer_logs, durable), &**self.client().clock());
    }

    fn file_to_end(&self) -> Option<FileNo> {
        self.log().file_to_end(self.client().settings().file_slots_max)
    }

    fn has_backlog(&self) -> bool {
        self.disk.inventory.lock().queued.paths().len() >= QUEUED_SEGMENTS_MAX
    }
}
