//! Compaction: reads log files or segments, drops the data that is not needed, and writes segments
//! in which the bytes of each stream are contiguous. It runs in steps, so the caller can do other
//! work in between. It changes no files except its own new ones.
//!
//! If an input cannot be read, the output is discarded, and all remaining inputs are only checked.
//! This finds all unreadable inputs at once, and the next compaction excludes them.

mod merge;
mod output;
mod writer;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use headwater_core::ids::{Masks, Offset, StreamId};
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Kind, Result};
use headwater_format::log_file::FileNo;
use headwater_format::segment::{DIR, LEVEL_LAST, Segment, SegmentNo, parse_name, path};

pub(crate) use self::merge::{Runs, SourceRun};
pub use self::output::NeededData;
use self::output::{OutputRun, Part};
use self::writer::{Begin, SegmentWriter};
use crate::epochs::EpochGuard;
use crate::location::FileRef;
use crate::read::{ReadContext, Reader};
use crate::replay_backlog::ReplayBacklog;

/// A segment of long runs is final from this many quarters of the full length on. Shorter ones are
/// merged, so that the number of files stays small.
const FINAL_QUARTERS: u64 = 3;
/// After a rewrite, a final segment stays final down to this length. A merge would write its bytes
/// once more, together with those of another age.
const STILL_FINAL_BYTES_MIN: u64 = 8 << 20;
/// Small runs take time too, so each operation counts as this many bytes.
pub(crate) const RUN_COST_BYTES: u64 = 256;

/// The inputs and the output of a compaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Plan {
    /// The log files and segments to read. No other file may have data between theirs.
    pub(crate) inputs: Vec<FileRef>,
    /// The first and the last log file that the output replaces.
    pub(crate) files: [FileNo; 2],
    /// The level of the output that is not final. [`LEVEL_LAST`] for the rewrite of a final
    /// segment, where such output begins at level 0 again.
    pub(crate) level: u32,
}

impl Plan {
    /// Its inputs, and those of `further` plans.
    pub(crate) fn inputs_with<'a>(&'a self, further: &'a [Self]) -> impl Iterator<Item = FileRef> {
        self.inputs.iter().chain(further.iter().flat_map(|plan| &plan.inputs)).copied()
    }
}

/// A running compaction. Dropping it removes its output.
pub(crate) struct Compaction {
    /// The inputs of all its plans.
    pub(crate) inputs: Vec<FileRef>,
    plan: Plan,
    /// The plans after this one. Each gets segments of its own.
    further: VecDeque<Plan>,
    context: Arc<ReadContext>,
    disk: Arc<dyn Disk>,
    log: Arc<ReplayBacklog>,
    directory_id: u128,
    next_no: SegmentNo,
    segment_bytes: u64,
    long_run_bytes: u64,
    /// Prevents the removal of the inputs.
    _guard: EpochGuard,
    sources: Vec<Runs>,
    /// The remaining runs of the current stream.
    pieces: VecDeque<OutputRun>,
    /// The masks of that stream.
    masks: Masks,
    copying: Option<Copying>,
    short: Option<SegmentWriter>,
    long: Option<SegmentWriter>,
    written: Vec<Segment>,
    /// Whether the inputs are only checked, without output.
    is_check: bool,
    unreadable: Vec<Unreadable>,
    /// The error that started the check, until an input is found to be its cause.
    unexplained: Option<Error>,
    /// The bytes that its steps have counted so far.
    pub(crate) spent: u64,
}

/// An input that cannot be read, with the error.
pub(crate) type Unreadable = (FileRef, Error);

struct Copying {
    reader: Reader,
    long: bool,
    begin: Begin,
    parts: Vec<Part>,
}

/// The state of a compaction after a step.
#[derive(Debug)]
pub(crate) enum Progress {
    /// More steps are needed.
    More,
    /// All output files and their names are durable.
    Finished,
    /// The inputs were only checked. These cannot be read, all others can.
    Checked(Vec<Unreadable>),
}

/// The parameters of a compaction.
pub(crate) struct Tools {
    pub(crate) context: Arc<ReadContext>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) log: Arc<ReplayBacklog>,
    pub(crate) directory_id: u128,
    pub(crate) guard: EpochGuard,
    pub(crate) next_no: SegmentNo,
    /// See [`crate::Options`].
    pub(crate) segment_bytes: u64,
    pub(crate) long_run_bytes: u64,
    /// Whether to only check the inputs, because one of them could not be read earlier.
    pub(crate) is_check: bool,
}

impl Compaction {
    /// Opens the inputs. If some cannot be read, the compaction only checks the others.
    ///
    /// # Errors
    /// If too many files are open.
    pub(crate) fn start(plan: Plan, further: Vec<Plan>, tools: Tools) -> Result<Self> {
        let Tools { context, disk, log, directory_id, guard, next_no, .. } = tools;
        let Tools { segment_bytes, long_run_bytes, is_check, .. } = tools;
        let mut compaction = Self {
            inputs: plan.inputs_with(&further).collect(),
            further: further.into(),
            is_check,
            unreadable: Vec::new(),
            unexplained: None,
            spent: 0,
            plan,
            context,
            disk,
            log,
            directory_id,
            next_no,
            segment_bytes,
            long_run_bytes,
            _guard: guard,
            sources: Vec::new(),
            pieces: VecDeque::new(),
            masks: Masks::default(),
            copying: None,
            short: None,
            long: None,
            written: Vec::new(),
        };
        compaction.open_sources()?;
        Ok(compaction)
    }

    fn open_sources(&mut self) -> Result<()> {
        self.sources.clear();
        for source in &self.plan.inputs {
            match Runs::open(&self.context.location, *source) {
                Ok(runs) => self.sources.push(runs),
                Err(error) => self.unreadable.push((*source, blame(error)?)),
            }
        }
        if !self.unreadable.is_empty() {
            self.give_up_outputs();
        }
        Ok(())
    }

    /// The segments that are complete.
    pub(crate) fn written(&self) -> &[Segment] {
        &self.written
    }

    /// Returns the written segments. They are then kept when the compaction is dropped.
    pub(crate) fn take_written(&mut self) -> Vec<Segment> {
        std::mem::take(&mut self.written)
    }

    /// Takes the segments back, so that they are removed with the compaction.
    pub(crate) fn give_back(&mut self, written: Vec<Segment>) {
        self.written = written;
    }

    /// The number of the next segment.
    pub(crate) fn next_no(&self) -> SegmentNo {
        self.next_no
    }

    /// Continues for about `budget` bytes. `need` returns the needed part of a range of a stream.
    ///
    /// # Errors
    /// `Full` or `Io`, if writing fails or reads fail temporarily. The compaction cannot continue
    /// then.
    pub(crate) fn step(
        &mut self,
        budget: u64,
        need: &dyn Fn(StreamId, Offset, Offset) -> NeededData,
    ) -> Result<Progress> {
        let end = self.spent.saturating_add(budget);
        while self.spent < end {
            if let Some(copying) = self.copying.take() {
                self.spent += self.copy(copying)?;
            } else if let Some(piece) = self.pieces.pop_front() {
                self.begin(piece)?;
            } else {
                match merge::next_stream(&mut self.sources, &self.context.location) {
                    Ok(runs) if runs.is_empty() => return self.finish(),
                    Ok(runs) => {
                        // A segment ends only between two runs.
                        let joined_bytes_max = self.segment_bytes.max(self.long_run_bytes);
                        (self.pieces, self.masks) =
                            output::of_stream(&runs, joined_bytes_max, need);
                    }
                    Err(error) => self.leave_source(error)?,
                }
            }
            self.spent += RUN_COST_BYTES;
        }
        Ok(Progress::More)
    }

    /// Starts to write a run, with its first bytes.
    fn begin(&mut self, mut piece: OutputRun) -> Result<()> {
        if self.is_check && piece.parts.len() != 1 {
            // Each input is checked separately, because only some may be unreadable.
            self.check_each(piece.begin, piece.parts);
            return Ok(());
        }
        let Range { start, end } = piece.bytes;
        let (mut begin, parts) = (piece.begin, std::mem::take(&mut piece.parts));
        let is_known = |part: &Part| {
            self.unreadable.iter().any(|(source, _)| is_same_file(*source, part.source))
        };
        if self.is_check && parts.iter().any(is_known) {
            return Ok(());
        }
        let path = parts.iter().rev().map(|part| part.source).collect();
        let mut reader =
            Reader::over(Arc::clone(&self.context), begin.stream, path, start, end).with_times();
        reader.mask(&self.masks);
        let first = match reader.next() {
            Ok(first) => first,
            Err(error) => return self.leave(begin, &parts, error),
        };
        self.spent += first.as_ref().map_or(0, |chunk| chunk.bytes.len() as u64);
        let has_gap = begin.follows_gap() || self.is_before_gap();
        let long = end.since(start) >= self.long_run_bytes && !has_gap;
        if !self.is_check {
            if let Some(chunk) = &first {
                begin.span.first_record = chunk.record;
            }
            let writer = self.writer(long)?;
            writer.begin(begin);
            match &first {
                None => return self.end_run(long),
                Some(chunk) => writer.push(chunk)?,
            }
        }
        self.copying = Some(Copying { reader, long, begin, parts });
        Ok(())
    }

    /// Copies some bytes of the current run, and returns their number.
    fn copy(&mut self, mut copying: Copying) -> Result<u64> {
        let long = copying.long;
        let chunk = match copying.reader.next() {
            Ok(Some(chunk)) => chunk,
            Ok(None) if self.is_check => return Ok(0),
            Ok(None) => return self.end_run(long).map(|()| 0),
            Err(error) => return self.leave(copying.begin, &copying.parts, error).map(|()| 0),
        };
        if !self.is_check {
            self.writer(long)?.push(&chunk)?;
        }
        self.copying = Some(copying);
        Ok(chunk.bytes.len() as u64)
    }

    /// Handles a run that cannot be read: finds the input that causes the error, and continues with
    /// the others.
    fn leave(&mut self, begin: Begin, parts: &[Part], error: Error) -> Result<()> {
        let error = blame(error)?;
        self.give_up_outputs();
        let is_named = |part: &&Part| part.source.path() == error.at.path;
        match (parts.iter().find(is_named), parts) {
            (Some(part), _) | (None, [part]) => self.blame_input(part.source, error),
            (None, _) => self.unexplained = Some(error),
        }
        // If the unreadable input is known, it is skipped.
        self.check_each(begin, parts.to_vec());
        Ok(())
    }

    /// Handles an input whose table cannot be read further.
    fn leave_source(&mut self, error: Error) -> Result<()> {
        let error = blame(error)?;
        let source =
            self.sources.iter().map(Runs::source).find(|source| source.path() == error.at.path);
        let Some(source) = source else { return Err(error) };
        self.sources.retain(|runs| runs.source() != source);
        self.give_up_outputs();
        self.blame_input(source, error);
        Ok(())
    }

    fn blame_input(&mut self, source: FileRef, error: Error) {
        let input = self.plan.inputs.iter().find(|input| is_same_file(**input, source)).copied();
        self.unreadable.push((input.unwrap_or(source), error));
    }

    /// Reads the part of a run in each input, without writing.
    fn check_each(&mut self, begin: Begin, parts: Vec<Part>) {
        for part in parts.into_iter().rev() {
            let bytes = part.bytes.clone();
            self.pieces.push_front(OutputRun { begin, bytes, parts: vec![part] });
        }
    }

    fn give_up_outputs(&mut self) {
        self.is_check = true;
        (self.short, self.long) = (None, None);
        self.remove_written();
    }

    fn remove_written(&mut self) {
        for segment in self.written.drain(..) {
            // If a file cannot be removed, the next start removes it.
            drop(self.disk.remove(&path(segment.no)));
        }
    }

    fn writer(&mut self, long: bool) -> Result<&mut SegmentWriter> {
        let output = if long { &mut self.long } else { &mut self.short };
        if let Some(writer) = output {
            return Ok(writer);
        }
        let (disk, log, no) = (Arc::clone(&self.disk), Arc::clone(&self.log), self.next_no);
        self.next_no += 1;
        Ok(output.insert(SegmentWriter::create(disk, log, no, self.directory_id)?))
    }

    fn end_run(&mut self, long: bool) -> Result<()> {
        let (limit, may_finish) = (self.segment_bytes, !self.is_before_gap());
        let writer = self.writer(long)?;
        writer.end();
        if writer.len() >= limit && may_finish {
            self.finish_segment(long)?;
        }
        Ok(())
    }

    /// Whether the next run replaces the same log files as the current one. Lookups expect both in
    /// the same segment.
    fn is_before_gap(&self) -> bool {
        self.pieces.front().is_some_and(|next| next.begin.follows_gap())
    }

    fn finish_segment(&mut self, long: bool) -> Result<()> {
        let output = if long { &mut self.long } else { &mut self.short };
        if let Some(writer) = output.take() {
            let nearly_full = self.segment_bytes / 4 * FINAL_QUARTERS;
            let level = match self.plan.level {
                _ if long && writer.len() >= nearly_full => LEVEL_LAST,
                LEVEL_LAST if !long || writer.len() < STILL_FINAL_BYTES_MIN => 0,
                level => level,
            };
            // Merges find a group by the files of its plan. Lookups gain from a narrower range.
            let files = if level == LEVEL_LAST { writer.files } else { self.plan.files };
            self.written.push(writer.finish(level, files)?);
        }
        Ok(())
    }

    /// Ends the current plan.
    fn finish(&mut self) -> Result<Progress> {
        self.finish_segment(false)?;
        self.finish_segment(true)?;
        if let Some(next) = self.further.pop_front() {
            self.plan = next;
            return self.open_sources().map(|()| Progress::More);
        }
        if self.is_check {
            let unreadable = std::mem::take(&mut self.unreadable);
            return match self.unexplained.take().filter(|_| unreadable.is_empty()) {
                Some(error) => Err(error),
                None => Ok(Progress::Checked(unreadable)),
            };
        }
        if !self.written.is_empty() {
            let synced = self.disk.sync_dir(DIR);
            synced.map_err(|e| Error::io(DIR, "syncing the directory", e))?;
        }
        Ok(Progress::Finished)
    }
}

impl Drop for Compaction {
    fn drop(&mut self) {
        self.remove_written();
    }
}

fn is_same_file(one: FileRef, other: FileRef) -> bool {
    one.segment == other.segment && (one.segment.is_some() || one.file_no == other.file_no)
}

/// Returns `error` if an input may have caused it. Fails with it if the cause is something else,
/// such as too many open files.
fn blame(error: Error) -> Result<Error> {
    let is_of_input = matches!(error.kind, Kind::Corrupt | Kind::Format | Kind::Io);
    if is_of_input && !error.lacks_descriptors() { Ok(error) } else { Err(error) }
}

/// Removes segments that are not `named`: output of unfinished compactions, and replaced segments
/// that were not removed. Returns false if any of them may be left.
pub(crate) fn remove_unnamed(disk: &dyn Disk, named: &[Segment]) -> bool {
    let Ok(names) = disk.list(DIR) else { return false };
    let mut has_removed_all = true;
    for no in names.iter().filter_map(|name| parse_name(name)) {
        if named.binary_search_by_key(&no, |segment| segment.no).is_err() {
            has_removed_all &= disk.remove(&path(no)).is_ok();
        }
    }
    has_removed_all
}
