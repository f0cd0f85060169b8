//! A projection of all accounts. It lives in memory, and starts from their snapshots.

use std::collections::HashMap;
use std::pin::pin;

use futures_util::StreamExt as _;
use headwater_client::{
    AsyncBucket, BoxError, BucketBatch, BucketFollowOptions, BucketItem, Cancellation, State as _,
};
use serde::Serialize;
use tokio::sync::watch;

use crate::account::{Balance, PREFIX};

/// For a moment, they can have only one side of a transfer.
#[derive(Clone, Copy, Default, Serialize)]
pub struct Totals {
    accounts: usize,
    cents: i64,
}

#[derive(Default)]
struct Table {
    balances: HashMap<String, Balance>,
    totals: Totals,
}

impl Table {
    fn apply(&mut self, batch: BucketBatch) -> Result<(), BoxError> {
        let before = self.balances.remove(&batch.stream_id).unwrap_or_default();
        self.totals.cents -= before.cents;
        let mut balance = match batch.snapshot {
            Some(snapshot) => serde_json::from_slice(&snapshot)?,
            None if batch.replaced => Balance::default(),
            None => before,
        };
        for message in batch.messages {
            balance.fold(message.parse()?);
        }
        if !batch.deleted {
            self.totals.cents += balance.cents;
            self.balances.insert(batch.stream_id, balance);
        }
        self.totals.accounts = self.balances.len();
        Ok(())
    }
}

/// Publishes the totals whenever it has caught up.
pub async fn project(
    bucket: &AsyncBucket,
    publisher: watch::Sender<Option<Totals>>,
    stop: &Cancellation,
) -> Result<(), BoxError> {
    let mut table = Table::default();
    let options =
        BucketFollowOptions { prefix: PREFIX, bootstrap: true, deletions: true, skip_gaps: false };
    let mut items = pin!(bucket.follow_with_progress([], options).take_until(stop.cancelled()));
    while let Some(item) = items.next().await {
        match item? {
            BucketItem::Batch(batch) => table.apply(batch)?,
            BucketItem::CaughtUp => publisher.send_modify(|totals| *totals = Some(table.totals)),
        }
    }
    Ok(())
}
