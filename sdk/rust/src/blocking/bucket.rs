//! The blocking handle of a bucket.

use super::{Runner, Stream, Subscription};
use crate::bucket::{AsyncBucket, ListOptions, StreamEntry};
use crate::cancellation::Cancellation;
use crate::changes::Changes;
use crate::error::Result;
use crate::lease::Lease;
use crate::projection::{
    BucketBatch, BucketFollowOptions, BucketItem, Position, ProjectionOptions,
};
use crate::subscription::SubscriptionInfo;

/// A named group of streams.
#[derive(Debug, Clone)]
pub struct Bucket {
    pub(super) inner: AsyncBucket,
    pub(super) runner: Runner,
}

impl Bucket {
    /// A clone whose operations and handles end with `cancellation`.
    #[must_use]
    pub fn with_cancellation(&self, cancellation: &Cancellation) -> Self {
        Self { inner: self.inner.clone(), runner: Runner::new(cancellation) }
    }

    /// A handle whose writes to streams require `lease`: see [`AsyncBucket::with_lease`].
    pub fn with_lease<'a>(&self, lease: impl Into<Option<&'a Lease>>) -> Result<Self> {
        Ok(Self { inner: self.inner.with_lease(lease)?, runner: self.runner.clone() })
    }

    /// Creates the bucket, unless it exists.
    pub fn create(&self) -> Result<()> {
        self.runner.run(self.inner.create())
    }

    /// Deletes the bucket, if it exists. It must be empty.
    pub fn delete(&self) -> Result<()> {
        self.runner.run(self.inner.delete())
    }

    /// A handle of a stream. Checks the name, and sends no request.
    pub fn stream(&self, id: &str) -> Result<Stream> {
        Ok(Stream { inner: self.inner.stream(id)?, runner: self.runner.clone() })
    }

    /// The streams. Fetches pages as they are needed.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # fn run(bucket: Bucket) -> Result<(), BoxError> {
    /// for entry in bucket.list(ListOptions { prefix: "order-", ..Default::default() }) {
    ///     println!("{}", entry?.stream_id);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn list(&self, options: ListOptions<'_>) -> impl Iterator<Item = Result<StreamEntry>> {
        self.runner.iterate(self.inner.list(options))
    }

    /// The streams with an attribute such as `status=failed`: see [`AsyncBucket::list_by_attr`].
    pub fn list_by_attr(
        &self,
        attr: &str,
        options: ListOptions<'_>,
    ) -> impl Iterator<Item = Result<StreamEntry>> + use<> {
        self.runner.iterate(self.inner.list_by_attr(attr, options))
    }

    /// The changes since a token at once, or all streams without one. Then waits for more.
    pub fn changes(
        &self,
        after: Option<&str>,
        prefix: &str,
    ) -> impl Iterator<Item = Result<Changes>> + use<> {
        self.runner.iterate(self.inner.changes(after, prefix))
    }

    /// Like [`Self::changes`], with the [attributes](StreamEntry::attrs) of each stream.
    pub fn changes_with_attrs(
        &self,
        after: Option<&str>,
        prefix: &str,
    ) -> impl Iterator<Item = Result<Changes>> + use<> {
        self.runner.iterate(self.inner.changes_with_attrs(after, prefix))
    }

    /// The changes of the streams with an attribute: see [`AsyncBucket::changes_by_attr`].
    pub fn changes_by_attr(
        &self,
        attr: &str,
        after: Option<&str>,
        prefix: &str,
    ) -> impl Iterator<Item = Result<Changes>> + use<> {
        self.runner.iterate(self.inner.changes_by_attr(attr, after, prefix))
    }

    /// The new messages of many streams: see [`AsyncBucket::follow`].
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # fn run(bucket: Bucket, saved: Vec<(String, Position)>) -> Result<(), BoxError> {
    /// let options = BucketFollowOptions { prefix: "order-", ..Default::default() };
    /// for batch in bucket.follow(saved, options) {
    ///     let batch = batch?;
    ///     // Store the position in one transaction with the results of the messages.
    ///     println!("{} is at {:?}", batch.stream_id, batch.position());
    /// }
    /// # Ok(()) }
    /// ```
    pub fn follow<P: IntoIterator<Item = (String, Position)>>(
        &self,
        positions: P,
        options: BucketFollowOptions<'_>,
    ) -> impl Iterator<Item = Result<BucketBatch>> + use<P> {
        self.runner.iterate(self.inner.follow(positions, options))
    }

    /// Also tells when the reader has caught up: see [`AsyncBucket::follow_with_progress`].
    pub fn follow_with_progress<P: IntoIterator<Item = (String, Position)>>(
        &self,
        positions: P,
        options: BucketFollowOptions<'_>,
    ) -> impl Iterator<Item = Result<BucketItem>> + use<P> {
        self.runner.iterate(self.inner.follow_with_progress(positions, options))
    }

    /// With times, or without inherited messages: see [`AsyncBucket::follow_with`].
    pub fn follow_with<P: IntoIterator<Item = (String, Position)>>(
        &self,
        positions: P,
        options: ProjectionOptions<'_>,
    ) -> impl Iterator<Item = Result<BucketItem>> + use<P> {
        self.runner.iterate(self.inner.follow_with(positions, options))
    }

    /// A handle of a subscription. Sends no request.
    pub fn subscription(&self, id: &str) -> Result<Subscription> {
        Ok(Subscription { inner: self.inner.subscription(id)?, runner: self.runner.clone() })
    }

    /// The subscriptions. Fetches pages as they are needed.
    pub fn subscriptions(&self) -> impl Iterator<Item = Result<SubscriptionInfo>> + use<> {
        self.runner.iterate(self.inner.subscriptions())
    }
}
