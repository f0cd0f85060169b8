//! The worker of pools: claims for its free slots, and one stream in each other slot.
//!
//! With one pool, the last ack of a turn claims the next stream for its slot, so a busy worker
//! needs no claims.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use http::Method;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until};

use super::AsyncSubscription;
use super::claim::claim;
use super::grant::{Grant, Holding, LeasedStream};
use super::options::Stop;
use super::pool_acks::PoolWake;
use super::processing::{Delivery, Processor};
use super::slot_requests::{NextWake, SlotRequests};
use crate::error::{BoxError, HeadwaterError, Result};
use crate::retry::FIRST_DELAY;

/// The server's limit.
pub(super) const MAX_WAKES_PER_CLAIM: usize = 500;

#[derive(Deserialize)]
struct Claimed {
    wakes: Vec<PoolWake>,
}

/// Where a worker gets its wakes.
pub(super) trait Claims {
    /// Begins the claims for which there are slots. With `None`, the worker claims nothing more.
    fn begin(&mut self, free_slots: Option<usize>);

    /// The end of the next claim, or `None` if none is open. It may be cancelled.
    fn next(&mut self) -> impl Future<Output = Option<ClaimEnd>> + Send;

    /// The pool of a wake, and the requests that its turns share.
    fn pool_of(&mut self, wake: &PoolWake) -> Result<(AsyncSubscription, Arc<SlotRequests>)>;
}

pub(super) enum ClaimEnd {
    Wakes(Vec<PoolWake>),
    /// This cluster has failed, and the others go on.
    Failed(String, HeadwaterError),
    Fatal(HeadwaterError),
}

pub(super) struct OnePool<'a> {
    pool: &'a AsyncSubscription,
    worker: &'a str,
    stop: &'a Stop,
    requests: Arc<SlotRequests>,
    open: FuturesUnordered<BoxFuture<'a, Result<Vec<PoolWake>>>>,
}

impl<'a> OnePool<'a> {
    pub(super) fn new(pool: &'a AsyncSubscription, worker: &'a str, stop: &'a Stop) -> Self {
        let requests = Arc::new(SlotRequests::new(pool, worker, stop));
        Self { pool, worker, stop, requests, open: FuturesUnordered::new() }
    }
}

impl Claims for OnePool<'_> {
    fn begin(&mut self, free_slots: Option<usize>) {
        if let Some(free_slots) = free_slots.filter(|free| *free > 0 && self.open.is_empty()) {
            self.open.push(Box::pin(claim_wakes(self.pool, self.worker, free_slots, self.stop)));
        }
    }

    async fn next(&mut self) -> Option<ClaimEnd> {
        Some(self.open.next().await?.map_or_else(ClaimEnd::Fatal, ClaimEnd::Wakes))
    }

    fn pool_of(&mut self, _: &PoolWake) -> Result<(AsyncSubscription, Arc<SlotRequests>)> {
        Ok((self.pool.clone(), self.requests.clone()))
    }
}

/// After a stop or an error, it claims nothing more, and returns when all slots are free.
pub(super) async fn work<H, F, R>(
    mut claims: impl Claims,
    processor: &Processor<H, R>,
) -> Result<()>
where
    H: FnMut(Delivery) -> F,
    F: Future<Output = Result<(), BoxError>>,
    R: FnMut(&str, BoxError),
{
    // It ends with its result, and with the next wake of its slot.
    let take_turn = |wake: PoolWake, (subscription, requests), may_claim: bool| {
        let (refill, mut next) = oneshot::channel();
        let leased = LeasedStream {
            lease: wake.lease.as_str().into(),
            attempt: wake.attempt,
            received_at: wake.received_at,
            alarm_at_ms: wake.alarm_at_ms,
            alarm_due: wake.alarm_due,
            is_closed: wake.closed,
            first_page: wake.first_page.into(),
            requests,
            // The next stream of a worker of many buckets is that of the next bucket.
            refill: (may_claim && wake.bucket_id.is_none()).then_some(refill).into(),
            bucket_id: wake.bucket_id,
        };
        let grant = Grant {
            subscription,
            claimed_for: Some(Duration::from_millis(wake.lease_ttl_ms)),
            holding: Holding::Stream(Box::new(leased)),
        };
        Box::pin(async move {
            let result = processor.process(grant, wake.streams).await.map(drop);
            (result, next.try_recv().ok().and_then(NextWake::take))
        })
    };
    let mut turns = FuturesUnordered::new();
    let mut outcome = Ok(());
    loop {
        let free_slots = processor.limits.concurrency.saturating_sub(turns.len());
        let may_claim = outcome.is_ok() && !processor.stop.is_requested();
        claims.begin(may_claim.then_some(free_slots));
        let (mut wakes, mut ended) = (Vec::new(), None);
        tokio::select! {
            Some(end) = claims.next() => match end {
                ClaimEnd::Wakes(claimed) => wakes = claimed,
                ClaimEnd::Failed(cluster, error) => {
                    processor.report(&cluster, Some(error.into()));
                }
                ClaimEnd::Fatal(error) => outcome = outcome.and(Err(error)),
            },
            Some(turn) = turns.next() => ended = Some(turn),
            else => return outcome,
        }
        // The next claim is also for the slots whose acks had the same response.
        while let Some((result, next)) = ended.take().or_else(|| turns.next().now_or_never()?) {
            outcome = outcome.and(result);
            wakes.extend(next);
        }
        for wake in wakes {
            match claims.pool_of(&wake) {
                Ok(pool) => turns.push(take_turn(wake, pool, outcome.is_ok())),
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
    }
}

async fn claim_wakes(
    pool: &AsyncSubscription,
    worker: &str,
    free_slots: usize,
    stop: &Stop,
) -> Result<Vec<PoolWake>> {
    let body = json!({ "worker": worker, "limit": free_slots.min(MAX_WAKES_PER_CLAIM) });
    let request = pool.request(Method::POST, "/claim").json_body(&body).waiting();
    let began = Instant::now();
    let claimed: Option<Claimed> = claim(request, stop).await?;
    let wakes = claimed.map(|claimed| claimed.wakes).unwrap_or_default();
    // A server that is stopping ends each claim at once.
    if wakes.is_empty() {
        stop.interrupt(sleep_until(began + FIRST_DELAY)).await;
    }
    Ok(wakes)
}
