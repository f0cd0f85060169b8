//! `PUT {stream}/snapshot/{offset}`: a client publishes the state of its application at an offset
//! (`protocol.md` §16). The body is stored first. This decision makes the snapshot visible.

use std::sync::Arc;

use crate::content::ContentType;
use crate::decision::{Decision, Evidence, PublishReceipt, Receipt, StoredBlob, Target, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{Boundary, NodeTime, Record, StreamId, StreamName, WallTime};
use crate::position::OffsetToken;
use crate::refusal::Refusal;
use crate::state::{Now, Snapshot, State, Stream, View};
use crate::stream::append;
use crate::stream::condition::Conditions;
use crate::stream::read::StreamMetadata;
use crate::values::TimeMark;

/// The command.
#[derive(Debug, Clone)]
pub struct Publish {
    /// The name of the stream.
    pub name: StreamName,
    /// The position of the snapshot: it covers all messages before it.
    pub target: Target,
    /// The facts from storage about this position.
    pub evidence: Option<Evidence>,
    /// With `retain`: when the message before this position was written, if storage knows that.
    pub discarded_until: Option<WallTime>,
    /// `If-Match` and `If-None-Match`, which apply to the visible snapshot.
    pub conditions: Conditions,
    /// `Stream-Snapshot-Match`.
    pub expected: Option<String>,
    /// The body's content type.
    pub content: ContentType,
    /// The stored body. `None` only checks whether the head of the request would be refused.
    pub blob: Option<StoredBlob>,
    /// Whether publishing also discards history (the `/ds` surface). On this surface, a new
    /// snapshot can also replace the visible one at the same offset.
    pub retain: bool,
}

impl Publish {
    /// The order of the checks is that of `protocol.md` §16.1.
    pub(crate) fn decide(&self, view: &View<'_>, now: Now) -> Result<Decision, Undecided> {
        let stream = view.shard(self.name.shard())?.live(&self.name, now)?;
        self.conditions.check_incarnation(stream)?;
        let Boundary { offset, record } = stream.locate_snapshot(self.target, self.evidence)?;
        let visible = stream.snapshot();
        let here = stream.application_snapshot().filter(|visible| visible.offset == offset);
        if let (Some(here), Some(blob)) = (here, &self.blob)
            && here.digest == blob.digest
        {
            return Ok(self.repeat(stream, here, now));
        }
        // Without the body, a visible snapshot at this offset may still turn out to be the same
        // one.
        let may_repeat = here.is_some() && self.blob.is_none();
        if !may_repeat {
            self.check_match(visible)?;
        }
        if let Some(visible) = visible.filter(|visible| offset < visible.offset) {
            return Err(Refusal::SnapshotStale(Arc::clone(visible)).into());
        }
        if !may_repeat {
            let refusal = || Refusal::SnapshotPrecondition(visible.cloned());
            self.conditions.check_snapshot(visible.map(AsRef::as_ref), refusal)?;
            append::check_offset(self.conditions.expected_offset, stream.tail)?;
        }
        let Some(blob) = &self.blob else {
            return Ok(Decision::Repeat(Receipt::Done));
        };
        if let Some(here) = here.filter(|_| !self.retain) {
            return Err(Refusal::SnapshotConflict(Arc::clone(here)).into());
        }
        let snapshot = Snapshot {
            offset,
            record,
            digest: blob.digest,
            content: self.content.clone(),
            blob: blob.blob,
            len: blob.len,
        };
        let receipt = PublishReceipt {
            stream: stream.id,
            revision: stream.revision(),
            snapshot: Arc::new(snapshot.clone()),
            tail: stream.tail,
            retained: if self.retain { offset } else { stream.retained() },
        };
        let (id, retain, at) = (stream.id, self.retain, now.node);
        let entry = Entry::Published { id, snapshot: Box::new(snapshot), retain, at };
        let discarded_until = self.discarded_until.filter(|_| retain);
        let group = stream.discarding(entry, Boundary { offset, record }, discarded_until);
        Ok(Decision::Write(group, Receipt::Published(receipt)))
    }

    /// Checks `Stream-Snapshot-Match`. The digest may be in quotes, like the snapshot's entity tag.
    fn check_match(&self, visible: Option<&Arc<Snapshot>>) -> Result<(), Refusal> {
        let Some(expected) = &self.expected else {
            return Ok(());
        };
        let quoted = expected.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
        let expected = quoted.unwrap_or(expected);
        if visible.is_some_and(|visible| visible.digest.to_string() == expected) {
            return Ok(());
        }
        Err(Refusal::SnapshotMatchFailed(visible.cloned()))
    }

    /// The answer if the same snapshot is published again. On `/ds`, this can still move the
    /// retention boundary.
    fn repeat(&self, stream: &Stream, visible: &Arc<Snapshot>, now: Now) -> Decision {
        let is_below = !stream.is_trimmed() || stream.retained() < visible.offset;
        let advance = self.retain && is_below;
        let receipt = Receipt::Published(PublishReceipt {
            stream: stream.id,
            revision: stream.revision(),
            snapshot: Arc::clone(visible),
            tail: stream.tail,
            retained: if advance { visible.offset } else { stream.retained() },
        });
        if !advance {
            return Decision::Repeat(receipt);
        }
        let (id, offset, record, at) = (stream.id, visible.offset, visible.record, now.node);
        let entry = Entry::Retained { id, offset, record, at };
        Decision::Write(stream.discarding(entry, visible.boundary(), self.discarded_until), receipt)
    }
}

impl StreamMetadata {
    /// The visible snapshot, to which `GET {stream}/snapshot` redirects.
    pub fn visible_snapshot(&self) -> Result<&Arc<Snapshot>, Refusal> {
        self.snapshot.as_ref().ok_or(Refusal::SnapshotNotFound)
    }

    /// The snapshot for `GET {stream}/snapshot/{offset}`. Only the visible one exists.
    pub fn snapshot_at(&self, token: &OffsetToken) -> Result<&Arc<Snapshot>, Refusal> {
        let visible = self.visible_snapshot()?;
        if *token == OffsetToken::At(visible.offset) {
            Ok(visible)
        } else {
            Err(Refusal::SnapshotNotFound)
        }
    }

    /// The refusal of `DELETE {stream}/snapshot/{offset}`, which always fails: bootstrap needs the
    /// visible snapshot, and there is no other.
    pub fn snapshot_delete(&self, token: &OffsetToken) -> Refusal {
        match self.snapshot_at(token) {
            Ok(_visible) => Refusal::SnapshotVisible,
            Err(refusal) => refusal,
        }
    }
}

impl Stream {
    /// Makes a snapshot visible, and returns the one that it replaces.
    pub(crate) fn set_snapshot(
        &mut self,
        snapshot: &Snapshot,
        at: NodeTime,
    ) -> Option<Arc<Snapshot>> {
        let previous = self.application_snapshot().map(|old| old.boundary());
        self.change_history(|history| {
            history.publish_times.add(TimeMark { at, end: snapshot.boundary() }, previous);
            history.publish_times.drop_through(history.retained.offset);
            history.snapshot.replace(Arc::new(snapshot.clone()))
        })
    }

    /// Finds the message boundary at which a snapshot is to be published.
    fn locate_snapshot(
        &self,
        target: Target,
        evidence: Option<Evidence>,
    ) -> Result<Boundary, Undecided> {
        match target {
            Target::Offset(offset) if offset < self.retained() => Err(self.superseded().into()),
            Target::Offset(offset) if offset <= self.tail => {
                Ok(Boundary { offset, record: self.boundary(offset, evidence)? })
            }
            Target::Offset(_) | Target::Beyond => {
                Err(Refusal::BeyondTail { tail: self.tail }.into())
            }
            Target::Record(_) if !self.is_json() => Err(Refusal::RecordsNeedJson.into()),
            Target::Record(record) if record < self.first().0 => Err(self.superseded().into()),
            Target::Record(record) if record > self.next().0 => {
                Err(Refusal::BeyondTail { tail: self.tail }.into())
            }
            Target::Record(record) => self.place_of(Record(record), evidence),
        }
    }

    /// The refusal of a snapshot below the retention boundary. A newer visible snapshot covers the
    /// discarded history, so the client has nothing to repeat.
    fn superseded(&self) -> Refusal {
        let trimmed = || self.metadata().trimmed();
        self.snapshot().map_or_else(trimmed, |visible| Refusal::SnapshotSuperseded {
            visible: Arc::clone(visible),
            retained: self.retained(),
            tail: self.tail,
        })
    }
}

impl State {
    pub(crate) fn apply_published(
        &mut self,
        id: StreamId,
        snapshot: &Snapshot,
        retain: bool,
        at: NodeTime,
    ) -> Effects {
        let Some(stream) = self.streams.get_mut(id) else {
            return Effects::default();
        };
        stream.renew(at);
        let superseded = stream.set_snapshot(snapshot, at);
        let mut freed = 0;
        if retain {
            freed = snapshot.offset.0.saturating_sub(stream.retained().0);
            stream.retain(snapshot.boundary());
            stream.trim();
        }
        Effects {
            changed: Some(id),
            blob_used: Some(snapshot.blob),
            blob_dropped: superseded.and_then(|old| old.stored_blob()),
            freed,
            ..Effects::default()
        }
    }
}
