//! What is erased, what is not, and why. Nothing here waits for the disk or the store.

use std::time::Duration;

use headwater_core::ids::{BlobId, NodeTime};

use super::{Purges, Step};
use crate::deletions::earlier;

/// The state of erasure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PurgeStatus {
    /// The time of this status.
    pub now: NodeTime,
    /// The time of the oldest deletion that is not erased.
    pub oldest_deletion: Option<NodeTime>,
    /// The same, without the object store.
    pub oldest_in_files: Option<NodeTime>,
    /// The age at which a deletion should be erased, in milliseconds.
    pub deadline_ms: u64,
    /// The phase of the running purge, or else of those that wait for the store.
    pub phase: Option<PurgePhase>,
    /// Whether a further purge begins as soon as it can.
    pub is_requested: bool,
    /// About when the object store deletes the last objects that purges have replaced.
    pub in_store_until: Option<NodeTime>,
    /// The files that the last purge could not read or remove.
    pub failed_files: Vec<String>,
    /// How many purges this process has completed in the data directory.
    pub completed: u64,
}

/// What a purge does or waits for, in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PurgePhase {
    /// It ends the log file that has its deletions.
    Log,
    /// It writes a checkpoint of all shards.
    Checkpoint,
    /// It replaces log files and segments.
    Rewrite {
        /// The bytes of the files that are checked or replaced.
        done: u64,
        /// The bytes of all files.
        total: u64,
    },
    /// It removes the replaced files, when responses have read them.
    Remove,
    /// The object store keeps the replaced objects for restores to a point in time.
    Store,
}

impl PurgeStatus {
    /// The age of the oldest deletion that is not erased, in milliseconds. 0 if there is none.
    pub fn age_ms(&self) -> u64 {
        self.oldest_deletion.map_or(0, |oldest| self.now.0.saturating_sub(oldest.0))
    }
}

impl Purges {
    /// Whether a purge may have erased `blob`, to which a stream still referred `age` ago.
    pub fn may_have_erased(&self, blob: BlobId, age: Duration) -> bool {
        let Some(ended_at) = self.inner.lock().ended_at else { return false };
        let since_end = Duration::from_millis(self.clock.now().node.0.saturating_sub(ended_at.0));
        since_end <= age && !self.blob_uses.contains(blob)
    }

    /// The state of erasure.
    pub fn status(&self) -> PurgeStatus {
        let (schedule, inner) = (self.schedule(), self.inner.lock());
        let running = inner.running.map(|running| match running.step {
            Step::EndLogFile => PurgePhase::Log,
            Step::Checkpoint | Step::BeginRewrite => PurgePhase::Checkpoint,
            Step::Rewrite([total, left]) => PurgePhase::Rewrite { done: total - left, total },
            Step::Remove { .. } | Step::Save { .. } => PurgePhase::Remove,
        });
        let in_files = earlier(self.waiting.get(), inner.running.map(|it| it.oldest));
        let in_store = inner.in_store.iter().map(|it| it.oldest).min();
        let in_store_until = inner.in_store.back().map(|it| it.since.plus(schedule.store_keeps));
        PurgeStatus {
            now: self.clock.now().node,
            oldest_deletion: earlier(in_files, in_store),
            oldest_in_files: in_files,
            deadline_ms: schedule.deadline_ms(),
            phase: running.or(in_store_until.map(|_| PurgePhase::Store)),
            is_requested: inner.is_requested,
            in_store_until,
            failed_files: inner.failed.as_ref().map(|(files, _)| files.clone()).unwrap_or_default(),
            completed: inner.completed,
        }
    }
}
