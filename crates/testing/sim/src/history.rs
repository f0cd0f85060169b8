//! Submitted changes, and which of them are known to be durable. The log keeps their order. So
//! after a crash, the state must have all durable changes and a prefix of the others: none skipped,
//! partial or reordered.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use headwater_core::ids::{BucketId, Lsn, StreamId, StreamName, SubscriptionName};
use headwater_core::state::Now;

use crate::model::{Age, Change, Life, Model, Stream};

/// A submitted change that is not known to be durable.
#[derive(Debug, Clone)]
struct Op {
    change: Change,
    lsn: Lsn,
}

/// A resource on which a result can depend.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Stream(StreamName),
    Bucket(BucketId),
    Subscription(SubscriptionName),
}

/// The expected state of one server.
#[derive(Debug, Default, Clone)]
pub(crate) struct History {
    /// The state with all submitted changes.
    pub(crate) live: Model,
    /// The state with the durable changes only.
    pub(crate) base: Model,
    ops: VecDeque<Op>,
    touched: BTreeMap<Key, Lsn>,
    /// Node time of the newest renewal by a read.
    pub(crate) reads: BTreeMap<StreamId, u64>,
    /// Node time of the newest read with a response. A crash must not shorten its renewal.
    pub(crate) answered: BTreeMap<StreamId, u64>,
    /// Node time at which the engine showed that a possibly expired stream is alive.
    pub(crate) shown: BTreeMap<StreamId, u64>,
    /// Streams with live readers, whose TTL does not advance.
    pub(crate) watched: BTreeSet<StreamId>,
    /// Streams with a durable change that must wake live readers.
    pub(crate) changed: BTreeSet<StreamId>,
}

impl History {
    /// Records a submitted change with its log position `lsn`.
    pub(crate) fn push(&mut self, change: Change, lsn: Lsn) {
        for key in Self::keys(&change) {
            self.touched.insert(key, lsn);
        }
        self.live.apply(&change);
        self.ops.push_back(Op { change, lsn });
    }

    /// Records that the log is durable up to `lsn`.
    pub(crate) fn settle(&mut self, lsn: Lsn) {
        while self.ops.front().is_some_and(|op| op.lsn <= lsn) {
            let op = self.ops.pop_front().expect("there is one");
            let woken = op.change.wakes().into_iter().filter_map(|it| self.base.streams.get(it));
            self.changed.extend(woken.map(|stream| stream.id));
            self.base.apply(&op.change);
        }
    }

    /// Number of changes that are not known to be durable.
    pub(crate) fn unsettled(&self) -> usize {
        self.ops.len()
    }

    /// Position of the newest change of `keys`.
    pub(crate) fn touched(&self, keys: &[Key]) -> Lsn {
        keys.iter().filter_map(|key| self.touched.get(key)).max().copied().unwrap_or(Lsn::ZERO)
    }

    /// Records that a read renewed a stream's TTL. Recovery may have extended it further.
    pub(crate) fn note_read(&mut self, id: StreamId, at: u64) {
        let newest = self.reads.entry(id).or_insert(0);
        *newest = at.max(*newest);
    }

    /// Whether a stream has expired.
    pub(crate) fn age(&self, stream: &Stream, now: Now) -> Age {
        let read = self.reads.get(&stream.id).copied().unwrap_or(0);
        match stream.life {
            Life::Window(_) if self.watched.contains(&stream.id) => Age::Alive,
            _ => match stream.age(read, now) {
                Age::Either if self.shown.get(&stream.id) == Some(&now.node.0) => Age::Alive,
                age => age,
            },
        }
    }

    /// The state after a restart whose log ends at `end`, with the numbers of kept and lost changes
    /// in flight. It has all durable changes, wherever the log ends.
    pub(crate) fn recovered(&self, end: Lsn) -> (Model, usize, usize) {
        let mut model = self.base.clone();
        let kept = self.ops.iter().take_while(|op| op.lsn <= end).count();
        self.ops.iter().take(kept).for_each(|op| model.apply(&op.change));
        (model, kept, self.ops.len() - kept)
    }

    /// Continues with the state found after a restart. `reads` has the TTLs that recovery extended.
    pub(crate) fn restart(&mut self, mut model: Model) {
        for subscription in model.subscriptions.values_mut() {
            subscription.wakes.is_starting = true;
            subscription.wakes.expiries += 1;
        }
        model.accounts.values_mut().for_each(|it| it.unlogged_read_bytes = 0);
        self.base.clone_from(&model);
        self.live = model;
        self.ops.clear();
        self.touched.clear();
        self.shown.clear();
        self.watched.clear();
        self.changed.clear();
    }

    fn keys(change: &Change) -> Vec<Key> {
        let stream = |name: &StreamName| Key::Stream(name.clone());
        match change {
            Change::Subscription(name, _) => vec![Key::Subscription(name.clone())],
            Change::ReadsLogged(..) => Vec::new(),
            Change::BucketCreated(bucket, _)
            | Change::LimitsSet(bucket, _)
            | Change::DefaultRuleSet(bucket, _)
            | Change::BucketDeleted(bucket) => {
                vec![Key::Bucket(bucket.clone())]
            }
            // The number of forks is not visible in the source.
            Change::Created(name, _)
            | Change::Ended(name)
            | Change::Expired(name)
            | Change::Removed(name) => vec![stream(name), Key::Bucket(name.bucket())],
            Change::Appended { name, .. }
            | Change::RuleSet(name, _)
            | Change::Trimmed(name, _)
            | Change::Published { name, .. }
            | Change::Retained { name, .. }
            | Change::AttributesSet { name, .. } => vec![stream(name)],
            Change::Redacted(streams) => streams.iter().map(|it| stream(&it.name)).collect(),
        }
    }
}
