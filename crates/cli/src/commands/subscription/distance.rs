//! Counts the messages between the cursor of a stream and the target of a seek.

use std::fmt;
use std::iter::Sum;

use headwater_contract::{Boundary, LinkedStream};
use headwater_core::position::OffsetToken;
use http::Method;

use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::page::{self, FRAMES, PAGE_BYTES, offset_number};
use crate::client::{Call, Client, Response};
use crate::failure::{Exit, Failure};

/// Only JSON streams have records, so the messages of other streams are counted by reading them.
/// That stops after this many bytes of a stream.
const COUNTED_BYTES_MAX: u64 = 64 << 20;

/// What the move of a cursor does.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Distance {
    pub(super) skipped: Count,
    pub(super) replayed: Count,
}

/// A number of messages.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Count {
    pub(super) messages: u64,
    /// Whether there are more than were counted.
    has_more: bool,
}

/// A linked stream that exists, and requests about its messages.
pub(super) struct Ruler<'a> {
    pub(super) client: &'a Client,
    pub(super) stream: StreamAddress,
    pub(super) link: &'a LinkedStream,
}

impl Ruler<'_> {
    /// The offset that `token` means now.
    pub(super) fn resolve(&self, token: &OffsetToken) -> Result<u64, Failure> {
        Ok(match token {
            OffsetToken::Start => 0,
            OffsetToken::Oldest => {
                let head = self.client.head(&self.stream, None, &Pin::default(), &self.what())?;
                head.header("stream-retained-offset").and_then(offset_number).unwrap_or(0)
            }
            OffsetToken::Now => self.tail(),
            OffsetToken::At(offset) => offset.0,
            OffsetToken::Beyond(_) => u64::MAX,
        })
    }

    /// Fails if no message begins at `offset`.
    pub(super) fn distance_to_offset(&self, offset: u64) -> Result<Distance, Failure> {
        let cursor = self.cursor();
        if offset == cursor {
            return Ok(Distance::default());
        }
        if let Some(pending) =
            self.link.pending_messages.flatten().filter(|_| offset == self.tail())
        {
            return Ok(Distance::of(Count::exact(pending), true));
        }
        let target = self.boundary(offset)?;
        if target.offset != offset {
            return Err(self.no_boundary(offset, &target));
        }
        if let Some(record) = target.record {
            return self.distance_from_cursor(record);
        }
        let count = self.count_by_reading(cursor.min(offset), cursor.max(offset))?;
        Ok(Distance::of(count, cursor < offset))
    }

    /// Fails if a read cannot begin at `record`.
    pub(super) fn distance_to_record(&self, record: u64) -> Result<Distance, Failure> {
        self.get(None).query("record", record).query("max_records", 1).send_with_retries()?;
        self.distance_from_cursor(record)
    }

    /// The page of frames at `offset` with at most `bytes_max`, or else with one message.
    pub(super) fn frames(&self, offset: u64, bytes_max: u64) -> Result<Response, Failure> {
        let call = self.get(None).header("accept", FRAMES);
        call.query("offset", offset).query("max_bytes", bytes_max).send_with_retries()
    }

    /// The offset of the cursor. `-1` is the beginning.
    pub(super) fn cursor(&self) -> u64 {
        offset_number(&self.link.acked_offset).unwrap_or(0)
    }

    pub(super) fn tail(&self) -> u64 {
        offset_number(&self.link.tail_offset).unwrap_or(0)
    }

    fn distance_from_cursor(&self, record: u64) -> Result<Distance, Failure> {
        let acked = match self.link.acked_record.flatten() {
            Some(acked) => acked,
            None => self.boundary(self.cursor())?.record.unwrap_or(0),
        };
        Ok(Distance::of(Count::exact(acked.abs_diff(record)), acked < record))
    }

    fn count_by_reading(&self, from: u64, to: u64) -> Result<Count, Failure> {
        let (mut at, mut messages) = (from, 0);
        while at < to && at - from < COUNTED_BYTES_MAX {
            let mut response = self.frames(at, (to - at).min(PAGE_BYTES))?;
            let next = offset_number(response.promised("stream-next-offset")?);
            at = next.filter(|next| *next > at).ok_or_else(|| {
                response.protocol_error(format_args!("the server returned no progress at {at}"))
            })?;
            let frames = response.bytes(page::PAGE_BYTES_MAX)?;
            page::each_frame(frames.as_slice(), response.on_lost(), |_| {
                messages += 1;
                Ok(())
            })?;
        }
        Ok(Count { messages, has_more: at < to })
    }

    fn boundary(&self, offset: u64) -> Result<Boundary, Failure> {
        self.get(Some("boundary")).query("offset", offset).send_with_retries()?.parse()
    }

    fn no_boundary(&self, offset: u64, nearest: &Boundary) -> Failure {
        let (exit, why) = if offset > self.tail() {
            (Exit::Conflict, format!("the stream ends at {} (INVALID_OFFSET)", self.tail()))
        } else {
            let start = nearest.offset;
            (Exit::Failed, format!("that is inside the message at {start} (OFFSET_NOT_A_BOUNDARY)"))
        };
        Failure::new(exit, format!("cannot move the cursor of {} to {offset}", self.stream))
            .causes([why])
            .hint("--offset counts bytes; --record takes the number of a message in a JSON stream")
    }

    fn get(&self, resource: Option<&str>) -> Call<'_> {
        self.client.stream_call(Method::GET, &self.stream, resource, self.what())
    }

    fn what(&self) -> String {
        format!("look at {}", self.stream)
    }
}

impl Distance {
    fn of(count: Count, is_forward: bool) -> Self {
        let none = Count::default();
        let (skipped, replayed) = if is_forward { (count, none) } else { (none, count) };
        Self { skipped, replayed }
    }
}

impl Count {
    pub(super) fn exact(messages: u64) -> Self {
        Self { messages, has_more: false }
    }
}

impl Sum for Count {
    fn sum<I: Iterator<Item = Self>>(counts: I) -> Self {
        counts.fold(Self::default(), |sum, count| Self {
            messages: sum.messages + count.messages,
            has_more: sum.has_more || count.has_more,
        })
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let bound = if self.has_more { "more than " } else { "" };
        let noun = if self.messages == 1 { "message" } else { "messages" };
        write!(f, "{bound}{} {noun}", self.messages)
    }
}
