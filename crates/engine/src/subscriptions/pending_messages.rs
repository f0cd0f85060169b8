//! Counts the pending messages of a linked stream, for an operator. Cursors are offsets, so the
//! numbers and times of their messages come from storage.

use headwater_core::ids::{Offset, Record, WallTime};
use headwater_core::state::Stream;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::subscription::Link;
use headwater_storage::Error;

use super::Subscriptions;

/// The readable pending messages of a stream, before [`Subscriptions::count_pending`].
#[derive(Debug, Clone)]
pub struct Uncounted {
    stream: StreamMetadata,
    from: Offset,
    to: Offset,
}

/// The readable messages between a cursor and the tail of its link.
#[derive(Debug, Clone, Copy)]
pub struct PendingMessages {
    /// The record at the cursor, if the stream is JSON.
    pub first: Option<Record>,
    /// Their number.
    pub count: u64,
    /// The time of the first one, if it has one. Only JSON streams store times.
    pub since: Option<WallTime>,
}

impl Subscriptions {
    /// `None` if a link is not pending, or if its stream has ended or was trimmed meanwhile. The
    /// messages can be counted once the whole log is durable.
    pub fn uncounted_now(&self, link: &Link) -> Option<Uncounted> {
        let id = link.stream.filter(|_| link.has_pending())?;
        let stream = self.shards.with_stream(id, Stream::metadata)?;
        let from = link.read_from().unwrap_or_default();
        (stream.retained <= from).then_some(Uncounted { stream, from, to: link.tail })
    }

    /// Reads storage. `None` if an old version has left the cursor inside a message.
    pub fn count_pending(&self, pending: &Uncounted) -> Result<Option<PendingMessages>, Error> {
        let Uncounted { stream, from, to } = pending;
        let record_at = |offset| {
            if offset == stream.retained {
                Ok(Some(stream.first))
            } else {
                self.log.record_at(stream, offset)
            }
        };
        let Some((first, next)) = record_at(*from)?.zip(record_at(*to)?) else { return Ok(None) };
        let has_time = stream.is_json() && first < next;
        Ok(Some(PendingMessages {
            first: stream.is_json().then_some(first),
            count: next.0.saturating_sub(first.0),
            since: if has_time { self.log.time_of(stream, first)? } else { None },
        }))
    }
}
