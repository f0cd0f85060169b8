//! The change feed of a bucket.

use std::collections::HashSet;
use std::{iter, mem};

use headwater_raw_json::RawJson;
use http::Method;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::bucket::{AsyncBucket, StreamEntry};
use crate::cancellation::CancelOnDrop;
use crate::error::{HeadwaterError, Result};
use crate::items::Items;
use crate::request::Request;
use crate::response;
use crate::retry::{Attempt, FIRST_DELAY, Failure};
use crate::session::Session;
use crate::sse::{self, Events};

/// With more events waiting for a slow reader, the connection is closed.
const MAX_QUEUED_EVENTS: usize = 64;

/// One response of the change feed.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Changes {
    /// The streams that have changed.
    pub streams: Vec<StreamEntry>,
    /// The names of streams that are gone.
    pub deleted: Vec<String>,
    /// The names of streams that exist, but do not match the filter of
    /// [`AsyncBucket::changes_by_attr`]. Drop their rows, if you have any.
    pub unmatched: Vec<String>,
    /// The token with which to continue.
    pub next: String,
    /// Whether `streams` has all selected streams.
    pub complete: bool,
}

#[derive(Deserialize)]
struct FeedPage<'a> {
    /// An enum would buffer each entry, which not all attributes survive.
    #[serde(borrow)]
    streams: Vec<RawJson<&'a str>>,
    next: String,
    complete: bool,
    attr: Option<String>,
}

/// The members that show how to read an entry.
#[derive(Deserialize)]
struct Change {
    stream_id: String,
    status: String,
    #[serde(default, rename = "attrs", deserialize_with = "is_present")]
    has_attrs: bool,
}

fn is_present<'de, D: Deserializer<'de>>(member: D) -> Result<bool, D::Error> {
    IgnoredAny::deserialize(member).map(|_| true)
}

/// The parameters that a response has to honour. A server that does not know one ignores it.
#[derive(Default)]
struct Options {
    attr: Option<String>,
    has_attrs: bool,
}

impl Options {
    fn parse(&self, json: &[u8]) -> Result<Changes> {
        let FeedPage { streams: entries, next, complete, attr } = response::json(json)?;
        if self.attr.is_some() && attr.is_none() {
            return Err(HeadwaterError::outdated_server("filtered change feed", "0.15"));
        }
        let (mut streams, mut deleted, mut unmatched) = (Vec::new(), Vec::new(), Vec::new());
        for RawJson(entry) in entries {
            let Change { stream_id, status, has_attrs } = response::json(entry.as_bytes())?;
            match status.as_str() {
                "Deleted" => deleted.push(stream_id),
                "Unmatched" => unmatched.push(stream_id),
                _ if self.has_attrs && !has_attrs => {
                    let missing = "attributes in its change feed";
                    return Err(HeadwaterError::outdated_server(missing, "0.13"));
                }
                _ => streams.push(response::json(entry.as_bytes())?),
            }
        }
        Ok(Changes { streams, deleted, unmatched, next, complete })
    }
}

impl Changes {
    /// A stream that was deleted and created again is then in both lists. Only a feed without a
    /// filter is merged.
    fn merge(&mut self, later: Self) {
        let changed = later.streams.iter().map(|entry| &entry.stream_id);
        let outdated: HashSet<_> = changed.chain(&later.deleted).collect();
        self.streams.retain(|entry| !later.complete && !outdated.contains(&entry.stream_id));
        self.streams.extend(later.streams);
        self.deleted.extend(later.deleted);
        self.next = later.next;
        self.complete |= later.complete;
    }
}

impl AsyncBucket {
    /// The changes since a token at once, or all streams without one. Then waits for more.
    pub fn changes(&self, after: Option<&str>, prefix: &str) -> Items<Changes> {
        Feed::new(self, after, prefix).into_items()
    }

    /// Like [`Self::changes`], with the [attributes](StreamEntry::attrs) of each stream. Together
    /// with [`ATTRS`](crate::VersionedState::ATTRS), a live list needs no further request.
    pub fn changes_with_attrs(&self, after: Option<&str>, prefix: &str) -> Items<Changes> {
        let options = Options { attr: None, has_attrs: true };
        Feed { options, ..Feed::new(self, after, prefix) }.into_items()
    }

    /// Like [`Self::changes_with_attrs`], for the streams with an attribute such as
    /// `status=failed`, as in [`Self::list_by_attr`]. `after` has to come from the same filter.
    pub fn changes_by_attr(&self, attr: &str, after: Option<&str>, prefix: &str) -> Items<Changes> {
        let options = Options { attr: Some(attr.to_owned()), has_attrs: true };
        Feed { options, ..Feed::new(self, after, prefix) }.into_items()
    }

    /// Yields all changes that wait for the reader as one item, so that it reads them in a group.
    ///
    /// Fails with 413 instead of yielding a whole listing of more than `max_listing` streams.
    pub(crate) fn merged_changes(
        &self,
        after: Option<&str>,
        prefix: &str,
        max_listing: Option<&'static str>,
    ) -> Items<Changes> {
        Feed { max_listing, merges_backlog: true, ..Feed::new(self, after, prefix) }.into_items()
    }
}

struct Feed {
    session: Session,
    route: String,
    prefix: String,
    after: Option<String>,
    max_listing: Option<&'static str>,
    options: Options,
    merges_backlog: bool,
    /// The events that a task receives.
    connection: Option<(mpsc::Receiver<Vec<u8>>, CancelOnDrop)>,
    has_answered: bool,
    /// Keeps connections that end at once from following each other without a delay.
    not_before: Instant,
}

impl Feed {
    fn new(bucket: &AsyncBucket, after: Option<&str>, prefix: &str) -> Self {
        Self {
            session: bucket.session.clone(),
            route: format!("/-/changes{}", bucket.path),
            prefix: prefix.to_owned(),
            after: after.map(str::to_owned),
            max_listing: None,
            options: Options::default(),
            merges_backlog: false,
            connection: None,
            has_answered: false,
            not_before: Instant::now(),
        }
    }

    fn into_items(self) -> Items<Changes> {
        Items::unfold(self, |mut feed| async move {
            let changes = feed.next().await?;
            feed.after = Some(changes.next.clone());
            feed.has_answered = true;
            Ok(Some((changes, feed)))
        })
    }

    async fn next(&mut self) -> Result<Changes> {
        // The events of a connection that has ended are out of date. One page replaces them.
        if let Some((events, _)) = &mut self.connection
            && !events.is_closed()
            && let Some(event) = events.recv().await
        {
            let mut changes = self.options.parse(&event)?;
            let backlog = if self.merges_backlog { events.len() } else { 0 };
            for later in iter::from_fn(|| events.try_recv().ok()).take(backlog) {
                changes.merge(self.options.parse(&later)?);
            }
            return Ok(changes);
        }
        let catches_up = mem::take(&mut self.connection).is_some();
        let mut retry = self.session.retry(self.session.settings.live_patience);
        if self.has_answered {
            sleep_until(self.not_before).await;
        }
        loop {
            match self.attempt(catches_up).await {
                Ok(changes) => return Ok(changes),
                Err(failure) => retry.wait(failure).await?,
            }
        }
    }

    async fn attempt(&mut self, catches_up: bool) -> Attempt<Changes> {
        self.not_before = Instant::now() + FIRST_DELAY;
        if !catches_up && !self.session.pauses.has(&self.route) {
            match sse::open(self.request(), "changes").await {
                Ok(Some((first, events))) => {
                    let changes = self.options.parse(&first)?;
                    let (sender, receiver) = mpsc::channel(MAX_QUEUED_EVENTS);
                    self.connection =
                        Some((receiver, CancelOnDrop::spawn(receive(events, sender))));
                    return Ok(changes);
                }
                Ok(None) | Err(Failure { error: HeadwaterError::Invalid(_), .. }) => {
                    self.session.pauses.add(&self.route);
                }
                Err(failure) => return Err(failure),
            }
        }
        let request = self.request().long_poll(self.has_answered && !catches_up);
        Ok(self.options.parse(request.attempt().await?.body())?)
    }

    fn request(&self) -> Request {
        let request = self.session.request(Method::GET, &self.route);
        request
            .query("prefix", self.prefix.as_str())
            .query("after", self.after.as_deref())
            .query("max_listing", self.max_listing)
            .query("attr", self.options.attr.as_deref())
            .query("attrs", self.options.has_attrs.then_some("true"))
    }
}

async fn receive(mut events: Events, sender: mpsc::Sender<Vec<u8>>) {
    while let Ok(event) = events.next().await
        && sender.try_send(event).is_ok()
    {}
}
