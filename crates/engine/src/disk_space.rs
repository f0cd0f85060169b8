//! Lets storage look for deleted data after a start and under disk pressure.

use headwater_core::ids::NodeTime;
use headwater_storage::{Error, LogSelection, Task, Use};
use parking_lot::Mutex;

use super::{Checkpoints, Log};

/// The pause between two steps.
const REST_MS: u64 = 500;

/// After a start on an object store, the first step waits this long. The cache is empty, and the
/// downloads for clients come first.
const REMOTE_DELAY_MS: u64 = 5_000;

/// When the search for deleted data goes on.
pub(super) struct DiskSpace(Mutex<Inner>);

struct Inner {
    next_step: NodeTime,
    /// Whether storage has yet to learn of deletions before the start.
    has_earlier_deletions: bool,
}

impl DiskSpace {
    /// `has_earlier_deletions` is false if a purge has erased all of them.
    pub(super) fn new(now: NodeTime, log: &Log, has_earlier_deletions: bool) -> Self {
        let next_step = now.plus(if log.store.is_remote() { REMOTE_DELAY_MS } else { 0 });
        Self(Mutex::new(Inner { next_step, has_earlier_deletions }))
    }

    /// Does one step. Returns false if none is due. A checkpoint that fails does not pause the
    /// search, since the rewrite of a segment needs none and makes room for it.
    ///
    /// # Errors
    /// If the log has stopped.
    pub(super) fn step(
        &self,
        now: NodeTime,
        log: &Log,
        checkpoints: &Checkpoints,
    ) -> Result<bool, Error> {
        let mut inner = self.0.lock();
        if now < inner.next_step {
            return Ok(false);
        }
        inner.next_step = now.plus(REST_MS);
        if std::mem::take(&mut inner.has_earlier_deletions) {
            log.store.note_earlier_deletions();
        }
        let mut wasteful_log = None;
        log.store.attempt(Task::Compaction, || {
            wasteful_log = log.store.check_disk_pressure()?;
            Ok(false)
        })?;
        let Some(last) = wasteful_log else { return Ok(false) };
        log.store.attempt(Task::Checkpoint, || {
            Ok(checkpoints.select_logs(last, Use::Essential)? != LogSelection::Selected)
        })
    }
}

#[cfg(test)]
mod tests {
    use headwater_storage::{Disk as _, MemDisk, Options};

    use crate::test_node::Node;

    const KIB: usize = 1 << 10;
    const MIB: u64 = 1 << 20;
    const STREAM_BYTES: usize = 32 * KIB;

    /// Segments would be larger than the reserve.
    fn options() -> Options {
        let disk_reserve = Some(3 * MIB);
        Options { log_file_bytes: MIB, compact_bytes: 8 * MIB, disk_reserve, ..Options::default() }
    }

    /// Writes streams until the disk refuses them, with `between` after every 200. Returns their
    /// number.
    fn fill(node: &Node, between: impl Fn(&Node)) -> usize {
        let is_refused = |no: &usize| {
            if no % 200 == 199 {
                between(node);
            }
            node.run(1);
            node.append(*no..=*no, STREAM_BYTES).is_err()
        };
        (0..10_000).find(is_refused).unwrap()
    }

    fn segment_bytes(node: &Node) -> u64 {
        let len = |name| node.disk.open(&format!("segment/{name}")).unwrap().len().unwrap();
        node.files("segment").into_iter().map(len).sum()
    }

    #[test]
    fn on_a_full_disk_a_few_deletions_in_all_files_make_room() {
        for (between, restarts) in
            [(Node::purge as fn(&Node), false), (Node::purge, true), (|_| {}, false)]
        {
            let mut node = Node::open(MemDisk::with_capacity(20 * MIB), options());
            let streams = fill(&node, between);
            (0..streams).step_by(14).for_each(|no| node.delete(no));
            if restarts {
                node = node.restart();
            }
            node.run(10);
            let stored = (streams..).take_while(|no| node.append(*no..=*no, STREAM_BYTES).is_ok());
            let stored = stored.count();
            assert!(stored > streams / 28, "{stored} after a 14th of {streams}");
            assert!((1..streams).step_by(14).all(|no| node.read(no).messages == 1));
        }
    }

    #[test]
    fn a_reserve_below_the_default_of_its_disk_has_room_to_rewrite_a_segment() {
        let node = Node::open(MemDisk::with_capacity(4 << 30), options());
        node.append(0..=299, STREAM_BYTES).unwrap();
        node.purge();
        node.leave_free(3 * MIB);
        (0..300).step_by(14).for_each(|no| node.delete(no));
        node.purge();
        assert!(segment_bytes(&node) < 285 * STREAM_BYTES as u64);
    }

    #[test]
    fn on_a_full_disk_the_deleted_data_of_the_open_log_file_makes_room() {
        let options = Options { log_file_bytes: 4 * MIB, ..options() };
        let node = Node::open(MemDisk::with_capacity(200 * MIB), options);
        node.leave_free(3 * MIB);
        let streams = fill(&node, |_| {});
        assert_eq!(node.files("log").len(), 1);
        (1..streams).step_by(2).for_each(|no| node.delete(no));
        node.run(10);
        node.append(streams..=streams, 30 * STREAM_BYTES).unwrap();
        assert_eq!(node.read(0).messages, 1);
    }

    #[test]
    fn on_a_full_disk_segments_are_rewritten_although_no_checkpoint_fits() {
        let options = Options { segment_bytes: 64 << 10, ..options() };
        let node = Node::open(MemDisk::with_capacity(100 * MIB), options);
        node.append(0..=39, STREAM_BYTES).unwrap();
        node.purge();
        for first in (1_000..9_000).step_by(200) {
            node.append(first..=first + 199, 1).unwrap();
        }
        node.leave_free(128 << 10);
        (0..40).step_by(2).for_each(|no| node.delete(no));
        for _ in 0..5 {
            // Each refusal asks for a checkpoint.
            assert!(node.append(1..=1, 3 << 20).unwrap_err().is_full());
            node.run(1);
        }
        let bytes = segment_bytes(&node);
        assert!(bytes < 25 * STREAM_BYTES as u64, "{bytes}");
        assert!((1..40).step_by(2).all(|no| node.read(no).messages == 1));
    }

    #[test]
    fn a_full_disk_without_deletions_comes_to_rest() {
        let node = Node::open(MemDisk::with_capacity(20 * MIB), options());
        fill(&node, |_| {});
        node.delete(0);
        node.run(30);
        let files = || ["log", "segment", "checkpoint"].map(|dir| node.files(dir));
        let before = files();
        node.run(300);
        assert_eq!(files(), before);
    }

    #[test]
    fn a_purge_ends_on_a_full_disk_and_gives_none_of_the_reserve_to_new_data() {
        let node = Node::open(MemDisk::with_capacity(20 * MIB), options());
        let streams = fill(&node, Node::purge);
        node.leave_free(2 * MIB);
        for no in [0, streams - 1] {
            node.delete(no);
            node.purge();
            assert!(node.append(streams..=streams, 1).unwrap_err().is_full());
        }
        node.leave_free(10 * MIB);
        node.append(streams..=streams, 1).unwrap();
    }

    #[test]
    fn with_default_settings_a_purge_ends_on_a_small_disk_that_one_burst_has_filled() {
        let node = Node::open(MemDisk::with_capacity(80 * MIB), Options::default());
        let streams = (0..10_000).find(|no| node.append(*no..=*no, STREAM_BYTES).is_err()).unwrap();
        node.delete(streams / 2);
        node.purge();
        assert_eq!(node.read(0).messages, 1);
    }

    #[test]
    fn deleted_data_is_freed_whichever_step_of_a_survey_or_compaction_it_interrupts() {
        let options = Options { log_file_bytes: 128 << 10, disk_reserve: Some(0), ..options() };
        for steps in 0..30 {
            let node = Node::open(MemDisk::with_capacity(1 << 30), options.clone());
            (0..40).for_each(|no| node.append(no..=no, STREAM_BYTES).unwrap());
            // After the start, this deletion causes a survey, and the log files are compacted.
            node.delete(0);
            let node = node.restart();
            (0..steps).for_each(|_| node.step());
            (1..40).filter(|no| no % 4 != 0).for_each(|no| node.delete(no));
            node.run(3);
            let bytes = segment_bytes(&node);
            let kept = 9 * STREAM_BYTES as u64..11 * STREAM_BYTES as u64;
            assert!(kept.contains(&bytes), "{bytes} bytes after {steps} steps");
        }
    }

    #[test]
    fn an_idle_server_frees_less_than_a_log_file_even_if_it_was_deleted_before_the_start() {
        for restarts in [false, true] {
            let options = Options { disk_reserve: Some(0), ..Options::default() };
            let mut node = Node::open(MemDisk::with_capacity(1 << 30), options);
            node.append(0..=99, STREAM_BYTES).unwrap();
            node.purge();
            (0..50).for_each(|no| node.delete(no));
            if restarts {
                node = node.restart();
            }
            node.run(15);
            let bytes = segment_bytes(&node);
            assert!(bytes < 55 * STREAM_BYTES as u64, "{bytes}");
            assert_eq!(node.read(99).messages, 1);
        }
    }
}
