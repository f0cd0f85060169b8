//! Version and health checks, for operators and load balancers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use headwater_storage::Kind;
use http::StatusCode;
use serde_json::{Value, json};

use super::App;
use super::respond::{self, Reply};
use crate::cluster::{Cluster, Role};

/// `GET /` and `GET /-/version`.
pub(super) fn version() -> Reply {
    let value = json!({ "name": "headwater", "version": env!("CARGO_PKG_VERSION") });
    respond::json(StatusCode::OK, &value)
}

/// `GET /-/healthz`: 200 while the process can answer.
pub(super) fn alive() -> Reply {
    let (code, body) = alive_state();
    respond::json(code, &body)
}

/// Status and body of `/-/healthz`.
pub(crate) fn alive_state() -> (StatusCode, Value) {
    (StatusCode::OK, json!({ "status": "ok" }))
}

/// `GET /-/readyz`: 200 if the disk accepts new data and the server is not draining. 503 names the
/// reason. Only a standby listens before recovery.
pub(super) fn ready(app: &Arc<App>) -> Reply {
    let (code, body) = ready_state(app, true);
    respond::json(code, &body)
}

/// Status and body of `/-/readyz`. A server without its first certificate is not ready.
pub(crate) fn ready_state(app: &App, has_certificate: bool) -> (StatusCode, Value) {
    let draining = app.is_stopping.load(Ordering::Relaxed) || *app.draining.borrow();
    let (disk, disk_status) = match app.engine.store().check_writable() {
        Ok(()) => ("writable", "ready"),
        Err(error) if error.kind == Kind::Full => ("full", "disk_full"),
        Err(_) => ("failed", "disk_failed"),
    };
    let status = if draining {
        "draining"
    } else if !has_certificate {
        "no_certificate"
    } else if let Some(standby) = &app.standby {
        standby_status(&standby.cluster)
    } else if !app.engine.reaches_store() {
        "store_unavailable"
    } else {
        disk_status
    };
    let code = if status == "ready" { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let recovered = !app.is_standby();
    let mut body =
        json!({ "status": status, "recovered": recovered, "disk": disk, "draining": draining });
    if let Some(role) = app.standby.as_ref().map(|standby| standby.cluster.role()) {
        body["epoch"] = role.epoch().into();
        if let Role::Standby { owner: Some(owner), .. } = role {
            body["owner"] = owner.to_string().into();
        }
    }
    (code, body)
}

fn standby_status(cluster: &Cluster) -> &'static str {
    match cluster.role() {
        _ if !cluster.reaches_store() => "store_unavailable",
        Role::Starting => "starting",
        Role::Standby { .. } => "standby",
        Role::TakingOver { .. } | Role::Owner => "taking_over",
    }
}
