//! `POST {subscriptions}/{id}/claim` (`protocol.md` §25.5, §25.9). The claim of a pool waits for
//! streams like a long-poll.

use std::sync::Arc;

use futures_util::FutureExt as _;
use headwater_contract::{self as contract, PoolWakes};
use headwater_core::ids::SubscriptionName;
use headwater_core::subscription::Ack;
use headwater_core::wire::lease;
use headwater_engine::{DurableResult, PoolWake, WaitingClaim, Wake, wait_for_disk};
use http::StatusCode;
use tokio::time::Instant;

use super::access::{check_streams, visible_subscription};
use super::permissions::SubscriberPermissions;
use super::{is_pool, or_refuse, read_body, settle_pending};
use crate::api::handlers::long_poll::Wait;
use crate::api::{App, Call};
use crate::auth::{CredentialWatch, Principal};
use crate::common::metrics::{LiveKind, OpenGuard};
use crate::http::access::admission::principal;
use crate::http::response::signals::ConnectionSignals;
use crate::http::{Failure, HandlerResult, Head, respond};
use crate::node::OwnerHandle;
use crate::node::wake::{links_json, token};

/// The route counts as a live read, so the request has no permit yet.
pub(crate) async fn claim(
    owner: &OwnerHandle,
    mut call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    let Call { app, head, .. } = call;
    let (permissions, is_pool) = (SubscriberPermissions::of(app, head), is_pool(owner, &name));
    let tenant = || app.access.tenant(name.bucket().as_str());
    let _request = app.access.request_permit(head, tenant, is_pool)?;
    let _reader = is_pool.then(|| app.access.live_permit(head)).transpose()?;
    let (worker, limit, lease_ttl) = read_body(owner, &mut call, &name, |body| {
        let worker = body.worker()?.to_owned();
        let limit = is_pool.then(|| body.claim_limit()).transpose()?;
        Ok((worker, limit, body.unapplied("lease_ttl_ms")))
    })
    .await?;
    // This claim cannot reach a pool that is created after the check of its permissions.
    let waiting = is_pool.then(|| owner.engine.subscriptions.begin_claim(&name));
    let status = visible_subscription(owner, permissions, &name).await?;
    let stored = status.definition.config.lease_ttl_ms;
    or_refuse(owner, lease_ttl.check(stored).map_err(Into::into)).await?;
    if let Some((waiting, limit)) = waiting.zip(limit) {
        let claim = PoolClaim { owner, app, head, name: &name, worker: &worker, limit };
        return claim.respond(or_refuse(owner, waiting).await?).await;
    }
    settle_pending(owner, &name).await;
    let claim = || owner.engine.subscriptions.claim(&name, &worker);
    let wake = wait_for_disk(claim).await?.wait().await??;
    // Links may have been added since the check above.
    check_streams(permissions, wake.links.iter().map(|link| &link.name))?;
    Ok(respond::json(StatusCode::OK, &wake_json(owner, head, &wake)))
}

fn wake_json(owner: &OwnerHandle, head: &Head, wake: &Wake) -> contract::Lease {
    let parent = principal(head).map(Principal::reference);
    contract::Lease {
        wake_id: wake.fence.wake_id.clone(),
        generation: wake.fence.generation,
        token: token::issue(wake, parent.as_deref(), owner.engine.now().node),
        streams: links_json(&wake.links, owner.handle.salt()),
        lease_ttl_ms: wake.definition.config.lease_ttl_ms,
    }
}

struct PoolClaim<'a> {
    owner: &'a OwnerHandle,
    app: &'a App,
    head: &'a Head,
    name: &'a SubscriptionName,
    worker: &'a str,
    limit: usize,
}

impl PoolClaim<'_> {
    async fn respond(&self, waiting: WaitingClaim) -> HandlerResult {
        let Self { owner, app, head, name, .. } = *self;
        let wait = Wait::begin(&app.config, head);
        let _bucket_reader = owner.handle.bucket_reader(name.bucket().as_str()).await?;
        let _counted = OpenGuard::reader(app.telemetry.worker(), LiveKind::LongPoll, None);
        let mut credential = app.access.credential_watch(head);
        let mut unsent = Unsent { owner, pool: name, wakes: Vec::new() };
        if let Some(claimed) =
            self.wait_for_streams(waiting, wait.deadline, &mut credential).await?
        {
            let (wakes, durable) = claimed.into_parts();
            let refusal = wakes.map(|wakes| unsent.wakes = wakes).err();
            durable.await?;
            refusal.map_or(Ok(()), Err)?;
        }
        if credential.is_some_and(|credential| credential.is_over()) {
            return Err(app.access.deny_ended(principal(head)));
        }
        // Links may have been added during the wait.
        let links = unsent.wakes.iter().flat_map(|it| &it.wake.links);
        check_streams(SubscriberPermissions::of(app, head), links.map(|link| &link.name))?;
        let has_left = self.client_left().now_or_never().is_some();
        let sent = if has_left { Vec::new() } else { std::mem::take(&mut unsent.wakes) };
        let wakes = sent.iter().map(|PoolWake { wake, lease, attempt }| contract::PoolWake {
            wake: wake_json(owner, head, wake),
            attempt: *attempt,
            lease: lease::encode(lease),
        });
        Ok(wait.confirm(respond::json(StatusCode::OK, &PoolWakes { wakes: wakes.collect() })))
    }

    /// `None` at the deadline, or when the server drains, the credential ends or the client leaves.
    async fn wait_for_streams(
        &self,
        waiting: WaitingClaim,
        deadline: Instant,
        credential: &mut Option<Box<CredentialWatch>>,
    ) -> Result<Option<DurableResult<Vec<PoolWake>>>, Failure> {
        let Self { owner, app, worker, limit, .. } = *self;
        let (engine, mut draining) = (&owner.engine, app.shutdown.live_reads_end());
        let mut step = engine.settle_changes();
        while step() {
            tokio::task::yield_now().await;
        }
        loop {
            let claim = || engine.subscriptions.claim_streams(&waiting, worker, limit);
            if let Some(claimed) = wait_for_disk(claim).await? {
                return Ok(Some(claimed));
            }
            tokio::select! {
                biased;
                () = CredentialWatch::over_if_any(credential) => break,
                () = self.client_left() => break,
                _ = draining.wait_for(|drains| *drains || engine.log.has_lost_lease()) => break,
                () = tokio::time::sleep_until(deadline) => break,
                () = waiting.turn() => {}
            }
        }
        drop(waiting);
        engine.log.confirm_lease().await?;
        Ok(None)
    }

    /// Over HTTP/2, the whole handler is dropped instead.
    async fn client_left(&self) {
        match self.head.extensions.get::<Arc<ConnectionSignals>>() {
            Some(signals) => signals.closed().await,
            None => std::future::pending().await,
        }
    }
}

/// Releases the wakes that reach no worker, so that their streams need not wait for an expiry.
struct Unsent<'a> {
    owner: &'a OwnerHandle,
    pool: &'a SubscriptionName,
    wakes: Vec<PoolWake>,
}

impl Drop for Unsent<'_> {
    fn drop(&mut self) {
        let release = |it: PoolWake| Ack::new(it.wake.fence, Vec::new(), true);
        let releases: Vec<_> = self.wakes.drain(..).map(release).collect();
        if !releases.is_empty() {
            let released = self.owner.engine.subscriptions.release_leases(self.pool, &releases);
            let _leases_expire = released.is_err();
        }
    }
}
