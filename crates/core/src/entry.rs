//! Entries: the changes that were decided. The log stores them, recovery replays them, and only
//! applying them changes a shard. Each entry belongs to one shard. Entries that must take effect
//! together are in one group.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::access::{Key, KeyId};
use crate::content::ContentType;
use crate::ids::{
    BlobId, Boundary, BucketId, Masks, NodeTime, Offset, Record, Revision, ShardNo, StreamId,
    StreamName, SubscriptionName, WallTime,
};
use crate::limits::BucketLimits;
use crate::retention_rule::RetentionRule;
use crate::values::{
    ClockStep, Definition, Life, Origin, Placement, ProducerStamp, Progress, Properties, Snapshot,
    StoredUsage, StreamLease, Tail, WebhookKey,
};

pub(crate) mod encoding;

pub use encoding::{KIND_MAX, PROPERTY_FLAGS_MAX};

/// One change of one shard.
#[derive(Debug, Clone, PartialEq)]
pub enum Entry {
    /// A bucket was created.
    BucketCreated {
        /// Its id.
        bucket: BucketId,
        /// The time.
        at: NodeTime,
    },
    /// An empty bucket was deleted.
    BucketDeleted {
        /// Its id.
        bucket: BucketId,
    },
    /// A stream was added to the listing of its bucket.
    Listed {
        /// The stream.
        name: StreamName,
    },
    /// A stream left the listing of its bucket, but forks still need it.
    ListedAsSoftDeleted {
        /// The stream.
        name: StreamName,
    },
    /// A stream was removed from its bucket.
    Unlisted {
        /// The stream.
        name: StreamName,
        /// Whether it was counted as soft-deleted.
        was_soft_deleted: bool,
    },
    /// A stream was created.
    Created(Box<Created>),
    /// Messages were appended, or the stream was closed, or both.
    Appended(Appended),
    /// An idle producer was forgotten to free memory.
    ProducerForgotten {
        /// The incarnation.
        id: StreamId,
        /// The time of its last write. The entry is stored as an append of nothing at this time.
        written_at: NodeTime,
        /// The id of the producer.
        producer: Arc<str>,
    },
    /// A stream was deleted while forks need its bytes.
    SoftDeleted {
        /// The incarnation.
        id: StreamId,
    },
    /// A stream's lifetime ended while forks need its bytes.
    Expired {
        /// The incarnation.
        id: StreamId,
    },
    /// A stream was removed completely.
    Removed {
        /// The incarnation.
        id: StreamId,
    },
    /// A fork of a stream was created.
    ForkAdded {
        /// The source.
        source: StreamId,
        /// The fork.
        fork: StreamId,
        /// The offsets that the fork inherits: from the earliest readable offset at that time up to
        /// the fork offset.
        inherited: Range<Offset>,
    },
    /// A fork of a stream was removed.
    ForkReleased {
        /// The source.
        source: StreamId,
        /// The fork.
        fork: StreamId,
    },
    /// A snapshot became visible.
    Published {
        /// The incarnation.
        id: StreamId,
        /// The snapshot.
        snapshot: Box<Snapshot>,
        /// Whether the history below it was discarded at the same time.
        retain: bool,
        /// The time, which renews the TTL window.
        at: NodeTime,
    },
    /// History below a boundary was discarded. If the stream has that boundary already, and it is
    /// above 0, the entry only records when the last discarded message was written.
    Retained {
        /// The incarnation.
        id: StreamId,
        /// The boundary.
        offset: Offset,
        /// The ordinal of the message there.
        record: Record,
        /// The time, which renews the TTL window, or the wall time of the last discarded message.
        at: NodeTime,
    },
    /// A read renewed the TTL window.
    Renewed {
        /// The incarnation.
        id: StreamId,
        /// The time.
        at: NodeTime,
    },
    /// The application's attributes were replaced.
    AttributesSet {
        /// The incarnation.
        id: StreamId,
        /// The JSON object as sent; `None` for `{}`.
        json: Option<Bytes>,
        /// The time, which renews the TTL window.
        at: NodeTime,
    },
    /// An API key was created, or replaced by one with fewer scopes: the deletion of a bucket
    /// removes the scopes that name it.
    KeyCreated(Box<Key>),
    /// An API key was revoked, or removed after its expiry to make room for a new one.
    KeyRevoked {
        /// Its id.
        id: KeyId,
    },
    /// The wall clock stepped relative to node time.
    ClockStepped(ClockStep),
    /// A subscription has changed.
    Subscription(SubscriptionName, Box<SubscriptionChange>),
    /// A new key signs webhooks.
    WebhookKeyAdded(WebhookKey),
    /// A new stream is a copy.
    PropertiesSet {
        /// The incarnation.
        id: StreamId,
        /// Its source.
        properties: Arc<Properties>,
    },
    /// The retention rule of a stream was replaced.
    RuleSet {
        /// The incarnation.
        id: StreamId,
        /// The rule, which may be `none`.
        rule: RetentionRule,
    },
    /// The retention rule for new streams of a bucket was replaced.
    DefaultRuleSet {
        /// The bucket.
        bucket: BucketId,
        /// The rule, which may be `none`.
        rule: RetentionRule,
    },
    /// A retention rule discarded the history below a boundary. Unless the application has a
    /// snapshot, a placeholder at the boundary became visible.
    Trimmed {
        /// The incarnation.
        id: StreamId,
        /// The boundary.
        offset: Offset,
        /// The ordinal of the message there.
        record: Record,
    },
    /// The limits of a bucket were replaced.
    LimitsSet {
        /// The bucket.
        bucket: BucketId,
        /// All limits for which it has a value.
        limits: Box<BucketLimits>,
    },
    /// A stream with messages was removed, or bytes were sent to readers.
    UsageAdded {
        /// The bucket.
        bucket: BucketId,
        /// The increase.
        usage: StoredUsage,
    },
    /// Nothing has changed. On an idle server, this entry begins the next log file.
    NoOp,
    /// A split has begun, has changed its phase, or has ended.
    PlacementSet(Arc<Placement>),
    /// Ranges of a stream were overwritten, or a new fork has inherited such ranges.
    Redacted(Box<Redacted>),
}

/// See [`Entry::Subscription`].
#[derive(Debug, Clone, PartialEq)]
pub enum SubscriptionChange {
    /// It was created.
    Created(Arc<Definition>),
    /// Its configuration was changed.
    Updated(Arc<Definition>),
    /// It was deleted.
    Deleted,
    /// Explicit links were added.
    Linked(Vec<StreamName>),
    /// An explicit link was removed.
    Unlinked(StreamName),
    /// Streams were linked at these offsets, or acknowledged up to them.
    CursorsSet(Vec<(StreamId, Offset)>),
    /// A stream has ended or was unlinked. Its alarm goes with its cursor.
    CursorRemoved(StreamId),
    /// A wake, a lease or a retry has begun, changed or ended.
    Progressed(Progress),
    /// The worker of the current wake gets these streams.
    Announced(Vec<Tail>),
    /// A worker has claimed streams of a pool.
    LeasesBegun(Vec<StreamLease>),
    /// The leases of a pool with these generations have ended.
    LeasesEnded(Vec<u64>),
    /// The alarms of these streams in a pool were set, or cleared.
    AlarmsSet(Vec<(StreamId, Option<WallTime>)>),
}

impl SubscriptionChange {
    /// Whether it changes nothing.
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Self::Linked(names) => names.is_empty(),
            Self::CursorsSet(cursors) => cursors.is_empty(),
            Self::LeasesBegun(leases) => leases.is_empty(),
            Self::LeasesEnded(generations) => generations.is_empty(),
            Self::AlarmsSet(alarms) => alarms.is_empty(),
            _ => false,
        }
    }
}

/// See [`Entry::Appended`].
#[derive(Debug, Clone, PartialEq)]
pub struct Appended {
    /// The incarnation.
    pub id: StreamId,
    /// The time.
    pub at: NodeTime,
    /// Bytes appended.
    pub bytes: u64,
    /// Messages appended.
    pub count: u64,
    /// The producer that sent the batch.
    pub producer: Option<ProducerStamp>,
    /// The producer that was forgotten to make room for this one.
    pub evicted: Option<Arc<str>>,
    /// The new `Stream-Seq`.
    pub stream_seq: Option<Bytes>,
    /// Whether this closes the stream.
    pub close: bool,
    /// Whether the operator has restored the messages, so that they do not count as appended. Such
    /// an entry evicts no producer.
    pub is_restored: bool,
}

/// See [`Entry::Created`].
#[derive(Debug, Clone, PartialEq)]
pub struct Created {
    /// The new incarnation.
    pub id: StreamId,
    /// Its name.
    pub name: StreamName,
    /// Its content type.
    pub content: ContentType,
    /// The time of creation.
    pub at: NodeTime,
    /// Its lifetime.
    pub life: Life,
    /// Whether the stream is created closed.
    pub closed: bool,
    /// The application's attributes.
    pub attributes: Option<Bytes>,
    /// The position of its first own message, after the inherited ones.
    pub start: Boundary,
    /// The earliest readable position.
    pub retained: Boundary,
    /// Bytes of the first content.
    pub bytes: u64,
    /// Messages of the first content.
    pub count: u64,
    /// The source, if it is a fork.
    pub origin: Option<Origin>,
    /// The snapshot that it inherits.
    pub snapshot: Option<Box<Snapshot>>,
}

/// See [`Entry::Redacted`].
#[derive(Debug, Clone, PartialEq)]
pub struct Redacted {
    /// The stream.
    pub id: StreamId,
    /// Its revision from now on. It stays the same if no client of the stream can read the ranges.
    pub revision: Revision,
    /// The added ranges.
    pub masks: Masks,
    /// The empty snapshot that replaces the visible one.
    pub snapshot: Option<Snapshot>,
}

/// The consequences of an entry outside the shard. Readers are woken and data is removed only once
/// the entry is durable. `timed`, `blob_used` and `removable` take effect at once.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Effects {
    /// This stream changed: its live readers need to be woken.
    pub changed: Option<StreamId>,
    /// This incarnation was removed: its positions in the log can be forgotten.
    pub removed: Option<StreamId>,
    /// This stream has a deadline to watch.
    pub timed: Option<StreamId>,
    /// One more stream uses this blob.
    pub blob_used: Option<BlobId>,
    /// One stream fewer uses this blob.
    pub blob_dropped: Option<BlobId>,
    /// This soft-deleted stream lost its last fork. It can be removed at once, because the entries
    /// of the removal come later in the log.
    pub removable: Option<StreamId>,
    /// Roughly how many bytes became unreadable.
    pub freed: u64,
}

impl Effects {
    /// Whether anything besides waking live readers has to be done once the entry is durable.
    pub fn need_follow_up(&self) -> bool {
        // All fields are named, so that the compiler reports a new one here.
        match self {
            Self {
                changed: _,
                timed: _,
                blob_used: _,
                removable: _,
                removed,
                blob_dropped,
                freed,
            } => removed.is_some() || blob_dropped.is_some() || *freed > 0,
        }
    }
}

/// What an entry changes.
#[derive(Debug, Clone, Copy)]
pub enum Subject<'a> {
    /// A stream.
    Stream(StreamId),
    /// A bucket.
    Bucket(&'a BucketId),
    /// The line of a stream in the listing of its bucket.
    Listing(&'a StreamName),
    /// A subscription.
    Subscription(&'a SubscriptionName),
    /// The API keys, those that sign webhooks, or the placement.
    Keys,
    /// The clock steps, or nothing.
    Clock,
}

impl Entry {
    /// What this entry changes.
    #[inline]
    pub fn subject(&self) -> Subject<'_> {
        match self {
            Self::Created(created) => Subject::Stream(created.id),
            Self::Redacted(redacted) => Subject::Stream(redacted.id),
            Self::Appended(Appended { id, .. })
            | Self::ProducerForgotten { id, .. }
            | Self::SoftDeleted { id }
            | Self::Expired { id }
            | Self::Removed { id }
            | Self::Published { id, .. }
            | Self::Retained { id, .. }
            | Self::Renewed { id, .. }
            | Self::RuleSet { id, .. }
            | Self::PropertiesSet { id, .. }
            | Self::Trimmed { id, .. }
            | Self::AttributesSet { id, .. }
            | Self::ForkAdded { source: id, .. }
            | Self::ForkReleased { source: id, .. } => Subject::Stream(*id),
            Self::BucketCreated { bucket, .. }
            | Self::BucketDeleted { bucket }
            | Self::LimitsSet { bucket, .. }
            | Self::UsageAdded { bucket, .. }
            | Self::DefaultRuleSet { bucket, .. } => Subject::Bucket(bucket),
            Self::Listed { name }
            | Self::ListedAsSoftDeleted { name }
            | Self::Unlisted { name, .. } => Subject::Listing(name),
            Self::Subscription(name, _) => Subject::Subscription(name),
            Self::KeyCreated(_)
            | Self::KeyRevoked { .. }
            | Self::WebhookKeyAdded(_)
            | Self::PlacementSet(_) => Subject::Keys,
            Self::ClockStepped(_) | Self::NoOp => Subject::Clock,
        }
    }

    /// The shard that this entry changes.
    pub fn shard(&self) -> ShardNo {
        match self.subject() {
            Subject::Stream(id) => id.shard(),
            Subject::Bucket(bucket) => bucket.shard(),
            Subject::Listing(name) => name.bucket().shard(),
            Subject::Subscription(name) => name.bucket().shard(),
            Subject::Keys => KeyId::shard(),
            Subject::Clock => ClockStep::shard(),
        }
    }

    /// The stream that this entry creates, changes or removes.
    pub fn stream(&self) -> Option<StreamId> {
        if let Subject::Stream(id) = self.subject() { Some(id) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn freed_bytes_alone_need_a_follow_up() {
        let waking = Effects { changed: Some(StreamId(1)), ..Effects::default() };
        assert!(!waking.need_follow_up());
        assert!(Effects { freed: 1, ..waking }.need_follow_up());
    }
}
