//! The change feed: which streams of a bucket have changed since a position of the log
//! (`protocol.md` §24). It stores nothing on disk. A poll uses the first source that reaches back
//! to its token:
//!
//! 1. the [journal] of the bucket, at a cost that depends on the number of changes;
//! 2. the newest entry of each stream and the tombstones of the shards, which replay restores;
//! 3. the whole listing.
//!
//! A follower with a filter has to learn which streams have left it, and the feed does not know
//! which ones it has. So a changed stream that does not match is reported by its name, unless the
//! journal shows that it still has the attributes that it had at the token.

mod followers;
mod journal;
mod scan;

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_core::ids::{BucketId, Lsn, ShardNo, StreamName};
use headwater_core::refusal::Refusal;
use headwater_core::state::Bucket;
use headwater_core::wire::changes::{After, ChangeToken, FeedId, Filter, Selection};
use parking_lot::Mutex;

pub use self::followers::FeedWatch;
use self::followers::Followers;
use self::journal::Journals;
use self::scan::{Changed, Unchecked};
pub use self::scan::{FeedItem, FeedScan};
use super::changes::ChangeSet;
use super::shards::Shards;
use super::{DurableResult, Log};

/// The change feeds of all buckets.
pub struct Feeds {
    shards: Arc<Shards>,
    log: Arc<Log>,
    /// Locked before any shard.
    journals: Mutex<Journals>,
    followers: Arc<Mutex<Followers>>,
}

impl Feeds {
    pub(super) fn new(shards: Arc<Shards>, log: Arc<Log>) -> Self {
        Self { shards, log, journals: Mutex::default(), followers: Arc::default() }
    }

    /// Adds the changes up to `position`.
    pub(super) fn add(&self, changes: &ChangeSet, position: Lsn) {
        let mut journals = self.journals.lock();
        journals.position = position;
        journals.add(changes);
        self.followers.lock().wake(changes);
    }

    /// Drops all journals, which may have the names of deleted streams.
    pub(super) fn drop_journals(&self) {
        self.journals.lock().clear();
    }

    /// Frees the journal of a bucket that is deleted or moves, and wakes its followers.
    pub(super) fn remove_bucket(&self, bucket: &BucketId) {
        self.journals.lock().remove(bucket);
        self.followers.lock().wake_bucket(bucket);
    }

    /// Begins a response of the feed. `distribute` adds the changes of all commits so far.
    pub(super) fn poll(
        &self,
        bucket: &BucketId,
        selection: &Selection,
        filter: Option<&Arc<Filter>>,
        after: After,
        distribute: impl FnOnce(),
    ) -> DurableResult<FeedScan> {
        let (feed, created_lsn) = match self.feed_of(bucket) {
            Ok(found) => found,
            Err(refusal) => {
                return self.log.when_durable(Err(refusal), self.shards.bucket_touched(bucket));
            }
        };
        distribute();
        let mut journals = self.journals.lock();
        let position = journals.position;
        let mut since = match after {
            After::Now => Some(position),
            After::Token(token) if token.feed == feed => Some(token.lsn),
            After::Token(_) | After::Nothing => None,
        }
        .filter(|since| (created_lsn..=position).contains(since));
        // A few named streams are cheaper to check than a journal is to keep.
        let uses_journal = filter.is_some() || matches!(selection, Selection::Prefix(_));
        let recent = uses_journal.then(|| journals.poll(bucket, selection, since, position));
        drop(journals);
        let (mut changed, mut unchecked) = (recent.flatten(), None);
        if changed.is_none() && since != Some(position) {
            let ended = since.and_then(|since| self.ended_since(bucket, selection, since));
            since = since.filter(|_| ended.is_some());
            let ended = ended.unwrap_or_default();
            unchecked = Some(Unchecked::new(selection, &ended, position));
            changed = Some(ended.into_iter().map(Changed::ended).collect());
        }
        let scan = FeedScan {
            next: ChangeToken { feed, lsn: position },
            since,
            bucket: bucket.clone(),
            filter: filter.cloned(),
            changed: Changed::each_once(changed.unwrap_or_default()),
            unchecked,
            depends_on: Lsn::ZERO,
        };
        self.log.when_durable(Ok(scan), created_lsn)
    }

    /// The newest entry that has ended a stream of a bucket. `None` if the bucket is gone.
    fn ended_lsn(&self, id: &BucketId) -> Option<Lsn> {
        self.shards.get(id.shard()).state.bucket(id).map(Bucket::ended_lsn).ok()
    }

    /// The feed of a bucket, and the entry that created the bucket.
    fn feed_of(&self, id: &BucketId) -> Result<(FeedId, Lsn), Refusal> {
        let shard = self.shards.get(id.shard());
        shard.state.check_bucket(id.as_str())?;
        let bucket = shard.state.bucket(id)?;
        Ok((FeedId::new(self.log.salt(), id, bucket.created_at), bucket.created_lsn()))
    }

    /// The selected streams that have ended after `since`. `None` if some may be forgotten.
    fn ended_since(
        &self,
        bucket: &BucketId,
        selection: &Selection,
        since: Lsn,
    ) -> Option<Vec<StreamName>> {
        let shards: BTreeSet<ShardNo> = match selection {
            Selection::Prefix(_) => ShardNo::all().collect(),
            // The image of the bucket's shard may hide that the bucket is newer than the token.
            Selection::Streams(names) => {
                names.iter().map(StreamName::shard).chain([bucket.shard()]).collect()
            }
        };
        let is_selected =
            |name: &&StreamName| name.bucket_str() == bucket.as_str() && selection.contains(name);
        // The tombstones that other buckets have pushed out do not matter then.
        let has_none_ended = self.ended_lsn(bucket).is_some_and(|newest| newest <= since);
        if has_none_ended {
            let is_known = |no| self.shards.get(no).tombstones.are_changes_known(since);
            return shards.into_iter().all(is_known).then(Vec::new);
        }
        let mut ended = Vec::new();
        for no in shards {
            let shard = self.shards.get(no);
            ended.extend(shard.tombstones.since(since)?.filter(is_selected).cloned());
        }
        Some(ended)
    }
}
