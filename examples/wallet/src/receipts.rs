//! A worker that writes one receipt for each booking.

use std::time::Duration;

use headwater_client::{
    AppendOptions, AsyncBucket, AsyncSubscription, BoxError, Cancellation, CreateOptions, Delivery,
    Result, SubscriptionConfig, WorkOptions,
};
use serde_json::json;

use crate::account::{Booking, PREFIX};

/// After a crash, the worker of another process takes over within this time.
const LEASE: Duration = Duration::from_secs(10);

pub async fn subscribe(bucket: &AsyncBucket) -> Result<AsyncSubscription> {
    let config = SubscriptionConfig::pool().pattern(&format!("{PREFIX}*")).lease(LEASE);
    let subscription = bucket.subscription("receipts")?;
    subscription.create(&config).await?;
    Ok(subscription)
}

pub async fn work(
    bucket: &AsyncBucket,
    subscription: &AsyncSubscription,
    stop: &Cancellation,
) -> Result<()> {
    let options = WorkOptions::default().concurrency(16).until(stop.cancelled());
    let handler = |delivery| write_receipts(bucket, delivery);
    let on_error = |stream: &str, error| tracing::warn!("no receipt for {stream}: {error}");
    subscription.work_with("wallet", options, handler, on_error).await
}

/// A booking can be delivered again, so its receipt has a key.
async fn write_receipts(bucket: &AsyncBucket, delivery: Delivery) -> Result<(), BoxError> {
    let receipts = bucket.stream(&delivery.stream.replacen(PREFIX, "receipt-", 1))?;
    receipts.create_if_missing(CreateOptions::default()).await?;
    for message in delivery.batch.messages {
        let Booking { command, cents } = message.parse()?;
        let options = AppendOptions { key: Some(&command), ..Default::default() };
        receipts.append_with([json!({ "for": command, "cents": cents })], options).await?;
    }
    Ok(())
}
