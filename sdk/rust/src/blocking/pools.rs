//! The blocking handle of the pools that have one name.

use super::subscription::Subscription;
use crate::cancellation::Cancellation;
use crate::error::{BoxError, Result};
use crate::subscription::{Delivery, WorkOptions};

/// The pools that have one name. Each bucket has its own, which the application creates.
#[derive(Debug, Clone)]
pub struct Pools(pub(super) Subscription);

impl Pools {
    /// A clone whose operations end with `cancellation`.
    #[must_use]
    pub fn with_cancellation(&self, cancellation: &Cancellation) -> Self {
        Self(self.0.with_cancellation(cancellation))
    }

    /// Like [`Subscription::work`], for all buckets: see
    /// [`AsyncPools::work`](crate::AsyncPools::work).
    pub fn work(
        &self,
        worker: &str,
        handler: impl FnMut(Delivery) -> Result<(), BoxError>,
        on_error: impl FnMut(&str, BoxError),
    ) -> Result<()> {
        self.0.work(worker, handler, on_error)
    }

    /// Like [`Self::work`], with options. The handler runs on other threads, which have ended when
    /// the call returns.
    pub fn work_with(
        &self,
        worker: &str,
        options: WorkOptions,
        handler: impl Fn(Delivery) -> Result<(), BoxError> + Sync,
        on_error: impl FnMut(&str, BoxError),
    ) -> Result<()> {
        self.0.work_with(worker, options, handler, on_error)
    }
}
