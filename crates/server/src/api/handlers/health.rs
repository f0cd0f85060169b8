//! Version and health checks, for operators and load balancers.

use std::sync::atomic::Ordering;
use std::time::Duration;

use headwater_contract::{self as contract, Readiness, Version};
use headwater_core::wire::query::{self, ReadyRole};
use headwater_engine::Preparedness;
use headwater_storage::Kind;
use http::StatusCode;
use serde_json::{Value, json};

use crate::api::{App, Node};
use crate::config::Config;
use crate::http::{Failure, HandlerResult, Reply, respond};
use crate::node::cluster::{self, Cluster, Role};

/// How long a readiness check waits for a new standby's first attempt to reach the owner.
const FIRST_CHECK_WAIT: Duration = Duration::from_millis(500);

/// The result of a health check.
pub(crate) struct Health {
    pub(crate) status: StatusCode,
    pub(crate) body: Value,
}

/// `GET /` and `GET /-/version`.
pub(crate) fn version(config: &Config) -> Reply {
    let (version, commit) = (env!("CARGO_PKG_VERSION"), config.commit);
    respond::json(StatusCode::OK, &Version { name: "headwater", version, commit })
}

/// `GET /-/healthz`: 200 while the process can answer.
pub(crate) fn alive() -> Reply {
    let Health { status, body } = alive_state();
    respond::json(status, &body)
}

/// Status and body of `/-/healthz`.
pub(crate) fn alive_state() -> Health {
    Health { status: StatusCode::OK, body: json!(contract::Health { status: "ok" }) }
}

/// `GET /-/readyz`: 200 if the disk accepts new data and the server is not draining. 503 names the
/// reason. Only a standby listens before recovery.
pub(crate) async fn ready(node: &Node, app: &App, query: Option<&str>) -> HandlerResult {
    let Health { status, body } = ready_state(node, app, query, true).await?;
    Ok(respond::json(status, &body))
}

/// Status and body of `/-/readyz`. A server without its first certificate is not ready.
pub(crate) async fn ready_state(
    node: &Node,
    app: &App,
    query: Option<&str>,
    has_certificate: bool,
) -> Result<Health, Failure> {
    let (status, body) = readiness(node, app, query, has_certificate).await?;
    Ok(Health { status, body: json!(body) })
}

pub(super) async fn readiness(
    node: &Node,
    app: &App,
    query: Option<&str>,
    has_certificate: bool,
) -> Result<(StatusCode, Readiness), Failure> {
    let wanted = query::ready_role(query)?;
    let (cluster, refusal) = match node {
        Node::Standby(cluster) => (Some(&**cluster), None),
        Node::Owner(it) => (None, it.disk_status().space(&it.engine).await.refusal),
    };
    let forwards = match cluster {
        Some(cluster) if wanted != ReadyRole::Owner => forwards(&app.config, cluster).await,
        _ => false,
    };
    let draining = app.shutdown.is_stopping();
    let (disk, disk_status) = match refusal {
        None if cluster.is_some() && app.telemetry.metrics().blockers.is_disk_full() => {
            ("full", "disk_full")
        }
        None => ("writable", "ready"),
        Some(Kind::Full) => ("full", "disk_full"),
        Some(_) => ("failed", "disk_failed"),
    };
    let (status, is_ready) = match node {
        _ if draining => ("draining", false),
        _ if !has_certificate => ("no_certificate", false),
        Node::Standby(cluster) => match standby_status(cluster) {
            "standby" if wanted != ReadyRole::Owner && !forwards => ("owner_unreachable", false),
            status => (status, forwards),
        },
        Node::Owner(_) if wanted == ReadyRole::Standby => ("owner", false),
        Node::Owner(it) if !it.engine.log.reaches_store() => ("store_unavailable", false),
        Node::Owner(_) => (disk_status, disk_status == "ready"),
    };
    let occupancy = *app.occupancy.lock();
    // `headwater check` takes this status for success, so it must hide no other one.
    let is_full = is_ready && occupancy.should_leave(cluster::now(), wanted);
    let status = if is_full { "connections_full" } else { status };
    let code = if is_ready && !is_full { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    if let Some(cluster) = cluster {
        cluster.was_ready.fetch_or(is_ready, Ordering::Relaxed);
    }
    let role = cluster.map(Cluster::role);
    let is_balanced = wanted != ReadyRole::Owner && app.config.store.durable_in.is_some();
    let readiness = Readiness {
        status,
        recovered: cluster.is_none(),
        disk,
        draining,
        epoch: role.as_ref().map(Role::epoch),
        owner: match role {
            Some(Role::Standby { owner, .. }) => owner.map(|owner| owner.to_string()),
            _ => None,
        },
        prepared: cluster.map(|it| *it.preparedness.borrow() == Preparedness::Prepared),
        room: is_balanced.then(|| is_ready && occupancy.has_room()),
    };
    Ok((code, readiness))
}

/// Status and body for a health check that is refused.
pub(crate) fn refusal_state(failure: Failure) -> Health {
    let (problem, _headers) = failure.into_problem();
    let body = serde_json::from_slice(&problem.to_json()).unwrap_or_default();
    Health { status: problem.status, body }
}

/// Whether a standby gets requests to an owner, at the latest after a failover.
async fn forwards(config: &Config, cluster: &Cluster) -> bool {
    if let Role::Standby { owner, .. } = cluster.role() {
        // A redirect needs no route from this node to the owner.
        if config.store.redirect && owner.is_some() && cluster.reaches_store() {
            return true;
        }
        drop(tokio::time::timeout(FIRST_CHECK_WAIT, cluster.first_check.wait()).await);
        if cluster.contact().is_ready(cluster::now()) {
            cluster.wait_for_first_uplink().await;
        }
    }
    let (contact, now) = (cluster.contact(), cluster::now());
    if cluster.reaches_store() {
        contact.is_ready(now)
    } else {
        contact.is_ready_without_store(now)
    }
}

fn standby_status(cluster: &Cluster) -> &'static str {
    match cluster.role() {
        _ if !cluster.reaches_store() => "store_unavailable",
        Role::Starting => "starting",
        Role::Standby { .. } => "standby",
        Role::TakingOver { .. } | Role::Owner => "taking_over",
    }
}
