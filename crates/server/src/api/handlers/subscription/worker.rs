//! Callbacks, acks and releases (`protocol.md` §25.6). They need only the token of their wake.

use headwater_contract::AckResult;
use headwater_core::ids::SubscriptionName;
use headwater_core::invalid::{Invalid, code};
use headwater_core::subscription::Ack;
use headwater_engine::wait_for_disk;
use http::StatusCode;

use super::positions::{locate, refuse_acks_in_release};
use super::token_check::{check_fence, verify_token};
use super::{is_pool, pool, read_body, settle_pending};
use crate::api::Call;
use crate::common::limits::RateLimited;
use crate::http::{HandlerResult, respond};
use crate::node::OwnerHandle;

/// `POST {subscriptions}/{id}/callback`.
pub(crate) async fn callback(
    owner: &OwnerHandle,
    call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    let generation = verify_token(owner, &call.app.access, call.head, &name, true).await?;
    if is_pool(owner, &name) {
        return Err(Invalid::new(code::INVALID_REQUEST, "a pool has no callback: use ack").into());
    }
    acknowledge(owner, call, &name, generation).await
}

/// `POST {subscriptions}/{id}/ack`. The admission leaves its rate limit to this handler.
pub(crate) async fn ack(
    owner: &OwnerHandle,
    call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    let above_rate = call.head.extensions.get::<RateLimited>().copied();
    if pool::serves(owner, call.head, &name) {
        return Box::pin(pool::ack(owner, call, &name, above_rate)).await;
    }
    above_rate.map_or(Ok(()), Err)?;
    let generation = verify_token(owner, &call.app.access, call.head, &name, false).await?;
    acknowledge(owner, call, &name, generation).await
}

async fn acknowledge(
    owner: &OwnerHandle,
    mut call: Call<'_>,
    name: &SubscriptionName,
    generation: u64,
) -> HandlerResult {
    let (Ack { fence, offsets, done, .. }, incarnations) =
        read_body(owner, &mut call, name, |body| Ok((body.ack()?, body.incarnations("acks")?)))
            .await?;
    check_fence(generation, &fence)?;
    let (offsets, mut skipped) =
        locate(owner, name, owner.engine.subscriptions.prepare_ack(name, &offsets), incarnations)
            .await?;
    if done {
        settle_pending(owner, name).await;
    }
    let ack = Ack::new(fence, offsets, done);
    let acknowledge = || owner.engine.subscriptions.acknowledge(name, ack.clone());
    let pending = wait_for_disk(acknowledge).await?;
    let acked = pending.wait().await??;
    skipped.extend(acked.skipped);
    let skipped = skipped.iter().map(|stream| stream.local().to_owned()).collect();
    Ok(respond::json(StatusCode::OK, &AckResult { ok: true, next_wake: acked.next_wake, skipped }))
}

/// `POST {subscriptions}/{id}/release`.
pub(crate) async fn release(
    owner: &OwnerHandle,
    mut call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    if pool::serves(owner, call.head, &name) {
        return Box::pin(pool::release(owner, call, &name)).await;
    }
    let generation = verify_token(owner, &call.app.access, call.head, &name, false).await?;
    #[expect(clippy::redundant_closure_for_method_calls, reason = "it takes any lifetime")]
    let (fence, acks) = read_body(owner, &mut call, &name, |body| body.release()).await?;
    check_fence(generation, &fence)?;
    refuse_acks_in_release(owner, &name, &acks).await?;
    let release = || owner.engine.subscriptions.release(&name, fence.clone());
    wait_for_disk(release).await?.wait().await??;
    Ok(respond::status(StatusCode::NO_CONTENT))
}
