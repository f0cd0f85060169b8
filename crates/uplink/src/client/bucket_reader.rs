//! Live readers on a standby, as the owner counts them for their bucket.

use std::sync::Arc;

use headwater_core::ids::BucketId;

use super::Client;
use crate::Fault;
use crate::wire::{Call, ToOwner};

/// The registration of a live reader with its bucket, which ends when it is dropped.
pub struct BucketReader {
    client: Arc<Client>,
    bucket: BucketId,
}

impl Client {
    /// Registers a live reader of a bucket at once. Also returns the wait for the owner's answer,
    /// which only a bucket with a limit needs.
    pub fn join_bucket(
        self: &Arc<Self>,
        bucket: BucketId,
    ) -> (BucketReader, impl Future<Output = Result<(), Fault>> + Send + use<>) {
        let reply = self.queue(|state| {
            *state.bucket_readers.entry(bucket.clone()).or_default() += 1;
            state.calls.add(None, Call::JoinBucket(bucket.clone())).1
        });
        (BucketReader { client: Arc::clone(self), bucket }, async { reply.wait().await.map(drop) })
    }
}

impl Drop for BucketReader {
    fn drop(&mut self) {
        self.client.queue(|state| {
            let Some(readers) = state.bucket_readers.get_mut(&self.bucket) else { return };
            *readers -= 1;
            state.calls.send(ToOwner::LeaveBucket(self.bucket.clone(), *readers));
            if *readers == 0 {
                state.bucket_readers.remove(&self.bucket);
            }
        });
    }
}
