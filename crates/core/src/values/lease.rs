//! The leases of a pool (`protocol.md` §25.9).

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::ids::{NodeTime, Offset, StreamId, StreamName, SubscriptionName};

/// The id of a wake.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display, Serialize, Deserialize)]
#[display("w_{_0:016x}")]
pub struct WakeId(pub u64);

/// The tail that a stream had at some time. Tails only grow, so a decision can use this without
/// locking the shard of the stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tail {
    /// The name of the stream.
    pub name: StreamName,
    /// The incarnation.
    pub stream: StreamId,
    /// The offset.
    pub offset: Offset,
}

/// The wake of one stream in a pool. It lasts until an entry ends it. Its deadline is not stored,
/// so that a heartbeat writes nothing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamLease {
    /// Its number among the wakes of the pool.
    pub generation: u64,
    /// Its random id. A restored or recreated pool repeats generations, but not ids.
    pub id: WakeId,
    /// The worker that has claimed it.
    pub holder: Arc<str>,
    /// The time of the claim.
    pub since: NodeTime,
    /// The time without a heartbeat after which it expires, as its worker was told.
    pub ttl_ms: u64,
    /// The stream at the claim. The lease belongs to the name, and outlasts that incarnation.
    pub tail: Tail,
    /// The cursor at the claim.
    pub acked: Option<Offset>,
}

/// The running leases of a pool, at most one for each name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Leases {
    by_generation: BTreeMap<u64, StreamLease>,
    generations: BTreeMap<StreamName, u64>,
}

/// The value of `Stream-Lease`. It names a lease, and grants nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseName {
    /// The pool.
    pub pool: SubscriptionName,
    /// See [`StreamLease::generation`].
    pub generation: u64,
    /// See [`StreamLease::id`].
    pub id: WakeId,
}

impl WakeId {
    /// Whether `text` equals `self.to_string()`. Each ack asks this, so it allocates nothing.
    pub fn is_written_as(self, text: &str) -> bool {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        let digits =
            text.strip_prefix("w_").filter(|it| it.len() == 16 && it.bytes().all(is_digit));
        digits.is_some_and(|digits| u64::from_str_radix(digits, 16) == Ok(self.0))
    }
}

impl Leases {
    /// The lease with this generation.
    pub fn get(&self, generation: u64) -> Option<&StreamLease> {
        self.by_generation.get(&generation)
    }

    /// The lease of this name.
    pub fn of(&self, name: &StreamName) -> Option<&StreamLease> {
        self.get(*self.generations.get(name)?)
    }

    /// All leases, the oldest first.
    pub fn all(&self) -> impl ExactSizeIterator<Item = &StreamLease> {
        self.by_generation.values()
    }

    /// The leased names after the key `after`, in order.
    pub fn names_after(&self, after: &str) -> impl Iterator<Item = &StreamName> {
        let later = self.generations.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        later.map(|(name, _)| name)
    }

    /// The number of leases.
    pub fn count(&self) -> usize {
        self.by_generation.len()
    }

    /// Ignores a lease whose name or generation is taken.
    pub(crate) fn insert(&mut self, lease: StreamLease) {
        if self.get(lease.generation).or(self.of(&lease.tail.name)).is_none() {
            self.generations.insert(lease.tail.name.clone(), lease.generation);
            self.by_generation.insert(lease.generation, lease);
        }
    }

    pub(crate) fn remove(&mut self, generation: u64) {
        if let Some(lease) = self.by_generation.remove(&generation) {
            self.generations.remove(&lease.tail.name);
        }
    }
}
