//! Passes one request on to another cluster. As on the way to an owner, a write is sent again only
//! if it was not applied.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::refusal::Refusal;
use headwater_core::wire::problem::Effect;
use headwater_uplink::RETRY_PAUSE;
use http::HeaderMap;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::Routed;
use super::nodes::OtherNode;
use crate::api::route::Recorded;
use crate::common::limits::{ConnectionShare, Tenant};
use crate::dispatch::proxy::long_poll::LongPoll;
use crate::dispatch::proxy::pool::Permit;
use crate::dispatch::proxy::relay::{Failed, Held, Relay};
use crate::dispatch::proxy::{client_address, events, headers, hold, response};
use crate::http::request::client::client;
use crate::http::request::head::{is_get, is_read};
use crate::http::{Failure, HandlerResult, Reply, RequestBody};
use crate::node::cluster::Claim;

/// How often a request may be passed from one cluster to another.
const HOPS_MAX: usize = 8;

/// The pause before a request that no node has answered looks for a node again.
const CHOICE_PAUSE: Duration = Duration::from_millis(50);

impl Routed<'_> {
    /// The response of the cluster at `store`.
    pub(super) async fn forward(&self, store: Arc<str>, body: &mut RequestBody) -> HandlerResult {
        let app = &self.node.app;
        if headers::hops(self.head) >= HOPS_MAX || headers::has_passed(self.head, &store) {
            return Err(Refusal::BucketMoved { store }.into());
        }
        // The body of a `GET` has no meaning, and could not be sent again.
        let body = if is_get(&self.head.method) { &mut RequestBody::empty() } else { body };
        let mut held = Held::for_other_cluster(app, self.head, body, self.is_live())?;
        let reply = self.send(&store, &mut held).await?;
        // The idle connection of a stranger must not count for the moved buckets.
        if reply.status().is_client_error()
            && let Some(share) = self.head.extensions.get::<Arc<ConnectionShare>>()
        {
            share.release();
        }
        // The request needs buckets of both clusters, as a fork can.
        if response::has_moved_here(&app.config, &reply) {
            return Err(Refusal::BucketMoved { store }.into());
        }
        Ok(events::with_regular_end(reply, self.head, &app.shutdown))
    }

    /// Tries the nodes of the cluster until one answers.
    async fn send(&self, store: &Arc<str>, held: &mut Held<'_>) -> HandlerResult {
        let app = &self.node.app;
        let mut deadline = Instant::now() + app.config.store.timeout;
        let mut is_extended = false;
        loop {
            let began = Instant::now();
            let permit = self.permit()?;
            let chosen = self.forwarding.clusters.choose(store, self.is_recorded());
            let attempt = match &chosen {
                Ok((node, claim)) => {
                    Box::pin(self.attempt(node, *claim, permit, held, deadline)).await
                }
                Err(reason) => Err(Failed::Unsent(reason.clone())),
            };
            let failed = match attempt {
                Ok(reply) => return Ok(reply),
                Err(failed) => failed,
            };
            let was_sent = !matches!(failed, Failed::Unsent(_));
            if was_sent
                && !is_extended
                && let Ok((node, _)) = &chosen
            {
                deadline = self.extended(deadline, node, held.client_wait.since(began));
                is_extended = true;
            }
            let (reason, pause) = match failed {
                Failed::Refused(failure) => return Err(failure),
                Failed::Draining if held.rewind() => continue,
                Failed::Draining => return Err(Failure::connection_closing().closing()),
                Failed::Unanswered(reason) if !is_read(&self.head.method, &self.head.uri) => {
                    return Err(unavailable(store, &reason, Effect::Unknown));
                }
                Failed::Declined(reason) => (reason, RETRY_PAUSE),
                Failed::Unsent(reason) | Failed::Unanswered(reason) => (reason, CHOICE_PAUSE),
            };
            if !held.rewind() {
                return Err(unavailable(store, &reason, Effect::NotApplied));
            }
            let _while_it_waits = self.permit()?;
            tokio::select! {
                biased;
                failure = hold::cancelled(&app.shutdown, self.head) => return Err(failure),
                () = sleep_until(deadline) => {
                    tracing::warn!(%store, reason, "cannot pass a request on to another cluster");
                    let failure = unavailable(store, &reason, Effect::NotApplied);
                    return Err(failure.named("store-timeout"));
                }
                () = sleep(pause) => {}
            }
        }
    }

    /// The deadline after the first attempt that has reached a node. The time that a live read has
    /// waited there for data does not count, nor the time of the client's `upload`.
    fn extended(&self, deadline: Instant, node: &OtherNode, upload: Duration) -> Instant {
        if self.is_live() {
            deadline.max(node.answered_at() + self.node.app.config.store.timeout)
        } else {
            deadline + upload
        }
    }

    /// No moved bucket can take all connections to other clusters.
    fn permit(&self) -> Result<Permit, Failure> {
        let pool = &self.forwarding.pool;
        let tenant = Tenant::named(self.head.bucket().unwrap_or_default());
        pool.permit(tenant, self.is_live()).map_err(|_about_the_owner| {
            let detail = "The bucket has its share of this node's connections to other clusters.";
            Failure::busy(detail, pool.connections_max()).named("max-connections").closing()
        })
    }

    async fn attempt(
        &self,
        node: &Arc<OtherNode>,
        claim: Claim,
        permit: Permit,
        held: &mut Held<'_>,
        deadline: Instant,
    ) -> Result<Reply, Failed> {
        let app = &*self.node.app;
        let pool = &self.forwarding.pool;
        let url = &node.url;
        let mut headers = self.headers(node, claim).await;
        let connection = match pool.take(claim) {
            Some(idle) => Ok(idle),
            None => timeout_at(deadline, Box::pin(pool.connect(url, claim)))
                .await
                .unwrap_or_else(|elapsed| Err(elapsed.into())),
        };
        let connection = connection.map_err(|error| {
            node.avoid();
            Failed::Unsent(format!("cannot connect to {url}: {error}"))
        })?;
        let relay = Relay { app, pool, head: self.head, is_live: self.is_live(), url };
        let poll = LongPoll::of(self.head, relay.is_live, &app.shutdown);
        poll.prepare(&mut headers);
        let mut reply = tokio::select! {
            biased;
            reply = relay.run(connection, permit, headers, held, interrupted(node)) => reply,
            failure = hold::client_left(self.head) => Err(Failed::Refused(failure)),
            () = poll.is_over(&app.shutdown) => Err(Failed::Draining),
            reason = interrupted(node) => Err(Failed::Unanswered(reason.into())),
            () = sleep(app.config.response_max_duration) => {
                Err(Failed::Unanswered(format!("{url} has not answered in time")))
            }
        }?;
        poll.finish(&mut reply);
        response::declined(self.head, &reply).map_or(Ok(reply), |why| Err(Failed::Declined(why)))
    }

    async fn headers(&self, node: &OtherNode, claim: Claim) -> HeaderMap {
        let config = &self.node.app.config;
        let cluster = &self.node.cluster;
        let own_store = &self.forwarding.clusters.own_store;
        let mut headers = headers::for_other_cluster(config, self.head, &node.url, own_store);
        if !self.is_recorded() {
            return headers;
        }
        client_address::wait_for_registration(cluster).await;
        let address = match self.node.owner() {
            Some(it) => Box::pin(it.owner.client_address(config, self.head)).await,
            None => client(config, self.head).map(|client| client.address),
        };
        if let Some(address) = address {
            client_address::add_for_other_cluster(&mut headers, address, cluster, claim, own_store);
        }
        headers
    }

    /// Whether the audit log records the request. Only an owner can check who names its client.
    fn is_recorded(&self) -> bool {
        self.route.route().audit_log != Recorded::Never
    }
}

/// Resolves when `node` must not be waited for any longer, with the reason.
fn interrupted(node: &Arc<OtherNode>) -> impl Future<Output = &'static str> + use<> {
    let node = Arc::clone(node);
    async move {
        node.silent().await;
        "its node has stopped answering"
    }
}

fn unavailable(store: &str, reason: &str, effect: Effect) -> Failure {
    let detail = format!("This node has no response from the cluster at {store}: {reason}.");
    Failure::unavailable("Cluster unavailable", detail).with_effect(effect)
}
