//! Collects the ranges of a stream that have the text or a part of it.

use std::ops::Range;

use super::pattern::{Pattern, Windows};

/// The most ranges that the server takes for one stream. Several requests would not help, and a
/// failure between them could leave the rest of a match, which no later search finds.
pub(crate) const RANGES_MAX: usize = 10_000;

/// What a search has found, and what it could not search.
#[derive(Debug, Default)]
pub(crate) struct Matches {
    whole: Ranges,
    whole_and_parts: Ranges,
    /// The first [`RANGES_MAX`] parts.
    parts: Vec<Part>,
    pub(super) windows: Windows,
    outside: Option<u64>,
    /// The content is binary, so it can have the text in a form that no search finds.
    pub(crate) is_binary: bool,
    /// The search has dropped the beginning of a match, to limit its memory.
    pub(crate) has_dropped_beginning: bool,
    /// The search has not joined all strings of a line, to limit its memory.
    pub(crate) has_cut_line: bool,
}

#[derive(Debug, Default)]
struct Ranges {
    list: Vec<Range<u64>>,
    merges_adjacent: bool,
    has_too_many: bool,
}

#[derive(Debug)]
struct Part {
    /// From its first stored byte to its last.
    span: Range<u64>,
    /// Its length without escapes.
    len: usize,
}

impl Matches {
    pub(super) fn new(merges_adjacent: bool) -> Self {
        let ranges = || Ranges { merges_adjacent, ..Ranges::default() };
        Self { whole: ranges(), whole_and_parts: ranges(), ..Self::default() }
    }

    pub(super) fn add_whole(&mut self, ranges: impl Iterator<Item = Range<u64>>) {
        for range in ranges {
            self.whole.add(range.clone());
            self.whole_and_parts.add(range);
        }
    }

    pub(super) fn add_part(&mut self, len: usize, ranges: impl Iterator<Item = Range<u64>>) {
        let added = ranges.inspect(|range| self.whole_and_parts.add(range.clone()));
        let span = added.reduce(|first, last| first.start..last.end);
        self.parts.extend(span.map(|span| Part { span, len }));
        if self.parts.len() > 2 * RANGES_MAX {
            self.merge_parts();
        }
    }

    pub(super) fn add_outside(&mut self, offset: u64) {
        self.outside.get_or_insert(offset);
    }

    pub(super) fn finish(&mut self) {
        self.whole.merge();
        self.whole_and_parts.merge();
        // A copy of the whole text is also found as parts.
        let whole = &self.whole;
        self.parts.retain(|it| !whole.contains(it.span.start) || !whole.contains(it.span.end - 1));
        self.merge_parts();
    }

    /// Several joins and levels of escapes find the same part.
    fn merge_parts(&mut self) {
        self.parts.sort_by_key(|part| part.span.start);
        self.parts.dedup_by(|next, last| {
            let is_same = next.span.start < last.span.end;
            if is_same {
                (last.span.end, last.len) =
                    (last.span.end.max(next.span.end), last.len.max(next.len));
            }
            is_same
        });
        self.parts.truncate(RANGES_MAX);
    }

    /// The ranges to overwrite, in order. If the parts need too many, these are only the ranges of
    /// the whole text. If those are too many as well, there are none.
    pub(crate) fn ranges(&self, with_parts: bool) -> &[Range<u64>] {
        let has_parts = with_parts && !self.whole_and_parts.has_too_many;
        if has_parts { &self.whole_and_parts.list } else { &self.whole.list }
    }

    /// Whether there are more than [`RANGES_MAX`] ranges to overwrite.
    pub(crate) fn has_too_many(&self, with_parts: bool) -> bool {
        self.whole.has_too_many || (with_parts && self.whole_and_parts.has_too_many)
    }

    /// The offset of a match in JSON that is not inside one string, and so has no range.
    pub(crate) fn outside(&self) -> Option<u64> {
        self.outside
    }

    /// Whether the whole text was found.
    pub(crate) fn has_text(&self) -> bool {
        !self.whole.list.is_empty() || self.whole.has_too_many || self.outside.is_some()
    }

    /// The offset and the length of each part, for up to [`RANGES_MAX`] parts.
    pub(crate) fn parts(&self) -> impl ExactSizeIterator<Item = (u64, usize)> + Clone {
        self.parts.iter().map(|part| (part.span.start, part.len))
    }

    /// How much of the text these searches have found together, in percent.
    pub(crate) fn percent_covered(pattern: &Pattern, searches: &[&Self]) -> usize {
        pattern.percent_covered(&searches.iter().flat_map(|it| &it.windows).copied().collect())
    }
}

impl Ranges {
    fn add(&mut self, range: Range<u64>) {
        if !self.has_too_many {
            self.list.push(range);
            if self.list.len() > 2 * RANGES_MAX {
                self.merge();
            }
        }
    }

    /// Sorts the ranges, and merges those that overlap.
    fn merge(&mut self) {
        self.list.sort_by_key(|range| range.start);
        self.list.dedup_by(|next, last| {
            let is_merged = next.start < last.end + u64::from(self.merges_adjacent);
            if is_merged {
                last.end = last.end.max(next.end);
            }
            is_merged
        });
        if self.list.len() > RANGES_MAX {
            (self.list, self.has_too_many) = (Vec::new(), true);
        }
    }

    /// The ranges must be merged.
    fn contains(&self, offset: u64) -> bool {
        let index = self.list.partition_point(|range| range.end <= offset);
        self.list.get(index).is_some_and(|range| range.contains(&offset))
    }
}
