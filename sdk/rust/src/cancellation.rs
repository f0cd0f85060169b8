//! A signal that ends operations.

use std::cell::Cell;
use std::future::pending;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::runtime::block_on;

tokio::task_local! {
    /// Whether the running handler of a subscription has found a signal cancelled.
    static IS_NOTICED: Cell<bool>;
}

/// Ends blocking operations from another thread. Clones are the same signal.
///
/// Pass it to `with_cancellation` of a handle. The operations of that handle then fail with
/// [`HeadwaterError::Cancelled`](crate::HeadwaterError::Cancelled).
#[derive(Debug, Clone, Default)]
pub struct Cancellation(watch::Sender<bool>);

impl Cancellation {
    /// A signal that is not cancelled.
    pub fn new() -> Self {
        Self::default()
    }

    /// Ends the running operations and all later ones.
    pub fn cancel(&self) {
        self.0.send_replace(true);
    }

    /// Whether [`Cancellation::cancel`] was called.
    pub fn is_cancelled(&self) -> bool {
        let is_cancelled = *self.0.borrow();
        note(is_cancelled);
        is_cancelled
    }

    /// Blocks until the cancellation, for at most `limit`. Returns whether it is cancelled.
    pub fn wait_timeout(&self, limit: Duration) -> bool {
        drop(block_on(async { timeout(limit, self.cancelled()).await }));
        self.is_cancelled()
    }

    /// Completes at the cancellation, for example for
    /// [`WorkOptions::until`](crate::WorkOptions::until).
    pub fn cancelled(&self) -> impl Future<Output = ()> + Send + use<> {
        let signal = self.0.clone();
        async move {
            drop(signal.subscribe().wait_for(|is_cancelled| *is_cancelled).await);
            note(true);
        }
    }
}

/// Also returns whether `handling` has found a signal cancelled.
pub(crate) async fn watching<T>(handling: impl Future<Output = T>) -> (T, bool) {
    IS_NOTICED.scope(Cell::new(false), async { (handling.await, IS_NOTICED.with(Cell::get)) }).await
}

/// Like [`watching`], for a handler on another thread. Pass its result to [`note`].
pub(crate) fn watching_thread<T>(handle: impl FnOnce() -> T) -> (T, bool) {
    IS_NOTICED.sync_scope(Cell::new(false), || (handle(), IS_NOTICED.with(Cell::get)))
}

/// Has no effect outside a handler.
pub(crate) fn note(is_cancelled: bool) {
    if is_cancelled {
        IS_NOTICED.try_with(|is_noticed| is_noticed.set(true)).unwrap_or_default();
    }
}

/// Without a signal, it never returns.
pub(crate) async fn cancelled(cancellation: Option<&Cancellation>) {
    match cancellation {
        Some(cancellation) => cancellation.cancelled().await,
        None => pending().await,
    }
}

/// Cancels when it is dropped.
#[derive(Debug, Default)]
pub(crate) struct CancelOnDrop(pub(crate) Cancellation);

impl CancelOnDrop {
    /// Runs `work` in a task, until it ends or the result is dropped.
    pub(crate) fn spawn(work: impl Future<Output = ()> + Send + 'static) -> Self {
        let signal = Cancellation::new();
        let guard = Self(signal.clone());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = signal.cancelled() => {}
                () = work => {}
            }
        });
        guard
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}
