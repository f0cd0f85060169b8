//! The pools that have one name, in all buckets.

use super::AsyncSubscription;
use super::options::WorkOptions;
use super::processing::Delivery;
use crate::client::AsyncHeadwater;
use crate::error::{BoxError, Result};
use crate::path::segment;

/// The pools that have one name. Each bucket has its own, which the application creates.
#[derive(Debug, Clone)]
pub struct AsyncPools(pub(crate) AsyncSubscription);

impl AsyncHeadwater {
    /// A handle of the pools that have this name, in all buckets. Sends no request.
    pub fn pools(&self, name: &str) -> Result<AsyncPools> {
        let path = format!("/-/pools/{}", segment(name)?);
        Ok(AsyncPools(AsyncSubscription {
            path,
            is_of_all_buckets: true,
            ..self.subscription(name)?
        }))
    }
}

impl AsyncPools {
    /// Like [`AsyncSubscription::work`], for the pools of all buckets, which take turns.
    ///
    /// It finds new buckets and split clusters by itself, and leaves out pools that are paused or
    /// deleted. The credential needs `*:subscribe,read`. The call fails if all clusters refuse it.
    ///
    /// `on_error` gets `bucket/stream`. After a split, it also gets the store of a cluster that
    /// fails, while the other clusters go on.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(client: AsyncHeadwater) -> Result<(), BoxError> {
    /// let handler = async |delivery: Delivery| {
    ///     println!("{} has messages in {}", delivery.bucket, delivery.stream);
    ///     Ok(())
    /// };
    /// client.pools("mailer")?.work("worker-1", handler, |_, error| eprintln!("{error}")).await?;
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
        self.0.work(worker, handler, on_error).await
    }

    /// Like [`Self::work`], with options. The concurrency counts the streams of all buckets.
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
        self.0.work_with(worker, options, handler, on_error).await
    }
}
