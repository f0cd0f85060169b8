//! The access log: one line for each request, if it is on. Queries are logged unchanged, except
//! that credentials are redacted.

use std::borrow::Cow;
use std::time::Duration;

use http::request::Parts;
use http::{StatusCode, Uri};
use http_body::Body as _;
use percent_encoding::percent_decode_str;

use crate::auth::Principal;
use crate::common::metrics::LatencyClass;
use crate::config::Config;
use crate::http::Reply;
use crate::http::request::client::client;
use crate::http::request::ids::RequestIds;

/// The query parameter with the credential of a signed link.
const SECRET: &str = "token";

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
        path = %redacted(&head.uri),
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

/// Path and query, with credentials redacted.
pub(crate) fn redacted(uri: &Uri) -> Cow<'_, str> {
    let Some(query) = uri.query() else { return uri.path().into() };
    let is_secret = |pair: &str| {
        let name = pair.split('=').next().unwrap_or_default();
        // The name may be percent-encoded.
        let name = Cow::from(percent_decode_str(name));
        name.eq_ignore_ascii_case(SECRET.as_bytes())
    };
    let pairs: Vec<&str> = query
        .split('&')
        .map(|pair| if is_secret(pair) { "token=REDACTED" } else { pair })
        .collect();
    format!("{}?{}", uri.path(), pairs.join("&")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_parameter_is_redacted_in_any_spelling() {
        for (target, shown) in [
            ("/demo/a", "/demo/a"),
            ("/demo/a?offset=-1", "/demo/a?offset=-1"),
            ("/demo/a?token=hwl_x&live=sse", "/demo/a?token=REDACTED&live=sse"),
            (
                "/demo/a?live=sse&%74oke%6E=hwl_x&TOKEN=y",
                "/demo/a?live=sse&token=REDACTED&token=REDACTED",
            ),
            ("/demo/a?tokens=3&%zz=%7", "/demo/a?tokens=3&%zz=%7"),
        ] {
            assert_eq!(redacted(&target.parse().unwrap()), shown);
        }
    }
}
