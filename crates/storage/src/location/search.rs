//! Finds the files with a range of a stream in an object store, where each step of a walk would
//! cost round trips. It searches many files at a time, and each part of the stream that it finds
//! rules out the files before or after it.

use std::collections::{BTreeMap, BTreeSet};

use headwater_core::ids::StreamId;
use headwater_format::error::Result;
use headwater_format::log_file::FileNo;
use headwater_format::segment::SegmentNo;

use super::{Blocking, FileRef, Found, Index, Key, Location};

/// The most log files that one round searches. They are few, and all streams share their tables.
const ROUND_LOGS_MAX: usize = 128;
/// The segments of one round. It has more if the round before has not ruled out half of the files.
const ROUND_SEGMENTS: usize = 16;
const ROUND_SEGMENTS_MAX: usize = 60;
/// The most log files at which one round looks for these segments.
const ROUND_SAMPLES_MAX: usize = 1024;

/// A file that may have the stream's entries of the log files from `oldest` to `file.file_no`.
#[derive(Clone, Copy)]
struct Candidate {
    file: FileRef,
    oldest: FileNo,
}

struct Search {
    stream: StreamId,
    /// The first and the last position of the range.
    keys: [Key; 2],
    /// The log files whose entries may be in the range, and were not found yet.
    oldest: FileNo,
    newest: FileNo,
    /// The candidates to try in memory, the next one last.
    untried: Vec<Candidate>,
    /// Those whose index is not in memory.
    uncached: Vec<Candidate>,
    /// The segments that have become candidates.
    seen: BTreeSet<SegmentNo>,
    samples: Samples,
    /// By their newest log file.
    found: BTreeMap<FileNo, Found>,
}

/// Log files at even distances, which halve after each pass. They are the odd multiples of a power
/// of two, so that different searches share their first segments.
struct Samples {
    distance: FileNo,
    /// This pass continues at or before this file.
    next: FileNo,
}

impl Location {
    /// The parts of `stream` from the first to the last of `keys`, in order. Those in retired or
    /// unreadable files are missing. So are those whose index is not in memory, unless the search
    /// may wait.
    pub(crate) fn search(
        &self,
        stream: StreamId,
        keys: [Key; 2],
        blocking: Blocking,
    ) -> Result<Vec<Found>> {
        let mut search = Search::new(&self.index.read(), stream, keys);
        let mut files_before = FileNo::MAX;
        loop {
            let is_slow = search.open_files() > files_before / 2;
            let width = if is_slow { ROUND_SEGMENTS_MAX } else { ROUND_SEGMENTS };
            self.search_in_memory(&mut search, width);
            files_before = search.open_files();
            let round = search.next_round().filter(|_| blocking == Blocking::Allowed);
            let Some(round) = round else { break };
            let newest = |candidate: &Candidate| {
                self.newest_part(stream, search.limited(*candidate), Blocking::DiskOnly)
            };
            for (candidate, found) in round.iter().zip(self.side_by_side(&round, newest)?) {
                search.add(*candidate, found.flatten());
            }
        }
        Ok(search.found.into_values().filter(|part| part.span.len > 0).collect())
    }

    /// Takes steps of a walk and samples in turn. It ends when the walk cannot continue in memory,
    /// and `width` further segments wait for a round.
    fn search_in_memory(&self, search: &mut Search, width: usize) {
        let mut last_step = None;
        for taken in 0.. {
            while let Some(candidate) = search.untried.pop() {
                if search.is_open(candidate) {
                    let file = search.limited(candidate);
                    match self.newest_part(search.stream, file, Blocking::Forbidden) {
                        Ok(found) => search.add(candidate, found),
                        Err(_not_in_memory) => search.uncached.push(candidate),
                    }
                }
            }
            let has_room = taken < ROUND_SAMPLES_MAX && search.uncached_segments() <= width;
            let sample = has_room.then(|| search.samples.take(search.oldest, search.newest));
            let has_moved = last_step.replace(search.newest) != Some(search.newest);
            let files = [sample.flatten(), has_moved.then_some(search.newest)];
            if search.open_files() == 0 || files == [None, None] {
                break;
            }
            for no in files.into_iter().flatten() {
                search.add_segments_of(&self.index.read(), no);
            }
        }
    }
}

impl Samples {
    /// The next one from `oldest` to `newest`. `None` if all of these files were taken.
    fn take(&mut self, oldest: FileNo, newest: FileNo) -> Option<FileNo> {
        while let Some(multiple) = self.next.min(newest).checked_div(self.distance) {
            let odd = multiple.checked_sub(1).map(|below| (below | 1) * self.distance);
            if let Some(no) = odd.filter(|no| *no >= oldest) {
                self.next = no - 1;
                return Some(no);
            }
            *self = Self { distance: self.distance / 2, next: FileNo::MAX };
        }
        None
    }
}

impl Search {
    /// Begins with the log files that are not retired.
    fn new(index: &Index, stream: StreamId, keys: [Key; 2]) -> Self {
        let logs: BTreeSet<_> = index.indexed.keys().chain(index.warm.keys()).copied().collect();
        let live = logs.difference(&index.retired);
        Self {
            stream,
            keys,
            oldest: 1,
            newest: index.head(stream),
            untried: live.map(|no| Candidate { file: FileRef::log(*no), oldest: *no }).collect(),
            uncached: Vec::new(),
            seen: BTreeSet::new(),
            samples: Samples { distance: 1 << (FileNo::BITS - 1), next: FileNo::MAX },
            found: BTreeMap::new(),
        }
    }

    /// Makes candidates of the segments that replace log file `no`.
    fn add_segments_of(&mut self, index: &Index, no: FileNo) {
        for segment in index.segments.covering(self.stream, no) {
            if self.seen.insert(segment.no) {
                let [oldest, file_no] = segment.files;
                let file = FileRef { file_no, segment: Some(segment.no) };
                self.untried.push(Candidate { file, oldest });
            }
        }
    }

    /// How many log files are not ruled out.
    fn open_files(&self) -> FileNo {
        self.newest.saturating_sub(self.oldest - 1)
    }

    fn uncached_segments(&self) -> usize {
        let segments = self.uncached.iter().filter(|candidate| candidate.file.segment.is_some());
        segments.filter(|candidate| self.is_open(**candidate)).count()
    }

    fn is_open(&self, candidate: Candidate) -> bool {
        candidate.oldest.max(self.oldest) <= candidate.file.file_no.min(self.newest)
    }

    /// The candidate without the log files that are ruled out.
    fn limited(&self, Candidate { file, oldest }: Candidate) -> FileRef {
        FileRef { file_no: file.file_no.min(self.newest).max(oldest), ..file }
    }

    /// Takes the candidates for one round: first those for the next step of a walk, then log files,
    /// and the sampled segments. `None` if a walk would end here.
    fn next_round(&mut self) -> Option<Vec<Candidate>> {
        let mut rest = std::mem::take(&mut self.uncached);
        rest.retain(|it| self.is_open(*it));
        let is_next = |it: &mut Candidate| it.file.file_no >= self.newest;
        let mut round: Vec<_> = rest.extract_if(.., is_next).collect();
        if round.is_empty() {
            return None;
        }
        round.extend(rest.extract_if(.., |it| it.file.segment.is_none()).take(ROUND_LOGS_MAX));
        round.extend(rest.extract_if(.., |candidate| candidate.file.segment.is_some()));
        self.uncached = rest;
        Some(round)
    }

    /// Adds the newest part that `candidate` has.
    fn add(&mut self, candidate: Candidate, found: Option<Found>) {
        let Some(part @ Found { file, oldest, span }) = found else { return };
        // Only a damaged index names a previous file that is not older.
        let previous = span.prev_file.min(oldest.saturating_sub(1));
        let [first, last] = self.keys;
        if first.is_from_start_of(&span) {
            let after = file.file_no.saturating_add(1);
            self.oldest = self.oldest.max(after);
        } else if previous >= candidate.oldest {
            let file = FileRef { file_no: previous, ..file };
            self.untried.push(Candidate { file, ..candidate });
        }
        if last.is_before_end_of(&span) || !last.is_from_start_of(&span) {
            self.newest = self.newest.min(previous);
        }
        if first.is_before_end_of(&span) && last.is_from_start_of(&span) {
            self.found.insert(file.file_no, part);
        }
        // Follows the walk through the parts that are known.
        while let Some((_, next)) = self.found.range(self.newest..).next()
            && next.oldest <= self.newest
            && self.newest > 0
        {
            self.newest = next.span.prev_file.min(next.oldest.saturating_sub(1));
        }
    }
}
