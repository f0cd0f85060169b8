//! Sends many lines of `--lines` or `--batch` as one append, which costs the server a tenth as
//! much. The stream gets the same messages.

use std::cell::Cell;

use http::StatusCode;
use serde_json::Value;

use super::Appender;
use crate::client::batch;
use crate::client::multi_append::AtomicAppend;
use crate::failure::{Exit, Failure};
use crate::json;

/// Where the stream ends after an append.
struct End {
    offset: Value,
    /// `None` unless the stream is JSON.
    record: Option<u64>,
}

impl Appender<'_> {
    /// Appends the first of `lines`, and returns their number. `None` if each has to be an append
    /// of its own, as after a refusal, which may be about only one of them.
    pub(super) fn join(&mut self, lines: &[&[u8]]) -> Result<Option<usize>, Failure> {
        // These give each line a result or a sequence number.
        let counts_lines = self.args.json || self.has_users_producer();
        // Only the incarnation shows that the server is Headwater.
        if counts_lines || self.args.pin.incarnation().is_none() {
            return Ok(None);
        }
        let lines = batch::first(lines, usize::MAX, self.joined_bytes_max);
        let [_, .., last] = lines else { return Ok(None) };
        let may_be_stored = Cell::new(false);
        let sent = self.send_lines(|appender| {
            let sent = appender.send_joined(lines);
            may_be_stored.update(|was| was || sent.as_ref().is_err_and(|it| !it.is_refusal()));
            sent
        });
        match sent {
            Ok(Some(end)) => self.confirm_joined(lines.len(), last, end).map(Some),
            // Other requests would store all but the first of these lines a second time.
            Ok(None) if may_be_stored.get() => Err(self.progress(self.unconfirmed())),
            Ok(None) => Ok(None),
            Err(failure) if may_be_stored.get() || failure.is_rate_limited() => {
                Err(self.progress(failure))
            }
            Err(failure) if failure.status() == Some(StatusCode::PAYLOAD_TOO_LARGE) => {
                self.joined_bytes_max = lines.iter().map(|line| line.len()).sum::<usize>() / 2;
                self.join(lines)
            }
            Err(_refusal) => Ok(None),
        }
    }

    /// Returns `None` if the server lacks the route for text and binary messages.
    fn send_joined(&self, lines: &[&[u8]]) -> Result<Option<End>, Failure> {
        let Self { client, args, content_type, what, .. } = self;
        if json::is_json(content_type) {
            let response = self.call(None).send_bytes(&json::join(lines))?;
            let record = response.number("stream-record-next").as_u64();
            return Ok(Some(End { offset: response.text("stream-next-offset"), record }));
        }
        let request = AtomicAppend::new(client, &args.stream, &args.pin, content_type);
        let Some(mut request) = request else { return Ok(None) };
        let append = request.push(lines);
        if let Some(producer) = &self.producer {
            append.producer = Some(producer.stamp(0));
        }
        let result = request.send(what)?.and_then(|mut results| results.pop());
        Ok(result
            .map(|result| End { offset: result.outcome.details.next_offset.into(), record: None }))
    }

    /// Counts each line as an append, and notes the result that the `last` one has by itself.
    fn confirm_joined(&mut self, count: usize, last: &[u8], end: End) -> Result<usize, Failure> {
        self.count(1);
        self.sent += count as u64 - 1;
        let records = || json::messages(last).map_or(1, |messages| messages.len() as u64);
        self.appended(vec![
            ("next_offset", end.offset),
            ("record_start", end.record.map(|next| next.saturating_sub(records())).into()),
            ("record_next", end.record.into()),
            ("closed", false.into()),
            ("duplicate", false.into()),
        ])?;
        Ok(count)
    }

    fn unconfirmed(&self) -> Failure {
        Failure::new(Exit::Unavailable, format!("cannot {}", self.what))
            .causes(["a response was lost, and the request can no longer be repeated"])
    }
}
