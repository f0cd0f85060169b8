//! Masks: the ranges of a stream that redactions have overwritten (`protocol.md` §31). Files keep
//! the original bytes until compaction rewrites them, so each reader applies the masks.

use std::ops::Range;
use std::sync::Arc;

use super::Offset;

/// The byte that replaces each redacted one.
pub const FILLER: u8 = b'x';

/// Ranges in ascending order, with gaps between them. Copies share their memory, and a stream
/// without masks needs none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Masks(Option<Arc<Vec<Range<Offset>>>>);

impl Masks {
    /// The ranges.
    pub fn ranges(&self) -> &[Range<Offset>] {
        self.0.as_ref().map_or(&[], |ranges| ranges)
    }

    /// Whether no byte is masked.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// The masked parts of `bytes`.
    pub fn within(&self, bytes: Range<Offset>) -> impl Iterator<Item = Range<Offset>> {
        let (Range { start, end }, all) = (bytes, self.ranges());
        let later = all[all.partition_point(|mask| mask.end <= start)..].iter();
        let cut = later.map(move |mask| mask.start.max(start)..mask.end.min(end));
        cut.take_while(|part| !part.is_empty())
    }

    /// Whether any of `bytes` is masked.
    #[inline]
    pub fn overlaps(&self, bytes: Range<Offset>) -> bool {
        !self.is_empty() && self.within(bytes).next().is_some()
    }

    /// Whether all of `bytes` are masked.
    pub fn covers(&self, bytes: &Range<Offset>) -> bool {
        self.within(bytes.clone()).next().as_ref() == Some(bytes)
    }

    /// The masks of both.
    #[must_use]
    pub fn with(&self, other: &Self) -> Self {
        if other.is_empty() || self == other {
            return self.clone();
        }
        self.ranges().iter().chain(other.ranges()).cloned().collect()
    }

    /// Overwrites the masked parts of `bytes`, which begin at `offset` of the stream.
    pub fn apply(&self, offset: Offset, bytes: &mut [u8]) {
        for part in self.positions(offset, bytes.len()) {
            bytes[part].fill(FILLER);
        }
    }

    /// Whether [`Self::apply`] would leave `bytes` unchanged.
    pub fn is_applied(&self, offset: Offset, bytes: &[u8]) -> bool {
        self.positions(offset, bytes.len()).all(|part| bytes[part].iter().all(|it| *it == FILLER))
    }

    fn positions(&self, offset: Offset, len: usize) -> impl Iterator<Item = Range<usize>> {
        let position = move |at: Offset| usize::try_from(at.since(offset)).unwrap_or(len);
        let parts = self.within(offset..offset.plus(len as u64));
        parts.map(move |part| position(part.start)..position(part.end))
    }
}

/// The ranges may be in any order, and may overlap.
impl FromIterator<Range<Offset>> for Masks {
    fn from_iter<I: IntoIterator<Item = Range<Offset>>>(ranges: I) -> Self {
        let mut ranges: Vec<_> = ranges.into_iter().filter(|range| !range.is_empty()).collect();
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            if touches {
                earlier.end = earlier.end.max(later.end);
            }
            touches
        });
        ranges.shrink_to_fit();
        Self((!ranges.is_empty()).then(|| Arc::new(ranges)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn exactly_the_bytes_of_the_ranges_are_overwritten(
            ranges in vec((0_u64..60, 0_u64..8), 0..8), start in 0_u64..60, len in 1_usize..40
        ) {
            let range = |(at, len): &(u64, u64)| Offset(*at)..Offset(at + len);
            let ranges: Vec<_> = ranges.iter().map(range).collect();
            let (first, second) = ranges.split_at(ranges.len() / 2);
            let [first, second] = [first, second].map(|it| it.iter().cloned().collect::<Masks>());
            let masks = first.with(&second);
            prop_assert!(masks.ranges().windows(2).all(|pair| pair[0].end < pair[1].start));
            let is_masked = |at| ranges.iter().any(|range| range.contains(&Offset(at)));
            let expected: Vec<_> =
                (start..).take(len).map(|at| if is_masked(at) { FILLER } else { b'.' }).collect();
            let (mut bytes, read) = (vec![b'.'; len], Offset(start)..Offset(start + len as u64));
            prop_assert_eq!(masks.is_applied(read.start, &bytes), bytes == expected);
            prop_assert_eq!(masks.overlaps(read.clone()), expected.contains(&FILLER));
            prop_assert_eq!(masks.covers(&read), !expected.contains(&b'.'));
            masks.apply(read.start, &mut bytes);
            prop_assert_eq!(bytes, expected);
        }
    }
}
