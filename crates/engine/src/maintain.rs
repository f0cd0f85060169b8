//! Background work in bounded steps: expiry, retention rules, soft-deleted streams, unused snapshot
//! bodies, checkpoints, unused log files, compaction, and purges.

use std::ops::Range;
use std::sync::atomic::Ordering;

use headwater_core::command::Command;
use headwater_core::ids::{Lsn, Offset, StreamId};
use headwater_core::needed;
use headwater_storage::{Error, NeededData, Options, Task};

use super::{Engine, EngineError, PendingCheckpoint};

/// How long the expiry and removal of streams pause after a failure for lack of disk space, in
/// milliseconds.
const NO_ROOM_REST_MS: u64 = 1_000;

/// The approximate size of a stream in the image of its shard, in bytes.
const IMAGE_BYTES_A_STREAM: u64 = 128;

/// How many shards one step of a checkpoint writes.
const IMAGES_A_STEP: usize = 8;

/// The interval between attempts to free space on a full disk, in milliseconds.
const PRESSED_REST_MS: u64 = 500;

/// If there are more checkpoint files, a checkpoint writes all shards, so that the old files can be
/// deleted.
const CHECKPOINT_FILES_MAX: usize = 8;

impl Engine {
    /// Does one step of background work. Returns false if there was nothing to do.
    pub fn maintain(&self) -> Result<bool, Error> {
        let now = self.now();
        self.store.age(now.node);
        self.forget_orders(now.node);
        self.distribute_changes();
        let mut busy = self.store.maintain()?;
        busy |= self.note_expired();
        busy |= self.settle_lifetimes();
        busy |= self.apply_rules();
        busy |= self.remove_one();
        busy |= self.log_reads(now.node);
        self.record_clock_step();
        busy |= self.remove_blob();
        busy |= self.store.attempt(Task::Checkpoint, || self.checkpoint_if_due())?;
        busy |= self.compact()?;
        busy |= self.store.attempt(Task::Purge, || self.purge_a_step(now.node))?;
        Ok(busy)
    }

    /// Does one step of compaction.
    pub fn compact(&self) -> Result<bool, Error> {
        self.store.compact(&|stream, start, end| self.needed(stream, start..end))
    }

    /// What clients can still read of the `bytes` that `owner` has stored.
    pub(super) fn needed(&self, owner: StreamId, bytes: Range<Offset>) -> NeededData {
        let (start, mut search, mut older) =
            (bytes.start, needed::Search::new(owner, bytes), false);
        while let Some((id, range)) = search.next_stream() {
            if let Some(stream) = self.shard(id.shard()).lock().state.stream(id) {
                older |= id == owner && stream.needs(Offset::ZERO, start);
                search.visit(stream, range);
            }
        }
        NeededData { ranges: search.finish(), older }
    }

    /// Removes a soft-deleted stream without forks, and the deleted streams that only it needs.
    /// Returns false if there was none, or no disk space.
    fn remove_one(&self) -> bool {
        if self.lacks_room() {
            return false;
        }
        // Callers that need exact counts wait for the current step.
        let _step = self.expiry.sweep.lock();
        let Some(id) = self.backlog.lock().removals.pop_front() else { return false };
        let removed = self.submit(&Command::Remove(id));
        if let Err(fault) = &removed {
            self.put_off(fault);
            self.backlog.lock().removals.push_front(id);
        }
        removed.is_ok()
    }

    /// Does one step towards exact counts. Returns false when they are exact.
    pub fn settle_counts(&self) -> bool {
        // Both run, since each may create work for the other.
        let expired = self.note_expired();
        self.remove_one() || expired
    }

    /// Logs a clock step if wall clock and node time have diverged. Returns the log position of the
    /// newest step.
    pub(super) fn record_clock_step(&self) -> Lsn {
        let _in_order = self.clock.recording.lock();
        for step in self.clock.new_steps() {
            if self.lacks_room() {
                break;
            }
            match self.submit(&Command::StepClock(step)) {
                Ok(_in_the_background) => self.clock.recorded(step, self.store.enqueued()),
                Err(fault) => self.put_off(&fault),
            }
        }
        self.clock.recorded_at()
    }

    /// Whether background work is paused after a failure for lack of disk space.
    pub(super) fn lacks_room(&self) -> bool {
        self.now().node.0 < self.rests_until.load(Ordering::Acquire)
    }

    /// Pauses background work after a failed write.
    pub(super) fn put_off(&self, fault: &EngineError) {
        tracing::warn!(fault = fault.message(), "background work is paused after a failed write");
        let until = self.now().node.0.saturating_add(NO_ROOM_REST_MS);
        self.rests_until.store(until, Ordering::Release);
    }

    fn remove_blob(&self) -> bool {
        let Some(blob) = self.backlog.lock().blobs.pop_front() else { return false };
        self.store.blobs().discard(blob);
        self.backlog.lock().removed_blobs += 1;
        true
    }

    fn checkpoint_if_due(&self) -> Result<bool, Error> {
        if self.pending_checkpoint.lock().is_some() {
            return Ok(self.take_images()? || self.finish_checkpoint()?);
        }
        if self.purges.needs_checkpoint() {
            return self.start_checkpoint().map(|()| true);
        }
        let backlog = self.store.replay_backlog();
        // An early checkpoint is worthwhile if it frees more bytes than its images take, and if
        // more than that was written since the last one. With many streams the images are large.
        let gain = backlog.min(self.store.waste_above_checkpoint());
        let wanted = gain > 0 && gain > self.checkpoint_bytes();
        let under_pressure = self.has_disk_pressure();
        if under_pressure {
            // On a small disk, the newest files may be the only ones.
            self.store.forget_newest();
        }
        if !self.is_long_replay(backlog) && !wanted && !under_pressure {
            return Ok(false);
        }
        if backlog == 0 {
            return Ok(self.reclaim()? > 0);
        }
        self.start_checkpoint()?;
        Ok(true)
    }

    /// Whether a restart would replay too much.
    fn is_long_replay(&self, backlog: u64) -> bool {
        let Options { replay_bytes_max, is_replay_adaptive, .. } = *self.store.options();
        if backlog < replay_bytes_max && !self.store.has_many_log_files(0) {
            return false;
        }
        // Not earlier, since this takes the locks of all shards.
        let bytes = if is_replay_adaptive { self.checkpoint_bytes() } else { 0 };
        backlog >= bytes.max(replay_bytes_max) || self.store.has_many_log_files(bytes)
    }

    /// About how many bytes a checkpoint of all shards would have.
    fn checkpoint_bytes(&self) -> u64 {
        let before = self.checkpointed_streams.load(Ordering::Relaxed);
        let streams = self.contents().streams;
        let bytes_a_stream = self.store.checkpoint_bytes().div_ceil(before.max(1));
        let old = streams.min(before);
        old * bytes_a_stream.max(IMAGE_BYTES_A_STREAM) + (streams - old) * IMAGE_BYTES_A_STREAM
    }

    pub(super) fn note_checkpointed_streams(&self) {
        self.checkpointed_streams.store(self.contents().streams, Ordering::Relaxed);
    }

    /// Whether a write has failed recently because the disk was full. Deletes may have made files
    /// obsolete since, but only files below a checkpoint can be removed.
    fn has_disk_pressure(&self) -> bool {
        let now = self.now().node.0;
        let rested = now >= self.pressure_checked_until.load(Ordering::Acquire);
        let under_pressure = rested && self.disk_pressure.swap(false, Ordering::AcqRel);
        if under_pressure {
            self.pressure_checked_until.store(now + PRESSED_REST_MS, Ordering::Release);
        }
        under_pressure
    }

    /// Records that a write failed because the disk was full.
    pub(super) fn report_disk_pressure(&self) {
        self.disk_pressure.store(true, Ordering::Release);
    }

    /// Writes a checkpoint at a clean stop, if a successor reads it faster than the log.
    pub fn checkpoint_for_successor(&self) -> Result<(), Error> {
        while self.commit()? {}
        if self.store.replay_backlog() > 2 * self.checkpoint_bytes() {
            self.store.attempt(Task::Checkpoint, || {
                self.begin_checkpoint()?;
                self.finish_checkpoint()
            })?;
        }
        Ok(())
    }

    /// Starts a checkpoint if none is in progress, and takes all missing images.
    pub fn begin_checkpoint(&self) -> Result<(), Error> {
        if !self.in_checkpoint() {
            self.start_checkpoint()?;
        }
        while self.take_images()? {}
        Ok(())
    }

    fn start_checkpoint(&self) -> Result<(), Error> {
        let whole = self.store.checkpoint_files() > CHECKPOINT_FILES_MAX;
        let purged = self.purges.needs_checkpoint().then(|| self.store.durable());
        let images = self.store.begin_checkpoint()?;
        let (newest, positions) = (Lsn::ZERO, Vec::new());
        *self.pending_checkpoint.lock() =
            Some(PendingCheckpoint { images, shards: 0, whole, purged, newest, positions });
        Ok(())
    }

    /// Takes the images of some changed shards, and locks only one shard at a time. Returns false
    /// if none is left. An error cancels the checkpoint.
    fn take_images(&self) -> Result<bool, Error> {
        let mut slot = self.pending_checkpoint.lock();
        let Some(mut pending) = slot.take_if(|pending| pending.shards < self.shards.len()) else {
            return Ok(false);
        };
        for shard in self.shards.iter().skip(pending.shards).take(IMAGES_A_STEP) {
            let shard = shard.lock();
            let lsn = shard.applied.max(pending.purged.unwrap_or(Lsn::ZERO));
            let is_whole = pending.whole || pending.purged.is_some();
            if shard.applied > shard.checkpointed || (is_whole && lsn > Lsn::ZERO) {
                let image = shard.state.image();
                let no = shard.state.shard();
                drop(shard);
                pending.images.add(no, lsn, &image)?;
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
    pub fn finish_checkpoint(&self) -> Result<bool, Error> {
        let mut slot = self.pending_checkpoint.lock();
        let is_ready = |pending: &PendingCheckpoint| {
            pending.shards >= self.shards.len() && self.store.durable() >= pending.newest
        };
        if !slot.as_ref().is_some_and(is_ready) {
            return Ok(false);
        }
        let Some(mut pending) = slot.take() else { return Ok(false) };
        pending.images.deletions = Some(self.purges.deletions());
        self.store.finish_checkpoint(pending.images)?;
        if pending.purged.is_some() {
            self.purges.note_checkpoint();
        }
        for (no, lsn) in pending.positions {
            self.shard(no).lock().checkpointed = lsn;
        }
        self.note_checkpointed_streams();
        self.reclaim()?;
        Ok(true)
    }

    /// Deletes unused log files below the checkpoint. Returns their number.
    fn reclaim(&self) -> Result<usize, Error> {
        self.store.reclaim(&|stream, _start, end| {
            let shard = self.shard(stream.shard()).lock();
            // The state may include a delete or retention that a crash would undo, so files are
            // only deleted after durable decisions. The files of a stream are deleted oldest first,
            // since each is found through the next one. A fork may need old data when newer data is
            // unused.
            shard.applied > self.store.durable()
                || shard.state.stream(stream).is_some_and(|live| live.needs(Offset::ZERO, end))
        })
    }
}

#[cfg(test)]
mod tests;
