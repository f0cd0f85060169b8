//! The steps of a purge that concern files. The engine calls them in this order:
//!
//! 1. [`Store::end_log_file`], so that no file with a deleted byte gets further frames;
//! 2. a checkpoint of all shards, which replaces all images;
//! 3. [`Store::begin_rewrite`]. Compaction then replaces all log files below the checkpoint, since
//!    their entries have names and attributes, and each segment with a byte that is not needed,
//!    or that is redacted and not overwritten yet;
//! 4. [`Store::remove_replaced`].

use std::sync::Arc;

use headwater_core::ids::{Lsn, Offset, StreamId};
use headwater_format::error::{Error, Kind, Result};
use headwater_format::log_file::FileNo;
use headwater_format::manifest::{Deletions, Manifest};
use headwater_format::names::CUT;
use headwater_format::segment::{Segment, SegmentNo};

use super::compact::{logs, purged_segments, rewrite_of};
use super::rewrite_batch::RewriteBatch;
use super::state::{ManifestState, Rewrite, total_bytes};
use super::{Store, Task};
use crate::compaction::{NeededData, Plan};
use crate::location::FileRef;
use crate::read::Reader;
use crate::space::Use;

/// After a pause, a rewrite may catch up on this much of its rate, in microseconds.
const BURST_MICROS: u64 = 250_000;

/// How far the end of a log file is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFileEnd {
    /// A commit or the allocation of the next file has to end first.
    Waiting,
    /// The file ends with the next group, and none is queued.
    NeedsGroup,
    /// New frames go into a later file.
    Done,
}

/// How far the rewrite of a purge is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RewriteProgress {
    /// About this many bytes of files are left to check or rewrite.
    Left(u64),
    /// It has ended. The number is for [`Store::remove_replaced`].
    Done(u64),
}

impl<T: Send> Store<T> {
    /// The deletions in the manifest.
    pub fn deletions(&self) -> Deletions {
        self.maintenance.lock().manifest.deletions.clone()
    }

    /// Replaces the deletions in the manifest.
    ///
    /// # Errors
    /// `Full`.
    pub fn save_deletions(&self, deletions: Deletions) -> Result<()> {
        let mut state = self.manifest_state();
        self.health.check_begun()?;
        let manifest = Manifest { deletions, ..state.manifest.clone() };
        self.adopt(&mut state, manifest)
    }

    /// The bytes of all finished log files and segments.
    pub fn stored_bytes(&self) -> u64 {
        let logs: u64 = self.location.indexed_files().iter().map(|(_, file)| file.len).sum();
        logs + self.maintenance.lock().compacting.segment_bytes
    }

    /// Ends the log file with group `lsn`, if it has not ended yet. For an essential `usage`, the
    /// next file may come from the disk reserve.
    pub fn end_log_file(&self, lsn: Lsn, usage: Use) -> LogFileEnd {
        if self.durable() < lsn || self.health.is_waiting() {
            return LogFileEnd::Waiting;
        }
        let Some(no) = self.location.open_file_with(lsn) else { return LogFileEnd::Done };
        let mut capacity = self.allocator.capacity().lock();
        capacity.end_early(no, usage);
        let waits = capacity.lacks_next_file() || self.enqueued() > self.durable();
        if waits { LogFileEnd::Waiting } else { LogFileEnd::NeedsGroup }
    }

    /// Lets [`Store::compact`] replace all files below the checkpoint that may have deleted data.
    pub fn begin_rewrite(&self) {
        self.begin_rewrite_of(None);
    }

    /// Like [`Store::begin_rewrite`]. With the [`Store::segments_to_purge`] of an earlier run, it
    /// checks no other segments.
    pub fn begin_rewrite_of(&self, segments: Option<[SegmentNo; 2]>) {
        let mut state = self.manifest_state();
        let saved = state.manifest.saved();
        let covered = state.manifest.files.iter().take_while(|(_, file)| file.last_lsn <= saved);
        let last_log = covered.last().map_or(0, |(no, _)| *no);
        self.tail_cache.remove_before(last_log + 1);
        // The damaged bytes may have been deleted since.
        state.compacting.unreadable.retain(|file| file.segment.is_some());
        state.compacting.shortfall = None;
        let mut rewrite = Rewrite { last_log, unchecked: segments, ..Rewrite::default() };
        rewrite.unchecked_bytes = total_bytes(rewrite.unchecked_segments(&state.manifest));
        state.compacting.rewrite = Some(rewrite);
    }

    /// The first and the last number of the segments that may still have data which the running
    /// rewrite has to erase. `None` until these are known, or if there was no segment.
    pub fn segments_to_purge(&self) -> Option<[SegmentNo; 2]> {
        let state = self.maintenance.lock();
        let rewrite = state.compacting.rewrite.as_ref()?;
        let [first_unchecked, last] = rewrite.unchecked.filter(|[_, last]| *last > 0)?;
        let wasteful = rewrite.wasteful.iter().map(|segment| segment.no);
        let unreadable = rewrite.skipped.iter().filter_map(|file| file.segment);
        Some([wasteful.chain(unreadable).fold(first_unchecked, SegmentNo::min), last])
    }

    /// The progress since [`Store::begin_rewrite`].
    pub fn rewrite_progress(&self) -> RewriteProgress {
        let state = self.manifest_state();
        let compacting = &state.compacting;
        if let Some(rewrite) = &compacting.rewrite {
            let mut left = rewrite.files_left(&state.manifest);
            left.retain(|(file, _)| {
                file.segment.is_some() || !compacting.unreadable.contains(file)
            });
            let is_checked = rewrite.unchecked.is_some()
                && rewrite.unchecked_segments(&state.manifest).is_empty();
            if !left.is_empty() || !is_checked {
                let spent = rewrite.spent.filter(|_| compacting.is_running()).unwrap_or(0);
                let bytes: u64 = left.iter().map(|(_, len)| len).sum();
                return RewriteProgress::Left(
                    rewrite.unchecked_bytes + bytes.saturating_sub(spent),
                );
            }
        }
        RewriteProgress::Done(self.epochs.mark())
    }

    /// Removes the files that were replaced before `mark`, and the bytes that starts have cut from
    /// the log. Unless it `waits_for_readers`, a read of deleted data in these files fails.
    /// Returns `None` while some are in use, and then the paths of the files that could not be read
    /// or removed.
    ///
    /// # Errors
    /// `Io` if a directory cannot be listed.
    pub fn remove_replaced(
        &self,
        mark: u64,
        waits_for_readers: bool,
    ) -> Result<Option<Vec<String>>> {
        if !self.blobs.close_removed(mark, waits_for_readers)? {
            return Ok(None);
        }
        let mut state = self.manifest_state();
        if !waits_for_readers {
            self.epochs.end_reader_holds(mark);
        }
        if state.lacks_leftover {
            // The outputs of a compaction and retired files are not in the manifest either.
            self.remove_free(&mut state);
            if state.compacting.is_running() || self.epochs.has_files_before(u64::MAX) {
                return Ok(None);
            }
            state.find_leftover(&*self.disk)?;
            state.lacks_leftover = false;
        }
        self.remove_free(&mut state);
        if !state.is_settled || self.epochs.has_files_before(mark) {
            return Ok(None);
        }
        for path in super::maintenance::unnamed_checkpoints(&*self.disk, &state.manifest)? {
            self.remove(&mut state, path);
        }
        let cut = self.disk.list_if_exists(CUT);
        for name in cut.map_err(|e| Error::io(CUT, "listing a directory", e))? {
            self.remove(&mut state, format!("{CUT}/{name}"));
        }
        for path in self.blobs.take_leftover() {
            self.remove(&mut state, path);
        }
        let mut failed: Vec<_> = state.leftover.iter().cloned().collect();
        if let Some(rewrite) = state.compacting.rewrite.take() {
            let unreadable = rewrite.files_left(&state.manifest).into_iter().map(|(file, _)| file);
            failed.extend(unreadable.chain(rewrite.skipped).map(FileRef::path));
        }
        Ok(Some(failed))
    }

    /// Checks the next segment of a purge. Returns false if none is due. No compaction is running.
    pub(super) fn survey_for_purge(
        &self,
        state: &mut ManifestState,
        need: &dyn Fn(StreamId, Offset, Offset) -> NeededData,
    ) -> Result<bool> {
        let ManifestState { manifest, compacting, .. } = state;
        let Some(rewrite) = &mut compacting.rewrite else { return Ok(false) };
        let is_unreadable =
            |segment: &mut Segment| compacting.unreadable.contains(&FileRef::of_segment(segment));
        let unreadable: Vec<_> = rewrite.wasteful.extract_if(.., is_unreadable).collect();
        rewrite.skipped.extend(unreadable.iter().map(FileRef::of_segment));
        let has_news = rewrite.unchecked.is_none() || !unreadable.is_empty();
        let [_, last] = *rewrite.unchecked.get_or_insert([0, manifest.last_segment]);
        let next = self.next_to_check(rewrite, manifest);
        let Some(segment) = next.filter(|_| !self.waits(rewrite)) else { return Ok(has_news) };
        self.location.prefetch_tables(rewrite.unchecked_segments(manifest));
        match self.needs_rewrite(segment, need) {
            Ok((needs_rewrite, cost)) => {
                if needs_rewrite {
                    rewrite.wasteful.push(*segment);
                    compacting.unreadable.remove(&FileRef::of_segment(segment));
                }
                self.pace(rewrite, cost);
            }
            Err(error) if error.kind == Kind::Unavailable || error.lacks_descriptors() => {
                return Err(error);
            }
            Err(error) => {
                rewrite.skipped.push(FileRef::of_segment(segment));
                self.retries.failed(Task::Table(FileRef::of_segment(segment).path()), error);
            }
        }
        rewrite.unchecked = Some([segment.no + 1, last]);
        rewrite.unchecked_bytes = rewrite.unchecked_bytes.saturating_sub(segment.len);
        Ok(true)
    }

    /// Whether a segment has bytes to erase, and the cost of that check in bytes. Redacted ranges
    /// are read, so that nothing has to remember which files have their original bytes.
    fn needs_rewrite(
        &self,
        segment: &Segment,
        need: &dyn Fn(StreamId, Offset, Offset) -> NeededData,
    ) -> Result<(bool, u64)> {
        let mut masked = Vec::new();
        let note = |run, masks| masked.push((run, masks));
        let (usage, mut cost) = self.usage(FileRef::of_segment(segment), need, note)?;
        if usage.wasted() > 0 {
            return Ok((true, cost));
        }
        for (run, masks) in masked {
            let (mut from, end) = (run.span.first, run.span.end());
            while let Some(mask) = masks.within(from..end).next() {
                let (context, path) = (Arc::clone(&self.context), vec![run.source]);
                let mut reader =
                    Reader::over(context, run.stream, path, mask.start, end).bytes_only();
                let Some(chunk) = reader.next()? else { break };
                cost += chunk.bytes.len() as u64;
                if !masks.is_applied(chunk.offset, &chunk.bytes) {
                    return Ok((true, cost));
                }
                from = chunk.end();
            }
        }
        Ok((false, cost))
    }

    /// `None` if all segments are checked, or if a whole batch waits for its rewrite.
    fn next_to_check<'a>(&self, rewrite: &Rewrite, manifest: &'a Manifest) -> Option<&'a Segment> {
        let mut batch = RewriteBatch::new(manifest, self.options.compact_bytes);
        let next = rewrite.unchecked_segments(manifest).first()?;
        rewrite.wasteful.iter().chain([next]).all(|segment| batch.add(segment.len)).then_some(next)
    }

    /// The next compaction of a purge. `ready` are less than a whole batch of log files.
    pub(super) fn plan_purge(
        &self,
        state: &ManifestState,
        ready: &[(FileNo, u64)],
    ) -> Option<Plan> {
        let rewrite = state.compacting.rewrite.as_ref().filter(|it| !self.waits(it))?;
        let batch = ready.iter().map(|(no, _)| *no).filter(|no| *no <= rewrite.last_log);
        let is_due = self.next_to_check(rewrite, &state.manifest).is_none();
        let segment = || purged_segments(state).next().filter(|_| is_due).map(rewrite_of);
        logs(&batch.collect::<Vec<_>>()).or_else(segment)
    }

    /// Whether the running compaction is that of a purge which has used up its rate.
    pub(super) fn is_paced(&self, state: &ManifestState) -> bool {
        state.compacting.rewrite.as_ref().is_some_and(|it| it.spent.is_some() && self.waits(it))
    }

    /// Counts a step of the running compaction, if it is that of a purge.
    pub(super) fn count_rewritten(&self, state: &mut ManifestState, bytes: u64) {
        if let Some(rewrite) = state.compacting.rewrite.as_mut().filter(|it| it.spent.is_some()) {
            rewrite.spent = rewrite.spent.map(|spent| spent + bytes);
            self.pace(rewrite, bytes);
        }
    }

    fn pace(&self, rewrite: &mut Rewrite, bytes: u64) {
        let from = rewrite.paced_until.max(self.now_micros().saturating_sub(BURST_MICROS));
        let takes = bytes.saturating_mul(1_000_000) / self.options.purge_rate.max(1);
        rewrite.paced_until = from.saturating_add(takes);
    }

    fn waits(&self, rewrite: &Rewrite) -> bool {
        self.now_micros() < rewrite.paced_until
    }

    fn now_micros(&self) -> u64 {
        self.retries.now().saturating_mul(1_000)
    }
}
