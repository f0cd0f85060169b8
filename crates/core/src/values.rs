//! Values that are parts of entries and of the state.

mod clock;
mod life;
mod subscription;

use std::sync::Arc;

use crate::content::ContentType;
use crate::ids::{BlobId, Lineage, NodeTime, Offset, Record, StreamId, StreamName, WallTime};
pub use clock::{ClockStep, Uptime, wall_at};
pub use life::{Deadline, Grace, Life};
pub use subscription::{
    Definition, Destination, Progress, Secret, Subscription, SubscriptionConfig, Tail, Wake,
    WakeId, WebhookKey,
};

/// The maximum number of streams in a chain of forks.
pub const FORK_DEPTH_MAX: usize = 1024;

/// The two clocks that decisions use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Node time, which determines all orders and never goes backwards.
    pub node: NodeTime,
    /// The wall clock, which is only compared with expiry times.
    pub wall: WallTime,
}

/// A value that replay does not restore. It is equal to any other, so that a replayed state can be
/// compared with a live one.
#[derive(Debug, Clone, Copy, Default)]
pub struct Volatile<T>(pub T);

impl<T> PartialEq for Volatile<T> {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}
impl<T> Eq for Volatile<T> {}

/// The source of a fork.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origin {
    /// The source as the client named it, so that a repeated creation is recognized.
    pub source: StreamName,
    /// The source's incarnation. It keeps a list with this fork.
    pub source_id: StreamId,
    /// The fork offset: as requested, or the source's tail.
    pub anchor: Offset,
    /// The requested sub-offset.
    pub sub_offset: u64,
    /// The streams that hold the inherited bytes. `None` if nothing is inherited.
    pub lineage: Option<Arc<Lineage>>,
}

/// The `Producer-*` headers of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerStamp {
    /// The producer's id, chosen by the client.
    pub id: Arc<str>,
    /// The epoch: the incarnation of the producer.
    pub epoch: u64,
    /// The sequence number of this request within the epoch.
    pub seq: u64,
}

/// A BLAKE3-256 digest of a snapshot's content type and body (`protocol.md` §16.1).
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Digest(pub [u8; 32]);

impl std::fmt::Display for Digest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl std::fmt::Debug for Digest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// The visible snapshot of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// The position of the snapshot: it covers all messages before it.
    pub offset: Offset,
    /// The ordinal of the first message that the snapshot does not cover.
    pub record: Record,
    /// The digest of content type and body.
    pub digest: Digest,
    /// The content type, exactly as sent.
    pub content: ContentType,
    /// The stored body.
    pub blob: BlobId,
    /// The length of the body in bytes.
    pub len: u64,
}
