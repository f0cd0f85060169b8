//! The conditions of a write on its stream, besides that the stream exists (`protocol.md` §7, RFC
//! 9110 §13.1).
//!
//! A condition only prevents changes. If a request is refused for another reason as well, that
//! refusal is sent. The exceptions are `Stream-Seq`, `Stream-Record-Match` and another
//! configuration of the stream: a failed condition comes before them. A producer's repetition
//! changes nothing, so it is answered in any case.

use crate::ids::{Offset, StreamId};
use crate::refusal::Refusal;
use crate::state::{Snapshot, Stream};
use crate::stream::append;

/// The conditions of a write. A request without such headers has none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Conditions {
    /// The incarnation that the head of the request was checked against. If the stream is deleted
    /// and created again meanwhile, the request does not change the new one.
    pub incarnation: Option<StreamId>,
    /// `If-Match`.
    pub if_match: Option<IfMatch>,
    /// `If-None-Match`.
    pub if_none_match: Option<IfMatch>,
    /// `Stream-Expected-Offset`: the offset at which the stream must end.
    pub expected_offset: Option<Offset>,
}

/// The value of `If-Match` or `If-None-Match`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IfMatch {
    /// `*`: any existing stream. On a publish: any visible snapshot.
    Any,
    /// These entity tags.
    Tags(Vec<Tag>),
}

/// An entity tag from a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Tag {
    /// The tag of a read of this data directory.
    Read(ReadTag),
    /// Any other tag: an offset, a snapshot's digest, or a tag of another origin.
    Text(Box<str>),
}

/// The parts of a read's tag that a write can check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadTag {
    /// The incarnation that was read.
    pub stream: StreamId,
    /// The end of the answer, exclusive.
    pub end: Offset,
    /// Whether the answer said that the stream is closed.
    pub closed: bool,
}

impl ReadTag {
    /// Parses the text between the quotes of a read's tag, as the server writes it. `None` for
    /// other tags, and for tags with another salt: they are from another data directory.
    pub fn parse(text: &str, salt: u64) -> Option<Self> {
        let number = |part: &str| u64::from_str_radix(part, 16).ok();
        // The letters after the last number are the format, the closed flag and the content coding.
        let numbers = text.trim_end_matches(['n', 'r', 'l', 's', 'g', 'z']);
        let closed = text[numbers.len()..].contains('s');
        let mut parts = numbers.split('-').map(number);
        let (own, stream, _start, end) =
            (parts.next()??, parts.next()??, parts.next()??, parts.next()??);
        let read = Self { stream: StreamId(stream), end: Offset(end), closed };
        (own == salt && parts.next().is_none()).then_some(read)
    }
}

impl Conditions {
    /// Whether there are no conditions.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Checks that the name still belongs to the incarnation that the request was sent for.
    pub(crate) fn check_incarnation(&self, stream: &Stream) -> Result<(), Refusal> {
        match self.incarnation {
            Some(expected) if expected != stream.id => Err(Refusal::StreamReplaced),
            _ => Ok(()),
        }
    }

    /// Checks the tags and the expected offset against the stream, or against its absence.
    pub(crate) fn check(&self, stream: Option<&Stream>) -> Result<(), Refusal> {
        let is_named = |named: &IfMatch| {
            stream.is_some_and(|stream| match named {
                IfMatch::Any => true,
                IfMatch::Tags(tags) => tags.iter().any(|tag| tag.is_of(stream)),
            })
        };
        let is_as_expected = self.if_match.as_ref().is_none_or(is_named)
            && !self.if_none_match.as_ref().is_some_and(is_named);
        if !is_as_expected {
            return Err(Refusal::PreconditionFailed { tail: stream.map(|stream| stream.tail) });
        }
        self.check_offset(stream)
    }

    pub(crate) fn check_offset(&self, stream: Option<&Stream>) -> Result<(), Refusal> {
        let tail = stream.map_or(Offset::ZERO, |stream| stream.tail);
        append::check_offset(self.expected_offset, tail)
    }

    /// Checks the tags against the digest of the visible snapshot.
    pub(crate) fn check_snapshot(
        &self,
        visible: Option<&Snapshot>,
        refusal: impl FnOnce() -> Refusal,
    ) -> Result<(), Refusal> {
        let is_named = |named: &IfMatch| {
            visible.is_some_and(|visible| match named {
                IfMatch::Any => true,
                IfMatch::Tags(tags) => {
                    let digest = visible.digest.to_string();
                    tags.iter().any(|tag| matches!(tag, Tag::Text(text) if **text == *digest))
                }
            })
        };
        let is_as_expected = self.if_match.as_ref().is_none_or(is_named)
            && !self.if_none_match.as_ref().is_some_and(is_named);
        if is_as_expected { Ok(()) } else { Err(refusal()) }
    }
}

impl Tag {
    /// Whether the tag matches the current state of the stream: either the tag of a read up to its
    /// end, or its tail as an offset.
    fn is_of(&self, stream: &Stream) -> bool {
        match self {
            Self::Read(read) => {
                let ReadTag { stream: id, end, closed } = *read;
                (id, end, closed) == (stream.id, stream.tail, stream.closed())
            }
            Self::Text(text) => {
                let is_number = text.bytes().all(|b| b.is_ascii_digit());
                is_number && text.parse() == Ok(stream.tail.0)
            }
        }
    }
}
