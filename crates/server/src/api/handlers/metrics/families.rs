//! All metrics by name: the sums over all workers, and values read from the engine, the disk and
//! the operating system. `docs/metrics.md` has the same list.

use std::collections::BTreeMap;
use std::time::{Duration, UNIX_EPOCH};

use headwater_engine::SubscriptionStats;
use headwater_os::platform;

use crate::api::{App, Node};
use crate::common::metrics::Metrics;
use crate::common::metrics::count::{Count, Durations, Total};
use crate::common::metrics::family::{
    Family, Series, Value, by, counter, gauge, histogram, known, one,
};
use crate::common::metrics::worker::{
    CLASSES, DENIALS, LatencyClass, LiveKind, Refused, WorkerMetrics,
};
use crate::config::{Config, descriptors};
use crate::node::OwnerHandle;
use crate::node::owner_handle::disk_status::{FilesByKind, Space};

/// Collects all metrics. `space` and `files` are those of an owner's disk.
pub(super) fn gather(node: &Node, app: &App, space: Space, files: &FilesByKind) -> Vec<Family> {
    let metrics = app.telemetry.metrics();
    let mut families = Vec::from(requests(metrics));
    families.extend(refusals(metrics));
    families.extend(connections(app));
    if app.config.store.url().is_some() {
        families.extend(super::object_store::families(node, &app.config, metrics));
    }
    if app.config.store.durable_in.is_some() {
        families.extend(super::object_store::uplinks(&app.budgets, metrics));
    }
    if app.config.store.forward_moved {
        families.push(super::object_store::forwarded(metrics));
    }
    // A standby has no data. Alerts would mistake its zeros for measurements.
    if let Node::Owner(owner) = node {
        families.extend(data(owner, &app.config, metrics));
        families.extend(disk(space, files));
    } else if let Some(buckets) = &metrics.buckets {
        families.extend(buckets.families_of_readers());
    }
    families.extend(process(&app.config, metrics));
    families
}

/// The metrics of the streams and their storage.
fn data(owner: &OwnerHandle, config: &Config, metrics: &Metrics) -> Vec<Family> {
    let mut families = Vec::from(appends(owner, metrics));
    families.extend(log(owner, metrics));
    families.extend(storage(owner, metrics));
    families.extend(contents(owner, config));
    let stats = owner.engine.subscriptions.stats();
    families.extend(subscriptions(owner, &stats));
    families.extend(pools(&stats));
    families.push(
        counter("headwater_audit_log_records_dropped", by("reason", owner.audit_log().dropped()))
            .help("Audit log records that were not stored, or not written to its file."),
    );
    if let Some(buckets) = &metrics.buckets {
        families.extend(buckets.families(&owner.engine.bucket_sizes()));
    }
    families.extend(maintenance(owner, metrics));
    families
}

/// Error codes that alerts look for.
const ALERTED: [(&str, Refused); 6] = [
    ("DATA_DAMAGED", Refused { times: 0, is_limit: false }),
    ("DISK_FULL", Refused { times: 0, is_limit: true }),
    ("INTERNAL", Refused { times: 0, is_limit: false }),
    ("OVERLOADED", Refused { times: 0, is_limit: true }),
    ("PRODUCER_LIMIT", Refused { times: 0, is_limit: true }),
    ("UNAVAILABLE", Refused { times: 0, is_limit: false }),
];

fn count(metrics: &Metrics, what: impl Fn(&WorkerMetrics) -> &Count) -> Vec<Series> {
    one(metrics.sum(|worker| what(worker).get()))
}

fn durations(metrics: &Metrics, what: impl Fn(&WorkerMetrics) -> &Durations) -> Value {
    let mut total = Total::default();
    metrics.each_worker(|worker| what(worker).add_to(&mut total));
    Value::Durations(total)
}

fn seconds(ms: u64) -> Vec<Series> {
    one(Duration::from_millis(ms).as_secs_f64())
}

fn requests(metrics: &Metrics) -> [Family; 2] {
    let routes: Vec<&str> = metrics.routes.iter().copied().chain(["none"]).collect();
    let is_first = |(no, name): &(usize, &&str)| !routes[..*no].contains(name);
    let rows = routes.iter().enumerate().filter(is_first).flat_map(|(_, route)| {
        let same = || (0..routes.len()).filter(|no| routes[*no] == *route);
        // The final response is never a 1xx.
        (1..CLASSES.len()).map(move |class| {
            let requests = metrics.sum(|it| same().map(|no| it.requests(no, class)).sum());
            Series::new(&[("route", route), ("status", CLASSES[class])], requests)
        })
    });
    let kinds = LatencyClass::ALL.map(|of| (of.name(), durations(metrics, |it| it.durations(of))));
    [
        counter("headwater_http_requests", rows.collect())
            .help("Requests answered, by route and status class."),
        histogram("headwater_http_request_duration_seconds", by("kind", kinds)).help(
            "Time from request headers to response headers; live includes the wait for data.",
        ),
    ]
}

fn appends(owner: &OwnerHandle, metrics: &Metrics) -> [Family; 7] {
    [
        histogram("headwater_ack_duration_seconds", one(durations(metrics, |it| &it.ack)))
            .help("Time from accepting an append until it is durable."),
        counter("headwater_appended_bytes", count(metrics, |it| &it.appended_bytes))
            .help("Bytes of messages stored by appends, without duplicates."),
        counter("headwater_appended_messages", count(metrics, |it| &it.appended_messages))
            .help("Messages stored by appends, without duplicates."),
        counter("headwater_producer_duplicates", count(metrics, |it| &it.producer_duplicates))
            .help("Retried appends of idempotent producers that were already stored."),
        counter("headwater_producer_fenced", count(metrics, |it| &it.producer_fenced))
            .help("Appends refused because a newer epoch of the producer exists."),
        counter("headwater_producer_gaps", count(metrics, |it| &it.producer_gaps))
            .help("Appends refused because the producer's earlier ones are missing."),
        gauge("headwater_held_appends", one(owner.held_batches().count() as u64))
            .help("Appends that wait for the producer's earlier ones."),
    ]
}

fn refusals(metrics: &Metrics) -> [Family; 3] {
    // Series that alerts use exist from the start: a series that first appears with the value 1
    // shows no increase.
    let mut refused = BTreeMap::from(ALERTED);
    metrics.each_worker(|worker| worker.add_refused(&mut refused));
    let all = refused.iter().map(|(code, it)| (*code, it.times));
    let limits = all.clone().filter(|(code, _)| refused[code].is_limit);
    let denials = (0..DENIALS.len()).map(|at| (DENIALS[at], metrics.sum(|it| it.denials(at))));
    [
        counter("headwater_refusals", by("code", all))
            .help("Error responses and aborted responses, by error code (docs/errors.md)."),
        counter("headwater_limits_refused", by("limit", limits))
            .help("Refusals caused by a server limit, by error code."),
        counter("headwater_auth_failures", by("reason", denials))
            .help("Requests refused for a credential that is missing, invalid or lacks the scope."),
    ]
}

fn connections(app: &App) -> [Family; 14] {
    let metrics = app.telemetry.metrics();
    let readers = LiveKind::ALL.map(|kind| (kind.name(), metrics.sum(|it| it.live(kind).get())));
    let waiting = metrics.sum(|worker| worker.waiting_connections.get());
    let certificate = &metrics.certificate;
    let orders = [("obtained", certificate.obtained.get()), ("failed", certificate.failed.get())];
    [
        gauge("headwater_connections", one(metrics.sum(|it| it.connections.get())))
            .help("Open connections."),
        gauge("headwater_connections_max", one(app.budgets.connections_max()))
            .help("Limit on open connections; others wait."),
        gauge("headwater_connections_waiting", one(waiting))
            .help("Further connections that wait because of that limit."),
        counter("headwater_connections_accepted", count(metrics, |it| &it.accepted))
            .help("Accepted connections."),
        gauge("headwater_live_readers", by("kind", readers))
            .help("Live readers, which wait for new data."),
        counter("headwater_slow_readers_cut", count(metrics, |it| &it.slow_readers))
            .help("Connections closed because the client read nothing for too long."),
        counter("headwater_old_answers_cut", count(metrics, |it| &it.old_answers))
            .help("Connections closed because a response took too long in total."),
        gauge("headwater_body_memory_bytes", one(app.bodies.memory()))
            .help("Memory used by request bodies, out of headwater_body_memory_max_bytes."),
        gauge("headwater_body_memory_max_bytes", one(app.config.body_bytes_in_flight_max))
            .help("Memory limit for request bodies."),
        gauge("headwater_answer_memory_bytes", one(app.budgets.response_memory().taken()))
            .help("Memory used by unread responses, out of headwater_answer_memory_max_bytes."),
        gauge("headwater_answer_memory_max_bytes", one(app.config.answer_bytes_in_flight_max))
            .help("Memory limit for unread responses; pieces up to 16 KiB are not counted."),
        gauge("headwater_draining", one(u64::from(app.shutdown.is_draining())))
            .help("1 while the server drains."),
        gauge("headwater_certificate_expiry_seconds", known(certificate.good_until()))
            .help("When the TLS certificate expires, in Unix time."),
        counter("headwater_certificate_orders", by("outcome", orders))
            .help("Certificates ordered by the server, by outcome."),
    ]
}

fn log(owner: &OwnerHandle, metrics: &Metrics) -> [Family; 6] {
    let commits = &metrics.commits;
    let syncs =
        metrics.written.kinds().map(|(kind, it)| (kind, Value::Durations(it.syncs.total())));
    [
        histogram("headwater_commit_duration_seconds", one(Value::Durations(commits.took.total())))
            .help("One commit: a write, a sync, and waking the waiting requests."),
        gauge("headwater_commit_age_seconds", one(owner.engine.commit_age().as_secs_f64()))
            .help("How long the running commit has taken so far; 0 if there is none."),
        histogram("headwater_commit_groups", one(Value::Sizes(commits.groups.total())))
            .help("Groups of entries in a commit; an append is one group."),
        counter("headwater_commit_bytes", one(commits.bytes.get()))
            .help("Bytes written by commits."),
        histogram("headwater_fsync_duration_seconds", by("file", syncs))
            .help("Syncs of files created by this server, by kind."),
        gauge("headwater_replay_bytes", one(owner.engine.store().replay_backlog()))
            .help("Bytes of the log that a restart would replay."),
    ]
}

fn storage(owner: &OwnerHandle, metrics: &Metrics) -> [Family; 4] {
    let memory_max = owner.engine.usage.memory_bytes_max();
    let written = metrics.written.kinds().map(|(kind, it)| (kind, it.bytes.get()));
    [
        gauge("headwater_stream_memory_bytes", one(owner.engine.usage.memory_bytes()))
            .help("Estimated memory of all streams."),
        gauge("headwater_stream_memory_limit_bytes", known(memory_max)).help(
            "With a memory limit, the estimate at which creates are refused, unless \
                 --container-quota only warns.",
        ),
        counter("headwater_disk_written_bytes", by("file", written))
            .help("Bytes written to files, by kind; compaction writes segments."),
        gauge("headwater_recovery_seconds", one(metrics.recovery.lock().as_secs_f64()))
            .help("Duration of recovery at the last start."),
    ]
}

fn disk(space: Space, files: &FilesByKind) -> [Family; 5] {
    [
        gauge("headwater_files", by("file", files.iter().map(|(kind, it)| (*kind, it.count))))
            .help("Files, by kind."),
        gauge(
            "headwater_files_bytes",
            by("file", files.iter().map(|(kind, it)| (*kind, it.bytes))),
        )
        .help("Size of the files, including space allocated in advance."),
        gauge("headwater_disk_free_bytes", known(space.free_bytes))
            .help("Free bytes of the disk, including the reserve."),
        gauge("headwater_disk_reserve_bytes", known(space.reserve_bytes))
            .help("Free bytes that new data may not use."),
        gauge("headwater_disk_writable", one(u64::from(space.refusal.is_none())))
            .help("1 while the log works and has space for an ordinary append."),
    ]
}

fn contents(owner: &OwnerHandle, config: &Config) -> [Family; 4] {
    let contents = owner.engine.contents();
    [
        gauge("headwater_streams", one(contents.streams))
            .help("Streams, including deleted ones that forks need."),
        gauge("headwater_streams_max", known(config.limits.quotas.streams_max))
            .help("With --max-streams, the number of streams at which creates are refused."),
        gauge("headwater_buckets", one(contents.buckets)).help("Buckets."),
        gauge("headwater_snapshots", one(contents.snapshots)).help("Stored snapshots."),
    ]
}

fn subscriptions(owner: &OwnerHandle, stats: &SubscriptionStats) -> [Family; 9] {
    let types = [("webhook", stats.counts.webhooks), ("pull-wake", stats.counts.wake_events)];
    let attempts = types.map(|(name, counts)| (name, counts.attempted));
    let failures = types.map(|(name, counts)| (name, counts.failed));
    let causes =
        [("retention", stats.counts.trimmed_bytes), ("deletion", stats.counts.deleted_bytes)];
    let waiting = owner.engine.rules.waiting().map(|streams| streams as u64);
    let waiting = ["snapshot", "subscription"].into_iter().zip(waiting);
    [
        gauge("headwater_subscriptions", one(stats.subscriptions as u64)).help("Subscriptions."),
        gauge("headwater_subscription_links", one(stats.links as u64))
            .help("Links of all subscriptions."),
        gauge("headwater_subscriptions_at_link_limit", one(stats.over_limit as u64)).help(
            "Subscriptions that skip new streams, because their bucket has no room for links.",
        ),
        counter("headwater_subscription_discarded_bytes", by("cause", causes)).help(
            "Messages that were discarded before a subscription acknowledged them, by cause.",
        ),
        counter("headwater_subscription_deliveries", by("type", attempts))
            .help("Attempts to deliver a wake, by subscription type."),
        counter("headwater_subscription_delivery_failures", by("type", failures))
            .help("Attempts that failed and will be retried."),
        gauge("headwater_subscription_oldest_pending_seconds", seconds(stats.oldest_pending_ms))
            .help("Longest wait of pending messages for an ack, or for a pool to catch up."),
        gauge("headwater_webhooks_in_flight", one(stats.in_flight as u64))
            .help("Webhook requests in progress."),
        gauge("headwater_retention_waiting_streams", by("reason", waiting))
            .help("Streams whose retention rule waits for a snapshot or a subscription."),
    ]
}

fn pools(SubscriptionStats { pools, counts, .. }: &SubscriptionStats) -> [Family; 11] {
    [
        gauge("headwater_pool_ready_streams", one(pools.ready_streams as u64))
            .help("Streams that wait for a worker, in pools that are not paused."),
        gauge("headwater_pool_leased_streams", one(pools.leases as u64))
            .help("Streams that a worker of a pool holds."),
        gauge("headwater_pool_failing_streams", one(pools.failing_streams as u64))
            .help("Streams of pools that keep failing, without those that a handler has delayed."),
        gauge("headwater_pool_oldest_lease_seconds", seconds(pools.oldest_lease_ms))
            .help("Age of the oldest lease. A handler that hangs keeps its lease."),
        gauge("headwater_pool_waiting_claims", one(pools.waiting_claims as u64))
            .help("Claims of workers that wait for a stream."),
        counter("headwater_pool_leases", one(counts.leases)).help("Leases that pools have begun."),
        counter("headwater_pool_expired_leases", one(counts.expired_leases))
            .help("Leases that have ended for lack of heartbeats."),
        counter("headwater_pool_stalls", one(counts.stalls))
            .help("Leases that have expired, or ended with an error or without progress."),
        gauge("headwater_pool_alarms", one(pools.alarms as u64))
            .help("Alarms that are set, whether they are due or not."),
        gauge("headwater_pool_alarm_late_seconds", seconds(pools.alarm_late_ms))
            .help("Time since the oldest unhandled alarm fell due, in pools that are not paused."),
        counter("headwater_pool_expired_alarms", one(counts.expired_alarms))
            .help("Alarms that were lost because their streams expired."),
    ]
}

fn maintenance(owner: &OwnerHandle, metrics: &Metrics) -> [Family; 4] {
    let purges = owner.engine.purges.status();
    [
        counter("headwater_damage_found", one(metrics.damage.get()))
            .help("Damaged parts of files found by background work, which leaves them unchanged."),
        gauge("headwater_purge_oldest_deletion_seconds", seconds(purges.age_ms()))
            .help("Age of the oldest deletion that is not erased; 0 if there is none."),
        gauge("headwater_purge_deadline_seconds", seconds(purges.deadline_ms)).help(
            "Age at which a deletion should be erased, by --purge-within and --store-delete-after.",
        ),
        counter("headwater_purges", one(purges.completed))
            .help("Purges completed in the data directory."),
    ]
}

/// Those named `process_…` have the names that all client libraries use.
fn process(config: &Config, metrics: &Metrics) -> [Family; 11] {
    let process = platform::current().usage();
    let began = metrics.began_at.duration_since(UNIX_EPOCH).unwrap_or_default();
    [
        gauge("headwater_build_info", by("version", [(env!("CARGO_PKG_VERSION"), 1)]))
            .help("1, with the version of the server."),
        counter("headwater_log_lines_dropped", one(headwater_os::log::dropped()))
            .help("Lines of the server's own log that were dropped."),
        counter("headwater_paused_seconds", seconds(metrics.paused_ms.get()))
            .help("Time that the whole process was paused, counting pauses of a second or more."),
        gauge("headwater_paused_mode", one(u64::from(config.paused)))
            .help("1 if the server runs with --paused."),
        counter("process_cpu_seconds", known(process.cpu_seconds)).help("CPU time used."),
        gauge("process_start_time_seconds", one(began.as_secs_f64()))
            .help("When the process started, in Unix time."),
        gauge("process_resident_memory_bytes", known(process.resident_bytes))
            .help("Resident memory."),
        gauge("process_virtual_memory_bytes", known(process.virtual_bytes)).help("Virtual memory."),
        gauge("process_open_fds", known(platform::current().open_fds()))
            .help("Open file descriptors."),
        gauge("process_max_fds", known(descriptors::limit()))
            .help("Limit on open file descriptors."),
        gauge("process_threads", known(process.threads)).help("Threads."),
    ]
}
