//! The reference model, as simple as possible: forks are copies, all messages are kept in a list,
//! and nothing is compacted. [`Model::expect`] computes the expected results of the engine.

mod expect;
mod quota;
mod redaction;
mod request;
mod rule;
mod subscription;
mod wake;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use headwater_core::content::ContentType;
use headwater_core::ids::{BlobId, BucketId, StreamId, StreamName, SubscriptionName};
use headwater_core::lifetime::Lifetime;
use headwater_core::limits::BucketLimits;
use headwater_core::retention_rule::RetentionRule;
use headwater_core::state::{Digest, Now, ProducerStamp};
use headwater_core::values::Properties;
use headwater_engine::Quotas;

pub(crate) use expect::{Action, Answer, Expect};
pub(crate) use quota::Account;
pub(crate) use redaction::{SECRET_SIGN, Secret, secrets_in};
pub(crate) use request::Request;
pub(crate) use rule::{Kept, Times};
pub(crate) use subscription::Subscription;
pub(crate) use wake::{Event, Wake};

/// The state of one server.
#[derive(Debug, Clone, Default)]
pub(crate) struct Model {
    pub(crate) streams: BTreeMap<StreamName, Stream>,
    /// Without the base protocol's namespace, which always exists.
    pub(crate) buckets: Vec<BucketId>,
    pub(crate) default_rules: BTreeMap<BucketId, RetentionRule>,
    pub(crate) subscriptions: BTreeMap<SubscriptionName, Subscription>,
    pub(crate) accounts: BTreeMap<BucketId, Account>,
    pub(crate) quotas: Quotas,
    pub(crate) snapshot_grace_ms: u64,
    /// The default limits of each bucket.
    pub(crate) subscriptions_max: usize,
    pub(crate) links_max: Option<usize>,
    /// The messages that redactions have changed, as they were before.
    pub(crate) originals: Vec<Bytes>,
}

/// A stream. A later stream can reuse its name.
#[derive(Debug, Clone)]
#[expect(clippy::struct_excessive_bools, reason = "a model says each fact by itself")]
pub(crate) struct Stream {
    pub(crate) id: StreamId,
    pub(crate) content: ContentType,
    /// All messages from record 0 on, including inherited and discarded ones.
    pub(crate) messages: Vec<Bytes>,
    /// The first readable record.
    pub(crate) first: usize,
    /// Whether readers must start with the snapshot.
    pub(crate) is_trimmed: bool,
    pub(crate) closed: bool,
    pub(crate) closed_by: Option<ProducerStamp>,
    pub(crate) hidden: bool,
    /// Hidden because it expired, not because a client deleted it.
    pub(crate) expired: bool,
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) producers: BTreeMap<Arc<str>, Producer>,
    /// The last `Stream-Seq`.
    pub(crate) last_seq: Option<Bytes>,
    pub(crate) attributes: Option<Bytes>,
    pub(crate) asked: Option<Lifetime>,
    pub(crate) life: Life,
    /// Node time of the newest write.
    pub(crate) renewed: u64,
    pub(crate) origin: Option<Origin>,
    /// The number of whole messages that it has from its source.
    pub(crate) inherited: usize,
    pub(crate) properties: Properties,
    pub(crate) rule: RetentionRule,
    pub(crate) times: Times,
    /// The number of messages at its end that may be secondary wake events.
    pub(crate) secondary_events: usize,
    /// The number of redactions that have changed it.
    pub(crate) revision: u32,
    /// The ranges that they have overwritten, and those that it has inherited.
    pub(crate) redacted: Vec<Range<u64>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Life {
    Endless,
    /// A number of milliseconds since the last renewal.
    Window(u64),
    /// A time of the wall clock.
    Until(u64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Producer {
    pub(crate) epoch: u64,
    pub(crate) seq: u64,
    pub(crate) last: (u64, u64),
}

#[derive(Debug, Clone)]
pub(crate) struct Snapshot {
    pub(crate) offset: u64,
    pub(crate) record: usize,
    pub(crate) digest: Digest,
    pub(crate) blob: BlobId,
    pub(crate) body: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) source: StreamName,
    pub(crate) source_id: StreamId,
    pub(crate) anchor: u64,
    pub(crate) sub_offset: u64,
}

/// One atomic change.
#[derive(Debug, Clone)]
pub(crate) enum Change {
    BucketCreated(BucketId, RetentionRule),
    DefaultRuleSet(BucketId, RetentionRule),
    LimitsSet(BucketId, BucketLimits),
    /// The log has this many further bytes that were sent to readers.
    ReadsLogged(BucketId, u64),
    RuleSet(StreamName, RetentionRule),
    /// A rule discards the messages before this record.
    Trimmed(StreamName, usize),
    /// The new state of a subscription. `None` deletes it.
    Subscription(SubscriptionName, Option<Box<Subscription>>),
    BucketDeleted(BucketId),
    Created(StreamName, Box<Stream>),
    Appended {
        name: StreamName,
        appended: Box<Appended>,
        at: u64,
    },
    /// Deleted: hidden while forks need it.
    Ended(StreamName),
    /// Expired: hidden while forks need it.
    Expired(StreamName),
    /// A hidden stream without forks is removed.
    Removed(StreamName),
    Published {
        name: StreamName,
        snapshot: Snapshot,
        retain: bool,
        at: u64,
    },
    Retained {
        name: StreamName,
        first: usize,
        at: u64,
    },
    AttributesSet {
        name: StreamName,
        json: Option<Bytes>,
        at: u64,
    },
    Redacted(Vec<Overwritten>),
}

/// What a redaction does to one stream.
#[derive(Debug, Clone)]
pub(crate) struct Overwritten {
    pub(crate) name: StreamName,
    pub(crate) ranges: Vec<Range<u64>>,
    /// The empty snapshot that replaces the present one.
    pub(crate) snapshot: Option<Snapshot>,
}

/// Content of an append.
#[derive(Debug, Clone)]
pub(crate) struct Appended {
    pub(crate) messages: Vec<Bytes>,
    pub(crate) stamp: Option<ProducerStamp>,
    pub(crate) stream_seq: Option<Bytes>,
    pub(crate) close: bool,
    pub(crate) is_secondary_event: bool,
}

/// Whether a stream has expired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Age {
    Alive,
    /// Undecided, since recovery may have extended its TTL. The engine decides.
    Either,
    Over,
}

impl Change {
    /// The existing streams that clients see changed.
    fn streams(&self) -> Vec<&StreamName> {
        match self {
            Self::RuleSet(name, _) | Self::AttributesSet { name, .. } => vec![name],
            _ => self.wakes(),
        }
    }

    /// The streams whose live readers must be woken.
    pub(crate) fn wakes(&self) -> Vec<&StreamName> {
        match self {
            Self::Appended { name, .. }
            | Self::Ended(name)
            | Self::Expired(name)
            | Self::Trimmed(name, _)
            | Self::Published { name, .. }
            | Self::Retained { name, .. } => vec![name],
            Self::Redacted(streams) => streams.iter().map(|it| &it.name).collect(),
            Self::BucketCreated(..)
            | Self::DefaultRuleSet(..)
            | Self::LimitsSet(..)
            | Self::ReadsLogged(..)
            | Self::RuleSet(..)
            | Self::Subscription(..)
            | Self::BucketDeleted(_)
            | Self::Created(..)
            | Self::Removed(_)
            | Self::AttributesSet { .. } => Vec::new(),
        }
    }
}

impl Model {
    pub(crate) fn apply(&mut self, change: &Change) {
        self.update_account(change);
        match change {
            Change::LimitsSet(..) | Change::ReadsLogged(..) => {}
            Change::BucketCreated(bucket, rule) => {
                self.buckets.push(bucket.clone());
                self.default_rules.insert(bucket.clone(), *rule);
            }
            Change::DefaultRuleSet(bucket, rule) => {
                self.default_rules.insert(bucket.clone(), *rule);
            }
            Change::RuleSet(name, rule) => self.with(name, |stream| stream.set_rule(*rule)),
            Change::Trimmed(name, first) => self.with(name, |stream| stream.trim(*first)),
            Change::Subscription(name, Some(subscription)) => {
                self.subscriptions.insert(name.clone(), (**subscription).clone());
            }
            Change::Subscription(name, None) => drop(self.subscriptions.remove(name)),
            Change::BucketDeleted(bucket) => {
                self.buckets.retain(|kept| kept != bucket);
                // Expired streams in the bucket ended before.
                self.streams.retain(|name, _| name.bucket() != *bucket);
                self.subscriptions.retain(|name, _| name.bucket() != bucket);
            }
            Change::Created(name, stream) => {
                self.streams.insert(name.clone(), (**stream).clone());
            }
            Change::Ended(name) => self.end(name, false),
            Change::Expired(name) => self.end(name, true),
            Change::Removed(name) => {
                self.streams.remove(name);
            }
            Change::Appended { name, appended, at } => self.with(name, |stream| {
                stream.append(appended);
                stream.note_write(*at);
                stream.renew(*at);
            }),
            Change::Published { name, snapshot, retain, at } => self.with(name, |stream| {
                if *retain {
                    (stream.first, stream.is_trimmed) = (snapshot.record, true);
                }
                stream.snapshot = Some(snapshot.clone());
                stream.note_snapshot(*at);
                stream.renew(*at);
            }),
            Change::Retained { name, first, at } => self.with(name, |stream| {
                (stream.first, stream.is_trimmed) = (*first, true);
                stream.renew(*at);
            }),
            Change::AttributesSet { name, json, at } => self.with(name, |stream| {
                stream.attributes.clone_from(json);
                stream.renew(*at);
            }),
            Change::Redacted(streams) => streams.iter().for_each(|it| self.overwrite(it)),
        }
        self.update_subscriptions(&change.streams());
    }

    /// The stream with this name, unless it has ended.
    pub(crate) fn visible(&self, name: &StreamName) -> Option<&Stream> {
        self.streams.get(name).filter(|stream| !stream.hidden)
    }

    pub(crate) fn by_id(&self, id: StreamId) -> Option<(&StreamName, &Stream)> {
        self.streams.iter().find(|(_, stream)| stream.id == id)
    }

    fn end(&mut self, name: &StreamName, expired: bool) {
        let Some(id) = self.streams.get(name).map(|stream| stream.id) else { return };
        if self.has_forks(id) {
            self.with(name, |stream| stream.hide(expired));
        } else {
            self.streams.remove(name);
        }
    }

    fn with(&mut self, name: &StreamName, f: impl FnOnce(&mut Stream)) {
        if let Some(stream) = self.streams.get_mut(name) {
            f(stream);
        }
    }

    pub(crate) fn has_forks(&self, id: StreamId) -> bool {
        let mut origins = self.streams.values().filter_map(|stream| stream.origin.as_ref());
        origins.any(|origin| origin.source_id == id)
    }

    /// Whether a soft-deleted stream can be removed.
    pub(crate) fn removable(&self, stream: &Stream) -> bool {
        stream.hidden && !self.has_forks(stream.id)
    }

    pub(crate) fn has_bucket(&self, bucket: &BucketId) -> bool {
        bucket.is_base() || self.buckets.contains(bucket)
    }

    /// Number of streams that prevent the deletion of a bucket, and the streams in its listing.
    pub(crate) fn bucket(&self, bucket: &BucketId) -> (u64, Vec<StreamName>) {
        let here: Vec<_> =
            self.streams.iter().filter(|(name, _)| name.bucket() == *bucket).collect();
        let shown = here.iter().filter(|(_, stream)| !stream.hidden);
        (here.len() as u64, shown.map(|(name, _)| (*name).clone()).collect())
    }

    /// Number of sources in the fork chain of `name`.
    pub(crate) fn depth(&self, name: &StreamName) -> usize {
        let origin = |name: &StreamName| {
            let origin = self.streams.get(name)?.origin.as_ref()?;
            Some(origin.source.clone())
        };
        std::iter::successors(origin(name), origin).take(100).count()
    }
}

impl Stream {
    pub(crate) fn is_json(&self) -> bool {
        self.content.as_str() == "application/json"
    }

    pub(crate) fn next(&self) -> usize {
        self.messages.len()
    }

    pub(crate) fn tail(&self) -> u64 {
        self.start_of(self.next())
    }

    /// Start offset of message `record`.
    pub(crate) fn start_of(&self, record: usize) -> u64 {
        self.messages[..record].iter().map(|message| message.len() as u64).sum()
    }

    /// Record number of the message that starts at `offset`.
    pub(crate) fn record_at(&self, offset: u64) -> Option<usize> {
        let mut start = 0;
        for (record, message) in self.messages.iter().enumerate() {
            if start >= offset {
                return (start == offset).then_some(record);
            }
            start += message.len() as u64;
        }
        (start == offset).then_some(self.next())
    }

    pub(crate) fn retained(&self) -> u64 {
        self.start_of(self.first)
    }

    /// Begins a copy with discarded messages of equal length. Returns their number.
    fn start_at(&mut self, offset: u64, records: u64) -> u64 {
        let message: Bytes = (0..offset / records).map(|_| 0).collect();
        self.messages = (0..records).map(|_| message.clone()).collect();
        self.trim(self.next());
        records
    }

    fn append(&mut self, appended: &Appended) {
        let first = self.messages.len() as u64;
        self.messages.extend(appended.messages.iter().cloned());
        if appended.is_secondary_event {
            self.secondary_events += 1;
        } else if !appended.messages.is_empty() {
            self.secondary_events = 0;
        }
        if let Some(stamp) = &appended.stamp {
            let last = (first, self.messages.len() as u64);
            let known = Producer { epoch: stamp.epoch, seq: stamp.seq, last };
            self.producers.insert(Arc::clone(&stamp.id), known);
        }
        if appended.stream_seq.is_some() {
            self.last_seq.clone_from(&appended.stream_seq);
        }
        if appended.close {
            self.closed = true;
            self.closed_by.clone_from(&appended.stamp);
        }
    }

    fn renew(&mut self, at: u64) {
        self.renewed = self.renewed.max(at);
    }

    fn hide(&mut self, expired: bool) {
        (self.hidden, self.expired) = (true, expired);
        self.snapshot = None;
        self.attributes = None;
        self.producers.clear();
        self.rule = RetentionRule::default();
    }

    /// Whether it has expired. `read` is the node time of the last renewal by a read.
    pub(crate) fn age(&self, read: u64, now: Now) -> Age {
        let window = match self.life {
            Life::Until(at) if !self.hidden && now.wall.0 >= at => return Age::Over,
            Life::Endless | Life::Until(_) => return Age::Alive,
            Life::Window(_) if self.hidden => return Age::Alive,
            Life::Window(window) => window,
        };
        let renewed = self.renewed.max(read);
        let least = renewed.saturating_add(window);
        // A TTL is never shortened. Rounding to milliseconds can extend it by one.
        let most = least.saturating_add(1);
        match now.node.0 {
            now if now < least => Age::Alive,
            now if now < most => Age::Either,
            _ => Age::Over,
        }
    }
}
