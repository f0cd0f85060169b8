//! The worker of a pull-wake subscription: claim, process, and wait for the next wake.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::claim::claim;
use super::grant::{Grant, Holding, WakeToken};
use super::processing::{Delivery, Processed, Processor};
use super::{AsyncSubscription, LinkedStream};
use crate::cancellation::CancelOnDrop;
use crate::error::{BoxError, Result};
use crate::message::Message;
use crate::read::Start;
use crate::retry::{FIRST_DELAY, Patience};
use crate::stream::AsyncStream;

/// A worker claims at this interval even without a wake.
const CLAIM_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
struct Claimed {
    wake_id: String,
    generation: u64,
    token: String,
    lease_ttl_ms: u64,
    streams: Vec<LinkedStream>,
}

#[derive(Deserialize)]
struct WakeEvent {
    subscription_id: String,
}

pub(super) async fn work<H, F, R>(
    subscription: &AsyncSubscription,
    wake_stream: &str,
    worker: &str,
    processor: &Processor<H, R>,
) -> Result<()>
where
    H: FnMut(Delivery) -> F,
    F: Future<Output = Result<(), BoxError>>,
    R: FnMut(&str, BoxError),
{
    let (stop, woken) = (&processor.stop, Arc::new(Notify::new()));
    let watch = watch(subscription.stream(wake_stream)?, subscription.id.clone(), woken.clone());
    let _watching = CancelOnDrop::spawn(watch);
    let request =
        subscription.request(Method::POST, "/claim").json_body(&json!({ "worker": worker }));
    while !stop.is_requested() {
        let began = Instant::now();
        let processed = match claim(request.clone(), stop).await? {
            Some(Claimed { wake_id, generation, token, lease_ttl_ms, streams }) => {
                let grant = Grant {
                    subscription: subscription.clone(),
                    claimed_for: Some(Duration::from_millis(lease_ttl_ms)),
                    holding: Holding::Subscription(WakeToken { wake_id, generation, token }),
                };
                Box::pin(processor.process(grant, streams)).await?
            }
            None => Processed::default(),
        };
        if !processed.has_more {
            stop.interrupt(wait_for_work(&woken, processed.retry_at, began)).await;
        }
    }
    Ok(())
}

/// Waits for a wake, for the retry of a failed stream, or for the next regular claim.
async fn wait_for_work(woken: &Notify, retry_at: Option<Instant>, last_claim: Instant) {
    let latest = Instant::now() + CLAIM_INTERVAL;
    let next_claim = retry_at.map_or(latest, |retry_at| retry_at.min(latest));
    timeout_at(next_claim, woken.notified()).await.ok();
    // Claims that only find failed streams cause further wakes.
    if retry_at.is_some() {
        sleep_until(last_claim + FIRST_DELAY).await;
    }
}

/// Follows the wake stream. If that fails, the claims at each interval still find all work.
async fn watch(wakes: AsyncStream, id: String, woken: Arc<Notify>) {
    let is_own = |it: &Message| it.parse().is_ok_and(|it: WakeEvent| it.subscription_id == id);
    loop {
        let start = Start::offset("now").skip_gaps();
        let mut batches = wakes.batches(start, Patience::Unlimited, |batch| batch.closed);
        // A wake can occur between the last claim and the first batch.
        let mut is_first = true;
        while let Some(Ok(batch)) = batches.next().await {
            if is_first || batch.gap.is_some() || batch.messages.iter().any(is_own) {
                woken.notify_one();
            }
            is_first = false;
        }
        sleep(CLAIM_INTERVAL).await;
    }
}
