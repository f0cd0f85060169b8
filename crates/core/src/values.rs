//! Values that are parts of entries and of the state.

mod clock;
mod lease;
mod life;
mod placement;
mod rule;
mod subscription;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::content::ContentType;
use crate::ids::{
    BlobId, Boundary, Lineage, NodeTime, Offset, Record, StreamId, StreamName, WallTime,
};
pub use clock::{ClockStep, Uptime, wall_at};
pub use lease::{LeaseName, Leases, StreamLease, Tail, WakeId};
pub use life::{Deadline, Grace, Life};
pub use placement::{Cluster, Placement, Received, Split, SplitPhase};
pub(crate) use rule::PublishTimes;
pub use rule::{RuleState, TimeMark, WaitsFor};
pub use subscription::{
    Definition, Destination, Progress, Secret, Stall, Subscription, SubscriptionConfig,
    SubscriptionType, Wake, WakeEvent, WebhookKey,
};

/// The maximum number of streams in a chain of forks.
pub const FORK_DEPTH_MAX: usize = 1024;

/// The [`Now::producer_limit`] of a server without that setting, if it has little memory.
pub const PRODUCER_LIMIT_LOW: u32 = 10_000;

/// The same for each GiB of its memory limit, and without a limit.
const PRODUCERS_A_GIB: u32 = 100_000;

/// The highest [`Now::producer_limit`].
pub const PRODUCER_LIMIT_MAX: u32 = 1_000_000;

/// The [`Now::producer_limit`] of a server without that setting, while it has memory to spare.
#[inline]
pub fn default_producer_limit(memory_limit: Option<u64>) -> u32 {
    let Some(bytes) = memory_limit else { return PRODUCERS_A_GIB };
    let count = bytes.saturating_mul(PRODUCERS_A_GIB.into()) >> 30;
    u32::try_from(count).unwrap_or(u32::MAX).clamp(PRODUCER_LIMIT_LOW, PRODUCER_LIMIT_MAX)
}

/// The two clocks that decisions use, and the condition of the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Node time, which determines all orders and never goes backwards.
    pub node: NodeTime,
    /// The wall clock, which is only compared with expiry times.
    pub wall: WallTime,
    /// Whether the server runs with `--paused`: no stream expires, and no rule or wake is due.
    pub is_paused: bool,
    /// Whether a new producer replaces an idle temporary one, to save memory.
    pub is_memory_full: bool,
    /// With this many producers that are not temporary, a stream takes no further one.
    pub producer_limit: u32,
    /// Whether a lack of memory has lowered that limit.
    pub is_producer_limit_lowered: bool,
}

impl Now {
    /// The time of a small server that is not paused, and has free memory and default settings.
    pub const fn new(node: NodeTime, wall: WallTime) -> Self {
        Self {
            node,
            wall,
            is_paused: false,
            is_memory_full: false,
            producer_limit: PRODUCER_LIMIT_LOW,
            is_producer_limit_lowered: false,
        }
    }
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

/// The values that `PUT` gives a stream, that never change, and that few streams have. They pass
/// through command, log, images and metadata as one, so a new value of this kind is a field here.
///
/// Code that has to decide on each value names all fields, without `..` or `default()`. The
/// compiler then reports it for a new one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Properties {
    /// `Stream-Imported`: from a server whose offsets mean something else.
    pub is_imported: bool,
    /// `Stream-Copy-Of`: a text that identifies the source.
    pub copy_of: Option<Box<str>>,
}

/// A producer's epoch, and the highest sequence number that was accepted in it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerSeq {
    /// The epoch.
    pub epoch: u64,
    /// The sequence number.
    pub seq: u64,
}

/// The `Producer-*` headers of one request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerStamp {
    /// The producer's id, chosen by the client.
    pub id: Arc<str>,
    /// The epoch: the incarnation of the producer.
    pub epoch: u64,
    /// The sequence number of this request within the epoch.
    pub seq: u64,
}

/// A BLAKE3-256 digest of a snapshot's content type and body (`protocol.md` §16.1).
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest(pub [u8; 32]);

impl Digest {
    /// Parses 64 hexadecimal digits. They may be in quotes, like the snapshot's entity tag.
    pub fn parse(text: &str) -> Option<Self> {
        blake3::Hash::from_hex(text.trim_matches('"')).ok().map(|hash| Self(hash.into()))
    }
}

impl std::fmt::Display for Digest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&blake3::Hash::from_bytes(self.0).to_hex())
    }
}

impl std::fmt::Debug for Digest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// The visible snapshot of a stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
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

impl Snapshot {
    /// Where it was published.
    pub fn boundary(&self) -> Boundary {
        Boundary { offset: self.offset, record: self.record }
    }

    /// The digest of an empty body of `application/octet-stream`.
    const PLACEHOLDER_DIGEST: Digest = Digest([
        0xce, 0xcc, 0x10, 0x97, 0xef, 0xdd, 0x5b, 0xad, 0x6b, 0x90, 0x25, 0x6b, 0xcf, 0xb1, 0x22,
        0xa7, 0x23, 0x37, 0x57, 0x35, 0x58, 0xde, 0x98, 0x14, 0xba, 0x53, 0x1c, 0xff, 0xeb, 0x63,
        0xd8, 0xe5,
    ]);

    /// The empty snapshot with which a retention rule covers the history that it discards.
    pub fn placeholder(Boundary { offset, record }: Boundary) -> Self {
        let (digest, content) = (Self::PLACEHOLDER_DIGEST, ContentType::octet_stream());
        Self { offset, record, digest, content, blob: BlobId(0), len: 0 }
    }

    /// Whether a retention rule has published it, not the application.
    pub fn is_placeholder(&self) -> bool {
        self.blob == BlobId(0) && self.digest == Self::PLACEHOLDER_DIGEST
    }

    /// The file of its body. A placeholder has none.
    pub fn stored_blob(&self) -> Option<BlobId> {
        (!self.is_placeholder()).then_some(self.blob)
    }
}

/// The part of a bucket's usage that does not follow from its streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StoredUsage {
    /// The bytes that were appended to streams that have been removed.
    pub removed_bytes: u64,
    /// The bytes that were sent to readers.
    pub read_bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_limit_of_producers_follows_the_memory() {
        let of_mib = |mib: u64| default_producer_limit(Some(mib << 20));
        assert_eq!([0, 64, 256, 1024].map(of_mib), [10_000, 10_000, 25_000, 100_000]);
        assert_eq!([4 << 10, 16 << 10].map(of_mib), [400_000, 1_000_000]);
        assert_eq!(default_producer_limit(Some(u64::MAX)), 1_000_000);
        assert_eq!(default_producer_limit(None), 100_000);
    }
}
