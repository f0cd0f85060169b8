//! `GET /-/refusals`: the latest refused requests.

use headwater_contract::Refusals;
use headwater_core::wire::problem::Effect;
use http::StatusCode;
use http_body_util::{BodyExt as _, Limited};

use crate::common::metrics::Metrics;
use crate::common::metrics::refusals::RefusalList;
use crate::http::{Failure, HandlerResult, Reply, respond};

/// The longest list that a standby takes from the owner.
const LIST_BYTES_MAX: usize = 1 << 20;

pub(crate) fn show(metrics: &Metrics) -> Reply {
    with_own(Refusals { refusals: Vec::new() }, metrics)
}

/// Adds the refusals of a standby to the response of the owner. The owner does not learn of them
/// if the standby has served the request over its uplink.
pub(crate) async fn add_to_those_of_owner(reply: Reply, metrics: &Metrics) -> HandlerResult {
    let body = Limited::new(reply.into_body(), LIST_BYTES_MAX).collect().await.ok();
    let list = body.and_then(|body| serde_json::from_slice(&body.to_bytes()).ok());
    let incomplete = || Failure::owner_unavailable("its list is incomplete", Effect::NotApplied);
    Ok(with_own(list.ok_or_else(incomplete)?, metrics))
}

fn with_own(Refusals { refusals }: Refusals, metrics: &Metrics) -> Reply {
    let mut list = RefusalList { refusals };
    metrics.each_worker(|worker| list.merge(&worker.latest_refusals.lock()));
    respond::json_in_order(StatusCode::OK, &Refusals { refusals: list.refusals })
}
