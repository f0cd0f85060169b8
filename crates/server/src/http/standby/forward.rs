//! Passes one request on to the owner. While there is no owner that can be reached, the request is
//! held for a limited time. A read may be sent several times, a write only once.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use headwater_core::wire::problem::{Effect, Problem};
use http::request::Parts;
use http::{HeaderMap, Request, StatusCode, header};
use tokio::time::{Instant, sleep, sleep_until};

use super::super::respond::{self, Failure, Reply};
use super::super::{App, ConnectionSignals, RequestBody, is_get};
use super::pool::{Connection, Pool};
use super::{headers, response, upload};
use crate::cluster::{Cluster, Role};
use crate::node_url::NodeUrl;

/// The pause between two attempts with the same owner.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A request on its way to the owner.
pub(super) struct Forwarder<'a> {
    pub(super) app: &'a App,
    pub(super) cluster: &'a Arc<Cluster>,
    pub(super) pool: &'a Arc<Pool>,
    pub(super) head: &'a Parts,
    /// Whether it waits for new data.
    pub(super) is_live: bool,
    /// Whether the client is told to go to the owner itself.
    pub(super) redirects: bool,
}

/// What has become of a request.
pub(super) enum Forwarded {
    /// The owner has answered.
    Response(Reply),
    Redirect(Reply),
    /// This node is the owner now, and has to answer.
    Promoted,
}

/// Why an attempt has no response.
enum Failed {
    /// The owner has got nothing.
    Unsent(String),
    /// The owner may have got the request.
    Unanswered(String),
    /// This node refuses the request.
    Refused(Failure),
}

impl Forwarder<'_> {
    pub(super) async fn run(&self, body: &mut RequestBody) -> Result<Forwarded, Failure> {
        let is_read = is_get(&self.head.method);
        // The body of a read has no meaning, and could not be sent again.
        let body = if is_read { &mut RequestBody::empty() } else { body };
        let mut deadline = None;
        loop {
            let role = self.cluster.role();
            let reason = match self.attempt(&role, body).await {
                Ok(forwarded) => return Ok(forwarded),
                Err(Failed::Refused(failure)) => return Err(failure),
                Err(Failed::Unanswered(reason)) if !is_read => {
                    return Err(unavailable(&reason, Effect::Unknown));
                }
                Err(Failed::Unsent(reason) | Failed::Unanswered(reason)) => reason,
            };
            let deadline = *deadline.get_or_insert(Instant::now() + self.hold_time());
            tokio::select! {
                biased;
                failure = self.cancelled() => return Err(failure),
                () = self.cluster.wait_for(|now| *now != role) => {}
                () = sleep_until(deadline) => {
                    tracing::warn!(reason, "cannot pass a request on to the owner");
                    return Err(unavailable(&reason, Effect::NotApplied).named("store-timeout"));
                }
                () = sleep(RETRY_PAUSE) => {}
            }
        }
    }

    /// How long the request waits for an owner. A live read should outlast a take-over, because a
    /// browser does not reconnect after a 503.
    fn hold_time(&self) -> Duration {
        let (timeout, live) = (self.app.config.store.timeout, self.app.config.long_poll_timeout);
        if self.is_live { timeout.max(live) } else { timeout }
    }

    async fn attempt(&self, role: &Role, body: &mut RequestBody) -> Result<Forwarded, Failed> {
        let (epoch, owner) = match role {
            Role::Owner => return Ok(Forwarded::Promoted),
            Role::Standby { .. } if headers::is_from_standby(self.head) => {
                let reason = "the owner's URL leads to a standby";
                return Err(Failed::Refused(unavailable(reason, Effect::NotApplied)));
            }
            Role::Standby { epoch, owner: Some(url) } if *url != self.cluster.url => (*epoch, url),
            Role::Standby { .. } => {
                return Err(Failed::Unsent("the owner has no URL other than this node's".into()));
            }
            Role::Starting | Role::TakingOver { .. } => {
                return Err(Failed::Unsent("this node is starting or taking over".into()));
            }
        };
        if self.redirects {
            return Ok(Forwarded::Redirect(self.redirect(owner)));
        }
        let connection = tokio::select! {
            biased;
            connection = self.connect(epoch, owner) => connection?,
            reason = self.interrupted(epoch) => return Err(Failed::Unsent(reason.into())),
        };
        tokio::select! {
            biased;
            reply = self.exchange(connection, owner, body) => reply.map(Forwarded::Response),
            failure = self.cancelled(), if self.is_live => Err(Failed::Refused(failure)),
            reason = self.interrupted(epoch) => Err(Failed::Unanswered(reason.into())),
            () = sleep(self.app.config.response_max_duration) => {
                Err(Failed::Unanswered("the owner has not answered in time".into()))
            }
        }
    }

    fn redirect(&self, owner: &NodeUrl) -> Reply {
        let mut reply = respond::status(StatusCode::TEMPORARY_REDIRECT);
        let target = headers::target(self.head);
        respond::insert(reply.headers_mut(), header::LOCATION, format_args!("{owner}{target}"));
        reply.headers_mut().insert(header::CACHE_CONTROL, respond::NO_STORE);
        reply
    }

    async fn connect(&self, epoch: u64, owner: &NodeUrl) -> Result<Connection, Failed> {
        if let Some(connection) = self.pool.take(epoch) {
            return Ok(connection);
        }
        let permit = self.pool.permit().ok_or_else(|| {
            let detail = "Connections to the owner use all file descriptors.";
            let failure = Failure::busy(detail, self.app.shares.to_owner as u64);
            Failed::Refused(failure.named("ulimit -n"))
        })?;
        let is_write = !is_get(&self.head.method);
        // Boxed, since most requests do not need the memory of a handshake.
        let connected = Box::pin(self.pool.connect(epoch, owner, is_write, permit)).await;
        connected.map_err(|error| Failed::Unsent(format!("cannot connect to {owner}: {error}")))
    }

    async fn exchange(
        &self,
        mut connection: Connection,
        owner: &NodeUrl,
        body: &mut RequestBody,
    ) -> Result<Reply, Failed> {
        let mut request = Request::new(());
        *request.method_mut() = self.head.method.clone();
        *request.uri_mut() = headers::target(self.head);
        *request.headers_mut() = headers::for_owner(self.app, self.head, owner);
        let (request, uploader) = upload::attach(request, body);
        let broken = |error: &dyn Error| format!("the connection to {owner} has failed: {error}");
        // A refusal may come before the end of the body.
        let response = tokio::select! {
            biased;
            response = connection.sender.try_send_request(request) => response,
            Err(failure) = uploader.run(self.app, body) => return Err(Failed::Refused(failure)),
        };
        let response = response.map_err(|mut error| match error.take_message() {
            Some(_request) => Failed::Unsent(broken(&error.into_error())),
            None => Failed::Unanswered(broken(&error.into_error())),
        })?;
        let interrupted = self.interrupted(connection.epoch);
        let pool = body.is_end().then(|| Arc::clone(self.pool));
        let response = response.map(|body| response::pieces(body, connection, pool, interrupted));
        let reply = response::reply(self.app, response, self.is_live).await;
        reply.map_err(|error| Failed::Unanswered(broken(&error)))
    }

    /// Resolves when the owner of `epoch` must not be waited for any longer, with the reason.
    fn interrupted(&self, epoch: u64) -> impl Future<Output = &'static str> + use<> {
        let (cluster, is_live) = (Arc::clone(self.cluster), self.is_live);
        let mut draining = self.app.draining.clone();
        async move {
            tokio::select! {
                () = cluster.wait_for(|now| now.epoch() != Some(epoch)) => "the owner has changed",
                _ = draining.wait_for(|draining| *draining), if is_live => "this node stops",
            }
        }
    }

    /// Resolves when this node drains, or the client of a live read has left.
    async fn cancelled(&self) -> Failure {
        let signals = self.head.extensions.get::<Arc<ConnectionSignals>>();
        let mut draining = self.app.draining.clone();
        tokio::select! {
            _ = draining.wait_for(|draining| *draining) => {}
            Some(()) = OptionFuture::from(signals.map(|signals| signals.closed())) => {}
        }
        Failure::leaving().closing()
    }
}

fn unavailable(reason: &str, effect: Effect) -> Failure {
    let detail = format!("This node is a standby and has no response from the owner: {reason}.");
    let status = StatusCode::SERVICE_UNAVAILABLE;
    let mut problem = Problem::new(status, "UNAVAILABLE", "Owner unavailable", detail);
    problem.effect = Some(effect);
    Failure::Problem(Box::new(problem), HeaderMap::new()).retry_after(1)
}
