//! Forks: streams that begin with the content of another stream (`protocol.md` §13). The inherited
//! bytes are referenced, not copied. Only a message that a sub-offset cuts is copied, and becomes a
//! message of the fork.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::content::ContentType;
use crate::decision::{Evidence, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{
    Boundary, Lineage, Masks, NodeTime, Offset, Record, Revision, StreamId, StreamName, WallTime,
};
use crate::refusal::Refusal;
use crate::state::{Life, Now, Origin, Snapshot, State, Stream, View};
use crate::values::FORK_DEPTH_MAX;

/// The `Stream-Fork…` headers.
#[derive(Debug, Clone)]
pub struct Fork {
    /// `Stream-Forked-From`: the source.
    pub source: StreamName,
    /// `Stream-Fork-Offset`. Without it, the fork begins at the tail.
    pub anchor: Anchor,
    /// `Stream-Fork-Sub-Offset`. 0 is the default.
    pub sub_offset: u64,
    /// The facts from storage about the fork offset and the data after it.
    pub evidence: Option<ForkEvidence>,
}

/// The fork offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Anchor {
    /// The source's tail.
    Tail,
    /// At an offset.
    At(Offset),
    /// An offset greater than any stream can reach.
    Beyond,
}

/// Facts about the source's bytes around a fork offset below its tail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForkEvidence {
    /// The position of the fork offset.
    pub anchor: Evidence,
    /// The revision that was read. A later one may have masked bytes of the cut message.
    pub revision: Revision,
    /// The position of the sub-offset, if the request has one.
    pub cut: Option<Cut>,
}

/// The position of a sub-offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cut {
    /// It is a message boundary.
    Boundary(Offset, Record),
    /// It is inside the message after the fork offset. These are the message's bytes before it.
    Piece(Bytes),
    /// It is after the end of the data that may be cut.
    TooFar,
}

/// The state that a new stream begins with.
#[derive(Debug, Clone)]
pub(crate) struct Inherited {
    pub(crate) content: ContentType,
    pub(crate) life: Life,
    pub(crate) start: Boundary,
    pub(crate) retained: Boundary,
    /// Whether readers must begin with the inherited snapshot.
    pub(crate) is_trimmed: bool,
    /// When the last message before `retained` was written, for a fork of a JSON stream.
    pub(crate) discarded_until: Option<WallTime>,
    pub(crate) is_imported: bool,
    /// Whether it is a fork of a stream without a retention rule.
    pub(crate) source_lacks_rule: bool,
    pub(crate) piece: Option<Bytes>,
    pub(crate) origin: Option<Origin>,
    pub(crate) snapshot: Option<Box<Snapshot>>,
    pub(crate) masks: Masks,
}

impl Inherited {
    /// What a stream that is no fork begins with. A copy with a `start` is trimmed there as by a
    /// rule, so that an offset of its source is either valid in it, or refused.
    pub(crate) fn at(start: Option<Boundary>, content: ContentType) -> Self {
        Self {
            content,
            life: Life::Endless,
            start: start.unwrap_or_default(),
            retained: start.unwrap_or_default(),
            is_trimmed: start.is_some(),
            discarded_until: None,
            is_imported: false,
            source_lacks_rule: false,
            piece: None,
            origin: None,
            masks: Masks::default(),
            snapshot: start.map(|start| Box::new(Snapshot::placeholder(start))),
        }
    }

    /// What the entry that creates a stream cannot say: that a snapshot at offset 0 stands for
    /// earlier history, or when the last discarded message was written.
    pub(crate) fn trim(&self, id: StreamId, now: NodeTime) -> Option<Entry> {
        let Boundary { offset, record } = self.retained;
        let starts_with_snapshot = self.is_trimmed && offset == Offset::ZERO;
        let at = if starts_with_snapshot { now } else { NodeTime(self.discarded_until?.0) };
        Some(Entry::Retained { id, offset, record, at })
    }
}

impl Fork {
    /// Whether an existing fork is the one that this request describes. A request without a fork
    /// offset matches any, because the source's tail may have moved.
    pub(crate) fn asks_for(&self, origin: &Origin) -> bool {
        let same_anchor = match self.anchor {
            Anchor::Tail => true,
            Anchor::At(offset) => offset == origin.anchor,
            Anchor::Beyond => false,
        };
        self.source == origin.source && same_anchor && self.sub_offset == origin.sub_offset
    }

    pub(crate) fn inherit(
        &self,
        view: &View<'_>,
        content: Option<&ContentType>,
        now: Now,
    ) -> Result<Inherited, Undecided> {
        let source = self.source(view, now)?;
        if let Some(content) = content
            && !(content.same_media_type(&source.content) && content.same_charset(&source.content))
        {
            return Err(Refusal::ContentTypeMismatch {
                expected: source.content.as_str().to_owned(),
                got: content.as_str().to_owned(),
            }
            .into());
        }
        let anchor = self.anchor(source)?;
        let (start, piece) = self.cut(source, anchor)?;
        let origin = Origin {
            source: self.source.clone(),
            source_id: source.id,
            anchor: anchor.offset,
            sub_offset: self.sub_offset,
            lineage: lineage(source, start.offset)?,
        };
        Ok(Inherited {
            content: content.unwrap_or(&source.content).clone(),
            life: source.life().inherited(now.node),
            snapshot: inherited_snapshot(source, start.offset)?,
            retained: Boundary { offset: source.retained(), record: source.first() },
            is_trimmed: source.is_trimmed(),
            discarded_until: source.discarded_until(),
            is_imported: source.properties().is_some_and(|properties| properties.is_imported),
            source_lacks_rule: source.rule().non_empty().is_none(),
            masks: source.masks().within(source.retained()..start.offset).collect(),
            start,
            piece,
            origin: Some(origin),
        })
    }

    fn source<'a>(&self, view: &View<'a>, now: Now) -> Result<&'a Stream, Undecided> {
        match view.shard(self.source.shard())?.live(&self.source, now) {
            Ok(stream) => Ok(stream),
            Err(Refusal::StreamDeleted) => Err(Refusal::ForkSourceDeleted.into()),
            Err(_) => {
                let bucket = self.source.bucket();
                view.shard(bucket.shard())?.bucket(&bucket)?;
                Err(Refusal::ForkSourceNotFound.into())
            }
        }
    }

    fn anchor(&self, source: &Stream) -> Result<Boundary, Undecided> {
        let offset = match self.anchor {
            Anchor::Tail => source.tail,
            Anchor::At(offset) if offset <= source.tail => offset,
            Anchor::At(_) | Anchor::Beyond => {
                return Err(Refusal::ForkBeyondTail { tail: source.tail }.into());
            }
        };
        if offset < source.retained() {
            return Err(Refusal::ForkTrimmed { retained: source.retained() }.into());
        }
        let evidence = self.evidence.as_ref().map(|evidence| evidence.anchor);
        Ok(Boundary { offset, record: source.boundary(offset, evidence)? })
    }

    /// The position of the fork's first own message, and the part of a message to begin with.
    fn cut(
        &self,
        source: &Stream,
        anchor: Boundary,
    ) -> Result<(Boundary, Option<Bytes>), Undecided> {
        if self.sub_offset == 0 {
            return Ok((anchor, None));
        }
        let refuse = |why| Err(Refusal::ForkSubOffset { why }.into());
        if self.anchor == Anchor::Tail {
            return refuse(
                "Stream-Fork-Sub-Offset needs a Stream-Fork-Offset from which it counts.",
            );
        }
        if anchor.offset == source.tail {
            return refuse(
                "No data follows the fork offset, so a sub-offset cannot point into it.",
            );
        }
        let evidence = self.evidence.as_ref().filter(|found| {
            found.anchor.stream == source.id
                && found.revision == source.revision()
                && found.anchor.offset == anchor.offset
        });
        match evidence.and_then(|found| found.cut.as_ref()).ok_or(Undecided::Stale)? {
            Cut::Boundary(offset, record) => {
                Ok((Boundary { offset: *offset, record: *record }, None))
            }
            Cut::Piece(piece) => Ok((anchor, Some(piece.clone()))),
            Cut::TooFar => {
                refuse("The sub-offset is beyond the end of the data that follows the fork offset.")
            }
        }
    }
}

/// The chain of incarnations that hold the bytes below `end`. If the fork ends inside the part that
/// its source inherits, the source is skipped.
fn lineage(source: &Stream, end: Offset) -> Result<Option<Arc<Lineage>>, Refusal> {
    if end == Offset::ZERO {
        return Ok(None);
    }
    let (mut stream, mut parent) = (source.id, source.lineage());
    while let Some(ancestor) = parent.filter(|ancestor| ancestor.end >= end) {
        (stream, parent) = (ancestor.stream, ancestor.parent.as_ref());
    }
    let depth = 2 + std::iter::successors(parent, |ancestor| ancestor.parent.as_ref()).count();
    if depth > FORK_DEPTH_MAX {
        return Err(Refusal::ForkTooDeep { limit: FORK_DEPTH_MAX });
    }
    Ok(Some(Arc::new(Lineage { stream, end, parent: parent.cloned() })))
}

/// The source's snapshot, if it is not after `end`, where the fork's own messages begin.
///
/// # Errors
/// Fails if the snapshot is after `end` and the source has discarded history. The fork would then
/// have no snapshot that covers this history.
fn inherited_snapshot(source: &Stream, end: Offset) -> Result<Option<Box<Snapshot>>, Refusal> {
    match source.snapshot() {
        Some(snapshot) if snapshot.offset <= end => Ok(Some(Box::new((**snapshot).clone()))),
        Some(snapshot) if source.is_trimmed() => {
            Err(Refusal::ForkUncovered { snapshot: snapshot.offset })
        }
        _ => Ok(None),
    }
}

impl State {
    pub(crate) fn apply_fork_added(
        &mut self,
        source: StreamId,
        fork: StreamId,
        inherited: &Range<Offset>,
    ) -> Effects {
        if let Some(stream) = self.streams.get_mut(source) {
            stream.change_rare(|rare| {
                rare.forks.insert(fork, inherited.clone());
            });
        }
        Effects::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{BlobId, NodeTime, ShardNo};
    use crate::state::Digest;

    /// A stream that ends at `tail` and inherits through `lineage`.
    fn stream(counter: u64, tail: u64, lineage: Option<Arc<Lineage>>) -> Stream {
        let name = StreamName::on_base("/s").unwrap();
        let id = StreamId::new(ShardNo(0), counter);
        let origin = Origin {
            source: name.clone(),
            source_id: id,
            anchor: Offset::ZERO,
            sub_offset: 0,
            lineage,
        };
        let mut stream = Stream::new(id, name, ContentType::default(), NodeTime(0));
        stream.end_at(Offset(tail), Record(tail));
        stream.change_rare(|rare| rare.origin = Some(origin));
        stream
    }

    /// The incarnations of a lineage, each with its end.
    fn ancestors(lineage: Option<&Arc<Lineage>>) -> Vec<(u64, u64)> {
        let ancestors = std::iter::successors(lineage, |ancestor| ancestor.parent.as_ref());
        ancestors.map(|ancestor| (ancestor.stream.counter(), ancestor.end.0)).collect()
    }

    #[test]
    fn a_lineage_names_only_streams_that_hold_bytes_of_the_fork() {
        let root = stream(1, 10, None);
        let child = stream(2, 20, lineage(&root, Offset(10)).unwrap());
        let grandchild = stream(3, 30, lineage(&child, Offset(20)).unwrap());
        assert_eq!(ancestors(grandchild.lineage()), [(2, 20), (1, 10)]);
        let fork = |end| ancestors(lineage(&grandchild, Offset(end)).unwrap().as_ref());
        assert_eq!(fork(30), [(3, 30), (2, 20), (1, 10)]);
        assert_eq!(fork(21), [(3, 21), (2, 20), (1, 10)]);
        assert_eq!(fork(20), [(2, 20), (1, 10)]);
        assert_eq!(fork(11), [(2, 11), (1, 10)]);
        assert_eq!(fork(10), [(1, 10)]);
        assert_eq!(fork(1), [(1, 1)]);
        assert_eq!(fork(0), []);
    }

    #[test]
    fn fork_depth_is_limited_and_counts_only_ancestors_in_the_lineage() {
        let mut source = stream(0, 1, None);
        for number in 1..FORK_DEPTH_MAX as u64 {
            let tail = source.tail;
            source = stream(number, tail.0 + 1, lineage(&source, tail).unwrap());
        }
        let ancestors = ancestors(source.lineage());
        assert_eq!(ancestors.len(), FORK_DEPTH_MAX - 1);
        let too_deep = Err(Refusal::ForkTooDeep { limit: FORK_DEPTH_MAX });
        assert_eq!(lineage(&source, source.tail), too_deep);
        // A fork inside the inherited part has a shorter chain.
        assert!(lineage(&source, Offset(source.tail.0 - 1)).is_ok());
    }

    #[test]
    fn a_stream_needs_only_retained_ranges_and_ranges_that_forks_inherit() {
        let mut source = stream(1, 100, None);
        source.retain(Boundary { offset: Offset(50), record: Record(50) });
        source.change_rare(|rare| {
            rare.forks.insert(StreamId::new(ShardNo(0), 2), Offset(20)..Offset(40));
        });
        let needs = |source: &Stream, start, end| source.needs(Offset(start), Offset(end));
        assert!(needs(&source, 60, 70) && needs(&source, 45, 51));
        assert!(!needs(&source, 40, 50), "between the fork's end and the boundary");
        assert!(needs(&source, 39, 40) && needs(&source, 10, 21));
        assert!(!needs(&source, 10, 20), "discarded before the fork was made");
        source.change_rare(|rare| rare.soft_deleted = true);
        assert!(!needs(&source, 50, 60), "deleted, and no fork goes so far");
        assert!(needs(&source, 30, 60));
    }

    #[test]
    fn kept_bytes_count_own_messages_and_the_snapshot() {
        let root = stream(1, 10, None);
        let mut fork = stream(2, 25, lineage(&root, Offset(10)).unwrap());
        assert_eq!((root.kept_bytes(), fork.kept_bytes()), (10, 15));
        let snapshot = Snapshot {
            offset: Offset(20),
            record: Record(20),
            digest: Digest([0; 32]),
            content: ContentType::default(),
            blob: BlobId(1),
            len: 100,
        };
        fork.change_history(|history| history.snapshot = Some(snapshot.into()));
        assert_eq!(fork.kept_bytes(), 115);
        fork.retain(Boundary { offset: Offset(20), record: Record(20) });
        assert_eq!(fork.kept_bytes(), 105);
    }
}
