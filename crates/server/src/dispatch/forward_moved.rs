//! `--forward-moved`: serves a request in this cluster, or passes it on to the cluster that has its
//! bucket since a split (`protocol.md` §30.5). Owners and standbys do this.
//!
//! An owner has the placement. A standby asks its owner, and remembers each 421. `nodes.rs` finds
//! the nodes of the other cluster, and `send.rs` passes the request on.

mod nodes;
mod send;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::BucketId;
use headwater_core::refusal::Refusal;
use headwater_core::wire::headers::STREAM_FORKED_FROM;
use headwater_core::wire::problem::Effect;
use headwater_core::wire::query;
use headwater_engine::Engine;
use headwater_uplink::RETRY_PAUSE;
use http::StatusCode;
use parking_lot::RwLock;
use tokio::time::{Instant, sleep, sleep_until};

use self::nodes::OtherClusters;
use super::member::Member;
use super::owner::OwnerService;
use super::placement;
use super::proxy::pool::ConnectionPool;
use super::proxy::relay::{Held, MovedTo};
use super::proxy::{headers, hold};
use super::standby::Standby;
use crate::api::route::{InCluster, Serve};
use crate::api::table::RouteNo;
use crate::auth::Principal;
use crate::common::certificates::Current;
use crate::config::Config;
use crate::http::request::substitute::Substitute;
use crate::http::{Failure, Head, Peer, Reply, RequestBody};
use crate::node::cluster::Cluster;
use crate::node::owner_handle::audit_log::RecordedRequest;
use crate::pipeline::Routing;

/// The most buckets whose cluster a standby remembers. Beyond it, the owner is asked again.
const KNOWN_BUCKETS_MAX: usize = 16_384;

/// What a worker needs to reach other clusters.
pub(super) struct Forwarding {
    /// Separate from the connections to the owner, which the buckets of this cluster need.
    pool: Arc<ConnectionPool>,
    clusters: Arc<OtherClusters>,
    /// The store of each bucket that the owner has refused. A bucket never returns.
    known_buckets: Arc<RwLock<HashMap<String, Arc<str>>>>,
}

impl Forwarding {
    pub(super) fn new(
        config: &Config,
        cluster: &Arc<Cluster>,
        tls: Option<Current>,
        connections_max: usize,
    ) -> Self {
        Self {
            pool: ConnectionPool::new(
                tls.clone(),
                Some(Arc::clone(&cluster.identity)),
                connections_max,
            ),
            clusters: Arc::new(OtherClusters::new(config, cluster, tls)),
            known_buckets: Arc::default(),
        }
    }

    pub(super) fn for_worker(&self) -> Self {
        Self {
            pool: self.pool.for_worker(),
            clusters: Arc::clone(&self.clusters),
            known_buckets: Arc::clone(&self.known_buckets),
        }
    }

    pub(super) fn free_unused(&self, idle_timeout: Duration) {
        self.pool.close_idle(idle_timeout);
        self.clusters.forget_unused();
    }

    /// Answers a request in either role and for the buckets of all clusters.
    pub(super) async fn answer(
        self: Arc<Self>,
        node: Arc<Member>,
        mut head: Head,
        mut body: RequestBody,
        peer: Option<Peer>,
    ) -> Reply {
        let route = Standby::find_route(&mut head).ok().flatten();
        let route = route.filter(|no| !matches!(no.route().serve, Serve::ThisNode(_)));
        let Some(route) = route else {
            return match node.owner().cloned() {
                Some(owner) => Box::pin(owner.answer(head, body, peer)).await,
                None => Box::pin(node.answer_as_standby(head, body, peer)).await,
            };
        };
        if let Some(peer) = peer {
            head.extensions.insert(peer);
        }
        if route.route().is_live(&head) {
            head.extensions.insert(Substitute::default());
        }
        let began = Instant::now();
        let mut routed = Routed { node: &node, forwarding: &self, head: &mut head, route, began };
        let mut reply = routed.answer(&mut body).await;
        if !body.is_end() || reply.status() == StatusCode::TOO_MANY_REQUESTS {
            Box::pin(node.app.discard_and_delay(body, &head, &mut reply)).await;
        }
        reply
    }

    fn remember(&self, bucket: &str, store: &Arc<str>) {
        let mut known = self.known_buckets.write();
        if known.len() >= KNOWN_BUCKETS_MAX {
            known.clear();
        }
        known.insert(bucket.to_owned(), Arc::clone(store));
    }
}

/// A request that another cluster may have to answer.
struct Routed<'a> {
    node: &'a Member,
    forwarding: &'a Forwarding,
    head: &'a mut Head,
    route: RouteNo,
    began: Instant,
}

/// What this cluster has done with a request. Without an answer, the body is unread again.
enum Attempt {
    Answered(Reply),
    Fenced,
    /// The cluster with this store has the bucket, or knows where it is.
    Moved(Arc<str>),
    /// This node has become the owner.
    Promoted,
}

impl Routed<'_> {
    async fn answer(&mut self, body: &mut RequestBody) -> Reply {
        let app = &self.node.app;
        let mut fenced_at = None;
        let failure = loop {
            let attempt = match self.node.owner() {
                Some(owner) => self.attempt_as_owner(owner, body).await,
                None => Box::pin(self.attempt_as_standby(body)).await,
            };
            match attempt {
                Attempt::Answered(reply) => return reply,
                Attempt::Promoted => {}
                Attempt::Fenced => {
                    let since = *fenced_at.get_or_insert_with(Instant::now);
                    if let Err(failure) = Box::pin(self.hold(body, since)).await {
                        break failure;
                    }
                }
                Attempt::Moved(store) => match Box::pin(self.forward(store, body)).await {
                    Ok(reply) => {
                        app.telemetry.worker().forwarded.add(1);
                        app.note(self.head, &reply, Some(self.route), self.began.elapsed(), None);
                        return reply;
                    }
                    Err(failure) => {
                        app.telemetry.worker().not_forwarded.add(1);
                        break failure;
                    }
                },
            }
        };
        app.reply(Err(failure), self.head, body, &Routing::of(self.route), self.began)
    }

    async fn attempt_as_owner(&mut self, owner: &OwnerService, body: &mut RequestBody) -> Attempt {
        let engine = &owner.owner.engine;
        if let Some(store) = self.cluster_by_query(engine) {
            return Attempt::Moved(store);
        }
        // A standby holds and forwards its requests itself.
        let is_repeatable = !headers::is_from_standby(self.head);
        if is_repeatable {
            body.begin_attempt();
        }
        let mut routing = Routing::before_forwarding();
        let answer =
            owner.app.serve(self.head, body, &mut routing, |route| owner.bind(route)).await;
        let answer = placement::or_substitute(self.head, answer);
        if is_repeatable
            && let Err(failure) = &answer
            && let Some(attempt) = self.refused_by_split(engine, failure)
            && let Some(bytes) = body.end_attempt()
        {
            body.put_back(bytes);
            self.head.extensions.remove::<Arc<Principal>>();
            self.head.extensions.remove::<Arc<RecordedRequest>>();
            return attempt;
        }
        Attempt::Answered(owner.app.reply(answer, self.head, body, &routing, self.began))
    }

    /// The other cluster that a request without a bucket in its path asks for.
    fn cluster_by_query(&self, engine: &Engine) -> Option<Arc<str>> {
        let bucket = match self.route.route().in_cluster {
            _ if self.head.bucket().is_some() => return None,
            InCluster::OfBaseSurface => BucketId::base(),
            _ => BucketId::parse(&query::first(self.head.uri.query(), "bucket")?).ok()?,
        };
        engine.placement()?.elsewhere(bucket.as_str()).cloned()
    }

    fn refused_by_split(&self, engine: &Engine, failure: &Failure) -> Option<Attempt> {
        match failure {
            Failure::Refused(Refusal::BucketMoved { store }) => {
                Some(Attempt::Moved(Arc::clone(store)))
            }
            Failure::Refused(Refusal::Fenced) => Some(Attempt::Fenced),
            // An append to many streams reports the fence like an error of the log.
            Failure::Broken(_) if failure.summary().effect == Some(Effect::NotApplied) => {
                engine.check_bucket(|| self.head.bucket()).is_err().then_some(Attempt::Fenced)
            }
            _ => None,
        }
    }

    async fn attempt_as_standby(&mut self, body: &mut RequestBody) -> Attempt {
        let known = |bucket: &str| self.forwarding.known_buckets.read().get(bucket).cloned();
        if let Some(store) = self.head.bucket().and_then(known) {
            return Attempt::Moved(store);
        }
        // The source of a split may have another way to the bucket than this cluster will have.
        let asks_source = self.node.cluster.role().source_claim().is_some();
        let asked = self.node.standby.ask_owner(self.head, body, Some(self.route), self.began);
        let Some(mut reply) = asked.await else { return Attempt::Promoted };
        let Some(MovedTo(store)) = reply.extensions_mut().remove() else {
            return Attempt::Answered(reply);
        };
        // The refusal of a fork may be about the bucket of its source.
        let is_fork = self.head.headers.contains_key(STREAM_FORKED_FROM);
        if let Some(bucket) = self.head.bucket().filter(|_| !is_fork && !asks_source) {
            self.forwarding.remember(bucket, &store);
        }
        Attempt::Moved(store)
    }

    /// Waits for the next attempt of a request that the fence has refused `since` then.
    async fn hold(&self, body: &mut RequestBody, since: Instant) -> Result<(), Failure> {
        let app = &self.node.app;
        let _permits = Held::for_other_cluster(app, self.head, body, self.is_live())?;
        let deadline = since + hold::time(&app.config, self.is_live());
        tokio::select! {
            biased;
            failure = hold::cancelled(&app.shutdown, self.head) => Err(failure),
            () = sleep_until(deadline) => Err(Refusal::Fenced.into()),
            () = sleep(RETRY_PAUSE) => Ok(()),
        }
    }

    fn is_live(&self) -> bool {
        self.route.route().is_live(self.head)
    }
}
