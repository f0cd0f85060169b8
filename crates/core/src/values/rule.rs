//! The retention rule in the state of a stream, with the ages of its messages. A stream whose
//! rule has an age or waits for subscriptions keeps a sparse index of its writes. The index is in
//! node time, so that a clock that is set discards nothing.

use serde::{Deserialize, Serialize};

use super::Volatile;
use crate::ids::{Boundary, NodeTime, Offset, SubscriptionName};
use crate::retention_rule::RetentionRule;

/// A stream that is written continuously gets this many marks within the shortest age of its rule.
/// Messages are discarded late by at most this fraction of that age.
const MARKS_AN_AGE: u64 = 64;

/// The marks within the default wait for subscriptions. They are fewer, since each stream with a
/// limit of size has them, and nobody relies on the exact end of that wait.
const MARKS_A_DEFAULT_WAIT: u64 = 16;

/// The most marks of a stream. They add up while its rule waits.
const MARKS_MAX: usize = 128;

/// The most publish times of a stream.
const PUBLISH_TIMES_MAX: usize = 32;

/// The rule of a stream, and what is needed to apply it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RuleState {
    /// The rule, never `none`.
    pub rule: RetentionRule,
    /// Oldest first. The last write and the tail of the stream are one more mark.
    pub marks: Vec<TimeMark>,
    /// Volatile: the result of the last check.
    pub waits_for: Volatile<Option<WaitsFor>>,
}

/// All messages before `end` were written, or covered by a snapshot, at `at` or earlier.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeMark {
    /// The time of a write or a publish.
    pub at: NodeTime,
    /// The end of the stream after that write, or the position of the snapshot.
    pub end: Boundary,
}

/// Why a rule keeps messages that are beyond its limits.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WaitsFor {
    /// The application's snapshot does not cover them.
    Snapshot,
    /// The snapshot that covers them is so new that its publisher may still verify it.
    SnapshotGrace,
    /// This subscription has not acknowledged them.
    Subscription(SubscriptionName),
}

impl RuleState {
    /// Records a write at `now`. `previous` is the write before it.
    pub(crate) fn note_write(&mut self, previous: TimeMark, now: NodeTime) {
        let age = self.rule.max_age.into_iter().chain(self.rule.max_unacked_age).min();
        let of_age = age.map(|age| age.get().div_ceil(MARKS_AN_AGE));
        let wait = self.rule.default_wait();
        let of_wait = wait.map(|wait| wait.get() / MARKS_A_DEFAULT_WAIT);
        if !(is_new_interval(previous.at, now, of_age)
            || is_new_interval(previous.at, now, of_wait))
        {
            return;
        }
        if let Some(wait) = wait {
            self.merge_marks_before(NodeTime(now.0.saturating_sub(wait.get())), of_age);
        }
        thin(&mut self.marks, MARKS_MAX, now);
        self.marks.push(previous);
    }

    /// Keeps only the newest mark of each interval before `time`, or without intervals only the
    /// newest one. The marks of the default wait would otherwise displace those of a long
    /// `max-age`.
    fn merge_marks_before(&mut self, time: NodeTime, interval_ms: Option<u64>) {
        self.marks.dedup_by(|newer, older| {
            let is_merged = newer.at < time && !is_new_interval(older.at, newer.at, interval_ms);
            if is_merged {
                *older = *newer;
            }
            is_merged
        });
    }
}

/// Whether two times lie in different intervals of this length.
fn is_new_interval(earlier: NodeTime, later: NodeTime, interval_ms: Option<u64>) -> bool {
    interval_ms.is_some_and(|ms| earlier.0 / ms != later.0 / ms)
}

/// When a stream's snapshots were published, oldest first: each mark has the offset of one. A rule
/// discards messages only some time after a snapshot has covered them. Without marks, the visible
/// snapshot counts as old.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct PublishTimes(pub(crate) Box<[TimeMark]>);

impl PublishTimes {
    /// Records a snapshot. `previous` is the position of the one that it replaces.
    pub(crate) fn add(&mut self, published: TimeMark, previous: Option<Boundary>) {
        let mut marks = std::mem::take(&mut self.0).into_vec();
        if marks.is_empty() {
            marks.extend(previous.map(|end| TimeMark { at: NodeTime(0), end }));
        }
        thin(&mut marks, PUBLISH_TIMES_MAX, published.at);
        marks.push(published);
        self.0 = marks.into();
    }

    /// Drops the snapshots that cover no message from `retained` on.
    pub(crate) fn drop_through(&mut self, retained: Offset) {
        self.0 = self.0.iter().copied().filter(|mark| mark.end.offset > retained).collect();
    }
}

/// Makes room for another mark if there are `max`. Without its mark, a message counts as being as
/// young as the next mark. This removes the mark with the smallest such error, relative to its age.
fn thin(marks: &mut Vec<TimeMark>, max: usize, now: NodeTime) {
    if marks.len() < max {
        return;
    }
    let ratio = |at: &usize| {
        let (before, after) = (marks[at - 1].at.0, marks[at + 1].at.0);
        (u128::from(now.0.saturating_sub(before)) << 8)
            / u128::from(after.saturating_sub(before).max(1))
    };
    let least_needed = (1..marks.len() - 1).max_by_key(ratio).unwrap_or(0);
    marks.remove(least_needed);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Offset, Record};

    const MINUTE: u64 = 60_000;
    const WEEK: u64 = 7 * 24 * 60 * MINUTE;

    /// The marks of a stream that is written every `step_ms` until `now`.
    fn marks_of(rule: &str, step_ms: u64, now: u64) -> Vec<TimeMark> {
        let rule = RetentionRule::parse(rule).unwrap();
        let mut state = RuleState { rule, ..RuleState::default() };
        for at in (0..now / step_ms).map(|step| step * step_ms) {
            let end = Boundary { offset: Offset(at), record: Record(at) };
            state.note_write(TimeMark { at: NodeTime(at), end }, NodeTime(at + step_ms));
        }
        state.marks
    }

    #[test]
    fn a_limit_of_size_keeps_only_the_marks_of_its_default_wait() {
        let marks = marks_of("max-messages=1000000", MINUTE, WEEK);
        assert!((16..=18).contains(&marks.len()), "{marks:?}");
        assert!(marks[0].at.0 < WEEK - 60 * MINUTE);
    }

    #[test]
    fn a_limit_of_size_displaces_no_mark_of_a_long_age() {
        let with_size = marks_of("max-age=7d, max-bytes=1GiB", MINUTE, WEEK);
        assert!(marks_of("max-age=7d", MINUTE, WEEK).iter().all(|mark| with_size.contains(mark)));
    }

    #[test]
    fn marks_stay_few_and_their_gaps_small_relative_to_their_age() {
        let now = 20_000;
        let marks = marks_of("max-age=64ms, max-unacked-age=1h", 1, now);
        assert_eq!(marks.len(), MARKS_MAX);
        for pair in marks.windows(2) {
            let (gap, age) = (pair[1].at.0 - pair[0].at.0, now - pair[0].at.0);
            assert!(gap <= age.div_ceil(8), "{gap} ms at the age of {age} ms");
        }
    }
}
