//! `GET /-/store`: the state of the object store, as `headwater cluster status` reads it.

use headwater_contract::{Node, Store, StoreMode};
use headwater_engine::Remote;
use headwater_replication::{NodeStatus, Status};
use http::StatusCode;
use tokio::time::Instant;

use crate::common::blocking;
use crate::config::Config;
use crate::http::{Failure, HandlerResult, respond};
use crate::node::OwnerHandle;

pub(crate) async fn get(owner: &OwnerHandle, config: &Config) -> HandlerResult {
    let (Some(remote), Some(url)) = (owner.engine.remote(), config.store.url()) else {
        let detail = "This server has neither --durable-in nor --replicate.";
        let status = StatusCode::NOT_FOUND;
        return Err(Failure::problem(status, "NOT_FOUND", "No object store", detail));
    };
    let read = read(owner, remote.clone()).await?;
    let status = read.as_ref().ok();
    let restorable = status.and_then(|it| it.restorable.as_ref());
    let lag = match remote {
        Remote::Owner(_) => None,
        Remote::Replicator(replicator) => Some(replicator.lag()),
    };
    let store = Store {
        mode: mode(remote),
        url: url.to_string(),
        error: read.as_ref().err().cloned(),
        owner_url: status.map(|it| it.version.url.clone()),
        epoch: status.map(|it| it.version.epoch),
        heartbeat_at_ms: status.and_then(|it| it.heartbeat).map(|it| it.wall.0),
        lag_ms: lag.map_or(0, |lag| lag.ms),
        lag_bytes: lag.map_or(0, |lag| lag.bytes),
        missing_objects: remote.health().missing_objects,
        restorable_from_ms: restorable.map(|range| range.start().0),
        restorable_to_ms: restorable.map(|range| range.end().0),
        nodes: status.map(|it| describe_nodes(it, owner.engine.now().wall.0)),
    };
    Ok(respond::json(StatusCode::OK, &store))
}

/// The nodes of a store, in the order of their URLs. `now_ms` is compared with their wall clocks.
pub fn describe_nodes(status: &Status, now_ms: u64) -> Vec<Node> {
    let nodes = status.nodes(now_ms).into_iter().map(|NodeStatus { member, role }| Node {
        url: member.url.clone(),
        role,
        version: member.version.clone(),
        commit: member.commit.clone(),
        uplinks: member.uplinks,
        connections: member.load.connections,
        live_readers: member.load.live_readers,
        requests_per_second: member.load.requests_per_second,
        cpu_percent: member.load.cpu_percent,
        reported_at_ms: member.wall.0,
    });
    nodes.collect()
}

pub(super) fn mode(remote: &Remote) -> StoreMode {
    match remote {
        Remote::Owner(_) => StoreMode::Durable,
        Remote::Replicator(_) => StoreMode::Replica,
    }
}

/// An error of the store is a result: the request has not failed.
async fn read(owner: &OwnerHandle, remote: Remote) -> Result<Result<Status, String>, Failure> {
    let asked_at = Instant::now();
    let mut last = owner.last_store_status().await;
    let read = blocking::spawn(move || {
        last.take_if(|(ended_at, _)| *ended_at < asked_at);
        let read = || {
            let status =
                Status::read(&remote.client().impatient()).map_err(|error| error.to_string());
            (Instant::now(), status)
        };
        last.get_or_insert_with(read).1.clone()
    });
    Ok(read.await?)
}
