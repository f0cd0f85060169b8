//! Retention rules (`protocol.md` §26), decided message by message from exact times.

use std::num::NonZeroU64;

use bytes::Bytes;
use headwater_core::ids::{BlobId, Boundary, BucketId, StreamName};
use headwater_core::retention_rule::RetentionRule;
use headwater_core::state;

use super::{Model, Snapshot, Stream};

/// How long a limit of size waits for subscriptions without `max-unacked-age`.
const DEFAULT_WAIT_MS: u64 = 3_600_000;

/// The node times of a stream that its rule depends on.
#[derive(Debug, Clone, Default)]
pub(crate) struct Times {
    /// The time of each message.
    written: Vec<u64>,
    /// The time of the creation, the last append or the close.
    last_write: u64,
    /// The time of the last write before the present rule. Older messages may count as written
    /// then.
    before_rule: u64,
    /// The time of each snapshot of the application, with its record.
    published: Vec<(u64, usize)>,
}

/// Why a rule must keep a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kept {
    WithinLimits,
    BeyondSnapshot,
    InSnapshotGrace,
    Unacknowledged,
}

impl Model {
    pub(super) fn default_rule(&self, bucket: &BucketId) -> RetentionRule {
        self.default_rules.get(bucket).copied().unwrap_or_default()
    }

    /// The first record that the rule of a stream must keep, and why. A lack of space ends the
    /// default wait for subscriptions.
    pub(crate) fn trim_limit(
        &self,
        name: &StreamName,
        now: u64,
        lacks_space: bool,
    ) -> (usize, Kept) {
        let stream = &self.streams[name];
        let waits = stream.rule.max_unacked_age.is_some() || !lacks_space;
        let cursor = if waits { self.lowest_cursor(name) } else { u64::MAX };
        let age = |record: usize| now.saturating_sub(stream.times.written[record]);
        self.first_kept(stream, cursor, now, age)
    }

    /// The record up to which the rule must trim within a second. Ages can be exceeded by an
    /// eighth, and acks count only after a minute. So does the end of a subscription, if the rule
    /// `was_waiting` for one.
    pub(crate) fn overdue_trim(&self, name: &StreamName, now: u64, was_waiting: bool) -> usize {
        let stream = &self.streams[name];
        let is_linked = was_waiting || self.lowest_cursor(name) < u64::MAX;
        let cursor = if is_linked || stream.rule.max_unacked_age.is_some() { 0 } else { u64::MAX };
        let Times { written, before_rule, .. } = &stream.times;
        let age = |record: usize| now.saturating_sub(written[record].max(*before_rule)) * 7 / 8;
        self.first_kept(stream, cursor, now, age).0
    }

    /// Whether `delete-after` may end the stream.
    pub(crate) fn is_deletion_due(&self, name: &StreamName, now: u64) -> bool {
        let stream = &self.streams[name];
        let cursor = self.lowest_cursor(name);
        let is_awaited = |record: usize| {
            stream.is_awaited(record, cursor, now.saturating_sub(stream.times.written[record]))
        };
        exceeds(now.saturating_sub(stream.times.last_write), stream.rule.delete_after)
            && !(stream.rule.max_unacked_age.is_some()
                && (stream.first..stream.next()).any(is_awaited))
    }

    fn first_kept(
        &self,
        stream: &Stream,
        cursor: u64,
        now: u64,
        age: impl Fn(usize) -> u64,
    ) -> (usize, Kept) {
        let snapshot = stream.application_snapshot();
        let published = stream.times.published.iter();
        let verified = published.filter(|(at, _)| at + self.snapshot_grace_ms <= now);
        let verified = verified.map(|(_, record)| *record).max().unwrap_or(0);
        for record in stream.first..stream.next() {
            let why = match snapshot {
                _ if !stream.is_beyond_limits(record, age(record)) => Kept::WithinLimits,
                Some(snapshot) if record >= snapshot.record => Kept::BeyondSnapshot,
                Some(_) if record >= verified => Kept::InSnapshotGrace,
                _ if stream.is_awaited(record, cursor, age(record)) => Kept::Unacknowledged,
                _ => continue,
            };
            return (record, why);
        }
        (stream.next(), Kept::WithinLimits)
    }

    fn lowest_cursor(&self, name: &StreamName) -> u64 {
        let linking = self.subscriptions.values().filter(|it| it.links(name));
        linking.map(|it| it.cursor(&self.streams[name])).min().unwrap_or(u64::MAX)
    }
}

impl Stream {
    /// The visible snapshot, unless it is a rule's placeholder.
    pub(crate) fn application_snapshot(&self) -> Option<&Snapshot> {
        self.snapshot.as_ref().filter(|snapshot| snapshot.blob != BlobId(0))
    }

    pub(crate) fn has_placeholder(&self) -> bool {
        self.snapshot.is_some() && self.application_snapshot().is_none()
    }

    pub(super) fn note_write(&mut self, at: u64) {
        self.times.written.resize(self.messages.len(), at);
        self.times.last_write = at;
    }

    pub(super) fn note_snapshot(&mut self, at: u64) {
        let published = self.application_snapshot().map(|snapshot| (at, snapshot.record));
        self.times.published.extend(published);
    }

    /// After this, the rule waits for the next snapshot.
    pub(super) fn forget_snapshots(&mut self) {
        self.times.published.clear();
    }

    pub(super) fn set_rule(&mut self, rule: RetentionRule) {
        (self.rule, self.times.before_rule) = (rule, self.times.last_write);
    }

    pub(super) fn trim(&mut self, first: usize) {
        (self.first, self.is_trimmed) = (first, true);
        if self.application_snapshot().is_none() {
            self.snapshot = Some(Snapshot {
                offset: self.retained(),
                record: first,
                digest: state::Snapshot::placeholder(Boundary::default()).digest,
                blob: BlobId(0),
                body: Bytes::new(),
            });
        }
    }

    fn is_beyond_limits(&self, record: usize, age: u64) -> bool {
        let (messages, bytes) =
            ((self.next() - record) as u64, self.tail() - self.start_of(record));
        exceeds(age, self.rule.max_age)
            || exceeds(messages, self.rule.max_messages)
            || (messages > 1 && exceeds(bytes, self.rule.max_bytes))
    }

    fn is_awaited(&self, record: usize, cursor: u64, age: u64) -> bool {
        let by_default = age <= DEFAULT_WAIT_MS && !exceeds(age, self.rule.max_age);
        self.rule.max_unacked_age.map_or(by_default, |max| age <= max.get())
            && cursor < self.start_of(record + 1)
    }
}

fn exceeds(value: u64, max: Option<NonZeroU64>) -> bool {
    max.is_some_and(|max| value > max.get())
}
