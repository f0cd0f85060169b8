//! Collects the streams of a page in steps, and serves other requests in between. A search filters
//! the streams in the order of the listing, and ends its page early when its work is used up.

use headwater_core::ids::{BucketId, NodeTime};
use headwater_core::invalid::Invalid;
use headwater_core::wire::query::{ListingQuery, Search, StreamOrder};
use headwater_engine::{Durable, DurableResult, OrderPosition, OrderQuery, Ranked};

use crate::http::Failure;
use crate::node::OwnerHandle;

/// The [work](Search::work) of one search.
const WORK_MAX: usize = 50_000;

/// The work of a scan. A request thus makes at most two.
const SCAN_WORK: usize = WORK_MAX / 2;

/// The streams of a page, and one more if one is found.
pub(super) struct Page {
    pub(super) streams: Vec<Ranked>,
    /// The last stream that a search has looked at, if it has used up its work.
    pub(super) next: Option<OrderPosition>,
}

pub(super) struct Pager<'a> {
    owner: &'a OwnerHandle,
    bucket: &'a BucketId,
    query: &'a ListingQuery,
    order: Option<StreamOrder>,
    after: Option<OrderPosition>,
    /// The time of the first page.
    begun_at: NodeTime,
    work: usize,
    /// What the steps so far depend on. A wait after each step would cost a commit each.
    commits: Vec<Durable>,
}

impl<'a> Pager<'a> {
    pub(super) fn new(
        owner: &'a OwnerHandle,
        bucket: &'a BucketId,
        query: &'a ListingQuery,
        order: Option<StreamOrder>,
    ) -> Result<Self, Invalid> {
        let mut begun_at = owner.engine.now().node;
        let after = query.cursor(|cursor| {
            let Some(order) = order else {
                return Some(OrderPosition { key: 0, name: cursor.to_owned() });
            };
            let (mut key, name) = cursor.split_once('-')?;
            if order == StreamOrder::Size {
                let (size, time) = key.split_once('.')?;
                // The clock of a former owner may have been ahead.
                (key, begun_at) = (size, begun_at.min(NodeTime(time.parse().ok()?)));
            }
            Some(OrderPosition { key: key.parse().ok()?, name: name.to_owned() })
        })?;
        Ok(Self { owner, bucket, query, order, after, begun_at, work: 0, commits: Vec::new() })
    }

    /// The `after` of the page that follows a position.
    pub(super) fn cursor(&self, OrderPosition { key, name }: OrderPosition) -> String {
        match self.order {
            None => name,
            Some(StreamOrder::LastWrite) => format!("{key}-{name}"),
            Some(StreamOrder::Size) => format!("{key}.{}-{name}", self.begun_at.0),
        }
    }

    /// The page, when it is durable.
    pub(super) async fn page(&mut self, search: &Search) -> Result<Page, Failure> {
        let wanted = self.query.limit as usize + 1;
        let page = if search.is_empty() {
            Page { streams: self.next(wanted).await?, next: None }
        } else {
            self.search(search, wanted).await?
        };
        for commit in self.commits.drain(..) {
            commit.await?;
        }
        Ok(page)
    }

    async fn search(&mut self, search: &Search, wanted: usize) -> Result<Page, Failure> {
        let mut streams = Vec::new();
        loop {
            let step = self.next(Search::STEP_WORK).await?;
            let is_last = step.len() < Search::STEP_WORK;
            self.after = step.last().map(Ranked::position);
            for ranked in step {
                let attributes = ranked.stream.attributes.as_deref();
                self.spend(search.work(attributes)).await;
                let next = (self.work >= WORK_MAX).then(|| ranked.position());
                if search.matches(ranked.stream.name.local(), attributes) {
                    streams.push(ranked);
                }
                if next.is_some() || streams.len() == wanted {
                    return Ok(Page { streams, next });
                }
            }
            if is_last {
                return Ok(Page { streams, next: None });
            }
        }
    }

    /// Counts work, and serves other requests after each step.
    async fn spend(&mut self, work: usize) {
        let steps = self.work / Search::STEP_WORK;
        self.work += work;
        if self.work / Search::STEP_WORK > steps {
            tokio::task::yield_now().await;
        }
    }

    /// The next `count` streams. There are fewer only at the end.
    async fn next(&mut self, count: usize) -> Result<Vec<Ranked>, Failure> {
        let Some(order) = self.order else { return self.next_by_name(count).await };
        let query = OrderQuery {
            bucket: self.bucket.clone(),
            prefix: self.query.prefix.clone(),
            order,
            after: self.after.clone(),
            begun_at: self.begun_at,
            limit: count,
        };
        let streams = if let Some(streams) = self.owner.engine.ordered(&query) {
            streams
        } else {
            self.work += SCAN_WORK;
            self.owner.scan(self.bucket.as_str(), move |engine| engine.scan_ordered(&query)).await?
        };
        self.value_of(streams).await
    }

    async fn next_by_name(&mut self, count: usize) -> Result<Vec<Ranked>, Failure> {
        let (mut streams, mut after) = (Vec::new(), self.after.clone().unwrap_or_default().name);
        loop {
            let missing = count - streams.len();
            let part = self.owner.engine.list(self.bucket, &self.query.prefix, &after, missing);
            let part = self.value_of(part).await?;
            let is_last = !part.has_more || part.streams.len() == missing;
            streams.extend(part.streams.into_iter().map(|stream| Ranked { key: 0, stream }));
            if is_last {
                return Ok(streams);
            }
            after = part.last;
            tokio::task::yield_now().await;
        }
    }

    /// The value of a step. Only a refusal waits for its commit here.
    async fn value_of<T>(&mut self, result: DurableResult<T>) -> Result<T, Failure> {
        let (value, commit) = result.into_parts();
        if value.is_ok() {
            self.commits.push(commit);
        } else {
            commit.await?;
        }
        Ok(value?)
    }
}
