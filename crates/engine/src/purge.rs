//! Purges erase deleted data from all files, objects and caches. One purge covers all deletions
//! before its start, and goes through the [phases](PurgePhase) in steps of the maintenance thread.
//! A restart begins it again, since the manifest has the time of its oldest deletion until it ends.

mod forks;
mod schedule;
mod status;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};

use headwater_core::command::Command;
use headwater_core::ids::{Lsn, NodeTime};
use headwater_remote::StorePurge;
use headwater_storage::{Deletions, Error, LogFileEnd, RewriteProgress, StoredPurge};
use parking_lot::Mutex;

pub use self::forks::{ForkHold, ForkHolds};
pub use self::status::{PurgePhase, PurgeStatus};
use super::Engine;

/// The most purges that wait for an object store. A further one joins the newest of them.
const IN_STORE_MAX: usize = 16;

/// The deletions that are not erased, and the purges for them.
pub(super) struct Purges {
    /// The node time of the oldest deletion that no purge has begun with, or the maximum.
    waiting: AtomicU64,
    /// Never held during a disk operation.
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    running: Option<Running>,
    in_store: VecDeque<InStore>,
    /// Whether the next purge should begin now.
    is_requested: bool,
    /// The files that the last purge could not read or remove, and when it has ended.
    failed: Option<(Vec<String>, NodeTime)>,
    /// Whether the manifest has deletions that are erased.
    is_unsaved: bool,
    /// How many purges this process has completed in the data directory.
    completed: u64,
}

#[derive(Clone, Copy)]
struct Running {
    /// The time of its oldest deletion.
    oldest: NodeTime,
    /// The last group with a deletion that it covers.
    through: Lsn,
    step: Step,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    EndLogFile,
    Checkpoint,
    BeginRewrite,
    /// With the bytes of all its files, and of those that are left.
    Rewrite([u64; 2]),
    /// The replaced files, and the blobs that were queued before. Readers may finish `until` then.
    Remove {
        mark: u64,
        blobs: u64,
        until: NodeTime,
    },
    /// The manifest records the end before the status shows it, so that a restart cannot undo it.
    Save {
        is_complete: bool,
    },
}

/// A purge that waits for the object store.
#[derive(Clone, Copy)]
struct InStore {
    oldest: NodeTime,
    /// When it has ended in the data directory, or when this process started.
    since: NodeTime,
    objects: StorePurge,
}

/// The earlier of two times that may be missing.
pub(super) fn earlier(one: Option<NodeTime>, other: Option<NodeTime>) -> Option<NodeTime> {
    one.into_iter().chain(other).min()
}

impl Purges {
    /// Continues with the deletions of the manifest, and the oldest one that was `replayed`.
    pub(super) fn new(saved: Deletions, replayed: Option<NodeTime>, now: NodeTime) -> Self {
        let inherit = |StoredPurge { oldest, epoch }| InStore {
            oldest,
            since: now,
            objects: StorePurge::inherited(epoch),
        };
        let in_store = saved.in_store.into_iter().map(inherit).collect();
        let waiting = earlier(saved.oldest, replayed).map_or(u64::MAX, |time| time.0);
        Self { waiting: waiting.into(), inner: Mutex::new(Inner { in_store, ..Inner::default() }) }
    }

    /// Records a deletion. Its group must be queued, and its shard still locked.
    pub(super) fn note_deletion(&self, at: NodeTime) {
        self.waiting.fetch_min(at.0, Ordering::AcqRel);
    }

    /// What the manifest needs for a restart.
    pub(super) fn deletions(&self) -> Deletions {
        let inner = self.inner.lock();
        let stored = |it: &InStore| StoredPurge { oldest: it.oldest, epoch: it.objects.epoch };
        let running = inner.running.filter(|it| !matches!(it.step, Step::Save { .. }));
        Deletions {
            oldest: earlier(self.oldest_waiting(), running.map(|it| it.oldest)),
            in_store: inner.in_store.iter().map(stored).collect(),
        }
    }

    /// Whether a purge waits for a checkpoint of all shards that begins from now on.
    pub(super) fn needs_checkpoint(&self) -> bool {
        self.inner.lock().running.is_some_and(|running| running.step == Step::Checkpoint)
    }

    /// Records that this checkpoint is complete.
    pub(super) fn note_checkpoint(&self) {
        self.set_step(Step::BeginRewrite);
    }

    fn oldest_waiting(&self) -> Option<NodeTime> {
        Some(NodeTime(self.waiting.load(Ordering::Acquire))).filter(|time| time.0 < u64::MAX)
    }

    fn set_step(&self, step: Step) {
        self.inner.lock().running.iter_mut().for_each(|running| running.step = step);
    }
}

impl Engine {
    /// Lets a purge of all deletions so far begin now, or after the running one. Returns a time
    /// that [`PurgeStatus::oldest_deletion`] is later than when it has ended.
    pub fn request_purge(&self) -> NodeTime {
        let (mut inner, now) = (self.purges.inner.lock(), self.now().node);
        self.purges.note_deletion(now);
        (inner.is_requested, inner.failed) = (true, None);
        now
    }

    /// Does one step of a purge. Returns false if none is due, or if it has to wait.
    pub(super) fn purge_a_step(&self, now: NodeTime) -> Result<bool, Error> {
        self.check_store();
        if self.purges.inner.lock().is_unsaved {
            self.store.save_deletions(self.purges.deletions())?;
            self.purges.inner.lock().is_unsaved = false;
            return Ok(true);
        }
        let running = self.purges.inner.lock().running;
        let Some(running) = running else { return Ok(self.begin_purge_if_due(now)) };
        let next = match running.step {
            Step::EndLogFile => return Ok(self.end_log_file(running.through)),
            Step::Checkpoint => return Ok(false),
            Step::BeginRewrite => {
                self.forget_deleted_names(running.through);
                self.store.begin_rewrite();
                self.rewrite_step(0, now)
            }
            Step::Rewrite([bytes, _]) => self.rewrite_step(bytes, now),
            Step::Remove { mark, blobs, until } => {
                let has_blobs = self.backlog.lock().removed_blobs < blobs;
                let failed =
                    if has_blobs { None } else { self.store.remove_replaced(mark, now < until)? };
                return Ok(failed.map(|failed| self.end_purge(running, failed, now)).is_some());
            }
            Step::Save { is_complete } => {
                let mut inner = self.purges.inner.lock();
                inner.completed += u64::from(is_complete);
                inner.running = None;
                return Ok(true);
            }
        };
        self.purges.set_step(next);
        Ok(next != running.step)
    }

    fn begin_purge_if_due(&self, now: NodeTime) -> bool {
        if !self.is_purge_due(now) {
            return false;
        }
        let mut inner = self.purges.inner.lock();
        let oldest = NodeTime(self.purges.waiting.swap(u64::MAX, Ordering::AcqRel));
        // Read after the swap, so that it includes each deletion that was noted.
        let through = self.store.enqueued();
        inner.running = Some(Running { oldest, through, step: Step::EndLogFile });
        inner.is_requested = false;
        true
    }

    fn end_log_file(&self, through: Lsn) -> bool {
        match self.store.end_log_file(through) {
            LogFileEnd::Done => self.purges.set_step(Step::Checkpoint),
            LogFileEnd::NeedsGroup if !self.lacks_room() => {
                drop(self.submit(&Command::NoOp).inspect_err(|fault| self.put_off(fault)));
            }
            LogFileEnd::NeedsGroup | LogFileEnd::Waiting => return false,
        }
        true
    }

    /// Drops the names of the streams that were deleted up to `through` from memory.
    fn forget_deleted_names(&self, through: Lsn) {
        self.shards.iter().for_each(|shard| shard.lock().tombstones.forget_through(through));
        self.current_feeds().drop_journals();
        self.orders.lock().clear();
        if self.announces_deleted_stream() {
            self.purges.note_deletion(self.now().node);
        }
    }

    /// Whether a wake names a stream that is gone. The next purge erases that name, if the wake has
    /// ended by then.
    fn announces_deleted_stream(&self) -> bool {
        self.shards.iter().any(|shard| {
            let announced: Vec<_> = shard.lock().state.announced_streams().collect();
            announced.into_iter().any(|id| self.shard(id.shard()).lock().state.stream(id).is_none())
        })
    }

    fn rewrite_step(&self, bytes: u64, now: NodeTime) -> Step {
        match self.store.rewrite_progress() {
            RewriteProgress::Left(left) => Step::Rewrite([bytes.max(left), left]),
            RewriteProgress::Done(mark) => {
                let backlog = self.backlog.lock();
                let blobs = backlog.removed_blobs + backlog.blobs.len() as u64;
                Step::Remove { mark, blobs, until: now.plus(self.schedule().readers_ms()) }
            }
        }
    }

    /// Ends a purge in the data directory. After `failed` files, its deletions still count.
    fn end_purge(&self, running: Running, failed: Vec<String>, now: NodeTime) {
        let (oldest, step) = (running.oldest, Step::Save { is_complete: failed.is_empty() });
        let objects = self.remote.as_ref().map(super::Remote::begin_purge);
        let mut inner = self.purges.inner.lock();
        if !failed.is_empty() {
            tracing::error!(?failed, "a purge could not read or remove these files");
            self.purges.note_deletion(oldest);
        }
        if let Some(objects) = objects {
            let is_full = inner.in_store.len() >= IN_STORE_MAX;
            let joined = inner.in_store.pop_back_if(|_| is_full);
            let oldest = joined.map_or(oldest, |newest| newest.oldest.min(oldest));
            inner.in_store.push_back(InStore { oldest, since: now, objects });
        }
        inner.failed = (!failed.is_empty() && !inner.is_requested).then_some((failed, now));
        (inner.running, inner.is_unsaved) = (Some(Running { step, ..running }), true);
        drop(inner);
        self.check_store();
    }

    /// Ends the purges whose objects the store has deleted. A restored directory has no such store.
    fn check_store(&self) {
        let mut inner = self.purges.inner.lock();
        let before = inner.in_store.len();
        let remote = self.remote.as_ref();
        inner.in_store.retain_mut(|it| remote.is_some_and(|to| !to.has_erased(&mut it.objects)));
        inner.is_unsaved |= inner.in_store.len() < before;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use headwater_storage::MemDisk;

    use super::*;
    use crate::clock::SystemClock;
    use crate::{Dependencies, Options};

    fn open(disk: Arc<MemDisk>) -> Arc<Engine> {
        let clock = Box::new(SystemClock::new());
        let options =
            Options { log_file_bytes: 1 << 20, disk_reserve: Some(0), ..Options::default() };
        Engine::open(Dependencies { disk, clock, log_id: 1, directory_id: 2 }, options).unwrap()
    }

    #[test]
    fn a_purge_that_the_status_shows_as_ended_is_not_pending_after_a_crash() {
        let disk = Arc::new(MemDisk::new());
        let engine = open(Arc::clone(&disk));
        engine.submit(&Command::NoOp).unwrap();
        engine.request_purge();
        let has_ended = (0..1_000).any(|_| {
            engine.commit_frame().unwrap();
            engine.maintain().unwrap();
            engine.purge_status().oldest_deletion.is_none()
        });
        assert!(has_ended);
        assert_eq!(engine.purge_status().completed, 1);
        assert_eq!(open(Arc::new(disk.copy())).purge_status().oldest_deletion, None);
    }
}
