//! The metrics of one worker. Only the thread of the worker writes them, and they have their own
//! cache lines.
//!
//! A counter that all cores change would move its cache line between them at each request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use headwater_core::refusal::Refusal;
use parking_lot::Mutex;

use super::BucketMetrics;
use super::busiest::Busiest;
use super::count::{Count, Durations, Gauge};
use super::refusals::RefusalList;

/// The classes of status codes.
pub(crate) const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

/// The latency classes: each has its own histogram of request durations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LatencyClass {
    /// Writes, which wait for the disk.
    Append,
    /// Reads of existing data.
    Read,
    /// Live reads, which wait for new data.
    Live,
    /// All other requests.
    Other,
}

impl LatencyClass {
    pub(crate) const ALL: [Self; 4] = [Self::Append, Self::Read, Self::Live, Self::Other];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Append => "append",
            Self::Read => "read",
            Self::Live => "live",
            Self::Other => "other",
        }
    }
}

/// The kind of a live read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LiveKind {
    LongPoll,
    Sse,
}

impl LiveKind {
    pub(crate) const ALL: [Self; 2] = [Self::LongPoll, Self::Sse];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::LongPoll => "long_poll",
            Self::Sse => "sse",
        }
    }
}

/// Why a standby has proxied a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProxyReason {
    /// Only the owner serves its route.
    Route,
    /// Its body or page is long, or it needs something else that only the owner has.
    Request,
    /// The owner has refused the uplink.
    NoUplink,
}

impl ProxyReason {
    pub(crate) const ALL: [(Self, &str); 3] =
        [(Self::Route, "route"), (Self::Request, "request"), (Self::NoUplink, "no_uplink")];
}

/// Why a request was denied, as far as the metrics tell.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Denial {
    Missing,
    Invalid,
    Forbidden,
}

/// The label of each [`Denial`].
pub(crate) const DENIALS: [&str; 3] = ["missing", "invalid", "forbidden"];

/// How often an error code was returned.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Refused {
    pub(crate) times: u64,
    /// Whether a limit of the server caused it.
    pub(crate) is_limit: bool,
}

/// The metrics of one worker.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct WorkerMetrics {
    /// Requests by route number and status class. The last row is for requests without a route.
    requests: Box<[[Count; CLASSES.len()]]>,
    durations: [Durations; LatencyClass::ALL.len()],
    pub(crate) ack: Durations,
    pub(crate) appended_bytes: Count,
    pub(crate) appended_messages: Count,
    pub(crate) producer_duplicates: Count,
    pub(crate) producer_fenced: Count,
    pub(crate) producer_gaps: Count,
    pub(crate) connections: Gauge,
    pub(crate) waiting_connections: Gauge,
    pub(crate) accepted: Count,
    live: [Gauge; LiveKind::ALL.len()],
    pub(crate) slow_readers: Count,
    pub(crate) old_answers: Count,
    /// Open uplinks, to the owner or from standbys.
    pub(crate) uplinks: Gauge,
    /// Links to other nodes without TLS.
    pub(crate) clear_text_links: Gauge,
    /// 1 while this worker of a standby needs an uplink.
    pub(crate) wanted_uplinks: Gauge,
    /// Requests that this standby has served over its uplink.
    pub(crate) uplink_requests: Count,
    /// Checks of standbys, and batches of messages on their uplinks.
    pub(crate) from_standbys: Count,
    /// Requests that another cluster has answered, and those for it that this node has refused.
    pub(crate) forwarded: Count,
    pub(crate) not_forwarded: Count,
    proxied: [Count; ProxyReason::ALL.len()],
    denied: [Count; DENIALS.len()],
    /// The busiest streams of the worker.
    pub(crate) busiest: Busiest,
    pub(crate) latest_refusals: Mutex<RefusalList>,
    /// Refusals by error code. The lock costs little: a refusal has formatted a body already, and
    /// only scrapes contend for it.
    refused: Mutex<BTreeMap<&'static str, Refused>>,
}

impl WorkerMetrics {
    /// For a server with this many routes.
    pub(super) fn new(routes: usize) -> Self {
        let requests = (0..=routes).map(|_| <[Count; CLASSES.len()]>::default()).collect();
        Self { requests, ..Self::default() }
    }

    /// Counts a response when its headers are ready.
    pub(crate) fn answered(
        &self,
        route: Option<usize>,
        status: u16,
        latency: LatencyClass,
        took: Duration,
    ) {
        self.counted(route, status);
        self.durations[latency as usize].took(took);
    }

    /// Like [`Self::answered`], for a response of unknown duration.
    pub(crate) fn counted(&self, route: Option<usize>, status: u16) {
        let class = usize::from(status / 100).clamp(1, CLASSES.len()) - 1;
        let no_route = self.requests.len() - 1;
        self.requests[route.unwrap_or(no_route)][class].add(1);
    }

    /// Counts messages that were appended, and their stored size in bytes.
    pub(crate) fn appended(&self, messages: u64, bytes: usize) {
        self.appended_bytes.add(bytes as u64);
        self.appended_messages.add(messages);
    }

    /// Counts an append that was accepted before.
    pub(crate) fn repeated_append(&self, has_producer: bool) {
        self.producer_duplicates.add(u64::from(has_producer));
    }

    /// Counts the refusal of an append, if it concerns a producer.
    pub(crate) fn refused_append(&self, refusal: &Refusal) {
        match refusal {
            Refusal::ProducerFenced { .. } => self.producer_fenced.add(1),
            Refusal::ProducerGap { .. } => self.producer_gaps.add(1),
            _ => {}
        }
    }

    /// Counts a denied request.
    pub(crate) fn denied(&self, why: Denial) {
        self.denied[why as usize].add(1);
    }

    /// Counts a refusal or a failure.
    pub(crate) fn refused(&self, code: &'static str, is_limit: bool) {
        let mut refused = self.refused.lock();
        let entry = refused.entry(code).or_default();
        entry.times += 1;
        entry.is_limit |= is_limit;
    }

    pub(crate) fn requests(&self, route: usize, class: usize) -> u64 {
        self.requests[route][class].get()
    }

    pub(crate) fn durations(&self, latency: LatencyClass) -> &Durations {
        &self.durations[latency as usize]
    }

    pub(crate) fn live(&self, kind: LiveKind) -> &Gauge {
        &self.live[kind as usize]
    }

    pub(crate) fn proxied(&self, reason: ProxyReason) -> &Count {
        &self.proxied[reason as usize]
    }

    /// The number of all responses.
    pub(crate) fn responses(&self) -> u64 {
        self.requests.iter().flatten().map(Count::get).sum()
    }

    pub(crate) fn responses_of(&self, route: usize) -> u64 {
        self.requests[route].iter().map(Count::get).sum()
    }

    pub(crate) fn denials(&self, at: usize) -> u64 {
        self.denied[at].get()
    }

    /// Adds the refusals to `total`.
    pub(crate) fn add_refused(&self, total: &mut BTreeMap<&'static str, Refused>) {
        for (code, refused) in &*self.refused.lock() {
            let sum = total.entry(code).or_default();
            sum.times += refused.times;
            sum.is_limit |= refused.is_limit;
        }
    }
}

/// Counts an open connection or live reader until it is dropped.
#[derive(Debug)]
pub(crate) struct OpenGuard {
    metrics: Arc<WorkerMetrics>,
    /// `None` for a connection.
    kind: Option<LiveKind>,
    /// The metrics of the bucket of a reader, which count it too.
    bucket: Option<Arc<BucketMetrics>>,
}

impl OpenGuard {
    /// Counts a connection.
    pub(crate) fn connection(metrics: &Arc<WorkerMetrics>) -> Self {
        metrics.accepted.add(1);
        metrics.connections.rise();
        Self { metrics: Arc::clone(metrics), kind: None, bucket: None }
    }

    /// Counts a live reader. `bucket` has the metrics of its bucket, if they are on.
    pub(crate) fn reader(
        metrics: &Arc<WorkerMetrics>,
        kind: LiveKind,
        bucket: Option<Arc<BucketMetrics>>,
    ) -> Self {
        metrics.live(kind).rise();
        if let Some(bucket) = &bucket {
            bucket.readers.fetch_add(1, Ordering::Relaxed);
        }
        Self { metrics: Arc::clone(metrics), kind: Some(kind), bucket }
    }

    /// Counts messages sent to the reader, by their stored size in bytes.
    pub(crate) fn read(&self, bytes: u64) {
        if let Some(bucket) = &self.bucket {
            bucket.read(bytes);
        }
    }
}

impl Drop for OpenGuard {
    fn drop(&mut self) {
        self.kind.map_or(&self.metrics.connections, |kind| self.metrics.live(kind)).fall();
        if let Some(bucket) = &self.bucket {
            bucket.readers.fetch_sub(1, Ordering::Relaxed);
        }
    }
}
