//! The requests that the slots of a pool's worker share: reads, acks, heartbeats and releases.
//!
//! They have the client's credential instead of a wake's token, which ends with the claim's JWT.

use std::collections::HashMap;
use std::sync::Arc;

use futures_util::future::join_all;
use http::Method;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::combiner::Combiner;
use super::report::{Acknowledged, Report};
use super::{AsyncSubscription, LinkedStream};
use crate::error::{HeadwaterError, Result};
use crate::lease::Lease;
use crate::page::Batch;
use crate::read_many::{BODY_DEADLINE, Cursor, ReadMany};
use crate::request::Request;
use crate::response::{broken_off, refusal, silence};
use crate::retry::Patience;

type Reports = Arc<Combiner<Value, Result<Acknowledged>>>;

pub(super) struct SlotRequests {
    /// All heartbeats are timed from it, so that they are due together.
    pub(super) created_at: Instant,
    reads: Arc<Combiner<LinkedStream, Option<Batch>>>,
    acks: Reports,
    /// A rate limit or a full disk would refuse them in a request with acks.
    heartbeats: Reports,
    releases: Reports,
}

#[derive(Deserialize)]
struct Results {
    results: Vec<WakeResult>,
}

#[derive(Deserialize)]
struct WakeResult {
    status: u16,
    code: Option<String>,
    detail: Option<String>,
    #[serde(flatten)]
    acknowledged: Acknowledged,
}

impl SlotRequests {
    pub(super) fn new(pool: &AsyncSubscription) -> Self {
        let reports = |resource| {
            let request = pool.request(Method::POST, resource).patience(Patience::Unlimited);
            Combiner::new(move |wakes| send_reports(request.clone(), wakes))
        };
        let route = Arc::new(ReadMany::new(&pool.session, &pool.scope, false));
        Self {
            created_at: Instant::now(),
            reads: Combiner::new(move |streams| read_pages(route.clone(), streams)),
            acks: reports("/ack"),
            heartbeats: reports("/ack"),
            releases: reports("/release"),
        }
    }

    /// The first page after the cursor. With `None`, the stream's own request gets it or the error.
    pub(super) async fn read(&self, linked: &LinkedStream) -> Option<Batch> {
        self.reads.call(linked.clone(), 0).await.flatten()
    }

    /// Retries without a limit.
    pub(super) async fn send(&self, lease: &Lease, report: Report) -> Result<Acknowledged> {
        let reports = match report {
            Report::Heartbeat => &self.heartbeats,
            Report::Ack(_) | Report::Done(..) => &self.acks,
            Report::Release => &self.releases,
        };
        let mut wake = report.into_body();
        wake["lease"] = lease.as_str().into();
        let text_bytes = wake.get("error").map_or(0, |error| error.to_string().len());
        reports.call(wake, text_bytes).await.unwrap_or_else(|| Err(broken_off()))
    }
}

/// Returns no results if each stream has to send its own request.
async fn read_pages(route: Arc<ReadMany>, streams: Vec<LinkedStream>) -> Vec<Option<Batch>> {
    let cursors: HashMap<_, _> = streams.iter().map(|it| (&it.stream, cursor(it))).collect();
    // A worker can have a stream twice, if it has not yet noticed the end of the first lease.
    if streams.len() <= 1 || cursors.len() < streams.len() || !route.is_available() {
        return Vec::new();
    }
    match route.attempt(cursors.into_values().collect(), BODY_DEADLINE).await {
        Ok(mut batches) => {
            let page = |linked: &LinkedStream| batches.remove(&linked.stream);
            // A full response has no messages of some streams.
            streams.iter().map(page).map(|it| it.filter(|it| !it.messages.is_empty())).collect()
        }
        Err(failure) => {
            if failure.rules_out_endpoint() || failure.error == silence() {
                route.pause();
            }
            Vec::new()
        }
    }
}

fn cursor(linked: &LinkedStream) -> Cursor<'_> {
    let incarnation = linked.incarnation.as_deref();
    Cursor { stream: &linked.stream, offset: &linked.acked_offset, incarnation }
}

async fn send_reports(request: Request, wakes: Vec<Value>) -> Vec<Result<Acknowledged>> {
    match exchange(&request, &wakes).await {
        Ok(results) => results,
        // The refusal may be about only one of them.
        Err(error) if wakes.len() > 1 && matches!(error.status(), Some(400 | 413)) => {
            let alone = join_all(wakes.chunks(1).map(|wake| exchange(&request, wake))).await;
            alone.into_iter().flat_map(|it| it.unwrap_or_else(|error| vec![Err(error)])).collect()
        }
        Err(error) => vec![Err(error); wakes.len()],
    }
}

async fn exchange(request: &Request, wakes: &[Value]) -> Result<Vec<Result<Acknowledged>>> {
    let Results { results } = request.clone().json_body(&json!({ "wakes": wakes })).json().await?;
    if results.len() != wakes.len() {
        return Err(HeadwaterError::bad_connection("the response has no result for each wake"));
    }
    let result = |WakeResult { status, code, detail, acknowledged }| match status {
        ..300 => Ok(acknowledged),
        _ => Err(refusal(status, code, detail.unwrap_or_default(), None)),
    };
    Ok(results.into_iter().map(result).collect())
}
