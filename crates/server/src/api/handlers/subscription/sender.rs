//! Who may send the acks and releases of a pool: the holder of a wake's token, or a credential that
//! may claim.

use std::sync::Arc;

use headwater_core::ids::SubscriptionName;
use headwater_core::invalid::{Invalid, code};
use headwater_core::refusal::SubscriptionRefusal;
use headwater_core::wire::subscription::WakeBodies;

use super::access::visible_subscription;
use super::or_refuse;
use super::permissions::SubscriberPermissions;
use super::token_check::{bearer_of, check_fence, verify_token};
use crate::api::App;
use crate::auth::Principal;
use crate::http::{Failure, Head};
use crate::node::OwnerHandle;
use crate::node::wake::token;

/// Who has sent an ack or a release.
pub(super) enum Sender {
    /// It has the token of the wake with this generation.
    Wake(u64),
    /// It may claim, and so act on all wakes. Without authentication, it has no principal.
    Worker(Option<Arc<Principal>>),
}

impl Sender {
    /// Checks that a token is sent only for its own wake.
    pub(super) fn check(&self, bodies: &WakeBodies) -> Result<(), Failure> {
        let Self::Wake(generation) = *self else { return Ok(()) };
        if bodies.claim.is_some() {
            let detail = "the token of a wake cannot claim: send the credential of the worker";
            return Err(Invalid::new(code::INVALID_REQUEST, detail).into());
        }
        Ok(bodies.acks.iter().try_for_each(|ack| check_fence(generation, &ack.fence))?)
    }

    pub(super) fn principal(self) -> Option<Arc<Principal>> {
        if let Self::Worker(principal) = self { principal } else { None }
    }
}

pub(super) async fn authorize(
    owner: &OwnerHandle,
    app: &App,
    head: &Head,
    name: &SubscriptionName,
) -> Result<Sender, Failure> {
    if token::is_token(bearer_of(head)) {
        return verify_token(owner, &app.access, head, name, false).await.map(Sender::Wake);
    }
    let sender = match app.access.identify_subscriber(head).await? {
        Ok(sender) => sender,
        // As for the other types, so that the refusal does not reveal the pool.
        Err(denial) if denial.summary().status.is_client_error() => {
            return or_refuse(owner, Err(SubscriptionRefusal::TokenInvalid.into())).await;
        }
        Err(unchecked) => return Err(unchecked),
    };
    let permissions = SubscriberPermissions::of_sender(app, sender.as_deref());
    visible_subscription(owner, permissions, name).await?;
    Ok(Sender::Worker(sender))
}
