//! Sends many lines of `--lines` or `--batch` as one append, which costs the server a tenth as
//! much. The stream gets the same messages.
//!
//! The last line is a second append of the same atomic request. So the command has its result, and
//! a bucket that the earlier lines would fill refuses the request.

use std::cell::Cell;

use headwater_core::json::count;
use http::StatusCode;

use super::{Appender, receipt};
use crate::client::batch;
use crate::failure::{Exit, Failure};
use crate::json;

impl Appender<'_> {
    /// Appends the first of `lines`, and returns their number. `None` if each has to be an append
    /// of its own, as after a refusal, which may be about only one of them.
    pub(super) fn join(&mut self, lines: &[&[u8]]) -> Result<Option<usize>, Failure> {
        // These give each line a result or a sequence number.
        if self.args.json || self.has_users_producer() {
            return Ok(None);
        }
        let lines = batch::first(lines, usize::MAX, self.joined_bytes_max);
        // With the brackets of --keep-arrays, a line can be too deep for an append of its own.
        let is_too_deep = |line: &&[u8]| json::is_array(line) && count(line).is_err();
        if lines.len() < 2 || (self.args.keep_arrays && lines.iter().any(is_too_deep)) {
            return Ok(None);
        }
        let may_be_stored = Cell::new(false);
        let sent = self.send_lines(|appender| {
            let sent = appender.send_atomic(lines, lines.len() - 1);
            may_be_stored.update(|was| was || sent.as_ref().is_err_and(|it| !it.is_refusal()));
            sent
        });
        match sent {
            Ok(Some(results)) => {
                self.count(results.len() as u64);
                self.sent += (lines.len() - results.len()) as u64;
                results.into_iter().try_for_each(|result| self.appended(receipt(result, false)))?;
                Ok(Some(lines.len()))
            }
            // Other requests would store most of these lines a second time.
            Ok(None) if may_be_stored.get() => Err(self.progress(self.unconfirmed())),
            Err(failure) if may_be_stored.get() || failure.is_rate_limited() => {
                Err(self.progress(failure))
            }
            Err(failure) if failure.status() == Some(StatusCode::PAYLOAD_TOO_LARGE) => {
                self.joined_bytes_max = lines.iter().map(|line| line.len()).sum::<usize>() / 2;
                self.join(lines)
            }
            Ok(None) | Err(_) => Ok(None),
        }
    }

    fn unconfirmed(&self) -> Failure {
        Failure::new(Exit::Unavailable, format!("cannot {}", self.what))
            .causes(["a response was lost, and the request can no longer be repeated"])
    }
}
