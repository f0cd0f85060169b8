//! The worker of a pool: one claim for its free slots, and one stream in each other slot.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use http::Method;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep_until};

use super::claim::claim;
use super::grant::{Grant, Holding};
use super::options::Stop;
use super::processing::{Delivery, Processor};
use super::slot_requests::SlotRequests;
use super::{AsyncSubscription, LinkedStream};
use crate::error::{BoxError, Result};
use crate::retry::FIRST_DELAY;

/// The server's limit.
const MAX_WAKES_PER_CLAIM: usize = 500;

#[derive(Deserialize)]
struct Claimed {
    wakes: Vec<PoolWake>,
}

#[derive(Deserialize)]
struct PoolWake {
    lease: String,
    attempt: u64,
    lease_ttl_ms: u64,
    streams: Vec<LinkedStream>,
}

/// After a stop or an error, it claims nothing more, and returns when all slots are free.
pub(super) async fn work<H, F, R>(
    pool: &AsyncSubscription,
    worker: &str,
    processor: &Processor<H, R>,
) -> Result<()>
where
    H: FnMut(Delivery) -> F,
    F: Future<Output = Result<(), BoxError>>,
    R: FnMut(&str, BoxError),
{
    let requests = Arc::new(SlotRequests::new(pool));
    let take_turn = |wake: PoolWake| {
        let PoolWake { lease, attempt, lease_ttl_ms, streams } = wake;
        let (lease, requests) = (lease.as_str().into(), requests.clone());
        let grant = Grant {
            subscription: pool.clone(),
            claimed_for: Some(Duration::from_millis(lease_ttl_ms)),
            holding: Holding::Stream { lease, attempt, requests },
        };
        let processed = processor.process(grant, streams);
        Box::pin(async { processed.await.map(drop) })
    };
    let (mut turns, mut open_claim) = (FuturesUnordered::new(), FuturesUnordered::new());
    let mut outcome = Ok(());
    loop {
        let free_slots = processor.limits.concurrency.saturating_sub(turns.len());
        let may_claim = outcome.is_ok() && !processor.stop.is_requested();
        if may_claim && free_slots > 0 && open_claim.is_empty() {
            open_claim.push(claim_wakes(pool, worker, free_slots, &processor.stop));
        }
        tokio::select! {
            Some(claimed) = open_claim.next() => match claimed {
                Ok(wakes) => turns.extend(wakes.into_iter().map(take_turn)),
                Err(error) => outcome = outcome.and(Err(error)),
            },
            Some(result) = turns.next() => outcome = outcome.and(result),
            else => return outcome,
        }
        // The next claim is also for the slots whose acks had the same response.
        while let Some(Some(result)) = turns.next().now_or_never() {
            outcome = outcome.and(result);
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
