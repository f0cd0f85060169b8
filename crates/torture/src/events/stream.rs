//! The checker of an event stream: its tail, its retention boundary, and what the server still has
//! to do. Ages count from before a request to after a response, so delays cause no violation.

use std::time::{Duration, Instant, SystemTime};

use super::SUBSCRIPTIONS;
use super::cursor::Cursor;
use super::rule::Rule;
use crate::log::{Checked, breach};

/// How long a limit of size waits for subscriptions without `max-unacked-age`.
const DEFAULT_WAIT_MS: u64 = 3_600_000;

/// The server measures its downtime with coarser clocks.
const CLOCK_TOLERANCE: Duration = Duration::from_millis(100);

/// A time by both clocks. Across a restart, the server can only use the wall clock.
#[derive(Debug, Clone, Copy)]
struct Timestamp(Instant, SystemTime);

impl Timestamp {
    fn now() -> Self {
        Self(Instant::now(), SystemTime::now())
    }

    fn may_be_older(self, milliseconds: u64) -> bool {
        let age = self.0.elapsed().max(self.1.elapsed().unwrap_or_default());
        age + CLOCK_TOLERANCE >= Duration::from_millis(milliseconds)
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Message {
    pub(super) start: u64,
    end: u64,
    sent: Timestamp,
}

/// What the writer does with a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Repeats the creation until it is answered.
    Creating,
    Appending,
    /// Waits for acks and for the rule.
    Waiting,
    /// Repeats the deletion until it is answered.
    Deleting,
}

/// Known facts about an event stream.
#[derive(Debug, Clone)]
pub(super) struct EventStream {
    /// Its number, which is part of its messages.
    pub(super) no: u32,
    pub(super) rule: Rule,
    pub(super) phase: Phase,
    created: Timestamp,
    /// Only the last one can have an unknown outcome.
    sent: Vec<Message>,
    /// The highest tail in a response or a wake.
    pub(super) tail: u64,
    /// The highest retention boundary in a response.
    pub(super) retained: u64,
    /// The offsets of the application's last acknowledged snapshot, and of the last one sent.
    pub(super) snapshot: Option<u64>,
    pub(super) snapshot_sent: Option<u64>,
    pub(super) cursors: [Cursor; SUBSCRIPTIONS],
}

impl EventStream {
    /// A stream that is about to be created.
    pub(super) fn new(no: u32, rule: Rule) -> Self {
        Self {
            no,
            rule,
            phase: Phase::Creating,
            created: Timestamp::now(),
            sent: Vec::new(),
            tail: 0,
            retained: 0,
            snapshot: None,
            snapshot_sent: None,
            cursors: Default::default(),
        }
    }

    /// The messages that the server has confirmed, also discarded ones.
    pub(super) fn messages(&self) -> &[Message] {
        &self.sent[..self.sent.partition_point(|message| message.end <= self.tail)]
    }

    /// Records that a message is about to be appended. Without a response, it is the last one: a
    /// later message could hide its loss.
    pub(super) fn sending(&mut self, len: u64) {
        self.sent.push(Message { start: self.tail, end: self.tail + len, sent: Timestamp::now() });
        self.phase = Phase::Waiting;
    }

    /// Records the tail in a wake or a response. It must survive a crash.
    pub(super) fn reached(&mut self, tail: u64) -> Checked {
        if !self.is_boundary(tail) {
            return breach!("no append has ended at the tail {tail}");
        }
        self.tail = self.tail.max(tail);
        Ok(())
    }

    /// Checks the entry of a listing, during which the stream was not written.
    pub(super) fn listed(&mut self, tail: u64, retained: u64, snapshot: Option<u64>) -> Checked {
        if tail < self.tail {
            return breach!("the tail {} of a wake or a response went back to {tail}", self.tail);
        }
        self.reached(tail)?;
        if retained < self.retained {
            return breach!("the boundary went back from {} to {retained}", self.retained);
        }
        if !self.is_boundary(retained) {
            return breach!("the boundary {retained} is not at a message");
        }
        let allowed = self.boundary(Timestamp::may_be_older);
        if retained > allowed.max(self.retained) {
            return breach!("early trim to {retained} of {tail}: only {allowed} is allowed");
        }
        self.retained = retained;
        if snapshot.unwrap_or(0) < retained {
            return breach!("the snapshot at {snapshot:?} does not cover the boundary {retained}");
        }
        if self.snapshot.is_some() && ![self.snapshot, self.snapshot_sent].contains(&snapshot) {
            return breach!("the snapshot at {:?} was replaced: {snapshot:?}", self.snapshot);
        }
        Ok(())
    }

    /// Checks that the stream may be missing in a listing.
    pub(super) fn missing(&self) -> Checked {
        let last = self.messages().last();
        let written = last.map_or(self.created, |message| message.sent);
        let is_due = self.rule.delete_after.is_some_and(|age| written.may_be_older(age))
            && !(self.rule.max_unacked_age.is_some()
                && last.is_some_and(|message| self.awaits_ack(message, Timestamp::may_be_older)));
        if is_due || matches!(self.phase, Phase::Creating | Phase::Deleting) {
            return Ok(());
        }
        breach!("early deletion, {:?} after the last write", written.0.elapsed())
    }

    /// Checks that the server has nothing left to do. Without appends, this must hold in the end.
    pub(super) fn finished(&self) -> Checked {
        let Self { tail, retained, .. } = *self;
        if let Some(no) = self.cursors.iter().position(|cursor| cursor.floor < tail) {
            let cursor = self.cursors[no].floor;
            return breach!("lost wake: subscription {no} stays at {cursor} of {tail}");
        }
        if self.rule.delete_after.is_some() {
            return breach!("the rule does not delete the stream");
        }
        let due = self.boundary(|_, _| true);
        if retained < due {
            return breach!("the rule does not trim from {retained} to {due}");
        }
        Ok(())
    }

    /// The start of the message that contains `offset`, or `offset` itself at the end of one.
    pub(super) fn round_down(&self, offset: u64) -> u64 {
        self.sent.iter().map(|message| message.end).rfind(|end| *end <= offset).unwrap_or(0)
    }

    fn is_boundary(&self, offset: u64) -> bool {
        offset == 0 || self.sent.iter().any(|message| message.end == offset)
    }

    /// The highest retention boundary that the rule allows.
    fn boundary(&self, is_older: fn(Timestamp, u64) -> bool) -> u64 {
        let Rule { max_age, max_bytes, max_messages, .. } = self.rule;
        let is_discarded = |(newer, message): &(u64, &Message)| {
            let is_due = max_age.is_some_and(|age| is_older(message.sent, age))
                || max_bytes.is_some_and(|max| *newer > 0 && self.tail - message.start > max)
                || max_messages.is_some_and(|max| *newer >= max);
            let is_covered = self.snapshot.is_none() || Some(message.end) <= self.snapshot_sent;
            is_due && is_covered && !self.awaits_ack(message, is_older)
        };
        let newest = (0..).zip(self.messages().iter().rev()).find(is_discarded);
        newest.map_or(0, |(_, message)| message.end)
    }

    /// Whether the rule must keep a message for a subscription.
    fn awaits_ack(&self, message: &Message, is_older: fn(Timestamp, u64) -> bool) -> bool {
        let Rule { max_unacked_age, max_age, .. } = self.rule;
        // The default wait does not delay `max-age`, which is always shorter here.
        !is_older(message.sent, max_unacked_age.or(max_age).unwrap_or(DEFAULT_WAIT_MS))
            && self.cursors.iter().any(|cursor| cursor.ceiling() < message.end)
    }
}

#[cfg(test)]
mod tests;
