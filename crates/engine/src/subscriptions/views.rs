//! Reads subscriptions for responses, webhooks and metrics.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use headwater_core::access::KeyId;
use headwater_core::ids::{BucketId, NodeTime, Offset, StreamId, StreamName, SubscriptionName};
use headwater_core::limits::Limit;
use headwater_core::refusal::Refusal;
use headwater_core::state::Stream;
use headwater_core::subscription::{Fence, Link, LinkPage, PageSize, Quota};
use headwater_core::values::{Definition, Progress, Tail, WebhookKey};

use super::SubscriptionCounts;
use super::scan::SCAN_PAGE;
use crate::{DurableResult, Engine};

/// A wake also lists the links without pending messages if there are at most this many links.
const ALL_LINKS_MAX: usize = 100;

/// The values of `last_error` that no delivery causes.
const WRITE_ERROR: &str = "the server cannot write to its log";
const LIMIT_ERROR: &str = "new streams cause no wake: the bucket is at --max-subscription-links";

/// A wake as its worker gets it.
#[derive(Debug, Clone)]
pub struct Lease {
    /// The subscription.
    pub name: SubscriptionName,
    /// Its definition.
    pub definition: Arc<Definition>,
    /// The wake.
    pub fence: Fence,
    /// In the order of their names.
    pub links: Vec<Link>,
}

/// A subscription without its links.
#[derive(Debug)]
pub struct SubscriptionStatus {
    /// The subscription.
    pub name: SubscriptionName,
    /// Its definition.
    pub definition: Arc<Definition>,
    /// The state of its wakes.
    pub progress: Progress,
    /// The number of streams that cause a wake.
    pub pending_streams: usize,
    /// Since when streams are pending without a cursor having moved.
    pub pending_since: Option<NodeTime>,
    /// Why pending messages are not being processed, if that is so.
    pub last_error: Option<String>,
}

/// The values of the metrics.
#[derive(Debug)]
pub struct SubscriptionStats {
    /// The number of subscriptions.
    pub subscriptions: usize,
    /// Those that have skipped a stream at the limit of links.
    pub over_limit: usize,
    /// The links of all buckets.
    pub links: usize,
    /// Webhook requests in progress.
    pub in_flight: usize,
    /// What has happened since the start.
    pub counts: SubscriptionCounts,
    /// The longest time for which a subscription has had pending streams without acknowledging any.
    /// Paused subscriptions do not count.
    pub oldest_pending_ms: u64,
}

impl Engine {
    /// A result that depends on entries of any shard.
    pub fn after_whole_log<T>(&self, value: Result<T, Refusal>) -> DurableResult<T> {
        self.when_durable(value, self.store.enqueued())
    }

    /// The published keys that sign webhooks. The last one is the current one.
    pub fn webhook_keys(&self) -> DurableResult<Vec<WebhookKey>> {
        let state = &self.shard(KeyId::shard()).lock().state;
        self.when_durable(Ok(state.webhook_keys(self.now().node).to_vec()), state.keys_touched())
    }

    /// The current state of a subscription, which may not be durable.
    pub fn subscription_now(&self, name: &SubscriptionName) -> Result<SubscriptionStatus, Refusal> {
        let tracker = self.subscriptions.tracker.lock();
        let no = tracker.number(name);
        let tracked = no.and_then(|no| tracker.tracked.get(&no));
        let pending_streams = tracked.map_or(0, |tracked| tracked.pending.len());
        let write_error = tracked.filter(|tracked| tracked.has_write_error).map(|_| WRITE_ERROR);
        let limit_error = no.filter(|no| tracker.over_limit.contains(*no)).map(|_| LIMIT_ERROR);
        self.with_subscription(name, |found| {
            let error = write_error.or(found.progress.problem()).filter(|_| pending_streams > 0);
            SubscriptionStatus {
                name: name.clone(),
                definition: Arc::clone(&found.definition),
                progress: found.progress.clone(),
                pending_streams,
                pending_since: tracked.and_then(|tracked| tracked.pending.since),
                last_error: limit_error.or(error).map(str::to_owned),
            }
        })
    }

    /// How much of its limits for subscriptions and for links a bucket uses.
    pub fn subscription_quotas(&self, bucket: &BucketId) -> [Quota; 2] {
        let [mut subscriptions, links] = self.subscriptions.tracker.lock().quotas(bucket);
        let counters = self.bucket_counters(bucket.as_str());
        if let Some(own) = counters.and_then(|it| it.limit(Limit::Subscriptions)) {
            subscriptions.limit = usize::try_from(own).unwrap_or(usize::MAX);
        }
        [subscriptions, links]
    }

    /// The first `limit` subscriptions whose ids begin with `prefix` and follow `after`. They may
    /// not be durable.
    pub fn subscription_names_now(
        &self,
        bucket: &BucketId,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<SubscriptionName>, Refusal> {
        let shard = self.shard(bucket.shard()).lock();
        let ids = shard.state.bucket(bucket)?.subscription_ids_from(prefix.max(after));
        let ids = ids.skip_while(|id| *id == after).take_while(|id| id.starts_with(prefix));
        Ok(ids
            .filter_map(|id| SubscriptionName::new(bucket.clone(), id).ok())
            .take(limit)
            .collect())
    }

    /// Some links after the name `after`, and the name after which more may follow. They may not be
    /// durable.
    pub fn links_now(
        &self,
        name: &SubscriptionName,
        after: &str,
    ) -> Result<(Vec<Link>, Option<String>), Refusal> {
        let LinkPage { names, next } = self.link_page(name, after, SCAN_PAGE)?;
        let links = self.links_of(name, &names)?;
        Ok((links.into_iter().map(|link| self.with_retention(link)).collect(), next))
    }

    fn links_of(
        &self,
        name: &SubscriptionName,
        streams: &[StreamName],
    ) -> Result<Vec<Link>, Refusal> {
        let tails: Vec<_> =
            streams.iter().map(|stream| (stream, self.tail_named(stream))).collect();
        self.with_subscription(name, |found| {
            tails.iter().filter_map(|(stream, tail)| found.link_of(stream, tail.as_ref())).collect()
        })
    }

    fn with_retention(&self, link: Link) -> Link {
        let Some(id) = link.stream else { return link };
        self.with_stream(id, |stream| link.clone().with_retention(stream)).unwrap_or(link)
    }

    /// The first `limit` explicit links of a subscription after `after`. They may not be durable.
    pub fn explicit_links_now(
        &self,
        name: &SubscriptionName,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Vec<StreamName> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let found = self.with_subscription(name, |found| {
            found.explicit.range::<StreamName, _>(range).take(limit).cloned().collect()
        });
        found.unwrap_or_default()
    }

    /// The values of the metrics.
    pub fn subscription_stats(&self) -> SubscriptionStats {
        let tracker = self.subscriptions.tracker.lock();
        let active = tracker.tracked.values().filter(|tracked| !tracked.is_paused);
        let oldest = active.filter_map(|tracked| tracked.pending.since).min();
        SubscriptionStats {
            subscriptions: tracker.tracked.len(),
            over_limit: tracker.over_limit.len(),
            links: tracker.buckets.values().map(|bucket| bucket.links).sum(),
            in_flight: tracker.queue.in_flight(),
            counts: tracker.counts,
            oldest_pending_ms: oldest.map_or(0, |since| self.now().node.0.saturating_sub(since.0)),
        }
    }

    /// The lowest cursor on a stream, and its subscription.
    pub(crate) fn slowest_subscription(&self, id: StreamId) -> Option<(Offset, SubscriptionName)> {
        let tail = self.tail_of(id)?;
        let tracker = self.subscriptions.tracker.lock();
        let mut subscriptions = Vec::new();
        tracker.linking(&tail.name, &mut subscriptions);
        let cursors = subscriptions.iter().filter_map(|no| {
            let name = &tracker.tracked.get(no)?.name;
            let link = self.with_subscription(name, |found| found.link_at(&tail)).ok()??;
            Some((link.acked.unwrap_or_default(), name))
        });
        cursors.min().map(|(cursor, name)| (cursor, name.clone()))
    }

    /// The wake of a subscription, if a worker has its lease.
    pub(super) fn lease(&self, name: &SubscriptionName) -> Option<Lease> {
        let mut others = self.idle_links(name);
        // Any other offset must be an announced one, which belongs to one incarnation.
        others.retain(|link| link.tail == Offset::ZERO);
        let lease = self.with_subscription(name, |found| {
            let Progress { generation, wake, .. } = &found.progress;
            let wake = wake.as_ref().filter(|wake| wake.lease_until.is_some())?;
            let announced = found.announced.iter().filter_map(|tail| found.link_at(tail));
            let links = others.into_iter().chain(announced).map(|link| (link.name.clone(), link));
            Some(Lease {
                name: name.clone(),
                definition: Arc::clone(&found.definition),
                fence: Fence { wake_id: wake.id.to_string(), generation: *generation },
                links: links.collect::<BTreeMap<_, _>>().into_values().collect(),
            })
        });
        let lease = lease.ok()??;
        let links = lease.links.into_iter().map(|link| self.with_retention(link)).collect();
        Some(Lease { links, ..lease })
    }

    /// The links without pending messages that a wake lists.
    fn idle_links(&self, name: &SubscriptionName) -> Vec<Link> {
        let size = PageSize { links: ALL_LINKS_MAX, candidates: ALL_LINKS_MAX };
        let Ok(LinkPage { names, next: None }) = self.link_page(name, "", size) else {
            return Vec::new();
        };
        let mut links = self.links_of(name, &names).unwrap_or_default();
        links.retain(|link| !link.has_pending());
        links
    }

    /// The tails that a new wake announces: `pending`, then those of the idle links. Workers may
    /// acknowledge all of them, and that must not move the cursor of a later incarnation.
    pub(super) fn announcement(
        &self,
        name: &SubscriptionName,
        mut pending: Vec<Tail>,
    ) -> Vec<Tail> {
        if !pending.is_empty() {
            let idle = self.idle_links(name).into_iter();
            pending.extend(idle.filter_map(|link| self.tail_named(&link.name)));
        }
        pending
    }

    pub(super) fn link_page(
        &self,
        name: &SubscriptionName,
        after: &str,
        size: PageSize,
    ) -> Result<LinkPage, Refusal> {
        let state = &self.shard(name.bucket().shard()).lock().state;
        let bucket = state.bucket(name.bucket())?;
        Ok(state.subscription(name)?.link_page(name.bucket(), bucket, after, size))
    }

    /// Reads a stream under the lock of its shard. `None` if it has ended.
    pub(super) fn with_stream<T>(
        &self,
        id: StreamId,
        read: impl FnOnce(&Stream) -> T,
    ) -> Option<T> {
        let shard = self.shard(id.shard()).lock();
        shard.state.stream(id).filter(|stream| !stream.is_soft_deleted()).map(read)
    }

    /// The retention boundary of a stream. It is beyond all offsets if the stream has ended.
    pub(super) fn readable_from(&self, id: StreamId) -> Offset {
        self.with_stream(id, Stream::retained).unwrap_or(Offset(u64::MAX))
    }

    pub(super) fn tail_of(&self, id: StreamId) -> Option<Tail> {
        self.shard(id.shard()).lock().state.stream(id)?.current_tail()
    }

    pub(super) fn tail_named(&self, name: &StreamName) -> Option<Tail> {
        self.shard(name.shard()).lock().state.find(name)?.current_tail()
    }
}
