//! Purges erase deleted data from all files, objects and caches. One purge covers all deletions
//! before its start, and goes through the [phases](PurgePhase) in steps of the maintenance thread.
//! The manifest has the time of its oldest deletion until it ends, and its [`progress`]. A restart
//! repeats all phases, but only for the segments that are left.

mod progress;
mod schedule;
mod status;

use std::collections::VecDeque;
use std::sync::Arc;

use headwater_core::ids::{Lsn, NodeTime};
use headwater_format::segment::SegmentNo;
use headwater_replication::StorePurge;
use headwater_storage::{Deletions, Error, LogFileEnd, RewriteProgress, StoredPurge, Use};
use parking_lot::Mutex;

use self::progress::Progress;
pub use self::status::{PurgePhase, PurgeStatus};
use super::clock::NodeClock;
use super::deletions::{OldestDeletion, earlier};
use super::shards::Shards;
use super::{BlobUses, Log, Remote, Writer};

/// The most purges that wait for an object store. A further one joins the newest of them.
const IN_STORE_MAX: usize = 16;

/// The deletions that are not erased, and the purges for them.
pub struct Purges {
    shards: Arc<Shards>,
    clock: Arc<NodeClock>,
    log: Arc<Log>,
    writer: Arc<Writer>,
    blob_uses: Arc<BlobUses>,
    remote: Option<Remote>,
    waiting: Arc<OldestDeletion>,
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
    /// Whether the manifest has deletions that are erased, or lacks progress.
    is_unsaved: bool,
    /// How many purges this process has completed in the data directory.
    completed: u64,
    /// When the last purge has ended in the data directory.
    ended_at: Option<NodeTime>,
}

#[derive(Clone, Copy)]
struct Running {
    /// The time of its oldest deletion.
    oldest: NodeTime,
    /// The last group with a deletion that it covers.
    through: Lsn,
    step: Step,
    /// The segments that it had left when it last saved its progress, and the time of that.
    saved: Option<([SegmentNo; 2], NodeTime)>,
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

impl Purges {
    /// Continues with the purges of the manifest. `waiting` has the deletions after its checkpoint.
    pub(super) fn new(
        shards: Arc<Shards>,
        clock: Arc<NodeClock>,
        log: Arc<Log>,
        writer: Arc<Writer>,
        blob_uses: Arc<BlobUses>,
        remote: Option<Remote>,
        waiting: Arc<OldestDeletion>,
    ) -> Self {
        let since = clock.now().node;
        let inherit = |StoredPurge { oldest, epoch }| InStore {
            oldest,
            since,
            objects: StorePurge::inherited(epoch),
        };
        let stored = log.store.deletions();
        let running = resume(&stored, &waiting, log.store.enqueued(), since);
        let in_store = stored.in_store.into_iter().filter(|it| Progress::decode(*it).is_none());
        let in_store = in_store.map(inherit).collect();
        let inner = Mutex::new(Inner { running, in_store, ..Inner::default() });
        Self { shards, clock, log, writer, blob_uses, remote, waiting, inner }
    }

    /// What the manifest needs for a restart.
    pub(super) fn deletions(&self) -> Deletions {
        let inner = self.inner.lock();
        let stored = |it: &InStore| StoredPurge { oldest: it.oldest, epoch: it.objects.epoch };
        let running = inner.running.filter(|it| !matches!(it.step, Step::Save { .. }));
        let progress = running.and_then(|it| it.saved).and_then(|(segments, _)| {
            // Read first, so that a deletion which is not noted yet is acknowledged after it.
            let now = self.clock.now().node;
            Progress { deleted_before: self.waiting.get().unwrap_or(now), segments }.encode()
        });
        Deletions {
            oldest: earlier(self.waiting.get(), running.map(|it| it.oldest)),
            in_store: inner.in_store.iter().map(stored).chain(progress).collect(),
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

    fn set_step(&self, step: Step) {
        self.inner.lock().running.iter_mut().for_each(|running| running.step = step);
    }

    /// Lets a purge of all deletions so far begin now, or after the running one. Returns a time
    /// that [`PurgeStatus::oldest_deletion`] is later than when it has ended.
    pub fn request(&self) -> NodeTime {
        let (mut inner, now) = (self.inner.lock(), self.clock.now().node);
        self.waiting.note(now);
        (inner.is_requested, inner.failed) = (true, None);
        now
    }

    /// Does one step of a purge. Returns false if none is due, or if it has to wait.
    /// `forget_names` drops the caches outside the shards that may have names of deleted streams.
    pub(super) fn step(&self, now: NodeTime, forget_names: impl FnOnce()) -> Result<bool, Error> {
        self.check_store();
        if self.inner.lock().is_unsaved {
            self.log.store.save_deletions(self.deletions())?;
            self.inner.lock().is_unsaved = false;
            return Ok(true);
        }
        let running = self.inner.lock().running;
        let Some(running) = running else { return Ok(self.begin_if_due(now)) };
        let next = match running.step {
            Step::EndLogFile => return Ok(self.end_log_file(running.through)),
            Step::Checkpoint => return Ok(false),
            Step::BeginRewrite => {
                self.forget_deleted_names(running.through);
                forget_names();
                self.log.store.begin_rewrite_of(running.saved.map(|(segments, _)| segments));
                self.rewrite_step(0, now)
            }
            Step::Rewrite(_) if self.note_progress(running, now) => return Ok(true),
            Step::Rewrite([bytes, _]) => self.rewrite_step(bytes, now),
            Step::Remove { mark, blobs, until } => {
                let has_blobs = self.blob_uses.removed() < blobs;
                let failed = if has_blobs {
                    None
                } else {
                    self.log.store.remove_replaced(mark, now < until)?
                };
                return Ok(failed.map(|failed| self.end_purge(running, failed, now)).is_some());
            }
            Step::Save { is_complete } => {
                let mut inner = self.inner.lock();
                inner.completed += u64::from(is_complete);
                inner.running = None;
                return Ok(true);
            }
        };
        self.set_step(next);
        Ok(next != running.step)
    }

    fn begin_if_due(&self, now: NodeTime) -> bool {
        if !self.is_due(now) {
            return false;
        }
        let mut inner = self.inner.lock();
        let oldest = self.waiting.take();
        // Read after the swap, so that it includes each deletion that was noted.
        let through = self.log.store.enqueued();
        inner.running = Some(Running { oldest, through, step: Step::EndLogFile, saved: None });
        inner.is_requested = false;
        true
    }

    fn end_log_file(&self, through: Lsn) -> bool {
        let end = self.writer.end_log_file(through, Use::Essential);
        if end == LogFileEnd::Done {
            self.set_step(Step::Checkpoint);
        }
        end != LogFileEnd::Waiting
    }

    /// Drops the names of the streams that were deleted up to `through` from the shards.
    fn forget_deleted_names(&self, through: Lsn) {
        self.shards.all().iter().for_each(|shard| shard.lock().tombstones.forget_through(through));
        if self.announces_deleted_stream() {
            self.waiting.note(self.clock.now().node);
        }
    }

    /// Whether a wake names a stream that is gone. The next purge erases that name, if the wake has
    /// ended by then.
    fn announces_deleted_stream(&self) -> bool {
        self.shards.all().iter().any(|shard| {
            let announced: Vec<_> = shard.lock().state.announced_streams().collect();
            announced.into_iter().any(|id| self.shards.get(id.shard()).state.stream(id).is_none())
        })
    }

    /// Returns whether the next step saves new progress.
    fn note_progress(&self, running: Running, now: NodeTime) -> bool {
        let Some(left) = self.log.store.segments_to_purge() else { return false };
        let interval = self.schedule().save_interval_ms();
        let is_due =
            running.saved.is_none_or(|(saved, at)| saved != left && at.plus(interval) <= now);
        if is_due {
            let mut inner = self.inner.lock();
            inner.running = Some(Running { saved: Some((left, now)), ..running });
            inner.is_unsaved = true;
        }
        is_due
    }

    fn rewrite_step(&self, bytes: u64, now: NodeTime) -> Step {
        match self.log.store.rewrite_progress() {
            RewriteProgress::Left(left) => Step::Rewrite([bytes.max(left), left]),
            RewriteProgress::Done(mark) => {
                let blobs = self.blob_uses.queued();
                Step::Remove { mark, blobs, until: now.plus(self.schedule().readers_ms()) }
            }
        }
    }

    /// Ends a purge in the data directory. After `failed` files, its deletions still count.
    fn end_purge(&self, running: Running, failed: Vec<String>, now: NodeTime) {
        let (oldest, step) = (running.oldest, Step::Save { is_complete: failed.is_empty() });
        let objects = self.remote.as_ref().map(Remote::begin_purge);
        let mut inner = self.inner.lock();
        if !failed.is_empty() {
            tracing::error!(?failed, "a purge could not read or remove these files");
            self.waiting.note(oldest);
        }
        if let Some(objects) = objects {
            let is_full = inner.in_store.len() >= IN_STORE_MAX;
            let joined = inner.in_store.pop_back_if(|_| is_full);
            let oldest = joined.map_or(oldest, |newest| newest.oldest.min(oldest));
            inner.in_store.push_back(InStore { oldest, since: now, objects });
        }
        inner.ended_at = Some(now);
        inner.failed = (!failed.is_empty() && !inner.is_requested).then_some((failed, now));
        (inner.running, inner.is_unsaved) = (Some(Running { step, ..running }), true);
        drop(inner);
        self.check_store();
    }

    /// Ends the purges whose objects the store has deleted. A restored directory has no such store.
    fn check_store(&self) {
        let mut inner = self.inner.lock();
        let before = inner.in_store.len();
        let remote = self.remote.as_ref();
        inner.in_store.retain_mut(|it| remote.is_some_and(|to| !to.has_erased(&mut it.objects)));
        inner.is_unsaved |= inner.in_store.len() < before;
    }
}

/// The purge that an earlier run has left unfinished. The `stored` deletions that it does not cover
/// go into `waiting`.
fn resume(
    stored: &Deletions,
    waiting: &OldestDeletion,
    through: Lsn,
    now: NodeTime,
) -> Option<Running> {
    let oldest = stored.oldest?;
    let progress = stored.in_store.iter().copied().find_map(Progress::decode);
    // A stored entry can be left from a purge that has ended.
    let progress = progress.filter(|it| oldest < it.deleted_before);
    // More may have been deleted since, so the time of the progress counts as that of a deletion.
    waiting.note(progress.map_or(oldest, |it| it.deleted_before.min(now)));
    Some(Running {
        oldest,
        through,
        step: Step::EndLogFile,
        saved: Some((progress?.segments, now)),
    })
}

#[cfg(test)]
mod tests {
    use headwater_core::command::Command;
    use headwater_storage::MemDisk;

    use super::*;
    use crate::clock::SystemClock;
    use crate::test_node::Node;
    use crate::{Dependencies, Engine, Options};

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
        engine.purges.request();
        let has_ended = (0..1_000).any(|_| {
            engine.commit_frame().unwrap();
            engine.maintain().unwrap();
            engine.purges.status().oldest_deletion.is_none()
        });
        assert!(has_ended);
        assert_eq!(engine.purges.status().completed, 1);
        assert_eq!(open(Arc::new(disk.copy())).purges.status().oldest_deletion, None);
    }

    const CHATS: usize = 200;
    const CHAT_BYTES: usize = 10_000;
    /// How long a rewrite of all chats takes at the rate.
    const REWRITE_SECONDS: usize = 20;

    /// A node with about ten chats in each segment, which begins to purge every fourth chat.
    fn purging_chats() -> (Node, NodeTime) {
        let options = Options {
            log_file_bytes: 4 << 20,
            segment_bytes: 10 * CHAT_BYTES as u64,
            long_run_bytes: 1,
            compact_step_bytes: CHAT_BYTES as u64,
            purge_rate: (CHATS * CHAT_BYTES / REWRITE_SECONDS) as u64,
            disk_reserve: Some(0),
            ..Options::default()
        };
        let node = Node::open(MemDisk::new(), options);
        node.append(1..=CHATS, CHAT_BYTES).unwrap();
        node.purge();
        (1..=CHATS).step_by(4).for_each(|no| node.delete(no));
        let requested_at = node.engine.purges.request();
        node.step();
        (node, requested_at)
    }

    /// How many chats the files have, deleted or not.
    fn stored_chats(node: &Node) -> usize {
        let files = node.disk.contents();
        let runs = files.iter().flat_map(|(_, bytes)| bytes.split(|byte| *byte != 7));
        runs.map(|run| run.len() / CHAT_BYTES).sum()
    }

    fn has_erased(node: &Node, time: NodeTime) -> bool {
        node.engine.purges.status().oldest_deletion.is_none_or(|oldest| oldest > time)
    }

    #[test]
    fn a_purge_of_short_streams_keeps_to_its_rate() {
        let (node, requested_at) = purging_chats();
        node.run(REWRITE_SECONDS / 2);
        assert!(!has_erased(&node, requested_at));
        node.run(2 * REWRITE_SECONDS);
        assert!(has_erased(&node, requested_at));
    }

    #[test]
    fn a_purge_ends_despite_frequent_restarts_and_claims_no_later_deletion() {
        let (mut node, requested_at) = purging_chats();
        let mut later = Vec::new();
        for no in (2..=CHATS).step_by(4) {
            node.run(REWRITE_SECONDS / 4);
            if has_erased(&node, requested_at) {
                break;
            }
            later.push(node.engine.now().node);
            node.delete(no);
            node = node.restart();
        }
        assert!(later.len() > 1 && has_erased(&node, requested_at), "{} restarts", later.len());
        assert!(stored_chats(&node) <= CHATS * 3 / 4);
        assert!(!has_erased(&node, later[0]));
        node.purge();
        assert_eq!(stored_chats(&node), CHATS * 3 / 4 - later.len());
    }

    #[test]
    fn progress_that_an_older_program_has_kept_covers_none_of_its_deletions() {
        for has_ended_the_purge in [false, true] {
            let (node, _) = purging_chats();
            node.run(1);
            let mut kept = node.engine.store().deletions();
            assert!(Progress::decode(kept.in_store[0]).is_some());
            node.purge();
            let deleted_at = node.engine.now().node;
            node.delete(2);
            node.engine.checkpoints.request();
            node.run(1);
            if has_ended_the_purge {
                kept.oldest = Some(deleted_at);
            }
            node.engine.store().save_deletions(kept).unwrap();

            let node = node.restart();
            node.run(REWRITE_SECONDS);
            assert_eq!(node.engine.purges.status().completed, u64::from(!has_ended_the_purge));
            assert!(!has_erased(&node, deleted_at));
        }
    }
}
