//! Where an SSE read continues after a reconnect (`protocol.md` §11.3). `EventSource` sends its
//! original URL again, with the id of the last event.

use std::borrow::Cow;

use http::HeaderMap;

use crate::ids::Record;
use crate::invalid::Invalid;
use crate::position::{EventId, OffsetToken, ReadStart};
use crate::refusal::Refusal;
use crate::stream::read::{Start, StreamMetadata};
use crate::wire::headers::{Fields, LAST_EVENT_ID};
use crate::wire::query::{ReadQuery, repeated};

/// The id of the last event that a reconnecting client has received: `Last-Event-ID`, or else the
/// parameter `lastEventId`, which polyfills of `EventSource` add to the URL. The URL may have such
/// a parameter for another purpose, so only the last one that `is_id` counts.
pub fn last_event_id<'a>(
    headers: &'a HeaderMap,
    query: Option<&'a str>,
    is_id: impl Fn(&str) -> bool,
) -> Result<Option<Cow<'a, str>>, Invalid> {
    let header = Fields::of(headers).one(&LAST_EVENT_ID)?.filter(|id| !id.is_empty());
    let parameter = || repeated(query, "lastEventId").flatten().filter(|id| is_id(id)).last();
    Ok(header.map(Cow::Borrowed).or_else(parameter))
}

/// A request with `Last-Event-ID`.
#[derive(Debug, Clone)]
pub struct Reconnect {
    /// See [`last_event_id`].
    pub last: EventId,
    /// The record at its offset. `None` if that is beyond the tail or inside a message.
    pub record: Option<Record>,
    /// Whether the request names the incarnation, so that the id cannot be of an earlier stream.
    pub names_incarnation: bool,
}

impl Reconnect {
    /// The query for the rest of the read. `None` if the client has received everything.
    pub fn rest(
        &self,
        query: ReadQuery,
        stream: &StreamMetadata,
    ) -> Result<Option<ReadQuery>, Refusal> {
        if !stream.is_json() && !query.start.as_ref().is_some_and(ReadStart::is_offset) {
            return Err(Refusal::RecordsNeedJson);
        }
        let start = Some(ReadStart::Offset(self.last.offset.clone()));
        // A reader that waits beyond the tail gets its own offset as the id.
        if self.record.is_none() && !self.names_incarnation && start != query.start {
            return Ok(Some(on_new_stream(query)));
        }
        let is_at_end = self.record == Some(stream.next)
            || matches!(stream.start(start.as_ref())?, Start::Beyond(_));
        let max_records = query.max_records.map(|max| self.records_left(max, &query, stream));
        let is_over = (stream.closed && is_at_end) || max_records == Some(0);
        Ok((!is_over).then_some(ReadQuery { start, max_records, ..query }))
    }

    /// Whether the client has received more than the stream has.
    pub fn is_beyond_tail(&self, stream: &StreamMetadata) -> bool {
        let start = ReadStart::Offset(self.last.offset.clone());
        matches!(stream.start(Some(&start)), Ok(Start::Beyond(_)))
    }

    fn records_left(&self, max: u64, query: &ReadQuery, stream: &StreamMetadata) -> u64 {
        // For a relative start this is an upper bound, so no record is missed.
        let first = match query.start {
            Some(ReadStart::Record(first)) => first,
            Some(ReadStart::TailRecords(count)) => {
                stream.next.0.saturating_sub(count).max(stream.first.0)
            }
            _ => stream.next.0,
        };
        let end = self.last.end_record.unwrap_or(first.saturating_add(max));
        self.record.map_or(max, |record| end.saturating_sub(record.0).min(max))
    }
}

/// The query after the stream was created again. An offset in it belongs to the earlier stream.
fn on_new_stream(mut query: ReadQuery) -> ReadQuery {
    if let Some(ReadStart::Offset(at @ (OffsetToken::At(_) | OffsetToken::Beyond(_)))) =
        &mut query.start
    {
        *at = OffsetToken::Start;
    }
    query
}
