//! The requests of workers (`protocol.md` §25.5, §25.6). A claim needs a credential. The others
//! need only the token of their wake.

use headwater_contract::{AckResult, Lease};
use headwater_core::access::{Action, Subject};
use headwater_core::ids::SubscriptionName;
use headwater_core::invalid::{Invalid, code};
use headwater_core::refusal::SubscriptionRefusal;
use headwater_core::subscription::{Ack, Fence};
use headwater_core::wire::subscription::SubscriptionBody;
use headwater_engine::{SubscriptionStatus, wait_for_disk};
use http::{StatusCode, header};

use super::access::{check_streams, visible_subscription};
use super::permissions::SubscriberPermissions;
use super::{locate, or_refuse, read_body, settle_pending};
use crate::api::Call;
use crate::auth::{Principal, bearer};
use crate::http::access::admission::principal;
use crate::http::{Access, Failure, HandlerResult, Head, respond};
use crate::node::OwnerHandle;
use crate::node::wake::{links_json, token};

/// `POST {subscriptions}/{id}/claim`.
pub(crate) async fn claim(
    owner: &OwnerHandle,
    mut call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    let Call { app, head, .. } = call;
    let permissions = SubscriberPermissions::of(app, head);
    let (worker, lease_ttl) = read_body(owner, &mut call, &name, |body| {
        Ok((body.worker()?.to_owned(), body.unapplied("lease_ttl_ms")))
    })
    .await?;
    let status = visible_subscription(owner, permissions, &name).await?;
    let stored = status.definition.config.lease_ttl_ms;
    or_refuse(owner, lease_ttl.check(stored).map_err(Into::into)).await?;
    settle_pending(owner, &name).await;
    let claim = || owner.engine.subscriptions.claim(&name, &worker);
    let lease = wait_for_disk(claim).await?.wait().await??;
    // Links may have been added since the check above.
    check_streams(permissions, lease.links.iter().map(|link| &link.name))?;
    let parent = principal(head).map(Principal::reference);
    let claimed = Lease {
        wake_id: lease.fence.wake_id.clone(),
        generation: lease.fence.generation,
        token: token::issue(&lease, parent.as_deref(), owner.engine.now().node),
        streams: links_json(&lease.links, owner.handle.salt()),
        lease_ttl_ms: lease.definition.config.lease_ttl_ms,
    };
    Ok(respond::json(StatusCode::OK, &claimed))
}

/// `POST {subscriptions}/{id}/callback`.
pub(crate) async fn callback(
    owner: &OwnerHandle,
    call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    let generation = verify_token(owner, &call.app.access, call.head, &name, false).await?;
    acknowledge(owner, call, &name, generation).await
}

/// `POST {subscriptions}/{id}/ack`.
pub(crate) async fn ack(
    owner: &OwnerHandle,
    call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    let generation = verify_token(owner, &call.app.access, call.head, &name, true).await?;
    acknowledge(owner, call, &name, generation).await
}

async fn acknowledge(
    owner: &OwnerHandle,
    mut call: Call<'_>,
    name: &SubscriptionName,
    generation: u64,
) -> HandlerResult {
    let (Ack { fence, offsets, done }, incarnations) =
        read_body(owner, &mut call, name, |body| Ok((body.ack()?, body.incarnations("acks")?)))
            .await?;
    check_fence(generation, &fence)?;
    let (offsets, mut skipped) =
        locate(owner, name, owner.engine.subscriptions.prepare_ack(name, &offsets), incarnations)
            .await?;
    if done {
        settle_pending(owner, name).await;
    }
    let ack = Ack { fence, offsets, done };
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
    let generation = verify_token(owner, &call.app.access, call.head, &name, true).await?;
    let (fence, acks) = read_body(owner, &mut call, &name, SubscriptionBody::release).await?;
    check_fence(generation, &fence)?;
    if or_refuse(owner, owner.engine.subscriptions.would_advance(&name, &acks)).await? {
        let detail = "a release acknowledges nothing: send the acks to ack first";
        return or_refuse(owner, Err(Invalid::new(code::INVALID_REQUEST, detail).into())).await;
    }
    let release = || owner.engine.subscriptions.release(&name, fence.clone());
    wait_for_disk(release).await?.wait().await??;
    Ok(respond::status(StatusCode::NO_CONTENT))
}

/// Verifies the token of a request, before its body is read. Returns its generation.
async fn verify_token(
    owner: &OwnerHandle,
    access: &Access,
    head: &Head,
    name: &SubscriptionName,
    needs_pull_wake: bool,
) -> Result<u64, Failure> {
    let field = head.headers.get(header::AUTHORIZATION).and_then(|field| field.to_str().ok());
    let text = field.and_then(bearer).unwrap_or_default();
    let verified = match owner.engine.subscriptions.status_now(name) {
        Ok(status) => {
            let verified = generation_of(owner, access, text, &status);
            let is_wrong_type = needs_pull_wake && status.definition.config.wake_stream().is_none();
            if is_wrong_type && (verified.is_ok() || access.auth().is_none()) {
                Err(SubscriptionRefusal::NotPullWake.into())
            } else {
                verified.map_err(Into::into)
            }
        }
        // A request without a credential must not reveal which subscriptions exist.
        Err(_) if access.auth().is_some() => Err(SubscriptionRefusal::TokenInvalid.into()),
        Err(missing) => Err(missing),
    };
    or_refuse(owner, verified).await
}

/// Checks that the body names the wake of the token.
fn check_fence(generation: u64, fence: &Fence) -> Result<(), SubscriptionRefusal> {
    if generation == fence.generation { Ok(()) } else { Err(SubscriptionRefusal::Fenced) }
}

/// The generation for which a token was issued, if the token and its parent are valid.
fn generation_of(
    owner: &OwnerHandle,
    access: &Access,
    token: &str,
    status: &SubscriptionStatus,
) -> Result<u64, SubscriptionRefusal> {
    let (now, name) = (owner.engine.now(), &status.name);
    let claims = token::verify(token, status, now.node)?;
    let is_valid = match (access.auth(), claims.parent) {
        (None, _) => true,
        (Some(auth), Some(parent)) => {
            let subject = Subject::Listing(name.bucket(), name.id());
            auth.is_parent_valid(parent, now.wall, Action::Subscribe, subject)
        }
        // A claim without a parent is from before `--auth` or an upgrade. Heartbeats do not extend
        // it.
        (Some(_), None) => {
            status.definition.config.wake_stream().is_none() || now.node < claims.expiry
        }
    };
    if is_valid { Ok(claims.generation) } else { Err(SubscriptionRefusal::TokenInvalid) }
}
