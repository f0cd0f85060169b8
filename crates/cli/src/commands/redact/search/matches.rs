//! Collects the ranges of a stream that have the text.

use std::ops::Range;

/// The most ranges that the server takes for one stream. Several requests would not help, and a
/// failure between them could leave the rest of a match, which no later search finds.
pub(crate) const RANGES_MAX: usize = 10_000;

/// Where a search has found the text.
#[derive(Debug)]
pub(crate) struct Matches {
    ranges: Vec<Range<u64>>,
    merges_adjacent: bool,
    has_too_many: bool,
    outside: Option<u64>,
}

impl Matches {
    pub(super) fn new(merges_adjacent: bool) -> Self {
        Self { ranges: Vec::new(), merges_adjacent, has_too_many: false, outside: None }
    }

    pub(super) fn add(&mut self, range: Range<u64>) {
        if !self.has_too_many {
            self.ranges.push(range);
            if self.ranges.len() > 2 * RANGES_MAX {
                self.merge();
            }
        }
    }

    pub(super) fn add_outside(&mut self, offset: u64) {
        self.outside.get_or_insert(offset);
    }

    /// Sorts the ranges, and merges those that overlap.
    pub(super) fn merge(&mut self) {
        self.ranges.sort_by_key(|range| range.start);
        self.ranges.dedup_by(|next, last| {
            let is_merged = next.start < last.end + u64::from(self.merges_adjacent);
            if is_merged {
                last.end = last.end.max(next.end);
            }
            is_merged
        });
        if self.ranges.len() > RANGES_MAX {
            (self.ranges, self.has_too_many) = (Vec::new(), true);
        }
    }

    /// The ranges to overwrite, in order. There are none if there are too many.
    pub(crate) fn ranges(&self) -> &[Range<u64>] {
        &self.ranges
    }

    /// Whether the text is in more than [`RANGES_MAX`] ranges.
    pub(crate) fn has_too_many(&self) -> bool {
        self.has_too_many
    }

    /// The offset of a match in JSON that is not inside one string, and so has no range.
    pub(crate) fn outside(&self) -> Option<u64> {
        self.outside
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty() && !self.has_too_many && self.outside.is_none()
    }
}
