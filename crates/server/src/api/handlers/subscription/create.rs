//! Creates a subscription, or confirms one that exists (`protocol.md` §25.1).

use std::sync::Arc;

use headwater_core::access::{Action, Subject};
use headwater_core::ids::{Offset, StreamId, SubscriptionName};
use headwater_core::invalid::{Invalid, code};
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::subscription::LinkStart;
use headwater_core::values::{Definition, Destination, Secret, Subscription};
use headwater_core::webhook_url::URL_BYTES_MAX;
use headwater_core::wire::path;
use headwater_core::wire::query::ListingQuery;
use headwater_engine::{Recording, wait_for_disk};
use headwater_os::random;
use http::{StatusCode, header};

use super::access::check_config;
use super::permissions::SubscriberPermissions;
use super::show::with_links;
use super::{keys, or_refuse, read_body, settle_pending};
use crate::api::Call;
use crate::config::Config;
use crate::http::request::client::absolute;
use crate::http::response::blocking;
use crate::http::{Failure, HandlerResult, Head, respond};
use crate::node::OwnerHandle;

/// `PUT {subscriptions}/{id}`.
pub(crate) async fn create(
    owner: &OwnerHandle,
    mut call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    let Call { app, head, .. } = call;
    let permissions = SubscriberPermissions::of(app, head);
    let check_bucket = owner.handle.same_bucket(name.bucket());
    let (creation, paused) =
        read_body(owner, &mut call, &name, |body| Ok((body.creation()?, body.unapplied("paused"))))
            .await?;
    check_config(permissions, &name, &creation.config)?;
    let subscriptions = &owner.engine.subscriptions;
    let is_paused = subscriptions.with(&name, |found| found.progress.is_paused) == Ok(true);
    or_refuse(owner, paused.check(is_paused).map_err(Into::into)).await?;
    match &creation.config.destination {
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
    let exists = || {
        subscriptions.with(&name, |it| creation.is_fulfilled_by(&it.definition.config)) == Ok(true)
    };
    if exists() {
        return with_links(owner, &call, &name, query, false).await;
    }
    let new = Subscription::new(Arc::new(Definition {
        config: creation.config.clone(),
        created_at: owner.engine.now().node,
        secret: Secret(random::bytes()),
        server_url: server_url(&app.config, head)?,
    }));
    let is_new = match submit(owner, &name, &new, creation.start, check_bucket, recording).await? {
        // Another request has created the pool meanwhile, and has named other members.
        Err(refusal) if refusal == SubscriptionRefusal::Differs.into() && exists() => false,
        created => or_refuse(owner, created).await?,
    };
    if creation.config.is_pool() {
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

/// Stores a subscription with its first cursors. Returns whether it is new, or a refusal that may
/// not be durable.
async fn submit(
    owner: &OwnerHandle,
    name: &SubscriptionName,
    new: &Subscription,
    start: LinkStart,
    check_bucket: impl FnOnce() -> Result<(), Refusal>,
    recording: Option<&Recording>,
) -> Result<Result<bool, Refusal>, Failure> {
    // Streams that were just deleted must not count as its losses.
    settle_pending(owner, name).await;
    let cursors = first_cursors(owner, name, new, start).await;
    let (subscriptions, definition) = (&owner.engine.subscriptions, || Arc::clone(&new.definition));
    if new.definition.config.is_pool() {
        // The first pool raises the stored format, which a refused request must not do.
        let check = || subscriptions.check_create(name, definition(), cursors.clone());
        if let Err(refusal) = wait_for_disk(check).await? {
            return Ok(Err(refusal));
        }
        let engine = Arc::clone(&owner.engine);
        blocking::blocking(move || engine.allow_pools()).await?;
    }
    check_bucket()?;
    let create = || subscriptions.create(name, definition(), cursors.clone(), recording);
    let created = wait_for_disk(create).await?;
    drop(cursors);
    Ok(created.wait().await?)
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
    start: LinkStart,
) -> Vec<(StreamId, Offset)> {
    let (mut cursors, mut after, mut turn) = (Vec::new(), String::new(), None);
    while let Some(last) =
        owner.engine.subscriptions.collect_cursors(name, new, start, &after, &mut cursors)
    {
        after = last;
        if turn.is_none() {
            turn = Some(owner.large_subscription(name.bucket().as_str()).await);
        }
        tokio::task::yield_now().await;
    }
    cursors
}
