//! A stream's data is addressed by the log file to which it was written. After compaction, a lookup
//! must find the segments that replace that file. Each segment replaces a range of log files, and
//! these ranges overlap and differ much in length. Commits wait for the lock of the index, so
//! neither a lookup nor a change may scan all segments.
//!
//! This index divides the ranges into classes by the power of two of their length, and sorts each
//! class by the start of the range. The class limits the length, so a range that contains a given
//! log file starts at most that far before it. A lookup therefore scans only a short part of each
//! class.

use std::collections::BTreeSet;

use headwater_core::ids::StreamId;
use headwater_format::log_file::FileNo;
use headwater_format::segment::{Segment, SegmentNo};

/// The segments that are not retired.
#[derive(Default)]
pub(super) struct SegmentIndex {
    entries: BTreeSet<IndexedSegment>,
    /// The classes that any entry has had.
    classes: BTreeSet<u32>,
}

/// What lookups need of a [`Segment`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct IndexedSegment {
    /// The last log file is less than `2 << class` after the first one.
    class: u32,
    pub(super) files: [FileNo; 2],
    pub(super) no: SegmentNo,
    streams: [StreamId; 2],
}

const _: () = assert!(size_of::<IndexedSegment>() == 32, "memory has one for each segment");

impl IndexedSegment {
    fn of(&Segment { no, files, streams, .. }: &Segment) -> Self {
        let class = files[1].saturating_sub(files[0]).max(1).ilog2();
        Self { class, files, no, streams }
    }
}

impl SegmentIndex {
    pub(super) fn new(segments: &[Segment]) -> Self {
        let entries: BTreeSet<_> = segments.iter().map(IndexedSegment::of).collect();
        Self { classes: entries.iter().map(|entry| entry.class).collect(), entries }
    }

    pub(super) fn insert(&mut self, segment: &Segment) {
        let entry = IndexedSegment::of(segment);
        self.classes.insert(entry.class);
        self.entries.insert(entry);
    }

    pub(super) fn remove(&mut self, segment: &Segment) {
        self.entries.remove(&IndexedSegment::of(segment));
    }

    /// The segments that may have the content of log file `no` for `stream`, the oldest one first.
    pub(super) fn covering(&self, stream: StreamId, no: FileNo) -> Vec<IndexedSegment> {
        let covers = |entry: &IndexedSegment| {
            no <= entry.files[1] && (entry.streams[0]..=entry.streams[1]).contains(&stream)
        };
        let mut covering: Vec<_> = self.near(no).filter(covers).collect();
        covering.sort_unstable_by_key(|entry| entry.no);
        covering
    }

    /// The entries that start at log file `no`, or so shortly before it that they may contain it.
    fn near(&self, no: FileNo) -> impl Iterator<Item = IndexedSegment> {
        self.classes.iter().flat_map(move |&class| {
            let reach = FileNo::MAX >> (FileNo::BITS - 1 - class);
            let files = [no.saturating_sub(reach), 0];
            let start = IndexedSegment { class, files, no: 0, streams: [StreamId(0); 2] };
            let entries = self.entries.range(start..).copied();
            entries.take_while(move |entry| entry.class == class && entry.files[0] <= no)
        })
    }
}

#[cfg(test)]
mod tests {
    use headwater_testkit::Rng;

    use super::*;

    fn segment(no: SegmentNo, files: [FileNo; 2], streams: [u64; 2]) -> Segment {
        Segment { no, level: 0, files, streams: streams.map(StreamId), len: 1 }
    }

    #[test]
    fn it_finds_the_same_segments_as_a_scan_through_random_changes() {
        let mut rng = Rng::new(1);
        let mut all = vec![segment(0, [0, FileNo::MAX], [0, 9])];
        let mut index = SegmentIndex::new(&all);
        for no in 1..400 {
            let first = FileNo::try_from(rng.below(100)).unwrap();
            let last = first + rng.pick(&[0, 1, 2, 3, 4, 7, 8, 63, 64]);
            let new = segment(no, [first, last], [rng.below(5), 4 + rng.below(5)]);
            index.insert(&new);
            all.push(new);
            if rng.one_in(3) {
                index.remove(&all.remove(all.len() / 2));
            }
            for file in [0, first, last, last + 1, FileNo::MAX] {
                let stream = StreamId(rng.below(10));
                let scanned = all.iter().filter(|segment| segment.covers(stream, file));
                let scanned: Vec<_> = scanned.map(IndexedSegment::of).collect();
                assert_eq!(index.covering(stream, file), scanned);
            }
        }
    }

    #[test]
    fn a_lookup_visits_few_entries_although_one_segment_spans_all_others() {
        let short = (1..10_000).map(|no| segment(no, [5 * no, 5 * no + 4], [0, 9]));
        let all: Vec<_> = short.chain([segment(0, [1, 50_000], [0, 9])]).collect();
        let index = SegmentIndex::new(&all);
        for file in [5, 25_001, 49_999] {
            assert!((2..=3).contains(&index.near(file).count()));
        }
    }
}
