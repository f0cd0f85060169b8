//! The requests that the slots of a pool's worker share: reads, acks, heartbeats and releases.
//!
//! They have the client's credential instead of a wake's token, which ends with the claim's JWT.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use http::Method;
use serde_json::json;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::combiner::Combiner;
use super::options::Stop;
use super::pool_acks::{self, Claim, PoolWake};
use super::report::{Acknowledged, Report, ReportBody};
use super::{AsyncSubscription, LinkedStream};
use crate::error::Result;
use crate::page::Batch;
use crate::read_many::{BODY_DEADLINE, Cursor, ReadMany};
use crate::request::Request;
use crate::response::{broken_off, silence};

/// An ack of a worker that is dropped can still bring wakes, which have to be released.
const ACK_GRACE: Duration = Duration::from_secs(2);

type Reports<C = ReportBody> = Arc<Combiner<C, Result<Acknowledged>>>;

/// Where a slot gets the wake that the last ack of its turn has claimed.
pub(super) type Refill = oneshot::Sender<NextWake>;

pub(super) struct SlotRequests {
    /// All heartbeats are timed from it, so that they are due together.
    pub(super) created_at: Instant,
    reads: Arc<Combiner<LinkedStream, Option<Batch>>>,
    acks: Reports<(ReportBody, Option<Refill>)>,
    /// A rate limit or a full disk would refuse them in a request with acks.
    heartbeats: Reports,
    releases: Reports,
}

/// A wake on its way to a slot. It is released if it is dropped before a slot has taken it.
pub(super) struct NextWake {
    wake: Option<PoolWake>,
    releases: Reports,
    runtime: Handle,
}

/// Sends acks, and claims for the slots that they free.
struct Acks {
    request: Request,
    worker: String,
    stop: Stop,
    releases: Reports,
}

impl SlotRequests {
    pub(super) fn new(pool: &AsyncSubscription, worker: &str, stop: &Stop) -> Self {
        let reports = |resource| {
            let request = pool.request(Method::POST, resource);
            Combiner::new(Duration::ZERO, move |reports: Vec<_>| {
                let request = request.clone();
                async move { pool_acks::send(&request, &reports, None).await.0 }
            })
        };
        let route = Arc::new(ReadMany::new(&pool.session, &pool.scope, false));
        let releases = reports("/release");
        let acks = Arc::new(Acks {
            request: pool.request(Method::POST, "/ack"),
            worker: worker.to_owned(),
            stop: stop.clone(),
            releases: releases.clone(),
        });
        Self {
            created_at: Instant::now(),
            reads: Combiner::new(Duration::ZERO, move |streams| read_pages(route.clone(), streams)),
            acks: Combiner::new(ACK_GRACE, move |calls| acks.clone().send(calls)),
            heartbeats: reports("/ack"),
            releases,
        }
    }

    /// The first page after the cursor. With `None`, the stream's own request gets it or the error.
    pub(super) async fn read(&self, linked: &LinkedStream) -> Option<Batch> {
        self.reads.call(linked.clone(), 0).await.flatten()
    }

    /// Retries without a limit. With `refill`, an ack also claims the slot's next wake.
    pub(super) async fn send(
        &self,
        lease: &str,
        report: Report,
        refill: Option<Refill>,
    ) -> Result<Acknowledged> {
        let result = match report {
            Report::Heartbeat => self.heartbeats.call(body_of(lease, report), 0).await,
            Report::Release => self.releases.call(body_of(lease, report), 0).await,
            Report::Ack(_) | Report::Done(..) => {
                let body = body_of(lease, report);
                let text_bytes = body.error.as_ref().map_or(0, |it| json!(it).to_string().len());
                self.acks.call((body, refill), text_bytes).await
            }
        };
        result.unwrap_or_else(|| Err(broken_off()))
    }
}

impl Acks {
    async fn send(
        self: Arc<Self>,
        calls: Vec<(ReportBody, Option<Refill>)>,
    ) -> Vec<Result<Acknowledged>> {
        let (reports, refills): (Vec<_>, Vec<_>) = calls.into_iter().unzip();
        let limit = refills.iter().flatten().filter(|refill| !refill.is_closed()).count();
        let claim = Claim { worker: &self.worker, limit };
        let claim = (limit > 0 && !self.stop.is_requested()).then_some(claim);
        let (results, wakes) = pool_acks::send(&self.request, &reports, claim).await;
        let mut refills = refills.into_iter().flatten().filter(|refill| !refill.is_closed());
        for wake in wakes {
            let (releases, runtime) = (self.releases.clone(), Handle::current());
            let next = NextWake { wake: Some(wake), releases, runtime };
            if let Some(refill) = refills.next() {
                drop(refill.send(next));
            }
        }
        results
    }
}

impl NextWake {
    pub(super) fn take(mut self) -> Option<PoolWake> {
        self.wake.take()
    }
}

impl Drop for NextWake {
    fn drop(&mut self) {
        let Some(PoolWake { lease, lease_ttl_ms, .. }) = self.wake.take() else { return };
        let releases = self.releases.clone();
        self.runtime.spawn(async move {
            let release = releases.call(body_of(&lease, Report::Release), 0);
            drop(timeout(Duration::from_millis(lease_ttl_ms), release).await);
        });
    }
}

fn body_of(lease: &str, report: Report) -> ReportBody {
    let mut body = report.into_body();
    body.lease = Some(lease.to_owned());
    body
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
