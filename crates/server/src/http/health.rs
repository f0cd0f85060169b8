//! Version and health checks, for operators and load balancers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use headwater_storage::Kind;
use http::StatusCode;
use serde_json::{Value, json};

use super::App;
use super::respond::{self, Reply};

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
/// reason. The server listens only after recovery, so `recovered` is always true.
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
    } else if !app.engine.reaches_store() {
        "store_unavailable"
    } else {
        disk_status
    };
    let code = if status == "ready" { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let body = json!({ "status": status, "recovered": true, "disk": disk, "draining": draining });
    (code, body)
}
