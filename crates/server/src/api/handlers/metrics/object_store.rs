//! The metrics of a server with an object store. Those of the other mode have no series.

use std::time::Duration;

use headwater_core::values::SplitPhase;
use headwater_engine::{Preparedness, Remote};
use headwater_replication::{Client, Operation};

use crate::api::Node;
use crate::common::metrics::family::{Family, by, counter, gauge, known, one};
use crate::common::metrics::{Metrics, ProxyReason};
use crate::config::Config;
use crate::http::Budgets;

const OPERATIONS: [(&str, Operation); 4] = [
    ("put", Operation::Put),
    ("get", Operation::Get),
    ("delete", Operation::Delete),
    ("list", Operation::List),
];

pub(super) fn families(node: &Node, config: &Config, metrics: &Metrics) -> [Family; 15] {
    let (remote, cluster) = match node {
        Node::Owner(it) => (it.engine.remote(), None),
        Node::Standby(cluster) => (None, Some(cluster)),
    };
    let client = remote.map(Remote::client).or_else(|| Some(&**cluster?.client.get()?));
    let (owner, lag) = match remote {
        Some(Remote::Owner(owner)) => (Some(owner), None),
        Some(Remote::Replicator(replicator)) => (None, Some(replicator.lag())),
        None => (None, None),
    };
    let may_serve = owner.map(|owner| owner.lease().is_valid()).or(cluster.map(|_| false));
    let epoch = owner.map(|owner| owner.epoch()).or_else(|| cluster?.role().epoch());
    let requests =
        client.iter().flat_map(|it| OPERATIONS.map(|(name, of)| (name, it.requests(of))));
    let blockers = cluster.into_iter().flat_map(|cluster| {
        let lacks_store = !cluster.reaches_store() || metrics.blockers.has_failed_write();
        [("store", u64::from(lacks_store)), ("disk", u64::from(metrics.blockers.is_disk_full()))]
    });
    let is_prepared = cluster.map(|it| *it.preparedness.borrow() == Preparedness::Prepared);
    let is_cold = is_prepared.map(|is_prepared| !is_prepared && !config.store.cold_standby);
    let split = match node {
        Node::Owner(it) if owner.is_some() => {
            Some(it.engine.open_split().map(|it| it.phase.name()))
        }
        _ => None,
    };
    let phases = split
        .into_iter()
        .flat_map(|open| SplitPhase::NAMES.map(|phase| (phase, u64::from(open == Some(phase)))));
    let health = remote.map(Remote::health);
    let lag_seconds = lag.map(|lag| Duration::from_millis(lag.ms).as_secs_f64());
    [
        counter("headwater_store_requests", by("operation", requests))
            .help("Requests to the object store."),
        counter("headwater_store_failures", known(client.map(Client::failures)))
            .help("Those requests that have failed."),
        counter("headwater_store_hedges", known(client.map(Client::hedges)))
            .help("Commits whose PUT was sent a second time because its response was late."),
        gauge("headwater_store_missing_objects", known(health.map(|it| it.missing_objects)))
            .help("Objects that the store has lost, and that are not uploaded again."),
        gauge("headwater_store_upload_blocked", known(health.map(|it| u64::from(it.is_blocked))))
            .help("1 while a file cannot be uploaded, because it is damaged or refused."),
        counter("headwater_store_repairs", known(health.map(|it| it.repairs))).help(
            "Lost objects that were uploaded again, and local files repaired from the store.",
        ),
        gauge("headwater_store_cache_bytes", known(owner.map(|it| it.cached_bytes())))
            .help("Size of the cache on the disk."),
        gauge("headwater_cluster_owner", known(may_serve.map(u64::from)))
            .help("1 while this node may serve."),
        gauge("headwater_cluster_epoch", known(epoch)).help("Rises by one at each failover."),
        gauge("headwater_split_phase", by("phase", phases))
            .help("1 for the phase of the open split."),
        gauge("headwater_standby_blocked", by("reason", blockers))
            .help("1 while this standby could not take over and accept writes, by reason."),
        gauge("headwater_standby_prepared", known(is_prepared.map(u64::from)))
            .help("1 while this standby has the metadata of all streams in memory."),
        gauge("headwater_standby_cold", known(is_cold.map(u64::from)))
            .help("1 while this standby is not prepared, unless it has --cold-standby."),
        gauge("headwater_replication_lag_seconds", known(lag_seconds))
            .help("Age of the oldest acknowledged write that the replica lacks."),
        gauge("headwater_replication_lag_bytes", known(lag.map(|lag| lag.bytes)))
            .help("Bytes that are still to be uploaded to the replica."),
    ]
}

/// The metrics of the uplinks of a node with `--durable-in`.
pub(super) fn uplinks(budgets: &Budgets, metrics: &Metrics) -> [Family; 6] {
    let proxied =
        ProxyReason::ALL.map(|(why, name)| (name, metrics.sum(|it| it.proxied(why).get())));
    [
        gauge("headwater_uplinks", one(metrics.sum(|it| it.uplinks.get())))
            .help("Open uplinks, to the owner or from standbys."),
        gauge("headwater_wanted_uplinks", one(metrics.sum(|it| it.wanted_uplinks.get())))
            .help("Uplinks that this standby needs: one for each worker, unless it redirects."),
        gauge("headwater_clear_text_links", one(metrics.sum(|it| it.clear_text_links.get())))
            .help("Links to other nodes without TLS, one for each worker of a standby."),
        gauge("headwater_watches", one(budgets.watches() as u64))
            .help("Streams that standbys watch at this owner."),
        counter("headwater_uplink_requests", one(metrics.sum(|it| it.uplink_requests.get())))
            .help("Requests that this node has served as a standby, over an uplink."),
        counter("headwater_proxied_requests", by("reason", proxied))
            .help("Requests that this node has proxied to the owner, by reason."),
    ]
}

/// The metric of a node with `--forward-moved`.
pub(super) fn forwarded(metrics: &Metrics) -> Family {
    let outcomes = [
        ("answered", metrics.sum(|worker| worker.forwarded.get())),
        ("failed", metrics.sum(|worker| worker.not_forwarded.get())),
    ];
    counter("headwater_forwarded_requests", by("outcome", outcomes))
        .help("Requests for another cluster, by whether that has answered them.")
}
