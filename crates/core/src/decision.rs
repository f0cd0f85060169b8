//! The result of a command: entries to log with the answer, or the reason why there are none. Facts
//! from outside the shard are passed in as [`Evidence`].

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::content::{ContentType, Mode};
use crate::entry::Entry;
use crate::ids::{
    BlobId, Boundary, Incarnation, NodeTime, Offset, Record, RecordRange, Revision, ShardNo,
    StreamId, StreamName, WallTime,
};
use crate::json::{self, JsonError, Messages};
use crate::position::ReadTag;
use crate::refusal::{RedactionRefusal, Refusal, SubscriptionRefusal};
use crate::values::{Digest, Now, ProducerSeq, Snapshot};

/// The result of an accepted command.
#[derive(Debug, Clone, PartialEq)]
pub enum Decision {
    /// Entries to log and apply together, and the answer to send once they are durable.
    Write(Vec<Logged>, Receipt),
    /// The command was carried out before, or changes nothing. The answer is sent and nothing is
    /// written.
    Repeat(Receipt),
}

/// Why a command was not accepted.
#[derive(Debug, Clone, PartialEq)]
pub enum Undecided {
    /// The protocol does not allow the request.
    Refuse(Refusal),
    /// The decision also needs this shard. The caller locks it too and decides again.
    Widen(ShardNo),
    /// The [`Evidence`] is missing or belongs to another incarnation. The caller collects it and
    /// decides again. For a new API key: its random id is taken, and the caller needs another one.
    Stale,
}

/// An entry, with the message bytes that belong to it.
#[derive(Debug, Clone, PartialEq)]
pub struct Logged {
    /// The change.
    pub entry: Entry,
    /// The messages, if the entry has any.
    pub data: Option<Data>,
}

/// Messages and their position in a stream.
#[derive(Debug, Clone, PartialEq)]
pub struct Data {
    /// The incarnation that they belong to.
    pub stream: StreamId,
    /// Where the first one starts.
    pub offset: Offset,
    /// The ordinal of the first one.
    pub record: Record,
    /// Their bytes and lengths.
    pub messages: Messages,
    /// The time of the append. Only JSON streams store it, since only their reads can show it.
    pub time: Option<WallTime>,
}

impl Data {
    /// Messages of `stream` from `place` on. `None` if there are no messages.
    pub(crate) fn of(
        stream: StreamId,
        place: Boundary,
        messages: Messages,
        content: &ContentType,
        now: Now,
    ) -> Option<Self> {
        let Boundary { offset, record } = place;
        let time = (content.mode() == Mode::Json).then_some(now.wall);
        (!messages.is_empty()).then_some(Self { stream, offset, record, messages, time })
    }
}

/// The answer to an accepted command.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Receipt {
    /// The answer carries no data.
    Done,
    /// A bucket was created.
    BucketCreated {
        /// The time of creation.
        at: NodeTime,
    },
    /// The stream was created, or exists with the same configuration.
    Created(CreateReceipt),
    /// Messages were appended or the stream was closed, by this request or by an earlier identical
    /// one.
    Appended(AppendReceipt),
    /// The snapshot is visible.
    Published(PublishReceipt),
    /// History is discarded up to this offset.
    Retained {
        /// The earliest readable offset.
        retained: Offset,
    },
    /// The ranges are masked. These streams can read one of them.
    Redacted(Vec<(StreamName, Incarnation)>),
}

/// See [`Receipt::Created`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct CreateReceipt {
    /// False if the stream already existed.
    pub fresh: bool,
    /// The incarnation.
    pub id: StreamId,
    /// Its revision.
    pub revision: Revision,
    /// The content type, as stored.
    pub content: ContentType,
    /// The tail.
    pub tail: Offset,
    /// Whether it is closed.
    pub closed: bool,
    /// The messages that the request wrote. They include the
    /// part of a message that a fork copies. Empty if the stream has content of another request.
    pub records: RecordRange,
    /// The producer's epoch and highest accepted sequence number. `None` if the request has no
    /// `Producer-*` headers, or if the stream existed and the request is not a repetition.
    pub producer: Option<ProducerSeq>,
}

/// See [`Receipt::Appended`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AppendReceipt {
    /// The state that this append has left, for the `If-Match` of the next one.
    pub tag: ReadTag,
    /// The end of this append. For a repetition, the tail.
    pub next_offset: Offset,
    /// Whether the stream is closed.
    pub closed: bool,
    /// The producer's epoch and highest accepted sequence number.
    pub producer: Option<ProducerSeq>,
    /// Whether the batch or the close was accepted before.
    pub repeated: bool,
    /// The messages. `None` on streams that are not JSON, and
    /// for all repetitions except that of a producer's last batch.
    pub records: Option<RecordRange>,
}

/// See [`Receipt::Published`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PublishReceipt {
    /// The incarnation.
    pub stream: StreamId,
    /// Its revision.
    pub revision: Revision,
    /// The visible snapshot.
    pub snapshot: Arc<Snapshot>,
    /// The tail.
    pub tail: Offset,
    /// The earliest readable offset.
    pub retained: Offset,
}

/// See [`Body::size`].
#[derive(Debug, Clone, Copy, Default)]
pub struct BodySize {
    /// The number of messages.
    pub messages: usize,
    /// The number of stored bytes.
    pub bytes: usize,
}

/// A request body, read as far as that is possible without the stream.
#[derive(Debug, Clone, PartialEq)]
pub enum Body {
    /// The body has no bytes.
    Empty,
    /// One message, as sent.
    Message(Bytes),
    /// Messages that are not JSON, from the frames of a multi-stream append.
    Frames(Messages),
    /// A JSON body as separate messages, or the error in it.
    Json(Result<Messages, JsonError>),
}

impl Body {
    /// Reads `bytes` according to the content type of the *request*. A stream of another type
    /// refuses the request, so the difference has no effect.
    pub fn read(bytes: Bytes, content: Option<&ContentType>) -> Self {
        if bytes.is_empty() {
            Self::Empty
        } else if content.is_some_and(|content| content.mode() == Mode::Json) {
            Self::Json(json::split(&bytes))
        } else {
            Self::Message(bytes)
        }
    }

    /// The number of bytes that are stored. 0 if the body is invalid.
    pub fn stored_bytes(&self) -> usize {
        match self {
            Self::Empty | Self::Json(Err(_)) => 0,
            Self::Message(bytes) => bytes.len(),
            Self::Frames(messages) | Self::Json(Ok(messages)) => messages.bytes.len(),
        }
    }

    /// The numbers of messages and of stored bytes.
    pub fn size(&self) -> BodySize {
        BodySize { messages: self.count(), bytes: self.stored_bytes() }
    }

    /// The number of messages. 0 if the body is invalid.
    pub fn count(&self) -> usize {
        match self {
            Self::Empty | Self::Json(Err(_)) => 0,
            Self::Message(_) => 1,
            Self::Frames(messages) | Self::Json(Ok(messages)) => messages.lens.len(),
        }
    }
}

/// The position in a request for a snapshot or for retention.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// By offset.
    Offset(Offset),
    /// An offset greater than any stream can reach.
    Beyond,
    /// By the ordinal of the record that starts there.
    Record(u64),
}

/// Facts from storage about a position in a stream. They concern the boundaries of committed
/// messages, which never change, so they can be read before the decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Evidence {
    /// The incarnation that was read.
    pub stream: StreamId,
    /// The position.
    pub offset: Offset,
    /// The ordinal of the message that starts there. `None` if no message starts there.
    pub record: Option<Record>,
}

/// A snapshot whose body is stored but which is not visible yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredBlob {
    /// The name of the stored body.
    pub blob: BlobId,
    /// Its length in bytes.
    pub len: u64,
    /// The digest of content type and body.
    pub digest: Digest,
}

impl From<Refusal> for Undecided {
    fn from(refusal: Refusal) -> Self {
        Self::Refuse(refusal)
    }
}

impl From<SubscriptionRefusal> for Undecided {
    fn from(refusal: SubscriptionRefusal) -> Self {
        Self::Refuse(refusal.into())
    }
}

impl From<RedactionRefusal> for Undecided {
    fn from(refusal: RedactionRefusal) -> Self {
        Self::Refuse(refusal.into())
    }
}

impl From<Entry> for Logged {
    fn from(entry: Entry) -> Self {
        Self { entry, data: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Disk space and quotas are reserved by this number.
    #[test]
    fn stored_bytes_of_a_body_depend_on_its_content_type() {
        let stored = |body: &'static [u8], content| {
            let content = ContentType::parse(content).unwrap();
            Body::read(Bytes::from_static(body), Some(&content)).stored_bytes()
        };
        assert_eq!(stored(b"", "text/plain"), 0);
        assert_eq!(stored(b" [1, 2]", "text/plain"), 7);
        assert_eq!(stored(b" [1, 2]", "application/json"), 4);
        assert_eq!(stored(b"[1, 2", "application/json"), 0);
    }
}
