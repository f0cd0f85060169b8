//! HTTP handlers: turn requests into engine calls, and receipts into responses. They contain no
//! protocol rules. `routes.rs` lists every route with its permission and its handler.

mod access_log;
mod admission;
mod append;
mod attributes;
mod batch;
mod body;
mod bootstrap;
mod browser_hint;
mod bucket;
mod changes;
mod cors;
mod create;
mod delete;
mod encode;
pub(crate) mod health;
mod incarnation;
mod keys;
mod limit;
mod links;
mod listing;
mod long_poll;
mod lookup;
mod messages;
mod metadata;
mod metrics;
mod openapi;
#[cfg_attr(not(feature = "otel"), path = "otel/none.rs")]
mod otel;
mod page;
mod read;
mod request_body;
mod request_ids;
mod respond;
mod retention;
mod router;
mod routes;
mod rule;
mod sendfile;
mod signals;
mod snapshot;
mod sse;
mod standby;
mod static_files;
mod subscription;
mod top;
mod unread;
mod validation;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use headwater_core::access::KeyId;
use headwater_core::ids::{BucketId, StreamId, StreamName};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::headers::Fields;
use headwater_core::wire::path::{self, Surface};
use headwater_core::wire::problem::Effect;
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, header};
use http_body::Body as _;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;

use crate::auth::{Auth, BadKeys, Principal};
use crate::blocking::WorkerLoad;
use crate::config::Config;
use crate::descriptors::{self, DescriptorLimits};
use crate::engine::{Engine, EngineError, Outcome};
use crate::limits::{AdmissionControl, ResponseMemory};
use crate::metrics::busiest::Traffic;
use crate::metrics::{BucketMetrics, LatencyClass, Metrics, WorkerMetrics};
use admission::{Admitted, principal};
pub(crate) use body::{Body, DetachedBody, Stream};
use browser_hint::BrowserReaders;
pub(crate) use limit::Peer;
pub(crate) use otel::Traces;
pub(crate) use request_body::{BUDGET_UNIT, RequestBody, skip};
use request_ids::RequestIds;
use respond::{Answer, Failure};
pub(crate) use respond::{CLOSE, Reply};
pub(crate) use router::names as route_names;
use router::{Call, Permission, RouteNo};
pub(crate) use sendfile::{SendfileBody, SendfilePart, allow_sendfile};
pub(crate) use signals::ConnectionSignals;
pub(crate) use standby::{Standby, closing_response, is_owner_check};
#[cfg(test)]
pub(crate) use unread::UNREAD_BYTES_MAX;
pub(crate) use unread::{UnreadBodies, UnreadBody};

/// State for the requests of one worker. Most of it is shared by all workers.
pub(crate) struct App {
    pub(crate) engine: Arc<Engine>,
    /// Set if requests go to the owner of the object store. `engine` is empty then.
    standby: Option<Standby>,
    pub(crate) config: Config,
    /// Authentication and permissions. `None` permits everything to everybody.
    auth: Option<Arc<Auth>>,
    /// The memory budget of request bodies, in units of [`BUDGET_UNIT`].
    pub(crate) body_budget: Arc<Semaphore>,
    /// The memory budget of responses that clients have not read yet.
    pub(crate) response_memory: ResponseMemory,
    /// Rate limits and concurrency limits.
    admission: Arc<AdmissionControl>,
    /// The file descriptors for connections and files.
    pub(crate) shares: DescriptorLimits,
    /// Permits for requests that open a file of their own, see [`App::file`].
    files: Arc<Semaphore>,
    /// Permits for concurrent requests over HTTP/2.
    pub(crate) streams: Arc<Semaphore>,
    /// Permits for concurrent compressions.
    encoders: Arc<Semaphore>,
    /// Held while the cursors of a new subscription with many streams are collected. This limits
    /// their memory.
    large_subscription: Arc<Mutex<()>>,
    browser_readers: Arc<BrowserReaders>,
    /// The SSE events that the worker has encoded last, shared by its live readers.
    pub(crate) events: sse::Events,
    pub(crate) metrics: Arc<Metrics>,
    /// The metrics of this worker.
    pub(crate) worker_metrics: Arc<WorkerMetrics>,
    /// The number of connections of this worker.
    load: Arc<WorkerLoad>,
    traces: Traces,
    /// True after a stop signal. The shutdown delay begins: `/-/readyz` reports not ready.
    pub(crate) is_stopping: Arc<AtomicBool>,
    /// True from the second half of the shutdown delay on. HTTP/1.1 responses then have
    /// `Connection: close`, so that no proxy reuses a connection when the server ends.
    pub(crate) is_closing: Arc<AtomicBool>,
    /// True when the drain begins: live reads end. It also wakes them when the lease has run out.
    pub(crate) draining: watch::Receiver<bool>,
}

/// A stream, and the URL surface of the request.
#[derive(Debug, Clone)]
pub(crate) struct StreamRef {
    pub(crate) surface: Surface,
    pub(crate) name: StreamName,
    /// The only stream of this name that the request may read or change.
    pub(crate) incarnation: Option<StreamId>,
}

impl App {
    pub(crate) fn new(
        engine: Arc<Engine>,
        standby: Option<Standby>,
        config: Config,
        shares: DescriptorLimits,
        metrics: Arc<Metrics>,
        traces: Traces,
        draining: watch::Receiver<bool>,
    ) -> Result<Self, BadKeys> {
        let units = config.body_bytes_in_flight_max.div_ceil(BUDGET_UNIT);
        let units = usize::try_from(units).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        let body_budget = Arc::new(Semaphore::new(units));
        let response_memory = ResponseMemory::new(config.answer_bytes_in_flight_max);
        let files = Arc::new(Semaphore::new(shares.files.min(Semaphore::MAX_PERMITS)));
        let streams =
            Arc::new(Semaphore::new(config.http2_streams_max.min(Semaphore::MAX_PERMITS)));
        let events = sse::Events::default();
        let created_at = {
            let engine = Arc::clone(&engine);
            let cluster = standby.as_ref().map(|standby| Arc::clone(&standby.cluster));
            move |bucket: &BucketId| {
                let promoted = cluster.as_ref().and_then(|cluster| cluster.engine());
                promoted.unwrap_or(&engine).bucket_created_at(bucket)
            }
        };
        let auth = config.auth.clone().map(|rules| Auth::new(rules, Box::new(created_at)));
        let auth = auth.transpose()?.map(Arc::new);
        let worker_metrics = metrics.for_worker();
        let encoders = encode::encoders(config.encoders_max);
        let admission = Arc::new(AdmissionControl::new(&config.limits, shares.connections));
        let app = Self {
            engine,
            standby,
            config,
            auth,
            body_budget,
            response_memory,
            admission,
            shares,
            files,
            streams,
            encoders,
            large_subscription: Arc::default(),
            browser_readers: Arc::default(),
            events,
            metrics,
            worker_metrics,
            load: Arc::new(WorkerLoad::new(1)),
            traces,
            is_stopping: Arc::default(),
            is_closing: Arc::default(),
            draining,
        };
        app.load_from_engine();
        Ok(app)
    }

    /// Loads what all workers share of the engine's state.
    fn load_from_engine(&self) {
        self.reload_keys();
        if let Some(buckets) = &self.metrics.buckets {
            buckets.fill(self.engine.bucket_sizes());
        }
    }

    /// Reloads all API keys that requests are checked against. Called at the start and after each
    /// durable change of the keys.
    fn reload_keys(&self) {
        if let Some(auth) = &self.auth {
            auth.reload(|| self.engine.keys_now());
        }
    }

    /// Like [`Self::reload_keys`], for one key.
    fn reload_key(&self, id: KeyId) {
        if let Some(auth) = &self.auth {
            auth.reload_one(id, || self.engine.key_now(id));
            // The server has deleted expired keys to store this one. A full reload removes them
            // here, too.
            if auth.is_full() {
                self.reload_keys();
            }
        }
    }

    /// Reloads the keys whose scopes name a deleted bucket.
    fn forget_bucket(&self, bucket: &BucketId) {
        for id in self.auth.iter().flat_map(|auth| auth.naming(bucket)) {
            self.reload_key(id);
        }
    }

    /// The same state for another worker.
    pub(crate) fn for_worker(&self, load: Arc<WorkerLoad>) -> Arc<Self> {
        let standby = self.standby.as_ref().map(Standby::for_worker);
        let worker_metrics = self.metrics.for_worker();
        Arc::new(Self { standby, worker_metrics, load, ..self.with_engine(&self.engine) })
    }

    /// The same state for requests that `engine` serves.
    fn with_engine(&self, engine: &Arc<Engine>) -> Self {
        Self {
            engine: Arc::clone(engine),
            standby: None,
            config: self.config.clone(),
            auth: self.auth.clone(),
            body_budget: Arc::clone(&self.body_budget),
            response_memory: self.response_memory.clone(),
            admission: Arc::clone(&self.admission),
            shares: self.shares,
            files: Arc::clone(&self.files),
            streams: Arc::clone(&self.streams),
            encoders: Arc::clone(&self.encoders),
            large_subscription: Arc::clone(&self.large_subscription),
            browser_readers: Arc::clone(&self.browser_readers),
            events: sse::Events::default(),
            metrics: Arc::clone(&self.metrics),
            worker_metrics: Arc::clone(&self.worker_metrics),
            load: Arc::clone(&self.load),
            traces: self.traces.clone(),
            is_stopping: Arc::clone(&self.is_stopping),
            is_closing: Arc::clone(&self.is_closing),
            draining: self.draining.clone(),
        }
    }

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
            let mut route = None;
            let answer = match validation::validate(&mut head) {
                Ok(()) if head.method == Method::OPTIONS => Ok(self.options(&head.headers)),
                Ok(()) => self.route(&mut head, &mut body, &mut route).await,
                Err(failure) => Err(failure),
            };
            let mut ids = None;
            let mut reply = match answer {
                Ok(reply) => reply,
                Err(failure) => {
                    if let Some(peer) = peer {
                        head.extensions.insert(peer);
                    }
                    self.refuse(failure, &head, &mut ids)
                }
            };
            if reply.body().is_long()
                && let Some(credential_watch) = self.credential_watch(&head)
            {
                reply.body_mut().end_with(*credential_watch);
            }
            self.finish(&mut reply, &head);
            let sent = reply.body().size_hint().exact().or_else(|| respond::length(&reply));
            let load = Traffic { requests: 1, received: body.received(), sent: sent.unwrap_or(0) };
            self.worker_metrics.busiest.count(head.uri.path(), load, || self.metrics.age());
            self.note(&head, &reply, route, began.elapsed(), ids);
            if !body.is_end() {
                Box::pin(self.discard(body, &head, &mut reply)).await;
            }
            reply
        }
    }

    /// Discards the part of a request body that `reply` has not needed.
    async fn discard(&self, body: RequestBody, head: &Parts, reply: &mut Reply) {
        let is_last = reply.headers().contains_key(header::CONNECTION);
        if body.leave(&head.headers, is_last, self.config.longest_body()).await {
            reply.headers_mut().insert(header::CONNECTION, CLOSE);
        }
    }

    /// Counts a response, and writes it to the access log and to traces if these are on.
    fn note(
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
            let ids = ids.get_or_insert_with(|| RequestIds::of(&head.headers));
            let client = self.client(head).map(|client| client.address);
            let key = principal(head).and_then(Principal::key_id);
            access_log::log(head, (client, key), ids, route, latency, reply, took);
        }
        let id = ids.as_ref().map(|ids| ids.request_id.as_str());
        self.traces.answered(head, status, took, id, || self.client(head));
    }

    /// Finds the route, checks the permission, and runs the handler.
    async fn route(
        self: &Arc<Self>,
        head: &mut Parts,
        body: &mut RequestBody,
        found: &mut Option<RouteNo>,
    ) -> Answer {
        #[cfg(test)]
        crate::abort::provoke::panic_at("request");
        let target = path::parse(head.uri.path())?;
        let route = found.insert(router::find(&head.method, &target)?).route();
        if route.permission != Permission::Nothing {
            self.check_host_and_origin(head, &target)?;
            // Without the lease, even the API keys may be out of date.
            if self.engine.lacks_lease() && route.permission != Permission::Metrics {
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

    /// Turns a failure into a response and counts it. Internal errors are also logged.
    fn refuse(&self, failure: Failure, head: &Parts, ids: &mut Option<RequestIds>) -> Reply {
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
            let ids = ids.insert(RequestIds::of(&head.headers));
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

    /// Adds the headers that all responses have in common.
    fn finish(&self, reply: &mut Reply, head: &Parts) {
        respond::common(reply.headers_mut());
        if self.auth.is_some() && head.uri.path() != path::JWKS {
            respond::keep_private(reply.headers_mut());
        }
        self.add_cors_headers(head, reply.headers_mut());
        if let Some(id) = request_ids::given(&head.headers) {
            reply.headers_mut().insert(request_ids::X_REQUEST_ID, id.clone());
        }
        if head.method == Method::HEAD {
            keep_head_only(reply);
        }
    }

    /// The metrics of the stream's bucket, if metrics by bucket are on.
    fn bucket_metrics(&self, stream: &StreamName) -> Option<Arc<BucketMetrics>> {
        self.metrics.buckets.as_ref().map(|buckets| buckets.of(stream))
    }

    /// Counts the outcome of an append with a body of `bytes` bytes.
    fn count_append(&self, stream_ref: &StreamRef, outcome: &Outcome, bytes: usize) {
        let messages = self.worker_metrics.appended(outcome, bytes);
        if messages > 0
            && let Some(bucket_metrics) = self.bucket_metrics(&stream_ref.name)
        {
            bucket_metrics.appended(messages, bytes);
        }
    }

    /// Counts messages sent by catch-up reads, long-polls and bootstraps, by their stored size in
    /// bytes. SSE readers count their own.
    fn count_read(&self, metadata: &StreamMetadata, bytes: u64) {
        if let Some(bucket_metrics) = self.bucket_metrics(&metadata.name) {
            bucket_metrics.read(bytes);
        }
    }

    /// The permit of a request that reads or writes the body of a snapshot, which takes a file
    /// descriptor.
    fn file(&self) -> Result<OwnedSemaphorePermit, Failure> {
        Arc::clone(&self.files).try_acquire_owned().map_err(|_none_left| {
            let detail = "Snapshot requests in progress use all file descriptors.";
            Failure::busy(detail, self.shares.files as u64).named("ulimit -n").closing()
        })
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

/// The elements of a header that is a list of tokens.
pub(crate) fn header_elements(
    headers: &http::HeaderMap,
    name: header::HeaderName,
) -> impl Iterator<Item = &[u8]> {
    let fields = headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
    fields.flat_map(|field| field.split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

fn is_get(method: &Method) -> bool {
    method == Method::GET || method == Method::HEAD
}

/// Refuses a body with a content coding. It would be stored as sent, and misread later.
fn check_encoding(fields: Fields<'_>) -> Result<(), Failure> {
    if fields.has_content_encoding() {
        return Err(Failure::problem(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "UNSUPPORTED_CONTENT_ENCODING",
            "Content-Encoding is not supported",
            "Send the body without Content-Encoding.",
        ));
    }
    Ok(())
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
