//! Compares the length of each page with the distance between its offsets.

use std::cell::Cell;

use crate::client::page::offset_number as number;
use crate::failure::{Exit, Failure, Outcome};

/// What the pages of one stream have shown about its offsets.
pub(super) struct LengthCheck {
    /// Whether a page that is shorter than its offsets say lacks bytes.
    counts_bytes: Cell<bool>,
    /// Whether each page was exactly as long as its offsets say.
    is_exact: Cell<bool>,
    is_json: bool,
}

impl LengthCheck {
    pub(super) fn new(counts_bytes: bool, is_json: bool) -> Self {
        Self { counts_bytes: Cell::new(counts_bytes), is_exact: Cell::new(true), is_json }
    }

    pub(super) fn is_exact(&self) -> bool {
        self.is_exact.get()
    }

    /// Fails if the page between the offsets `from` and `to` must have more than `received` bytes.
    pub(super) fn page(&self, from: &str, to: &str, received: u64) -> Outcome {
        let expected = number(to).zip(number(from)).and_then(|(to, from)| to.checked_sub(from));
        match expected {
            // A server can count white space between JSON messages, so one page proves no rule.
            Some(expected) if expected == received && received > 0 && !self.is_json => {
                self.counts_bytes.set(true);
            }
            Some(expected) if expected == received => {}
            Some(expected) if expected > received && self.counts_bytes.get() => {
                return Err(incomplete(&format!(
                    "it has sent {received} of the {expected} bytes between the offsets {from} and \
                     {to}"
                )));
            }
            _ => self.is_exact.set(false),
        }
        Ok(())
    }
}

/// Fails if the last page ends at `end`, before `tail`.
pub(super) fn check_end(end: &str, tail: &str) -> Outcome {
    if number(end).zip(number(tail)).is_some_and(|(end, tail)| end < tail) {
        return Err(incomplete(&format!("its pages end at offset {end}, and not at {tail}")));
    }
    Ok(())
}

/// The source has more bytes than it has sent.
pub(super) fn incomplete(why: &str) -> Failure {
    Failure::new(Exit::Corrupt, "the source has not sent the whole stream")
        .causes([why])
        .hint("check the source; then delete the incomplete copy, and run the command again")
}
