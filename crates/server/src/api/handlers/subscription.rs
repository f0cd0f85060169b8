//! Deletes subscriptions and changes their links (`protocol.md` §25), and has what the other
//! requests on subscriptions share.

mod access;
mod ack_claim;
pub(crate) mod claim;
pub(crate) mod create;
mod first_messages;
pub(crate) mod keys;
pub(crate) mod name_claim;
mod pending_messages;
mod permissions;
mod pool;
mod positions;
mod sender;
pub(crate) mod show;
mod token_check;
mod unsent;
pub(crate) mod update;
mod waiting;
pub(crate) mod worker;

use std::sync::Arc;

use headwater_core::glob::Glob;
use headwater_core::ids::{StreamName, SubscriptionName};
use headwater_core::refusal::Refusal;
use headwater_core::wire::problem::Problem;
use headwater_core::wire::subscription::SubscriptionBody;
use headwater_engine::wait_for_disk;
use http::StatusCode;
use serde_json::json;

use self::access::check_streams;
use self::permissions::SubscriberPermissions;
use crate::api::Call;
use crate::http::bodies::SizeLimit;
use crate::http::response::blocking;
use crate::http::{Failure, HandlerResult, Head, respond};
use crate::node::OwnerHandle;

/// The longest body of a request.
const BODY_MAX: SizeLimit = SizeLimit::fixed(256 * 1024);

/// `DELETE {subscriptions}/{id}`.
pub(crate) async fn delete(
    owner: &OwnerHandle,
    head: &Head,
    name: SubscriptionName,
) -> HandlerResult {
    let delete = || owner.engine.subscriptions.delete(&name, owner.recording(head));
    wait_for_disk(delete).await?.wait().await??;
    Ok(respond::status(StatusCode::NO_CONTENT))
}

/// `POST {subscriptions}/{id}/streams`.
pub(crate) async fn link(
    owner: &OwnerHandle,
    mut call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    let (streams, pattern) =
        read_body(owner, &mut call, &name, |body| Ok((body.streams()?, body.unapplied("pattern"))))
            .await?;
    check_streams(SubscriberPermissions::of(call.app, call.head), &streams)?;
    if let Ok(found) = owner.engine.subscriptions.status_now(&name) {
        let stored = found.definition.config.pattern.as_ref().map(Glob::as_str);
        or_refuse(owner, pattern.check(stored).map_err(Into::into)).await?;
    }
    settle_pending(owner, &name).await;
    let (streams, recording) = (Vec::from_iter(streams), owner.recording(call.head));
    let link = || owner.engine.subscriptions.link(&name, &streams, recording);
    wait_for_disk(link).await?.wait().await??;
    Ok(respond::status(StatusCode::NO_CONTENT))
}

/// `DELETE {subscriptions}/{id}/streams/{path}`.
pub(crate) async fn unlink(
    owner: &OwnerHandle,
    head: &Head,
    name: SubscriptionName,
    stream: Option<StreamName>,
) -> HandlerResult {
    let stream = stream.ok_or(Refusal::StreamNotFound)?;
    // If the stream was just deleted, its cursor must be removed while the link still exists.
    settle_pending(owner, &name).await;
    let unlink = || owner.engine.subscriptions.unlink(&name, &stream, owner.recording(head));
    wait_for_disk(unlink).await?.wait().await??;
    Ok(respond::status(StatusCode::NO_CONTENT))
}

/// Adds the member `error`, which clients of the base protocol read.
pub(crate) fn add_error_member(problem: &mut Problem) {
    let mut error = json!({ "code": problem.code, "message": problem.detail });
    for (name, value) in &problem.extra {
        error[name] = value.clone();
    }
    problem.extra.push(("error", error));
}

/// Receives and parses the body of a request.
async fn read_body<T>(
    owner: &OwnerHandle,
    call: &mut Call<'_>,
    name: &SubscriptionName,
    parse: impl FnOnce(&SubscriptionBody<'_>) -> Result<T, Refusal>,
) -> Result<T, Failure> {
    let check_bucket = owner.handle.same_bucket(name.bucket());
    let taken = call.app.bodies.take(call.body, BODY_MAX).await?;
    check_bucket()?;
    Ok(parse(&SubscriptionBody::parse(name.bucket(), &taken.bytes)?)?)
}

/// Whether the subscription exists and is a pool. That may not be durable.
fn is_pool(owner: &OwnerHandle, name: &SubscriptionName) -> bool {
    owner.engine.subscriptions.with(name, |found| found.definition.config.is_pool()) == Ok(true)
}

/// Raises the stored format for the first alarm.
async fn allow_alarms(owner: &OwnerHandle) -> Result<(), Failure> {
    let engine = Arc::clone(&owner.engine);
    blocking::blocking(move || engine.allow_alarms()).await
}

/// Returns a refusal only when the state behind it is durable.
async fn or_refuse<T>(owner: &OwnerHandle, result: Result<T, Refusal>) -> Result<T, Failure> {
    match result {
        Ok(value) => Ok(value),
        refused => Ok(owner.engine.log.after_whole_log(refused).wait().await??),
    }
}

/// Lets the pools see all appends that were acknowledged so far, and serves other requests between
/// the steps.
async fn settle_changes(owner: &OwnerHandle) {
    let mut step = owner.engine.settle_changes();
    while step() {
        tokio::task::yield_now().await;
    }
}

/// Brings the pending streams of a subscription up to date, and serves other requests between
/// the steps.
async fn settle_pending(owner: &OwnerHandle, name: &SubscriptionName) {
    let mut step = owner.engine.settle_pending(name);
    while step() {
        tokio::task::yield_now().await;
    }
}
