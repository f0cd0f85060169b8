//! The streams whose limit of size waits for a subscription only as long as there is space.

use std::collections::{HashMap, HashSet};

use headwater_core::ids::{BucketId, StreamId};

/// These streams by their buckets, so that a look at the quotas takes no time for each stream.
#[derive(Default)]
pub(super) struct DefaultWaits {
    streams: HashMap<BucketId, HashSet<StreamId>>,
    bucket_of: HashMap<StreamId, BucketId>,
}

impl DefaultWaits {
    pub(super) fn insert(&mut self, id: StreamId, bucket: BucketId) {
        self.streams.entry(bucket.clone()).or_default().insert(id);
        self.bucket_of.insert(id, bucket);
    }

    pub(super) fn remove(&mut self, id: StreamId) {
        if let Some(bucket) = self.bucket_of.remove(&id)
            && let Some(streams) = self.streams.get_mut(&bucket)
        {
            streams.remove(&id);
            if streams.is_empty() {
                self.streams.remove(&bucket);
            }
        }
    }

    /// The buckets that have such a stream.
    pub(super) fn buckets(&self) -> Vec<BucketId> {
        self.streams.keys().cloned().collect()
    }

    /// Removes and returns the streams of a bucket.
    pub(super) fn take(&mut self, bucket: &BucketId) -> HashSet<StreamId> {
        let streams = self.streams.remove(bucket).unwrap_or_default();
        for id in &streams {
            self.bucket_of.remove(id);
        }
        streams
    }
}
