//! What the end of a lease means for a stream that is still pending (`protocol.md` §25.9). The
//! engine asks this after each end, and in advance for an ack that also claims.

use super::TurnFailure;
use super::pool::is_failing;
use super::progress::{STALLS_DELAYED, delay_ms};
use crate::ids::Offset;
use crate::values::StreamLease;

/// The `last_error` of a stream after an expiry. Clients compare with this text, to tell the death
/// of a worker from the error of a handler.
pub const EXPIRY_ERROR: &str = "its last lease has expired";

/// How a lease has ended.
#[derive(Debug, Clone, Copy)]
pub enum LeaseEnd<'a> {
    /// A release or a seek has ended it, which is never a stall.
    Released,
    /// The worker has sent `done`. That is a stall unless the turn has made progress.
    Done,
    /// The worker has sent `done` with a failure. That is a stall even after progress.
    Failed(&'a TurnFailure),
    /// Its deadline has passed. That is a stall even after progress.
    Expired,
}

impl LeaseEnd<'_> {
    /// The delay that the worker has asked for, in milliseconds.
    pub fn asked_delay_ms(self) -> Option<u64> {
        if let Self::Failed(failure) = self { failure.retry_after_ms } else { None }
    }

    /// The worker's error, or the server's text for an expiry.
    pub fn error(self) -> Option<Box<str>> {
        match self {
            Self::Failed(failure) => failure.error.clone(),
            Self::Expired => Some(EXPIRY_ERROR.into()),
            Self::Done | Self::Released => None,
        }
    }
}

/// A turn that has left its stream pending.
#[derive(Debug, Clone, Copy)]
pub struct EndedTurn<'a> {
    /// Its lease.
    pub lease: &'a StreamLease,
    /// How that has ended.
    pub end: LeaseEnd<'a>,
    /// The cursor of the stream after the turn.
    pub cursor: Option<Offset>,
    /// The tail of the stream after the turn.
    pub tail: Offset,
    /// Whether the turn has cleared or postponed a due alarm.
    pub has_handled_alarm: bool,
    /// Whether the stream has a due alarm after the turn.
    pub is_alarm_due: bool,
    /// The stalls of the stream since its last progress, without this turn.
    pub earlier_stalls: u64,
}

impl EndedTurn<'_> {
    /// Whether the turn counts as a stall.
    pub fn is_stall(&self) -> bool {
        match self.end {
            LeaseEnd::Released => false,
            LeaseEnd::Done => !(self.has_handled_alarm || self.lease.has_moved_to(self.cursor)),
            LeaseEnd::Failed(_) | LeaseEnd::Expired => true,
        }
    }

    /// Whether the stream has to wait for its next wake.
    pub fn is_delayed(&self) -> bool {
        let is_of_alarm =
            self.is_alarm_due && self.lease.has_only_newer_messages(self.cursor, self.tail);
        let has_reason = is_failing(self.earlier_stalls + 1) || self.end.asked_delay_ms().is_some();
        self.is_stall() && has_reason && !is_of_alarm
    }

    /// For how many milliseconds the stream waits, if it [has to](Self::is_delayed). Streams that
    /// have crashed together must come apart, so the delays are not aligned to shared times.
    pub fn delay_ms(&self, random: impl FnOnce() -> u64) -> Option<u64> {
        if !self.is_delayed() {
            return None;
        }
        let earlier_delays = (self.earlier_stalls + 1).checked_sub(STALLS_DELAYED);
        earlier_delays.map(|earlier| delay_ms(earlier, random())).max(self.end.asked_delay_ms())
    }
}
