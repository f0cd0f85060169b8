//! The loop of a worker: claim, process, and wait for the next wake.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use http::Method;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::lease::Grant;
use super::options::{Stop, WorkOptions};
use super::processing::{Delivery, Processed, Processor};
use super::{AsyncSubscription, LinkedStream, SubscriptionInfo};
use crate::cancellation::CancelOnDrop;
use crate::error::{BoxError, HeadwaterError, Result};
use crate::message::Message;
use crate::read::Start;
use crate::response;
use crate::retry::{FIRST_DELAY, Patience};
use crate::stream::AsyncStream;

/// A worker claims at this interval even without a wake.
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
    /// A drop cuts the running handler off. [`Self::work_with`] can stop in order.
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
        self.work_with(worker, WorkOptions::default(), handler, on_error).await
    }

    /// Like [`Self::work`], with options.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn send_mails(_: Delivery) -> Result<(), BoxError> { Ok(()) }
    /// # async fn run(mailer: AsyncSubscription) -> Result<(), BoxError> {
    /// let interrupted = async { drop(tokio::signal::ctrl_c().await) };
    /// let options = WorkOptions::default().concurrency(16).until(interrupted);
    /// mailer.work_with("worker-1", options, send_mails, |_, error| eprintln!("{error}")).await?;
    /// # Ok(()) }
    /// ```
    pub async fn work_with<F>(
        &self,
        worker: &str,
        options: WorkOptions,
        handler: impl FnMut(Delivery) -> F,
        on_error: impl FnMut(&str, BoxError),
    ) -> Result<()>
    where
        F: Future<Output = Result<(), BoxError>>,
    {
        let work = |concurrency, stop| {
            self.claim_and_process(worker, Processor::new(handler, on_error, concurrency, stop))
        };
        options.run(work).await
    }

    async fn claim_and_process<H, F, R>(
        &self,
        worker: &str,
        processor: Processor<H, R>,
    ) -> Result<()>
    where
        H: FnMut(Delivery) -> F,
        F: Future<Output = Result<(), BoxError>>,
        R: FnMut(&str, BoxError),
    {
        let stop = &processor.stop;
        let info = self.info_request().patience(Patience::Unlimited);
        let Some(info) = stop.interrupt(info.json::<SubscriptionInfo>()).await else {
            return Ok(());
        };
        let Some(wake_stream) = info?.wake_stream else {
            return Err(HeadwaterError::bad_argument(
                "a subscription with a webhook has no workers",
            ));
        };
        let woken = Arc::new(Notify::new());
        let watch = watch(self.stream(&wake_stream)?, self.id.clone(), woken.clone());
        let _watching = CancelOnDrop::spawn(watch);
        while !stop.is_requested() {
            let began = Instant::now();
            let processed = match self.claim(worker, stop).await? {
                Some((grant, streams)) => processor.process(grant, &streams).await?,
                None => Processed::default(),
            };
            if !processed.has_more {
                stop.interrupt(wait_for_work(&woken, processed.retry_at, began)).await;
            }
        }
        Ok(())
    }

    /// `None` if there is nothing to claim, or after a stop. A stop ends only the wait for a retry,
    /// because a claim that is under way can get the lease.
    async fn claim(&self, worker: &str, stop: &Stop) -> Result<Option<(Grant, Vec<LinkedStream>)>> {
        let request = self.request(Method::POST, "/claim").json_body(&json!({ "worker": worker }));
        let mut retry = self.session.retry(Patience::Unlimited);
        let Claim { wake_id, generation, token, lease_ttl_ms, streams } = loop {
            let attempt = stop.limit(request.attempt().map(Ok)).await?;
            match attempt.and_then(|response| Ok(response::json(response.body())?)) {
                Ok(claim) => break claim,
                Err(failure) if failure.error.has_code(&NOTHING_TO_CLAIM) => return Ok(None),
                Err(failure) => match stop.interrupt(retry.wait(failure)).await {
                    Some(waited) => waited?,
                    None => return Ok(None),
                },
            }
        };
        let subscription = self.clone();
        let claimed_for = Some(Duration::from_millis(lease_ttl_ms));
        Ok(Some((Grant { subscription, wake_id, generation, token, claimed_for }, streams)))
    }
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
