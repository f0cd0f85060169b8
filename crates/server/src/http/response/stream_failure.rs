//! The failure of one stream in a request on many (`protocol.md` §28). It has as JSON members what
//! a request on that stream alone would get as problem details and headers.

use headwater_core::wire::headers as h;
use http::{HeaderMap, HeaderName, header};
use serde_json::{Map, Value};

use super::failure::{Failure, is_limit};
use crate::common::metrics::WorkerMetrics;

/// The headers of refusals that become members.
const TEXTS: [(HeaderName, &str); 3] = [
    (h::STREAM_NEXT_OFFSET, "next_offset"),
    (h::STREAM_RETAINED_OFFSET, "retained_offset"),
    (h::STREAM_SNAPSHOT_OFFSET, "snapshot_offset"),
];
const NUMBERS_AND_FLAGS: [(HeaderName, &str); 5] = [
    (h::STREAM_CLOSED, "closed"),
    (h::PRODUCER_EPOCH, "producer_epoch"),
    (h::PRODUCER_EXPECTED_SEQ, "producer_expected_seq"),
    (h::PRODUCER_RECEIVED_SEQ, "producer_received_seq"),
    (header::RETRY_AFTER, "retry_after"),
];

/// The members for the headers of a refusal.
pub(crate) fn header_members(headers: &HeaderMap) -> impl Iterator<Item = (&'static str, Value)> {
    let text = |name: &HeaderName| headers.get(name)?.to_str().ok();
    let texts =
        TEXTS.into_iter().filter_map(move |(name, member)| Some((member, text(&name)?.into())));
    let others = NUMBERS_AND_FLAGS.into_iter();
    texts.chain(others.filter_map(move |(name, member)| Some((member, text(&name)?.parse().ok()?))))
}

/// Turns a failure into the members of a result and counts it. Internal errors are also logged.
pub(crate) fn stream_failure(metrics: &WorkerMetrics, failure: Failure) -> Map<String, Value> {
    if let Failure::Broken(fault) = &failure {
        tracing::error!(fault = fault.message(), "a request on many streams failed for some");
    }
    let (problem, headers) = failure.into_problem();
    metrics.refused(problem.code, is_limit(&problem));
    let always = [
        ("status", problem.status.as_u16().into()),
        ("code", problem.code.into()),
        ("detail", problem.detail.into()),
    ];
    let members = always
        .into_iter()
        .chain(problem.limit.map(|limit| ("limit", limit.into())))
        .chain(problem.effect.map(|effect| ("effect", effect.as_str().into())))
        .chain(problem.extra)
        .chain(header_members(&headers));
    members.map(|(name, value)| (name.to_owned(), value)).collect()
}
