//! Plans the runs that a compaction writes for one stream: it leaves out the bytes that are not
//! needed, and joins adjacent runs.

use std::collections::VecDeque;
use std::ops::Range;

use headwater_core::ids::{Masks, Offset, StreamId};
use headwater_format::footer::StreamPart;
use smallvec::SmallVec;

use super::merge::SourceRun;
use super::writer::Begin;
use crate::location::FileRef;

/// The maximum length of a run. Positions in a segment have 32 bits.
const RUN_BYTES_MAX: u64 = 1 << 30;

/// The data of a part of a stream that is still needed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NeededData {
    /// The needed messages, in ascending order and with gaps between the ranges. They may reach
    /// beyond the part.
    pub ranges: SmallVec<[Range<Offset>; 1]>,
    /// Whether data before this part is needed.
    pub older: bool,
    /// The redacted ranges of the stream, whose original bytes are not needed.
    pub masks: Masks,
}

/// A run to write.
pub(super) struct OutputRun {
    pub(super) begin: Begin,
    pub(super) bytes: Range<Offset>,
    /// The parts to read its bytes from, oldest first.
    pub(super) parts: Vec<Part>,
}

/// The part of a run that is in one input.
#[derive(Clone)]
pub(super) struct Part {
    pub(super) source: FileRef,
    pub(super) bytes: Range<Offset>,
}

impl NeededData {
    /// All data from a message boundary on is needed, or none.
    pub fn starting_at(from: Option<Offset>, older: bool) -> Self {
        let ranges = from.into_iter().map(|from| from..Offset(u64::MAX)).collect();
        Self { ranges, older, masks: Masks::default() }
    }

    /// The needed ranges inside `span`.
    pub(crate) fn within(&self, span: StreamPart) -> impl Iterator<Item = Range<Offset>> {
        let cut = move |it: &Range<Offset>| it.start.max(span.first)..it.end.min(span.end());
        self.ranges.iter().map(cut).filter(|range| !range.is_empty())
    }
}

/// The output for the runs of one stream, and the masks to apply to it. The runs are in ascending
/// order, and are joined up to `joined_bytes_max`.
pub(super) fn of_stream(
    runs: &[SourceRun],
    joined_bytes_max: u64,
    need: &dyn Fn(StreamId, Offset, Offset) -> NeededData,
) -> (VecDeque<OutputRun>, Masks) {
    let (mut output, mut masks) = (VecDeque::new(), Masks::default());
    for same_files in runs.chunk_by(|one, next| one.files == next.files) {
        let (first, last) = (&same_files[0], &same_files[same_files.len() - 1]);
        let (mut parts, mut needs_older) = (Vec::new(), false);
        for run in same_files {
            let needed = need(run.stream, run.span.first, run.span.end());
            parts.extend(needed.within(run.span).map(|bytes| Part { source: run.source, bytes }));
            needs_older |= needed.older;
            masks = needed.masks.with(&masks);
        }
        match (&parts[..], output.back_mut()) {
            ([], _) if needs_older => output.push_back(OutputRun::empty(first, last.span)),
            ([part], Some(before)) if before.joins(first, part, joined_bytes_max) => {
                (before.bytes.end, before.begin.files[1]) = (part.bytes.end, first.files[1]);
                before.parts.append(&mut parts);
            }
            _ => output.extend(parts.into_iter().enumerate().map(|(at, part)| {
                let prev_file = if at == 0 { first.span.prev_file } else { first.files[0] };
                OutputRun::of(first, StreamPart { prev_file, ..first.span }, part)
            })),
        }
    }
    (output, masks)
}

impl OutputRun {
    /// A run with `part` of the log files that `run` replaces. Its first record is known when its
    /// first bytes are read.
    fn of(run: &SourceRun, span: StreamPart, part: Part) -> Self {
        let span = StreamPart { first: part.bytes.start, len: 0, records: 0, ..span };
        let begin = Begin { stream: run.stream, span, files: run.files };
        Self { begin, bytes: part.bytes.clone(), parts: vec![part] }
    }

    /// A run at the end of `dropped` that only leads readers to the data before `run`.
    fn empty(run: &SourceRun, dropped: StreamPart) -> Self {
        let (first, first_record) = (dropped.end(), dropped.record_end());
        let span = StreamPart { first, first_record, len: 0, records: 0, ..run.span };
        let begin = Begin { stream: run.stream, span, files: run.files };
        Self { begin, bytes: first..first, parts: Vec::new() }
    }

    /// Whether `part` of `run` can be added to this run. Runs beside a gap keep their log files.
    fn joins(&self, run: &SourceRun, part: &Part, bytes_max: u64) -> bool {
        let [oldest, newest] = self.begin.files;
        let touches = !self.bytes.is_empty() && self.bytes.end == part.bytes.start;
        let is_next = (oldest..=newest).contains(&run.span.prev_file);
        let fits = || part.bytes.end.since(self.bytes.start) <= bytes_max.min(RUN_BYTES_MAX);
        touches && is_next && !self.begin.follows_gap() && fits()
    }
}
