//! Decides when a checkpoint is due, writes it in steps, and deletes the log files below it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use headwater_core::ids::{Lsn, Offset, ShardNo};
use headwater_format::log_file::FileNo;
use headwater_storage::{CheckpointWriter, Error, LogSelection, Options, Use};
use parking_lot::Mutex;

use super::clock::NodeClock;
use super::shards::Shards;
use super::{Log, Purges, Writer};

/// The approximate size of a stream in the image of its shard, in bytes.
const IMAGE_BYTES_A_STREAM: u64 = 128;

/// How many shards one step of a checkpoint writes.
const IMAGES_A_STEP: usize = 8;

/// The interval between attempts to free space on a full disk, in milliseconds.
const PRESSED_REST_MS: u64 = 500;

/// If there are more checkpoint files, a checkpoint writes all shards, so that the old files can be
/// deleted.
const CHECKPOINT_FILES_MAX: usize = 8;

/// The checkpoints of an engine.
pub struct Checkpoints {
    shards: Arc<Shards>,
    clock: Arc<NodeClock>,
    log: Arc<Log>,
    writer: Arc<Writer>,
    purges: Arc<Purges>,
    pending: Mutex<Option<PendingCheckpoint>>,
    /// The number of streams at the last checkpoint, or at the start.
    checkpointed_streams: AtomicU64,
    /// The size of its images. Storage knows it too, but only behind the lock of maintenance.
    checkpointed_bytes: AtomicU64,
    /// Until this node time, in milliseconds, there is no further attempt to free disk space.
    pressure_checked_until: AtomicU64,
    is_requested: AtomicBool,
}

/// A checkpoint in progress. When its images are taken, it waits until the log is durable up to the
/// newest of them.
struct PendingCheckpoint {
    images: CheckpointWriter,
    /// How many shards were checked.
    shards: usize,
    /// Whether unchanged shards are written too.
    whole: bool,
    /// For a purge: each shard gets an image that is valid at least up to this group.
    purged: Option<Lsn>,
    newest: Lsn,
    positions: Vec<(ShardNo, Lsn)>,
}

impl Checkpoints {
    pub(super) fn new(
        shards: Arc<Shards>,
        clock: Arc<NodeClock>,
        log: Arc<Log>,
        writer: Arc<Writer>,
        purges: Arc<Purges>,
    ) -> Self {
        let checkpointed_streams = shards.stream_count().into();
        let checkpointed_bytes = log.store.checkpoint_bytes().into();
        let (pending, pressure_checked_until, is_requested) = Default::default();
        Self {
            shards,
            clock,
            log,
            writer,
            purges,
            pending,
            checkpointed_streams,
            checkpointed_bytes,
            pressure_checked_until,
            is_requested,
        }
    }

    /// Lets a checkpoint begin, unless one is in progress.
    pub(super) fn request(&self) {
        self.is_requested.store(true, Ordering::Release);
    }

    /// Whether a requested checkpoint is not complete yet.
    pub fn is_requested(&self) -> bool {
        self.is_requested.load(Ordering::Acquire)
    }

    /// Does one step. Returns false if no checkpoint is due, or if it has to wait.
    pub(super) fn step(&self) -> Result<bool, Error> {
        if self.pending.lock().is_some() {
            return Ok(self.take_images()? || self.finish()?);
        }
        if self.purges.needs_checkpoint() || self.is_requested() {
            return self.start().map(|()| true);
        }
        let backlog = self.log.store.replay_backlog();
        // An early checkpoint is worthwhile if it frees more bytes than its images take, and if
        // more than that was written since the last one. With many streams the images are large.
        let gain = backlog.min(self.log.store.waste_above_checkpoint());
        let wanted = gain > 0 && gain > self.estimated_bytes();
        let under_pressure = self.has_disk_pressure();
        if under_pressure {
            // On a small disk, the newest files may be the only ones.
            self.log.store.forget_newest();
        }
        if !self.is_long_replay(backlog) && !wanted && !under_pressure {
            return Ok(false);
        }
        if backlog == 0 {
            return Ok(self.reclaim()? > 0);
        }
        self.start()?;
        Ok(true)
    }

    /// Whether a restart would replay too much. By default, the log must also outgrow a checkpoint,
    /// so that checkpoints write no more than the log does.
    fn is_long_replay(&self, backlog: u64) -> bool {
        let Options { replay_bytes_max, is_replay_adaptive, .. } = *self.log.store.options();
        let has_many_bytes = backlog >= replay_bytes_max
            && (!is_replay_adaptive || backlog >= self.estimated_bytes());
        has_many_bytes || self.is_due_after_files(0)
    }

    /// Whether the number of log files makes a checkpoint due if `more` are added.
    pub(super) fn is_due_after_files(&self, more: FileNo) -> bool {
        let store = &self.log.store;
        let is_due_with_size =
            |bytes| store.files_until_checkpoint(bytes).is_some_and(|files| files <= more);
        // The estimate comes last, since it takes the locks of all shards.
        is_due_with_size(0)
            && (!store.options().is_replay_adaptive || is_due_with_size(self.estimated_bytes()))
    }

    /// Whether checkpoints still write less than the log, with one after `log_bytes`. If their size
    /// has raised the replay limit, the usual ones write that much already.
    pub(super) fn allows_another_after(&self, log_bytes: u64) -> bool {
        let Options { replay_bytes_max, is_replay_adaptive, .. } = *self.log.store.options();
        let bytes = self.estimated_bytes();
        bytes <= log_bytes && (bytes < replay_bytes_max || !is_replay_adaptive)
    }

    /// About how many bytes a checkpoint of all shards would have. It does not wait for
    /// maintenance, since the thread that accepts connections asks before a stop.
    pub(super) fn estimated_bytes(&self) -> u64 {
        let before = self.checkpointed_streams.load(Ordering::Relaxed);
        let streams = self.shards.stream_count();
        let bytes = self.checkpointed_bytes.load(Ordering::Relaxed);
        let bytes_a_stream = bytes.div_ceil(before.max(1));
        let old = streams.min(before);
        old * bytes_a_stream.max(IMAGE_BYTES_A_STREAM) + (streams - old) * IMAGE_BYTES_A_STREAM
    }

    /// Whether a write has failed recently because the disk was full. Deletes may have made files
    /// obsolete since, but only files below a checkpoint can be removed.
    fn has_disk_pressure(&self) -> bool {
        let now = self.clock.now().node.0;
        let rested = now >= self.pressure_checked_until.load(Ordering::Acquire);
        let under_pressure = rested && self.writer.take_disk_pressure();
        if under_pressure {
            self.pressure_checked_until.store(now + PRESSED_REST_MS, Ordering::Release);
        }
        under_pressure
    }

    /// Starts a checkpoint if none is in progress, and takes all missing images.
    pub fn begin(&self) -> Result<(), Error> {
        self.start_unless_pending()?;
        while self.take_images()? {}
        Ok(())
    }

    /// Does the next step towards the compaction of the log files up to `last`: ends that file,
    /// starts a checkpoint, or selects them. Returns what they needed.
    pub(super) fn select_logs(&self, last: FileNo, usage: Use) -> Result<LogSelection, Error> {
        let selection = self.log.store.select_logs(last);
        match selection {
            LogSelection::Selected => {}
            LogSelection::NeedsEnd(lsn) => _ = self.writer.end_log_file(lsn, usage),
            LogSelection::NeedsCheckpoint => self.cover_durable_log()?,
        }
        Ok(selection)
    }

    /// Unless one is in progress, starts a checkpoint that covers all durable groups. A usual one
    /// covers less if a long unchanged shard gets a write meanwhile.
    fn cover_durable_log(&self) -> Result<(), Error> {
        let durable = self.log.store.durable();
        if self.start_next()?
            && let Some(pending) = &mut *self.pending.lock()
        {
            pending.images.covered = durable;
        }
        Ok(())
    }

    /// Starts a checkpoint that has all entries so far. Returns false while an earlier one runs.
    pub(super) fn start_next(&self) -> Result<bool, Error> {
        let is_idle = self.pending.lock().is_none();
        if is_idle { self.start().map(|()| true) } else { Ok(false) }
    }

    fn start_unless_pending(&self) -> Result<(), Error> {
        if self.pending.lock().is_some() {
            return Ok(());
        }
        self.start()
    }

    fn start(&self) -> Result<(), Error> {
        let whole = self.log.store.checkpoint_files() > CHECKPOINT_FILES_MAX;
        let purged = self.purges.needs_checkpoint().then(|| self.log.store.durable());
        let images = self.log.store.begin_checkpoint()?;
        let (newest, positions) = (Lsn::ZERO, Vec::new());
        *self.pending.lock() =
            Some(PendingCheckpoint { images, shards: 0, whole, purged, newest, positions });
        Ok(())
    }

    /// Takes the images of some changed shards, and locks only one shard at a time. Returns false
    /// if none is left. An error cancels the checkpoint.
    fn take_images(&self) -> Result<bool, Error> {
        let mut slot = self.pending.lock();
        let Some(mut pending) = slot.take_if(|pending| pending.shards < self.shards.all().len())
        else {
            return Ok(false);
        };
        for shard in self.shards.all().iter().skip(pending.shards).take(IMAGES_A_STEP) {
            let shard = shard.lock();
            let lsn = shard.applied.max(pending.purged.unwrap_or(Lsn::ZERO));
            let is_whole = pending.whole || pending.purged.is_some();
            if shard.applied > shard.checkpointed || (is_whole && lsn > Lsn::ZERO) {
                let image = shard.state.begin_image();
                let no = shard.state.shard();
                drop(shard);
                pending.images.add(no, lsn, &image.finish())?;
                pending.newest = pending.newest.max(lsn);
                pending.positions.push((no, lsn));
            }
        }
        pending.shards += IMAGES_A_STEP;
        *slot = Some(pending);
        Ok(true)
    }

    /// Completes the checkpoint when all images are taken and the log is durable up to them.
    /// Returns false before that.
    pub fn finish(&self) -> Result<bool, Error> {
        let mut slot = self.pending.lock();
        let is_ready = |pending: &PendingCheckpoint| {
            pending.shards >= self.shards.all().len() && self.log.store.durable() >= pending.newest
        };
        if !slot.as_ref().is_some_and(is_ready) {
            return Ok(false);
        }
        let Some(mut pending) = slot.take() else { return Ok(false) };
        pending.images.deletions = Some(self.purges.deletions());
        self.log.store.finish_checkpoint(pending.images)?;
        if pending.purged.is_some() {
            self.purges.note_checkpoint();
        }
        for (no, lsn) in pending.positions {
            self.shards.get(no).checkpointed = lsn;
        }
        self.checkpointed_streams.store(self.shards.stream_count(), Ordering::Relaxed);
        self.checkpointed_bytes.store(self.log.store.checkpoint_bytes(), Ordering::Relaxed);
        self.is_requested.store(false, Ordering::Release);
        self.reclaim()?;
        Ok(true)
    }

    /// Deletes unused log files below the checkpoint. Returns their number.
    fn reclaim(&self) -> Result<usize, Error> {
        self.log.store.reclaim(&|stream, _start, end| {
            let shard = self.shards.get(stream.shard());
            // The state may include a delete or retention that a crash would undo, so files are
            // only deleted after durable decisions. The files of a stream are deleted oldest first,
            // since each is found through the next one. A fork may need old data when newer data is
            // unused.
            shard.applied > self.log.store.durable()
                || shard.state.stream(stream).is_some_and(|live| live.needs(Offset::ZERO, end))
        })
    }
}

#[cfg(test)]
mod tests;
