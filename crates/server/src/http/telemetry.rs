//! What is recorded of requests: metrics, the access log, and traces.

pub(crate) mod access_log;
#[cfg_attr(not(feature = "otel"), path = "telemetry/otel/none.rs")]
pub(super) mod otel;
pub(crate) mod refusal;
pub(crate) mod safe_target;

use std::sync::Arc;

use headwater_core::command::{BodySize, Receipt};
use headwater_core::ids::StreamName;
use headwater_core::refusal::Refusal;
use headwater_core::wire::path::{self, Resource, Surface};

use self::otel::Traces;
use crate::common::metrics::busiest::Traffic;
use crate::common::metrics::{BucketMetrics, Metrics, WorkerMetrics};

/// The metrics and traces, as one worker writes them.
#[derive(Clone)]
pub(crate) struct Telemetry {
    metrics: Arc<Metrics>,
    worker: Arc<WorkerMetrics>,
    traces: Traces,
}

impl Telemetry {
    pub(crate) fn new(metrics: Arc<Metrics>, traces: Traces) -> Self {
        Self { worker: metrics.for_worker(), metrics, traces }
    }

    pub(crate) fn for_worker(&self) -> Self {
        Self { worker: self.metrics.for_worker(), ..self.clone() }
    }

    /// The metrics of all workers, and of the process.
    pub(crate) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub(crate) fn worker(&self) -> &Arc<WorkerMetrics> {
        &self.worker
    }

    pub(crate) fn traces(&self) -> &Traces {
        &self.traces
    }

    /// The metrics of the stream's bucket, if metrics by bucket are on.
    pub(crate) fn bucket_metrics(&self, stream: &StreamName) -> Option<Arc<BucketMetrics>> {
        self.metrics.buckets.as_ref().map(|buckets| buckets.of(stream))
    }

    /// Counts one stream of a request on many among the busiest streams.
    pub(crate) fn count_part(&self, name: &StreamName, load: Traffic) {
        let surface = if name.bucket_str().is_empty() { Surface::Base } else { Surface::Root };
        let path = || path::encode(surface, name, &Resource::Stream);
        self.worker.busiest.count_part(path, load, || self.metrics.age());
    }

    /// Counts an append with this many messages and bytes. Only the owner does.
    pub(crate) fn count_append(
        &self,
        name: &StreamName,
        result: &Result<Receipt, Refusal>,
        size: BodySize,
    ) {
        match (result, size) {
            (Ok(Receipt::Appended(receipt)), _) if receipt.repeated => {
                self.worker.repeated_append(receipt.producer.is_some());
            }
            (Ok(_), BodySize { messages: 0, .. }) => {}
            (Ok(_), BodySize { messages, bytes }) => {
                self.worker.appended(messages as u64, bytes);
                if let Some(bucket_metrics) = self.bucket_metrics(name) {
                    bucket_metrics.appended(messages as u64, bytes);
                }
            }
            (Err(refusal), _) => self.worker.refused_append(refusal),
        }
    }
}
