//! The cursor checker: a cursor moves only to the offset of an ack, and never back.

use crate::log::{Checked, breach};

/// Known facts about the cursor of one subscription on one stream.
#[derive(Debug, Clone, Default)]
pub(super) struct Cursor {
    /// The highest offset that the server has confirmed.
    pub(super) floor: u64,
    /// The offsets of all acks that were sent and not refused.
    acks: Vec<u64>,
}

impl Cursor {
    /// The highest offset that the cursor can have.
    pub(super) fn ceiling(&self) -> u64 {
        self.acks.iter().copied().max().unwrap_or(0)
    }

    /// Records that an ack is about to be sent.
    pub(super) fn sending(&mut self, offset: u64) {
        self.acks.push(offset);
    }

    /// Records that the server has applied an ack.
    pub(super) fn confirmed(&mut self, offset: u64) {
        self.floor = self.floor.max(offset);
    }

    /// Records that the server has refused an ack.
    pub(super) fn refused(&mut self, offset: u64) {
        if let Some(at) = self.acks.iter().position(|sent| *sent == offset) {
            self.acks.swap_remove(at);
        }
    }

    /// Checks the cursor in a response. `floor` is [`Self::floor`] when the request began.
    pub(super) fn observed(&mut self, floor: u64, offset: u64) -> Checked {
        if offset < floor {
            return breach!("a cursor went back from {floor} to {offset}");
        }
        if offset > 0 && !self.acks.contains(&offset) {
            return breach!("a cursor moved to {offset} without an ack");
        }
        self.confirmed(offset);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_without_an_ack_is_found() {
        let mut cursor = Cursor::default();
        cursor.sending(10);
        cursor.sending(20);
        cursor.refused(20);
        for offset in [5, 20, 30] {
            assert!(cursor.observed(0, offset).unwrap_err().0.contains("without an ack"));
        }
    }

    #[test]
    fn an_ack_can_be_lost_only_until_it_is_answered_or_seen() {
        let mut cursor = Cursor::default();
        cursor.sending(10);
        assert_eq!(cursor.observed(cursor.floor, 0), Ok(()));
        let mut answered = cursor.clone();
        answered.confirmed(10);
        assert_eq!(cursor.observed(cursor.floor, 10), Ok(()));
        for mut cursor in [cursor, answered] {
            assert!(cursor.observed(cursor.floor, 0).unwrap_err().0.contains("went back"));
        }
    }

    #[test]
    fn a_refusal_leaves_an_earlier_ack_of_the_same_offset() {
        let mut cursor = Cursor::default();
        cursor.sending(10);
        cursor.sending(10);
        cursor.refused(10);
        assert_eq!(cursor.observed(0, 10), Ok(()));
    }
}
