//! What maintenance, compaction and purges share behind the lock of the manifest.

use std::collections::BTreeSet;

use headwater_core::ids::Lsn;
use headwater_format::log_file::FileNo;
use headwater_format::manifest::Manifest;
use headwater_format::segment::{Segment, SegmentNo};

use super::merges::Merges;
use super::rewrite_batch::BATCH_REWRITES_MAX;
use super::turns::Turns;
use super::waste::Waste;
use crate::compaction::{Compaction, Plan};
use crate::location::FileRef;

/// The current manifest, and the last numbers in use.
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct ManifestState {
    pub(super) manifest: Manifest,
    /// The number of the newest checkpoint file that was started.
    pub(super) last_started: u64,
    pub(super) compacting: Compacting,
    /// Whether the current manifest is durable. Until then no files are removed, because a restart
    /// may find the previous manifest, which refers to them.
    pub(super) is_settled: bool,
    /// Whether the files were listed that the start could not remove.
    pub(super) is_surveyed: bool,
    /// Whether segments may be among them. All maintenance would wait for a listing of many
    /// segments.
    pub(super) may_have_leftover_segments: bool,
    /// Whether that listing has failed, so that `leftover` may lack files.
    pub(super) lacks_leftover: bool,
    /// Unneeded files that could not be removed yet.
    pub(super) leftover: BTreeSet<String>,
}

impl ManifestState {
    pub(super) fn new(manifest: Manifest) -> Self {
        let compacting = Compacting::new(&manifest);
        Self {
            last_started: manifest.last_checkpoint,
            manifest,
            compacting,
            is_settled: true,
            is_surveyed: false,
            may_have_leftover_segments: true,
            lacks_leftover: false,
            leftover: BTreeSet::new(),
        }
    }
}

/// The entry of segment `no`, if `manifest` has one.
pub(super) fn find_segment(manifest: &Manifest, no: SegmentNo) -> Option<&Segment> {
    segments_in(manifest, [no, no]).first()
}

/// The segments with the numbers from `first` to `last`.
fn segments_in(manifest: &Manifest, [first, last]: [SegmentNo; 2]) -> &[Segment] {
    let all = &manifest.segments;
    let rest = &all[all.partition_point(|segment| segment.no < first)..];
    &rest[..rest.partition_point(|segment| segment.no <= last)]
}

pub(super) fn total_bytes(segments: &[Segment]) -> u64 {
    segments.iter().fold(0, |bytes, segment| bytes.saturating_add(segment.len))
}

/// The state of past and current compactions.
#[derive(Default)]
pub(super) struct Compacting {
    pub(super) running: Option<RunningCompaction>,
    pub(super) next_no: SegmentNo,
    /// Files that cannot be read. They remain unchanged, and compactions exclude them.
    pub(super) unreadable: BTreeSet<FileRef>,
    /// The bytes of all segments.
    pub(super) segment_bytes: u64,
    pub(super) merges: Merges,
    pub(super) survey: Survey,
    pub(super) turns: Turns,
    /// The last compaction that found no space for its output.
    pub(super) shortfall: Option<Shortfall>,
    /// Log files up to this one do not wait for a whole batch.
    pub(super) last_selected: FileNo,
    /// The files that a running purge has to rewrite.
    pub(super) rewrite: Option<Rewrite>,
}

pub(super) enum RunningCompaction {
    Running(Box<Compaction>),
    /// All output is written. It can be used once the log is durable up to this group, on which the
    /// compaction is based.
    Written(Box<Compaction>, Lsn),
}

impl Compacting {
    fn new(manifest: &Manifest) -> Self {
        let mut compacting = Self { next_no: manifest.last_segment + 1, ..Self::default() };
        compacting.note_segments(manifest);
        compacting
    }

    /// Derives what the steps of maintenance need of a new list of segments, so that none scans it.
    pub(super) fn note_segments(&mut self, manifest: &Manifest) {
        self.segment_bytes = total_bytes(&manifest.segments);
        self.merges = Merges::among(&manifest.segments);
        if let Some(rewrite) = &mut self.rewrite {
            rewrite.wasteful.retain(|segment| find_segment(manifest, segment.no).is_some());
            rewrite.unchecked_bytes = total_bytes(rewrite.unchecked_segments(manifest));
        }
    }

    /// Whether a compaction is running.
    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Skips the numbers of existing segments.
    pub(super) fn skip_to(&mut self, no: SegmentNo) {
        self.next_no = self.next_no.max(no + 1);
    }

    /// Forgets files that were removed from the manifest.
    pub(super) fn forget(&mut self, files: &[FileRef]) {
        for file in files {
            self.unreadable.remove(file);
            self.survey.logs.retain(|no| FileRef::log(*no) != *file);
            self.survey.waste.remove(*file);
        }
    }
}

/// A compaction that has failed for lack of space.
#[derive(Debug, Clone, Copy)]
pub(super) struct Shortfall {
    /// The free space after its output was removed.
    pub(super) available: u64,
    /// The estimate of its output.
    pub(super) output_bytes: u64,
}

/// The running or the last [survey](super::survey).
#[derive(Default)]
pub(super) struct Survey {
    /// The log files that it has yet to read.
    logs: Vec<FileNo>,
    /// The first and the last segment that it has yet to read.
    segments: Option<[SegmentNo; 2]>,
    is_oldest_next: bool,
    /// How many segments it has read while others were waiting for their rewrite.
    read_ahead: usize,
    pub(super) waste: Waste,
    /// Its cost so far, in bytes.
    pub(super) cost: u64,
    /// Whether the next one begins however little was released.
    pub(super) is_requested: bool,
    /// Until this node time, in milliseconds, disk pressure requests no further survey.
    pub(super) rests_until: u64,
}

impl Survey {
    pub(super) fn begin(&mut self, logs: Vec<FileNo>, manifest: &Manifest) {
        let is_pressed = self.waste.is_pressed();
        *self = Self { logs, segments: ends(&manifest.segments), ..Self::default() };
        self.waste.set_pressed(is_pressed);
    }

    pub(super) fn is_running(&self) -> bool {
        !self.logs.is_empty() || self.segments.is_some()
    }

    /// Takes the next file to read. After the log files, the newest and the oldest segment take
    /// turns: deletes mostly concern new data, and retention old data.
    pub(super) fn next_file(&mut self, manifest: &Manifest) -> Option<FileRef> {
        if let Some(no) = self.logs.pop() {
            return Some(FileRef::log(no));
        }
        let left = segments_in(manifest, self.segments.take()?);
        let (next, rest) =
            if self.is_oldest_next { left.split_first() } else { left.split_last() }?;
        self.segments = ends(rest);
        self.is_oldest_next = !self.is_oldest_next;
        self.read_ahead = if self.has_wasteful_segments() { self.read_ahead + 1 } else { 0 };
        Some(FileRef::of_segment(next))
    }

    /// Whether the wasteful segments wait for further ones, with which they can share a manifest.
    pub(super) fn is_filling_batch(&self) -> bool {
        self.is_running() && !self.waste.is_pressed() && self.read_ahead < BATCH_REWRITES_MAX
    }

    /// Whether files are left to read or to rewrite.
    pub(super) fn has_work(&self) -> bool {
        self.is_requested
            || self.is_running()
            || self.has_wasteful_segments()
            || self.waste.wasteful_logs().next().is_some()
    }

    fn has_wasteful_segments(&self) -> bool {
        self.waste.wasteful_segments().next().is_some()
    }
}

fn ends(segments: &[Segment]) -> Option<[SegmentNo; 2]> {
    Some([segments.first()?.no, segments.last()?.no])
}

/// The files that a purge has to check or rewrite.
#[derive(Default)]
pub(super) struct Rewrite {
    /// All log files up to this one.
    pub(super) last_log: FileNo,
    /// The first segment that was not checked yet, and the last one to check. A compaction that
    /// began before the purge may write deleted data, so these are set when it has ended.
    pub(super) unchecked: Option<[SegmentNo; 2]>,
    /// The bytes of the segments that were not checked yet.
    pub(super) unchecked_bytes: u64,
    /// The checked segments that need a rewrite. They are at most one batch.
    pub(super) wasteful: Vec<Segment>,
    /// The files that could not be read.
    pub(super) skipped: Vec<FileRef>,
    /// What the newest compaction has counted, in bytes, if this purge has planned it.
    pub(super) spent: Option<u64>,
    /// The node time until which the bytes so far use up the rate, in microseconds.
    pub(super) paced_until: u64,
}

impl Rewrite {
    /// Notes that a compaction begins.
    pub(super) fn start(&mut self, plan: &Plan) {
        self.spent = self.needs(plan).then_some(0);
    }

    /// Whether it has to replace all inputs of `plan`.
    pub(super) fn needs(&self, plan: &Plan) -> bool {
        plan.inputs.iter().all(|input| match input.segment {
            None => input.file_no <= self.last_log,
            Some(no) => self.wasteful.iter().any(|segment| segment.no == no),
        })
    }

    pub(super) fn unchecked_segments<'a>(&self, manifest: &'a Manifest) -> &'a [Segment] {
        segments_in(manifest, self.unchecked.unwrap_or([0, SegmentNo::MAX]))
    }

    /// The files that are known to need a rewrite, with their lengths.
    pub(super) fn files_left(&self, manifest: &Manifest) -> Vec<(FileRef, u64)> {
        let logs = manifest.files.iter().filter(|(no, _)| *no <= self.last_log);
        let segments =
            self.wasteful.iter().map(|segment| (FileRef::of_segment(segment), segment.len));
        logs.map(|(no, file)| (FileRef::log(*no), file.len)).chain(segments).collect()
    }
}
