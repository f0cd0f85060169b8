//! The offsets and alarms that clients set, and `POST …/seek` (`protocol.md` §25.8).

use super::{Link, LinkType, Quota};
use crate::entry::SubscriptionChange as Change;
use crate::ids::{Offset, StreamName, WallTime};
use crate::position::ReadStart;
use crate::refusal::{Refusal, SubscriptionRefusal};
use crate::values::{Subscription, Tail};

/// What the member `alarm_at_ms` of an ack or a seek asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum AlarmChange {
    /// The member is missing.
    #[default]
    Keep,
    /// It is 0.
    Clear,
    /// It is this time.
    Set(WallTime),
}

impl AlarmChange {
    /// The change that a value of the member stands for.
    pub fn of_member(ms: Option<u64>) -> Self {
        match ms {
            None => Self::Keep,
            Some(0) => Self::Clear,
            Some(ms) => Self::Set(WallTime(ms)),
        }
    }

    /// The value of the member.
    pub fn member(self) -> Option<u64> {
        match self {
            Self::Keep => None,
            Self::Clear => Some(0),
            Self::Set(at) => Some(at.0),
        }
    }

    /// The time of an alarm after this change.
    pub(super) fn applied_to(self, alarm: Option<WallTime>) -> Option<WallTime> {
        match self {
            Self::Keep => alarm,
            Self::Clear => None,
            Self::Set(at) => Some(at),
        }
    }
}

/// One cursor in the body of a seek.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeekCursor {
    /// The stream.
    pub name: StreamName,
    /// The offset or the record to which the cursor moves.
    pub to: ReadStart,
    /// `expected_offset`.
    pub expected: Option<Offset>,
    /// `alarm_at_ms`.
    pub alarm: AlarmChange,
}

/// An offset in an ack or a seek, with the facts about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// The stream, as the client named it.
    pub name: StreamName,
    /// The offset.
    pub offset: Offset,
    /// The tail of the stream, if it exists.
    pub tail: Option<Tail>,
    /// Whether the offset is inside a retained message of that stream.
    pub is_inside_message: bool,
    /// The retention boundary of that stream.
    pub retained: Offset,
    /// The `acked_offset` that a seek requires.
    pub expected: Option<Offset>,
    /// What the client asks for the alarm of that stream.
    pub alarm: AlarmChange,
}

impl Position {
    /// A message boundary in a stream that is not trimmed, without a condition or an alarm.
    pub fn new(name: StreamName, offset: Offset, tail: Option<Tail>) -> Self {
        let (is_inside_message, retained, expected, alarm) = Default::default();
        Self { name, offset, tail, is_inside_message, retained, expected, alarm }
    }

    pub(super) fn refusal(&self, why: &'static str) -> Refusal {
        SubscriptionRefusal::Offset { stream: self.name.local().into(), why }.into()
    }
}

impl Subscription {
    /// The `acked_offset` that clients see for the stream of `position`.
    pub(crate) fn acked_offset(&self, position: &Position) -> Offset {
        let cursor = position.tail.as_ref().and_then(|tail| self.cursors.get(&tail.stream));
        cursor.copied().unwrap_or_default().max(position.retained)
    }

    /// The link of a stream, if its cursor can be at `position`.
    pub(super) fn link_for(&self, position: &Position) -> Result<Link, Refusal> {
        let link = self.link_of(&position.name, position.tail.as_ref());
        let link = link.ok_or_else(|| position.refusal("the stream is not linked"))?;
        if position.offset > link.tail {
            return Err(position.refusal("the offset is beyond the tail"));
        }
        if position.is_inside_message {
            return Err(Refusal::NotABoundary { offset: position.offset });
        }
        Ok(link)
    }

    /// Sets all cursors and alarms, or none. The wakes of their streams end, so that no ack can
    /// undo this.
    pub(super) fn seek(
        &self,
        positions: &[Position],
        quota: Quota,
    ) -> Result<Vec<Change>, Refusal> {
        let is_pool = self.definition.config.is_pool();
        if !is_pool && positions.iter().any(|position| position.alarm != AlarmChange::Keep) {
            return Err(SubscriptionRefusal::AlarmWithoutPool.into());
        }
        let (mut cursors, mut new_links) = (Vec::new(), 0);
        for position in positions {
            let (link, acked) = (self.link_for(position)?, self.acked_offset(position));
            if position.expected.is_some_and(|expected| expected != acked) {
                let stream = position.name.local().into();
                return Err(SubscriptionRefusal::CursorMismatch { stream, acked }.into());
            }
            cursors.extend(link.stream.map(|stream| (stream, position.offset)));
            new_links += usize::from(link.kind == LinkType::Glob && link.acked.is_none());
        }
        quota.check_links(new_links)?;
        let end = if is_pool { self.end_leases_at(positions) } else { self.reset() };
        let alarms = self.alarms_of_seek(positions).into_iter().collect();
        Ok(vec![Change::CursorsSet(cursors), Change::AlarmsSet(alarms), end])
    }
}
