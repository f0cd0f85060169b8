//! The waits of an object store's owner for its read lease. A result is sent only under that lease,
//! and no request waits longer than the store's timeout.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use headwater_core::ids::Lsn;
use headwater_replication::Owner;
use headwater_storage::Error;
use tokio::time::Sleep;

use super::watermark::CommitWaiter;
use super::{Effect, EngineError};

/// How often a waiting request checks the lease and its timeout.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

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
    pub(super) fn wait(self: &Arc<Self>, commit: CommitWaiter, lsn: Lsn) -> LeaseWaiter {
        let (ownership, since) = (Arc::clone(self), self.owner.lease().now());
        LeaseWaiter { ownership, commit, lsn, since, timer: None }
    }

    pub(super) fn has_lease(&self) -> bool {
        self.owner.lease().is_valid()
    }

    pub(super) fn lapse(&self) -> Option<Duration> {
        self.owner.lease().lapse()
    }

    /// Waits for a lease that covers the present. Fails when the lease counts as lost.
    pub(super) async fn wait_for_renewal(&self) -> Result<(), Error> {
        let lease = self.owner.lease();
        let since = lease.now();
        while !lease.covers(since) {
            if lease.lapse().is_none() {
                return Err(Error::unavailable("", "the object store has not renewed the lease"));
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        Ok(())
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
