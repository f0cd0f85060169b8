//! The blocking handle of a subscription.

use std::future::ready;
use std::thread;

use super::{Runner, handlers};
use crate::cancellation::Cancellation;
use crate::error::{BoxError, Result};
use crate::runtime::CallersRuntime;
use crate::subscription::{
    AsyncSubscription, Delivery, LinkedStream, SubscriptionConfig, SubscriptionInfo, Wake,
    WorkOptions,
};

/// Durable cursors for streams of one bucket, or of the base surface.
///
/// Its methods name a stream by its id, or by its path after `/v1/stream/`.
#[derive(Debug, Clone)]
pub struct Subscription {
    pub(super) inner: AsyncSubscription,
    pub(super) runner: Runner,
}

impl Subscription {
    /// A clone whose operations end with `cancellation`.
    #[must_use]
    pub fn with_cancellation(&self, cancellation: &Cancellation) -> Self {
        Self { inner: self.inner.clone(), runner: Runner::new(cancellation) }
    }

    /// Creates the subscription, unless it exists with the same configuration.
    pub fn create(&self, config: &SubscriptionConfig) -> Result<()> {
        self.runner.run(self.inner.create(config))
    }

    /// Its configuration and state.
    pub fn info(&self) -> Result<SubscriptionInfo> {
        self.runner.run(self.inner.info())
    }

    /// Its streams. Fetches pages as they are needed.
    pub fn streams(&self) -> impl Iterator<Item = Result<LinkedStream>> + use<> {
        self.runner.iterate(self.inner.streams())
    }

    /// Begins no further wake. A running lease can finish.
    pub fn pause(&self) -> Result<()> {
        self.runner.run(self.inner.pause())
    }

    /// Ends a pause.
    pub fn resume(&self) -> Result<()> {
        self.runner.run(self.inner.resume())
    }

    /// Sends further wakes to another URL.
    pub fn set_webhook_url(&self, url: &str) -> Result<()> {
        self.runner.run(self.inner.set_webhook_url(url))
    }

    /// Sets the cursors of streams to offsets, all or none. It ends the current wake, or in a
    /// pool the leases of these streams.
    pub fn seek(&self, cursors: &[(&str, &str)]) -> Result<()> {
        self.runner.run(self.inner.seek(cursors))
    }

    /// Adds streams. An existing stream starts at its end, or in a pool at its oldest message.
    pub fn link(&self, streams: &[&str]) -> Result<()> {
        self.runner.run(self.inner.link(streams))
    }

    /// Removes a stream that was linked by its name.
    pub fn unlink(&self, stream: &str) -> Result<()> {
        self.runner.run(self.inner.unlink(stream))
    }

    /// Deletes the subscription, if it exists.
    pub fn delete(&self) -> Result<()> {
        self.runner.run(self.inner.delete())
    }

    /// Runs a worker on this thread: see [`AsyncSubscription::work`].
    ///
    /// A cancellation takes effect when the handler returns. A handler that has lost its lease
    /// finds [`Delivery::cancellation`] cancelled, and its batch is not acknowledged.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # fn run(mailer: Subscription) -> Result<(), BoxError> {
    /// let handler = |delivery: Delivery| {
    ///     println!("{} has {} messages", delivery.stream, delivery.batch.messages.len());
    ///     Ok(())
    /// };
    /// mailer.work("worker-1", handler, |stream, error| eprintln!("{stream}: {error}"))?;
    /// # Ok(()) }
    /// ```
    pub fn work(
        &self,
        worker: &str,
        mut handler: impl FnMut(Delivery) -> Result<(), BoxError>,
        mut on_error: impl FnMut(&str, BoxError),
    ) -> Result<()> {
        let caller = CallersRuntime::current();
        self.runner.run_on_this_thread(self.inner.work_awaiting_handlers(
            worker,
            WorkOptions::default(),
            |delivery| ready(caller.run(|| handler(delivery))),
            |stream, error| caller.run(|| on_error(stream, error)),
        ))
    }

    /// Like [`Self::work`], with options. The handler runs on other threads, which have ended when
    /// the call returns.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # fn send_mails(_: Delivery) -> Result<(), BoxError> { Ok(()) }
    /// # fn run(mailer: Subscription, shutdown: Cancellation) -> Result<(), BoxError> {
    /// let options = WorkOptions::default().concurrency(16).until(shutdown.cancelled());
    /// mailer.work_with("worker-1", options, send_mails, |_, error| eprintln!("{error}"))?;
    /// # Ok(()) }
    /// ```
    pub fn work_with(
        &self,
        worker: &str,
        options: WorkOptions,
        handler: impl Fn(Delivery) -> Result<(), BoxError> + Sync,
        mut on_error: impl FnMut(&str, BoxError),
    ) -> Result<()> {
        let caller = CallersRuntime::current();
        thread::scope(|scope| {
            self.runner.run_on_this_thread(self.inner.work_awaiting_handlers(
                worker,
                options,
                handlers::on_threads(scope, &caller, &handler),
                |stream, error| caller.run(|| on_error(stream, error)),
            ))
        })
    }

    /// Processes the wake of a webhook: see [`AsyncSubscription::process`].
    pub fn process(
        &self,
        wake: &Wake,
        mut handler: impl FnMut(Delivery) -> Result<(), BoxError>,
        mut on_error: impl FnMut(&str, BoxError),
    ) -> Result<()> {
        let caller = CallersRuntime::current();
        self.runner.run_on_this_thread(self.inner.process_awaiting_handlers(
            wake,
            WorkOptions::default(),
            |delivery| ready(caller.run(|| handler(delivery))),
            |stream, error| caller.run(|| on_error(stream, error)),
        ))
    }

    /// Like [`Self::process`], with options. The handler runs on other threads, which have
    /// ended when the call returns.
    pub fn process_with(
        &self,
        wake: &Wake,
        options: WorkOptions,
        handler: impl Fn(Delivery) -> Result<(), BoxError> + Sync,
        mut on_error: impl FnMut(&str, BoxError),
    ) -> Result<()> {
        let caller = CallersRuntime::current();
        thread::scope(|scope| {
            self.runner.run_on_this_thread(self.inner.process_awaiting_handlers(
                wake,
                options,
                handlers::on_threads(scope, &caller, &handler),
                |stream, error| caller.run(|| on_error(stream, error)),
            ))
        })
    }
}
