//! Passes the changes of commits to the parts that follow them: feeds, rules and subscriptions.

use std::sync::Arc;

use headwater_core::command::Command;
use headwater_core::ids::{BucketId, SubscriptionName};
use headwater_core::wire::changes::{After, Filter, Selection};

use super::{
    DurableResult, Engine, EngineError, FeedScan, Outcome, PendingOutcome, Recording, SubmitOptions,
};

impl Engine {
    /// Resolves when the notifier thread has new work.
    pub async fn notifier_work(&self) {
        self.recent_changes.signal.notified().await;
    }

    /// Distributes the changes of all commits so far.
    pub fn distribute_changes(&self) {
        self.recent_changes.distribute(|changes, position| {
            self.feeds.add(&changes, position);
            self.rules.add(&changes);
            self.subscriptions.add(changes, position);
        });
    }

    /// Begins a response of the change feed, which includes all commits so far.
    pub fn poll_feed(
        &self,
        bucket: &BucketId,
        selection: &Selection,
        filter: Option<&Arc<Filter>>,
        after: After,
    ) -> DurableResult<FeedScan> {
        self.feeds.poll(bucket, selection, filter, after, || self.distribute_changes())
    }

    /// Returns a step to repeat until it returns false. The pending streams of the subscription
    /// then include all appends that were acknowledged before this call.
    pub fn settle_pending(&self, name: &SubscriptionName) -> impl FnMut() -> bool {
        self.distribute_changes();
        self.subscriptions.settle_pending(Some(name))
    }

    /// Like [`Self::settle_pending`] for all subscriptions, but without the streams that only a
    /// scan finds, which can take seconds after a start.
    pub fn settle_changes(&self) -> impl FnMut() -> bool {
        self.distribute_changes();
        self.subscriptions.settle_pending(None)
    }

    /// Submits the deletion of a bucket, and frees what the engine keeps for it outside the shards.
    pub fn delete_bucket(
        &self,
        bucket: &BucketId,
        recording: Option<&Recording>,
    ) -> Result<PendingOutcome, EngineError> {
        let pending = self.writer.submit_with(
            &Command::DeleteBucket(bucket.clone()),
            SubmitOptions::recorded(recording),
        )?;
        if matches!(pending.outcome, Outcome::Accepted(_)) {
            self.feeds.remove_bucket(bucket);
            self.subscriptions.remove_bucket(bucket);
        }
        Ok(pending)
    }
}
