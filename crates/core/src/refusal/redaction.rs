//! The reasons why a valid redaction cannot be carried out.

use std::fmt;
use std::sync::Arc;

use crate::ids::StreamName;
use crate::values::Snapshot;

/// See [`super::Refusal::Redaction`].
#[derive(Debug, Clone, PartialEq)]
pub enum RedactionRefusal {
    /// A snapshot covers a range, and cannot be computed again, since history is discarded.
    Snapshot {
        /// The stream of the snapshot: the requested one, a source or a fork.
        stream: StreamName,
        /// The snapshot.
        snapshot: Arc<Snapshot>,
    },
    /// A split is open, so a source or a fork may be on its way to another cluster.
    OpenSplit,
    /// Too many streams share the ranges.
    StreamLimit {
        /// The maximum.
        limit: usize,
    },
    /// A stream would have too many masks.
    RangeLimit {
        /// The maximum.
        limit: usize,
    },
    /// The request would add too many masks to all its streams together.
    TooLarge {
        /// The maximum.
        limit: usize,
    },
}

impl fmt::Display for RedactionRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Snapshot { stream, snapshot } => write!(
                f,
                "The snapshot of the stream \"{}\" covers a range, and no client can compute it \
                 again, because it also stands for discarded history. Nothing was changed. If it \
                 lacks the text, add its digest {} to keep_snapshots. Otherwise publish one \
                 without the text, and keep that.",
                stream.local(),
                snapshot.digest
            ),
            Self::OpenSplit => f.write_str(
                "A split of this cluster is open. Nothing was changed. Send the request again \
                 when the split has ended.",
            ),
            Self::StreamLimit { limit } => write!(
                f,
                "More than {limit} sources and forks share these bytes. Nothing was changed. \
                 Delete some of the forks first."
            ),
            Self::RangeLimit { limit } => write!(
                f,
                "A stream would have more than {limit} redacted ranges. Nothing was changed. \
                 Redact fewer and longer ranges, or discard history that has earlier ones."
            ),
            Self::TooLarge { limit } => write!(
                f,
                "The request would add more than {limit} ranges to all sources and forks \
                 together. Nothing was changed. Send the ranges in several requests."
            ),
        }
    }
}
