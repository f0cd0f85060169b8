//! Refusals: the requests that the protocol does not allow, with the facts that the client needs.
//! Each refusal has one stable code. [`Refusal::code`] is the only table of statuses, codes and
//! titles.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, Offset, Record};
use crate::invalid::Invalid;
use crate::json::{JsonError, MESSAGES_MAX};
use crate::limits::EffectiveLimit;
use crate::position::ReadTag;
use crate::values::Snapshot;

mod detail;
mod redaction;
mod subscription;

pub use redaction::RedactionRefusal;
pub use subscription::SubscriptionRefusal;

/// A request that the protocol does not allow. Nothing was changed. Refusals that the owner never
/// sends to a standby cannot be serialized.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Refusal {
    /// The request is invalid, whatever the state of the stream.
    Invalid(Invalid),

    /// The bucket does not exist.
    BucketNotFound,
    /// The bucket already exists.
    BucketExists,
    /// The bucket still has `streams`. Of these, `held` are soft-deleted and needed only by forks.
    BucketNotEmpty {
        /// All its streams, the soft-deleted ones included.
        streams: u64,
        /// Soft-deleted streams that only forks need.
        soft_deleted: u64,
    },

    /// The stream was never created, was deleted, or has expired.
    StreamNotFound,
    /// The stream is soft-deleted: its forks still need its bytes.
    StreamDeleted,
    /// The name belongs to a soft-deleted stream that forks still need.
    StreamHeld,
    /// The stream exists with another configuration.
    StreamDiffers {
        /// The part of the configuration that differs.
        part: Cow<'static, str>,
    },
    /// Another stream has the name of the incarnation that the request is for.
    StreamReplaced,
    /// A redaction has changed the stream since the revision that the request is for.
    StreamRedacted,
    /// `If-Match` does not match the state of the stream, or `If-None-Match` does.
    PreconditionFailed {
        /// The state of the stream; `None` when there is no stream.
        current: Option<ReadTag>,
    },
    /// `Stream-Expected-Offset` is not the tail.
    OffsetMismatch {
        /// The tail.
        tail: Offset,
    },
    /// The stream is closed.
    StreamClosed {
        /// Its final tail.
        tail: Offset,
    },

    /// The request has a body but no content type.
    ContentTypeMissing,
    /// The stream and the request have different media types.
    ContentTypeMismatch {
        /// The stream's content type.
        expected: String,
        /// The request's content type.
        got: String,
    },
    /// The body of an append is empty.
    EmptyBody,
    /// The body of an append is `[]`.
    EmptyArray,
    /// The body is not valid JSON, is nested too deeply, or has too many or too long messages.
    #[serde(skip)]
    Json(JsonError),

    /// The producer has a newer epoch.
    ProducerFenced {
        /// The current epoch.
        current: u64,
    },
    /// A new epoch must begin with sequence number 0.
    ProducerEpochStart {
        /// The sequence number that was sent.
        received: u64,
    },
    /// Batches are missing between the last accepted one and this one.
    ProducerGap {
        /// The next acceptable sequence number.
        expected: u64,
        /// The sequence number that was sent.
        received: u64,
    },
    /// The stream has the maximum number of producers, and all of them were active recently.
    ProducerLimit {
        /// The maximum number of producers per stream.
        limit: usize,
        /// The number of the stream's keys, if a lack of memory has lowered the limit.
        lowered_at: Option<usize>,
    },
    /// A temporary producer retries an append, and the stream may have forgotten the first attempt.
    ProducerForgotten,
    /// An atomic multi-stream append repeats a producer's batch, and would store another append.
    AtomicRepetition,
    /// The lease in `Stream-Lease` has ended.
    LeaseEnded,
    /// `Stream-Seq` is not greater than the last one.
    StreamSeq {
        /// The last accepted value.
        last: Bytes,
        /// The value that was sent.
        got: Bytes,
        /// The tail.
        tail: Offset,
    },
    /// `Stream-Record-Match` is not the ordinal of the next record.
    RecordMismatch {
        /// The state of the stream; `None` if the request would have created it.
        current: Option<ReadTag>,
        /// The ordinal that the next message will have.
        next: Record,
        /// The tail.
        tail: Offset,
    },

    /// Record coordinates were used on a stream that is not `application/json`.
    RecordsNeedJson,
    /// The offset is inside a message.
    NotABoundary {
        /// The offset that was sent.
        offset: Offset,
    },
    /// Retention has discarded the history at this position.
    Trimmed {
        /// The incarnation that the offsets belong to.
        incarnation: Incarnation,
        /// The earliest readable offset.
        retained: Offset,
        /// The tail.
        tail: Offset,
        /// The visible snapshot, which covers the discarded history.
        snapshot: Option<Arc<Snapshot>>,
        /// The readable records of a JSON stream. A standby makes this refusal from its own
        /// metadata, so the uplink does not carry them.
        #[serde(skip)]
        records: Option<Box<Range<Record>>>,
    },
    /// The record ordinal is greater than that of the next message.
    RecordOutOfRange {
        /// The ordinal that the next message will have.
        next: Record,
    },
    /// The offset or record is beyond the tail, but the request needs an existing one.
    BeyondTail {
        /// The tail.
        tail: Offset,
    },

    /// The stream has no snapshot at this offset.
    SnapshotNotFound,
    /// `Stream-Snapshot-Match` is not the digest of the visible snapshot.
    SnapshotMatchFailed(Option<Arc<Snapshot>>),
    /// `If-Match` does not match the digest of the visible snapshot, or `If-None-Match` does.
    SnapshotPrecondition(Option<Arc<Snapshot>>),
    /// A newer snapshot is visible.
    SnapshotStale(Arc<Snapshot>),
    /// A newer snapshot is visible, and retention has discarded the history at the offset.
    SnapshotSuperseded {
        /// The newer snapshot.
        visible: Arc<Snapshot>,
        /// The earliest readable offset.
        retained: Offset,
        /// The tail.
        tail: Offset,
    },
    /// The visible snapshot has the same offset and another digest.
    SnapshotConflict(Arc<Snapshot>),
    /// The visible snapshot cannot be deleted, because bootstrap needs it.
    SnapshotVisible,

    /// The retention boundary does not move. Each such refusal carries the current boundary.
    Retention {
        /// The earliest readable offset, which is the boundary.
        retained: Offset,
        /// The reason.
        why: Box<Refusal>,
    },
    /// The stream has no visible snapshot, which retention requires.
    RetentionNeedsSnapshot,
    /// The retention boundary cannot move back.
    RetentionBackwards {
        /// The current boundary.
        retained: Offset,
    },
    /// The retention boundary cannot pass the visible snapshot.
    RetentionBeyondSnapshot {
        /// The snapshot's offset.
        snapshot: Offset,
    },

    /// The source of the fork does not exist.
    ForkSourceNotFound,
    /// The source of the fork is soft-deleted.
    ForkSourceDeleted,
    /// The fork offset is beyond the source's tail.
    ForkBeyondTail {
        /// The source's tail.
        tail: Offset,
    },
    /// The source's retention has discarded the history at the fork offset.
    ForkTrimmed {
        /// The source's earliest readable offset.
        retained: Offset,
    },
    /// The source's early history is discarded, and its snapshot is after the fork offset.
    ForkUncovered {
        /// The source's snapshot offset.
        snapshot: Offset,
    },
    /// The sub-offset has no fork offset, or points past the data that follows the fork offset.
    #[serde(skip)]
    ForkSubOffset {
        /// The detail for the client.
        #[serde(skip)]
        why: &'static str,
    },
    /// The chain of forks has the maximum length.
    ForkTooDeep {
        /// The maximum number of streams in a chain.
        limit: usize,
    },

    /// The API key does not exist.
    KeyNotFound,
    /// The server has the maximum number of streams.
    StreamLimit {
        /// The maximum.
        limit: u64,
    },
    /// The streams take their whole share of the server's memory.
    MemoryFull {
        /// The memory of the server, in bytes.
        limit: u64,
    },
    /// The request would log more than all memory for request bodies.
    LoggedTooLarge {
        /// That memory, in bytes.
        limit: u64,
    },
    /// The memory for request bodies has no room now for what the request would log.
    BodyMemoryFull {
        /// That memory, in bytes.
        limit: u64,
    },
    /// The bucket has the maximum number of streams.
    BucketStreamLimit(EffectiveLimit),
    /// The bucket retains the maximum number of bytes, or more.
    BucketBytesLimit(EffectiveLimit),

    /// The server has the maximum number of API keys.
    KeyLimit,
    /// The fence of a split is up, for the bucket or for changes of keys.
    Fenced,
    /// A split has left the bucket to another cluster.
    BucketMoved {
        /// The URL of its store.
        store: Arc<str>,
    },
    /// A split has left the API key to another cluster.
    KeyMoved {
        /// The URL of its store.
        store: Arc<str>,
    },
    /// A split cannot begin or be cancelled, or does not allow a new key.
    Split {
        /// The reason, as a clause.
        why: String,
    },

    /// A request on a subscription is not allowed.
    #[serde(skip)]
    Subscription(Box<SubscriptionRefusal>),
    /// A valid redaction cannot be carried out.
    #[serde(skip)]
    Redaction(Box<RedactionRefusal>),
}

/// The HTTP status, code and title of a refusal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Code {
    /// The HTTP status.
    pub status: StatusCode,
    /// Stable, `UPPER_SNAKE`. Programs may match on it.
    pub code: &'static str,
    /// One line for people, the same for every occurrence of the code.
    pub title: &'static str,
}

impl Refusal {
    /// The status, code and title of each refusal.
    pub fn code(&self) -> Code {
        let (status, code, title) = match self {
            Self::Invalid(invalid) => (400, invalid.code, "Invalid request"),
            Self::BucketNotFound => (404, "BUCKET_NOT_FOUND", "No such bucket"),
            Self::BucketExists => (409, "BUCKET_EXISTS", "The bucket already exists"),
            Self::BucketNotEmpty { .. } => (409, "BUCKET_NOT_EMPTY", "The bucket is not empty"),
            Self::StreamNotFound => (404, "STREAM_NOT_FOUND", "No such stream"),
            Self::StreamDeleted => (410, "STREAM_DELETED", "The stream was deleted"),
            Self::StreamHeld => (409, "STREAM_HELD", "The name belongs to a deleted stream"),
            Self::StreamDiffers { .. } => {
                (409, "STREAM_EXISTS", "The stream exists with another configuration")
            }
            Self::StreamReplaced | Self::StreamRedacted => {
                (409, "STREAM_REPLACED", "The stream has another incarnation")
            }
            Self::PreconditionFailed { .. } => {
                (412, "PRECONDITION_FAILED", "The precondition failed")
            }
            Self::OffsetMismatch { .. } => {
                (409, "OFFSET_MISMATCH", "The expected offset is not the tail")
            }
            Self::StreamClosed { .. } => (409, "STREAM_CLOSED", "The stream is closed"),
            Self::ContentTypeMissing => {
                (400, "CONTENT_TYPE_MISSING", "The Content-Type header is missing")
            }
            Self::ContentTypeMismatch { .. } => {
                (409, "CONTENT_TYPE_MISMATCH", "The stream has another content type")
            }
            Self::EmptyBody => (400, "EMPTY_BODY", "The body is empty"),
            Self::EmptyArray => (400, "EMPTY_ARRAY", "The array is empty"),
            Self::Json(error) => {
                (json_status(*error), error.code(), "The JSON body is not accepted")
            }
            Self::ProducerFenced { .. } => {
                (403, "PRODUCER_FENCED", "The producer has a newer epoch")
            }
            Self::ProducerEpochStart { .. } => {
                (400, "PRODUCER_EPOCH_START", "A new producer epoch starts with sequence number 0")
            }
            Self::ProducerGap { .. } => {
                (409, "PRODUCER_GAP", "Earlier producer batches are missing")
            }
            Self::ProducerForgotten => (409, "PRODUCER_FORGOTTEN", "The producer is forgotten"),
            Self::ProducerLimit { .. } => {
                (429, "PRODUCER_LIMIT", "The stream has too many producers")
            }
            Self::AtomicRepetition => {
                (409, "ATOMIC_REPETITION", "A part of the atomic request was stored before")
            }
            Self::LeaseEnded => (409, "FENCED", "The lease has ended"),
            Self::StreamSeq { .. } => {
                (409, "STREAM_SEQ_CONFLICT", "Stream-Seq is not greater than the last one")
            }
            Self::RecordMismatch { .. } => {
                (412, "RECORD_MISMATCH", "The expected record is not the next one")
            }
            Self::RecordsNeedJson => (400, "RECORDS_NEED_JSON", "Only JSON streams have records"),
            Self::NotABoundary { .. } => {
                (400, "OFFSET_NOT_A_BOUNDARY", "The offset is inside a message")
            }
            Self::Trimmed { .. } => (410, "OFFSET_TRIMMED", "The history is discarded"),
            Self::RecordOutOfRange { .. } => {
                (400, "RECORD_OUT_OF_RANGE", "The record does not exist yet")
            }
            Self::BeyondTail { .. } => {
                (409, "OFFSET_BEYOND_TAIL", "The position is beyond the tail")
            }
            Self::SnapshotNotFound => (404, "SNAPSHOT_NOT_FOUND", "No such snapshot"),
            Self::SnapshotMatchFailed(_) => {
                (409, "SNAPSHOT_MATCH_FAILED", "Another snapshot is visible")
            }
            Self::SnapshotPrecondition(_) => {
                (412, "PRECONDITION_FAILED", "Another snapshot is visible")
            }
            Self::SnapshotStale(_) => (409, "SNAPSHOT_STALE", "A newer snapshot is visible"),
            Self::SnapshotSuperseded { .. } => {
                (410, "SNAPSHOT_STALE", "A newer snapshot is visible")
            }
            Self::SnapshotConflict(_) => {
                (409, "SNAPSHOT_CONFLICT", "Another snapshot has this offset")
            }
            Self::SnapshotVisible => {
                (409, "SNAPSHOT_VISIBLE", "The visible snapshot cannot be deleted")
            }
            Self::Retention { why, .. } => return why.code(),
            Self::RetentionNeedsSnapshot => {
                (409, "RETENTION_NEEDS_SNAPSHOT", "Retention needs a visible snapshot")
            }
            Self::RetentionBackwards { .. } => {
                (409, "RETENTION_BACKWARDS", "The retention boundary cannot move back")
            }
            Self::RetentionBeyondSnapshot { .. } => {
                (409, "RETENTION_BEYOND_SNAPSHOT", "The snapshot does not cover this history")
            }
            Self::ForkSourceNotFound => {
                (404, "FORK_SOURCE_NOT_FOUND", "The fork source does not exist")
            }
            Self::ForkSourceDeleted => (409, "FORK_SOURCE_DELETED", "The fork source was deleted"),
            Self::ForkBeyondTail { .. } => {
                (400, "FORK_OFFSET_BEYOND_TAIL", "The fork offset is beyond the tail")
            }
            Self::ForkTrimmed { .. } => {
                (410, "FORK_OFFSET_TRIMMED", "The history at the fork offset is discarded")
            }
            Self::ForkUncovered { .. } => {
                (409, "FORK_UNCOVERED", "No snapshot covers the discarded history")
            }
            Self::ForkSubOffset { .. } => (400, "FORK_SUB_OFFSET", "Invalid fork sub-offset"),
            Self::ForkTooDeep { .. } => (409, "FORK_TOO_DEEP", "The chain of forks is too long"),
            Self::KeyNotFound => (404, "KEY_NOT_FOUND", "No such API key"),
            Self::KeyLimit => (409, "KEY_LIMIT", "Too many API keys"),
            Self::Fenced => (503, "UNAVAILABLE", "The cluster is being split"),
            Self::BucketMoved { .. } | Self::KeyMoved { .. } => {
                (421, "BUCKET_MOVED", "Another cluster has the bucket")
            }
            Self::Split { .. } => (409, "SPLIT_REFUSED", "The split does not allow this"),
            Self::StreamLimit { .. } => (409, "STREAM_LIMIT", "Too many streams"),
            Self::MemoryFull { .. } => (507, "MEMORY_FULL", "The memory is full"),
            Self::LoggedTooLarge { .. } => (413, "BODY_TOO_LARGE", "The request writes too much"),
            Self::BodyMemoryFull { .. } => (503, "OVERLOADED", "Server overloaded"),
            Self::BucketStreamLimit(_) => {
                (409, "BUCKET_STREAM_LIMIT", "Too many streams in the bucket")
            }
            Self::BucketBytesLimit(_) => (507, "BUCKET_BYTES_LIMIT", "The bucket is full"),
            Self::Subscription(refusal) => refusal.code(),
            Self::Redaction(_) => (409, "REDACTION_BLOCKED", "The redaction is not possible now"),
        };
        let status = StatusCode::from_u16(status).expect("the table has valid statuses only");
        Code { status, code, title }
    }

    /// Whether it refuses a whole batch, and not only the append that caused it.
    pub fn is_of_whole_batch(&self) -> bool {
        matches!(
            self,
            Self::StreamNotFound
                | Self::StreamDeleted
                | Self::StreamReplaced
                | Self::StreamRedacted
                | Self::PreconditionFailed { .. }
                | Self::OffsetMismatch { .. }
        ) || self.is_of_placement()
    }

    /// Whether the request is refused only because it names an earlier revision of its stream.
    pub fn is_of_revision(&self) -> bool {
        match self {
            Self::Retention { why, .. } => why.is_of_revision(),
            other => *other == Self::StreamRedacted,
        }
    }

    /// Whether this cluster does not serve the bucket, for now or for good.
    pub fn is_of_placement(&self) -> bool {
        matches!(self, Self::Fenced | Self::BucketMoved { .. })
    }

    /// See [`Self::Split`].
    pub fn split(why: impl Into<String>) -> Self {
        Self::Split { why: why.into() }
    }

    /// The state of the stream on which a condition has failed.
    pub fn current_tag(&self) -> Option<ReadTag> {
        match self {
            Self::PreconditionFailed { current } | Self::RecordMismatch { current, .. } => *current,
            Self::Retention { why, .. } => why.current_tag(),
            _ => None,
        }
    }

    /// The limit that the request exceeds: on every 413, and where a quota is used up.
    pub fn limit(&self) -> Option<u64> {
        match self {
            Self::Json(JsonError::TooMany { .. }) => Some(MESSAGES_MAX as u64),
            Self::Json(JsonError::TooLong { .. }) => Some(u64::from(u32::MAX)),
            Self::ProducerLimit { limit, .. } => Some(*limit as u64),
            Self::StreamLimit { limit }
            | Self::MemoryFull { limit }
            | Self::LoggedTooLarge { limit }
            | Self::BodyMemoryFull { limit } => Some(*limit),
            Self::BucketStreamLimit(limit) | Self::BucketBytesLimit(limit) => Some(limit.value),
            Self::Subscription(refusal) => refusal.limit(),
            _ => None,
        }
    }

    /// Wraps `why`, the reason why the retention boundary stays at `retained`.
    pub(crate) fn retention(retained: Offset, why: Self) -> Self {
        Self::Retention { retained, why: Box::new(why) }
    }
}

fn json_status(error: JsonError) -> u16 {
    match error {
        JsonError::Syntax { .. }
        | JsonError::Utf8 { .. }
        | JsonError::Encoding { .. }
        | JsonError::TooDeep { .. } => 400,
        JsonError::TooMany { .. } | JsonError::TooLong { .. } => 413,
    }
}

impl From<RedactionRefusal> for Refusal {
    fn from(refusal: RedactionRefusal) -> Self {
        Self::Redaction(Box::new(refusal))
    }
}

impl From<Invalid> for Refusal {
    fn from(invalid: Invalid) -> Self {
        Self::Invalid(invalid)
    }
}
