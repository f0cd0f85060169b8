//! One request with the reports of many wakes of a pool. It can also claim their slots' next wakes.

use std::collections::HashMap;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::LinkedStream;
use super::report::{Acknowledged, ReportBody};
use crate::error::{HeadwaterError, Result};
use crate::follow::{Entry, RawEntry};
use crate::message::JSON;
use crate::page::Batch;
use crate::request::Request;
use crate::response::{self, refusal};
use crate::retry::Patience;

#[derive(Deserialize)]
pub(super) struct PoolWake {
    /// Only from a claim on the pools of all buckets.
    pub(super) bucket_id: Option<String>,
    pub(super) lease: String,
    pub(super) attempt: u64,
    pub(super) lease_ttl_ms: u64,
    pub(super) streams: Vec<LinkedStream>,
    /// A server without alarms sends neither of these two.
    pub(super) alarm_at_ms: Option<u64>,
    pub(super) alarm_due: Option<bool>,
    #[serde(default)]
    pub(super) closed: bool,
    #[serde(skip, default = "Instant::now")]
    pub(super) received_at: Instant,
    /// The messages at the cursor, if they have come with the wake.
    #[serde(skip)]
    pub(super) first_page: Option<Batch>,
}

#[derive(Serialize)]
pub(super) struct Claim<'a> {
    pub(super) worker: &'a str,
    pub(super) limit: usize,
}

/// The result of each report, and the wakes that the request has claimed.
pub(super) type Outcome = (Vec<Result<Acknowledged>>, Vec<PoolWake>);

#[derive(Serialize)]
struct Body<'a> {
    wakes: &'a [ReportBody],
    #[serde(skip_serializing_if = "Option::is_none")]
    claim: Option<Claim<'a>>,
}

#[derive(Deserialize)]
struct Answer<'a> {
    results: Vec<WakeResult>,
    /// A server of an older version ignores the claim, and sends no wakes.
    #[serde(default)]
    wakes: Vec<PoolWake>,
    #[serde(default, borrow)]
    streams: Vec<RawEntry<'a>>,
}

#[derive(Deserialize)]
struct WakeResult {
    status: u16,
    code: Option<String>,
    detail: Option<String>,
    #[serde(default)]
    next_wake: bool,
    #[serde(default)]
    skipped: Vec<String>,
}

/// Retries without a limit.
pub(super) async fn send(
    request: &Request,
    reports: &[ReportBody],
    claim: Option<Claim<'_>>,
) -> Outcome {
    let failed = |error, count| (vec![Err(error); count], Vec::new());
    match exchange(request, reports, claim).await {
        Ok(outcome) => outcome,
        // The refusal may be about only one of them.
        Err(error) if reports.len() > 1 && matches!(error.status(), Some(400 | 413)) => {
            let alone = join_all(reports.chunks(1).map(|it| exchange(request, it, None))).await;
            let outcomes = alone.into_iter().map(|it| it.unwrap_or_else(|error| failed(error, 1)));
            (outcomes.flat_map(|(results, _)| results).collect(), Vec::new())
        }
        Err(error) => failed(error, reports.len()),
    }
}

/// A retry claims nothing, so a response that is lost again and again strands no further wakes.
async fn exchange(
    request: &Request,
    wakes: &[ReportBody],
    mut claim: Option<Claim<'_>>,
) -> Result<Outcome> {
    let mut retry = request.session.retry(Patience::Unlimited);
    loop {
        let body = serde_json::to_vec(&Body { wakes, claim: claim.take() });
        let request = request.clone().body(JSON, body.map_err(HeadwaterError::bad_argument)?);
        match request.attempt().await.and_then(|it| Ok(parse(it.body(), wakes.len())?)) {
            Ok(outcome) => return Ok(outcome),
            Err(failure) => retry.wait(failure).await?,
        }
    }
}

fn parse(body: &[u8], reports: usize) -> Result<Outcome> {
    let Answer { results, mut wakes, streams } = response::json(body)?;
    if results.len() != reports {
        return Err(HeadwaterError::bad_connection("the response has no result for each wake"));
    }
    add_first_pages(&mut wakes, streams);
    let result = |WakeResult { status, code, detail, next_wake, skipped }| match status {
        ..300 => Ok(Acknowledged { next_wake, skipped }),
        _ => Err(refusal(status, code, detail.unwrap_or_default(), None)),
    };
    Ok((results.into_iter().map(result).collect(), wakes))
}

/// The wakes and the entries are all of one bucket.
pub(super) fn add_first_pages(wakes: &mut [PoolWake], streams: Vec<RawEntry<'_>>) {
    let entries = streams.into_iter().filter_map(|raw| Entry::decode(raw).ok());
    let mut pages: HashMap<_, _> = entries.map(|entry| (entry.stream, entry.batch)).collect();
    for wake in wakes {
        wake.first_page = wake.streams.first().and_then(|linked| pages.remove(&linked.stream)?);
    }
}
