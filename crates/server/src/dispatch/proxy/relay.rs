//! One attempt to pass a request on, and what the request keeps for the next one.

use std::error::Error;
use std::sync::Arc;

use headwater_core::wire::path::{Resource, Target};
use http::{HeaderMap, Request};

use super::connection::Connection;
use super::pool::{ConnectionPool, Permit};
use super::upload::{self, ClientWait};
use super::{headers, response};
use crate::api::App;
use crate::api::stream::official::is_whole;
use crate::common::limits::{LiveReaderPermit, Tenant};
use crate::config::Config;
use crate::config::node_url::NodeUrl;
use crate::http::bodies::copy::BodyCopy;
use crate::http::request::head::is_read;
use crate::http::{Failure, Head, Reply, RequestBody, WholeRead, respond};

/// The extension of a 421 whose request can be sent again, with the store of the other cluster.
#[derive(Clone)]
pub(in crate::dispatch) struct MovedTo(pub(in crate::dispatch) Arc<str>);

/// One attempt to pass a request on to the node at `url`.
pub(in crate::dispatch) struct Relay<'a> {
    pub(in crate::dispatch) app: &'a App,
    pub(in crate::dispatch) pool: &'a Arc<ConnectionPool>,
    pub(in crate::dispatch) head: &'a Head,
    pub(in crate::dispatch) is_live: bool,
    pub(in crate::dispatch) url: &'a NodeUrl,
}

/// Why an attempt has no response.
pub(in crate::dispatch) enum Failed {
    /// The other node has got nothing.
    Unsent(String),
    /// The other node has answered that it cannot serve, and has applied nothing.
    Declined(String),
    /// The other node may have got the request.
    Unanswered(String),
    /// This node has begun to drain while a long-poll was waiting. It is sent again at once.
    Draining,
    /// This node refuses the request.
    Refused(Failure),
}

/// What a request keeps from one attempt to the next.
pub(in crate::dispatch) struct Held<'a> {
    body: &'a mut RequestBody,
    copy: BodyCopy,
    pub(in crate::dispatch) client_wait: ClientWait,
    pub(in crate::dispatch) tenant: Tenant,
    /// A live read also takes a connection of this node's own clients.
    reader: Option<Arc<LiveReaderPermit>>,
}

impl<'a> Held<'a> {
    /// Admits a request for the owner of this cluster.
    pub(in crate::dispatch) fn for_owner(
        app: &App,
        head: &Head,
        body: &'a mut RequestBody,
        is_live: bool,
    ) -> Result<Self, Failure> {
        let tenant = app.access.admit_proxied(head)?;
        let reader = is_live.then(|| app.access.live_permit(head).map(Arc::new)).transpose()?;
        let copy = BodyCopy::default();
        Ok(Self { body, copy, client_wait: ClientWait::default(), tenant, reader })
    }

    /// Admits a request for a bucket that leaves this cluster, or has left it.
    pub(in crate::dispatch) fn for_other_cluster(
        app: &App,
        head: &Head,
        body: &'a mut RequestBody,
        is_live: bool,
    ) -> Result<Self, Failure> {
        let tenant = Tenant::FORWARDED;
        let reader = app.access.admit_forwarded(head, is_live)?.map(Arc::new);
        body.charge_to(|| tenant);
        let copy = BodyCopy::counting(&app.bodies, body)?;
        Ok(Self { body, copy, client_wait: ClientWait::default(), tenant, reader })
    }

    /// Makes the body unread again. Returns false if that is not possible.
    pub(in crate::dispatch) fn rewind(&mut self) -> bool {
        self.copy.rewind(self.body)
    }
}

impl Relay<'_> {
    /// Sends the request with `headers`. `interrupted` ends the wait for the body of the response.
    pub(in crate::dispatch) async fn run(
        &self,
        mut connection: Connection,
        permit: Permit,
        headers: HeaderMap,
        Held { body, copy, client_wait, tenant, reader }: &mut Held<'_>,
        interrupted: impl Future<Output = &'static str> + Send + 'static,
    ) -> Result<Reply, Failed> {
        let Self { app, head, is_live, url, .. } = *self;
        let mut request = Request::new(());
        *request.method_mut() = head.method.clone();
        *request.uri_mut() = headers::target(head);
        *request.headers_mut() = headers;
        let (request, uploader) = upload::attach(request, body);
        let broken = |error: &dyn Error| format!("the connection to {url} has failed: {error}");
        // A refusal may come before the end of the body.
        let response = tokio::select! {
            biased;
            response = connection.sender.try_send_request(request) => response,
            Err(failure) = uploader.run(&app.bodies, body, copy, client_wait) => {
                return Err(Failed::Refused(failure));
            }
        };
        let response = response.map_err(|mut error| match error.take_message() {
            Some(_request) => Failed::Unsent(broken(&error.into_error())),
            None => Failed::Unanswered(broken(&error.into_error())),
        })?;
        let permits = (permit, reader.clone());
        let pool = body.is_end().then(|| Arc::clone(self.pool));
        let response =
            response.map(|body| response::pieces(body, connection, permits, pool, interrupted));
        let is_read = is_read(&head.method, &head.uri);
        let reply = response::reply(&app.budgets, *tenant, response, is_read, is_live).await;
        let mut reply =
            reply.map_err(|error| Failed::Unanswered(broken(&error)))?.map_err(Failed::Refused)?;
        // An owner passes on the reads of buckets that have moved.
        if reply.body().is_long() && !is_live && is_whole_read(&app.config, head) {
            let len = respond::length(&reply);
            WholeRead::mark(&mut reply, &app.config, len);
        }
        Ok(reply)
    }
}

/// Whether a request that is not live reads up to the tail of a stream.
fn is_whole_read(config: &Config, head: &Head) -> bool {
    match head.target() {
        Some(Target::Stream { resource: Resource::Download, .. }) => true,
        Some(Target::Stream { resource: Resource::Stream, .. }) => is_whole(config, head),
        _ => false,
    }
}
