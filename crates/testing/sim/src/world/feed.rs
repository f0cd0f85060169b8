//! Followers of the change feed (`protocol.md` §24). Each builds a listing from responses alone,
//! and keeps it and its token across crashes and deletions of the bucket. With a filter, the
//! listing has only the streams that match.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use headwater_core::ids::{BucketId, Lsn, StreamName};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::changes::{After, Filter, Selection};
use headwater_engine::{FeedItem, FeedScan, FeedWatch};

use super::World;
use crate::bug::Bug;
use crate::history::Key;
use crate::oracle::{self, Check, violation};

/// A filter, and the only attributes of the workload that match it.
const FILTER: &str = "n=1";
const MATCHING: &[u8] = br#"{"n":1}"#;

pub(super) struct Follower {
    bucket: BucketId,
    selection: Selection,
    filter: Option<Arc<Filter>>,
    after: After,
    listing: BTreeMap<StreamName, StreamMetadata>,
    /// While it is connected, it polls only after a signal.
    watch: Option<FeedWatch>,
    response: Option<Response>,
}

/// A response that has arrived in part.
struct Response {
    scan: FeedScan,
    /// The durable position at the time of the request.
    durable: Lsn,
    /// The streams whose entry in the follower's listing was outdated at that time.
    outdated: BTreeSet<StreamName>,
    /// The number of completed purges at that time.
    purges: u64,
    items: Vec<FeedItem>,
}

impl Follower {
    pub(super) fn new(bucket: BucketId, selection: Selection, has_filter: bool) -> Self {
        let (filter, listing) = (has_filter.then(|| Filter::new(FILTER)), BTreeMap::new());
        Self {
            bucket,
            selection,
            filter,
            after: After::Nothing,
            listing,
            watch: None,
            response: None,
        }
    }

    pub(super) fn disconnect(&mut self) {
        (self.watch, self.response) = (None, None);
    }

    fn selects(&self, name: &StreamName) -> bool {
        match &self.selection {
            Selection::Prefix(prefix) => {
                name.bucket() == self.bucket && name.local().starts_with(prefix)
            }
            Selection::Streams(names) => names.contains(name),
        }
    }

    fn is_waiting(&self) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        self.watch
            .as_ref()
            .is_some_and(|watch| pin!(watch.changed()).poll(&mut context).is_pending())
    }
}

impl World {
    /// Lets a follower poll. Other work can come between the parts of a response, unless
    /// `to_the_end` is set.
    pub(super) fn follow_feed(&mut self, at: usize, to_the_end: bool) -> Check {
        loop {
            match self.clients.followers[at].response.take() {
                None => self.poll_feed(at)?,
                Some(response) if response.scan.is_finished() => {
                    self.apply_changes(at, response)?;
                }
                Some(response) => self.scan_feed(at, response)?,
            }
            let is_over = self.down || self.clients.followers[at].response.is_none();
            if is_over || (!to_the_end && self.rng.one_in(4)) {
                return Ok(());
            }
        }
    }

    fn poll_feed(&mut self, at: usize) -> Check {
        let engine = self.engine();
        let durable = engine.durable_lsn();
        engine.distribute_changes();
        if self.clients.followers[at].is_waiting() {
            return self.check_listing(at, durable);
        }
        let outdated = self.outdated_streams(at, durable);
        let purges = engine.purges.status().completed;
        let Follower { bucket, selection, filter, after, watch, .. } =
            &mut self.clients.followers[at];
        let is_resumed = watch.is_none() && *after != After::Nothing;
        watch.get_or_insert_with(|| engine.feeds.watch(bucket.clone(), selection.clone()));
        if is_resumed && self.bug == Some(Bug::FeedResumesAtTheEnd) {
            *after = After::Now;
        }
        let exists = self.history.live.has_bucket(bucket);
        let result = engine.poll_feed(bucket, selection, filter.as_ref(), *after);
        self.trace.line(format_args!("follower {at} polls {selection:?} after {after:?}"));
        match self.commit_until(result)? {
            Some(Ok(scan)) if exists => {
                match (is_resumed, scan.is_whole_listing()) {
                    (true, true) => self.sometimes("feed resumed with the whole listing"),
                    (true, false) => self.sometimes("feed resumed with changes"),
                    (false, _) => {}
                }
                self.clients.followers[at].response =
                    Some(Response { scan, durable, outdated, purges, items: Vec::new() });
            }
            Some(Err(_)) if !exists => self.clients.followers[at].disconnect(),
            Some(wrong) => {
                return violation!("the feed answers {wrong:?}; bucket exists: {exists}");
            }
            None => {}
        }
        Ok(())
    }

    fn scan_feed(&mut self, at: usize, mut response: Response) -> Check {
        let engine = self.engine();
        let Some(Ok(items)) = self.commit_until(engine.feeds.scan(&mut response.scan))? else {
            self.clients.followers[at].disconnect();
            return Ok(());
        };
        for item in &items {
            let (name, metadata) = match item {
                FeedItem::Live(metadata) => (&metadata.name, Some(&**metadata)),
                FeedItem::Deleted(name) | FeedItem::Unmatched(name) => (name, None),
            };
            self.trace.line(format_args!("follower {at} gets {}", name.key()));
            if !self.clients.followers[at].selects(name) {
                return violation!("the feed has {}, which is not selected", name.key());
            }
            if self.history.touched(&[Key::Stream(name.clone())]) > engine.durable_lsn() {
                return violation!("the feed has shown {} before it was durable", name.key());
            }
            let exists = self.history.live.visible(name).is_some();
            if matches!(item, FeedItem::Deleted(_)) == exists {
                return violation!("the feed has {item:?}; stream exists: {exists}");
            }
            self.check_feed_entry(at, name, metadata)?;
        }
        response.items.extend(items);
        self.clients.followers[at].response = Some(response);
        Ok(())
    }

    fn apply_changes(&mut self, at: usize, response: Response) -> Check {
        self.check_response(at, &response)?;
        let Follower { after, listing, .. } = &mut self.clients.followers[at];
        *after = After::Token(response.scan.next);
        if response.scan.is_whole_listing() {
            listing.clear();
        }
        for item in response.items {
            match item {
                FeedItem::Live(metadata) => listing.insert(metadata.name.clone(), *metadata),
                FeedItem::Deleted(_) if self.bug == Some(Bug::FeedOmitsDeletion) => None,
                FeedItem::Deleted(name) | FeedItem::Unmatched(name) => listing.remove(&name),
            };
        }
        self.check_listing(at, response.durable)
    }

    /// Checks that a response has no stream twice, and has each outdated stream, even if that has
    /// ended during the response. One that has left a filter meanwhile may follow in the next one.
    fn check_response(&self, at: usize, response: &Response) -> Check {
        let mut names = BTreeSet::new();
        for item in &response.items {
            if !names.insert(item.name()) {
                return violation!("a response of the feed has {} twice", item.name().key());
            }
        }
        let purges = self.engine().purges.status();
        let may_have_purged = purges.phase.is_some() || purges.completed != response.purges;
        if response.scan.is_whole_listing() || may_have_purged {
            return Ok(());
        }
        let may_follow = |name: &StreamName| {
            self.clients.followers[at].filter.is_some()
                && self.history.touched(&[Key::Stream(name.clone())]) > response.durable
        };
        match response.outdated.iter().find(|name| !names.contains(name) && !may_follow(name)) {
            Some(name) => violation!("a response of the feed lacks {}", name.key()),
            None => Ok(()),
        }
    }

    /// Compares the follower's listing with all streams that have not changed after `durable`.
    fn check_listing(&self, at: usize, durable: Lsn) -> Check {
        let listing = &self.clients.followers[at].listing;
        self.unchanged_streams(at, durable)
            .try_for_each(|name| self.check_feed_entry(at, name, listing.get(name)))
    }

    /// The streams for which [`Self::check_listing`] would fail.
    fn outdated_streams(&self, at: usize, durable: Lsn) -> BTreeSet<StreamName> {
        let listing = &self.clients.followers[at].listing;
        let is_outdated =
            |name: &&StreamName| self.check_feed_entry(at, name, listing.get(*name)).is_err();
        self.unchanged_streams(at, durable).filter(is_outdated).cloned().collect()
    }

    /// The streams that a follower selects, and that have not changed after `durable`.
    fn unchanged_streams(&self, at: usize, durable: Lsn) -> impl Iterator<Item = &StreamName> {
        let follower = &self.clients.followers[at];
        let selected = self.workload.names.iter().filter(|name| follower.selects(name));
        selected
            .filter(move |name| self.history.touched(&[Key::Stream((*name).clone())]) <= durable)
    }

    fn check_feed_entry(
        &self,
        at: usize,
        name: &StreamName,
        entry: Option<&StreamMetadata>,
    ) -> Check {
        let has_filter = self.clients.followers[at].filter.is_some();
        let stream = self.history.live.visible(name);
        let listed = stream.filter(|it| !has_filter || it.attributes.as_deref() == Some(MATCHING));
        let difference = match (entry, listed) {
            (Some(metadata), Some(stream)) => oracle::difference(metadata, false, stream),
            (Some(_), None) => Some("it is still listed".into()),
            (None, Some(_)) => Some("it is missing".into()),
            (None, None) => None,
        };
        difference
            .map_or(Ok(()), |why| violation!("{} at a follower of the feed: {why}", name.key()))
    }
}
