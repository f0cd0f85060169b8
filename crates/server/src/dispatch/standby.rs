//! The requests to a node that does not own the object store yet. By the column [`Serve`] of the
//! route table, it answers them itself, serves them over its uplink (`via_uplink.rs`), or proxies
//! them (`via_proxy.rs`). It has no engine.
//!
//! After the promotion, `service.rs` gives requests to an [`OwnerService`] with the same limits, so
//! connections stay open. With `--forward-moved`, requests begin in `forward_moved.rs`.

mod link;
mod monitor;
mod reads;
mod room;
mod via_proxy;
mod via_uplink;
mod welcome;

use std::sync::{Arc, OnceLock};

use headwater_core::access::{Action, Subject};
use headwater_core::wire::path;
use headwater_engine::Engine;
use headwater_engine::token::ROOT;
use http::request::Parts;
use http::{Method, StatusCode};
use tokio::sync::watch;
use tokio::time::Instant;

use self::link::Link;
use self::via_proxy::{Forwarded, Forwarder};
use super::owner::OwnerService;
use super::proxy::pool::Pool;
use super::proxy::relay::MovedTo;
use super::uplink::identity::standby_options;
use crate::api::handlers::{metrics, refusals};
use crate::api::route::{Bound, Handler, Recorded, Route, RouteName, Serve};
use crate::api::table::{self, RouteNo};
use crate::api::{App, Node};
use crate::auth::Denied;
use crate::http::request::validation;
use crate::http::{Failure, Peer, Reply, RequestBody};
use crate::node::cluster::Cluster;
use crate::node::owner_handle::OwnerState;
use crate::pipeline::Routing;

/// What a worker needs as a standby.
pub(super) struct Standby {
    pub(super) app: Arc<App>,
    pub(super) cluster: Arc<Cluster>,
    pool: Arc<Pool>,
    link: watch::Sender<Link>,
    owner_state: Arc<OwnerState>,
    promoted: OnceLock<Arc<OwnerService>>,
}

impl Standby {
    pub(super) fn new(
        app: &Arc<App>,
        cluster: Arc<Cluster>,
        pool: Arc<Pool>,
        owner_state: Arc<OwnerState>,
    ) -> Arc<Self> {
        let (app, link) = (Arc::clone(app), watch::Sender::new(Link::Down(link::STARTING.into())));
        Arc::new(Self { app, cluster, pool, link, owner_state, promoted: OnceLock::new() })
    }

    /// The standby of another worker, which has connections of its own.
    pub(super) fn for_worker(&self, app: &Arc<App>) -> Arc<Self> {
        let cluster = Arc::clone(&self.cluster);
        Self::new(app, cluster, self.pool.for_worker(), Arc::clone(&self.owner_state))
    }

    /// Starts the tasks that keep the uplink open, and that report reads to the owner.
    pub(super) fn start_tasks(self: &Arc<Self>) {
        drop(tokio::spawn(Arc::clone(self).keep_uplink()));
        drop(tokio::spawn(Arc::clone(self).keep_reporting_reads()));
    }

    /// Closes the connections to the owner that no request has used recently.
    pub(super) fn close_idle_connections(&self) {
        self.pool.close_idle(self.app.config.idle_timeout);
    }

    /// What serves the requests of this worker after the promotion.
    pub(super) fn successor(&self, engine: &Arc<Engine>) -> &Arc<OwnerService> {
        self.promoted.get_or_init(|| OwnerService::new(&self.app, engine, &self.owner_state))
    }

    pub(super) fn node(&self) -> Node {
        Node::Standby(Arc::clone(&self.cluster))
    }

    /// Like [`OwnerService::answer`].
    pub(super) async fn answer(
        self: Arc<Self>,
        mut head: Parts,
        mut body: RequestBody,
        peer: Option<Peer>,
    ) -> Reply {
        if let Some(peer) = peer {
            head.extensions.insert(peer);
        }
        let (app, began, mut routing) = (&self.app, Instant::now(), Routing::default());
        let mut reply = 'reply: {
            let answer = match Self::find_route(&mut head) {
                Err(failure) => Err(failure),
                Ok(_) if head.method == Method::OPTIONS => {
                    Ok(standby_options(&head.headers, &app.config, &self.cluster))
                }
                Ok(route)
                    if let Some(handler) =
                        route.and_then(|no| self.own_handler(&head, no.route())) =>
                {
                    let node = self.node();
                    let bind = |_| Bound::ThisNode(handler, &node);
                    Box::pin(app.serve(&mut head, &mut body, &mut routing, bind)).await
                }
                Ok(route) => {
                    if let Some(reply) = self.ask_owner(&mut head, &mut body, route, began).await {
                        break 'reply reply;
                    }
                    let owner = Arc::clone(self.successor(self.cluster.promoted().await));
                    return Box::pin(owner.answer(head, body, peer)).await;
                }
            };
            app.reply(answer, &mut head, &body, &routing, began)
        };
        if !body.is_end() || reply.status() == StatusCode::TOO_MANY_REQUESTS {
            Box::pin(app.discard_and_delay(body, &head, &mut reply)).await;
        }
        reply
    }

    /// Fails if the request cannot be passed on. The owner may know routes that this node does not.
    pub(super) fn find_route(head: &mut Parts) -> Result<Option<RouteNo>, Failure> {
        validation::validate(head)?;
        match path::parse(head.uri.path()) {
            _ if head.method == Method::OPTIONS => Ok(None),
            Err(invalid) if !head.uri.path().starts_with('/') => Err(invalid.into()),
            target => Ok(target.ok().and_then(|target| table::find(&head.method, &target).ok())),
        }
    }

    /// The handler, if this node can answer without the owner. It knows the root key and JWTs. Its
    /// copy of the API keys may be out of date.
    fn own_handler(&self, head: &Parts, route: &'static Route) -> Option<&'static Handler<Node>> {
        let (Serve::ThisNode(handler), config) = (&route.serve, &self.app.config) else {
            return None;
        };
        let is_own = match (route.name, self.app.access.auth()) {
            (RouteName::Metrics, Some(auth)) if !config.public_metrics => {
                match auth.admit(head, self.cluster.own_time().wall, Action::Admin, Subject::Node) {
                    Ok(principal) => principal.key_id().is_none_or(|id| id == ROOT),
                    Err(denied) => !matches!(denied, Denied::Invalid(_)),
                }
            }
            // The page also loads without an owner, unless its requests would be redirected.
            (RouteName::Console, _) => !(config.console && config.store.redirect),
            (RouteName::Version, _) => !config.console,
            _ => true,
        };
        is_own.then_some(handler)
    }

    /// `None` if this node has become the owner. The body is unread then, as after a response with
    /// [`MovedTo`].
    pub(super) async fn ask_owner(
        &self,
        head: &mut Parts,
        body: &mut RequestBody,
        route: Option<RouteNo>,
        began: Instant,
    ) -> Option<Reply> {
        let Self { app, cluster, pool, .. } = self;
        let (is_scrape, is_live) = route.map_or((false, false), |no| {
            (no.route().name == RouteName::Metrics, no.route().is_live(head))
        });
        body.charge_to(|| app.access.tenant_of(head));
        // The memory of a body that was read for the uplink, and is sent again.
        let mut body_memory = None;
        let served = self.serve_over_uplink(head, body, &mut body_memory, route).await;
        let head = &*head;
        let forwarded = match served {
            Ok(answer) => answer.map(Forwarded::Own),
            Err(reason) => {
                let redirects = app.config.store.redirect && !is_scrape;
                let is_recorded = route.is_some_and(|no| no.route().audit_log != Recorded::Never);
                // The 421 of a revocation is about a key, and not about a bucket.
                let follows_moves = app.config.store.forward_moved
                    && route.is_some_and(|no| no.route().name != RouteName::RevokeKey);
                let forwarder = Forwarder {
                    app,
                    cluster,
                    pool,
                    head,
                    is_live,
                    is_recorded,
                    redirects,
                    follows_moves,
                };
                let forwarded = Box::pin(forwarder.run(body)).await;
                if let Ok(Forwarded::Response(_)) = forwarded {
                    app.telemetry.worker().proxied(reason).add(1);
                }
                forwarded
            }
        };
        let lists_refusals = head.method == Method::GET
            && route.is_some_and(|no| no.route().name == RouteName::Refusals);
        let mut ids = None;
        let mut finish = |answer: Result<Reply, _>| {
            let mut reply = answer.unwrap_or_else(|failure| app.refuse(failure, head, &mut ids));
            app.finish(&mut reply, head);
            reply
        };
        let reply = match forwarded {
            Ok(Forwarded::Response(reply)) if reply.extensions().get::<MovedTo>().is_some() => {
                return Some(reply);
            }
            // The owner has accepted the API key of the scraper.
            Ok(Forwarded::Response(reply)) if is_scrape && reply.status().is_success() => {
                finish(Box::pin(metrics::scrape(&self.node(), app, head)).await)
            }
            Ok(Forwarded::Response(reply)) if lists_refusals && reply.status().is_success() => {
                let metrics = app.telemetry.metrics();
                finish(Box::pin(refusals::add_to_those_of_owner(reply, metrics)).await)
            }
            Ok(Forwarded::Response(reply)) => reply,
            Ok(Forwarded::Own(reply)) => finish(Ok(reply)),
            Ok(Forwarded::Promoted) => return None,
            Err(failure) => finish(Err(failure)),
        };
        app.note(head, &reply, route, began.elapsed(), ids);
        Some(reply)
    }
}
