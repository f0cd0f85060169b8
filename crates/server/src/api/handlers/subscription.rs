//! Creates, shows, lists and deletes subscriptions, and changes their links (`protocol.md` §25).

mod access;
pub(crate) mod claim;
pub(crate) mod keys;
mod permissions;
mod pool;
mod token_check;
pub(crate) mod update;
pub(crate) mod worker;

use std::sync::Arc;

use headwater_contract::{
    self as contract, Page, Quota, SubscriptionEntry, SubscriptionListing, SubscriptionQuotas,
    SubscriptionState, SubscriptionType, Webhook, WebhookSigning,
};
use headwater_core::access::{Action, Subject};
use headwater_core::glob::Glob;
use headwater_core::ids::{BucketId, NodeTime, Offset, StreamId, StreamName, SubscriptionName};
use headwater_core::invalid::{Invalid, code};
use headwater_core::lifetime::rfc3339;
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::state::{ClockStep, wall_at};
use headwater_core::subscription::{Link, Position};
use headwater_core::values::{Definition, Destination, Secret, Subscription};
use headwater_core::webhook_url::URL_BYTES_MAX;
use headwater_core::wire::path;
use headwater_core::wire::problem::Problem;
use headwater_core::wire::query::{ListingQuery, wants_active};
use headwater_core::wire::subscription::SubscriptionBody;
use headwater_engine::{DurableResult, PoolStream, SubscriptionStatus, Unlocated, wait_for_disk};
use headwater_os::random;
use http::{StatusCode, header};
use serde_json::json;

use self::access::{check_config, check_streams, may_see, visible_subscription};
use self::permissions::SubscriberPermissions;
use crate::api::{App, Call};
use crate::config::Config;
use crate::http::bodies::SizeLimit;
use crate::http::request::client::absolute;
use crate::http::response::blocking;
use crate::http::{Failure, HandlerResult, Head, respond};
use crate::node::OwnerHandle;
use crate::node::wake::links_json;
use crate::node::wake::signing::SigningKey;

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
    if new.definition.config.is_pool() {
        allow_pool(owner, &name, &new).await?;
    }
    // Streams that were just deleted must not count as its losses.
    settle_pending(owner, &name).await;
    let cursors = first_cursors(owner, &name, &new).await;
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
) -> Result<(), Failure> {
    let checked = owner.engine.subscriptions.check_create(name, Arc::clone(&new.definition));
    or_refuse(owner, checked).await?;
    let engine = Arc::clone(&owner.engine);
    Ok(blocking::blocking(move || engine.allow_pools()).await??)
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

/// `GET {subscriptions}/{id}`.
pub(crate) async fn show(
    owner: &OwnerHandle,
    call: Call<'_>,
    name: SubscriptionName,
) -> HandlerResult {
    let query = ListingQuery::parse(call.head.uri.query())?;
    let only_active = wants_active(call.head.uri.query())?;
    settle_pending(owner, &name).await;
    with_links(owner, &call, &name, query, only_active).await
}

/// A subscription with a page of its links.
async fn with_links(
    owner: &OwnerHandle,
    call: &Call<'_>,
    name: &SubscriptionName,
    query: ListingQuery,
    only_active: bool,
) -> HandlerResult {
    let Call { app, head, .. } = *call;
    let permissions = SubscriberPermissions::of(app, head);
    let status = visible_subscription(owner, permissions, name).await?;
    let limit = query.limit as usize;
    let (subscriptions, after) = (&owner.engine.subscriptions, query.after.unwrap_or_default());
    let mut links = if only_active {
        or_refuse(owner, subscriptions.active_links_now(name, &after, limit + 1)).await?
    } else {
        links_after(owner, name, after, limit + 1).await?
    };
    let has_more = links.len() > limit;
    links.truncate(limit);
    // Links may have been added since the check above.
    check_streams(permissions, links.iter().map(|link| &link.name))?;
    let mut streams = links_json(&links, owner.handle.salt());
    let of_pool = subscriptions.pool_streams_now(name, &links);
    let describer = Describer::new(owner, app, head, name.bucket()).await?;
    for (stream, PoolStream { holder, attempt }) in streams.iter_mut().zip(of_pool) {
        stream.holder = Some(holder.as_ref().map(|(worker, _)| (**worker).to_owned()));
        stream.leased_since = Some(holder.map(|(_, since)| describer.time(since)));
        stream.attempt = Some(attempt);
    }
    let shown = contract::Subscription {
        entry: describer.describe(&status),
        streams,
        page: Page::new(links.last().filter(|_| has_more).map(|it| it.name.local().to_owned())),
    };
    Ok(owner.engine.log.after_whole_log(Ok(respond::json(StatusCode::OK, &shown))).wait().await??)
}

/// At least `count` links after the name `after`, if there are as many.
async fn links_after(
    owner: &OwnerHandle,
    name: &SubscriptionName,
    after: String,
    count: usize,
) -> Result<Vec<Link>, Failure> {
    let (mut links, mut next) = (Vec::new(), Some(after));
    while let Some(after) = next.as_ref().filter(|_| links.len() < count) {
        let (more, last) =
            or_refuse(owner, owner.engine.subscriptions.links_now(name, after)).await?;
        links.extend(more);
        next = last;
        tokio::task::yield_now().await;
    }
    Ok(links)
}

/// `GET {subscriptions}`.
pub(crate) async fn list(
    owner: &OwnerHandle,
    app: &App,
    head: &Head,
    bucket: BucketId,
) -> HandlerResult {
    let permissions = SubscriberPermissions::of(app, head);
    let ListingQuery { prefix, after, limit } = ListingQuery::parse(head.uri.query())?;
    let (mut after, limit, mut found) = (after.unwrap_or_default(), limit as usize, Vec::new());
    while found.len() <= limit {
        let names = owner.engine.subscriptions.names_now(&bucket, &prefix, &after, limit + 1);
        let names = or_refuse(owner, names).await?;
        let Some(last) = names.last() else { break };
        last.id().clone_into(&mut after);
        for status in
            names.iter().filter_map(|name| owner.engine.subscriptions.status_now(name).ok())
        {
            found.extend(may_see(owner, permissions, &status).await.then_some(status));
        }
        tokio::task::yield_now().await;
    }
    let has_more = found.len() > limit;
    found.truncate(limit);
    let describer = Describer::new(owner, app, head, &bucket).await?;
    let entries: Vec<_> = found.iter().map(|status| describer.describe(status)).collect();
    let quotas = owner.engine.subscriptions.quotas(&bucket);
    let [subscriptions, links] = quotas.map(|it| Quota { used: it.used, max: Some(it.limit) });
    let page = SubscriptionListing {
        prefix,
        subscription_count: entries.len(),
        subscriptions: entries,
        limits: SubscriptionQuotas { subscriptions, links },
        page: Page::new(found.last().filter(|_| has_more).map(|last| last.name.id().to_owned())),
    };
    Ok(owner.engine.log.after_whole_log(Ok(respond::json(StatusCode::OK, &page))).wait().await??)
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

/// Fails if one of `acks` would move a cursor, since success would suggest that it has.
async fn refuse_acks_in_release(
    owner: &OwnerHandle,
    name: &SubscriptionName,
    acks: &[(StreamName, Offset)],
) -> Result<(), Failure> {
    if or_refuse(owner, owner.engine.subscriptions.would_advance(name, acks)).await? {
        let detail = "a release acknowledges nothing: send the acks to ack first";
        return or_refuse(owner, Err(Invalid::new(code::INVALID_REQUEST, detail).into())).await;
    }
    Ok(())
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

/// The positions of an ack or a seek, and apart from them the streams that have another
/// incarnation than the client has named.
async fn locate(
    owner: &OwnerHandle,
    name: &SubscriptionName,
    prepared: DurableResult<Unlocated>,
    incarnations: Vec<Option<String>>,
) -> Result<(Vec<Position>, Vec<StreamName>), Failure> {
    let all = locate_all(owner, name, prepared).await?;
    Ok(without_replaced(owner, all.into_iter().zip(incarnations)))
}

async fn locate_all(
    owner: &OwnerHandle,
    name: &SubscriptionName,
    prepared: DurableResult<Unlocated>,
) -> Result<Vec<Position>, Failure> {
    let (unlocated, engine) = (prepared.wait().await??, Arc::clone(&owner.engine));
    Ok(if unlocated.needs_storage() {
        let tenant = owner.handle.tenant(name.bucket().as_str());
        blocking::read(tenant, unlocated, move |unlocated| {
            engine.subscriptions.locate(unlocated.clone())
        })
        .await?
        .0
    } else {
        engine.subscriptions.locate(unlocated)?
    })
}

/// Separates the positions whose streams have another incarnation than the one named with them.
fn without_replaced(
    owner: &OwnerHandle,
    all: impl Iterator<Item = (Position, Option<String>)>,
) -> (Vec<Position>, Vec<StreamName>) {
    let (mut positions, mut replaced) = (Vec::new(), Vec::new());
    for (position, named) in all {
        let present = position.tail.as_ref().map(|tail| owner.handle.incarnation(tail.stream));
        if named.is_none_or(|named| present.is_some_and(|it| it.matches(&named))) {
            positions.push(position);
        } else {
            replaced.push(position.name);
        }
    }
    (positions, replaced)
}

/// Writes subscriptions as JSON.
struct Describer {
    steps: Vec<ClockStep>,
    signing: WebhookSigning,
    is_server_paused: bool,
    /// A receiver can be in a private network, so only the operator may read its responses.
    shows_responses: bool,
}

impl Describer {
    async fn new(
        owner: &OwnerHandle,
        app: &App,
        head: &Head,
        bucket: &BucketId,
    ) -> Result<Self, Failure> {
        let (config, permissions) = (&app.config, SubscriberPermissions::of(app, head));
        let keys = owner.engine.subscriptions.webhook_keys().wait().await??;
        let kid = keys.last().map(|key| SigningKey::new(key).id());
        let mut url = absolute(config, head, path::JWKS);
        // Each cluster has its own keys, so a proxy needs the bucket.
        if owner.engine.placement().is_some() && !bucket.is_base() {
            url = format!("{url}?bucket={}", bucket.as_str());
        }
        let signing = WebhookSigning { alg: "ed25519", kid, jwks_url: url };
        Ok(Self {
            steps: owner.clock_steps().await?,
            signing,
            is_server_paused: config.paused,
            shows_responses: permissions.has(Action::Admin, Subject::Node),
        })
    }

    fn time(&self, at: NodeTime) -> String {
        rfc3339(wall_at(&self.steps, at))
    }

    fn describe(&self, status: &SubscriptionStatus) -> SubscriptionEntry {
        let SubscriptionStatus { name, definition, progress, pending_streams, last_error, .. } =
            status;
        let config = &definition.config;
        let (kind, webhook) = match &config.destination {
            Destination::Webhook(url) => {
                let (url, signing) = (url.as_str().to_owned(), self.signing.clone());
                (SubscriptionType::Webhook, Some(Webhook { url, signing }))
            }
            Destination::WakeStream(_) => (SubscriptionType::PullWake, None),
            Destination::Pool => (SubscriptionType::Pool, None),
        };
        let is_paused = progress.is_paused || self.is_server_paused;
        let state = if is_paused {
            SubscriptionState::Paused
        } else if status.has_failed {
            SubscriptionState::Failed
        } else {
            SubscriptionState::Active
        };
        let time = |at| self.time(at);
        SubscriptionEntry {
            id: name.id().to_owned(),
            subscription_id: name.id().to_owned(),
            r#type: kind,
            pattern: config.pattern.as_ref().map(|pattern| pattern.as_str().to_owned()),
            webhook,
            wake_stream: config.wake_stream().map(|stream| stream.local().to_owned()),
            lease_ttl_ms: config.lease_ttl_ms,
            description: config.description.clone(),
            created_at: time(definition.created_at),
            status: state,
            paused: progress.is_paused,
            generation: progress.generation,
            holder: progress.wake.as_ref().and_then(|wake| wake.holder.clone()),
            leased_streams: config.is_pool().then_some(status.leased_streams),
            pending_streams: *pending_streams,
            pending_since: status.pending_since.map(time),
            next_attempt_at: status.next_attempt.filter(|_| !is_paused).map(time),
            last_error: last_error.clone(),
            last_response: status.last_response.clone().filter(|_| self.shows_responses),
        }
    }
}
