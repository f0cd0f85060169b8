//! Passes one request on to the owner. While there is no owner that can be reached, the request is
//! held for a limited time. A read may be sent several times. A write is sent again only if the
//! owner has answered that it has not applied it.

use std::sync::Arc;

use headwater_core::wire::problem::Effect;
use headwater_uplink::RETRY_PAUSE;
use http::{StatusCode, header};
use tokio::time::{Instant, sleep, sleep_until};

use crate::api::App;
use crate::config::node_url::NodeUrl;
use crate::dispatch::proxy::connection::Connection;
use crate::dispatch::proxy::long_poll::LongPoll;
use crate::dispatch::proxy::pool::{ConnectionPool, Permit};
use crate::dispatch::proxy::relay::{Failed, Held, MovedTo, Relay};
use crate::dispatch::proxy::upload::ClientWait;
use crate::dispatch::proxy::{client_address, events, headers, hold, response};
use crate::http::request::client::client;
use crate::http::request::head::{is_get, is_read};
use crate::http::{Failure, Head, Reply, RequestBody, respond};
use crate::node::cluster::{self, Claim, Cluster, Role};

/// A request on its way to the owner.
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub(super) struct Forwarder<'a> {
    pub(super) app: &'a App,
    pub(super) cluster: &'a Arc<Cluster>,
    pub(super) pool: &'a Arc<ConnectionPool>,
    pub(super) head: &'a Head,
    /// Whether it waits for new data.
    pub(super) is_live: bool,
    /// Whether the owner records it in the audit log.
    pub(super) is_recorded: bool,
    /// Whether the client is told to go to the owner itself.
    pub(super) redirects: bool,
    /// Whether it goes on to the cluster that a 421 names.
    pub(super) follows_moves: bool,
}

/// What has become of a request.
pub(super) enum Forwarded {
    /// The owner has answered.
    Response(Reply),
    /// This node has made the response.
    Own(Reply),
    /// This node is the owner now, and has to answer.
    Promoted,
}

impl Forwarder<'_> {
    pub(super) async fn run(&self, body: &mut RequestBody) -> Result<Forwarded, Failure> {
        let is_read = is_read(&self.head.method, &self.head.uri);
        // The body of a `GET` has no meaning, and could not be sent again.
        let body = if is_get(&self.head.method) { &mut RequestBody::empty() } else { body };
        let mut held = Held::for_owner(self.app, self.head, body, self.is_live)?;
        if self.is_recorded && !self.redirects {
            client_address::wait_for_registration(self.cluster).await;
        }
        let mut deadline = None;
        loop {
            let (role, began) = (self.cluster.role(), Instant::now());
            let reason = match Box::pin(self.attempt(&role, &mut held)).await {
                Ok(forwarded) => return Ok(forwarded),
                Err(Failed::Refused(failure)) => return Err(failure),
                Err(Failed::Draining) if held.rewind() => continue,
                Err(Failed::Draining) => return Err(Failure::connection_closing().closing()),
                Err(Failed::Unanswered(reason)) if !is_read => {
                    return Err(Failure::owner_unavailable(&reason, Effect::Unknown));
                }
                Err(Failed::Declined(reason) | Failed::Unanswered(reason)) if !held.rewind() => {
                    return Err(Failure::owner_unavailable(&reason, Effect::NotApplied));
                }
                Err(Failed::Declined(reason)) if !self.is_live => {
                    // The time that the owner has waited for the store counts, but not the upload.
                    let from = began + held.client_wait.since(began);
                    deadline.get_or_insert(from + hold::time(&self.app.config, self.is_live));
                    reason
                }
                Err(
                    Failed::Unsent(reason) | Failed::Declined(reason) | Failed::Unanswered(reason),
                ) => reason,
            };
            let deadline = *deadline
                .get_or_insert(Instant::now() + hold::time(&self.app.config, self.is_live));
            tokio::select! {
                biased;
                failure = hold::cancelled(&self.app.shutdown, self.head) => return Err(failure),
                () = self.cluster.wait_for(|now| *now != role) => {}
                () = sleep_until(deadline) => {
                    return Err(hold::expired(&reason));
                }
                () = sleep(RETRY_PAUSE) => {}
            }
        }
    }

    async fn attempt(&self, role: &Role, held: &mut Held<'_>) -> Result<Forwarded, Failed> {
        let (claim, owner) = match role {
            Role::Owner => return Ok(Forwarded::Promoted),
            Role::Standby { .. } if headers::is_from_standby(self.head) => {
                let reason = "the owner's URL leads to a standby";
                return Err(Failed::Refused(Failure::owner_unavailable(
                    reason,
                    Effect::NotApplied,
                )));
            }
            Role::Standby { claim, owner: Some(url) } if *url != self.cluster.url => (*claim, url),
            Role::Standby { .. } => {
                return Err(Failed::Unsent("the owner has no URL other than this node's".into()));
            }
            Role::Starting | Role::TakingOver { .. } => {
                return Err(Failed::Unsent("this node is starting or taking over".into()));
            }
        };
        if self.redirects {
            // Clients may have a route to the owner that this node lacks.
            if self.cluster.contact().has_recent_answer(cluster::now()) {
                self.pool.put(self.connect(claim, owner).await?);
            }
            return Ok(Forwarded::Own(self.redirect(owner)));
        }
        let permit = self.pool.permit(held.tenant, self.is_live).map_err(Failed::Refused)?;
        let connection = self.connect(claim, owner).await?;
        let given_up = self.given_up(claim, held.client_wait.clone());
        let poll = LongPoll::of(self.head, self.is_live, &self.app.shutdown);
        tokio::select! {
            biased;
            reply = self.exchange(connection, permit, owner, held, poll) => {
                reply.map(Forwarded::Response)
            }
            failure = hold::client_left(self.head) => Err(Failed::Refused(failure)),
            () = poll.is_over(&self.app.shutdown) => Err(Failed::Draining),
            reason = given_up => Err(Failed::Unanswered(reason.into())),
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

    /// A connection whose peer was checked to be the owner.
    async fn connect(&self, claim: Claim, owner: &NodeUrl) -> Result<Connection, Failed> {
        if let Some(connection) = self.pool.take(claim) {
            return Ok(connection);
        }
        tokio::select! {
            biased;
            // Boxed, since most requests do not need the memory of a handshake.
            connected = Box::pin(self.pool.connect(owner, claim)) => connected
                .map_err(|error| Failed::Unsent(format!("cannot connect to {owner}: {error}"))),
            reason = self.interrupted(claim) => Err(Failed::Unsent(reason.into())),
        }
    }

    async fn exchange(
        &self,
        connection: Connection,
        permit: Permit,
        owner: &NodeUrl,
        held: &mut Held<'_>,
        poll: LongPoll,
    ) -> Result<Reply, Failed> {
        let Self { app, pool, head, is_live, .. } = *self;
        let claim = connection.claim;
        let mut headers = headers::for_owner(&app.config, head, owner);
        poll.prepare(&mut headers);
        // The source of a split does not know this node as a member.
        let names_client = self.is_recorded && !claim.is_of_source;
        if let Some(client) = client(&app.config, head).filter(|_| names_client) {
            client_address::add(&mut headers, client.address, self.cluster, claim);
        }
        let relay = Relay { app, pool, head, is_live, url: owner };
        let mut reply =
            relay.run(connection, permit, headers, held, self.interrupted(claim)).await?;
        poll.finish(&mut reply);
        self.cluster.note_owner_reached();
        if claim.is_of_source && response::has_moved_here(&app.config, &reply) {
            return Err(Failed::Declined("the bucket is moving to this cluster".into()));
        }
        if self.follows_moves
            && let Some(store) = response::moved_to(&reply).map(Arc::from)
            && held.rewind()
        {
            reply.extensions_mut().insert(MovedTo(store));
        }
        match response::declined(head, &reply) {
            Some(reason) => Err(Failed::Declined(reason)),
            None => Ok(events::with_regular_end(reply, head, &app.shutdown)),
        }
    }

    /// Like [`Self::interrupted`]. The source of a finished split still answers, but it may need
    /// the whole body for that.
    async fn given_up(&self, claim: Claim, client_wait: ClientWait) -> &'static str {
        let reason = self.interrupted(claim).await;
        if claim.is_of_source && !self.is_live && self.cluster.role().source_claim().is_none() {
            client_wait.over_for(self.app.config.store.timeout).await;
        }
        reason
    }

    /// Resolves when the owner of `claim` must not be waited for any longer, with the reason.
    fn interrupted(&self, claim: Claim) -> impl Future<Output = &'static str> + use<> {
        let (cluster, is_live) = (Arc::clone(self.cluster), self.is_live);
        let grace = self.app.config.store.timeout;
        async move {
            tokio::select! {
                () = cluster.wait_for_successor(claim, grace) => "the owner has changed",
                () = cluster.cut_off.notified(), if is_live => "the owner does not answer",
            }
        }
    }
}
