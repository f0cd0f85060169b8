//! The access log: one line for each request, if it is on. Queries are logged unchanged, except
//! that credentials are hidden.

use std::time::Duration;

use http::StatusCode;
use http::request::Parts;
use http_body::Body as _;

use super::safe_target;
use crate::auth::Principal;
use crate::common::metrics::LatencyClass;
use crate::config::Config;
use crate::http::Reply;
use crate::http::request::client::client;
use crate::http::request::ids::RequestIds;

/// Long-polls without data are not logged. Waiting clients repeat them for ever, and they would be
/// most of the lines.
pub(crate) fn is_logged(latency: LatencyClass, reply: &Reply) -> bool {
    latency != LatencyClass::Live || reply.status() != StatusCode::NO_CONTENT
}

/// Logs a request when the head of its response is ready.
pub(crate) fn log(
    config: &Config,
    head: &Parts,
    ids: &RequestIds,
    route: &str,
    sender: Option<&Principal>,
    reply: &Reply,
    took: Duration,
) {
    let RequestIds { request_id, trace_id } = ids;
    tracing::info!(
        target: "headwater::access",
        method = head.method.as_str(),
        path = %safe_target::path_and_query(config, &head.uri),
        route,
        status = reply.status().as_u16(),
        // `None` for a streamed response.
        bytes = reply.body().size_hint().exact(),
        client = client(config, head).map(|client| tracing::field::display(client.address)),
        key_id = sender.and_then(Principal::key_id).map(tracing::field::display),
        subject = sender.and_then(Principal::subject),
        duration_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX),
        request_id,
        trace_id,
        "request"
    );
}
