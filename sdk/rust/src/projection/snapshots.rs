//! Requests the snapshots of several streams at the same time, since no shared request has them.

use std::collections::VecDeque;

use futures_util::future::{join, join_all};

use super::alone::OwnRead;
use super::unread::{BucketBatch, History, Unread};
use crate::bucket::AsyncBucket;
use crate::error::Result;

const MAX_SNAPSHOTS: usize = 16;
/// The responses share these bytes. Fewer are requested if the last snapshots suggest more.
const MAX_BYTES_AHEAD: usize = 16 << 20;

#[derive(Default)]
pub(super) struct SnapshotReader {
    /// The reads of the next streams of the group that begin with a snapshot.
    ahead: VecDeque<OwnRead>,
    /// The largest snapshot since the last requests. `None` at first, when one is read alone.
    largest_bytes: Option<usize>,
}

impl SnapshotReader {
    /// The read of `stream`, with its response. `later` is the rest of its group.
    pub(super) async fn read(
        &mut self,
        bucket: &AsyncBucket,
        stream: Unread,
        later: &VecDeque<Unread>,
        history: History,
    ) -> Result<OwnRead> {
        if let Some(read) = self.ahead.pop_front() {
            return Ok(read);
        }
        let largest_bytes = self.largest_bytes.replace(1).unwrap_or(MAX_BYTES_AHEAD);
        let count = (MAX_BYTES_AHEAD / largest_bytes).clamp(1, MAX_SNAPSHOTS);
        let mut read = OwnRead::new(bucket, stream, history)?;
        for other in later.iter().filter(|other| other.needs_snapshot).take(count - 1) {
            self.ahead.push_back(OwnRead::new(bucket, other.clone(), history)?);
        }
        let others = self.ahead.iter_mut().map(|other| other.read_ahead(MAX_BYTES_AHEAD / count));
        join(read.read_ahead(0), join_all(others)).await;
        Ok(read)
    }

    pub(super) fn on_batch(&mut self, batch: &BucketBatch) {
        if let Some(largest_bytes) = &mut self.largest_bytes {
            *largest_bytes = batch.snapshot.as_ref().map_or(0, Vec::len).max(*largest_bytes);
        }
    }
}
