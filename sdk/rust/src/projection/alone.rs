//! Reads one stream of a projection up to its end, with requests of its own.

use std::collections::VecDeque;
use std::mem;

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
    pages: Option<Items<Batch>>,
    ahead: VecDeque<Result<BucketBatch>>,
}

impl OwnRead {
    pub(super) fn new(bucket: &AsyncBucket, unread: Unread, history: History) -> Result<Self> {
        let entry = &unread.entry;
        let stream =
            bucket.stream(&entry.stream_id)?.with_incarnation(entry.incarnation.as_deref());
        Ok(Self { unread, stream, history, pages: None, ahead: VecDeque::new() })
    }

    /// Reads the snapshot and the page after it, for `next`. Returns the size of the snapshot.
    pub(super) async fn read_ahead(&mut self) -> usize {
        let first = self.read().await;
        let size = first.as_ref().ok().and_then(|it| it.snapshot.as_ref()).map_or(0, Vec::len);
        let has_more = first.as_ref().is_ok_and(|batch| !batch.up_to_date);
        self.ahead.push_back(first);
        if has_more {
            let page = self.read().await;
            self.ahead.push_back(page);
        }
        size
    }

    pub(super) async fn next(&mut self) -> Result<BucketBatch> {
        match self.ahead.pop_front() {
            Some(batch) => batch,
            None => self.read().await,
        }
    }

    async fn read(&mut self) -> Result<BucketBatch> {
        let History { bootstrap, skip_gaps } = self.history;
        if !mem::take(&mut self.unread.needs_snapshot) {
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
