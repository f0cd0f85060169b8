//! `GET /-/stats`: the last 15 minutes, and how much of each limit is in use.

use std::sync::Arc;
use std::time::Duration;

use headwater_contract::{Disk, InUse, Stats, StoreHealth};
use headwater_core::wire::query::ListingQuery;
use headwater_engine::Remote;
use http::StatusCode;

use super::{health, store};
use crate::api::{App, Node};
use crate::common::blocking;
use crate::common::metrics::history::SAMPLE_INTERVAL;
use crate::http::{HandlerResult, Head, respond};
use crate::node::OwnerHandle;
use crate::node::owner_handle::disk_status::Space;

pub(crate) async fn get(owner: &OwnerHandle, app: &Arc<App>, head: &Head) -> HandlerResult {
    let limit = ListingQuery::parse(head.uri.query())?.limit as usize;
    let node = Node::Owner(owner.clone());
    let (readiness, space) = tokio::join!(
        health::readiness(&node, app, None, true),
        owner.disk_status().space(&owner.engine)
    );
    let status = readiness?.1.status;
    let (owner, app) = (owner.clone(), Arc::clone(app));
    // Like a scrape, this takes locks, and does not wait behind requests.
    let reply = blocking::watch(move || {
        respond::json(StatusCode::OK, &gather(&owner, &app, status, space, limit))
    });
    Ok(reply.await?)
}

fn gather(
    owner: &OwnerHandle,
    app: &App,
    status: &'static str,
    space: Space,
    limit: usize,
) -> Stats {
    let metrics = app.telemetry.metrics();
    let contents = owner.engine.contents();
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let usage = |used: u64, max: u64| InUse { used, max };
    let connections = metrics.sum(|worker| worker.connections.get());
    let answer_memory = app.budgets.response_memory().taken();
    let subscriptions = owner.engine.subscriptions.stats();
    // The thread that accepts connections takes this lock too, so little work is under it.
    let (errors, samples) = {
        let history = metrics.history.lock();
        (history.errors(), history.newest(limit).cloned().collect::<Vec<_>>())
    };
    Stats {
        status,
        paused: app.config.paused,
        version: env!("CARGO_PKG_VERSION"),
        started_at_ms: metrics.began_at_ms(),
        now_ms: metrics.now_ms(),
        streams: contents.streams,
        buckets: contents.buckets,
        subscriptions: subscriptions.subscriptions,
        oldest_pending_ms: subscriptions.oldest_pending_ms,
        failing_streams: owner.engine.subscriptions.health().failing_streams,
        commit_age_ms: millis(owner.engine.commit_age()),
        damage_found: metrics.damage.get(),
        disk: Disk {
            free_bytes: space.free_bytes,
            reserve_bytes: space.reserve_bytes,
            total_bytes: space.total_bytes,
        },
        connections: usage(connections, app.budgets.connections_max()),
        body_memory: usage(app.bodies.memory(), app.config.body_bytes_in_flight_max),
        answer_memory: usage(answer_memory, app.config.answer_bytes_in_flight_max),
        store: owner.engine.remote().map(store_health),
        errors,
        interval_ms: millis(SAMPLE_INTERVAL),
        samples,
    }
}

/// What the server knows about its object store without a request to it.
fn store_health(remote: &Remote) -> StoreHealth {
    let lag_ms = match remote {
        Remote::Owner(_) => 0,
        Remote::Replicator(replicator) => replicator.lag().ms,
    };
    StoreHealth {
        mode: store::mode(remote),
        lag_ms,
        missing_objects: remote.health().missing_objects,
        upload_blocked: remote.health().is_blocked,
    }
}
