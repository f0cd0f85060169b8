//! Background work in bounded steps: expiry, retention rules, soft-deleted streams, unused snapshot
//! bodies, checkpoints, unused log files, compaction, and purges.

use headwater_storage::{Error, Task};

use super::Engine;

/// A recovery reads this many bytes of images and log in a time that nobody notices.
const QUICK_RECOVERY_BYTES: u64 = 8 << 20;

/// Before a stop, a checkpoint is worthwhile if the log after the last one is longer than the new
/// one divided by this number. Replay takes more time for each byte than an image does.
const WORTHWHILE_BACKLOG_DIVISOR: u64 = 4;

impl Engine {
    /// Does one step of background work. Returns false if there was nothing to do.
    pub fn maintain(&self) -> Result<bool, Error> {
        let now = self.now();
        self.log.store.age(now.node);
        self.forget_orders(now.node);
        self.distribute_changes();
        // This does not count as work, so that a rest follows each part.
        self.usage.free_discarded_producers();
        let mut busy = self.log.store.maintain()?;
        busy |= self.expiry.note_expired();
        busy |= self.expiry.settle_lifetimes();
        busy |= self.rules.apply();
        busy |= self.expiry.remove_one();
        busy |= self.writer.log_reads(now.node);
        busy |= self.writer.continue_to_free_memory();
        self.writer.record_clock_step();
        busy |= self.blob_uses.remove_unused(self.log.store.blobs());
        let Self { log, checkpoints, .. } = self;
        busy |= log.store.attempt(Task::Checkpoint, || {
            Ok(checkpoints.step()? || self.early_compaction.step(now.node, log, checkpoints)?)
        })?;
        busy |= self.maintain_split()?;
        busy |= self.disk_space.step(now.node, log, checkpoints)?;
        busy |= self.compact()?;
        let forget_names = || {
            self.distribute_changes();
            self.feeds.drop_journals();
            self.orders.lock().clear();
            self.subscriptions.forget_errors(|_| true);
        };
        busy |= self.log.store.attempt(Task::Purge, || self.purges.step(now.node, forget_names))?;
        let need = |stream, start, end| self.shards.needed(stream, start..end);
        Ok(busy || self.log.store.read_urgent_table(&need)?)
    }

    /// Does one step of compaction.
    pub fn compact(&self) -> Result<bool, Error> {
        self.log.store.compact(&|stream, start, end| self.shards.needed(stream, start..end))
    }

    /// Whether writers would notice the recovery of a successor that has prepared nothing.
    pub fn is_slow_to_recover(&self) -> bool {
        self.log.store.replay_backlog() + self.checkpoints.estimated_bytes() > QUICK_RECOVERY_BYTES
    }

    /// Lets maintenance write a checkpoint while this node still serves, if that shortens the
    /// recovery of such a successor. [`crate::Checkpoints::is_requested`] shows its end.
    /// Returns whether it does.
    pub fn request_checkpoint_for_successor(&self) -> bool {
        let backlog_min = self.checkpoints.estimated_bytes() / WORTHWHILE_BACKLOG_DIVISOR;
        let is_worthwhile = self.log.store.replay_backlog() > backlog_min.max(QUICK_RECOVERY_BYTES);
        if is_worthwhile {
            self.checkpoints.request();
        }
        is_worthwhile
    }

    /// Writes a checkpoint at a clean stop, if a successor reads it faster than the log. Writers
    /// wait meanwhile, so it must be small.
    pub fn checkpoint_for_successor(&self) -> Result<(), Error> {
        while self.commit()? {}
        let bytes = self.checkpoints.estimated_bytes();
        if bytes <= QUICK_RECOVERY_BYTES && self.log.store.replay_backlog() > 2 * bytes {
            self.log.store.attempt(Task::Checkpoint, || {
                self.checkpoints.begin()?;
                self.checkpoints.finish()
            })?;
        }
        Ok(())
    }
}
