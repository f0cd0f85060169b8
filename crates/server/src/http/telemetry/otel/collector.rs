//! Exports spans to the collector. Requests never wait for it: spans are queued up to a limit, and
//! dropped beyond it.

use std::env;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response};
use opentelemetry::KeyValue;
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_otlp::{
    RetryPolicy, SpanExporter as Otlp, WithExportConfig as _, WithHttpConfig as _,
};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, SpanData, SpanExporter, SpanProcessor as _,
};

use crate::common::certificates::certificates;
use crate::common::http_client::{self, Limits};

/// How long the end of the server waits for the last export.
const FINISH: Duration = Duration::from_secs(2);

/// How long an export may take, in milliseconds, unless `OTEL_EXPORTER_OTLP_TIMEOUT` is set.
const TIMEOUT_MS: u64 = 10_000;

/// If the collector is unreachable or busy, the library retries an export, and follows
/// `Retry-After`. Its first delay is `RETRY`, which doubles up to `RETRY_MAX`. After `RETRY_FOR` it
/// drops the batch. Other spans wait meanwhile.
const RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(30);
const RETRY_FOR: Duration = Duration::from_mins(5);

/// The length of the queue in spans, unless `OTEL_BSP_MAX_QUEUE_SIZE` is set.
const SPANS_MAX: usize = 2048;

/// The longest response of the collector that is read, in bytes.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// An environment variable; `None` if it is unset or empty.
pub(super) fn setting(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// An OTLP setting: the variable for traces, or else the general one.
fn otlp(name: &str) -> Option<String> {
    let with_prefix = |prefix: &str| setting(&[prefix, name].concat());
    with_prefix("OTEL_EXPORTER_OTLP_TRACES_").or_else(|| with_prefix("OTEL_EXPORTER_OTLP_"))
}

/// The queue of spans, which a thread of its own exports.
#[derive(Debug)]
pub(super) struct Collector {
    queue: BatchSpanProcessor,
    load: Arc<QueueLength>,
}

/// The number of queued spans, including those being exported.
#[derive(Debug)]
struct QueueLength {
    spans: AtomicUsize,
    spans_max: usize,
    lost: AtomicUsize,
}

/// The permit to queue one span.
pub(super) struct QueueSlot<'a>(&'a BatchSpanProcessor);

impl QueueSlot<'_> {
    pub(super) fn send(self, span: SpanData) {
        self.0.on_end(span);
    }
}

impl Collector {
    /// `None` if the environment names no collector. The error describes an invalid setting.
    pub(super) fn start() -> Result<Option<Self>, String> {
        let Some(endpoint) = otlp("ENDPOINT") else { return Ok(None) };
        if let Some(protocol) = otlp("PROTOCOL").filter(|protocol| protocol != "http/protobuf") {
            tracing::warn!(
                protocol,
                "unsupported OTLP protocol: traces are exported with http/protobuf"
            );
        }
        let max = setting("OTEL_BSP_MAX_QUEUE_SIZE").and_then(|max| max.parse().ok());
        let spans_max = max.filter(|max| *max > 0).unwrap_or(SPANS_MAX);
        let load = Arc::new(QueueLength { spans: 0.into(), spans_max, lost: 0.into() });
        let client = ExportClient { client: start_client()?, is_down: false.into() };
        let retries = RetryPolicy::default()
            .with_max_retries(usize::MAX)
            .with_initial_delay(RETRY)
            .with_max_delay(RETRY_MAX);
        // The exporter's timeout covers all attempts. The client has one for each attempt.
        let exporter = Otlp::builder()
            .with_http()
            .with_http_client(client)
            .with_retry_policy(retries)
            .with_timeout(RETRY_FOR)
            .build();
        let exporter = exporter.map_err(|error| format!("traces cannot be exported: {error}"))?;
        let exporter = QueueCounter { exporter, load: Arc::clone(&load) };
        let batches = BatchConfigBuilder::default().with_max_queue_size(spans_max).build();
        let mut queue = BatchSpanProcessor::builder(exporter).with_batch_config(batches).build();
        queue.set_resource(&resource());
        tracing::info!(endpoint, "exporting traces");
        Ok(Some(Self { queue, load }))
    }

    /// Reserves a place in the queue. `None` if it is full.
    pub(super) fn room(&self) -> Option<QueueSlot<'_>> {
        let QueueLength { spans, spans_max, lost } = &*self.load;
        if spans.fetch_add(1, Ordering::Relaxed) < *spans_max {
            return Some(QueueSlot(&self.queue));
        }
        spans.fetch_sub(1, Ordering::Relaxed);
        if lost.fetch_add(1, Ordering::Relaxed) == 0 {
            tracing::warn!(spans_max, "dropping spans: the queue is full");
        }
        None
    }

    /// Exports the queued spans, for up to [`FINISH`].
    pub(super) fn finish(&self) {
        let sent = self.queue.shutdown_with_timeout(FINISH).is_ok();
        let lost = self.load.lost.load(Ordering::Relaxed);
        if !sent || lost > 0 {
            let waiting = self.load.spans.load(Ordering::Relaxed);
            tracing::warn!(lost, waiting, "some spans were not exported");
        }
    }
}

/// The resource attributes of this server, unless the environment sets them.
fn resource() -> Resource {
    let own = [
        KeyValue::new("service.name", "headwater"),
        KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
    ];
    let resource = Resource::builder_empty()
        .with_attributes(own)
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_detector(Box::new(EnvResourceDetector::new()));
    match setting("OTEL_SERVICE_NAME") {
        Some(name) => resource.with_service_name(name).build(),
        None => resource.build(),
    }
}

/// Counts the spans that have left the queue.
#[derive(Debug)]
struct QueueCounter {
    exporter: Otlp,
    load: Arc<QueueLength>,
}

impl SpanExporter for QueueCounter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let count = batch.len();
        let result = self.exporter.export(batch).await;
        self.load.spans.fetch_sub(count, Ordering::Relaxed);
        if result.is_err() {
            let lost = self.load.lost.fetch_add(count, Ordering::Relaxed) + count;
            tracing::warn!(count, lost, "dropped spans: the export has failed");
        }
        result
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}

/// The HTTP client for exports.
#[derive(Debug)]
struct ExportClient {
    client: http_client::HttpClient,
    /// Whether the last export failed. The log has one line when that changes, not one for each
    /// failure.
    is_down: AtomicBool,
}

fn start_client() -> Result<http_client::HttpClient, String> {
    let timeout = otlp("TIMEOUT").and_then(|ms| ms.parse().ok()).unwrap_or(TIMEOUT_MS);
    // 0 means no timeout.
    let timeout = (timeout > 0).then(|| Duration::from_millis(timeout));
    let roots = otlp("CERTIFICATE").map(|file| certificates(Path::new(&file))).transpose();
    let roots =
        roots.map_err(|error| format!("cannot read the collector's certificate: {error}"))?;
    let limits = Limits { timeout, redirects_max: 0, response_bytes_max: ANSWER_BYTES_MAX };
    http_client::HttpClient::start(limits, roots)
        .map_err(|error| format!("traces cannot be exported: {error}"))
}

#[async_trait]
impl HttpClient for ExportClient {
    /// Blocks. The export thread has no other work.
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let answer = self.client.send(request).map_err(HttpError::from);
        self.log_outcome(&answer);
        answer
    }
}

impl ExportClient {
    /// Logs when exports begin to fail, and when they succeed again.
    fn log_outcome(&self, answer: &Result<Response<Bytes>, HttpError>) {
        let why = match answer {
            Ok(answer) if answer.status().is_success() => None,
            Ok(answer) => Some(answer.status().to_string()),
            Err(error) => Some(error.to_string()),
        };
        let was_down = self.is_down.swap(why.is_some(), Ordering::Relaxed);
        match why {
            Some(why) if !was_down => tracing::warn!(why, "cannot export traces to the collector"),
            None if was_down => tracing::info!("the collector accepts traces again"),
            _ => {}
        }
    }
}
