//! Returns the streams of one response of the feed in steps. Streams can change between the steps.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use headwater_core::ids::{BucketId, Lsn, StreamName};
use headwater_core::refusal::Refusal;
use headwater_core::state::{State, Stream};
use headwater_core::stream::bucket::Page;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::changes::{ChangeToken, Filter, Selection};
use headwater_core::wire::query::Search;

use super::Feeds;
use crate::DurableResult;

/// How many streams one step of a [`FeedScan`] without a filter looks up.
const STREAMS_A_STEP: usize = 128;

/// A [`FeedScan`] that has this many ended streams leaves further ones to the next poll.
const ENDED_MAX: usize = 64 * 1024;

/// The state of one response of the feed. [`Feeds::scan`] returns its streams in steps.
#[derive(Debug, Clone)]
pub struct FeedScan {
    /// The token for the next poll.
    pub next: ChangeToken,
    /// The position of the client. `None` if the response is the whole listing.
    pub(super) since: Option<Lsn>,
    pub(super) bucket: BucketId,
    pub(super) filter: Option<Arc<Filter>>,
    /// Streams that are known to have changed, and were not returned yet.
    pub(super) changed: VecDeque<Changed>,
    /// Streams whose newest entry has to be compared with `since`.
    pub(super) unchecked: Option<Unchecked>,
    /// The newest entry that the steps so far have seen, also of streams that they have left out.
    pub(super) depends_on: Lsn,
}

/// A stream that has changed since a token.
#[derive(Debug, Clone)]
pub(super) struct Changed {
    pub(super) name: StreamName,
    /// Whether its name may have had other attributes at the token, and so matched a filter.
    pub(super) may_have_left: bool,
}

/// The streams that a [`FeedScan`] has yet to check, because no journal reaches back to its token.
#[derive(Debug, Clone)]
pub(super) struct Unchecked {
    selection: Selection,
    /// The last stream of the listing that was checked.
    after: String,
    /// Streams that have ended. The scan returns them as changed, so it does not check them.
    ended: BTreeSet<StreamName>,
    /// The position up to which the tombstones were read.
    ended_through: Lsn,
}

/// A stream in a response of the feed.
#[derive(Debug)]
pub enum FeedItem {
    /// It exists.
    Live(Box<StreamMetadata>),
    /// It was deleted, or has expired.
    Deleted(StreamName),
    /// It exists, and does not match the filter, but may have matched at the token.
    Unmatched(StreamName),
}

/// The result of one step so far.
#[derive(Default)]
struct Step {
    items: Vec<FeedItem>,
    /// The [work](Search::work) of the filter.
    work: usize,
}

impl Changed {
    /// A stream that has ended. Its name may have a new stream.
    pub(super) fn ended(name: StreamName) -> Self {
        Self { name, may_have_left: true }
    }

    /// Merges the changes of each name.
    pub(super) fn each_once(mut changes: Vec<Self>) -> VecDeque<Self> {
        changes.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        changes.dedup_by(|repeated, kept| {
            let is_same = repeated.name == kept.name;
            kept.may_have_left |= is_same && repeated.may_have_left;
            is_same
        });
        changes.into()
    }
}

impl Step {
    /// Adds a stream that exists. This may parse its attributes, so no shard should be locked.
    fn add(&mut self, stream: Box<StreamMetadata>, filter: Option<&Filter>, may_have_left: bool) {
        let matches = filter.is_none_or(|Filter { search, .. }| {
            let attributes = stream.attributes.as_deref();
            self.work += search.work(attributes);
            search.matches(stream.name.local(), attributes)
        });
        if matches {
            self.items.push(FeedItem::Live(stream));
        } else if may_have_left {
            self.items.push(FeedItem::Unmatched(stream.name));
        }
    }

    fn is_over(&self) -> bool {
        self.work >= Search::STEP_WORK
    }
}

impl Unchecked {
    /// All selected streams but `ended`, which are those that have ended up to `position`.
    pub(super) fn new(selection: &Selection, ended: &[StreamName], position: Lsn) -> Self {
        Self {
            selection: selection.clone(),
            after: String::new(),
            ended: ended.iter().cloned().collect(),
            ended_through: position,
        }
    }
}

impl FeedItem {
    /// The name of the stream.
    pub fn name(&self) -> &StreamName {
        match self {
            Self::Live(metadata) => &metadata.name,
            Self::Deleted(name) | Self::Unmatched(name) => name,
        }
    }
}

impl FeedScan {
    /// Whether the response has all selected streams, not only the changed ones.
    pub fn is_whole_listing(&self) -> bool {
        self.since.is_none()
    }

    /// Whether all streams were returned.
    pub fn is_finished(&self) -> bool {
        self.changed.is_empty() && self.unchecked.is_none()
    }

    /// The filter of the poll.
    pub fn filter(&self) -> Option<&Filter> {
        self.filter.as_deref()
    }

    /// Takes back streams of a whole listing that were only counted. The next steps return those
    /// that then still exist and match.
    pub fn put_back(&mut self, names: Vec<StreamName>) {
        self.changed.extend(names.into_iter().map(|name| Changed { name, may_have_left: false }));
    }

    /// The most streams of one step. A filter returns few of them, and its work ends the step.
    fn streams_a_step(&self) -> usize {
        if self.filter.is_some() { Search::STEP_WORK } else { STREAMS_A_STEP }
    }
}

impl Feeds {
    /// The next streams of a response. There may be none although the scan is not finished. When
    /// the result is durable, so are those of all earlier steps.
    pub fn scan(&self, scan: &mut FeedScan) -> DurableResult<Vec<FeedItem>> {
        let items = if scan.changed.is_empty()
            && let Some(unchecked) = scan.unchecked.take()
        {
            self.check_next(scan, unchecked)
        } else {
            self.look_up(scan)
        };
        // A later bucket with the same id may have another owner.
        let refusal = match self.feed_of(&scan.bucket) {
            Ok((feed, _)) if feed == scan.next.feed => {
                return self.log.when_durable(Ok(items), scan.depends_on);
            }
            found => found.err().unwrap_or(Refusal::BucketNotFound),
        };
        self.log.when_durable(Err(refusal), self.shards.bucket_touched(&scan.bucket))
    }

    /// The items of the next streams that are known to have changed.
    fn look_up(&self, scan: &mut FeedScan) -> Vec<FeedItem> {
        let mut step = Step::default();
        for _ in 0..scan.streams_a_step() {
            let Some(Changed { name, may_have_left }) = scan.changed.pop_front() else { break };
            match self.changed_after(&name, None, &mut scan.depends_on) {
                Some(stream) => step.add(stream, scan.filter(), may_have_left),
                None if scan.is_whole_listing() => {}
                None => step.items.push(FeedItem::Deleted(name)),
            }
            if step.is_over() {
                break;
            }
        }
        step.items
    }

    /// Checks some of the unchecked streams, and puts the others back into `scan`. Returns those
    /// that have changed.
    fn check_next(&self, scan: &mut FeedScan, mut unchecked: Unchecked) -> Vec<FeedItem> {
        let Page { names, has_more } = self.next_page(scan, &unchecked);
        let mut last_of_step = names.last().filter(|_| has_more);
        let mut step = Step::default();
        for name in names.iter().filter(|name| !unchecked.ended.contains(*name)) {
            if let Some(stream) = self.changed_after(name, scan.since, &mut scan.depends_on) {
                // Only a journal can tell whether the attributes have changed.
                step.add(stream, scan.filter(), !scan.is_whole_listing());
                if step.is_over() {
                    last_of_step = Some(name);
                    break;
                }
            }
        }
        if !scan.is_whole_listing() {
            scan.changed = self.ended_during_scan(&scan.bucket, &mut unchecked, &step.items);
        }
        if let Some(last) = last_of_step {
            last.local().clone_into(&mut unchecked.after);
            scan.unchecked = Some(unchecked);
        }
        step.items
    }

    /// The stream of a name, if it exists, and has an entry after `since`. Raises `depends_on` to
    /// the entry that this result depends on.
    #[inline]
    fn changed_after(
        &self,
        name: &StreamName,
        since: Option<Lsn>,
        depends_on: &mut Lsn,
    ) -> Option<Box<StreamMetadata>> {
        let shard = self.shards.get(name.shard());
        *depends_on = shard.state.touched(name).max(*depends_on);
        let stream = visible(&shard.state, name).filter(|stream| Some(stream.touched()) > since)?;
        Some(Box::new(stream.metadata()))
    }

    /// The next names to check.
    fn next_page(&self, scan: &mut FeedScan, unchecked: &Unchecked) -> Page {
        let (id, after) = (&scan.bucket, unchecked.after.as_str());
        match (&unchecked.selection, self.shards.get(id.shard()).state.bucket(id)) {
            (_, Err(_)) => Page { names: Vec::new(), has_more: false },
            (Selection::Streams(names), Ok(_)) => {
                let names = names.iter().filter(|name| name.local() > after);
                Page { names: names.cloned().collect(), has_more: false }
            }
            (Selection::Prefix(prefix), Ok(bucket)) => {
                scan.depends_on = scan.depends_on.max(bucket.touched());
                bucket.page(id, prefix, after, scan.streams_a_step())
            }
        }
    }

    /// The streams that have ended since the last step, unless an earlier step has checked them or
    /// this one returns them in `items`. Such a stream may also have changed before the poll, which
    /// no check can find any more. If a purge or newer tombstones have dropped a tombstone since
    /// the last step, the next poll reports these streams.
    fn ended_during_scan(
        &self,
        id: &BucketId,
        unchecked: &mut Unchecked,
        items: &[FeedItem],
    ) -> VecDeque<Changed> {
        let newest = self.ended_lsn(id).unwrap_or(Lsn::ZERO);
        if newest <= unchecked.ended_through || unchecked.ended.len() >= ENDED_MAX {
            return VecDeque::new();
        }
        let since = std::mem::replace(&mut unchecked.ended_through, newest);
        let mut names = self.ended_since(id, &unchecked.selection, since).unwrap_or_default();
        names.retain(|name| name.local() > unchecked.after.as_str());
        names.retain(|name| items.iter().all(|item| item.name() != name));
        names.retain(|name| unchecked.ended.insert(name.clone()));
        names.into_iter().map(Changed::ended).collect()
    }
}

/// The stream that the feed shows under a name. An expiry counts once it is in the log. Until then
/// a crash or the clock can undo it, and no change would bring the stream back to the client.
fn visible<'a>(state: &'a State, name: &StreamName) -> Option<&'a Stream> {
    state.find(name).filter(|stream| !stream.is_soft_deleted())
}

#[cfg(test)]
mod tests;
