//! The way of each request: validation, routing, admission, the handler, and the common headers.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::wire::path;
use headwater_core::wire::problem::Effect;
use headwater_engine::EngineError;
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, Version, header};
use http_body::Body as _;
use tokio::time::Instant;

use super::App;
use super::access::admission::{Admitted, principal};
use super::access::limit::Peer;
use super::audit_log::RecordedRequest;
use super::handlers::{openapi, subscription};
use super::request::body::RequestBody;
use super::request::call::{Answering, Call};
use super::request::ids::{RequestIds, X_REQUEST_ID, given};
use super::request::validation;
use super::response::body::Body;
use super::response::respond::{self, Answer, CLOSE, Failure, Reply};
use super::response::spare_headers;
use super::route::Permission;
use super::router::{self, RouteNo};
use super::telemetry::access_log;
use crate::auth::Principal;
use crate::descriptors;
use crate::metrics::LatencyClass;
use crate::metrics::busiest::Traffic;

/// What [`App::route`] gets and finds besides the request.
#[derive(Default)]
pub(super) struct Routing {
    peer: Option<Peer>,
    route: Option<RouteNo>,
}

impl App {
    /// Answers a request. Failures become responses too, so this never fails.
    pub(crate) fn answer(
        self: Arc<Self>,
        mut head: Parts,
        mut body: RequestBody,
        peer: Option<Peer>,
    ) -> impl Future<Output = Reply> + Send + 'static {
        let began = Instant::now();
        // Not an `async fn`: that would store its arguments twice in the future.
        async move {
            let mut routing = Routing { peer, route: None };
            let answer = match validation::validate(&mut head) {
                Ok(()) if head.method == Method::OPTIONS => Ok(self.options(&head.headers)),
                Ok(()) => self.route(&mut head, &mut body, &mut routing).await,
                Err(failure) => Err(failure),
            };
            let mut ids = None;
            let mut reply = match answer {
                Ok(reply) => reply,
                Err(failure) => {
                    if let Some(peer) = routing.peer {
                        head.extensions.insert(peer);
                    }
                    self.refuse(failure, &head, &mut ids)
                }
            };
            self.finish(&mut reply, &head);
            let sent = reply.body().size_hint().exact().or_else(|| respond::length(&reply));
            let load = Traffic { requests: 1, received: body.received(), sent: sent.unwrap_or(0) };
            self.worker_metrics.busiest.count(|| head.uri.path(), load, || self.metrics.age());
            self.note(&head, &reply, routing.route, began.elapsed(), ids);
            if !body.is_end() || reply.status() == StatusCode::TOO_MANY_REQUESTS {
                Box::pin(self.discard_and_delay(body, &head, &mut reply)).await;
            }
            if head.version != Version::HTTP_2 {
                spare_headers::give(std::mem::take(&mut head.headers));
            }
            reply
        }
    }

    /// Discards the part of a request body that `reply` has not needed, and delays a frequent 429.
    /// A second `await` in [`Self::answer`] would enlarge the future of each request.
    pub(super) async fn discard_and_delay(
        &self,
        body: RequestBody,
        head: &Parts,
        reply: &mut Reply,
    ) {
        let is_last = reply.headers().contains_key(header::CONNECTION);
        if !body.is_end() && body.leave(&head.headers, is_last, self.config.longest_body()).await {
            reply.headers_mut().insert(header::CONNECTION, CLOSE);
        }
        if reply.status() == StatusCode::TOO_MANY_REQUESTS {
            self.refusal_delay.wait(self.engine.now().node).await;
        }
    }

    /// Counts a response, and writes it to the access log and to traces if these are on.
    pub(super) fn note(
        &self,
        head: &Parts,
        reply: &Reply,
        route: Option<RouteNo>,
        took: Duration,
        mut ids: Option<RequestIds>,
    ) {
        let status = reply.status().as_u16();
        let latency = route.map_or(LatencyClass::Other, |no| no.route().latency(head));
        self.worker_metrics.answered(route.map(RouteNo::index), status, latency, took);
        if self.config.access_log {
            let ids = ids.get_or_insert_with(|| RequestIds::of_request(head));
            let client = self.client(head).map(|client| client.address);
            let key = principal(head).and_then(Principal::key_id);
            access_log::log(head, (client, key), ids, route, latency, reply, took);
        }
        let id = ids.as_ref().map(|ids| ids.request_id.as_str());
        self.traces.answered(head, status, took, id, || self.client(head));
    }

    /// Finds the route, checks the permission, and runs the handler.
    pub(super) async fn route(
        self: &Arc<Self>,
        head: &mut Parts,
        body: &mut RequestBody,
        routing: &mut Routing,
    ) -> Answer {
        #[cfg(test)]
        headwater_system::abort::provoke::panic_at("request");
        let target = path::parse(head.uri.path())?;
        let route = routing.route.insert(router::find(&head.method, &target)?).route();
        if let Some(action) = route.audit_log.action(&target)
            && RecordedRequest::of(head).is_none()
        {
            drop(target);
            return self.route_recorded((head, body), routing.peer, action).await;
        }
        if route.permission != Permission::Nothing {
            self.check_host_and_origin(head, &target)?;
            // Without the lease, even the API keys may be out of date.
            if self.engine.lacks_lease() && !route.is_for_monitoring() {
                Box::pin(self.engine.wait_for_lease()).await?;
            }
        }
        let Admitted { principal, permit: _until_answered } =
            self.authorize(head, &target, route).await?;
        if let Some(principal) = principal {
            if !body.is_end() {
                body.end_with(&principal);
            }
            head.extensions.insert(principal);
        }
        self.check_write_origin(head, &target)?;
        let refused = match route.answer(Call { app: self, head, body }, target).await {
            Ok(reply) => {
                let missing = || openapi::undescribed(Some(route), reply.headers());
                debug_assert_eq!(missing(), None, "OpenAPI lacks a header of {}", route.name);
                return Ok(reply);
            }
            Err(failure) => Box::pin(self.identify_refusal(head, failure)),
        };
        Err(refused.await)
    }

    /// Like [`Self::route`], and records the request in the audit log as `action`.
    #[inline(never)]
    pub(super) fn route_recorded<'a>(
        self: &'a Arc<Self>,
        (head, body): (&'a mut Parts, &'a mut RequestBody),
        peer: Option<Peer>,
        action: &'static str,
    ) -> Answering<'a> {
        Box::pin(async move {
            if let Some(peer) = peer {
                head.extensions.insert(peer);
            }
            let request = self.begin_record(head, action).await;
            match self.route(head, body, &mut Routing::default()).await {
                Ok(reply) => self.record_success(head, &request).await.map(|()| reply),
                Err(failure) => Err(self.record_failure(head, &request, failure)),
            }
        })
    }

    /// Turns a failure into a response and counts it. Internal errors are also logged.
    pub(super) fn refuse(
        &self,
        failure: Failure,
        head: &Parts,
        ids: &mut Option<RequestIds>,
    ) -> Reply {
        let (failure, fault) = match failure {
            Failure::Broken(fault) => {
                let cause = fault.message();
                (no_descriptor(&fault).unwrap_or(Failure::Broken(fault)), Some(cause))
            }
            other => (other, None),
        };
        let (mut problem, headers) =
            failure.into_problem(path::parse(head.uri.path()).ok().as_ref());
        debug_assert_eq!(openapi::undescribed(None, &headers), None, "a refusal's header");
        self.worker_metrics.refused(problem.code, respond::is_limit(&problem));
        if problem.status.is_server_error() {
            let ids = ids.insert(RequestIds::of_request(head));
            let RequestIds { request_id, trace_id } = &*ids;
            if let Some(fault) = fault {
                let (code, path) = (problem.code, access_log::redacted(&head.uri));
                let client =
                    self.client(head).map(|client| tracing::field::display(client.address));
                tracing::error!(
                    fault, code, %path, client, request_id, trace_id, "a request failed"
                );
            }
            problem.extra.push(("request_id", request_id.as_str().into()));
        }
        if path::is_of_subscriptions(head.uri.path()) {
            subscription::add_error_member(&mut problem);
        }
        respond::write(&problem, headers)
    }

    /// Adds the headers that all responses have in common. A long body ends with its credential.
    pub(super) fn finish(&self, reply: &mut Reply, head: &Parts) {
        if reply.body().is_long()
            && let Some(credential_watch) = self.credential_watch(head)
        {
            reply.body_mut().end_with(*credential_watch);
        }
        respond::common(reply.headers_mut());
        if self.auth.is_some() && head.uri.path() != path::JWKS {
            respond::keep_private(reply.headers_mut());
        }
        if let Some(id) = given(&head.headers) {
            reply.headers_mut().insert(X_REQUEST_ID, id.clone());
        }
        self.add_cors_headers(head, reply);
        if head.method == Method::HEAD {
            keep_head_only(reply);
        }
    }

    /// The response if there are too many concurrent requests over HTTP/2.
    pub(crate) fn too_many_streams(&self) -> Reply {
        self.turn_away(Failure::many_streams(self.config.http2_streams_max))
    }

    /// The response to a request on an HTTP/2 connection after GOAWAY. Many clients then send it
    /// again on a new connection, whatever the response is.
    pub(crate) fn connection_closing(&self) -> Reply {
        self.turn_away(Failure::connection_closing())
    }

    /// The response to a request that is refused without looking at it.
    fn turn_away(&self, failure: Failure) -> Reply {
        let (problem, headers) = failure.into_problem(None);
        self.worker_metrics.refused(problem.code, respond::is_limit(&problem));
        self.worker_metrics.counted(None, problem.status.as_u16());
        let mut reply = respond::write(&problem, headers);
        respond::common(reply.headers_mut());
        reply
    }

    /// The response after a panic of a handler. Changes submitted before the panic may have been
    /// applied.
    pub(crate) fn panicked(&self) -> Reply {
        let RequestIds { request_id, .. } = RequestIds::unknown();
        tracing::error!(request_id, "a request handler panicked");
        let (mut problem, headers) = Failure::panicked().into_problem(None);
        self.worker_metrics.refused(problem.code, false);
        self.worker_metrics.counted(None, problem.status.as_u16());
        problem.extra.push(("request_id", request_id.into()));
        let mut reply = respond::write(&problem, headers);
        respond::common(reply.headers_mut());
        if self.config.cors.is_open() {
            let any = HeaderValue::from_static("*");
            reply.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, any);
        }
        // It is unknown how much of the request was read.
        reply.headers_mut().insert(header::CONNECTION, CLOSE);
        reply
    }
}

/// The response if a file could not be opened for lack of file descriptors. This is temporary.
fn no_descriptor(fault: &EngineError) -> Option<Failure> {
    fault.cause.as_ref().filter(|cause| descriptors::ran_out(cause))?;
    let detail = "The server or the system has too many open files. Nothing was changed.";
    let mut failure =
        Failure::busy(detail, descriptors::limit().unwrap_or(u64::MAX)).named("ulimit -n");
    if let Failure::Problem(problem, _) = &mut failure {
        problem.effect = Some(Effect::NotApplied);
    }
    Some(failure)
}

/// Turns a response to GET into one to HEAD: the same headers, no body. A known `Content-Length`
/// stays. If the handler made no body for HEAD, the header is left out, as no length is better than
/// a wrong one (RFC 9110 §8.6).
fn keep_head_only(reply: &mut Reply) {
    let body = std::mem::replace(reply.body_mut(), Body::empty());
    if let Body::Full(bytes) = body
        && !bytes.is_empty()
        && reply.status() != StatusCode::NO_CONTENT
        && reply.status() != StatusCode::NOT_MODIFIED
        && !reply.headers().contains_key(header::CONTENT_LENGTH)
    {
        respond::insert(reply.headers_mut(), header::CONTENT_LENGTH, bytes.len());
    }
    if reply.status().is_client_error() || reply.status().is_server_error() {
        reply.headers_mut().remove(header::CONTENT_TYPE);
    }
}
