//! Counts a connection for the bucket of its last authorized request, so that one bucket cannot
//! keep all connections, busy or idle.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use super::{Budget, Permit, Tenant};

/// The permit of one connection among those that have had an authorized request.
#[derive(Debug, Default)]
pub(crate) struct ConnectionShare {
    permit: Mutex<Option<Permit>>,
    /// Replaces the budget of the node while the connection is served beyond the limit.
    reserve: Mutex<Option<Arc<Budget>>>,
    /// The permit is charged to no bucket, so later requests cannot change it.
    is_settled: AtomicBool,
}

impl ConnectionShare {
    /// Gives a request the share of its connection, if it may have to [charge](Self::charge) it.
    #[inline]
    pub(crate) fn attach(self: &Arc<Self>, request: &mut http::Extensions) {
        if !self.is_settled.load(Ordering::Relaxed) {
            request.insert(Arc::clone(self));
        }
    }

    /// Returns false if `tenant` has its share of the connections without this one.
    pub(crate) fn charge(&self, budget: &Arc<Budget>, tenant: Tenant) -> bool {
        let mut permit = self.permit.lock();
        if permit.as_ref().is_none_or(|it| it.charged() != Some(tenant)) {
            *permit = None;
            *permit = self.reserve.lock().as_ref().unwrap_or(budget).take(tenant, 1);
            let is_uncharged = permit.as_ref().is_some_and(|it| it.charged().is_none());
            self.is_settled.store(is_uncharged, Ordering::Relaxed);
        }
        permit.is_some()
    }

    /// Lets the next requests count in `reserve`, or in the budget of the node again.
    pub(crate) fn set_reserve(&self, reserve: Option<Arc<Budget>>) {
        *self.reserve.lock() = reserve;
        self.release();
    }

    /// Called at the latest when the connection has ended. Its requests may outlive it.
    pub(crate) fn release(&self) {
        *self.permit.lock() = None;
        self.is_settled.store(false, Ordering::Relaxed);
    }
}
