//! Reads the snapshots of several streams at the same time, since no shared request has them.

use std::collections::VecDeque;

use futures_util::future::join_all;

use super::alone::OwnRead;
use super::unread::{History, Unread};
use crate::bucket::AsyncBucket;
use crate::error::Result;

const MAX_SNAPSHOTS: usize = 16;
/// Fewer are read at once if the largest of the last ones suggests more than this in all.
const MAX_SNAPSHOTS_BYTES: usize = 16 << 20;

#[derive(Default)]
pub(super) struct SnapshotReader {
    /// Those of the next streams of the group that begin with a snapshot.
    ahead: VecDeque<OwnRead>,
    /// How many more streams are read together with the next one.
    others: usize,
}

impl SnapshotReader {
    /// The read of `stream`, with its first batches. `later` is the rest of its group.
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
        let mut read = OwnRead::new(bucket, stream, history)?;
        for other in later.iter().filter(|other| other.needs_snapshot).take(self.others) {
            self.ahead.push_back(OwnRead::new(bucket, other.clone(), history)?);
        }
        let reads = self.ahead.iter_mut().chain([&mut read]).map(OwnRead::read_ahead);
        let largest = join_all(reads).await.into_iter().fold(1, usize::max);
        self.others = (MAX_SNAPSHOTS_BYTES / largest).clamp(1, MAX_SNAPSHOTS) - 1;
        Ok(read)
    }
}
