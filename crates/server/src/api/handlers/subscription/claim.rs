//! `POST {subscriptions}/{id}/claim` (`protocol.md` §25.5, §25.9). The claim of a pool waits for
//! streams like a long-poll.

use headwater_contract::PoolWakes;
use headwater_core::ids::SubscriptionName;
use headwater_core::subscription::PoolClaim;
use headwater_engine::{WaitingClaim, wait_for_disk};
use http::StatusCode;

use super::access::{check_streams, visible_subscription};
use super::permissions::SubscriberPermissions;
use super::unsent::{Unsent, lease_json};
use super::waiting::Waiting;
use super::{is_pool, or_refuse, read_body, settle_pending};
use crate::api::{App, Call};
use crate::http::{HandlerResult, Head, respond};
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
        let waiting = or_refuse(owner, waiting).await?;
        return claim_of_pool(owner, app, head, &name, waiting, &claim).await;
    }
    settle_pending(owner, &name).await;
    let claim = || owner.engine.subscriptions.claim(&name, &worker);
    let wake = wait_for_disk(claim).await?.wait().await??;
    // Links may have been added since the check above.
    check_streams(permissions, wake.links.iter().map(|link| &link.name))?;
    Ok(respond::json(StatusCode::OK, &lease_json(owner, head, &wake)))
}

async fn claim_of_pool(
    owner: &OwnerHandle,
    app: &App,
    head: &Head,
    name: &SubscriptionName,
    claimant: WaitingClaim,
    claim: &PoolClaim,
) -> HandlerResult {
    let _bucket_reader = owner.handle.bucket_reader(name.bucket().as_str()).await?;
    let mut waiting = Waiting::begin(owner, app, head);
    let attempt = || owner.engine.subscriptions.claim_streams(&claimant, claim);
    let claimed = waiting.repeat(attempt, || claimant.turn()).await?;
    drop(claimant);
    let mut unsent = Unsent { owner, wakes: Vec::new() };
    if let Some(claimed) = claimed {
        let (wakes, durable) = claimed.into_parts();
        let refusal = wakes.map(|wakes| unsent.wakes = wakes).err();
        durable.await?;
        refusal.map_or(Ok(()), Err)?;
    } else {
        owner.engine.log.confirm_lease().await?;
    }
    waiting.check_credential()?;
    unsent.check_streams(SubscriberPermissions::of(app, head))?;
    let wakes = unsent.send(head).unwrap_or_default();
    Ok(waiting.confirm(respond::json_in_order(StatusCode::OK, &PoolWakes { wakes })))
}
