//! Selects the files to compact, and adds the results to the manifest.
//!
//! - Log files are compacted into segments in batches. They must be outside of the tail cache and
//!   covered by the checkpoint.
//! - The engine [selects](super::selection) smaller batches, and files in the tail cache.
//! - Segments that are not final are [merged](super::merges) when a level has several.
//! - Files in which a [survey](super::survey) has found enough unneeded data are rewritten.
//! - A [purge](super::purge) selects further files.
//!
//! A compaction that has no space for its output gives way to one that has.

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_core::ids::{Lsn, Offset, StreamId};
use headwater_format::error::{Error, Kind, Result};
use headwater_format::log_file::FileNo;
use headwater_format::manifest::Manifest;
use headwater_format::segment::Segment;

use super::rewrite_batch::RewriteBatch;
use super::state::{ManifestState, RunningCompaction, Shortfall, find_segment};
use super::{Store, Task};
use crate::compaction::{Compaction, NeededData, Plan, Progress, Tools};
use crate::epochs::{Protects, Retired};
use crate::location::FileRef;
use crate::space::SEGMENT_BYTES_MIN;

/// The maximum number of log files in a batch. There may be many small ones, for example after
/// frequent restarts.
const BATCH_FILES_MAX: usize = 64;
/// Compaction is behind when this many batches of log files are waiting.
const BEHIND_BATCHES: u64 = 4;

/// The space for the output of a compaction.
#[derive(Clone, Copy)]
struct Room {
    available: u64,
    shortfall: Option<Shortfall>,
}

impl Room {
    fn fits(self, output_bytes: u64) -> bool {
        output_bytes <= self.available && !self.would_fail_again(output_bytes)
    }

    /// Whether an output of about this size has failed, and no space was freed since.
    fn would_fail_again(self, output_bytes: u64) -> bool {
        self.shortfall.is_some_and(|failed| {
            self.available <= failed.available && output_bytes >= failed.output_bytes / 2
        })
    }
}

impl<T: Send> Store<T> {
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

    /// Reads a table for a purge or a full disk, although [`Store::compact`] has paused that for
    /// other work. For a caller that has no other work. Returns false if there is no such table.
    ///
    /// # Errors
    /// If the log has stopped.
    pub fn read_urgent_table(
        &self,
        need: &dyn Fn(StreamId, Offset, Offset) -> NeededData,
    ) -> Result<bool> {
        let mut state = self.manifest_state();
        if state.compacting.is_running() {
            return Ok(false);
        }
        let is_pressed = state.compacting.survey.waste.is_pressed();
        self.attempt(Task::Compaction, || {
            Ok(self.survey_for_purge(&mut state, need)?
                || is_pressed && self.survey(&mut state, need))
        })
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
                if state.compacting.turns.may_read(self.retries.now()) {
                    if self.survey_for_purge(state, need)? || self.survey(state, need) {
                        return Ok(true);
                    }
                    state.compacting.turns.end();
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

    fn start_compaction(
        &self,
        state: &mut ManifestState,
        plan: Plan,
        is_check: bool,
    ) -> Result<bool> {
        let segment_bytes = self.segment_bytes()?;
        state.compacting.rewrite.iter_mut().for_each(|rewrite| rewrite.start(&plan));
        let further = if is_check { Vec::new() } else { self.further_rewrites(state, &plan)? };
        let inputs = plan.inputs_with(&further).map(retired).collect();
        let tools = Tools {
            context: Arc::clone(&self.context),
            disk: Arc::clone(&self.disk),
            log: Arc::clone(&self.backlog),
            directory_id: self.directory_id,
            guard: self.epochs.guard(Protects::Inputs(inputs)),
            next_no: state.compacting.next_no,
            segment_bytes,
            long_run_bytes: self.options.long_run_bytes,
            is_check,
        };
        let compaction = Compaction::start(plan, further, tools)?;
        state.compacting.running = Some(RunningCompaction::Running(Box::new(compaction)));
        Ok(true)
    }

    /// The length at which a segment is completed.
    fn segment_bytes(&self) -> Result<u64> {
        if self.is_remote() {
            return Ok(self.options.segment_bytes);
        }
        Ok(self.options.segment_bytes.min(self.space.rewritable_segment_bytes()?))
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
                for file_ref in &compaction.inputs {
                    if state.compacting.unreadable.remove(file_ref) {
                        self.retries.forget(&Task::Content(file_ref.path()));
                    }
                }
                for (file_ref, error) in unreadable {
                    state.compacting.unreadable.insert(file_ref);
                    // The file is surveyed again, and removed from this list if nothing in it is
                    // needed.
                    state.compacting.survey.waste.remove(file_ref);
                    self.retries.failed(Task::Content(file_ref.path()), error);
                }
            }
            Err(error) => return self.give_up(state, compaction, error),
        }
        Ok(true)
    }

    /// Ends a failed compaction, and removes its output.
    fn give_up(
        &self,
        state: &mut ManifestState,
        compaction: Box<Compaction>,
        error: Error,
    ) -> Result<bool> {
        let output_bytes = output_bytes(state, &compaction.inputs);
        drop(compaction);
        if error.kind != Kind::Full {
            return Err(error);
        }
        let available = self.space.available()?;
        // A quota, for example, can end without a change of the free space. So it is retried.
        if available / 2 > output_bytes.max(SEGMENT_BYTES_MIN) {
            return Err(error);
        }
        state.compacting.shortfall = Some(Shortfall { available, output_bytes });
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
        let inputs: Vec<_> = compaction.inputs.iter().copied().filter(named).collect();
        let numbers: BTreeSet<_> = inputs.iter().filter_map(|input| input.segment).collect();
        let mut written = compaction.take_written();
        written.sort_unstable_by_key(|segment| segment.no);
        let mut manifest = state.manifest.clone();
        manifest.files.retain(|(no, _)| !inputs.contains(&FileRef::log(*no)));
        let is_input = |segment: &mut Segment| numbers.contains(&segment.no);
        let replaced: Vec<_> = manifest.segments.extract_if(.., is_input).collect();
        // New segments have higher numbers than all others.
        manifest.segments.reserve_exact(written.len());
        manifest.segments.extend(&written);
        manifest.last_segment = state.compacting.next_no - 1;
        if let Err(error) = self.adopt(state, manifest) {
            compaction.give_back(written);
            return self.give_up(state, compaction, error);
        }
        self.location.replace_segments(&replaced, &written);
        let logs = inputs.iter().filter(|file_ref| file_ref.segment.is_none());
        let logs: BTreeSet<_> = logs.map(|file_ref| file_ref.file_no).collect();
        self.location.retire(&logs);
        // Lookups prefer an index in memory, so that has to go before its file can.
        self.release_logs_before(logs.last().map_or(0, |last| last + 1));
        self.epochs.retire(inputs.iter().copied().map(retired));
        state.compacting.forget(&inputs);
        state.compacting.note_segments(&state.manifest);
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
        let required =
            [self.plan_logs(&ready), self.plan_purge(state, &ready), plan_selected(state, &ready)];
        let merge = state.compacting.merges.plans(&state.compacting.unreadable).next();
        let survey = &state.compacting.survey;
        if required.iter().all(Option::is_none) && merge.is_none() && !survey.has_work() {
            return Ok(None);
        }
        let room =
            Room { available: self.space.available()?, shortfall: state.compacting.shortfall };
        let required = required.into_iter().flatten().map(|plan| shortened(state, plan, room));
        let required: Vec<_> = required.collect();
        let fits = |plan: &&Plan| room.fits(output_bytes(state, &plan.inputs));
        let usual = required.iter().chain(&merge).find(fits).cloned();
        let waste = || plan_waste(state, &ready, room);
        let fitting =
            if survey.waste.is_pressed() { waste().or(usual) } else { usual.or_else(waste) };
        if survey.waste.is_pressed() && survey.is_running() {
            return Ok(fitting);
        }
        // The estimate is too high for a file with deleted data that no survey has seen.
        let may_fit = |plan: &Plan| !room.would_fail_again(output_bytes(state, &plan.inputs));
        Ok(fitting.or_else(|| required.into_iter().find(may_fit)))
    }

    /// If `first` rewrites or merges segments, the plans of its kind that share its manifest.
    fn further_rewrites(&self, state: &ManifestState, first: &Plan) -> Result<Vec<Plan>> {
        if first.inputs.iter().any(|input| input.segment.is_none()) {
            return Ok(Vec::new());
        }
        // Their inputs are removed only at the end, so a nearly full disk takes one at a time.
        let ample = (self.space.available()? / 2).saturating_sub(SEGMENT_BYTES_MIN);
        let mut batch = RewriteBatch::new(&state.manifest, self.options.compact_bytes.min(ample));
        batch.add(output_bytes(state, &first.inputs));
        let is_purge = state.compacting.rewrite.as_ref().is_some_and(|purge| purge.needs(first));
        let of_its_kind: &mut dyn Iterator<Item = Plan> = match first.inputs[..] {
            [_] if is_purge => &mut purged_segments(state).map(rewrite_of),
            [_] => &mut wasteful_segments(state).map(rewrite_of),
            _ => &mut state.compacting.merges.plans(&state.compacting.unreadable),
        };
        let plans = of_its_kind.filter(|plan| plan != first);
        Ok(plans.take_while(|plan| batch.add(output_bytes(state, &plan.inputs))).collect())
    }

    /// The log files that can be compacted, in order.
    fn ready_logs(&self, state: &ManifestState) -> Vec<(FileNo, u64)> {
        let saved = state.manifest.saved();
        let hot = self.tail_cache.oldest_file().unwrap_or(FileNo::MAX);
        let ready = state.manifest.files.iter().filter(|(no, indexed)| {
            let is_readable = !state.compacting.unreadable.contains(&FileRef::log(*no));
            let is_due = *no < hot || *no <= state.compacting.last_selected;
            indexed.last_lsn <= saved && is_due && is_readable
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
}

/// About how many bytes a compaction writes at most.
fn output_bytes(state: &ManifestState, inputs: &[FileRef]) -> u64 {
    let waste = &state.compacting.survey.waste;
    let of_input = |input| Some(waste.output_bytes(input, len_of(&state.manifest, input)?));
    inputs.iter().copied().filter_map(of_input).sum()
}

/// A batch of log files without the last ones, for which there is no space. The first one remains.
fn shortened(state: &ManifestState, mut plan: Plan, room: Room) -> Plan {
    while plan.inputs.len() > 1 && !room.fits(output_bytes(state, &plan.inputs)) {
        plan.inputs.pop();
        plan.files[1] = plan.inputs.last().map_or(plan.files[0], |file_ref| file_ref.file_no);
    }
    plan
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

/// All log files with enough unneeded data. If there are none, the segment with the largest share
/// of it. Files whose needed data has no space are left out.
fn plan_waste(state: &ManifestState, ready: &[(FileNo, u64)], room: Room) -> Option<Plan> {
    let survey = &state.compacting.survey;
    let fits = |file_ref| room.fits(output_bytes(state, &[file_ref]));
    let is_ready = |no: &FileNo| ready.binary_search_by_key(no, |(no, _)| *no).is_ok();
    let wasteful = survey.waste.wasteful_logs().map(|(no, _)| no).filter(is_ready);
    let batch: Vec<_> =
        wasteful.filter(|no| fits(FileRef::log(*no))).take(BATCH_FILES_MAX).collect();
    if let Some(plan) = logs(&batch) {
        return Some(shortened(state, plan, room));
    }
    if survey.is_filling_batch() {
        return None;
    }
    wasteful_segments(state).find(|segment| fits(FileRef::of_segment(segment))).map(rewrite_of)
}

/// The segments in which a survey has found enough unneeded data, the largest share first.
fn wasteful_segments(state: &ManifestState) -> impl Iterator<Item = &Segment> {
    let waste = &state.compacting.survey.waste;
    waste.wasteful_segments().filter_map(|no| find_segment(&state.manifest, no)).filter(|segment| {
        let file_ref = FileRef::of_segment(segment);
        // An unreadable file can still be removed as a whole.
        waste.output_bytes(file_ref, segment.len) == 0
            || !state.compacting.unreadable.contains(&file_ref)
    })
}

/// The readable segments that a purge rewrites next.
pub(super) fn purged_segments(state: &ManifestState) -> impl Iterator<Item = &Segment> {
    let wasteful = state.compacting.rewrite.iter().flat_map(|rewrite| &rewrite.wasteful);
    wasteful.filter(|segment| !state.compacting.unreadable.contains(&FileRef::of_segment(segment)))
}

/// The plan that writes a segment again, without its unneeded data.
pub(super) fn rewrite_of(segment: &Segment) -> Plan {
    Plan { inputs: vec![FileRef::of_segment(segment)], files: segment.files, level: segment.level }
}

fn names(manifest: &Manifest, file_ref: FileRef) -> bool {
    len_of(manifest, file_ref).is_some()
}

/// The length of a file, if `manifest` names it.
fn len_of(manifest: &Manifest, file_ref: FileRef) -> Option<u64> {
    if let Some(no) = file_ref.segment {
        return find_segment(manifest, no).map(|segment| segment.len);
    }
    let at = manifest.files.binary_search_by_key(&file_ref.file_no, |(no, _)| *no).ok()?;
    Some(manifest.files[at].1.len)
}

fn retired(file_ref: FileRef) -> Retired {
    file_ref.segment.map_or(Retired::File(file_ref.file_no), Retired::Segment)
}
