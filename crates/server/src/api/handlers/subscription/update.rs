//! Changes a subscription, or sets its cursors (`protocol.md` §25.8).

use headwater_core::ids::SubscriptionName;
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::wire::query::ListingQuery;
use headwater_engine::wait_for_disk;
use http::StatusCode;

use super::access::{check_streams, visible_subscription};
use super::permissions::SubscriberPermissions;
use super::positions::{check_revisions, locate};
use super::show::with_links;
use super::{allow_alarms, or_refuse, read_body, settle_pending};
use crate::api::Call;
use crate::http::{HandlerResult, respond};
use crate::node::OwnerHandle;

/// `PATCH {subscriptions}/{id}`.
pub(crate) async fn update(
    owner: &OwnerHandle,
    mut call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    let Call { app, head, .. } = call;
    let permissions = SubscriberPermissions::of(app, head);
    #[expect(clippy::redundant_closure_for_method_calls, reason = "it takes any lifetime")]
    let update = read_body(owner, &mut call, &name, |body| body.update()).await?;
    visible_subscription(owner, permissions, &name).await?;
    if let Some(url) = &update.url {
        app.config.webhook_policy().check(url).map_err(SubscriptionRefusal::UrlRejected)?;
    }
    let submit = || owner.engine.subscriptions.update(&name, update.clone(), owner.recording(head));
    wait_for_disk(submit).await?.wait().await??;
    settle_pending(owner, &name).await;
    with_links(owner, &call, &name, ListingQuery::parse(None)?, false).await
}

/// `POST {subscriptions}/{id}/seek`.
pub(crate) async fn seek(
    owner: &OwnerHandle,
    mut call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    let Call { app, head, .. } = call;
    let permissions = SubscriberPermissions::of(app, head);
    let (cursors, incarnations, paused) = read_body(owner, &mut call, &name, |body| {
        Ok((body.cursors()?, body.incarnations("cursors")?, body.unapplied("paused")))
    })
    .await?;
    let check_bucket = owner.handle.same_bucket(name.bucket());
    let status = visible_subscription(owner, permissions, &name).await?;
    or_refuse(owner, paused.check(status.progress.is_paused).map_err(Into::into)).await?;
    check_streams(permissions, cursors.iter().map(|cursor| &cursor.name))?;
    let prepared = owner.engine.subscriptions.prepare_seek(&cursors);
    let (positions, replaced) = locate(owner, &name, prepared, incarnations.clone()).await?;
    if !replaced.is_empty() {
        return or_refuse(owner, Err(Refusal::StreamReplaced)).await;
    }
    or_refuse(owner, check_revisions(owner, &positions, &incarnations)).await?;
    check_bucket()?;
    let seek = || owner.engine.subscriptions.seek(&name, positions.clone(), owner.recording(head));
    let mut sought = wait_for_disk(seek).await?.wait().await?;
    // The first alarm raises the stored format, which a seek with another refusal must not do.
    if sought == Err(SubscriptionRefusal::FirstAlarm.into()) {
        allow_alarms(owner).await?;
        check_bucket()?;
        sought = wait_for_disk(seek).await?.wait().await?;
    }
    sought?;
    Ok(respond::status(StatusCode::NO_CONTENT))
}
