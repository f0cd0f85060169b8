//! An engine with an object store. If data is durable there, a result is sent only under the
//! owner's lease, and no request waits longer than the store's timeout.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use headwater_core::ids::Lsn;
use headwater_core::state::Now;
use headwater_remote::{Client, Health, Owner, Replicator, StorePurge};
use headwater_storage::{Error, Mirror};
use tokio::time::Sleep;

use super::watermark::CommitWaiter;
use super::{Durable, Effect, Engine, EngineError};

/// How often a waiting request checks the lease and its timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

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

/// What the requests of an owner share.
pub(super) struct Ownership {
    owner: Arc<Owner>,
    /// The newest group that a request has waited for in vain.
    timed_out: AtomicU64,
}

impl Ownership {
    pub(super) fn new(owner: &Arc<Owner>) -> Arc<Self> {
        Arc::new(Self { owner: Arc::clone(owner), timed_out: AtomicU64::new(0) })
    }

    /// Refuses writes while one that has timed out is still queued. Its request has returned its
    /// share of the memory budget, so nothing else would limit the queue.
    pub(super) fn check_queue(&self, durable: Lsn) -> Result<(), Error> {
        if durable.0 < self.timed_out.load(Ordering::Acquire) {
            return Err(Error::unavailable("", "earlier writes are waiting for the object store"));
        }
        Ok(())
    }

    /// Waits for `commit` of group `lsn`, and for a lease that covers the present.
    pub(super) fn wait(self: &Arc<Self>, commit: CommitWaiter, lsn: Lsn) -> Durable {
        let (ownership, since) = (Arc::clone(self), self.owner.lease().now());
        let waiter = LeaseWaiter { ownership, commit, lsn, since, timer: None };
        if matches!(waiter.check(), Ok(true)) {
            return Durable::Now;
        }
        Durable::Leased(Box::new(waiter))
    }
}

/// Waits for a log position and for the lease.
pub struct LeaseWaiter {
    ownership: Arc<Ownership>,
    commit: CommitWaiter,
    lsn: Lsn,
    /// A time after the arrival of the request.
    since: Duration,
    timer: Option<Pin<Box<Sleep>>>,
}

impl LeaseWaiter {
    /// Whether the result may be sent.
    pub(super) fn check(&self) -> Result<bool, EngineError> {
        let Ownership { owner, timed_out } = &*self.ownership;
        let lease = owner.lease();
        if self.commit.check()? && lease.covers(self.since) {
            return Ok(true);
        }
        if lease.has_ended() {
            return Err(EngineError::stopped());
        }
        if lease.now() < self.since + owner.client().settings().timeout {
            return Ok(false);
        }
        timed_out.fetch_max(self.lsn.0, Ordering::AcqRel);
        let cause = Error::unavailable("", "the object store has not answered in time");
        Err(EngineError { effect: Effect::Unknown, cause: Some(cause) })
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), EngineError>> {
        loop {
            let _woken_by_the_commit = Pin::new(&mut self.commit).poll(cx).is_pending();
            if self.check()? {
                return Poll::Ready(Ok(()));
            }
            if tokio::runtime::Handle::try_current().is_err() {
                // The simulator has no timers, and polls again by itself.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let timer =
                self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep(CHECK_INTERVAL)));
            ready!(timer.as_mut().poll(cx));
            self.timer = None;
        }
    }
}

impl fmt::Debug for LeaseWaiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LeaseWaiter({:?}, {:?})", self.lsn, self.since)
    }
}

impl Engine {
    /// How the engine uses an object store, if it does.
    pub fn remote(&self) -> Option<&Remote> {
        self.remote.as_ref()
    }

    /// Whether another node may be serving by now. Live reads then end, so that their clients find
    /// that node.
    pub fn lacks_lease(&self) -> bool {
        self.ownership.as_ref().is_some_and(|ownership| !ownership.owner.lease().is_valid())
    }

    /// Like [`Self::lacks_lease`], as an error.
    pub fn check_lease(&self) -> Result<(), EngineError> {
        if self.lacks_lease() {
            return Err(Error::unavailable("", "the object store has not renewed the lease").into());
        }
        Ok(())
    }

    /// Whether requests can be served without waiting for an object store that does not answer.
    pub fn reaches_store(&self) -> bool {
        let has_room = |it: &Arc<Ownership>| it.check_queue(self.store.durable()).is_ok();
        !self.lacks_lease() && self.ownership.as_ref().is_none_or(has_room)
    }

    /// Waits for the lease before a request is looked at.
    pub async fn wait_for_lease(&self) -> Result<(), EngineError> {
        let waited = self.durable(Lsn::ZERO).await;
        waited.map_err(|error| EngineError { effect: Effect::NotApplied, ..error })
    }
}
