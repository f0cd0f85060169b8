//! Wakes on their way from a claim to its response.

use std::sync::Arc;

use futures_util::FutureExt as _;
use headwater_contract as contract;
use headwater_core::ids::SubscriptionName;
use headwater_core::subscription::Ack;
use headwater_core::wire::lease::PoolLeases;
use headwater_engine::{PoolWake, Wake};

use super::access::check_streams;
use super::permissions::SubscriberPermissions;
use crate::auth::Principal;
use crate::http::access::admission::principal;
use crate::http::response::signals::ConnectionSignals;
use crate::http::{Failure, Head};
use crate::node::OwnerHandle;
use crate::node::wake::{links_json, token};

/// Releases the wakes of pools that reach no worker, so that their streams need not wait for an
/// expiry.
pub(super) struct Unsent<'a> {
    pub(super) owner: &'a OwnerHandle,
    /// Those of one pool are next to each other.
    pub(super) wakes: Vec<PoolWake>,
}

impl Unsent<'_> {
    pub(super) fn by_pool(&self) -> impl Iterator<Item = (&SubscriptionName, &[PoolWake])> {
        let pools = self.wakes.chunk_by(|one, next| one.wake.name == next.wake.name);
        pools.filter_map(|wakes| Some((&wakes.first()?.wake.name, wakes)))
    }

    /// Checks that the request may read all streams. They may have been linked after its first
    /// check.
    pub(super) fn check_streams(&self, allowed: SubscriberPermissions<'_>) -> Result<(), Failure> {
        let links = self.wakes.iter().flat_map(|it| &it.wake.links);
        check_streams(allowed, links.map(|link| &link.name))
    }

    /// The wakes for the response. If the client has left, they are released instead.
    pub(super) fn send(mut self, head: &Head) -> Option<Vec<contract::PoolWake>> {
        if client_left(head).now_or_never().is_some() {
            return None;
        }
        let mut sent = Vec::with_capacity(self.wakes.len());
        for (pool, wakes) in self.by_pool() {
            let leases = PoolLeases::of(pool);
            sent.extend(wakes.iter().map(|PoolWake { wake, lease, attempt, alarm, closed }| {
                contract::PoolWake {
                    wake: lease_json(self.owner, head, wake),
                    attempt: *attempt,
                    lease: leases.encode(lease.generation, lease.id),
                    alarm_at_ms: alarm.map(|alarm| alarm.at.0),
                    alarm_due: alarm.is_some_and(|alarm| alarm.is_due),
                    closed: *closed,
                }
            }));
        }
        self.wakes.clear();
        Some(sent)
    }
}

impl Drop for Unsent<'_> {
    fn drop(&mut self) {
        for (pool, wakes) in self.by_pool() {
            let release = |it: &PoolWake| Ack::new(it.wake.fence.clone(), Vec::new(), true);
            let releases: Vec<_> = wakes.iter().map(release).collect();
            let released = self.owner.engine.subscriptions.release_leases(pool, &releases);
            let _leases_expire = released.is_err();
        }
    }
}

/// Resolves when the client has closed its connection. Over HTTP/2, the whole handler is dropped
/// instead.
pub(super) async fn client_left(head: &Head) {
    match head.extensions.get::<Arc<ConnectionSignals>>() {
        Some(signals) => signals.closed().await,
        None => std::future::pending().await,
    }
}

/// A wake with its token, which ends with the credential of the request.
pub(super) fn lease_json(owner: &OwnerHandle, head: &Head, wake: &Wake) -> contract::Lease {
    let parent = principal(head).map(Principal::reference);
    contract::Lease {
        wake_id: wake.fence.wake_id.clone(),
        generation: wake.fence.generation,
        token: token::issue(wake, parent.as_deref(), owner.engine.now().node),
        streams: links_json(&wake.links, owner.handle.salt()),
        lease_ttl_ms: wake.definition.config.lease_ttl_ms,
    }
}
