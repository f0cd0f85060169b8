//! The worker of a pool: one claim for its free slots, and one stream in each other slot.
//!
//! The last ack of a turn claims the next stream for its slot, so a busy worker needs no claims.

use std::sync::Arc;
use std::time::Duration;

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
use crate::error::{BoxError, Result};
use crate::retry::FIRST_DELAY;

/// The server's limit.
const MAX_WAKES_PER_CLAIM: usize = 500;

#[derive(Deserialize)]
struct Claimed {
    wakes: Vec<PoolWake>,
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
    let requests = Arc::new(SlotRequests::new(pool, worker, &processor.stop));
    // It ends with its result, and with the next wake of its slot.
    let take_turn = |wake: PoolWake, may_claim: bool| {
        let (refill, mut next) = oneshot::channel();
        let leased = LeasedStream {
            lease: wake.lease.as_str().into(),
            attempt: wake.attempt,
            received_at: wake.received_at,
            alarm_at_ms: wake.alarm_at_ms,
            alarm_due: wake.alarm_due,
            first_page: wake.first_page.into(),
            requests: requests.clone(),
            refill: may_claim.then_some(refill).into(),
        };
        let grant = Grant {
            subscription: pool.clone(),
            claimed_for: Some(Duration::from_millis(wake.lease_ttl_ms)),
            holding: Holding::Stream(Box::new(leased)),
        };
        Box::pin(async move {
            let result = processor.process(grant, wake.streams).await.map(drop);
            (result, next.try_recv().ok().and_then(NextWake::take))
        })
    };
    let (mut turns, mut open_claim) = (FuturesUnordered::new(), FuturesUnordered::new());
    let mut outcome = Ok(());
    loop {
        let free_slots = processor.limits.concurrency.saturating_sub(turns.len());
        let may_claim = outcome.is_ok() && !processor.stop.is_requested();
        if may_claim && free_slots > 0 && open_claim.is_empty() {
            open_claim.push(claim_wakes(pool, worker, free_slots, &processor.stop));
        }
        let (mut wakes, mut ended) = (Vec::new(), None);
        tokio::select! {
            Some(claimed) = open_claim.next() => match claimed {
                Ok(claimed) => wakes = claimed,
                Err(error) => outcome = outcome.and(Err(error)),
            },
            Some(turn) = turns.next() => ended = Some(turn),
            else => return outcome,
        }
        // The next claim is also for the slots whose acks had the same response.
        while let Some((result, next)) = ended.take().or_else(|| turns.next().now_or_never()?) {
            outcome = outcome.and(result);
            wakes.extend(next);
        }
        turns.extend(wakes.into_iter().map(|wake| take_turn(wake, outcome.is_ok())));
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
