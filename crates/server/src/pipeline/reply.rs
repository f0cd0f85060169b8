//! Turns the result of a request into its response: the body of a refusal, the headers that all
//! responses have, the metrics, and the lines in the logs.

use std::time::Duration;

use headwater_core::wire::path;
use headwater_core::wire::problem::Effect;
use headwater_engine::EngineError;
use http::{Method, StatusCode, header};
use http_body::Body as _;
use tokio::time::Instant;

use super::Routing;
use crate::api::App;
use crate::api::handlers::{openapi, subscription};
use crate::api::table::{self, RouteNo};
use crate::common::metrics::LatencyClass;
use crate::common::metrics::busiest::Traffic;
use crate::config::descriptors;
use crate::http::request::client::client;
use crate::http::request::ids::{RequestIds, X_REQUEST_ID, given, new_request_id};
use crate::http::response::failure::explain_weak_tag;
use crate::http::response::respond::CLOSE;
use crate::http::telemetry::{access_log, refusal, safe_target};
use crate::http::{Body, Failure, HandlerResult, Head, Reply, RequestBody, respond};

impl App {
    /// Completes and counts the response that this node has made.
    #[inline]
    pub(crate) fn reply(
        &self,
        answer: HandlerResult,
        head: &mut Head,
        body: &RequestBody,
        routing: &Routing,
        began: Instant,
    ) -> Reply {
        let mut ids = None;
        let mut reply = match answer {
            Ok(reply) => reply,
            Err(failure) => {
                if let Some(peer) = routing.peer {
                    head.extensions.insert(peer);
                }
                self.refuse(failure, head, &mut ids)
            }
        };
        self.finish(&mut reply, head);
        let sent = reply.body().size_hint().exact().or_else(|| respond::length(&reply));
        let load = Traffic { requests: 1, received: body.received(), sent: sent.unwrap_or(0) };
        let (worker, metrics) = (self.telemetry.worker(), self.telemetry.metrics());
        worker.busiest.count(|| head.uri.path(), load, || metrics.age());
        self.note(head, &reply, routing.route, began.elapsed(), ids);
        reply
    }

    /// Discards the part of a request body that `reply` has not needed, and delays a frequent 429.
    /// A second `await` in `OwnerService::answer` would enlarge the future of each request.
    pub(crate) async fn discard_and_delay(
        &self,
        body: RequestBody,
        head: &Head,
        reply: &mut Reply,
    ) {
        let is_last = reply.headers().contains_key(header::CONNECTION);
        if !body.is_end() && body.leave(&head.headers, is_last, self.config.longest_body()).await {
            reply.headers_mut().insert(header::CONNECTION, CLOSE);
        }
        if reply.status() == StatusCode::TOO_MANY_REQUESTS {
            self.access.delay_refusal().await;
        }
    }

    /// Counts a response, and writes it to the access log and to traces if these are on.
    pub(crate) fn note(
        &self,
        head: &Head,
        reply: &Reply,
        route: Option<RouteNo>,
        took: Duration,
        mut ids: Option<RequestIds>,
    ) {
        let status = reply.status().as_u16();
        let latency = route.map_or(LatencyClass::Other, |no| no.route().latency(head));
        self.telemetry.worker().answered(route.map(RouteNo::index), status, latency, took);
        if self.config.access_log && access_log::is_logged(latency, reply) {
            let ids = ids.get_or_insert_with(|| RequestIds::of_request(head));
            let route = route.map_or("none", RouteNo::name);
            // An invalid credential is not verified a second time.
            let may_be_known = reply.status() != StatusCode::UNAUTHORIZED;
            let sender = may_be_known.then(|| self.access.sender(head)).flatten();
            access_log::log(&self.config, head, ids, route, sender.as_ref(), reply, took);
        }
        let id = ids.as_ref().map(|ids| ids.request_id.as_str());
        let template = || table::template(head.target()?);
        self.telemetry.traces().answered(&self.config, head, status, took, id, template);
    }

    /// Turns a failure into a response and records it. Internal errors are also logged, and all
    /// others by `headwater dev`.
    pub(crate) fn refuse(
        &self,
        failure: Failure,
        head: &Head,
        ids: &mut Option<RequestIds>,
    ) -> Reply {
        let (failure, fault) = match failure {
            Failure::Broken(fault) => {
                let cause = fault.message();
                (no_descriptor(&fault).unwrap_or(Failure::Broken(fault)), Some(cause))
            }
            other => (other, None),
        };
        let (mut problem, headers) = failure.into_problem();
        explain_weak_tag(head, &mut problem);
        debug_assert_eq!(openapi::undescribed(None, &headers), None, "a refusal's header");
        self.telemetry.worker().refused(problem.code, respond::is_limit(&problem));
        let refused =
            refusal::describe(&self.config, head, &problem, self.telemetry.metrics().now_ms());
        if self.config.dev.is_some() && fault.is_none() {
            refusal::log(&refused);
        }
        self.telemetry.worker().latest_refusals.lock().add(refused);
        if problem.status.is_server_error() {
            let ids = ids.insert(RequestIds::of_request(head));
            let RequestIds { request_id, trace_id } = &*ids;
            if let Some(fault) = fault {
                let (code, path) =
                    (problem.code, safe_target::path_and_query(&self.config, &head.uri));
                let client = client(&self.config, head)
                    .map(|client| tracing::field::display(client.address));
                tracing::error!(
                    fault, code, %path, client, request_id, trace_id, "a request failed"
                );
            }
            problem.extra.push(("request_id", request_id.as_str().into()));
        }
        if path::is_of_subscriptions(head.uri.path()) {
            subscription::add_error_member(&mut problem);
        }
        let reply = respond::write(&problem, headers);
        debug_assert_eq!(openapi::compare(Some(openapi::PROBLEM), &reply), Ok(()), "OpenAPI");
        reply
    }

    /// Adds the headers that all responses have in common. A long body ends with its credential.
    pub(crate) fn finish(&self, reply: &mut Reply, head: &Head) {
        if reply.body().is_long()
            && let Some(credential_watch) = self.access.credential_watch(head)
        {
            reply.body_mut().end_with(*credential_watch);
        }
        respond::common(reply.headers_mut());
        if self.access.auth().is_some() && head.uri.path() != path::JWKS {
            respond::keep_private(reply.headers_mut());
        }
        if let Some(id) = given(&head.headers) {
            reply.headers_mut().insert(X_REQUEST_ID, id.clone());
        }
        self.access.add_cors_headers(head, reply);
        if head.method == Method::HEAD {
            keep_head_only(reply);
        }
    }

    /// The response to a request over HTTP/2 if there are too many, or after GOAWAY. In that case
    /// many clients send it again on a new connection, whatever the response is.
    pub(crate) fn turn_away(&self, is_closing: bool) -> Reply {
        let failure = if is_closing {
            Failure::connection_closing()
        } else {
            let detail = "There are too many concurrent requests over HTTP/2.";
            Failure::busy(detail, self.config.http2_streams_max as u64).named("http2-max-streams")
        };
        self.refuse_without_head(failure, None)
    }

    /// The response to a proxied request, if `waiting_max` of them wait at this full node.
    pub(crate) fn refuse_proxied(&self, head: &Head, waiting_max: usize) -> Reply {
        let detail =
            "The server has too many connections, and too many proxied requests wait for one.";
        let failure = Failure::busy(detail, waiting_max as u64).named("max-connections");
        let mut reply = self.refuse(failure.closing(), head, &mut None);
        self.finish(&mut reply, head);
        self.telemetry.worker().counted(None, reply.status().as_u16());
        reply
    }

    /// Like [`Self::refuse`] and [`Self::finish`], if the head of the request is not at hand.
    fn refuse_without_head(&self, failure: Failure, request_id: Option<String>) -> Reply {
        let (mut problem, headers) = failure.into_problem();
        self.telemetry.worker().refused(problem.code, respond::is_limit(&problem));
        self.telemetry.worker().counted(None, problem.status.as_u16());
        problem.extra.extend(request_id.map(|id| ("request_id", id.into())));
        let mut reply = respond::write(&problem, headers);
        respond::common(reply.headers_mut());
        reply
    }

    /// The response after a panic of a handler. Changes submitted before the panic may have been
    /// applied.
    pub(crate) fn panicked(&self) -> Reply {
        let request_id = new_request_id();
        tracing::error!(request_id, "a request handler panicked");
        let mut reply = self.refuse_without_head(Failure::panicked(), Some(request_id));
        if self.config.cors.is_open() {
            reply.headers_mut().insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, respond::ANY);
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
    let failure = Failure::busy(detail, descriptors::limit().unwrap_or(u64::MAX));
    Some(failure.named("ulimit -n").with_effect(Effect::NotApplied))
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
