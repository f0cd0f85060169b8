//! Reads one stream of a projection up to its end, with requests of its own.

use std::mem;

use super::positions::BEGINNING;
use super::unread::{BucketBatch, History, Unread};
use crate::bucket::AsyncBucket;
use crate::error::{HeadwaterError, Result, TRIMMED_CODE};
use crate::items::Items;
use crate::page::Batch;
use crate::read::ReadOptions;
use crate::response::broken_off;
use crate::stream::AsyncStream;

pub(super) struct OwnRead {
    pub(super) unread: Unread,
    stream: AsyncStream,
    history: History,
    needs_snapshot: bool,
    pages: Option<Items<Batch>>,
}

impl OwnRead {
    pub(super) fn new(bucket: &AsyncBucket, unread: Unread, history: History) -> Result<Self> {
        let entry = &unread.entry;
        let stream =
            bucket.stream(&entry.stream_id)?.with_incarnation(entry.incarnation.as_deref());
        let needs_snapshot =
            history.bootstrap && unread.offset == BEGINNING && entry.snapshot_offset.is_some();
        Ok(Self { unread, stream, history, needs_snapshot, pages: None })
    }

    pub(super) async fn next(&mut self) -> Result<BucketBatch> {
        let History { bootstrap, skip_gaps } = self.history;
        if !mem::take(&mut self.needs_snapshot) {
            let options = ReadOptions { skip_gaps: skip_gaps && !bootstrap };
            let pages = self
                .pages
                .get_or_insert_with(|| self.stream.follow_with(&self.unread.offset, options));
            match pages.next().await.ok_or_else(broken_off)? {
                Err(error) if bootstrap && error.has_code(&[TRIMMED_CODE]) => self.pages = None,
                page => return Ok(self.unread.advance(page?)),
            }
        }
        self.snapshot().await
    }

    /// A batch with the snapshot or the gap. The messages after it come from pages.
    async fn snapshot(&mut self) -> Result<BucketBatch> {
        let patience = self.stream.session.settings.live_patience;
        let batch = self.stream.snapshot_batch(&self.unread.offset, patience).await?;
        if batch.gap.is_some() && !self.history.skip_gaps {
            return Err(HeadwaterError::history_lost(&batch.offset));
        }
        Ok(self.unread.advance(batch))
    }
}
