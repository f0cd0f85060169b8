//! The new messages of many streams: compares the feed with the application's positions.

mod alone;
mod feed;
mod group;
mod options;
mod positions;
mod snapshots;
mod unread;

use std::collections::{HashSet, VecDeque};
use std::future::ready;
use std::mem;

use futures_util::{TryStreamExt as _, stream};

use self::alone::OwnRead;
use self::feed::{Feed, FeedPage};
use self::group::GroupReader;
pub use self::options::{BucketFollowOptions, ProjectionOptions};
pub use self::positions::Position;
use self::positions::{BEGINNING, Positions};
use self::snapshots::SnapshotReader;
pub use self::unread::BucketBatch;
use self::unread::{History, Unread};
use crate::bucket::AsyncBucket;
use crate::error::{GONE_CODES, HeadwaterError, Result};
use crate::items::Items;

/// What [`AsyncBucket::follow_with_progress`] yields.
#[derive(Debug, Clone)]
pub enum BucketItem {
    /// The next messages of one stream.
    Batch(BucketBatch),
    /// The earlier batches have all changes that the reader has fetched.
    CaughtUp,
}

impl AsyncBucket {
    /// The new messages of many streams, with no order between streams. For projections.
    ///
    /// `positions` has the position of each stream's last processed batch, by the stream's name.
    /// The error of a stream names that stream and the offset that the reader has reached.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(bucket: AsyncBucket, saved: Vec<(String, Position)>) -> Result<(), BoxError> {
    /// let options = BucketFollowOptions { prefix: "order-", ..Default::default() };
    /// let mut batches = bucket.follow(saved, options);
    /// while let Some(batch) = batches.next().await {
    ///     let batch = batch?;
    ///     // Store the position in one transaction with the results of the messages.
    ///     println!("{} is at {:?}", batch.stream_id, batch.position());
    /// }
    /// # Ok(()) }
    /// ```
    pub fn follow(
        &self,
        positions: impl IntoIterator<Item = (String, Position)>,
        options: BucketFollowOptions<'_>,
    ) -> Items<BucketBatch> {
        Items::new(self.follow_with_progress(positions, options).try_filter_map(|item| {
            ready(Ok(match item {
                BucketItem::Batch(batch) => Some(batch),
                BucketItem::CaughtUp => None,
            }))
        }))
    }

    /// Like [`AsyncBucket::follow`], and also tells when the reader has caught up.
    ///
    /// The first [`BucketItem::CaughtUp`] comes after all that the bucket had when the reader
    /// began, even if nothing was unread. Another one comes whenever it has caught up again.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(bucket: AsyncBucket) -> Result<(), BoxError> {
    /// let mut items = bucket.follow_with_progress([], BucketFollowOptions::default());
    /// while let Some(item) = items.next().await {
    ///     match item? {
    ///         BucketItem::Batch(batch) => println!("{} has changed", batch.stream_id),
    ///         BucketItem::CaughtUp => break,
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub fn follow_with_progress(
        &self,
        positions: impl IntoIterator<Item = (String, Position)>,
        options: BucketFollowOptions<'_>,
    ) -> Items<BucketItem> {
        self.follow_with(positions, options.into())
    }

    /// Like [`AsyncBucket::follow_with_progress`], with times, or without the messages that forks
    /// have inherited.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(bucket: AsyncBucket) -> Result<(), BoxError> {
    /// let sessions = BucketFollowOptions { prefix: "session-", ..Default::default() };
    /// let options = ProjectionOptions::from(sessions).with_times().skip_inherited();
    /// let mut items = bucket.follow_with([], options);
    /// while let Some(BucketItem::Batch(batch)) = items.next().await.transpose()? {
    ///     println!("{} has messages from {:?}", batch.stream_id, batch.times);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn follow_with(
        &self,
        positions: impl IntoIterator<Item = (String, Position)>,
        options: ProjectionOptions<'_>,
    ) -> Items<BucketItem> {
        let ProjectionOptions { basic: options, has_times, skips_inherited } = options;
        let BucketFollowOptions { bootstrap, skip_gaps, .. } = options;
        if bootstrap && (has_times || skips_inherited) {
            let reason = "`bootstrap` cannot be combined with `with_times` or `skip_inherited`";
            return Items::new(stream::iter([Err(HeadwaterError::bad_argument(reason))]));
        }
        let follower = Box::new(Follower {
            bucket: self.clone(),
            reports_deletions: options.deletions,
            skips_inherited,
            history: History { bootstrap, skip_gaps, has_times },
            feed: Feed::new(self.clone(), options.prefix),
            positions: Positions::new(positions, options.prefix),
            unlisted: HashSet::new(),
            deleted: Vec::new(),
            waiting: VecDeque::new(),
            group: VecDeque::new(),
            group_reader: GroupReader::new(self, has_times),
            snapshot_reader: SnapshotReader::default(),
            own_read: None,
            awaits_redacted: false,
            progress: Progress::Starting,
        });
        Items::unfold(follower, |mut follower| async move {
            Ok(Some((follower.next().await?, follower)))
        })
    }
}

/// A stream with news moves from `waiting` to `group`, and to `own_read` if it still has some.
struct Follower {
    bucket: AsyncBucket,
    reports_deletions: bool,
    skips_inherited: bool,
    history: History,
    feed: Feed,
    positions: Positions,
    /// Streams with a position that the present listing has not shown yet.
    unlisted: HashSet<String>,
    deleted: Vec<String>,
    waiting: VecDeque<Unread>,
    group: VecDeque<Unread>,
    group_reader: GroupReader,
    snapshot_reader: SnapshotReader,
    own_read: Option<OwnRead>,
    /// A redaction has ended the read of a stream, which the next changes name again.
    awaits_redacted: bool,
    progress: Progress,
}

#[derive(PartialEq, Eq)]
enum Progress {
    /// The feed has not responded yet.
    Starting,
    CatchingUp,
    /// The last item was [`BucketItem::CaughtUp`].
    CaughtUp,
}

impl Follower {
    async fn next(&mut self) -> Result<BucketItem> {
        loop {
            while let Some(id) = self.deleted.pop() {
                if self.positions.delete(&id) && self.reports_deletions {
                    self.progress = Progress::CatchingUp;
                    return Ok(BucketItem::Batch(BucketBatch::deletion(id)));
                }
            }
            if self.progress == Progress::CatchingUp && self.has_read_all() {
                self.progress = Progress::CaughtUp;
                return Ok(BucketItem::CaughtUp);
            }
            if let Some(batch) = self.step().await? {
                let mut position = batch.position();
                // A position of 0 would skip a snapshot that is published there later.
                if self.history.bootstrap && batch.replaced && batch.is_of_empty_stream() {
                    BEGINNING.clone_into(&mut position.offset);
                }
                self.positions.advance(batch.stream_id.clone(), position);
                self.progress = Progress::CatchingUp;
                return Ok(BucketItem::Batch(batch));
            }
        }
    }

    fn has_read_all(&self) -> bool {
        self.waiting.is_empty()
            && self.group.is_empty()
            && self.own_read.is_none()
            && !self.feed.is_listing()
            && !self.awaits_redacted
    }

    async fn step(&mut self) -> Result<Option<BucketBatch>> {
        if let Some(read) = self.own_read.take() {
            return Box::pin(self.read_alone(read)).await;
        }
        if let Some(mut stream) = self.group.pop_front() {
            if stream.needs_snapshot {
                let read =
                    self.snapshot_reader.read(&self.bucket, stream, &self.group, self.history);
                self.own_read = Some(Box::pin(read).await?);
                return Ok(None);
            }
            let batch = stream.batch.take().map(|batch| stream.advance(batch));
            if batch.as_ref().is_none_or(|batch| !batch.up_to_date) {
                self.own_read = Some(OwnRead::new(&self.bucket, stream, self.history)?);
            }
            return Ok(batch);
        }
        if self.waiting.is_empty() {
            self.awaits_redacted &= self.feed.is_listing();
            let page = Box::pin(self.feed.next()).await?;
            self.compare(page)?;
        } else {
            self.group = Box::pin(self.group_reader.read_next(&mut self.waiting)).await;
        }
        Ok(None)
    }

    async fn read_alone(&mut self, mut read: OwnRead) -> Result<Option<BucketBatch>> {
        let is_bootstrap = read.unread.needs_snapshot;
        match read.next().await {
            Ok(batch) => {
                self.snapshot_reader.on_batch(&batch);
                // An empty snapshot only makes a retention rule wait.
                if is_bootstrap && !batch.replaced && batch.is_of_empty_stream() {
                    return Ok(None);
                }
                self.own_read = (!batch.up_to_date).then_some(read);
                Ok(Some(batch))
            }
            Err(error) if error.is_redacted() => {
                self.awaits_redacted = true;
                Ok(None)
            }
            // The next changes have the new stream, if there is one.
            Err(error) if error.has_code(&GONE_CODES) => {
                self.deleted.push(read.unread.entry.stream_id);
                Ok(None)
            }
            Err(error) => Err(error.with_note(&read.unread.place())),
        }
    }

    fn compare(&mut self, page: FeedPage) -> Result<()> {
        if self.progress == Progress::Starting {
            self.progress = Progress::CatchingUp;
        }
        if page.begins_listing {
            self.unlisted = self.positions.ids();
        }
        for entry in page.streams {
            self.unlisted.remove(&entry.stream_id);
            let mut resumption = self.positions.resume(&entry);
            if self.skips_inherited {
                resumption.skip_inherited(&entry)?;
            }
            self.waiting.extend(Unread::of(entry, resumption, self.history));
        }
        self.deleted = page.deleted;
        if page.ends_listing {
            self.deleted.extend(mem::take(&mut self.unlisted));
        }
        Ok(())
    }
}
