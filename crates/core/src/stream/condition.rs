//! The conditions of a write on its stream, besides that the stream exists (`protocol.md` §7, RFC
//! 9110 §13.1).
//!
//! A condition only prevents changes. If a request is refused for another reason as well, that
//! refusal is sent. The exceptions are `Stream-Seq`, `Stream-Record-Match` and another
//! configuration of the stream: a failed condition comes before them. A producer's repetition
//! changes nothing, so it is answered in any case.

use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, Offset};
pub use crate::position::ReadTag;
use crate::refusal::Refusal;
use crate::state::{Snapshot, Stream};
use crate::stream::append;
use crate::values::LeaseName;

/// The conditions of a write. A request without such headers has none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conditions {
    /// The incarnation that the request names, or that its head was checked against. The request
    /// changes no other stream of that name, and creates none.
    pub incarnation: Option<Incarnation>,
    /// `If-Match`.
    pub if_match: Option<IfMatch>,
    /// `If-None-Match`.
    pub if_none_match: Option<IfMatch>,
    /// `Stream-Expected-Offset`: the offset at which the stream must end.
    pub expected_offset: Option<Offset>,
    /// `Stream-Lease`. The engine checks it after all else, under the lock of the bucket's shard.
    pub lease: Option<Box<LeaseName>>,
}

/// The value of `If-Match` or `If-None-Match`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum IfMatch {
    /// `*`: any existing stream. On a publish: any visible snapshot.
    Any,
    /// These entity tags.
    Tags(Vec<Tag>),
}

/// An entity tag from a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tag {
    /// The tag of a read of this data directory.
    Read(ReadTag),
    /// Any other tag: an offset, a snapshot's digest, or a tag of another origin.
    Text(Box<str>),
}

/// Refuses a read or a write that names another incarnation than the `present` one (§7.1).
#[inline]
pub fn check_incarnation(named: Option<Incarnation>, present: Incarnation) -> Result<(), Refusal> {
    match named {
        Some(named) if named != present => {
            check_any_revision(Some(named), present).and(Err(Refusal::StreamRedacted))
        }
        _ => Ok(()),
    }
}

/// Like [`check_incarnation`], for a request that may name an earlier revision of the stream.
pub fn check_any_revision(named: Option<Incarnation>, present: Incarnation) -> Result<(), Refusal> {
    if named.is_none_or(|it| it.leads_to(present)) { Ok(()) } else { Err(Refusal::StreamReplaced) }
}

impl Conditions {
    /// Whether there are no conditions.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Checks that the name still belongs to the incarnation that the request was sent for.
    pub(crate) fn check_incarnation(&self, stream: &Stream) -> Result<(), Refusal> {
        check_incarnation(self.incarnation, stream.incarnation())
    }

    /// Whether the write depends on what its sender has read.
    pub(crate) fn is_on_content(&self) -> bool {
        self.if_match.is_some() || self.if_none_match.is_some() || self.expected_offset.is_some()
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
            return Err(Refusal::PreconditionFailed { current: stream.map(Stream::tag) });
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

impl Stream {
    /// The tag that names its present state.
    pub(crate) fn tag(&self) -> ReadTag {
        ReadTag {
            stream: self.id,
            revision: self.revision(),
            end: self.tail,
            closed: self.closed(),
        }
    }
}

impl Tag {
    /// Whether the tag matches the current state of the stream: either the tag of a read up to its
    /// end, or its tail as an offset.
    fn is_of(&self, stream: &Stream) -> bool {
        match self {
            Self::Read(read) => *read == stream.tag(),
            Self::Text(text) => {
                let is_number = text.bytes().all(|b| b.is_ascii_digit());
                is_number && text.parse() == Ok(stream.tail.0)
            }
        }
    }
}
