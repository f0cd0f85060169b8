//! Retention rules (`protocol.md` §26): `PUT {stream}/retention-rule`, the default of a bucket, and
//! the commands with which the server applies a rule.

mod check;

use std::sync::Arc;

pub use self::check::{Boundaries, RuleCheck, RuleVerdict, SlowestCursor};
use crate::decision::{Decision, Receipt, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{Boundary, BucketId, NodeTime, Revision, StreamId, StreamName, WallTime};
use crate::retention_rule::RetentionRule;
use crate::state::{Now, Snapshot, State, Stream, View};
use crate::stream::expiry;
use crate::values::{RuleState, TimeMark, WaitsFor};

/// Replaces the rule of a stream.
pub(crate) fn set(
    view: &View<'_>,
    name: &StreamName,
    rule: RetentionRule,
    now: Now,
) -> Result<Decision, Undecided> {
    let stream = view.shard(name.shard())?.live(name, now)?;
    Ok(write_if(stream.rule() != rule, Entry::RuleSet { id: stream.id, rule }))
}

/// Replaces the rule that new streams of a bucket get.
pub(crate) fn set_default(
    view: &View<'_>,
    id: &BucketId,
    rule: RetentionRule,
) -> Result<Decision, Undecided> {
    let bucket = view.shard(id.shard())?.bucket(id)?;
    Ok(write_if(bucket.default_rule != rule, Entry::DefaultRuleSet { bucket: id.clone(), rule }))
}

fn write_if(is_change: bool, entry: Entry) -> Decision {
    if is_change {
        Decision::Write(vec![entry.into()], Receipt::Done)
    } else {
        Decision::Repeat(Receipt::Done)
    }
}

/// The command that a [`RuleCheck`] has found to be due. It does nothing if the stream has changed
/// meanwhile in a way that could alter the result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApplyRule {
    pub(crate) id: StreamId,
    revision: Revision,
    rule: RetentionRule,
    action: RuleAction,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RuleAction {
    /// Discard the messages before this boundary.
    Trim { boundary: Boundary, had_snapshot: bool, discarded_until: Option<WallTime> },
    /// Delete the stream, whose last write was at this time.
    Delete(NodeTime),
}

impl ApplyRule {
    /// Whether this is a deletion that a later write to `stream` has cancelled.
    pub fn is_cancelled_deletion(&self, stream: &Stream) -> bool {
        matches!(self.action, RuleAction::Delete(written_at) if written_at != stream.written_at)
    }

    pub(crate) fn decide(&self, view: &View<'_>) -> Result<Decision, Undecided> {
        let stream = view.shard(self.id.shard())?.stream(self.id);
        match (stream.filter(|stream| stream.rule() == self.rule), self.action) {
            (Some(stream), RuleAction::Trim { boundary, had_snapshot, discarded_until }) => {
                // A first snapshot lowers the boundary that is due. Later ones only raise it, but a
                // redaction may have dropped the snapshot that covered these messages.
                let is_due = (had_snapshot || stream.application_snapshot().is_none())
                    && stream.revision() == self.revision;
                let Boundary { offset, record } = boundary;
                if !is_due || offset <= stream.retained() {
                    return Ok(Decision::Repeat(Receipt::Done));
                }
                let entry = Entry::Trimmed { id: self.id, offset, record };
                let group = stream.discarding(entry, boundary, discarded_until);
                Ok(Decision::Write(group, Receipt::Done))
            }
            (Some(stream), RuleAction::Delete(written_at)) if written_at == stream.written_at => {
                expiry::end(view, stream)
            }
            _ => Ok(Decision::Repeat(Receipt::Done)),
        }
    }
}

impl Stream {
    /// Its retention rule, which may be `none`.
    pub fn rule(&self) -> RetentionRule {
        self.rule_state().map(|state| state.rule).unwrap_or_default()
    }

    /// The visible snapshot, unless a retention rule has published it.
    pub fn application_snapshot(&self) -> Option<&Arc<Snapshot>> {
        self.snapshot().filter(|snapshot| !snapshot.is_placeholder())
    }

    /// The time of the last write, and the end of the stream.
    pub(crate) fn last_write(&self) -> TimeMark {
        TimeMark { at: self.written_at, end: self.end() }
    }
}

impl State {
    /// Records what the rule of a stream waits for, for its metadata.
    pub fn note_rule_wait(&mut self, id: StreamId, waits_for: Option<WaitsFor>) {
        if let Some(state) = self.streams.get_mut(id).and_then(Stream::rule_state_mut) {
            state.waits_for.0 = waits_for;
        }
    }

    pub(crate) fn apply_rule_set(&mut self, id: StreamId, rule: RetentionRule) -> Effects {
        if let Some(stream) = self.streams.get_mut(id) {
            stream.change_history(|history| {
                let marks = history.rule.take().map(|old| old.marks).unwrap_or_default();
                let state = RuleState { rule, marks, ..RuleState::default() };
                history.rule = rule.non_empty().map(|_| Box::new(state));
            });
        }
        Effects::default()
    }

    pub(crate) fn apply_default_rule_set(&mut self, id: &BucketId, rule: RetentionRule) -> Effects {
        if let Some(bucket) = self.buckets.get_mut(id) {
            bucket.default_rule = rule;
        }
        Effects::default()
    }

    /// Unlike a client's retention, this does not renew the TTL window.
    pub(crate) fn apply_trimmed(&mut self, id: StreamId, boundary: Boundary) -> Effects {
        let Some(stream) = self.streams.get_mut(id) else {
            return Effects::default();
        };
        let freed = boundary.offset.0.saturating_sub(stream.retained().0);
        stream.retain(boundary);
        if stream.application_snapshot().is_none() {
            let placeholder = Arc::new(Snapshot::placeholder(boundary));
            stream.change_history(|history| history.snapshot = Some(placeholder));
        }
        if let Some(state) = stream.rule_state_mut() {
            state.marks.retain(|mark| mark.end > boundary);
        }
        Effects { changed: Some(id), freed, ..Effects::default() }
    }
}
