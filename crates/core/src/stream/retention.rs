//! `PUT {stream}/retention/{offset}`: discards history that a visible snapshot covers
//! (`protocol.md` §17). This only moves the retention boundary. The disk space is freed in the
//! background.

use std::cmp::Ordering;

use crate::decision::{Decision, Evidence, Logged, Receipt, Target, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{Boundary, NodeTime, Offset, Record, StreamId, StreamName, WallTime};
use crate::refusal::Refusal;
use crate::state::{Now, State, Stream, View};
use crate::stream::condition::Conditions;
use crate::stream::read::StreamMetadata;

/// The command.
#[derive(Debug, Clone)]
pub struct Retain {
    /// The name of the stream.
    pub name: StreamName,
    /// The new retention boundary.
    pub target: Target,
    /// The facts from storage about the new boundary.
    pub evidence: Option<Evidence>,
    /// When the message before the new boundary was written, if storage knows that.
    pub discarded_until: Option<WallTime>,
    /// The conditions of the request.
    pub conditions: Conditions,
}

impl Retain {
    pub(crate) fn decide(&self, view: &View<'_>, now: Now) -> Result<Decision, Undecided> {
        let stream = view.shard(self.name.shard())?.live(&self.name, now)?;
        self.advance(stream, now).map_err(|stop| match stop {
            Undecided::Refuse(why) => Refusal::retention(stream.retained(), why).into(),
            stop => stop,
        })
    }

    /// The order of the checks is that of `protocol.md` §17.
    fn advance(&self, stream: &Stream, now: Now) -> Result<Decision, Undecided> {
        self.conditions.check_incarnation(stream)?;
        if matches!(self.target, Target::Record(_)) && !stream.is_json() {
            return Err(Refusal::RecordsNeedJson.into());
        }
        let snapshot = stream.snapshot().ok_or(Refusal::RetentionNeedsSnapshot)?;
        // Compares the target with the retention boundary and with the snapshot.
        let (boundary, covered) = match self.target {
            Target::Offset(asked) => (asked.cmp(&stream.retained()), asked <= snapshot.offset),
            Target::Record(asked) => (asked.cmp(&stream.first().0), asked <= snapshot.record.0),
            Target::Beyond => (Ordering::Greater, false),
        };
        match boundary {
            Ordering::Less => {
                return Err(Refusal::RetentionBackwards { retained: stream.retained() }.into());
            }
            Ordering::Equal => {
                return Ok(Decision::Repeat(Receipt::Retained { retained: stream.retained() }));
            }
            Ordering::Greater => {}
        }
        let Boundary { offset, record } = match self.target {
            Target::Offset(offset) if covered => {
                Boundary { offset, record: stream.boundary(offset, self.evidence)? }
            }
            Target::Record(record) if covered => stream.place_of(Record(record), self.evidence)?,
            _ => {
                let snapshot = snapshot.offset;
                return Err(Refusal::RetentionBeyondSnapshot { snapshot }.into());
            }
        };
        self.conditions.check(Some(stream))?;
        let entry = Entry::Retained { id: stream.id, offset, record, at: now.node };
        let group = stream.discarding(entry, Boundary { offset, record }, self.discarded_until);
        Ok(Decision::Write(group, Receipt::Retained { retained: offset }))
    }
}

impl Stream {
    /// The group for `entry`, which discards the messages before `boundary`. It keeps the time of
    /// the last one, by which a read from a later time knows that it misses nothing.
    pub(crate) fn discarding(
        &self,
        entry: Entry,
        Boundary { offset, record }: Boundary,
        discarded_until: Option<WallTime>,
    ) -> Vec<Logged> {
        let at = discarded_until.filter(|_| offset > self.retained()).map(|wall| NodeTime(wall.0));
        let time = at.map(|at| Entry::Retained { id: self.id, offset, record, at });
        std::iter::once(entry).chain(time).map(Logged::from).collect()
    }
}

impl StreamMetadata {
    /// Wraps the refusal of a `PUT {stream}/retention/…` that fails before the command is decided.
    /// Like all refusals of retention, it then carries the current boundary.
    pub fn refuse_retention(&self, why: Refusal) -> Refusal {
        Refusal::retention(self.retained, why)
    }
}

impl State {
    pub(crate) fn apply_retained(
        &mut self,
        id: StreamId,
        offset: Offset,
        record: Record,
        at: NodeTime,
    ) -> Effects {
        let Some(stream) = self.streams.get_mut(id) else {
            return Effects::default();
        };
        if offset > Offset::ZERO && offset == stream.retained() {
            stream.change_history(|history| history.discarded_until = Some(WallTime(at.0)));
            return Effects::default();
        }
        stream.renew(at);
        let freed = offset.0.saturating_sub(stream.retained().0);
        stream.retain(Boundary { offset, record });
        stream.trim();
        Effects { changed: Some(id), freed, ..Effects::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::content::ContentType;
    use crate::ids::{BlobId, WallTime};
    use crate::state::{Digest, Snapshot};

    #[test]
    fn a_trim_for_another_incarnation_is_refused() {
        let name = StreamName::on_base("/s").unwrap();
        let shard = name.shard();
        let [id, gone] = [2, 1].map(|counter| StreamId::new(shard, counter));
        let mut stream = Stream::new(id, name.clone(), ContentType::default(), NodeTime(0));
        stream.end_at(Offset(9), Record(1));
        let snapshot = Snapshot {
            offset: Offset(9),
            record: Record(1),
            digest: Digest([0; 32]),
            content: ContentType::default(),
            blob: BlobId(1),
            len: 1,
        };
        stream.change_history(|history| history.snapshot = Some(snapshot.into()));
        let mut state = State::new(shard);
        state.streams.insert(stream);
        let retain = |incarnation| {
            let conditions = Conditions {
                incarnation: Some(crate::ids::Incarnation::original(incarnation)),
                ..Conditions::default()
            };
            let (name, target) = (name.clone(), Target::Offset(Offset(9)));
            let now = Now::new(NodeTime(1), WallTime(1));
            let retain = Retain { name, target, evidence: None, discarded_until: None, conditions };
            retain.decide(&View(&[(shard, &state)]), now)
        };
        let replaced = Refusal::retention(Offset::ZERO, Refusal::StreamReplaced);
        assert_eq!(retain(gone), Err(replaced.into()));
        assert!(matches!(retain(id), Ok(Decision::Write(..))));
    }
}
