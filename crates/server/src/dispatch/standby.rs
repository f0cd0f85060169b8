//! The requests to a node that does not own the object store yet. By the column [`Serve`] of the
//! route table, it answers them itself, serves them over its uplink (`via_uplink.rs`), or proxies
//! them (`via_proxy.rs`). It has no engine.

mod link;
mod monitor;
mod reads;
mod via_proxy;
mod via_uplink;
mod welcome;

use std::sync::Arc;

use headwater_core::access::{Action, Subject};
use headwater_engine::token::ROOT;
use http::Method;
use tokio::sync::watch;
use tokio::time::Instant;

use self::link::Link;
use self::via_proxy::{Forwarded, Forwarder};
use super::proxy::pool::ConnectionPool;
use super::proxy::relay::MovedTo;
use super::uplink::identity::standby_options;
use crate::api::route::{Bound, Handler, InCluster, Recorded, Route, Serve};
use crate::api::table::{self, RouteNo};
use crate::api::{App, Call, Node};
use crate::auth::Denied;
use crate::http::access::permission::Permission;
use crate::http::request::validation;
use crate::http::response::respond::nothing_here;
use crate::http::{Failure, HandlerResult, Head, Reply, RequestBody};
use crate::node::cluster::Cluster;
use crate::pipeline::Routing;

/// What a worker needs as a standby.
pub(super) struct Standby {
    app: Arc<App>,
    cluster: Arc<Cluster>,
    pool: Arc<ConnectionPool>,
    link: watch::Sender<Link>,
}

impl Standby {
    pub(super) fn new(
        app: &Arc<App>,
        cluster: &Arc<Cluster>,
        pool: &Arc<ConnectionPool>,
    ) -> Arc<Self> {
        Arc::new(Self {
            app: Arc::clone(app),
            cluster: Arc::clone(cluster),
            pool: Arc::clone(pool),
            link: watch::Sender::new(Link::Down(link::STARTING.into())),
        })
    }

    /// Starts the tasks that keep the uplink open, and that report reads to the owner.
    pub(super) fn start_tasks(self: &Arc<Self>) {
        drop(tokio::spawn(Arc::clone(self).keep_uplink()));
        drop(tokio::spawn(Arc::clone(self).keep_reporting_reads()));
    }

    pub(super) fn node(&self) -> Node {
        Node::Standby(Arc::clone(&self.cluster))
    }

    /// `None` if this node has become the owner. The body is unread then.
    pub(super) async fn answer(&self, head: &mut Head, body: &mut RequestBody) -> Option<Reply> {
        let (app, began, mut routing) = (&self.app, Instant::now(), Routing::default());
        let answer = match Self::find_route(head) {
            Err(failure) => Err(failure),
            Ok(_) if head.method == Method::OPTIONS => {
                Ok(standby_options(&head.headers, &app.config, &self.cluster))
            }
            Ok(route)
                if let Some(handler) = route.and_then(|no| self.own_handler(head, no.route())) =>
            {
                let node = self.node();
                let bind = |_| Bound::ThisNode(handler, &node);
                Box::pin(app.serve(head, body, &mut routing, bind)).await
            }
            Ok(route) => return self.ask_owner(head, body, route, began).await,
        };
        Some(app.reply(answer, head, body, &routing, began))
    }

    /// Fails if the request cannot be passed on. The owner may know routes that this node does not.
    pub(super) fn find_route(head: &mut Head) -> Result<Option<RouteNo>, Failure> {
        validation::validate(head)?;
        match head.valid_target() {
            _ if head.method == Method::OPTIONS => Ok(None),
            Err(invalid) if !head.uri.path().starts_with('/') => Err(invalid),
            target => Ok(target.ok().and_then(|target| table::find(&head.method, target).ok())),
        }
    }

    /// The handler, if this node can answer without the owner.
    fn own_handler(&self, head: &Head, route: &'static Route) -> Option<&'static Handler<Node>> {
        let Serve::ThisNode(handler) = &route.serve else { return None };
        let is_own = match route.in_cluster {
            InCluster::LeftToOwnerIf(applies) => !applies(&self.app.config),
            InCluster::OwnerChecksKey => self.can_check_credential(head, route),
            _ => true,
        };
        is_own.then_some(handler)
    }

    /// A standby knows the root key and JWTs. Its copy of the API keys may be out of date.
    fn can_check_credential(&self, head: &Head, route: &Route) -> bool {
        let is_public = route.permission == Permission::Metrics && self.app.config.public_metrics;
        let Some(auth) = self.app.access.auth().filter(|_| !is_public) else { return true };
        match auth.admit(head, self.cluster.own_time().wall, Action::Admin, Subject::Node) {
            Ok(principal) => principal.key_id().is_none_or(|id| id == ROOT),
            Err(denied) => !matches!(denied, Denied::Invalid(_)),
        }
    }

    /// Like [`Self::answer`]. The body is also unread after a response with [`MovedTo`].
    pub(super) async fn ask_owner(
        &self,
        head: &mut Head,
        body: &mut RequestBody,
        route: Option<RouteNo>,
        began: Instant,
    ) -> Option<Reply> {
        let app = &self.app;
        body.charge_to(|| app.access.tenant_of(head));
        // The memory of a body that was read for the uplink, and is sent again.
        let mut body_memory = None;
        let served = self.serve_over_uplink(head, body, &mut body_memory, route).await;
        let head = &*head;
        let forwarded = match served {
            Ok(answer) => answer.map(Forwarded::Own),
            Err(reason) => {
                let forwarder = self.forwarder(head, route.map(RouteNo::route));
                let forwarded = Box::pin(forwarder.run(body)).await;
                if let Ok(Forwarded::Response(_)) = forwarded {
                    app.telemetry.worker().proxied(reason).add(1);
                }
                forwarded
            }
        };
        let mut ids = None;
        let mut finish = |answer: HandlerResult| {
            let mut reply = answer.unwrap_or_else(|failure| app.refuse(failure, head, &mut ids));
            app.finish(&mut reply, head);
            reply
        };
        let reply = match forwarded {
            Ok(Forwarded::Response(reply)) if reply.extensions().get::<MovedTo>().is_some() => {
                return Some(reply);
            }
            Ok(Forwarded::Response(reply)) => {
                let route = route.filter(|_| reply.status().is_success()).map(RouteNo::route);
                match route.map(|route| (route, route.in_cluster)) {
                    Some((route, InCluster::OwnerChecksKey)) => {
                        finish(Box::pin(self.answer_admitted(route, head, body)).await)
                    }
                    Some((_, InCluster::StandbyAdds(add))) if head.method == Method::GET => {
                        finish(add(app, reply).await)
                    }
                    _ => reply,
                }
            }
            Ok(Forwarded::Own(reply)) => finish(Ok(reply)),
            Ok(Forwarded::Promoted) => return None,
            Err(failure) => finish(Err(failure)),
        };
        app.note(head, &reply, route, began.elapsed(), ids);
        Some(reply)
    }

    fn forwarder<'a>(&'a self, head: &'a Head, route: Option<&Route>) -> Forwarder<'a> {
        let Self { app, cluster, pool, .. } = self;
        let (in_cluster, store) = (route.map(|route| route.in_cluster), &app.config.store);
        Forwarder {
            app,
            cluster,
            pool,
            head,
            is_live: route.is_some_and(|route| route.is_live(head)),
            is_recorded: route.is_some_and(|route| route.audit_log != Recorded::Never),
            redirects: store.redirect && !matches!(in_cluster, Some(InCluster::OwnerChecksKey)),
            follows_moves: store.forward_moved
                && !matches!(in_cluster, None | Some(InCluster::NeverForwarded)),
        }
    }

    /// Runs this node's handler for a request that the owner has admitted.
    async fn answer_admitted(
        &self,
        route: &Route,
        head: &Head,
        body: &mut RequestBody,
    ) -> HandlerResult {
        let Serve::ThisNode(handler) = &route.serve else { return Err(nothing_here()) };
        let (node, call) = (self.node(), Call { app: &self.app, head, body });
        Bound::ThisNode(handler, &node).run(route, call, head.valid_target()?).await
    }
}
