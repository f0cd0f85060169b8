//! Who may see a subscription. The routes require the action `subscribe`. A subscription reveals
//! the names and tails of its streams, so each route that shows one also requires `read` on those.

use headwater_core::access::{Action, Subject};
use headwater_core::ids::{StreamName, SubscriptionName};
use headwater_core::values::SubscriptionConfig;
use headwater_core::wire::subscription::STREAMS_MAX;
use headwater_engine::SubscriptionStatus;

use super::or_refuse;
use super::permissions::SubscriberPermissions;
use crate::http::Failure;
use crate::http::access::subscription::subjects;
use crate::node::OwnerHandle;

/// A subscription, if the credential may see it.
pub(super) async fn visible_subscription(
    owner: &OwnerHandle,
    permissions: SubscriberPermissions<'_>,
    name: &SubscriptionName,
) -> Result<SubscriptionStatus, Failure> {
    let status = or_refuse(owner, owner.engine.subscriptions.status_now(name)).await?;
    check_all(owner, permissions, &status, |it| permissions.require(Action::Read, it)).await?;
    Ok(status)
}

/// The same check for a listing, which omits a subscription instead of refusing the request.
pub(super) async fn may_see(
    owner: &OwnerHandle,
    permissions: SubscriberPermissions<'_>,
    status: &SubscriptionStatus,
) -> bool {
    let check = |it: Subject<'_>| permissions.has(Action::Read, it).then_some(()).ok_or(());
    check_all(owner, permissions, status, check).await.is_ok()
}

/// Calls `check` for all that a subscription links or can link.
async fn check_all<E>(
    owner: &OwnerHandle,
    permissions: SubscriberPermissions<'_>,
    SubscriptionStatus { name, definition, .. }: &SubscriptionStatus,
    check: impl Fn(Subject<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let bucket = Subject::Listing(name.bucket(), "");
    if permissions.has(Action::Read, bucket) {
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
    permissions: SubscriberPermissions<'_>,
    name: &SubscriptionName,
    config: &SubscriptionConfig,
) -> Result<(), Failure> {
    subjects(name, config).try_for_each(|subject| permissions.require(Action::Read, subject))
}

pub(super) fn check_streams<'a>(
    permissions: SubscriberPermissions<'_>,
    names: impl IntoIterator<Item = &'a StreamName>,
) -> Result<(), Failure> {
    names.into_iter().try_for_each(|name| permissions.require(Action::Read, Subject::Stream(name)))
}
