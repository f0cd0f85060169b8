//! How an engine uses an object store.

use std::sync::Arc;

use headwater_core::state::Now;
use headwater_replication::{Client, Health, Owner, Replicator, StorePurge};
use headwater_storage::{Error, Mirror};

/// How an engine uses an object store.
#[derive(Clone)]
pub enum Remote {
    /// Data is durable in the store.
    Owner(Arc<Owner>),
    /// Data is durable on the disk, and the store has a replica.
    Replicator(Arc<Replicator>),
}

impl Remote {
    pub(super) fn mirror(&self) -> Arc<dyn Mirror> {
        match self {
            Self::Owner(owner) => Arc::clone(owner) as _,
            Self::Replicator(replicator) => Arc::clone(replicator) as _,
        }
    }

    /// See [`Owner::upload`].
    pub fn upload(&self, now: Now) -> Result<bool, Error> {
        match self {
            Self::Owner(owner) => owner.upload(now),
            Self::Replicator(replicator) => replicator.upload(now),
        }
    }

    /// See [`Owner::collect_garbage`].
    pub fn collect_garbage(&self, now: Now) -> Result<bool, Error> {
        match self {
            Self::Owner(owner) => owner.collect_garbage(now),
            Self::Replicator(replicator) => replicator.collect_garbage(now),
        }
    }

    pub(super) fn begin_purge(&self) -> StorePurge {
        match self {
            Self::Owner(owner) => owner.begin_purge(),
            Self::Replicator(replicator) => replicator.begin_purge(),
        }
    }

    pub(super) fn has_erased(&self, purge: &mut StorePurge) -> bool {
        match self {
            Self::Owner(owner) => owner.has_erased(purge),
            Self::Replicator(replicator) => replicator.has_erased(purge),
        }
    }

    /// The number of segments, each of which takes memory.
    pub fn segment_count(&self) -> usize {
        match self {
            Self::Owner(owner) => owner.segment_count(),
            Self::Replicator(replicator) => replicator.segment_count(),
        }
    }

    /// What the audits of the store have found.
    pub fn health(&self) -> Health {
        match self {
            Self::Owner(owner) => owner.health(),
            Self::Replicator(replicator) => replicator.health(),
        }
    }

    /// The client of the store.
    pub fn client(&self) -> &Client {
        match self {
            Self::Owner(owner) => owner.client(),
            Self::Replicator(replicator) => replicator.client(),
        }
    }
}
