//! Surveys find the files with unneeded data. A survey reads the tables of all files, so it is due
//! only:
//!
//! - when the engine has released a tenth of the data;
//! - on an idle server, when the engine has released more than the last survey has cost;
//! - under disk pressure, after any deletion.
//!
//! A start does not know how much earlier runs have released, and assumes that it is everything.
//! With many segments a survey takes hours, so it runs in [turns](super::turns).

use std::sync::atomic::Ordering;

use headwater_core::ids::{Masks, Offset, StreamId};
use headwater_format::error::Result;
use headwater_format::footer::StreamPart;
use headwater_format::log_file::FileNo;

use super::state::{ManifestState, find_segment};
use super::waste::Usage;
use super::{Store, Task};
use crate::compaction::{NeededData, RUN_COST_BYTES, Runs, SourceRun};
use crate::location::FileRef;

/// A survey is due when the segments' bytes, divided by this number, were released.
const RELEASED_DIVISOR: u64 = 10;

/// An idle server needs no survey for less than a batch of log files divided by this number.
const IDLE_BATCH_DIVISOR: u64 = 256;

/// What a file costs a survey besides its runs, in bytes.
const FILE_COST_BYTES: u64 = 256 << 10;

/// Under disk pressure, the pause after a survey has a millisecond for so many bytes of its cost.
/// Compaction frees the space in these pauses.
const COST_BYTES_A_MS: u64 = 64 << 10;

/// Disk pressure ends when the size of the disk, divided by this number, is free for new data.
const AMPLE_DIVISOR: u64 = 10;

impl<T: Send> Store<T> {
    /// Records that `bytes` of streams are not needed.
    pub fn note_freed(&self, bytes: u64) {
        self.freed.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Records a deletion, which may have left any number of bytes unneeded.
    pub fn note_deletion(&self) {
        self.has_deletions.store(true, Ordering::Release);
    }

    /// Records that the files may have data that was deleted before the start.
    pub fn note_earlier_deletions(&self) {
        self.note_deletion();
        self.note_freed(self.stored_bytes());
    }

    /// Lets a survey begin if it is likely to free more bytes than it costs.
    pub fn request_survey_if_worthwhile(&self) {
        let mut state = self.manifest_state();
        let cost =
            state.compacting.survey.cost.min(state.compacting.segment_bytes / RELEASED_DIVISOR);
        let due = cost.max(self.part_of_batch(IDLE_BATCH_DIVISOR));
        state.compacting.survey.is_requested |= self.freed.load(Ordering::Relaxed) >= due;
    }

    /// Finds out whether the disk is under pressure. That begins when new data is refused, and ends
    /// when there is ample space or nothing to free. Meanwhile, [`Store::compact`] also rewrites
    /// files with little unneeded data.
    ///
    /// Returns the newest log file with such data that needs [`Store::select_logs`].
    ///
    /// # Errors
    /// `Io` if the free space cannot be read.
    pub fn check_disk_pressure(&self) -> Result<Option<FileNo>> {
        // The disk is only a cache then, and rewriting a file frees nothing on it.
        if self.is_remote() {
            return Ok(None);
        }
        let mut state = self.manifest_state();
        let compacting = &mut state.compacting;
        let survey = &mut compacting.survey;
        if self.space.is_short() {
            survey.waste.set_pressed(true);
            let is_rested = !survey.is_running() && self.retries.now() >= survey.rests_until;
            survey.is_requested |= is_rested && self.has_deletions.load(Ordering::Acquire);
        } else if survey.waste.is_pressed() {
            survey.waste.set_pressed(survey.has_work() && !self.has_ample_space()?);
        }
        let last = survey.waste.wasteful_logs().map(|(no, _)| no).max();
        Ok(last.filter(|last| survey.waste.is_pressed() && *last > compacting.last_selected))
    }

    /// The result of the last [`Store::check_disk_pressure`].
    pub fn is_under_disk_pressure(&self) -> bool {
        self.maintenance.lock().compacting.survey.waste.is_pressed()
    }

    fn has_ample_space(&self) -> Result<bool> {
        let free = self.space.available()?.saturating_sub(self.space.reserve()?);
        Ok(free >= self.space.capacity()? / AMPLE_DIVISOR)
    }

    /// The number of unneeded bytes that the last survey found in finished log files which cannot
    /// be compacted before the next checkpoint.
    pub fn waste_above_checkpoint(&self) -> u64 {
        let state = self.manifest_state();
        let saved = state.manifest.saved();
        let open = self.location.open_file_with(self.durable());
        let is_behind = |log: FileNo| {
            let files = &state.manifest.files;
            let found = files.iter().find(|(no, _)| *no == log);
            found.is_none_or(|(_, indexed)| indexed.last_lsn > saved)
        };
        let wasteful = state.compacting.survey.waste.wasteful_logs();
        let waste = wasteful.filter(|(no, _)| Some(*no) != open && is_behind(*no));
        waste.map(|(_, usage)| usage.wasted()).sum()
    }

    /// Surveys one file, if a survey is due or running. Returns false otherwise.
    pub(super) fn survey(
        &self,
        state: &mut ManifestState,
        need: &dyn Fn(StreamId, Offset, Offset) -> NeededData,
    ) -> bool {
        if !state.compacting.survey.is_running() && self.is_survey_due(state) {
            self.begin_survey(state);
        }
        let survey = &mut state.compacting.survey;
        let Some(file_ref) = survey.next_file(&state.manifest) else { return false };
        let task = Task::Table(file_ref.path());
        if self.retries.is_due(&task) {
            let segment = file_ref.segment.and_then(|no| find_segment(&state.manifest, no));
            self.location.prefetch_tables(segment.copied().as_slice());
            match self.usage(file_ref, need, |_, _| {}) {
                Ok((usage, cost)) => {
                    survey.waste.insert(file_ref, usage);
                    survey.cost += cost + FILE_COST_BYTES;
                }
                // The unneeded data in this file remains.
                Err(error) => self.retries.failed(task, error),
            }
        }
        survey.rests_until = self.retries.now().saturating_add(survey.cost / COST_BYTES_A_MS);
        true
    }

    fn is_survey_due(&self, state: &ManifestState) -> bool {
        let due =
            self.options.log_file_bytes.max(state.compacting.segment_bytes / RELEASED_DIVISOR);
        state.compacting.survey.is_requested || self.freed.load(Ordering::Relaxed) >= due
    }

    fn begin_survey(&self, state: &mut ManifestState) {
        let ManifestState { manifest, compacting, .. } = state;
        let survey = &mut compacting.survey;
        self.freed.store(0, Ordering::Relaxed);
        let mut logs: Vec<_> = self.location.indexed_files().iter().map(|(no, _)| *no).collect();
        if survey.waste.is_pressed() {
            self.has_deletions.store(false, Ordering::Release);
            // Commits wait while the index of the open file is read, so other surveys leave it out.
            logs.extend(self.location.unindexed_files());
            compacting.shortfall = None;
        }
        survey.begin(logs, manifest);
    }

    /// The content of a file, and the cost of its survey in bytes. `masked` gets each run that has
    /// redacted ranges, unless the file is a log file without an index.
    pub(super) fn usage(
        &self,
        file_ref: FileRef,
        need: &dyn Fn(StreamId, Offset, Offset) -> NeededData,
        mut masked: impl FnMut(SourceRun, Masks),
    ) -> Result<(Usage, u64)> {
        let mut usage = Usage::default();
        let mut cost = 0;
        let mut count = |stream, span: StreamPart| {
            usage.held += u64::from(span.len);
            let needed = need(stream, span.first, span.end());
            usage.needed += needed.within(span).map(|it| it.end.since(it.start)).sum::<u64>();
            cost += RUN_COST_BYTES;
            needed.masks
        };
        if let Some(parts) = self.location.unindexed_parts(file_ref) {
            for (stream, span) in parts {
                count(stream, span);
            }
        } else {
            let mut runs = Runs::open(&self.location, file_ref)?;
            while let Some(run) = runs.peek() {
                let masks = count(run.stream, run.span);
                if masks.overlaps(run.span.first..run.span.end()) {
                    masked(*run, masks);
                }
                runs.advance(&self.location)?;
            }
        }
        Ok((usage, cost))
    }
}
