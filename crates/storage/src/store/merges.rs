//! Each compaction of log files writes new segments, so a stream that grows slowly ends up in many
//! small parts, and reading it takes a read for each. Merging segments joins these parts, but
//! rewrites their bytes, so it must not happen too often. This module selects what to merge.
//!
//! The *level* of a segment says how often its bytes were merged. The segments of one level that
//! replace the same log files are a *group*. When a level has [`MERGE_FAN`] groups, the oldest ones
//! are merged into one group of the next level. Lower levels come first.
//!
//! Two kinds of segment are left alone: *final* ones, whose streams already have long contiguous
//! parts, and those of a group that is larger than [`GROUP_BYTES_MAX`].

use std::collections::{BTreeMap, BTreeSet};

use headwater_format::log_file::FileNo;
use headwater_format::segment::{LEVEL_LAST, Segment};

use crate::compaction::Plan;
use crate::location::FileRef;

/// The number of groups that triggers the merge of a level.
const MERGE_FAN: usize = 8;
/// A larger group is not merged again. Log files wait for a running merge, and the segments of
/// short streams never become final, so their merges would grow with the store.
const GROUP_BYTES_MAX: u64 = 4 << 30;

/// The groups that may be merged, by their level and their log files.
#[derive(Default)]
pub(super) struct Merges(BTreeMap<u32, BTreeMap<[FileNo; 2], Group>>);

#[derive(Default)]
struct Group {
    segments: Vec<FileRef>,
    bytes: u64,
}

impl Merges {
    pub(super) fn among(segments: &[Segment]) -> Self {
        let Self(mut levels) = Self::default();
        for segment in segments.iter().filter(|segment| segment.level != LEVEL_LAST) {
            let group = levels.entry(segment.level).or_default().entry(segment.files).or_default();
            group.segments.push(FileRef::of_segment(segment));
            group.bytes = group.bytes.saturating_add(segment.len);
        }
        for groups in levels.values_mut() {
            groups.retain(|_, group| group.bytes <= GROUP_BYTES_MAX);
        }
        Self(levels)
    }

    /// The merges that are due: those of the lowest level first, and there the oldest.
    pub(super) fn plans(&self, unreadable: &BTreeSet<FileRef>) -> impl Iterator<Item = Plan> {
        let is_readable = move |segment: &FileRef| !unreadable.contains(segment);
        self.0.iter().flat_map(move |(level, groups)| {
            let mut readable =
                groups.iter().filter(move |(_, group)| group.segments.iter().any(is_readable));
            std::iter::from_fn(move || {
                let mut plan =
                    Plan { inputs: Vec::new(), files: [FileNo::MAX, 0], level: level + 1 };
                for _ in 0..MERGE_FAN {
                    let ([first, last], group) = readable.next()?;
                    plan.files = [plan.files[0].min(*first), plan.files[1].max(*last)];
                    plan.inputs.extend(group.segments.iter().copied().filter(is_readable));
                }
                Some(plan)
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use headwater_core::ids::StreamId;

    use super::*;

    #[test]
    fn a_merge_has_at_most_512_full_segments() {
        let inputs = |groups: u32, group_len: u32| {
            let segment = |no| {
                let files = [no / group_len; 2];
                Segment { no, level: 2, files, streams: [StreamId(1); 2], len: 64 << 20 }
            };
            let segments: Vec<_> = (0..groups * group_len).map(segment).collect();
            Merges::among(&segments).plans(&BTreeSet::new()).next().map(|plan| plan.inputs.len())
        };
        assert_eq!([inputs(7, 64), inputs(20, 64), inputs(20, 65)], [None, Some(512), None]);
    }
}
