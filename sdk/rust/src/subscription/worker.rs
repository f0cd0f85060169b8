//! The loop of a worker: claim, process, and wait for the next wake.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::lease::Grant;
use super::processing::{Delivery, Processed, Processor};
use super::{AsyncSubscription, LinkedStream, SubscriptionInfo};
use crate::cancellation::CancelOnDrop;
use crate::error::{BoxError, HeadwaterError, Result};
use crate::message::Message;
use crate::read::Start;
use crate::retry::{FIRST_DELAY, Patience};
use crate::stream::AsyncStream;

/// A worker claims at this interval also without a wake.
const CLAIM_INTERVAL: Duration = Duration::from_secs(5);
const NOTHING_TO_CLAIM: [&str; 3] = ["NO_PENDING_WORK", "ALREADY_CLAIMED", "SUBSCRIPTION_PAUSED"];

#[derive(Deserialize)]
struct Claim {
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

impl AsyncSubscription {
    /// Calls `handler` for each batch of each pending stream, and acknowledges it afterwards.
    ///
    /// `on_error` gets a stream's name and the error of its handler or its read. These messages
    /// come again after a delay of 1 to 60 seconds, and other streams go on. The worker runs until
    /// it is dropped, or the server refuses a claim. `worker` is a name for people.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(mailer: AsyncSubscription) -> Result<(), BoxError> {
    /// let handler = async |delivery: Delivery| {
    ///     println!("{} has {} messages", delivery.stream, delivery.batch.messages.len());
    ///     Ok(())
    /// };
    /// mailer.work("worker-1", handler, |stream, error| eprintln!("{stream}: {error}")).await?;
    /// # Ok(()) }
    /// ```
    pub async fn work<F>(
        &self,
        worker: &str,
        handler: impl FnMut(Delivery) -> F,
        on_error: impl FnMut(&str, BoxError),
    ) -> Result<()>
    where
        F: Future<Output = Result<(), BoxError>>,
    {
        let info: SubscriptionInfo =
            self.info_request().patience(Patience::Unlimited).json().await?;
        let Some(wake_stream) = info.wake_stream else {
            return Err(HeadwaterError::invalid("a subscription with a webhook has no workers"));
        };
        let woken = Arc::new(Notify::new());
        let watch = watch(self.stream(&wake_stream)?, self.id.clone(), woken.clone());
        let (_watching, mut processor) =
            (CancelOnDrop::spawn(watch), Processor { handler, on_error });
        loop {
            let began = Instant::now();
            let processed = match self.claim(worker).await {
                Ok((grant, streams)) => processor.process(grant, &streams).await?,
                Err(error) if error.has_code(&NOTHING_TO_CLAIM) => Processed::default(),
                Err(error) => return Err(error),
            };
            if !processed.has_more {
                let latest = Instant::now() + CLAIM_INTERVAL;
                let next_claim = processed.retry_at.map_or(latest, |retry_at| retry_at.min(latest));
                timeout_at(next_claim, woken.notified()).await.ok();
            }
            // Claims that only find failed streams cause further wakes.
            if processed.retry_at.is_some() && !processed.has_more {
                sleep_until(began + FIRST_DELAY).await;
            }
        }
    }

    async fn claim(&self, worker: &str) -> Result<(Grant, Vec<LinkedStream>)> {
        let request = self.request(Method::POST, "/claim").json_body(&json!({ "worker": worker }));
        let Claim { wake_id, generation, token, lease_ttl_ms, streams } =
            request.patience(Patience::Unlimited).json().await?;
        let claimed_for = Some(Duration::from_millis(lease_ttl_ms));
        Ok((Grant { subscription: self.clone(), wake_id, generation, token, claimed_for }, streams))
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
