//! The options of a worker, and its orderly stop.

use std::fmt;
use std::future::pending;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::cancellation::Cancellation;
use crate::error::{HeadwaterError, Result};
use crate::response::silence;

/// After a stop, the server has this long for each request.
const STOP_DEADLINE: Duration = Duration::from_secs(10);
/// A handler can see the application's signal a moment before the worker does.
const SIGNAL_DELAY: Duration = Duration::from_millis(20);

/// How [`work_with`](super::AsyncSubscription::work_with) and
/// [`process_with`](super::AsyncSubscription::process_with) run their handler.
pub struct WorkOptions {
    limits: Limits,
    stop: BoxFuture<'static, ()>,
}

/// How much a worker passes to its handlers.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) concurrency: usize,
    pub(super) max_batch: usize,
}

impl Default for WorkOptions {
    fn default() -> Self {
        Self { limits: Limits { concurrency: 1, max_batch: 100 }, stop: Box::pin(pending()) }
    }
}

impl fmt::Debug for WorkOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WorkOptions")
            .field("concurrency", &self.limits.concurrency)
            .field("max_batch", &self.limits.max_batch)
            .finish_non_exhaustive()
    }
}

impl WorkOptions {
    /// How many streams are processed side by side, each in order. Default: 1.
    ///
    /// In a pool, each further worker adds its own. Other subscriptions have one lease, so further
    /// workers are only spares.
    #[must_use]
    pub fn concurrency(self, streams: usize) -> Self {
        Self { limits: Limits { concurrency: streams, ..self.limits }, ..self }
    }

    /// The most messages that one call of the handler gets. Default: 100.
    #[must_use]
    pub fn max_batch(self, messages: usize) -> Self {
        Self { limits: Limits { max_batch: messages, ..self.limits }, ..self }
    }

    /// Stops in order when `stop` completes, such as [`Cancellation::cancelled`].
    ///
    /// No further handler starts. The running ones finish, and their batches are acknowledged.
    /// The call then releases its leases, and returns `Ok`. It fails if the server does not respond
    /// to one of these requests within 10 seconds.
    ///
    /// A handler that has found a [`Cancellation`] cancelled may return early: its batch is not
    /// acknowledged, and comes again. With another kind of signal, it has to return an error.
    #[must_use]
    pub fn until(self, stop: impl Future<Output = ()> + Send + 'static) -> Self {
        Self { stop: Box::pin(stop), ..self }
    }

    /// Runs `work` with the limits, and with a signal for the stop.
    pub(super) async fn run<T, F>(self, work: impl FnOnce(Limits, Stop) -> F) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let Limits { concurrency, max_batch } = self.limits;
        for (name, value) in [("concurrency", concurrency), ("max_batch", max_batch)] {
            if value == 0 {
                return Err(HeadwaterError::bad_argument(format!("`{name}` is a number from 1")));
            }
        }
        let signal = Cancellation::new();
        let work = Box::pin(work(self.limits, Stop(signal.clone())));
        let pass_on_stop = async {
            self.stop.await;
            signal.cancel();
            pending().await
        };
        tokio::select! {
            biased;
            never = pass_on_stop => never,
            result = work => result,
        }
    }
}

/// Whether the application wants the work to end.
#[derive(Clone)]
pub(super) struct Stop(Cancellation);

impl Stop {
    pub(super) fn is_requested(&self) -> bool {
        self.0.is_cancelled()
    }

    /// Whether a cancellation that a handler has seen is the stop.
    pub(super) async fn is_imminent(&self) -> bool {
        timeout(SIGNAL_DELAY, self.0.cancelled()).await.is_ok()
    }

    /// `None` if the stop has ended `operation`.
    pub(super) async fn interrupt<T>(&self, operation: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.0.cancelled() => None,
            output = operation => Some(output),
        }
    }

    /// Like [`Self::interrupt`], but `operation` gets at least `time`.
    pub(super) async fn interrupt_after<T>(
        &self,
        time: Duration,
        operation: impl Future<Output = T>,
    ) -> Option<T> {
        let earliest = Instant::now() + time;
        let stopped = async {
            self.0.cancelled().await;
            sleep_until(earliest).await;
        };
        tokio::select! {
            biased;
            output = operation => Some(output),
            () = stopped => None,
        }
    }

    /// Lets a request end, but keeps an outage from delaying the stop for long.
    pub(super) async fn limit<T>(&self, request: impl Future<Output = Result<T>>) -> Result<T> {
        let deadline = async {
            self.0.cancelled().await;
            sleep(STOP_DEADLINE).await;
        };
        tokio::select! {
            biased;
            result = request => result,
            () = deadline => Err(silence()),
        }
    }
}
