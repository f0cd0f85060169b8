//! What shows an owner that it can be reached. It is read from the metrics, so it costs a request
//! nothing.

use headwater_replication::failover::Arrivals;

use crate::api::table::ROUTES;
use crate::common::metrics::{LiveKind, Metrics, WorkerMetrics};
use crate::http::access::permission::Permission;

pub(crate) fn arrivals(metrics: &Metrics) -> Arrivals {
    Arrivals {
        from_standbys: metrics.sum(|worker| worker.from_standbys.get()),
        from_clients: metrics.sum(client_requests),
    }
}

/// Health checks and metrics may come from the node's own machine, so they do not count. A
/// long-poll counts from its arrival, since its response does not show that its client is there.
fn client_requests(worker: &WorkerMetrics) -> u64 {
    let responses = ROUTES
        .iter()
        .enumerate()
        .filter(|(_, route)| route.permission != Permission::Nothing && !route.is_for_monitoring())
        .map(|(no, _)| worker.responses_of(no));
    responses.sum::<u64>() + worker.live(LiveKind::LongPoll).get()
}
