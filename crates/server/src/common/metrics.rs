//! The metrics of the server, and their form in a scrape.
//!
//! ```text
//! worker ─────► its own counters ─┐
//! log writer ─► commits ──────────┼─► families: summed and named ─► text
//! disk ───────► written bytes ────┘
//! ```
//! Counting costs a request a few loads and stores, and two reads of the clock. Work that needs
//! locks, memory or the disk is done during a scrape.

mod blockers;
mod buckets;
pub(crate) mod busiest;
pub(crate) mod count;
pub(crate) mod disk;
pub(crate) mod family;
pub(crate) mod history;
pub(crate) mod refusals;
pub(crate) mod system;
pub(crate) mod worker;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use tokio::time::Instant;

use self::blockers::Blockers;
pub(crate) use self::buckets::{BucketMetrics, Buckets};
use self::count::{Count, Durations, Sizes};
use self::disk::Written;
pub(crate) use self::family::{Format, write};
use self::history::{History, SAMPLE_INTERVAL, Totals};
pub(crate) use self::worker::{LatencyClass, LiveKind, OpenGuard, ProxyReason, WorkerMetrics};
use headwater_engine::clock;

/// The metrics of one server.
#[derive(Debug)]
pub(crate) struct Metrics {
    /// When counting began, shortly after the start of the process.
    began: Instant,
    /// The names of the routes. Several routes may share a name.
    pub(crate) routes: Vec<&'static str>,
    pub(crate) began_at: SystemTime,
    pub(crate) workers: Mutex<Vec<Arc<WorkerMetrics>>>,
    pub(crate) commits: Arc<Commits>,
    pub(crate) written: Arc<Written>,
    /// The metrics by bucket, if they are on.
    pub(crate) buckets: Option<Buckets>,
    pub(crate) certificate: Arc<Certificate>,
    /// What would keep this node from taking over.
    pub(crate) blockers: Blockers,
    /// Damaged data found by background work.
    pub(crate) damage: Arc<Count>,
    /// Milliseconds for which the whole process was paused.
    pub(crate) paused_ms: Count,
    /// The duration of recovery at the start.
    pub(crate) recovery: Mutex<Duration>,
    pub(crate) history: Mutex<History>,
}

/// The metrics of commits, whether by the log writer or by a worker.
#[derive(Debug, Default)]
pub(crate) struct Commits {
    pub(crate) took: Durations,
    pub(crate) groups: Sizes,
    pub(crate) bytes: Count,
}

impl Commits {
    /// Records a commit that is durable and published.
    pub(crate) fn note(&self, took: Duration, groups: u64, bytes: u64) {
        self.took.took_shared(took);
        self.groups.note_shared(groups);
        self.bytes.add_shared(bytes);
    }
}

/// The metrics of the TLS certificate and its renewal. Only the ACME thread updates the counters.
#[derive(Debug, Default)]
pub(crate) struct Certificate {
    pub(crate) obtained: Count,
    pub(crate) failed: Count,
    /// The end of its validity, in seconds since the Unix epoch. 0 if it is not known.
    good_until: AtomicU64,
}

impl Certificate {
    /// Sets the end of validity of the current certificate.
    pub(crate) fn is_good_until(&self, until: Option<SystemTime>) {
        let since = until.and_then(|until| until.duration_since(UNIX_EPOCH).ok());
        self.good_until.store(since.map_or(0, |since| since.as_secs()), Ordering::Relaxed);
    }

    /// The end of validity, in seconds since the Unix epoch.
    pub(crate) fn good_until(&self) -> Option<u64> {
        Some(self.good_until.load(Ordering::Relaxed)).filter(|until| *until > 0)
    }
}

impl Metrics {
    /// At most `buckets_named_max` buckets get series of their own.
    pub(crate) fn new(routes: Vec<&'static str>, buckets_named_max: usize) -> Self {
        Self {
            blockers: Blockers::default(),
            began: Instant::now(),
            routes,
            began_at: clock::wall_time(),
            workers: Mutex::default(),
            commits: Arc::default(),
            written: Arc::default(),
            buckets: Buckets::new(buckets_named_max),
            certificate: Arc::default(),
            damage: Arc::default(),
            paused_ms: Count::default(),
            recovery: Mutex::default(),
            history: Mutex::default(),
        }
    }

    /// The time since counting began.
    pub(crate) fn age(&self) -> Duration {
        self.began.elapsed()
    }

    /// When counting began, in Unix milliseconds.
    pub(crate) fn began_at_ms(&self) -> u64 {
        millis(self.began_at.duration_since(UNIX_EPOCH).unwrap_or_default())
    }

    /// The time of samples, in Unix milliseconds. Unlike the wall clock, it never goes back.
    pub(crate) fn now_ms(&self) -> u64 {
        self.began_at_ms() + millis(self.age())
    }

    /// Adds a sample to the history at each interval. Never returns.
    pub(crate) async fn keep_history(&self) {
        loop {
            let mut totals = Totals::at(self.now_ms());
            self.each_worker(|worker| totals.add(worker));
            self.each_worker(|worker| worker.busiest.expire(self.age()));
            self.each_worker(|worker| worker.latest_refusals.lock().expire(self.now_ms()));
            self.history.lock().add(totals);
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }

    /// The sum of a number over all workers.
    pub(crate) fn sum(&self, number: impl Fn(&WorkerMetrics) -> u64) -> u64 {
        self.workers.lock().iter().map(|metrics| number(metrics)).sum()
    }

    /// Calls `visit` with the metrics of each worker.
    pub(crate) fn each_worker(&self, visit: impl FnMut(&Arc<WorkerMetrics>)) {
        self.workers.lock().iter().for_each(visit);
    }

    /// Creates the metrics of another worker.
    pub(crate) fn for_worker(&self) -> Arc<WorkerMetrics> {
        let metrics = Arc::new(WorkerMetrics::new(self.routes.len()));
        self.workers.lock().push(Arc::clone(&metrics));
        metrics
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
