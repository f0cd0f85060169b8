//! The read lease: the time in which no other node can be serving.
//!
//! An owner that is cut off would answer reads from an old state. So it answers only for [`TERM`]
//! after the *beginning* of a request that showed it to be the owner, and a successor waits longer
//! than that after its claim. Acknowledged writes do not depend on the lease or on any clock.
//!
//! Renewals overlap, so the lease has no gap while a request takes up to 1.5 s. With a slower store
//! it *lapses* until the next renewal, and responses wait. After [`LAPSE_MAX`] it counts as lost.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::clock::{Clock, millis};

/// How long a renewal lasts. All nodes must agree on it, so it is no setting.
const TERM: Duration = Duration::from_secs(2);

/// A renewal begins this long after the last one, or after the last commit that has renewed the
/// lease.
const RENEW_AFTER: Duration = Duration::from_millis(500);

/// After this long without a lease, the owner is not ready any more and ends its live reads.
const LAPSE_MAX: Duration = Duration::from_secs(2);

/// The permission of an owner to answer requests.
pub struct Lease {
    clock: Arc<dyn Clock>,
    /// The time at which the leases of all earlier owners have ended.
    from: Duration,
    /// 0 before the first renewal.
    until_ms: AtomicU64,
    next_renewal_ms: AtomicU64,
    has_ended: AtomicBool,
}

impl Lease {
    /// How many threads call [`crate::Owner::renew_lease`]: one for each renewal within a term.
    pub const RENEWAL_THREADS: usize = 4;

    /// How long a successor waits. Its clock may be a tenth faster than that of the old owner.
    pub const SUCCESSOR_WAIT: Duration = Duration::from_millis(2_200);

    /// The lease after a claim that has just succeeded. `must_wait` says whether the previous owner
    /// may still be serving.
    pub(crate) fn new(clock: Arc<dyn Clock>, must_wait: bool) -> Self {
        let from = clock.now() + if must_wait { Self::SUCCESSOR_WAIT } else { Duration::ZERO };
        let (until_ms, next_renewal_ms, has_ended) = Default::default();
        Self { clock, from, until_ms, next_renewal_ms, has_ended }
    }

    /// The time on the clock of the lease.
    pub fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Whether a request may be answered that had arrived by `time`.
    pub fn covers(&self, time: Duration) -> bool {
        time < self.until() && self.has_begun() && !self.has_ended()
    }

    /// Whether a request that arrives now may be answered.
    pub fn is_valid(&self) -> bool {
        self.covers(self.now())
    }

    /// For how long the lease has not been valid: zero while it is. `None` if it counts as lost,
    /// though a later renewal may still succeed.
    pub fn lapse(&self) -> Option<Duration> {
        let until = self.until();
        let lapse = self.now().saturating_sub(until);
        let was_valid = !until.is_zero() && self.has_begun();
        (was_valid && lapse < LAPSE_MAX && !self.has_ended()).then_some(lapse)
    }

    /// The time until the next renewal is due.
    pub fn time_to_renewal(&self) -> Duration {
        let due = Duration::from_millis(self.next_renewal_ms.load(Ordering::Acquire));
        due.saturating_sub(self.now())
    }

    /// Whether the leases of all earlier owners have ended.
    pub fn has_begun(&self) -> bool {
        self.now() >= self.from
    }

    /// Whether the owner was fenced or has stopped. This is final.
    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::SeqCst)
    }

    pub(crate) fn begins_at(&self) -> Duration {
        self.from
    }

    /// Records that no later claim existed at `time`.
    pub(crate) fn renew(&self, time: Duration) {
        self.until_ms.fetch_max(millis(time + TERM), Ordering::AcqRel);
        self.next_renewal_ms.fetch_max(millis(time + RENEW_AFTER), Ordering::AcqRel);
    }

    /// Whether a renewal is due. Of several threads that ask, only one gets true, except before the
    /// first renewal: a failover must not end without one.
    pub(crate) fn begin_renewal(&self) -> bool {
        let now = self.now();
        let next = |due| (millis(now) >= due).then(|| millis(now + RENEW_AFTER));
        let begun = self.next_renewal_ms.fetch_update(Ordering::AcqRel, Ordering::Acquire, next);
        begun.is_ok() || self.until().is_zero()
    }

    pub(crate) fn end(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
    }

    fn until(&self) -> Duration {
        Duration::from_millis(self.until_ms.load(Ordering::Acquire))
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Lease({:?})", self.from..self.until())
    }
}
