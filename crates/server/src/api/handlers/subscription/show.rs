//! Shows and lists subscriptions (`protocol.md` §25).

use headwater_contract::{
    self as contract, LinkedStream, Page, Quota, SubscriptionEntry, SubscriptionListing,
    SubscriptionQuotas, SubscriptionState, SubscriptionType, Webhook, WebhookSigning,
};
use headwater_core::access::{Action, Subject};
use headwater_core::ids::{BucketId, NodeTime, SubscriptionName};
use headwater_core::lifetime::rfc3339;
use headwater_core::state::{ClockStep, wall_at};
use headwater_core::subscription::{EXPIRY_ERROR, Link};
use headwater_core::values::Destination;
use headwater_core::wire::path;
use headwater_core::wire::query::{ListingQuery, wants_active};
use headwater_engine::{PoolStream, SubscriptionStatus};
use http::StatusCode;

use super::access::{check_streams, may_see, visible_subscription};
use super::pending_messages::add_pending_messages;
use super::permissions::SubscriberPermissions;
use super::{or_refuse, settle_pending};
use crate::api::{App, Call};
use crate::http::request::client::absolute;
use crate::http::{Failure, HandlerResult, Head, respond};
use crate::node::OwnerHandle;
use crate::node::wake::links_json;
use crate::node::wake::signing::SigningKey;

/// Replaces the error of a worker for a credential that may not read it.
const HIDDEN_ERROR: &str = "its worker has reported an error, which needs admin on the bucket";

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
pub(super) async fn with_links(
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
    let uncounted = links.iter().enumerate();
    let uncounted = uncounted.filter_map(|(at, it)| Some((at, subscriptions.uncounted_now(it)?)));
    let uncounted: Vec<_> = uncounted.collect();
    let describer = Describer::new(owner, app, head, name.bucket()).await?;
    for (stream, state) in streams.iter_mut().zip(of_pool) {
        describer.add_pool_state(stream, state);
    }
    // All that the response shows has been read by now, and is durable after this wait.
    let uncounted = owner.engine.log.after_whole_log(Ok(uncounted)).wait().await??;
    Box::pin(add_pending_messages(owner, name.bucket(), uncounted, &mut streams)).await;
    let shown = contract::Subscription {
        entry: describer.describe(&status),
        streams,
        page: Page::new(links.last().filter(|_| has_more).map(|it| it.name.local().to_owned())),
    };
    Ok(respond::json(StatusCode::OK, &shown))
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

/// Writes subscriptions as JSON.
struct Describer {
    steps: Vec<ClockStep>,
    signing: WebhookSigning,
    is_server_paused: bool,
    /// A receiver can be in a private network, so only the operator may read its responses.
    shows_responses: bool,
    /// The error of a worker can quote its credentials, so only an admin of the bucket may read it.
    shows_worker_errors: bool,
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
            shows_worker_errors: permissions.has(Action::Admin, Subject::Bucket(bucket)),
        })
    }

    fn time(&self, at: NodeTime) -> String {
        rfc3339(wall_at(&self.steps, at))
    }

    /// The error of a stall, as far as the credential may read it.
    fn stall_error<'a>(&self, error: &'a str) -> &'a str {
        if self.shows_worker_errors || error == EXPIRY_ERROR { error } else { HIDDEN_ERROR }
    }

    fn add_pool_state(&self, stream: &mut LinkedStream, state: PoolStream) {
        let PoolStream { holder, attempt, last_stall, retry_after_ms, alarm } = state;
        stream.holder = Some(holder.as_ref().map(|(worker, _)| (**worker).to_owned()));
        stream.leased_since = Some(holder.map(|(_, since)| self.time(since)));
        stream.attempt = Some(attempt);
        stream.alarm_at_ms = Some(alarm.map(|at| at.0));
        if stream.has_pending || attempt > 1 {
            stream.retry_after_ms = Some(retry_after_ms);
            stream.last_worker = Some(last_stall.as_ref().map(|last| (*last.worker).to_owned()));
            // Clients would blame a new message for the error of an alarm.
            let last_stall = last_stall.filter(|last| last.had_messages || !stream.has_pending);
            let error = last_stall.and_then(|last| last.error);
            stream.last_error = Some(error.map(|error| self.stall_error(&error).to_owned()));
        }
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
        let last_error = last_error.as_ref().map(|problem| match &status.stall_error {
            Some(error) => format!("{problem}: {}", self.stall_error(error)),
            None => problem.clone(),
        });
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
            alarms: config.is_pool().then_some(status.alarms),
            alarm_late_ms: config.is_pool().then_some(status.alarm_late_ms),
            pending_streams: *pending_streams,
            pending_since: status.pending_since.map(time),
            next_attempt_at: status.next_attempt.filter(|_| !is_paused).map(time),
            last_error,
            last_response: status.last_response.clone().filter(|_| self.shows_responses),
        }
    }
}
