//! The detail texts of refusals: what happened, what was expected, what was sent, and what to do.

use std::fmt;

use super::Refusal;
use crate::ids::Offset;
use crate::invalid::shown;
use crate::position::ReadTag;

/// One to three sentences about this occurrence. They never quote a request body.
impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(invalid) => f.write_str(&invalid.detail),
            Self::BucketNotFound => f.write_str(
                "The bucket does not exist. PUT /{bucket} creates it; creating a stream does not.",
            ),
            Self::BucketExists => f.write_str("A bucket with this id already exists."),
            Self::BucketNotEmpty { streams, soft_deleted: held } => write!(
                f,
                "Only an empty bucket can be deleted. Streams in this bucket: {streams}; of these, \
                 deleted but still needed by forks: {held}. Delete the streams and those forks \
                 first."
            ),
            Self::StreamNotFound => f.write_str(
                "The stream was never created, was deleted, or has expired. Create it with PUT.",
            ),
            Self::StreamDeleted => f.write_str(
                "The stream was deleted or has expired. Only its forks can still read its data.",
            ),
            Self::StreamHeld => f.write_str(
                "A deleted or expired stream keeps this name until its last fork is deleted. \
                 Delete its forks, or choose another name.",
            ),
            Self::StreamDiffers { part } => write!(
                f,
                "The stream exists, but its {part} differs from the request. Nothing was changed. \
                 To continue this stream, use it without creating it. For a new one, choose \
                 another name."
            ),
            Self::AtomicRepetition => f.write_str(
                "This batch of the producer was stored before, but the request has other appends \
                 that would be stored now. Nothing was changed. To repeat an atomic request \
                 safely, give only its first append a producer: this error then means that the \
                 producer's id and number were used before.",
            ),
            Self::LeaseEnded => f.write_str(
                "The lease in Stream-Lease has ended, so another worker may have its stream. \
                 Nothing was changed. Stop working on that stream.",
            ),
            Self::StreamReplaced => f.write_str(
                "The request is for another incarnation than the stream that has this name \
                 now. Nothing was changed. Read the new stream first.",
            ),
            Self::StreamRedacted => f.write_str(
                "A redaction has overwritten a part of this stream since the incarnation that the \
                 request is for. Nothing was changed. Drop what was read, and read it again.",
            ),
            Self::Redaction(refusal) => refusal.fmt(f),
            Self::PreconditionFailed { current: Some(ReadTag { end: tail, .. }) } => write!(
                f,
                "The stream exists and ends at {tail}, which does not satisfy If-Match or \
                 If-None-Match. Nothing was changed. Read the new data, then decide again."
            ),
            Self::PreconditionFailed { current: None } => f.write_str(
                "If-Match needs an existing stream, but the stream does not exist. Nothing was \
                 changed.",
            ),
            Self::OffsetMismatch { tail } => write!(
                f,
                "The stream's tail is {tail}, not the offset in Stream-Expected-Offset. Read the \
                 new data, then decide again."
            ),
            Self::StreamClosed { tail } => {
                write!(
                    f,
                    "The stream was closed at {tail}. Nothing can be appended to a closed stream."
                )
            }
            Self::ContentTypeMissing => f.write_str(
                "The request has a body but no Content-Type header. Send the stream's content \
                 type.",
            ),
            Self::ContentTypeMismatch { expected, got } => {
                write!(
                    f,
                    "The stream's content type is {expected}, the request's is {got}. A stream's \
                     type is fixed when it is created, by the Content-Type of that request."
                )
            }
            Self::EmptyBody => f.write_str(
                "An append needs a body. To close a stream without one, send Stream-Closed: true.",
            ),
            Self::EmptyArray => f.write_str(
                "The array [] contains no message. To append an empty array, send [[]].",
            ),
            Self::Json(error) => write!(f, "The JSON body was not accepted: {error}."),
            Self::ProducerFenced { current } => write!(
                f,
                "The producer's epoch is {current}, and this request has an older one: another \
                 instance has taken over. To take over again, use a higher epoch."
            ),
            Self::ProducerEpochStart { received } => {
                write!(f, "The first sequence number of a new producer epoch is 0, got {received}.")
            }
            Self::ProducerGap { expected, received } => write!(
                f,
                "The producer's next sequence number is {expected}, got {received}. Send the \
                 missing batches first."
            ),
            Self::ProducerLimit { limit, lowered_at: Some(keys) } => write!(
                f,
                "The server is short of memory, and has lowered the limit of producers or \
                 idempotency keys to {limit}. The stream has {keys}, and none of them has been \
                 idle for seven days. Reuse a Producer-Id, wait, or raise --memory of the server."
            ),
            Self::ProducerLimit { limit, lowered_at: None } => write!(
                f,
                "The stream has reached its limit of {limit} producers or idempotency keys, and \
                 none of them has been idle for seven days. Reuse a Producer-Id, wait, or raise \
                 --max-producers of the server."
            ),
            Self::ProducerForgotten => f.write_str(
                "The stream may have forgotten this temporary producer since its first attempt. \
                 Read the stream to see whether the messages are stored.",
            ),
            Self::StreamSeq { last, got, .. } => write!(
                f,
                // Some clients search for the word "sequence".
                "The Stream-Seq sequence must increase in byte order: the last one is {}, got {}.",
                shown(last),
                shown(got)
            ),
            Self::RecordMismatch { next, .. } => write!(
                f,
                "The next record is {next}, not the one in Stream-Record-Match. Read the new data, \
                 then decide again."
            ),
            Self::RecordsNeedJson => {
                f.write_str("Only streams of type application/json have records.")
            }
            Self::NotABoundary { offset } => {
                write!(
                    f,
                    "The offset {offset} is inside a message. Send offsets exactly as the server \
                     returned them."
                )
            }
            Self::Trimmed { retained, snapshot, .. }
                if snapshot.as_ref().is_none_or(|it| it.is_placeholder()) =>
            {
                write!(
                    f,
                    "History before {retained} was discarded, and no snapshot covers it. Read the \
                     remaining messages with offset=oldest."
                )
            }
            Self::Trimmed { retained: Offset::ZERO, .. } => {
                f.write_str("The stream begins with a snapshot. Start from {stream}/bootstrap.")
            }
            Self::Trimmed { retained, .. } => write!(
                f,
                "History before {retained} was discarded. Start from {{stream}}/bootstrap, or \
                 read the remaining messages with offset=oldest."
            ),
            Self::RecordOutOfRange { next } => {
                write!(f, "The record does not exist yet. The next record is {next}.")
            }
            Self::BeyondTail { tail } => {
                write!(f, "The position is beyond the stream's tail, {tail}.")
            }
            Self::SnapshotNotFound => f.write_str(
                "The stream has no snapshot at this offset. GET {stream}/snapshot finds the \
                 visible one, if there is one.",
            ),
            Self::SnapshotMatchFailed(Some(visible)) => write!(
                f,
                "The visible snapshot is at {} with digest {}. Stream-Snapshot-Match has another \
                 digest.",
                visible.offset, visible.digest
            ),
            Self::SnapshotMatchFailed(None) => f.write_str(
                "Stream-Snapshot-Match was sent, but the stream has no visible snapshot. Publish \
                 without this header.",
            ),
            Self::SnapshotPrecondition(Some(visible)) => write!(
                f,
                "The visible snapshot is at {} with digest {}, which does not satisfy If-Match, \
                 If-None-Match or if_no_snapshot.",
                visible.offset, visible.digest
            ),
            Self::SnapshotPrecondition(None) => f.write_str(
                "If-Match was sent, but the stream has no visible snapshot. Publish without this \
                 header.",
            ),
            Self::SnapshotSuperseded { visible, retained, .. } => write!(
                f,
                "A newer snapshot is visible at {}, and the history before {retained} was \
                 discarded. The snapshot in this request is not needed.",
                visible.offset
            ),
            Self::SnapshotStale(visible) => write!(
                f,
                "The visible snapshot is at {}. A snapshot at a lower offset is not accepted.",
                visible.offset
            ),
            Self::SnapshotConflict(visible) => write!(
                f,
                "The snapshot at {} has digest {}, and this request cannot replace it. Publish at \
                 a later offset.",
                visible.offset, visible.digest
            ),
            Self::SnapshotVisible => f.write_str(
                "The visible snapshot cannot be deleted, because bootstrap needs it. To replace \
                 it, publish a later one.",
            ),
            Self::Retention { why, .. } => why.fmt(f),
            Self::RetentionNeedsSnapshot => f.write_str(
                "Retention needs a visible snapshot that covers the history to discard. Publish \
                 one first.",
            ),
            Self::RetentionBackwards { retained } => write!(
                f,
                "The history before {retained} is already discarded. The retention boundary cannot \
                 move back."
            ),
            Self::RetentionBeyondSnapshot { snapshot } => write!(
                f,
                "The visible snapshot covers only the history up to {snapshot}. Publish a later \
                 one first."
            ),
            Self::ForkSourceNotFound => {
                f.write_str("The stream in Stream-Forked-From does not exist.")
            }
            Self::ForkSourceDeleted => f.write_str(
                "The stream in Stream-Forked-From was deleted or has expired, and cannot be \
                 forked.",
            ),
            Self::ForkBeyondTail { tail } => {
                write!(f, "Stream-Fork-Offset is beyond the source's tail, {tail}.")
            }
            Self::ForkTrimmed { retained } => write!(
                f,
                "The source's history before {retained} was discarded. Fork at this offset or \
                 later."
            ),
            Self::ForkUncovered { snapshot } => write!(
                f,
                "The source's early history was discarded, and the snapshot that covers it is at \
                 {snapshot}, after the fork offset. Fork at the snapshot's offset or later."
            ),
            Self::ForkSubOffset { why } => f.write_str(why),
            Self::ForkTooDeep { limit } => write!(
                f,
                "A chain of forks has at most {limit} streams. Fork an earlier stream of the chain."
            ),
            Self::Subscription(refusal) => refusal.fmt(f),
            Self::KeyNotFound => f.write_str("The API key was never created, or was revoked."),
            Self::StreamLimit { limit } => {
                write!(f, "The server has {limit} streams, the maximum. Delete some streams first.")
            }
            Self::LoggedTooLarge { limit } => write!(
                f,
                "The request needs more than {limit} bytes, the memory for requests. A change of \
                 attributes writes all attributes of its stream, and a redaction reads a whole \
                 message."
            ),
            Self::BodyMemoryFull { .. } => f.write_str(
                "Requests in progress use all memory for bodies, or the bucket's share. This one \
                 needs more memory than its body has.",
            ),
            Self::MemoryFull { limit } => write!(
                f,
                "The streams take their whole share of {limit} bytes of memory. Delete some \
                 streams, or give the server more memory."
            ),
            Self::BucketStreamLimit(limit) => write!(
                f,
                "The bucket has reached its limit of {} streams (max_streams). Delete some streams \
                 first.",
                limit.value
            ),
            Self::BucketBytesLimit(limit) => write!(
                f,
                "The bucket has reached its limit of {} bytes (max_bytes). Delete streams, or \
                 advance their retention.",
                limit.value
            ),
            Self::Fenced => f.write_str(
                "Buckets and their keys are moving to another cluster. Nothing was changed. Send \
                 the request again.",
            ),
            Self::BucketMoved { store } => write!(
                f,
                "Since a split, this cluster does not serve the bucket. Nothing was changed. Send \
                 the request to the cluster of {store}."
            ),
            Self::KeyMoved { store } => write!(
                f,
                "This cluster does not have the key, but since a split the cluster of {store} may \
                 have it. Nothing was changed. Revoke it there, unless you have done that."
            ),
            Self::Split { why } => write!(f, "Nothing was changed, because {why}."),
            Self::KeyLimit => f.write_str(
                "The server has the maximum number of API keys. Revoke some, or raise --max-keys.",
            ),
        }
    }
}
