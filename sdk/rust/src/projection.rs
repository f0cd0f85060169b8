//! The new messages of many streams: compares the feed with the application's positions.

mod alone;
mod feed;
mod group;
mod positions;
mod unread;

use std::collections::{HashSet, VecDeque};
use std::mem;

use self::alone::OwnRead;
use self::feed::{Feed, FeedPage};
pub use self::positions::Position;
use self::positions::Positions;
pub use self::unread::BucketBatch;
use self::unread::{History, Unread};
use crate::bucket::AsyncBucket;
use crate::error::{GONE_CODES, Result};
use crate::items::Items;

/// What [`AsyncBucket::follow`] yields.
#[derive(Debug, Clone, Copy, Default)]
pub struct BucketFollowOptions<'a> {
    /// Only streams whose names begin with it.
    pub prefix: &'a str,
    /// Yields a batch with [`BucketBatch::deleted`] for a stream that has a position and is gone.
    pub deletions: bool,
    /// Begins with the snapshot if a stream has no position, or if that was discarded.
    pub bootstrap: bool,
    /// Continues behind discarded messages with a gap, instead of failing with `OFFSET_TRIMMED`.
    pub skip_gaps: bool,
}

impl AsyncBucket {
    /// The new messages of many streams, with no order between streams. For projections.
    ///
    /// `positions` has the position of each stream's last processed batch, by the stream's name.
    pub fn follow(
        &self,
        positions: impl IntoIterator<Item = (String, Position)>,
        options: BucketFollowOptions<'_>,
    ) -> Items<BucketBatch> {
        let follower = Box::new(Follower {
            bucket: self.clone(),
            reports_deletions: options.deletions,
            history: History { bootstrap: options.bootstrap, skip_gaps: options.skip_gaps },
            feed: Feed::new(self.clone(), options.prefix),
            positions: Positions::new(positions, options.prefix),
            unlisted: HashSet::new(),
            deleted: Vec::new(),
            waiting: VecDeque::new(),
            group: VecDeque::new(),
            own_read: None,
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
    history: History,
    feed: Feed,
    positions: Positions,
    /// Streams with a position that the present listing has not shown yet.
    unlisted: HashSet<String>,
    deleted: Vec<String>,
    waiting: VecDeque<Unread>,
    group: VecDeque<Unread>,
    own_read: Option<OwnRead>,
}

impl Follower {
    async fn next(&mut self) -> Result<BucketBatch> {
        loop {
            while let Some(id) = self.deleted.pop() {
                if self.positions.delete(&id) && self.reports_deletions {
                    return Ok(BucketBatch::deletion(id));
                }
            }
            if let Some(batch) = self.step().await? {
                self.positions.advance(batch.stream_id.clone(), batch.position());
                return Ok(batch);
            }
        }
    }

    async fn step(&mut self) -> Result<Option<BucketBatch>> {
        if let Some(read) = self.own_read.take() {
            return Box::pin(self.read_alone(read)).await;
        }
        if let Some(mut stream) = self.group.pop_front() {
            let batch = stream.batch.take().map(|batch| stream.advance(batch));
            if batch.as_ref().is_none_or(|batch| !batch.up_to_date) {
                self.own_read = Some(OwnRead::new(&self.bucket, stream, self.history)?);
            }
            return Ok(batch);
        }
        if self.waiting.is_empty() {
            let page = Box::pin(self.feed.next()).await?;
            self.compare(page);
        } else {
            self.group = Box::pin(group::read_next(&self.bucket, &mut self.waiting)).await;
        }
        Ok(None)
    }

    async fn read_alone(&mut self, mut read: OwnRead) -> Result<Option<BucketBatch>> {
        match read.next().await {
            Ok(batch) => {
                self.own_read = (!batch.up_to_date).then_some(read);
                Ok(Some(batch))
            }
            // The next changes have the new stream, if there is one.
            Err(error) if error.has_code(&GONE_CODES) => {
                self.deleted.push(read.unread.entry.stream_id);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    fn compare(&mut self, page: FeedPage) {
        if page.begins_listing {
            self.unlisted = self.positions.ids();
        }
        for entry in page.streams {
            self.unlisted.remove(&entry.stream_id);
            let resumption = self.positions.resume(&entry);
            self.waiting.extend(Unread::of(entry, resumption, self.history));
        }
        self.deleted = page.deleted;
        if page.ends_listing {
            self.deleted.extend(mem::take(&mut self.unlisted));
        }
    }
}
