//! With `--replicate`, a commit waits only for the local disk, and the copy in the object store
//! follows. That copy must be restorable at any time, so its log must not lead to a state whose
//! snapshot files (blobs) the store lacks.
//!
//! This module uploads the new frames of the local log files in *batches*, and the blobs of each
//! batch before its frames. A blob that was removed before its upload, as happens during an outage
//! of the store, is skipped. The states in the middle of that batch may need the blob, so the batch
//! is marked as atomic: a restore takes all of it or none.
//!
//! If the unsent frames are too many, or their files are gone, a new log begins with the newest log
//! file. The store then gets the older data as complete files.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_core::ids::{Lsn, NodeTime, WallTime};
use headwater_core::state::Now;
use headwater_format::error::{Error, Result};
use parking_lot::Mutex;

use crate::claim::Claim;
use crate::clock::millis;
use crate::disk::TieredDisk;
use crate::garbage::Garbage;
use crate::inventory::{FrameRange, Inventory};
use crate::layout::{BLOB_PREFIX, Batch, FileName, LogName, Mode, Slot, StoredFile};
use crate::local;
use crate::log::{LogEnd, RemoteLog, SlotContent};
use crate::upload::FileUploads;

/// If a batch would be longer, its complete log files are uploaded instead.
const BATCH_BYTES_MAX: u64 = 256 << 20;

/// The number of blobs that are pinned at a time while there are many. Commits wait meanwhile.
const BLOBS_A_STEP: usize = 1_000;

/// Writes the logs of a replica in one epoch.
pub(super) struct Shipper {
    claim: Arc<Claim>,
    disk: Arc<TieredDisk>,
    /// Held during a batch.
    progress: Mutex<Progress>,
    log: Mutex<Arc<RemoteLog>>,
}

#[derive(Default)]
struct Progress {
    /// The last key of the listing of stored blobs, and whether that has ended.
    listed: String,
    is_listed: bool,
    /// The end of the frames that are in slots, as [`LogEnd::bytes`] counts.
    bytes: u64,
    /// The end of the frames whose checksums were verified.
    verified: u64,
    /// The last slot until the store has confirmed it, and the end of its batch.
    unconfirmed: Option<(SlotContent, Bytes, LogEnd)>,
}

impl Shipper {
    /// A shipper for the groups after `recovered`.
    pub(super) fn new(claim: &Arc<Claim>, disk: &Arc<TieredDisk>, recovered: Lsn) -> Self {
        let name = LogName { epoch: claim.version.epoch, id: claim.version.owner };
        let log = Mutex::new(Arc::new(RemoteLog::new(name, recovered, Mode::Replica)));
        Self { claim: Arc::clone(claim), disk: Arc::clone(disk), progress: Mutex::default(), log }
    }

    /// The current log.
    pub(super) fn log(&self) -> Arc<RemoteLog> {
        Arc::clone(&self.log.lock())
    }

    /// Uploads one batch with all new frames. `now` and `began` are the same moment.
    ///
    /// # Errors
    /// Also `Corrupt` if one of them is damaged on the disk.
    pub(super) fn ship(&self, uploads: &FileUploads, now: Now, began: Duration) -> Result<()> {
        let mut progress = self.progress.lock();
        self.send(&mut progress)?;
        self.skip_stored_blobs(&mut progress)?;
        self.upload_blob_backlog(uploads)?;

        let inventory = self.disk.inventory.lock();
        let end = LogEnd { time: self.claim.client.now(), ..inventory.end };
        let frames = self.unsent_frames(&inventory, &mut progress);
        let _logs = self.disk.pin(frames.iter().map(|(path, _)| path));
        let blobs = self.disk.pin(inventory.queued.paths());
        drop(inventory);

        uploads.upload_all(blobs)?;
        let waited = millis(end.time.saturating_sub(began));
        let batch = Batch {
            last_lsn: end.lsn,
            wall: WallTime(now.wall.0 + waited),
            node: NodeTime(now.node.0 + waited),
            is_atomic: end.skipped_blobs > self.log().end().unwrap_or_default().skipped_blobs,
        };
        for (path, frames) in frames {
            self.ship_file(&mut progress, &path, &frames, end, batch)?;
        }
        self.log().end_batch(end);
        self.disk.inventory.lock().shipped = end.bytes;
        Ok(())
    }

    /// Takes the blobs that earlier runs have stored out of the queue. A late listing only costs
    /// uploads.
    fn skip_stored_blobs(&self, progress: &mut Progress) -> Result<()> {
        while !progress.is_listed {
            let page = self.claim.client.list(BLOB_PREFIX, &progress.listed)?;
            progress.is_listed = page.is_empty();
            for object in page {
                let mut inventory = self.disk.inventory.lock();
                if let Some((name, 0)) = FileName::of_key(&object.key)
                    && inventory.queued.remove(&name.path())
                {
                    inventory.inherit(StoredFile::new(name, 0));
                }
                progress.listed = object.key;
            }
        }
        Ok(())
    }

    /// Uploads most of a long queue of blobs before the batch begins.
    fn upload_blob_backlog(&self, uploads: &FileUploads) -> Result<()> {
        let steps = self.disk.inventory.lock().queued.paths().len() / BLOBS_A_STEP;
        for _ in 0..steps {
            let blobs = self.disk.pin(self.disk.inventory.lock().queued.paths().take(BLOBS_A_STEP));
            uploads.upload_all(blobs)?;
        }
        Ok(())
    }

    /// The log files of the next batch. If there are too many or some are gone, a new log begins
    /// with the newest file.
    fn unsent_frames(
        &self,
        inventory: &Inventory,
        progress: &mut Progress,
    ) -> Vec<(String, FrameRange)> {
        let sent = progress.bytes;
        let unsent = inventory.frames.iter().filter(|(_, frames)| frames.bytes.end > sent);
        let mut unsent: Vec<_> =
            unsent.map(|(path, frames)| (path.clone(), frames.clone())).collect();
        let len: u64 = unsent.iter().map(|(_, it)| it.bytes.end - it.bytes.start.max(sent)).sum();
        let has_gap = sent + len < inventory.end.bytes;
        if (has_gap || (len > BATCH_BYTES_MAX && unsent.len() > 1))
            && let Some((path, newest)) = unsent.pop()
        {
            let mut log = self.log.lock();
            self.disk.garbage.push(Garbage::Slots(log.name, log.slots()));
            let name = LogName { id: log.name.id.wrapping_add(1), ..log.name };
            *log = Arc::new(RemoteLog::new(name, newest.after, Mode::Replica));
            progress.bytes = newest.bytes.start;
            return vec![(path, newest)];
        }
        unsent
    }

    /// Uploads the rest of the log file that has `frames`.
    fn ship_file(
        &self,
        progress: &mut Progress,
        path: &str,
        frames: &FrameRange,
        end: LogEnd,
        batch: Batch,
    ) -> Result<()> {
        let file = self.disk.open_log(path);
        let file = file.map_err(|e| Error::io(path, "opening a log file for its upload", e))?;
        let unverified =
            progress.verified.clamp(frames.bytes.start, frames.bytes.end)..frames.bytes.end;
        local::verify_frames(&*file, path, frames.in_file(&unverified))?;
        progress.verified = frames.bytes.end;
        while progress.bytes < frames.bytes.end {
            let bytes =
                progress.bytes..frames.bytes.end.min(progress.bytes + Slot::FRAME_BYTES_MAX);
            let read = local::read(&*file, path, frames.in_file(&bytes))?;
            progress.bytes = bytes.end;
            let content = SlotContent { ends_batch: bytes.end == end.bytes, bytes, batch };
            progress.unconfirmed = Some((content.clone(), content.encode(&read), end));
            self.send(progress)?;
        }
        Ok(())
    }

    /// Sends the unconfirmed slot, if there is one.
    fn send(&self, progress: &mut Progress) -> Result<()> {
        let Some((content, slot, end)) = &progress.unconfirmed else { return Ok(()) };
        let log = self.log();
        log.append(&self.claim.client, content, slot)?;
        if content.ends_batch {
            log.end_batch(*end);
        }
        progress.unconfirmed = None;
        Ok(())
    }
}
