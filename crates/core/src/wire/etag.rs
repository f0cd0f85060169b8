//! Entity tags (RFC 9110 §8.8.3; `protocol.md` §9.3).

use std::ops::Range;

use derive_more::Display;

use crate::ids::{Incarnation, Offset};
use crate::position::ReadTag;
use crate::wire::accept::Representation;
use crate::wire::coding::Coding;
use crate::wire::incarnation::{Hex, IncarnationText};

/// The usual maximum length of a read's tag.
const USUAL_BYTES: usize = 64;

/// A strong entity tag, quotes included.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
#[display("{}", self.as_str())]
pub struct ETag(Vec<u8>);

/// All properties that determine the bytes of a read's answer. Two reads have the same tag only if
/// all of them are equal. So a tag never refers to other bytes, neither after a close nor for a
/// later stream of the same name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadIdentity {
    /// A random number from the creation of the data directory. It distinguishes servers whose
    /// streams have equal ids.
    pub salt: u64,
    /// The incarnation that was read.
    pub incarnation: Incarnation,
    /// The start of the answer.
    pub start: Offset,
    /// The end of the answer, exclusive.
    pub end: Offset,
    /// Whether the answer says that the stream is closed.
    pub closed: bool,
    /// Whether the answer says that the snapshot is a placeholder. A 304 could not remove that
    /// header from a cached answer.
    pub placeholder: bool,
    /// The representation of the body. [`Representation::Array`] on streams that have only one.
    pub representation: Representation,
    /// The content coding of the body.
    pub coding: Coding,
}

impl ETag {
    /// The tag of a read.
    pub fn of_read(read: &ReadIdentity) -> Self {
        let mut tag = Vec::with_capacity(USUAL_BYTES);
        tag.push(b'"');
        let incarnation = IncarnationText { salt: read.salt, incarnation: read.incarnation };
        incarnation.write(|text| tag.extend_from_slice(text));
        for offset in [read.start, read.end] {
            tag.push(b'-');
            tag.extend_from_slice(Hex::of(offset.0).digits());
        }
        // The letters are not hexadecimal digits, so different reads have different tags.
        tag.extend(match read.representation {
            Representation::Array => None,
            Representation::ArrayWithOffsets => Some(b'o'),
            Representation::Ndjson => Some(b'n'),
            Representation::RecordNdjson => Some(b'r'),
            Representation::Frames => Some(b'l'),
        });
        tag.extend(read.closed.then_some(b's'));
        tag.extend(read.placeholder.then_some(b'p'));
        tag.extend(match read.coding {
            Coding::Identity => None,
            Coding::Gzip => Some(b'g'),
            Coding::Zstd => Some(b'z'),
        });
        tag.push(b'"');
        Self(tag)
    }

    /// The tag of a snapshot: its digest in lower-case hexadecimal.
    pub fn of_digest(digest: &str) -> Self {
        Self(format!("\"{digest}\"").into_bytes())
    }

    /// The tag as in a header, with its quotes.
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.0).unwrap_or_default()
    }

    /// Like [`Self::as_str`], without its check.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Whether a line of `If-None-Match` matches this tag: by `*`, or by weak comparison with a tag
    /// in its list. Everything after a malformed element is ignored.
    pub fn is_named_by(&self, if_none_match: &str) -> bool {
        if if_none_match.as_bytes() == self.as_bytes() {
            return true;
        }
        let own = self.as_str().trim_matches('"');
        if_none_match.trim_matches([' ', '\t']) == "*"
            || listed(if_none_match).any(|tag| tag.opaque == own)
    }
}

/// The text of the tag for `If-Match`: that of a plain read of the whole stream. It contains the
/// incarnation. Each append sends both, so they are written once and without formatting.
#[derive(Debug, Clone, Copy)]
pub struct StateTag {
    bytes: [u8; USUAL_BYTES],
    len: usize,
    incarnation_end: usize,
}

impl StateTag {
    /// `salt` is that of the data directory.
    pub fn new(salt: u64, state: ReadTag) -> Self {
        let mut tag = Self { bytes: [b'"'; USUAL_BYTES], len: 1, incarnation_end: 0 };
        IncarnationText { salt, incarnation: state.incarnation() }.write(|text| tag.push(text));
        tag.incarnation_end = tag.len;
        tag.push(b"-0-");
        tag.push(Hex::of(state.end.0).digits());
        tag.push(if state.closed { b"s\"" } else { b"\"" });
        tag
    }

    /// The position of the incarnation in the text.
    pub fn incarnation(&self) -> Range<usize> {
        1..self.incarnation_end
    }

    fn push(&mut self, text: &[u8]) {
        self.bytes[self.len..][..text.len()].copy_from_slice(text);
        self.len += text.len();
    }
}

impl AsRef<[u8]> for StateTag {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[..self.len]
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Revision, StreamId};
    use proptest::prelude::*;

    fn forms() -> impl Iterator<Item = (Representation, Coding)> {
        let codings = [Coding::Identity, Coding::Gzip, Coding::Zstd];
        let forms = Representation::ALL.into_iter().chain([Representation::ArrayWithOffsets]);
        forms.flat_map(move |form| codings.map(|coding| (form, coding)))
    }

    #[test]
    fn no_two_reads_share_a_tag() {
        let mut seen = std::collections::BTreeSet::new();
        let numbers = [0, 1, 0xa, 0xc, 0x1c, 0xac, 0xca, 0xaca];
        let others = [(0, 0, 0, 1), (0, 0, 1, 0), (0, 1, 0, 0), (1, 0, 0, 0), (0, 0x10, 0, 0)];
        for (salt, stream, revision, start) in [(0, 0, 0, 0)].into_iter().chain(others) {
            let revision = Revision::after(revision);
            for end in numbers {
                for (closed, placeholder) in [(false, false), (true, false), (true, true)] {
                    for (representation, coding) in forms() {
                        let (stream, start) = (StreamId(stream), Offset(start));
                        let end = Offset(end);
                        let read = ReadIdentity {
                            salt,
                            incarnation: Incarnation { stream, revision },
                            start,
                            end,
                            closed,
                            placeholder,
                            representation,
                            coding,
                        };
                        let etag = ETag::of_read(&read);
                        assert!(etag.is_named_by(etag.as_str()));
                        let text = etag.as_str().trim_matches('"');
                        let compared = ReadTag { stream, revision, end, closed };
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
        fn a_state_tag_names_its_state_and_contains_the_incarnation(
            numbers: [u64; 3], shift in 0..64, redactions: Option<u32>, closed: bool
        ) {
            let [salt, stream, end] = numbers.map(|number| number >> shift);
            let revision = Revision::after(redactions.unwrap_or(0));
            let state = ReadTag { stream: StreamId(stream), revision, end: Offset(end), closed };
            let tag = StateTag::new(salt, state);
            let text = str::from_utf8(tag.as_ref()).unwrap();
            prop_assert_eq!(ReadTag::parse(listed(text).next().unwrap().opaque, salt), Some(state));
            let incarnation = IncarnationText { salt, incarnation: state.incarnation() };
            let parsed = crate::wire::incarnation::parse(&incarnation.to_string(), salt);
            prop_assert_eq!(parsed, Ok(state.incarnation()));
            prop_assert_eq!(&text[tag.incarnation()], incarnation.to_string());
            prop_assert!(incarnation.matches(&incarnation.to_string()));
            prop_assert!(!incarnation.matches(&(incarnation.to_string() + "0")));
        }

        #[test]
        fn parsing_an_arbitrary_tag_never_panics(text in ".*") {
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
