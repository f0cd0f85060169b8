//! HTTP: turns requests into engine calls, and receipts into responses. The rules of the protocol
//! are in `core`. `routes/` lists every route with its permission and its handler, and
//! `dispatch.rs` is the way of each request. This file has the state that they share.

mod access;
mod audit_log;
mod dispatch;
mod handlers;
mod request;
mod response;
mod route;
mod router;
mod routes;
mod standby;
mod stream;
mod telemetry;
mod uplink;

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use headwater_core::access::KeyId;
use headwater_core::command::Receipt;
use headwater_core::ids::{BucketId, StreamId, StreamName, WallTime};
use headwater_core::refusal::Refusal;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::path::Surface;
use headwater_engine::Engine;
use headwater_uplink::ReadCounts;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, watch};

use crate::audit_log::AuditLog;
use crate::auth::{Auth, BadKeys};
use crate::blocking::WorkerLoad;
use crate::config::Config;
use crate::descriptors::DescriptorLimits;
use crate::limits::{AdmissionControl, RefusalDelay, ResponseMemory};
use crate::metrics::{BucketMetrics, Metrics, WorkerMetrics};
use access::browser_hint::BrowserReaders;
pub(crate) use access::limit::Peer;
pub(crate) use handlers::health;
use handlers::sse;
use handlers::store::LastStatus;
pub(crate) use request::body::{BUDGET_UNIT, RequestBody, skip};
pub(crate) use request::body_wake::connection_waker;
pub(crate) use request::head::{header_elements, is_live_read, is_read};
#[cfg(test)]
pub(crate) use request::unread::UNREAD_BYTES_MAX;
pub(crate) use request::unread::{UnreadBodies, UnreadBody};
pub(crate) use response::body::{Body, DetachedBody, Stream};
use response::encode;
use response::failure::Failure;
pub(crate) use response::respond::{CLOSE, Reply};
pub(crate) use response::sendfile::{SendfileBody, SendfilePart, allow_sendfile};
pub(crate) use response::signals::ConnectionSignals;
pub(crate) use router::names as route_names;
pub(crate) use standby::{Standby, closing_response, is_owner_check};
pub(crate) use telemetry::otel::Traces;
use uplink::UplinkRequest;

/// State for the requests of one worker.
pub(crate) struct App {
    pub(crate) engine: Arc<Engine>,
    /// Set if requests go to the owner of the object store. `engine` is empty then.
    standby: Option<Standby>,
    /// Set for one request that a standby serves over its uplink. `engine` is empty then, too.
    uplink: Option<Box<UplinkRequest>>,
    /// The SSE events that the worker has encoded last, shared by its live readers.
    pub(crate) events: Arc<sse::Events>,
    /// The metrics of this worker.
    pub(crate) worker_metrics: Arc<WorkerMetrics>,
    /// The number of connections of this worker.
    load: Arc<WorkerLoad>,
    shared: Arc<Shared>,
}

/// The state that all workers share.
pub(crate) struct Shared {
    pub(crate) config: Config,
    /// Authentication and permissions. `None` permits everything to everybody.
    auth: Option<Arc<Auth>>,
    /// The memory budget of request bodies, in units of [`BUDGET_UNIT`].
    pub(crate) body_budget: Arc<Semaphore>,
    /// The memory budget of responses that clients have not read yet.
    pub(crate) response_memory: ResponseMemory,
    /// Rate limits and concurrency limits.
    admission: Arc<AdmissionControl>,
    refusal_delay: RefusalDelay,
    /// The file descriptors for connections and files.
    pub(crate) shares: DescriptorLimits,
    /// Permits for requests that open a file of their own, see [`App::file`].
    files: Arc<Semaphore>,
    /// Permits for concurrent requests over HTTP/2.
    pub(crate) streams: Arc<Semaphore>,
    /// Permits for the streams of live multi-stream reads.
    followed: Arc<Semaphore>,
    /// Permits for the streams that standbys watch.
    watches: Arc<Semaphore>,
    members: uplink::Members,
    /// The bytes that this node has sent to readers as a standby, and has not reported.
    standby_reads: ReadCounts,
    /// Permits for concurrent compressions.
    encoders: Arc<Semaphore>,
    /// Held while the cursors of a new subscription with many streams are collected. This limits
    /// their memory.
    large_subscription: Arc<Mutex<()>>,
    /// Permits for scans of all streams, see [`App::scan`].
    scans: Arc<Semaphore>,
    held_batches: Arc<stream::producer::HeldBatches>,
    store_status: Arc<LastStatus>,
    browser_readers: Arc<BrowserReaders>,
    pub(crate) metrics: Arc<Metrics>,
    traces: Traces,
    pub(crate) audit_log: Arc<AuditLog>,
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

impl Deref for App {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.shared
    }
}

/// A delayed refusal keeps its connection or HTTP/2 stream, and at a standby that proxies it also a
/// request permit and a connection to the owner. Refusals get a quarter of each at most.
fn delayed_refusals_max(config: &Config, shares: DescriptorLimits) -> usize {
    let to_owner = if config.store.forwards() { shares.to_owner } else { usize::MAX };
    let requests = config.limits.requests_max.min(config.http2_streams_max);
    shares.connections.min(to_owner).min(requests) / 4
}

impl App {
    pub(crate) fn new(
        engine: Arc<Engine>,
        standby: Option<Standby>,
        config: Config,
        shares: DescriptorLimits,
        metrics: Arc<Metrics>,
        (traces, audit_log): (Traces, Arc<AuditLog>),
        draining: watch::Receiver<bool>,
    ) -> Result<Self, BadKeys> {
        let units = config.body_bytes_in_flight_max.div_ceil(BUDGET_UNIT);
        let units = usize::try_from(units).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        let body_budget = Arc::new(Semaphore::new(units));
        let response_memory = ResponseMemory::new(config.answer_bytes_in_flight_max);
        let files = Arc::new(Semaphore::new(shares.files.min(Semaphore::MAX_PERMITS)));
        let streams =
            Arc::new(Semaphore::new(config.http2_streams_max.min(Semaphore::MAX_PERMITS)));
        let followed = config.limits.followed_streams_max.min(Semaphore::MAX_PERMITS);
        let watches = config.limits.watches_max.min(Semaphore::MAX_PERMITS);
        let created_at = {
            let engine = Arc::clone(&engine);
            let cluster = standby.as_ref().map(|standby| Arc::clone(&standby.cluster));
            move |bucket: &BucketId| match &cluster {
                Some(cluster) => cluster.bucket_created_at(bucket),
                None => engine.bucket_created_at(bucket),
            }
        };
        let auth = config.auth.clone().map(|rules| Auth::new(rules, Box::new(created_at)));
        let auth = auth.transpose()?.map(Arc::new);
        let worker_metrics = metrics.for_worker();
        let encoders = encode::encoders(config.encoders_max);
        let admission = Arc::new(AdmissionControl::new(&config.limits, shares.connections));
        let shared = Arc::new(Shared {
            refusal_delay: RefusalDelay::with_permits(delayed_refusals_max(&config, shares)),
            config,
            auth,
            body_budget,
            response_memory,
            admission,
            shares,
            files,
            streams,
            followed: Arc::new(Semaphore::new(followed)),
            watches: Arc::new(Semaphore::new(watches)),
            members: uplink::Members::default(),
            standby_reads: ReadCounts::default(),
            encoders,
            large_subscription: Arc::default(),
            scans: Arc::new(Semaphore::new(stream::scan::SCANS_MAX)),
            held_batches: Arc::default(),
            store_status: Arc::default(),
            browser_readers: Arc::default(),
            metrics,
            traces,
            audit_log,
            is_stopping: Arc::default(),
            is_closing: Arc::default(),
            draining,
        });
        let (events, load) = (Arc::default(), Arc::new(WorkerLoad::new(1)));
        let app = Self { engine, standby, uplink: None, events, worker_metrics, load, shared };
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
        let events = Arc::default();
        Arc::new(Self { standby, events, worker_metrics, load, ..self.with_engine(&self.engine) })
    }

    /// The same state for requests that `engine` serves.
    fn with_engine(&self, engine: &Arc<Engine>) -> Self {
        Self {
            engine: Arc::clone(engine),
            standby: None,
            uplink: None,
            events: Arc::clone(&self.events),
            worker_metrics: Arc::clone(&self.worker_metrics),
            load: Arc::clone(&self.load),
            shared: Arc::clone(&self.shared),
        }
    }

    /// The number that identifies the data in entity tags and incarnations.
    fn salt(&self) -> u64 {
        self.uplink.as_ref().map_or_else(|| self.engine.salt(), |uplink| uplink.client.salt())
    }

    /// The creation time of a bucket, if it exists. It may not be durable.
    fn bucket_created_at(&self, bucket: &BucketId) -> Option<WallTime> {
        match &self.uplink {
            Some(uplink) => uplink.access.bucket_created_at(bucket),
            None => self.engine.bucket_created_at(bucket),
        }
    }

    /// The metrics of the stream's bucket, if metrics by bucket are on.
    fn bucket_metrics(&self, stream: &StreamName) -> Option<Arc<BucketMetrics>> {
        self.metrics.buckets.as_ref().map(|buckets| buckets.of(stream))
    }

    /// Counts an append with this many messages and bytes. Only the owner does.
    fn count_append(&self, name: &StreamName, result: &Result<Receipt, Refusal>, size: [usize; 2]) {
        match (result, size) {
            (Ok(Receipt::Appended(receipt)), _) if receipt.repeated => {
                self.worker_metrics.repeated_append(receipt.producer.is_some());
            }
            (Ok(_), [0, _]) => {}
            (Ok(_), [messages, bytes]) => {
                self.worker_metrics.appended(messages as u64, bytes);
                if let Some(bucket_metrics) = self.bucket_metrics(name) {
                    bucket_metrics.appended(messages as u64, bytes);
                }
            }
            (Err(refusal), _) => self.worker_metrics.refused_append(refusal),
        }
    }

    /// Counts messages sent by catch-up reads, long-polls and bootstraps, by their stored size in
    /// bytes. SSE readers count their own.
    fn count_read(&self, metadata: &StreamMetadata, bytes: u64) {
        self.count_usage(metadata.name.bucket_str(), bytes);
        if let Some(bucket_metrics) = self.bucket_metrics(&metadata.name) {
            bucket_metrics.read(bytes);
        }
    }

    /// The memory that request bodies take, in bytes.
    fn body_memory(&self) -> u64 {
        let free = (self.body_budget.available_permits() as u64).saturating_mul(BUDGET_UNIT);
        self.config.body_bytes_in_flight_max.saturating_sub(free)
    }

    /// The permit of a request that reads or writes the body of a snapshot, which takes a file
    /// descriptor.
    fn file(&self) -> Result<OwnedSemaphorePermit, Failure> {
        Arc::clone(&self.files).try_acquire_owned().map_err(|_none_left| {
            let detail = "Snapshot requests in progress use all file descriptors.";
            Failure::busy(detail, self.shares.files as u64).named("ulimit -n").closing()
        })
    }
}
