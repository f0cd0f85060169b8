//! Who may see a subscription. The routes require the action `subscribe`. A subscription reveals
//! the names and tails of its streams, so each route that shows one also requires `read` on those.

use headwater_core::access::{Action, Subject};
use headwater_core::ids::{StreamName, SubscriptionName};
use headwater_core::values::SubscriptionConfig;
use headwater_core::wire::subscription::STREAMS_MAX;
use headwater_engine::SubscriptionStatus;
use http::request::Parts;

use super::or_refuse;
use crate::http::access::admission::principal;
use crate::http::access::subscription::subjects;
use crate::http::{Access, Failure};
use crate::node::OwnerHandle;

/// A subscription, if the credential may see it.
pub(super) async fn visible_subscription(
    owner: &OwnerHandle,
    access: &Access,
    head: &Parts,
    name: &SubscriptionName,
) -> Result<SubscriptionStatus, Failure> {
    let status = or_refuse(owner, owner.engine.subscriptions.status_now(name)).await?;
    check_all(owner, head, &status, |subject| access.check(head, Action::Read, subject)).await?;
    Ok(status)
}

/// The same check for a listing, which omits a subscription instead of refusing the request.
pub(super) async fn may_see(
    owner: &OwnerHandle,
    head: &Parts,
    status: &SubscriptionStatus,
) -> bool {
    let Some(principal) = principal(head) else { return true };
    check_all(owner, head, status, |subject| principal.check(Action::Read, subject)).await.is_ok()
}

/// Whether the credential may administer the server.
pub(super) fn is_operator(head: &Parts) -> bool {
    principal(head).is_none_or(|principal| principal.check(Action::Admin, Subject::Node).is_ok())
}

/// Calls `check` for all that a subscription links or can link.
async fn check_all<E>(
    owner: &OwnerHandle,
    head: &Parts,
    SubscriptionStatus { name, definition, .. }: &SubscriptionStatus,
    check: impl Fn(Subject<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let bucket = Subject::Listing(name.bucket(), "");
    if principal(head).is_none_or(|principal| principal.check(Action::Read, bucket).is_ok()) {
        return Ok(());
    }
    subjects(name, &definition.config).try_for_each(&check)?;
    let mut links = owner.engine.subscriptions.explicit_links_now(name, None, STREAMS_MAX);
    while !links.is_empty() {
        links.iter().map(Subject::Stream).try_for_each(&check)?;
        links = owner.engine.subscriptions.explicit_links_now(name, links.last(), STREAMS_MAX);
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// Checks that the credential may read all streams that a configuration can link.
pub(super) fn check_config(
    access: &Access,
    head: &Parts,
    name: &SubscriptionName,
    config: &SubscriptionConfig,
) -> Result<(), Failure> {
    subjects(name, config).try_for_each(|subject| access.check(head, Action::Read, subject))
}

pub(super) fn check_streams<'a>(
    access: &Access,
    head: &Parts,
    names: impl IntoIterator<Item = &'a StreamName>,
) -> Result<(), Failure> {
    names.into_iter().try_for_each(|name| access.check(head, Action::Read, Subject::Stream(name)))
}
