//! Runs the worker that fits the type of a subscription.

use super::clusters::Clusters;
use super::options::{Limits, WorkOptions};
use super::pool::OnePool;
use super::processing::{Delivery, Processor, cancellable};
use super::{AsyncSubscription, SubscriptionInfo, pool, pull_wake};
use crate::error::{BoxError, HeadwaterError, Result};
use crate::retry::Patience;

impl AsyncSubscription {
    /// Calls `handler` for each batch of each pending stream, and acknowledges it afterwards.
    ///
    /// `on_error` gets a stream's name and the error of its handler or its read. These messages
    /// come again after a delay of up to 60 seconds, and other streams go on. A pool then begins
    /// with a batch of one message, and doubles the size. `on_error` also gets `OFFSET_TRIMMED` for
    /// each gap, after which the stream continues.
    ///
    /// The worker runs until it is dropped, or the server refuses a claim. `worker` is a name for
    /// people.
    ///
    /// A drop cuts the running handlers off. [`Self::work_with`] can stop in order. A handler is
    /// also dropped, and its batch not acknowledged, if the server has ended its lease, or if no
    /// heartbeat has succeeded for the duration of a lease.
    ///
    /// In a pool, tasks of the worker send its reads, acks and heartbeats with the client's
    /// credential. They lack the caller's task-local and thread-local values.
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
        mut handler: impl FnMut(Delivery) -> F,
        on_error: impl FnMut(&str, BoxError),
    ) -> Result<()>
    where
        F: Future<Output = Result<(), BoxError>>,
    {
        let handler = |it: Delivery| cancellable(it.cancellation.clone(), handler(it));
        self.work_awaiting_handlers(worker, options, handler, on_error).await
    }

    /// Waits for a handler that has lost its lease, since a thread cannot be dropped.
    pub(crate) async fn work_awaiting_handlers<F>(
        &self,
        worker: &str,
        options: WorkOptions,
        handler: impl FnMut(Delivery) -> F,
        on_error: impl FnMut(&str, BoxError),
    ) -> Result<()>
    where
        F: Future<Output = Result<(), BoxError>>,
    {
        let work = |limits: Limits, stop| async move {
            let processor = Processor::new(handler, on_error, limits, stop);
            if self.is_of_all_buckets {
                let clusters = Clusters::new(self, worker, &processor.stop, limits.concurrency);
                return pool::work(clusters, &processor).await;
            }
            let info = self.info_request().patience(Patience::Unlimited);
            let Some(info) = processor.stop.interrupt(info.json()).await else { return Ok(()) };
            match info? {
                SubscriptionInfo { is_pool: true, .. } => {
                    pool::work(OnePool::new(self, worker, &processor.stop), &processor).await
                }
                SubscriptionInfo { wake_stream: Some(wakes), .. } => {
                    pull_wake::work(self, &wakes, worker, &processor).await
                }
                _ => Err(HeadwaterError::bad_argument(
                    "a subscription with a webhook has no workers",
                )),
            }
        };
        options.run(work).await
    }
}
