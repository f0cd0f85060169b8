//! What the log says about one pool and its streams. Applying an entry checks nothing.

use std::collections::{BTreeMap, BTreeSet};

use headwater_core::entry::{Entry, SubscriptionChange};
use headwater_core::ids::{BucketId, Offset, StreamId, StreamName, SubscriptionName, WallTime};
use headwater_core::state::Stream;
use headwater_core::values::{LeaseName, StreamLease, Subscription, Tail};
use headwater_engine::Engine;

/// The bucket of the pool. It moves in the first split, and sometimes in the second.
pub(crate) const BUCKET: &str = "beta";

/// The beginning of the names that match the pattern of the pool.
pub(super) const PREFIX: &str = "inbox-";

const STREAMS: [&str; 6] = ["inbox-0", "inbox-1", "inbox-2", "inbox-3", "extra", "session"];

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Stored {
    /// The streams that exist.
    pub(super) tails: BTreeMap<StreamName, Tail>,
    pub(super) pool: Option<Pool>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pool {
    pub(super) ttl_ms: u64,
    pub(super) is_paused: bool,
    /// The generation of the newest lease.
    pub(super) generation: u64,
    explicit: BTreeSet<StreamName>,
    cursors: BTreeMap<StreamId, Offset>,
    alarms: BTreeMap<StreamId, WallTime>,
    leases: BTreeMap<u64, StreamLease>,
}

pub(super) fn bucket() -> BucketId {
    BucketId::parse(BUCKET).expect("a legal id")
}

pub(super) fn pool_name() -> SubscriptionName {
    SubscriptionName::new(bucket(), "pool").expect("a legal name")
}

pub(super) fn stream_names() -> [StreamName; STREAMS.len()] {
    STREAMS.map(|local| StreamName::in_bucket(&bucket(), local).expect("a legal name"))
}

impl Stored {
    /// What the engine has in memory.
    pub(super) fn of(engine: &Engine) -> Self {
        let tail_of = |name: StreamName| {
            let tail = engine
                .with_state(name.shard(), |state| state.find(&name).and_then(Stream::current_tail));
            Some((name, tail?))
        };
        let tails = stream_names().into_iter().filter_map(tail_of).collect();
        Self { tails, pool: engine.subscriptions.with(&pool_name(), Pool::of).ok() }
    }

    /// Applies an entry. Returns whether it is about the pool, or changes the tail of a stream.
    pub(super) fn apply(&mut self, entry: &Entry) -> bool {
        match entry {
            Entry::Created(new) if stream_names().contains(&new.name) => {
                let offset = Offset(new.start.offset.0 + new.bytes);
                let tail = Tail { name: new.name.clone(), stream: new.id, offset };
                self.tails.insert(new.name.clone(), tail);
                true
            }
            Entry::Appended(appended) => {
                let tail = self.tails.values_mut().find(|tail| tail.stream == appended.id);
                tail.map(|tail| tail.offset.0 += appended.bytes).is_some()
            }
            Entry::SoftDeleted { id } | Entry::Removed { id } => {
                self.tails.extract_if(.., |_, tail| tail.stream == *id).count() > 0
            }
            Entry::Subscription(name, change) if *name == pool_name() => {
                match (&**change, &mut self.pool) {
                    (SubscriptionChange::Created(definition), pool) => {
                        *pool = Some(Pool::of(&Subscription::new(definition.clone())));
                    }
                    (SubscriptionChange::Deleted, pool) => *pool = None,
                    (change, Some(pool)) => pool.apply(change),
                    (_, None) => {}
                }
                true
            }
            _ => false,
        }
    }

    pub(super) fn tail_of(&self, id: StreamId) -> Option<&Tail> {
        self.tails.values().find(|tail| tail.stream == id)
    }

    pub(super) fn cursor(&self, id: StreamId) -> Option<Offset> {
        self.pool.as_ref()?.cursors.get(&id).copied()
    }

    /// The cursors of the streams that exist.
    pub(super) fn cursors(&self) -> BTreeMap<StreamId, Offset> {
        self.tails.values().filter_map(|it| Some((it.stream, self.cursor(it.stream)?))).collect()
    }

    pub(super) fn alarm(&self, id: StreamId) -> Option<WallTime> {
        self.pool.as_ref()?.alarms.get(&id).copied()
    }

    /// The alarms of the streams that exist.
    pub(super) fn alarms(&self) -> BTreeMap<StreamId, WallTime> {
        self.tails.values().filter_map(|it| Some((it.stream, self.alarm(it.stream)?))).collect()
    }

    pub(super) fn is_linked(&self, name: &StreamName) -> bool {
        let links = |pool: &Pool| name.local().starts_with(PREFIX) || pool.explicit.contains(name);
        self.pool.as_ref().is_some_and(links)
    }

    pub(super) fn has_messages(&self, id: StreamId) -> bool {
        let cursor = self.cursor(id).unwrap_or_default();
        self.tail_of(id).is_some_and(|tail| self.is_linked(&tail.name) && tail.offset > cursor)
    }

    pub(super) fn is_pending(&self, id: StreamId, now: WallTime) -> bool {
        let is_due = self.tail_of(id).and(self.alarm(id)).is_some_and(|at| at <= now);
        is_due || self.has_messages(id)
    }

    /// Whether a stream is pending, and its name has no lease.
    pub(super) fn needs_lease(&self, id: StreamId, now: WallTime) -> bool {
        self.is_pending(id, now)
            && self.tail_of(id).is_some_and(|it| self.lease_on(&it.name).is_none())
    }

    pub(super) fn leases(&self) -> impl Iterator<Item = &StreamLease> {
        self.pool.iter().flat_map(|pool| pool.leases.values())
    }

    pub(super) fn lease_on(&self, name: &StreamName) -> Option<&StreamLease> {
        self.leases().find(|lease| lease.tail.name == *name)
    }

    /// The lease with this name, unless it has ended.
    pub(super) fn running(&self, name: &LeaseName) -> Option<&StreamLease> {
        self.leases().find(|lease| (lease.generation, lease.id) == (name.generation, name.id))
    }
}

impl Pool {
    fn of(stored: &Subscription) -> Self {
        Self {
            ttl_ms: stored.definition.config.lease_ttl_ms,
            is_paused: stored.progress.is_paused,
            generation: stored.progress.generation,
            explicit: stored.explicit.clone(),
            cursors: stored.cursors.clone(),
            alarms: stored.alarms.clone(),
            leases: stored.leases.all().map(|lease| (lease.generation, lease.clone())).collect(),
        }
    }

    fn apply(&mut self, change: &SubscriptionChange) {
        match change {
            SubscriptionChange::Updated(new) => self.ttl_ms = new.config.lease_ttl_ms,
            SubscriptionChange::Progressed(progress) => self.is_paused = progress.is_paused,
            SubscriptionChange::Linked(names) => self.explicit.extend(names.iter().cloned()),
            SubscriptionChange::Unlinked(name) => self.explicit.retain(|it| it != name),
            SubscriptionChange::CursorsSet(cursors) => self.cursors.extend(cursors.iter().copied()),
            SubscriptionChange::CursorRemoved(id) => {
                self.cursors.remove(id);
                self.alarms.remove(id);
            }
            SubscriptionChange::AlarmsSet(alarms) => {
                for (id, at) in alarms {
                    self.alarms.remove(id);
                    self.alarms.extend(at.map(|at| (*id, at)));
                    self.cursors.entry(*id).or_default();
                }
            }
            SubscriptionChange::LeasesBegun(leases) => {
                self.generation = leases.last().map_or(self.generation, |it| it.generation);
                self.leases.extend(leases.iter().map(|lease| (lease.generation, lease.clone())));
            }
            SubscriptionChange::LeasesEnded(ended) => {
                self.leases.retain(|generation, _| !ended.contains(generation));
            }
            SubscriptionChange::Created(_)
            | SubscriptionChange::Deleted
            | SubscriptionChange::Announced(_) => {}
        }
    }
}
