//! Reads one stream of a projection up to its end, with requests of its own.

use std::mem;

use http::{Response, Version};

use super::unread::{BucketBatch, History, Unread};
use crate::bootstrap::{AsyncBootstrap, OnCut};
use crate::bucket::AsyncBucket;
use crate::error::{Result, TRIMMED_CODE};
use crate::items::Items;
use crate::message::{JSON, is_type};
use crate::page::{Batch, ReadOptions};
use crate::read::Start;
use crate::response::broken_off;
use crate::retry::{Failure, Kind};
use crate::short_wait::Retried;
use crate::stream::AsyncStream;
use crate::transport::Body;

pub(super) struct OwnRead {
    pub(super) unread: Unread,
    stream: AsyncStream,
    history: History,
    /// The response to a bootstrap that was requested before the stream's turn.
    ahead: Option<Result<Response<Body>>>,
    bootstrap: Option<AsyncBootstrap>,
    /// The stream's pages, which also continue a bootstrap that was cut off.
    pages: Option<Items<Batch>>,
}

impl OwnRead {
    pub(super) fn new(bucket: &AsyncBucket, unread: Unread, history: History) -> Result<Self> {
        let entry = &unread.entry;
        let stream =
            bucket.stream(&entry.stream_id)?.with_incarnation(entry.incarnation.as_deref());
        Ok(Self { unread, stream, history, ahead: None, bootstrap: None, pages: None })
    }

    /// Requests the bootstrap, and receives about `max_bytes` of it. The rest waits for `next`.
    ///
    /// After a temporary failure, `next` repeats the request.
    pub(super) async fn read_ahead(&mut self, max_bytes: usize) {
        let mut response = match self.stream.bootstrap_request().open(Retried::No).await {
            Ok(response) => response,
            Err(Failure { error, kind }) => {
                self.ahead = (kind == Kind::Final).then_some(Err(error));
                return;
            }
        };
        let Ok(is_whole) = response.body_mut().buffer_up_to(max_bytes).await else { return };
        // With HTTP/2, the rest would use up the window that all responses of a connection share.
        let may_wait = response.version() < Version::HTTP_2 || max_bytes == 0;
        self.ahead = (is_whole || may_wait).then_some(Ok(response));
    }

    pub(super) async fn next(&mut self) -> Result<BucketBatch> {
        if let Some(bootstrap) = &mut self.bootstrap
            && let Some(batch) = bootstrap.next_batch().await
        {
            return Ok(self.unread.advance(batch));
        }
        self.bootstrap = None;
        let History { bootstrap, skip_gaps, has_times } = self.history;
        if !mem::take(&mut self.unread.needs_snapshot) {
            let pages = self.pages.get_or_insert_with(|| {
                let options = ReadOptions { skip_gaps: skip_gaps && !bootstrap };
                let start = Start::with_options(&self.unread.offset, options);
                let has_times = has_times && is_type(&self.unread.entry.content_type, JSON);
                self.stream.follow_from(if has_times { start.with_times() } else { start })
            });
            match pages.next().await.ok_or_else(broken_off)? {
                Err(error) if bootstrap && error.has_code(&[TRIMMED_CODE]) => self.pages = None,
                page => return Ok(self.unread.advance(page?)),
            }
        }
        self.snapshot().await
    }

    /// A batch with the snapshot or the gap.
    async fn snapshot(&mut self) -> Result<BucketBatch> {
        let mut bootstrap = self.open_bootstrap().await?;
        let batch = bootstrap.snapshot_batch(&self.unread.offset, self.history.skip_gaps);
        let batch = batch.map_err(|error| error.about(&self.stream.path))?;
        self.bootstrap = Some(bootstrap);
        Ok(self.unread.advance(batch))
    }

    async fn open_bootstrap(&mut self) -> Result<AsyncBootstrap> {
        if let Some(response) = self.ahead.take().transpose()?
            && let Ok(bootstrap) = self.stream.read_bootstrap(response, OnCut::Fail).await
        {
            return Ok(bootstrap);
        }
        let patience = self.stream.session.settings.live_patience;
        self.stream.fetch_bootstrap(OnCut::Fail, patience).await
    }
}
