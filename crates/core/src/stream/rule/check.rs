//! Compares a stream with its retention rule: what is due, what waits, and when to check again.

use std::num::NonZeroU64;

use super::{ApplyRule, RuleAction};
use crate::ids::{Boundary, NodeTime, Offset, Record, SubscriptionName, WallTime};
use crate::retention_rule::RetentionRule;
use crate::state::{CLOCK_TOLERANCE_MS, Now, Stream};
use crate::stream::read::StreamMetadata;
use crate::values::{TimeMark, WaitsFor};

/// Up to this age, a trim reads the time of the last message that it discards. Older ones may be
/// only in an object store, so a mark replaces their time.
const EXACT_TIME_MS: u64 = 60 * 60 * 1000;

/// Finds message boundaries of one stream in storage. It is asked only for positions after the
/// retention boundary and before the tail.
pub trait Boundaries {
    /// A failure of storage.
    type Error;
    /// The start of a message.
    fn start_of(&self, record: Record) -> Result<Offset, Self::Error>;
    /// The last boundary at or before `offset`.
    fn floor(&self, offset: Offset) -> Result<Boundary, Self::Error>;
    /// The time of a retained message, if that can be read.
    fn time_of(&self, record: Record) -> Option<WallTime>;
    /// See [`crate::state::wall_at`].
    fn wall_at(&self, node: NodeTime) -> WallTime;
}

/// A copy of what the check needs of a stream, so that storage is read without a lock.
#[derive(Debug)]
pub struct RuleCheck {
    /// The stream.
    pub metadata: StreamMetadata,
    /// Its rule.
    pub rule: RetentionRule,
    /// The marks of the stream, and one for its last write.
    marks: Vec<TimeMark>,
    /// `None` if the application has no snapshot.
    coverage: Option<Coverage>,
    now: NodeTime,
}

/// What the application's snapshots allow a rule to discard.
#[derive(Debug, Clone, Copy)]
struct Coverage {
    /// The newest snapshot whose grace is over, or else the retention boundary.
    end: Boundary,
    /// When the grace of the next snapshot is over, if there is one.
    grows_at: Option<NodeTime>,
}

/// The lowest cursor that a subscription has on a stream.
#[derive(Debug)]
pub struct SlowestCursor {
    /// What the subscription has acknowledged.
    pub offset: Offset,
    /// The subscription.
    pub name: SubscriptionName,
}

/// The result of a [`RuleCheck`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct RuleVerdict {
    /// The command to submit.
    pub apply: Option<ApplyRule>,
    /// Why more is kept than the rule allows.
    pub waits_for: Option<WaitsFor>,
    /// The next time at which the result can change without a write or an ack.
    pub next_check: Option<NodeTime>,
}

impl Stream {
    /// The check of its rule at `now`, if it has one.
    pub fn rule_check(&self, now: NodeTime, snapshot_grace_ms: u64) -> Option<RuleCheck> {
        let state = self.rule_state()?;
        let marks = state.marks.iter().copied().chain([self.last_write()]).collect();
        let coverage = self.coverage(now, snapshot_grace_ms);
        Some(RuleCheck { metadata: self.metadata(), rule: state.rule, marks, coverage, now })
    }

    /// Whether the `delete-after` of its rule is over. No rule applies while the server is paused.
    pub(crate) fn is_due_for_deletion(&self, now: Now) -> bool {
        let age = self.rule().delete_after.filter(|_| !now.is_paused);
        age.is_some_and(|age| reaches(self.written_at, age) <= now.node)
    }

    fn coverage(&self, now: NodeTime, grace_ms: u64) -> Option<Coverage> {
        let snapshot = self.application_snapshot()?;
        let mut end = self.boundary_of_retention();
        for published in &self.history()?.publish_times.0 {
            let grace_ends = published.at.plus(grace_ms);
            if now < grace_ends {
                return Some(Coverage { end, grows_at: Some(grace_ends) });
            }
            end = published.end;
        }
        Some(Coverage { end: snapshot.boundary(), grows_at: None })
    }
}

impl RuleCheck {
    /// Decides what is due. Without `slowest`, the rule waits for no subscription.
    pub fn run<B: Boundaries>(
        &self,
        slowest: Option<SlowestCursor>,
        storage: &B,
    ) -> Result<RuleVerdict, B::Error> {
        let Self { metadata, rule, now, .. } = self;
        let (id, revision) = (metadata.id, metadata.revision);
        let apply = |action| Some(ApplyRule { id, revision, rule: *rule, action });
        let wait = rule.max_unacked_age.or(rule.default_wait());
        // The default wait delays neither `max-age` nor `delete-after`, which can be legal
        // deadlines.
        let are_ages_exact = rule.max_unacked_age.is_none();
        let exact_age = rule.max_age.filter(|_| are_ages_exact);
        let too_old_to_wait = self.older_than(wait).max(self.older_than(exact_age));
        // From this offset on, messages are kept for the subscription.
        let unacked = slowest
            .map(|SlowestCursor { offset, name }| {
                (offset.max(too_old_to_wait.offset), WaitsFor::Subscription(name))
            })
            .filter(|(from, _)| wait.is_some() && *from < metadata.tail);

        let delete_at = rule.delete_after.map(|age| reaches(metadata.written_at, age));
        let is_idle = delete_at.is_some_and(|at| at <= *now);
        if is_idle && (are_ages_exact || unacked.is_none()) {
            let apply = apply(RuleAction::Delete(metadata.written_at));
            return Ok(RuleVerdict { apply, ..RuleVerdict::default() });
        }

        let (mut boundary, mut waits_for) = (self.due(storage)?, None);
        let mut grace_ends = None;
        if let Some(Coverage { end, grows_at }) = self.coverage.filter(|it| it.end < boundary) {
            let reason = grows_at.map_or(WaitsFor::Snapshot, |_| WaitsFor::SnapshotGrace);
            (boundary, waits_for, grace_ends) = (end, Some(reason), grows_at);
        }
        let mut wait_ends = None;
        if let Some((from, subscription)) =
            unacked.filter(|(from, _)| is_idle || *from < boundary.offset)
        {
            // Older versions have stored cursors inside messages.
            let kept = if from == too_old_to_wait.offset {
                too_old_to_wait
            } else {
                storage.floor(from)?
            };
            (boundary, waits_for) = (boundary.min(kept), Some(subscription));
            wait_ends = self.next_to_reach(wait);
        }
        let delete_at = delete_at.filter(|_| !is_idle);
        let times = [self.next_to_reach(rule.max_age), delete_at, grace_ends, wait_ends];
        let trim = (boundary.offset > metadata.retained).then(|| RuleAction::Trim {
            boundary,
            had_snapshot: self.coverage.is_some(),
            discarded_until: self.written_before(boundary, storage),
        });
        Ok(RuleVerdict {
            apply: trim.and_then(apply),
            waits_for,
            next_check: times.into_iter().flatten().min(),
        })
    }

    /// The latest time that the message before `boundary` can have.
    fn written_before(&self, boundary: Boundary, storage: &impl Boundaries) -> Option<WallTime> {
        let last = self.metadata.last_before(boundary.record)?;
        let is_old = |mark: &&TimeMark| mark.at.plus(EXACT_TIME_MS) < self.now;
        match self.marks.iter().find(|mark| mark.end == boundary).filter(is_old) {
            Some(mark) => Some(WallTime(storage.wall_at(mark.at).0 + CLOCK_TOLERANCE_MS)),
            None => storage.time_of(last),
        }
    }

    /// The lowest retention boundary that satisfies age, size and number of messages.
    fn due<B: Boundaries>(&self, storage: &B) -> Result<Boundary, B::Error> {
        let StreamMetadata { tail, next, .. } = self.metadata;
        let by_age = self.older_than(self.rule.max_age);
        let mut first = self.rule.max_messages.map_or(0, |max| next.0.saturating_sub(max.get()));
        let by_bytes = self.rule.max_bytes.map(|max| Offset(tail.0.saturating_sub(max.get())));
        if let Some(offset) = by_bytes.filter(|offset| *offset > by_age.offset) {
            let Boundary { offset: start, record } = storage.floor(offset)?;
            // The newest message is kept, however long it is.
            first = first.max((record.0 + u64::from(start < offset)).min(next.0 - 1));
        }
        let first = Record(first);
        Ok(if first > by_age.record {
            Boundary { offset: storage.start_of(first)?, record: first }
        } else {
            by_age
        })
    }

    /// The end of the messages that are known to be older than `age`, at least the retention
    /// boundary.
    fn older_than(&self, age: Option<NonZeroU64>) -> Boundary {
        let old = self
            .marks
            .iter()
            .filter(|mark| age.is_some_and(|age| reaches(mark.at, age) <= self.now));
        old.map(|mark| mark.end).fold(self.metadata.boundary_of_retention(), Ord::max)
    }

    /// When more of the retained messages become older than `age`.
    fn next_to_reach(&self, age: Option<NonZeroU64>) -> Option<NodeTime> {
        let age = age?;
        let retained = self.marks.iter().filter(|mark| mark.end.offset > self.metadata.retained);
        retained.map(|mark| reaches(mark.at, age)).find(|at| *at > self.now)
    }
}

/// When something that was written at `at` is older than `age`. Times are rounded down to
/// milliseconds, so one more is needed.
fn reaches(at: NodeTime, age: NonZeroU64) -> NodeTime {
    at.plus(age.get()).plus(1)
}
