//! The response to a read of one stream.

mod length;

use headwater_raw_json::RawJson;
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Response};
use serde::Deserialize;

pub use self::length::{PageLength, offset_number};
use crate::error::Result;
use crate::message::{Message, split_frame};
use crate::position::PageEnd;
use crate::response::{self, broken_off, header, incarnation, next_offset};

pub(crate) const OLDEST: &str = "oldest";
pub(crate) const RECORDS: &str = "application/vnd.durable-stream-records+ndjson";

/// How a stream is read.
#[derive(Debug, Clone, Copy, Default)]
pub struct ReadOptions {
    /// Continues after discarded messages with a [`Gap`], instead of failing with
    /// `OFFSET_TRIMMED`. A reader that starts at `oldest` always does.
    pub skip_gaps: bool,
}

/// Messages that were discarded before the reader got them.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct Gap {
    /// The offset before them.
    pub from_offset: String,
    /// The offset after them.
    pub to_offset: String,
}

impl Gap {
    /// What is between the offset `wanted` and a response that begins at the retained offset.
    pub(crate) fn before(headers: &HeaderMap, wanted: &str) -> Option<Self> {
        Self::between(wanted, header(headers, "stream-retained-offset")?)
    }

    pub(crate) fn between(wanted: &str, to: u64) -> Option<Self> {
        let from: u64 = wanted.parse().unwrap_or_default();
        (from < to)
            .then(|| Self { from_offset: format!("{from:020}"), to_offset: format!("{to:020}") })
    }
}

/// One page of a stream.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Batch {
    /// Only with [`Start::bootstrap`](crate::Start::bootstrap). It stands for everything before the
    /// messages, so it replaces the state that you have folded.
    pub snapshot: Option<Vec<u8>>,
    /// The messages, in order.
    pub messages: Vec<Message>,
    /// With [`Start::with_times`](crate::Start::with_times), the time of each message in Unix
    /// milliseconds. Messages that an old version of the server has stored have `None`.
    pub times: Vec<Option<u64>>,
    /// The offset after them.
    pub offset: String,
    /// Whether that is the present end of the stream.
    pub up_to_date: bool,
    /// Whether no more messages will come.
    pub closed: bool,
    /// What is missing before the messages.
    pub gap: Option<Gap>,
    /// Identifies the stream: see [`Stream::with_incarnation`](crate::Stream::with_incarnation).
    pub incarnation: Option<String>,
    pub(crate) record: Option<u64>,
    pub(crate) cursor: Option<String>,
}

#[derive(Deserialize)]
struct Record<'a> {
    time_ms: Option<u64>,
    #[serde(borrow)]
    value: RawJson<&'a str>,
}

impl Batch {
    /// In a JSON stream, the number of the first message, counted from 0, or of the next one if
    /// the batch is empty. The batch that begins a bootstrap has none.
    pub fn record(&self) -> Option<u64> {
        self.record
    }

    /// The number of the message after the batch.
    pub(crate) fn next_record(&self) -> Option<u64> {
        self.record?.checked_add(self.messages.len() as u64)
    }

    pub(crate) fn end(&self) -> PageEnd {
        PageEnd {
            offset: self.offset.clone(),
            is_up_to_date: self.up_to_date,
            is_closed: self.closed,
            cursor: self.cursor.clone(),
        }
    }

    /// Puts the messages of the batch before it at its beginning.
    pub(crate) fn prepend(&mut self, mut earlier: Self) {
        earlier.messages.append(&mut self.messages);
        earlier.times.append(&mut self.times);
        (self.messages, self.times, self.record) =
            (earlier.messages, earlier.times, earlier.record);
    }

    /// No messages, at the present end of an open stream.
    pub(crate) fn empty(offset: String, incarnation: Option<String>) -> Self {
        Self {
            snapshot: None,
            messages: Vec::new(),
            times: Vec::new(),
            offset,
            up_to_date: true,
            closed: false,
            gap: None,
            incarnation,
            record: None,
            cursor: None,
        }
    }

    /// Parses frames, or records with times. `start` is the offset in the request, if any.
    pub(crate) fn of_page(
        response: &Response<Vec<u8>>,
        start: Option<&str>,
        has_times: bool,
    ) -> Result<Self> {
        let (headers, mut body) = (response.headers(), response.body().as_slice());
        let end = PageEnd::new(next_offset(headers)?, headers);
        let mut batch = Self::empty(end.offset, incarnation(headers));
        // A route can drop that header, and only the end of a stream gives no progress.
        batch.up_to_date = end.is_up_to_date || start == Some(&batch.offset);
        (batch.closed, batch.cursor) = (end.is_closed, end.cursor);
        if has_times {
            for line in body.split(|&byte| byte == b'\n').filter(|line| !line.is_empty()) {
                let Record { time_ms, value } = response::json(line)?;
                batch.messages.push(value.0.into());
                batch.times.push(time_ms);
            }
        } else {
            while !body.is_empty() {
                let (message, rest) = split_frame(body).ok_or_else(broken_off)?;
                batch.messages.push(Message(message.to_vec()));
                body = rest;
            }
        }
        // Without a length, a response that breaks off between two messages looks complete.
        if !headers.contains_key(CONTENT_LENGTH) && batch.lacks_messages(response, start) {
            return Err(broken_off());
        }
        let next_record = header::<u64>(headers, "stream-record-next");
        batch.record = next_record.and_then(|next| next.checked_sub(batch.messages.len() as u64));
        Ok(batch)
    }

    fn lacks_messages(&self, response: &Response<Vec<u8>>, start: Option<&str>) -> bool {
        // JSON messages are counted, since they arrive without their separators.
        let start = start.filter(|_| !response.headers().contains_key("stream-record-start"));
        let bytes = self.messages.iter().map(|message| message.0.len() as u64).sum();
        PageLength::of(response.status(), response.headers(), start)
            .is_some_and(|length| length.check(bytes, self.messages.len() as u64).is_err())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_with_a_time_may_have_the_name_that_serde_json_reserves() {
        let message = r#"{"a": {"$serde_json::private::RawValue": 1.0}}"#;
        let line = format!("{{\"record\":0,\"time_ms\":7,\"value\":{message}}}\n");
        let response = Response::builder().header("stream-next-offset", "47").body(line.into());
        let batch = Batch::of_page(&response.unwrap(), None, true).unwrap();
        assert_eq!((batch.messages, batch.times), (vec![message.into()], vec![Some(7)]));
    }
}
