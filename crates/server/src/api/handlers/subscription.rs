//! Creates and deletes subscriptions, and changes their links (`protocol.md` §25).

mod access;
pub(crate) mod claim;
pub(crate) mod keys;
mod permissions;
mod pool;
mod positions;
pub(crate) mod show;
mod token_check;
pub(crate) mod update;
pub(crate) mod worker;

use std::sync::Arc;

use headwater_core::access::{Action, Subject};
use headwater_core::glob::Glob;
use headwater_core::ids::{Offset, StreamId, StreamName, SubscriptionName};
use headwater_core::invalid::{Invalid, code};
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::values::{Definition, Destination, Secret, Subscription};
use headwater_core::webhook_url::URL_BYTES_MAX;
use headwater_core::wire::path;
use headwater_core::wire::problem::Problem;
use headwater_core::wire::query::ListingQuery;
use headwater_core::wire::subscription::SubscriptionBody;
use headwater_engine::wait_for_disk;
use headwater_os::random;
use http::{StatusCode, header};
use serde_json::json;

use self::access::{check_config, check_streams};
use self::permissions::SubscriberPermissions;
use self::show::with_links;
use crate::api::Call;
use crate::config::Config;
use crate::http::bodies::SizeLimit;
use crate::http::request::client::absolute;
use crate::http::response::blocking;
use crate::http::{Failure, HandlerResult, Head, respond};
use crate::node::OwnerHandle;

/// The longest body of a request.
const BODY_MAX: SizeLimit = SizeLimit::fixed(256 * 1024);

/// `PUT {subscriptions}/{id}`.
pub(crate) async fn create(
    owner: &OwnerHandle,
    mut call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    let Call { app, head, .. } = call;
    let permissions = SubscriberPermissions::of(app, head);
    let check_bucket = owner.handle.same_bucket(name.bucket());
    let (config, paused) =
        read_body(owner, &mut call, &name, |body| Ok((body.config()?, body.unapplied("paused"))))
            .await?;
    check_config(permissions, &name, &config)?;
    let existing = owner.engine.subscriptions.status_now(&name);
    let is_paused = existing.is_ok_and(|found| found.progress.is_paused);
    or_refuse(owner, paused.check(is_paused).map_err(Into::into)).await?;
    match &config.destination {
        Destination::WakeStream(stream) => {
            permissions.require(Action::Append, Subject::Stream(stream))?;
        }
        Destination::Webhook(url) => {
            app.config.webhook_policy().check(url).map_err(SubscriptionRefusal::UrlRejected)?;
            keys::create_first(owner).await?;
        }
        Destination::Pool => {}
    }
    let (query, recording) = (ListingQuery::parse(None)?, owner.recording(head));
    if owner
        .engine
        .subscriptions
        .status_now(&name)
        .is_ok_and(|found| found.definition.config == config)
    {
        return with_links(owner, &call, &name, query, false).await;
    }
    let new = Subscription::new(Arc::new(Definition {
        config,
        created_at: owner.engine.now().node,
        secret: Secret(random::bytes()),
        server_url: server_url(&app.config, head)?,
    }));
    // Streams that were just deleted must not count as its losses.
    settle_pending(owner, &name).await;
    let cursors = first_cursors(owner, &name, &new).await;
    if new.definition.config.is_pool() {
        allow_pool(owner, &name, &new, &cursors).await?;
    }
    check_bucket()?;
    let create = || {
        owner.engine.subscriptions.create(
            &name,
            Arc::clone(&new.definition),
            cursors.clone(),
            recording,
        )
    };
    let created = wait_for_disk(create).await?;
    drop(cursors);
    let is_new = created.wait().await??;
    if new.definition.config.is_pool() {
        settle_pending(owner, &name).await;
    }
    let mut reply = with_links(owner, &call, &name, query, false).await?;
    if is_new {
        *reply.status_mut() = StatusCode::CREATED;
        let location = absolute(&app.config, head, &path::encode_subscription(&name));
        respond::insert(reply.headers_mut(), header::LOCATION, location);
    }
    Ok(reply)
}

/// Raises the stored format for the first pool, unless its creation would be refused.
async fn allow_pool(
    owner: &OwnerHandle,
    name: &SubscriptionName,
    new: &Subscription,
    cursors: &[(StreamId, Offset)],
) -> Result<(), Failure> {
    let subscriptions = &owner.engine.subscriptions;
    let check = || subscriptions.check_create(name, Arc::clone(&new.definition), cursors.to_vec());
    or_refuse(owner, wait_for_disk(check).await?).await?;
    let engine = Arc::clone(&owner.engine);
    blocking::blocking(move || engine.allow_pools()).await
}

/// The URL by which the client has reached the server. It is stored, so its length is limited.
fn server_url(config: &Config, head: &Head) -> Result<String, Invalid> {
    let url = absolute(config, head, "");
    if url.len() > URL_BYTES_MAX {
        let detail =
            format!("scheme and host of the request must have at most {URL_BYTES_MAX} bytes");
        return Err(Invalid::new(code::INVALID_REQUEST, detail));
    }
    Ok(url)
}

/// The cursors of the existing streams that a new subscription links.
async fn first_cursors(
    owner: &OwnerHandle,
    name: &SubscriptionName,
    new: &Subscription,
) -> Vec<(StreamId, Offset)> {
    let (mut cursors, mut after, mut turn) = (Vec::new(), String::new(), None);
    while let Some(last) =
        owner.engine.subscriptions.collect_cursors(name, new, &after, &mut cursors)
    {
        after = last;
        if turn.is_none() {
            turn = Some(owner.large_subscription(name.bucket().as_str()).await);
        }
        tokio::task::yield_now().await;
    }
    cursors
}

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
    parse: impl FnOnce(&SubscriptionBody) -> Result<T, Refusal>,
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

/// Returns a refusal only when the state behind it is durable.
async fn or_refuse<T>(owner: &OwnerHandle, result: Result<T, Refusal>) -> Result<T, Failure> {
    match result {
        Ok(value) => Ok(value),
        refused => Ok(owner.engine.log.after_whole_log(refused).wait().await??),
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
