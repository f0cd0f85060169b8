//! Parses byte ranges for downloads and reads of snapshots (RFC 9110 §14; `protocol.md` §9.6,
//! §16.2).

use crate::wire::etag::ETag;
use crate::wire::list;

/// The part of a representation to send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ByteRange {
    /// 200 with all bytes: the request has no range, several ranges, or an unknown unit.
    Full,
    /// 206 with the bytes from `start` to `end`, exclusive. Never empty.
    Part {
        /// The first byte.
        start: u64,
        /// The end, exclusive: at most the length of the representation.
        end: u64,
    },
    /// 416: the range is malformed, or after the last byte.
    Unsatisfiable,
}

impl ByteRange {
    /// Parses a `Range` header for a representation of `len` bytes.
    pub fn select(field: &str, len: u64) -> Self {
        let Some((unit, set)) = field.split_once('=') else {
            return Self::Full;
        };
        if !list::trim(unit).eq_ignore_ascii_case("bytes") {
            return Self::Full;
        }
        let mut ranges = list::elements(set, b',');
        match (ranges.next(), ranges.next()) {
            (Some(range), None) => Self::one(range, len).unwrap_or(Self::Unsatisfiable),
            (Some(_), Some(_)) => Self::Full,
            (None, _) => Self::Unsatisfiable,
        }
    }

    /// `None` if `range` is malformed or unsatisfiable.
    fn one(range: &str, len: u64) -> Option<Self> {
        let (first, last) = range.split_once('-')?;
        if first.is_empty() {
            return match (position(last)?, len) {
                (0, _) => None,
                // The RFC calls this satisfiable, but `Content-Range` cannot express it.
                (_, 0) => Some(Self::Full),
                (suffix, _) => Some(Self::Part { start: len.saturating_sub(suffix), end: len }),
            };
        }
        let start = position(first)?;
        let end = if last.is_empty() {
            len
        } else {
            let last = position(last)?;
            if last < start {
                return None;
            }
            last.saturating_add(1).min(len)
        };
        (start < len).then_some(Self::Part { start, end })
    }

    /// The value of `Content-Range` for a representation of `len` bytes. `None` for a complete
    /// answer.
    pub fn content_range(self, len: u64) -> Option<String> {
        match self {
            Self::Full => None,
            Self::Part { start, end } => Some(format!("bytes {start}-{}/{len}", end - 1)),
            Self::Unsatisfiable => Some(format!("bytes */{len}")),
        }
    }
}

/// Whether a `Range` header asks only for bytes after a position above 0, as a client does that has
/// the beginning already.
pub(crate) fn skips_beginning(field: &str) -> bool {
    let Some((unit, set)) = field.split_once('=') else { return false };
    let starts = list::elements(set, b',').map(|range| position(range.split_once('-')?.0));
    let lowest = starts.min().flatten();
    list::trim(unit).eq_ignore_ascii_case("bytes") && lowest.is_some_and(|start| start > 0)
}

/// Whether the range applies in spite of `If-Range`, which must have the strong tag of the current
/// representation. Dates never match, because snapshots have no modification date.
pub fn if_range_holds(if_range: &str, etag: &ETag) -> bool {
    if_range == etag.as_str()
}

/// Parses a decimal number. One that is too large becomes `u64::MAX`.
fn position(digits: &str) -> Option<u64> {
    let decimal = !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit());
    decimal.then(|| digits.parse().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::ByteRange::{Full, Part, Unsatisfiable};
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn only_a_start_above_0_skips_the_beginning() {
        for field in ["bytes=1-", "Bytes=5-9", "bytes=7-8, 3-4", "bytes=99999999999999999999-"] {
            assert!(skips_beginning(field), "{field}");
        }
        for field in ["bytes=0-", "bytes=00-9", "bytes=7-,0-1", "bytes=-5", "bytes=", "a=1-", "1-"]
        {
            assert!(!skips_beginning(field), "{field}");
        }
    }

    #[test]
    fn ranges_follow_rfc_9110() {
        let part = |start, end| Part { start, end };
        for (field, expected) in [
            ("bytes=0-4", part(0, 5)),
            ("BYTES = 0-4 ", part(0, 5)),
            ("bytes=9-9", part(9, 10)),
            ("bytes=3-", part(3, 10)),
            ("bytes=3-99999999999999999999999", part(3, 10)),
            ("bytes=-3", part(7, 10)),
            ("bytes=-300", part(0, 10)),
            ("bytes=10-", Unsatisfiable),
            ("bytes=99999999999999999999999-", Unsatisfiable),
            ("bytes=-0", Unsatisfiable),
            ("bytes=4-3", Unsatisfiable),
            ("bytes=", Unsatisfiable),
            ("bytes=x-4", Unsatisfiable),
            ("bytes=+1-4", Unsatisfiable),
            ("bytes=4", Unsatisfiable),
            ("bytes=--4", Unsatisfiable),
            ("bytes=0-1,3-4", Full),
            ("lines=0-4", Full),
            ("nonsense", Full),
            ("", Full),
        ] {
            assert_eq!(ByteRange::select(field, 10), expected, "{field}");
        }
    }

    #[test]
    fn a_range_of_an_empty_representation_is_never_partial() {
        assert_eq!(ByteRange::select("bytes=0-", 0), Unsatisfiable);
        assert_eq!(ByteRange::select("bytes=-5", 0), Full);
    }

    #[test]
    fn content_range_names_the_last_byte_inclusively() {
        let range = Part { start: 2, end: 5 };
        assert_eq!(range.content_range(10).as_deref(), Some("bytes 2-4/10"));
        assert_eq!(Unsatisfiable.content_range(10).as_deref(), Some("bytes */10"));
        assert_eq!(Full.content_range(10), None);
    }

    #[test]
    fn if_range_takes_only_the_strong_current_tag() {
        let etag = ETag::of_digest("ab");
        assert!(if_range_holds("\"ab\"", &etag));
        for other in ["W/\"ab\"", "ab", "\"cd\"", "*", "Wed, 21 Oct 2015 07:28:00 GMT"] {
            assert!(!if_range_holds(other, &etag), "{other}");
        }
    }

    proptest! {
        #[test]
        fn a_partial_range_is_non_empty_and_within_bounds(
            field in "bytes=[0-9 ,-]{0,8}", len in 0..99u64,
        ) {
            if let Part { start, end } = ByteRange::select(&field, len) {
                prop_assert!(start < end && end <= len);
            }
        }
    }
}
