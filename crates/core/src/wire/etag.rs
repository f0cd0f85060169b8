//! Entity tags (RFC 9110 §8.8.3; `protocol.md` §9.3).

use std::fmt::{self, Write as _};

use crate::ids::{Offset, StreamId};
use crate::wire::accept::Representation;
use crate::wire::coding::Coding;

/// The usual maximum length of a read's tag.
const USUAL_BYTES: usize = 64;

/// A strong entity tag, quotes included.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ETag(String);

/// All properties that determine the bytes of a read's answer. Two reads have the same tag only if
/// all of them are equal. So a tag never refers to other bytes, neither after a close nor for a
/// later stream of the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadIdentity {
    /// A random number from the creation of the data directory. It distinguishes servers whose
    /// streams have equal ids.
    pub salt: u64,
    /// The incarnation that was read.
    pub stream: StreamId,
    /// The start of the answer.
    pub start: Offset,
    /// The end of the answer, exclusive.
    pub end: Offset,
    /// Whether the answer says that the stream is closed.
    pub closed: bool,
    /// The representation of the body. [`Representation::Array`] on streams that have only one.
    pub representation: Representation,
    /// The content coding of the body.
    pub coding: Coding,
}

impl ETag {
    /// The tag of a read.
    pub fn of_read(read: &ReadIdentity) -> Self {
        let form = match read.representation {
            Representation::Array => "",
            Representation::Ndjson => "n",
            Representation::RecordNdjson => "r",
            Representation::Frames => "l",
        };
        let closed = if read.closed { "s" } else { "" };
        let coding = match read.coding {
            Coding::Identity => "",
            Coding::Gzip => "g",
            Coding::Zstd => "z",
        };
        let ReadIdentity { salt, stream, start, end, .. } = read;
        let mut tag = String::with_capacity(USUAL_BYTES);
        // The letters are not hexadecimal digits, so different reads have different tags.
        let _it_takes_all = write!(
            tag,
            "\"{salt:x}-{:x}-{:x}-{:x}{form}{closed}{coding}\"",
            stream.0, start.0, end.0
        )
        .is_ok();
        Self(tag)
    }

    /// The tag of a snapshot: its digest in lower-case hexadecimal.
    pub fn of_digest(digest: &str) -> Self {
        Self(format!("\"{digest}\""))
    }

    /// The tag as in a header, with its quotes.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether a line of `If-None-Match` matches this tag: by `*`, or by weak comparison with a tag
    /// in its list. Everything after a malformed element is ignored.
    pub fn is_named_by(&self, if_none_match: &str) -> bool {
        let own = self.0.trim_matches('"');
        if_none_match.trim_matches([' ', '\t']) == "*"
            || listed(if_none_match).any(|tag| tag.opaque == own)
    }
}

/// A tag in a client's list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Listed<'a> {
    pub(super) is_weak: bool,
    /// The text between the quotes.
    pub(super) opaque: &'a str,
}

/// The tags in one line of `If-Match` or `If-None-Match`, up to the first malformed one.
pub(super) fn listed(line: &str) -> impl Iterator<Item = Listed<'_>> {
    let mut rest = line;
    // Unlike a quoted string, a tag has no escapes, so it ends at the next quote.
    std::iter::from_fn(move || {
        rest = rest.trim_start_matches([' ', '\t', ',']);
        let weak = rest.strip_prefix("W/");
        let (opaque, behind) = weak.unwrap_or(rest).strip_prefix('"')?.split_once('"')?;
        rest = behind;
        Some(Listed { is_weak: weak.is_some(), opaque })
    })
}

impl fmt::Display for ETag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stream::condition::ReadTag;
    use proptest::prelude::*;

    fn forms() -> impl Iterator<Item = (Representation, Coding)> {
        let codings = [Coding::Identity, Coding::Gzip, Coding::Zstd];
        Representation::ALL.into_iter().flat_map(move |form| codings.map(|coding| (form, coding)))
    }

    #[test]
    fn no_two_reads_share_a_tag() {
        let mut seen = std::collections::BTreeSet::new();
        let numbers = [0, 1, 0xa, 0xc, 0x1c, 0xac, 0xca, 0xaca];
        for (salt, stream, start) in [(0, 0, 0), (0, 0, 1), (0, 1, 0), (1, 0, 0), (0, 0x10, 0)] {
            for end in numbers {
                for closed in [false, true] {
                    for (representation, coding) in forms() {
                        let (stream, start) = (StreamId(stream), Offset(start));
                        let end = Offset(end);
                        let read = ReadIdentity {
                            salt,
                            stream,
                            start,
                            end,
                            closed,
                            representation,
                            coding,
                        };
                        let etag = ETag::of_read(&read);
                        assert!(etag.is_named_by(etag.as_str()));
                        let text = etag.as_str().trim_matches('"');
                        let compared = ReadTag { stream, end, closed };
                        assert_eq!(ReadTag::parse(text, salt), Some(compared), "{text}");
                        assert_eq!(ReadTag::parse(text, salt + 1), None);
                        assert!(seen.insert(etag.0), "{read:?}");
                    }
                }
            }
        }
    }

    proptest! {
        #[test]
        fn any_text_can_be_asked_for(text in ".*") {
            ETag::of_digest("ab").is_named_by(&text);
            ReadTag::parse(&text, 0);
        }
    }

    #[test]
    fn if_none_match_takes_lists_a_star_and_weak_tags() {
        let etag = ETag::of_digest("ab");
        for hit in ["\"ab\"", "W/\"ab\"", "*", " * ", "\"x\", \"ab\"", "\"a,b\",W/\"ab\",\"c\""] {
            assert!(etag.is_named_by(hit), "{hit}");
        }
        for hit in ["\"x\\\", \"ab\"", ", ,\"ab\""] {
            assert!(etag.is_named_by(hit), "{hit}");
        }
        for miss in ["", "ab", "\"AB\"", "\"ab", "w/\"ab\"", "\"x\" y \"ab\"", "\"*\"", "**"] {
            assert!(!etag.is_named_by(miss), "{miss}");
        }
    }
}
