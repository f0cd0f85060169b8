//! Checks the token of a wake (`protocol.md` §25.6), before the body of its request is read.

use headwater_core::access::{Action, Subject};
use headwater_core::ids::SubscriptionName;
use headwater_core::refusal::SubscriptionRefusal;
use headwater_core::subscription::Fence;
use headwater_core::values::{Destination, Subscription};
use http::header;

use super::or_refuse;
use crate::auth::bearer;
use crate::http::{Access, Failure, Head};
use crate::node::OwnerHandle;
use crate::node::wake::token::{self, Claims};

/// The text after `Authorization: Bearer`. It is empty if there is none.
pub(super) fn bearer_of(head: &Head) -> &str {
    let field = head.headers.get(header::AUTHORIZATION).and_then(|field| field.to_str().ok());
    field.and_then(bearer).unwrap_or_default()
}

/// Returns the generation of the request's token. Only a callback may be that of a webhook.
pub(super) async fn verify_token(
    owner: &OwnerHandle,
    access: &Access,
    head: &Head,
    name: &SubscriptionName,
    is_callback: bool,
) -> Result<u64, Failure> {
    let now = owner.engine.now().node;
    let read = |found: &Subscription| {
        let is_webhook = matches!(found.definition.config.destination, Destination::Webhook(_));
        (token::verify(bearer_of(head), found, now), is_webhook)
    };
    let verified = match owner.engine.subscriptions.with(name, read) {
        Ok((claims, is_webhook)) => {
            let verified = claims.and_then(|it| check_parent(owner, access, name, &it, is_webhook));
            if is_webhook && !is_callback && (verified.is_ok() || access.auth().is_none()) {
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
pub(super) fn check_fence(generation: u64, fence: &Fence) -> Result<(), SubscriptionRefusal> {
    if generation == fence.generation { Ok(()) } else { Err(SubscriptionRefusal::Fenced) }
}

/// The generation for which a token was issued, if the credential of its claim is still valid.
fn check_parent(
    owner: &OwnerHandle,
    access: &Access,
    name: &SubscriptionName,
    claims: &Claims<'_>,
    is_webhook: bool,
) -> Result<u64, SubscriptionRefusal> {
    let now = owner.engine.now();
    let is_valid = match (access.auth(), claims.parent) {
        (None, _) => true,
        (Some(auth), Some(parent)) => {
            let subject = Subject::Listing(name.bucket(), name.id());
            auth.is_parent_valid(parent, now.wall, Action::Subscribe, subject)
        }
        // A claim without a parent is from before `--auth` or an upgrade. Heartbeats do not extend
        // it.
        (Some(_), None) => is_webhook || now.node < claims.expiry,
    };
    if is_valid { Ok(claims.generation) } else { Err(SubscriptionRefusal::TokenInvalid) }
}
