//! Selects the files to compact, and adds the results to the manifest.
//!
//! - Log files are compacted into segments in batches. They must be outside of the tail cache and
//!   covered by the checkpoint.
//! - An idle server compacts [smaller batches](super::uncached).
//! - Segments with short runs are merged when there are several of the same level.
//! - When the engine has released much data, a survey finds the files that contain it. Files with a
//!   large share of unneeded data are rewritten without it.
//! - A [purge](super::purge) selects further files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use headwater_core::ids::{Lsn, Offset, StreamId};
use headwater_format::error::{Error, Kind, Result};
use headwater_format::log_file::FileNo;
use headwater_format::manifest::Manifest;
use headwater_format::segment::{LEVEL_LAST, Segment};

use super::state::{ManifestState, RunningCompaction, Usage, WASTE_SHARE};
use super::{Store, Task};
use crate::compaction::{Compaction, NeededData, Plan, Progress, RUN_COST_BYTES, Runs, Tools};
use crate::epochs::{Protects, Retired};
use crate::location::FileRef;

/// The maximum number of log files in a batch. There may be many small ones, for example after
/// frequent restarts.
const BATCH_FILES_MAX: usize = 64;
/// Compaction is behind when this many batches of log files are waiting.
const BEHIND_BATCHES: u64 = 4;
/// The number of segments that triggers the merge of a level. Segments that replace the same log
/// files count as one.
const MERGE_FAN: usize = 8;
impl<T: Send> Store<T> {
    /// Records that `bytes` of streams are not needed.
    pub fn note_freed(&self, bytes: u64) {
        self.freed.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Clears the tail cache, so that its files can be compacted like all others. Reads are slower
    /// until the cache is filled again. This is for servers that are short of disk space.
    pub fn forget_newest(&self) {
        self.tail_cache.clear();
    }

    /// Does one limited step of compaction. Returns false if there is nothing to do, or nothing
    /// until the log is durable. `need` returns the currently needed part of a range of a stream. A
    /// part that is not needed must never be needed again. Errors are reported by
    /// [`Store::take_failures`], and the step is tried again later. Damaged files are left
    /// unchanged.
    ///
    /// # Errors
    /// If the log has stopped.
    pub fn compact(&self, need: &dyn Fn(StreamId, Offset, Offset) -> NeededData) -> Result<bool> {
        if self.mirror.as_ref().is_some_and(|mirror| mirror.has_backlog()) {
            return Ok(false);
        }
        let mut state = self.manifest_state();
        self.attempt(Task::Compaction, || self.compact_a_step(&mut state, need))
    }

    fn compact_a_step(
        &self,
        state: &mut ManifestState,
        need: &dyn Fn(StreamId, Offset, Offset) -> NeededData,
    ) -> Result<bool> {
        match state.compacting.running.take() {
            waiting @ Some(RunningCompaction::Running(_)) if self.is_paced(state) => {
                state.compacting.running = waiting;
                Ok(false)
            }
            Some(RunningCompaction::Running(compaction)) => self.go_on(state, compaction, need),
            Some(RunningCompaction::Written(compaction, decided)) => {
                self.finish_compaction(state, compaction, decided)
            }
            None => {
                if self.survey(state, need) || self.survey_for_purge(state, need)? {
                    return Ok(true);
                }
                if let Some(plan) = self.plan_check(state) {
                    return self.start_compaction(state, plan, true);
                }
                let Some(plan) = self.plan(state)? else { return Ok(false) };
                self.start_compaction(state, plan, false)
            }
        }
    }

    /// Whether many files are waiting for compaction, so that the caller should not pause.
    pub fn is_behind(&self) -> bool {
        let ready = self.ready_logs(&self.manifest_state());
        let bytes: u64 = ready.iter().map(|(_, len)| len).sum();
        bytes > BEHIND_BATCHES.saturating_mul(self.options.compact_bytes)
    }

    /// The number of unneeded bytes that the last survey found in log files which cannot be
    /// compacted before the next checkpoint.
    pub fn waste_above_checkpoint(&self) -> u64 {
        let state = self.manifest_state();
        let saved = state.manifest.saved();
        let is_behind = |file_ref: &FileRef| {
            let files = &state.manifest.files;
            let found = files.iter().find(|(no, _)| *no == file_ref.file_no);
            file_ref.segment.is_none() && found.is_none_or(|(_, indexed)| indexed.last_lsn > saved)
        };
        let surveyed = state.compacting.surveyed.iter();
        let waste = surveyed.filter(|(file_ref, usage)| usage.is_wasteful() && is_behind(file_ref));
        waste.map(|(_, usage)| usage.wasted()).sum()
    }

    fn start_compaction(
        &self,
        state: &mut ManifestState,
        plan: Plan,
        is_check: bool,
    ) -> Result<bool> {
        state.compacting.rewrite.iter_mut().for_each(|rewrite| rewrite.start(&plan));
        let inputs = plan.inputs.iter().copied().map(retired).collect();
        let tools = Tools {
            context: Arc::clone(&self.context),
            disk: Arc::clone(&self.disk),
            log: Arc::clone(&self.backlog),
            directory_id: self.directory_id,
            guard: self.epochs.guard(Protects::Inputs(inputs)),
            next_no: state.compacting.next_no,
            segment_bytes: self.options.segment_bytes,
            long_run_bytes: self.options.long_run_bytes,
            is_check,
        };
        let compaction = Compaction::start(plan, tools)?;
        state.compacting.running = Some(RunningCompaction::Running(Box::new(compaction)));
        Ok(true)
    }

    fn go_on(
        &self,
        state: &mut ManifestState,
        mut compaction: Box<Compaction>,
        need: &dyn Fn(StreamId, Offset, Offset) -> NeededData,
    ) -> Result<bool> {
        let (known, spent) = (compaction.written().len(), compaction.spent);
        let stepped = compaction.step(self.options.compact_step_bytes, need);
        self.count_rewritten(state, compaction.spent - spent);
        if let Some(mirror) = &self.mirror {
            for new in compaction.written().iter().skip(known) {
                mirror.segment(&FileRef::of_segment(new).path(), new.len);
            }
        }
        state.compacting.next_no = compaction.next_no();
        match stepped {
            Ok(Progress::More) => {
                state.compacting.running = Some(RunningCompaction::Running(compaction));
            }
            Ok(Progress::Finished) => {
                // The decision to drop data may be based on entries that are not durable yet.
                let decided = self.log_writer.enqueued();
                state.compacting.running = Some(RunningCompaction::Written(compaction, decided));
            }
            Ok(Progress::Checked(unreadable)) => {
                for file_ref in &compaction.plan.inputs {
                    if state.compacting.unreadable.remove(file_ref) {
                        self.retries.forget(&Task::Content(file_ref.path()));
                    }
                }
                for (file_ref, error) in unreadable {
                    state.compacting.unreadable.insert(file_ref);
                    // The file is surveyed again, and removed from this list if nothing in it is
                    // needed.
                    state.compacting.surveyed.remove(&file_ref);
                    self.retries.failed(Task::Content(file_ref.path()), error);
                }
            }
            Err(error) => {
                drop(compaction);
                return self.give_up(state, error);
            }
        }
        Ok(true)
    }

    /// Ends a failed compaction, whose output was removed.
    fn give_up(&self, state: &mut ManifestState, error: Error) -> Result<bool> {
        if error.kind != Kind::Full {
            return Err(error);
        }
        state.compacting.full_at = Some(self.space.available()?);
        Ok(true)
    }

    /// Adds the results of a compaction to the manifest.
    fn finish_compaction(
        &self,
        state: &mut ManifestState,
        mut compaction: Box<Compaction>,
        decided: Lsn,
    ) -> Result<bool> {
        if self.log_writer.durable() < decided {
            state.compacting.running = Some(RunningCompaction::Written(compaction, decided));
            return Ok(false);
        }
        // Inputs that were removed from the manifest meanwhile are excluded.
        let named = |file_ref: &FileRef| names(&state.manifest, *file_ref);
        let inputs: Vec<_> = compaction.plan.inputs.iter().copied().filter(named).collect();
        let written = compaction.take_written();
        let mut manifest = state.manifest.clone();
        manifest.files.retain(|(no, _)| !inputs.contains(&FileRef::log(*no)));
        manifest.segments.retain(|segment| !inputs.contains(&FileRef::of_segment(segment)));
        manifest.segments.extend(&written);
        manifest.segments.sort_unstable_by_key(|segment| segment.no);
        manifest.last_segment = state.compacting.next_no - 1;
        let segments = manifest.segments.clone();
        if let Err(error) = self.adopt(state, manifest) {
            compaction.give_back(written);
            drop(compaction);
            return self.give_up(state, error);
        }
        self.location.set_segments(segments);
        let logs = inputs.iter().filter(|file_ref| file_ref.segment.is_none());
        self.location.retire(&logs.map(|file_ref| file_ref.file_no).collect());
        self.epochs.retire(inputs.iter().copied().map(retired));
        let surveyed = &mut state.compacting.surveyed;
        surveyed.retain(|file_ref, _| !inputs.contains(file_ref));
        state.compacting.unreadable.retain(|file_ref| !inputs.contains(file_ref));
        // The guard is dropped first, so that the inputs can be removed.
        drop(compaction);
        self.remove_free(state);
        Ok(true)
    }

    // ---- selection of files ----------------------------------------------------------------

    /// A plan to check a file that could not be read earlier. It is read completely before any
    /// output is written.
    fn plan_check(&self, state: &mut ManifestState) -> Option<Plan> {
        let ManifestState { manifest, compacting, .. } = state;
        // Some files were removed from the manifest meanwhile.
        compacting.unreadable.retain(|file_ref| names(manifest, *file_ref));
        let is_due = |file_ref: &&FileRef| self.retries.is_due(&Task::Content(file_ref.path()));
        let file_ref = compacting.unreadable.iter().find(is_due)?;
        Some(Plan { inputs: vec![*file_ref], files: [file_ref.file_no; 2], level: 0 })
    }

    /// The most useful compaction at the moment.
    fn plan(&self, state: &ManifestState) -> Result<Option<Plan>> {
        let ready = self.ready_logs(state);
        let plan = self
            .plan_logs(&ready)
            .or_else(|| self.plan_purge(state, &ready))
            .or_else(|| plan_selected(state, &ready))
            .or_else(|| plan_merge(state))
            .or_else(|| plan_waste(state, &ready));
        let Some(mut plan) = plan else { return Ok(None) };
        // The output is at most as large as the input. If space is short, a smaller batch is
        // chosen.
        let available = self.space.available()?;
        if state.compacting.full_at.is_some_and(|full| available <= full) {
            return Ok(None);
        }
        while size(&state.manifest, &plan) > available && plan.inputs.len() > 1 && plan.level == 0 {
            plan.inputs.pop();
            plan.files[1] = plan.inputs.last().map_or(plan.files[0], |file_ref| file_ref.file_no);
        }
        Ok(Some(plan))
    }

    /// The log files that can be compacted, in order.
    fn ready_logs(&self, state: &ManifestState) -> Vec<(FileNo, u64)> {
        let saved = state.manifest.saved();
        let hot = self.tail_cache.oldest_file().unwrap_or(FileNo::MAX);
        let ready = state.manifest.files.iter().filter(|(no, indexed)| {
            let is_readable = !state.compacting.unreadable.contains(&FileRef::log(*no));
            indexed.last_lsn <= saved && *no < hot && is_readable
        });
        ready.map(|(no, indexed)| (*no, indexed.len)).collect()
    }

    fn plan_logs(&self, ready: &[(FileNo, u64)]) -> Option<Plan> {
        let mut bytes = 0;
        let mut batch = Vec::new();
        for (no, len) in ready {
            batch.push(*no);
            bytes += len;
            if bytes >= self.options.compact_bytes || batch.len() == BATCH_FILES_MAX {
                return logs(&batch);
            }
        }
        None
    }

    // ---- surveys of unneeded data ----------------------------------------------------------

    /// Surveys one file, if a survey is due or running. Returns false otherwise.
    fn survey(
        &self,
        state: &mut ManifestState,
        need: &dyn Fn(StreamId, Offset, Offset) -> NeededData,
    ) -> bool {
        let ManifestState { manifest, compacting, .. } = state;
        if compacting.to_survey.is_empty() {
            let held: u64 = manifest.segments.iter().map(|segment| segment.len).sum();
            let due = self.options.log_file_bytes.max(held / (2 * WASTE_SHARE));
            if self.freed.load(Ordering::Relaxed) < due {
                return false;
            }
            self.freed.store(0, Ordering::Relaxed);
            compacting.surveyed.clear();
            let logs = self.location.indexed_files().into_iter().map(|(no, _)| FileRef::log(no));
            compacting.to_survey =
                logs.chain(manifest.segments.iter().map(FileRef::of_segment)).collect();
        }
        let Some(file_ref) = compacting.to_survey.pop() else { return false };
        let task = Task::Table(file_ref.path());
        if self.retries.is_due(&task) {
            match self.usage(file_ref, need) {
                Ok((usage, _cost)) => drop(compacting.surveyed.insert(file_ref, usage)),
                // The unneeded data in this file remains.
                Err(error) => self.retries.failed(task, error),
            }
        }
        true
    }

    /// The content of a file, and the cost of its survey in bytes.
    pub(super) fn usage(
        &self,
        file_ref: FileRef,
        need: &dyn Fn(StreamId, Offset, Offset) -> NeededData,
    ) -> Result<(Usage, u64)> {
        let (mut usage, mut cost) = (Usage::default(), 0);
        let mut runs = Runs::open(&self.location, file_ref)?;
        while let Some(run) = runs.peek() {
            usage.held += u64::from(run.span.len);
            let needed = need(run.stream, run.span.first, run.span.end());
            usage.needed += needed.within(run.span).map(|it| it.end.since(it.start)).sum::<u64>();
            cost += RUN_COST_BYTES;
            runs.advance(&self.location)?;
        }
        Ok((usage, cost))
    }
}

/// The number of bytes that a compaction reads.
fn size(manifest: &Manifest, plan: &Plan) -> u64 {
    let logs = manifest.files.iter().map(|(no, indexed)| (FileRef::log(*no), indexed.len));
    let segments = manifest.segments.iter().map(|s| (FileRef::of_segment(s), s.len));
    let inputs = logs.chain(segments).filter(|(file_ref, _)| plan.inputs.contains(file_ref));
    inputs.map(|(_, len)| len).sum()
}

pub(super) fn logs(batch: &[FileNo]) -> Option<Plan> {
    let files = [*batch.first()?, *batch.last()?];
    Some(Plan { inputs: batch.iter().copied().map(FileRef::log).collect(), files, level: 0 })
}

/// The selected log files, unless a purge replaces them at its own rate.
fn plan_selected(state: &ManifestState, ready: &[(FileNo, u64)]) -> Option<Plan> {
    let selected =
        ready.iter().map(|(no, _)| *no).filter(|no| *no <= state.compacting.last_selected);
    logs(&selected.collect::<Vec<_>>()).filter(|_| state.compacting.rewrite.is_none())
}

/// The oldest segments of the lowest level that has enough of them.
fn plan_merge(state: &ManifestState) -> Option<Plan> {
    let mut levels: BTreeMap<u32, BTreeMap<[FileNo; 2], Vec<FileRef>>> = BTreeMap::new();
    for segment in &state.manifest.segments {
        let file_ref = FileRef::of_segment(segment);
        if segment.level != LEVEL_LAST && !state.compacting.unreadable.contains(&file_ref) {
            let groups = levels.entry(segment.level).or_default();
            groups.entry(segment.files).or_default().push(file_ref);
        }
    }
    let (level, groups) = levels.into_iter().find(|(_, groups)| groups.len() >= MERGE_FAN)?;
    let groups: Vec<_> = groups.into_iter().take(MERGE_FAN).collect();
    let first = groups.iter().map(|([first, _], _)| *first).min()?;
    let last = groups.iter().map(|([_, last], _)| *last).max()?;
    let inputs = groups.into_iter().flat_map(|(_, files)| files).collect();
    Some(Plan { inputs, files: [first, last], level: level + 1 })
}

/// All log files with much unneeded data. If there are none, the segment with the largest share of
/// it.
fn plan_waste(state: &ManifestState, ready: &[(FileNo, u64)]) -> Option<Plan> {
    let surveyed = &state.compacting.surveyed;
    let wasteful =
        |file_ref: FileRef| surveyed.get(&file_ref).is_some_and(|usage| usage.is_wasteful());
    let batch: Vec<_> =
        ready.iter().map(|(no, _)| *no).filter(|no| wasteful(FileRef::log(*no))).collect();
    if !batch.is_empty() {
        return logs(&batch[..batch.len().min(BATCH_FILES_MAX)]);
    }
    // An unreadable file can still be removed as a whole.
    let may_go = |file_ref: FileRef| {
        let is_readable = !state.compacting.unreadable.contains(&file_ref);
        is_readable || surveyed.get(&file_ref).is_some_and(|usage| usage.needed == 0)
    };
    let segments = state.manifest.segments.iter().filter(|segment| {
        let file_ref = FileRef::of_segment(segment);
        wasteful(file_ref) && may_go(file_ref)
    });
    let worst = segments.max_by_key(|segment| {
        let usage = surveyed.get(&FileRef::of_segment(segment)).copied().unwrap_or_default();
        usage.wasted() * 1000 / usage.held.max(1)
    })?;
    Some(rewrite_of(worst))
}

/// The plan that writes a segment again, without its unneeded data.
pub(super) fn rewrite_of(segment: &Segment) -> Plan {
    let level = if segment.level == LEVEL_LAST { 0 } else { segment.level };
    Plan { inputs: vec![FileRef::of_segment(segment)], files: segment.files, level }
}

fn names(manifest: &Manifest, file_ref: FileRef) -> bool {
    match file_ref.segment {
        None => manifest.files.iter().any(|(no, _)| *no == file_ref.file_no),
        Some(no) => manifest.segments.iter().any(|segment| segment.no == no),
    }
}

fn retired(file_ref: FileRef) -> Retired {
    file_ref.segment.map_or(Retired::File(file_ref.file_no), Retired::Segment)
}
