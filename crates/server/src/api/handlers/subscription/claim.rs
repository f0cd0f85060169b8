//! `POST {subscriptions}/{id}/claim` (`protocol.md` §25.5, §25.9). The claim of a pool waits for
//! streams like a long-poll.

use headwater_contract::PoolWakes;
use headwater_core::ids::SubscriptionName;
use headwater_core::subscription::PoolClaim;
use headwater_engine::{DurableResult, PoolWake, WaitingClaim, wait_for_disk};
use http::StatusCode;
use tokio::time::Instant;

use super::access::{check_streams, visible_subscription};
use super::permissions::SubscriberPermissions;
use super::unsent::{Unsent, client_left, lease_json};
use super::{is_pool, or_refuse, read_body, settle_changes, settle_pending};
use crate::api::handlers::long_poll::Wait;
use crate::api::{App, Call};
use crate::auth::CredentialWatch;
use crate::common::metrics::{LiveKind, OpenGuard};
use crate::http::access::admission::principal;
use crate::http::{Failure, HandlerResult, Head, respond};
use crate::node::OwnerHandle;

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
    let (worker, pool_claim, lease_ttl) = read_body(owner, &mut call, &name, |body| {
        let worker = body.worker()?.to_owned();
        let pool_claim = is_pool.then(|| body.pool_claim()).transpose()?;
        Ok((worker, pool_claim, body.unapplied("lease_ttl_ms")))
    })
    .await?;
    // This claim cannot reach a pool that is created after the check of its permissions.
    let waiting = is_pool.then(|| owner.engine.subscriptions.begin_claim(&name));
    let status = visible_subscription(owner, permissions, &name).await?;
    let stored = status.definition.config.lease_ttl_ms;
    or_refuse(owner, lease_ttl.check(stored).map_err(Into::into)).await?;
    if let Some((waiting, claim)) = waiting.zip(pool_claim) {
        let request = PoolRequest { owner, app, head, name: &name, claim: &claim };
        return request.respond(or_refuse(owner, waiting).await?).await;
    }
    settle_pending(owner, &name).await;
    let claim = || owner.engine.subscriptions.claim(&name, &worker);
    let wake = wait_for_disk(claim).await?.wait().await??;
    // Links may have been added since the check above.
    check_streams(permissions, wake.links.iter().map(|link| &link.name))?;
    Ok(respond::json(StatusCode::OK, &lease_json(owner, head, &wake)))
}

struct PoolRequest<'a> {
    owner: &'a OwnerHandle,
    app: &'a App,
    head: &'a Head,
    name: &'a SubscriptionName,
    claim: &'a PoolClaim,
}

impl PoolRequest<'_> {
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
        unsent.check_streams(SubscriberPermissions::of(app, head))?;
        let wakes = unsent.send(head).unwrap_or_default();
        Ok(wait.confirm(respond::json_in_order(StatusCode::OK, &PoolWakes { wakes })))
    }

    /// `None` at the deadline, or when the server drains, the credential ends or the client leaves.
    async fn wait_for_streams(
        &self,
        waiting: WaitingClaim,
        deadline: Instant,
        credential: &mut Option<Box<CredentialWatch>>,
    ) -> Result<Option<DurableResult<Vec<PoolWake>>>, Failure> {
        let Self { owner, app, head, claim, .. } = *self;
        let (engine, mut draining) = (&owner.engine, app.shutdown.live_reads_end());
        settle_changes(owner).await;
        loop {
            let attempt = || engine.subscriptions.claim_streams(&waiting, claim);
            if let Some(claimed) = wait_for_disk(attempt).await? {
                return Ok(Some(claimed));
            }
            tokio::select! {
                biased;
                () = CredentialWatch::over_if_any(credential) => break,
                () = client_left(head) => break,
                _ = draining.wait_for(|drains| *drains || engine.log.has_lost_lease()) => break,
                () = tokio::time::sleep_until(deadline) => break,
                () = waiting.turn() => {}
            }
        }
        drop(waiting);
        engine.log.confirm_lease().await?;
        Ok(None)
    }
}
