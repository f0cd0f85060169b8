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
    /// The token with which to continue.
    pub next: String,
    /// Whether `streams` has all streams that exist.
    pub complete: bool,
}

#[derive(Deserialize)]
struct FeedPage<'a> {
    /// An enum would buffer each entry, which not all attributes survive.
    #[serde(borrow)]
    streams: Vec<RawJson<&'a str>>,
    next: String,
    complete: bool,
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

impl Changes {
    fn parse(json: &[u8], needs_attrs: bool) -> Result<Self> {
        let FeedPage { streams: entries, next, complete } = response::json(json)?;
        let (mut streams, mut deleted) = (Vec::new(), Vec::new());
        for RawJson(entry) in entries {
            let Change { stream_id, status, has_attrs } = response::json(entry.as_bytes())?;
            if status == "Deleted" {
                deleted.push(stream_id);
            } else if needs_attrs && !has_attrs {
                return Err(HeadwaterError::outdated_server("attributes in its change feed"));
            } else {
                streams.push(response::json(entry.as_bytes())?);
            }
        }
        Ok(Self { streams, deleted, next, complete })
    }

    /// A stream that was deleted and created again is then in both lists.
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
        Feed { has_attrs: true, ..Feed::new(self, after, prefix) }.into_items()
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
    has_attrs: bool,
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
            has_attrs: false,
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
            let mut changes = Changes::parse(&event, self.has_attrs)?;
            let backlog = if self.merges_backlog { events.len() } else { 0 };
            for later in iter::from_fn(|| events.try_recv().ok()).take(backlog) {
                changes.merge(Changes::parse(&later, self.has_attrs)?);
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
                    let changes = Changes::parse(&first, self.has_attrs)?;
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
        Ok(Changes::parse(request.attempt().await?.body(), self.has_attrs)?)
    }

    fn request(&self) -> Request {
        let request = self.session.request(Method::GET, &self.route);
        request
            .query("prefix", self.prefix.as_str())
            .query("after", self.after.as_deref())
            .query("max_listing", self.max_listing)
            .query("attrs", self.has_attrs.then_some("true"))
    }
}

async fn receive(mut events: Events, sender: mpsc::Sender<Vec<u8>>) {
    while let Ok(event) = events.next().await
        && sender.try_send(event).is_ok()
    {}
}
