//! The requests to a node that does not own the object store yet. It answers health checks, metrics
//! and preflights itself, serves appends and reads over its uplink (`serve.rs`), and proxies
//! everything else to the owner (`forward.rs`).
//!
//! The [`App`] of a standby has an empty engine, which no such request uses. After the promotion,
//! [`App::current`] is a second `App` with the real engine. Both share all limits, and connections
//! stay open.

mod client_address;
mod connection;
mod forward;
mod headers;
mod hold;
mod identity;
mod link;
mod monitor;
mod pool;
mod reads;
mod response;
mod serve;
mod upload;

use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use headwater_core::access::{Action, Subject};
use headwater_core::wire::path;
use http::request::Parts;
use http::{Method, StatusCode};
use tokio::sync::watch;
use tokio::time::Instant;

use self::forward::{Forwarded, Forwarder};
pub(crate) use self::identity::{closing_response, is_owner_check};
use headwater_engine::Engine;
use headwater_engine::token::ROOT;

use self::link::Link;
use self::pool::Pool;
use super::access::limit::Peer;
use super::handlers::metrics;
use super::request::body::RequestBody;
use super::request::validation;
use super::response::respond::Reply;
use super::route::{Recorded, Route, RouteName};
use super::{App, router};
use crate::auth::Denied;
use crate::certificates::Current;
use crate::cluster::{Cluster, Role};

/// What a worker needs as a standby.
pub(crate) struct Standby {
    pub(super) cluster: Arc<Cluster>,
    pool: Arc<Pool>,
    link: watch::Sender<Link>,
    promoted: OnceLock<Arc<App>>,
}

impl Standby {
    /// A standby with at most `connections` to the owner, over all workers.
    pub(crate) fn new(cluster: Arc<Cluster>, tls: Option<Current>, connections: usize) -> Self {
        Self::with_pool(cluster, Pool::new(tls, connections))
    }

    pub(super) fn for_worker(&self) -> Self {
        Self::with_pool(Arc::clone(&self.cluster), self.pool.for_worker())
    }

    fn with_pool(cluster: Arc<Cluster>, pool: Arc<Pool>) -> Self {
        let link = watch::Sender::new(Link::Down(link::STARTING.into()));
        Self { cluster, pool, link, promoted: OnceLock::new() }
    }
}

impl App {
    /// The state for a request that arrives now.
    #[inline]
    pub(crate) fn current(self: &Arc<Self>) -> &Arc<Self> {
        let Some(standby) = &self.standby else { return self };
        let Some(engine) = standby.cluster.engine() else { return self };
        standby.promoted.get_or_init(|| Arc::new(self.with_engine(engine)))
    }

    /// Whether this is the state of a standby. See also [`Self::current`].
    pub(crate) fn is_standby(&self) -> bool {
        self.standby.is_some()
    }

    /// Lets all workers serve from `engine`.
    pub(crate) fn promote(&self, engine: &Arc<Engine>) {
        self.standby.iter().for_each(|standby| standby.cluster.access.close());
        self.with_engine(engine).load_from_engine();
        self.standby.iter().for_each(|standby| standby.cluster.promote(engine));
    }

    /// Resolves when the role meets `condition`, or at once without a cluster.
    pub(crate) async fn wait_for_role(&self, condition: impl FnMut(&Role) -> bool) {
        if let Some(standby) = &self.standby {
            standby.cluster.wait_for(condition).await;
        }
    }

    /// Whether a load balancer may send requests to this node.
    pub(crate) fn may_have_been_ready(self: &Arc<Self>) -> bool {
        let standby = self.current().standby.as_ref();
        standby.is_none_or(|standby| standby.cluster.was_ready.load(Ordering::Relaxed))
    }

    /// Closes the connections to the owner that were not used recently.
    pub(crate) fn close_idle_connections(&self) {
        if let Some(standby) = &self.standby {
            standby.pool.close_idle(self.config.idle_timeout);
        }
    }

    /// Like [`Self::answer`], for a standby.
    pub(crate) async fn answer_as_standby(
        self: Arc<Self>,
        mut head: Parts,
        mut body: RequestBody,
        peer: Option<Peer>,
    ) -> Reply {
        if let Some(peer) = peer {
            head.extensions.insert(peer);
        }
        let Some(mut reply) = self.ask_owner(&mut head, &mut body).await else {
            return Box::pin(Arc::clone(self.current()).answer(head, body, peer)).await;
        };
        if !body.is_end() || reply.status() == StatusCode::TOO_MANY_REQUESTS {
            Box::pin(self.discard_and_delay(body, &head, &mut reply)).await;
        }
        reply
    }

    /// `None` if this node answers the request itself. Its body is unread then.
    async fn ask_owner(
        self: &Arc<Self>,
        head: &mut Parts,
        body: &mut RequestBody,
    ) -> Option<Reply> {
        let (began, standby) = (Instant::now(), self.standby.as_ref()?);
        if validation::validate(head).is_err() || !head.uri.path().starts_with('/') {
            return None;
        }
        let target = path::parse(head.uri.path()).ok();
        let route = target.and_then(|target| router::find(&head.method, &target).ok());
        if head.method == Method::OPTIONS || route.is_some_and(|no| self.is_own(head, no.route())) {
            return None;
        }
        let (is_scrape, is_live) = route.map_or((false, false), |no| {
            (no.route().name == RouteName::Metrics, no.route().is_live(head))
        });
        // The memory of a body that was read for the uplink, and is sent again.
        let mut body_memory = None;
        let served = self.serve_over_uplink(head, (body, &mut body_memory), route).await;
        let head = &*head;
        let forwarded = match served {
            Ok(answer) => answer.map(Forwarded::Own),
            Err(reason) => {
                let (cluster, pool) = (&standby.cluster, &standby.pool);
                let redirects = self.config.store.redirect && !is_scrape;
                let is_recorded = route.is_some_and(|no| no.route().audit_log != Recorded::Never);
                let forwarder =
                    Forwarder { app: self, cluster, pool, head, is_live, is_recorded, redirects };
                let forwarded = Box::pin(forwarder.run(body)).await;
                if let Ok(Forwarded::Response(_)) = forwarded {
                    self.worker_metrics.proxied(reason).add(1);
                }
                forwarded
            }
        };
        let mut ids = None;
        let mut finish = |answer: Result<Reply, _>| {
            let mut reply = answer.unwrap_or_else(|failure| self.refuse(failure, head, &mut ids));
            self.finish(&mut reply, head);
            reply
        };
        let reply = match forwarded {
            // The owner has accepted the API key of the scraper.
            Ok(Forwarded::Response(reply)) if is_scrape && reply.status().is_success() => {
                finish(Box::pin(metrics::scrape(self, head)).await)
            }
            Ok(Forwarded::Response(reply)) => reply,
            Ok(Forwarded::Own(reply)) => finish(Ok(reply)),
            Ok(Forwarded::Promoted) => return None,
            Err(failure) => finish(Err(failure)),
        };
        self.note(head, &reply, route, began.elapsed(), ids);
        Some(reply)
    }

    /// Whether a standby can answer without the owner. It knows the root key and JWTs. Its copy
    /// of the API keys may be out of date.
    fn is_own(&self, head: &Parts, route: &Route) -> bool {
        match (route.name, &self.auth) {
            (RouteName::Metrics, Some(auth)) if !self.config.public_metrics => {
                match auth.admit(head, self.engine.now().wall, Action::Admin, Subject::Node) {
                    Ok(principal) => principal.key_id().is_none_or(|id| id == ROOT),
                    Err(denied) => !matches!(denied, Denied::Invalid(_)),
                }
            }
            // The page also loads without an owner, unless its requests would be redirected.
            (RouteName::Console, _) => !(self.config.console && self.config.store.redirect),
            (RouteName::Version, _) => route.path == "/" && !self.config.console,
            (name, _) => matches!(name, RouteName::Alive | RouteName::Ready | RouteName::Metrics),
        }
    }
}
