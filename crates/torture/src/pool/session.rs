//! The checker of one inbox and its session. Workers write to the session with the lease of the
//! inbox, so the session shows the order of their writes.

use std::collections::BTreeSet;

use derive_more::Display;

use super::alarms::Alarms;
use crate::log::{Checked, breach};

/// The length of each message of a session.
const WRITE_BYTES: usize = 33;

/// A write with a lease. Its text is the message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Display)]
#[display("{generation:010} {no:010} {processed:010}\n")]
pub(super) struct Write {
    generation: u64,
    /// Its number among the writes to the session.
    no: u64,
    /// The offset up to which its worker has processed the inbox.
    processed: u64,
}

/// What clients know about an inbox and its session.
#[derive(Debug, Default)]
pub(super) struct Session {
    /// The end of the last acknowledged append to the inbox.
    pub(super) queued: u64,
    /// The highest offset of an accepted ack.
    pub(super) acked: u64,
    pub(super) alarms: Alarms,
    /// The newest generation that a claim has returned.
    claimed: u64,
    /// Since the last audit: the tail of the session as each holder found it, and its generation.
    tails_found: Vec<(u64, u64)>,
    sent: u64,
    /// Writes that must be in the session, and those that must not.
    acknowledged: BTreeSet<Write>,
    refused: BTreeSet<Write>,
    /// The length of the part that audits have read, and its last write.
    pub(super) audited: u64,
    last: Option<Write>,
}

impl Session {
    /// Records the response to a claim.
    pub(super) fn claimed(&mut self, generation: u64) {
        self.claimed = self.claimed.max(generation);
    }

    /// Records the tail of the session at some time after a claim.
    pub(super) fn found(&mut self, generation: u64, tail: u64) {
        self.tails_found.push((tail, generation));
    }

    /// The next write, and whether it must be refused because its lease has a successor.
    pub(super) fn send(&mut self, generation: u64, processed: u64) -> (Write, bool) {
        self.sent += 1;
        (Write { generation, no: self.sent, processed }, generation < self.claimed)
    }

    /// Records the response to a write.
    pub(super) fn answered(&mut self, write: Write, is_stored: bool) {
        if is_stored { &mut self.acknowledged } else { &mut self.refused }.insert(write);
    }

    /// Checks the content after the audited part. No earlier write can be stored any more.
    pub(super) fn audit(&mut self, content: &[u8]) -> Checked {
        for message in content.chunks(WRITE_BYTES) {
            let Some(write) = Write::parse(message) else {
                return breach!("nobody has written {:?}", String::from_utf8_lossy(message));
            };
            let earlier = self.tails_found.iter().filter(|(tail, _)| *tail <= self.audited);
            let holders = earlier.map(|(_, generation)| *generation);
            let newest = holders.chain(self.last.map(|last| last.generation)).max();
            if let Some(newest) = newest.filter(|newest| *newest > write.generation) {
                return breach!("{write:?} is stored after the claim of generation {newest}");
            }
            if self.refused.contains(&write) {
                return breach!("{write:?} was refused, and is stored");
            }
            self.acknowledged.remove(&write);
            (self.audited, self.last) = (self.audited + WRITE_BYTES as u64, Some(write));
        }
        self.tails_found.clear();
        self.refused.clear();
        self.acknowledged.pop_first().map_or(Ok(()), |write| breach!("{write:?} is lost"))
    }

    /// Checks an audited session whose inbox is acknowledged up to its `tail`.
    pub(super) fn check_finished(&self, tail: u64) -> Checked {
        let processed = self.last.map_or(0, |last| last.processed);
        if tail < self.queued || processed != tail {
            let queued = self.queued;
            return breach!("{queued} bytes are queued, {tail} stored, and {processed} processed");
        }
        Ok(())
    }
}

impl Write {
    fn parse(message: &[u8]) -> Option<Self> {
        let mut numbers = str::from_utf8(message).ok()?.split_whitespace().map(str::parse);
        let mut next = || numbers.next()?.ok();
        Some(Self { generation: next()?, no: next()?, processed: next()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(session: &mut Session, generation: u64, is_stored: bool) -> String {
        let (write, _) = session.send(generation, 5);
        session.answered(write, is_stored);
        write.to_string()
    }

    fn audit(session: &mut Session, messages: &[&str]) -> String {
        session.audit(messages.concat().as_bytes()).err().map(|it| it.0).unwrap_or_default()
    }

    #[test]
    fn writes_in_the_order_of_their_leases_pass() {
        let session = &mut Session::default();
        let first = write(session, 1, true);
        session.found(2, first.len() as u64);
        write(session, 1, false);
        let second = write(session, 2, true);
        assert_eq!(audit(session, &[&first, &second]), "");
        assert_eq!(session.check_finished(5), Ok(()));
        assert!(session.check_finished(6).is_err());
    }

    #[test]
    fn a_write_after_one_of_its_successor_is_found_even_in_a_later_audit() {
        let session = &mut Session::default();
        let newer = write(session, 2, true);
        assert_eq!(audit(session, &[&newer]), "");
        let older = write(session, 1, true);
        assert!(audit(session, &[&older]).contains("after the claim of generation 2"));
    }

    #[test]
    fn a_write_that_the_successor_has_not_seen_is_found() {
        let session = &mut Session::default();
        let late = write(session, 1, true);
        session.claimed(2);
        session.found(2, 0);
        assert!(session.send(1, 5).1 && !session.send(2, 5).1);
        assert!(audit(session, &[&late]).contains("after the claim of generation 2"));
    }

    #[test]
    fn lost_and_refused_writes_are_found() {
        let session = &mut Session::default();
        write(session, 1, true);
        assert!(audit(session, &[]).contains("is lost"));
        let refused = write(session, 1, false);
        assert!(audit(session, &[&refused]).contains("was refused"));
    }
}
