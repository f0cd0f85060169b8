//! Reads subscriptions for responses, webhooks and metrics.

use std::ops::Bound;
use std::sync::Arc;

use headwater_core::access::KeyId;
use headwater_core::ids::{BucketId, NodeTime, Offset, StreamId, StreamName, SubscriptionName};
use headwater_core::limits::Limit;
use headwater_core::refusal::Refusal;
use headwater_core::stream::rule::SlowestCursor;
use headwater_core::subscription::{Link, LinkPage, Quota};
use headwater_core::values::{Definition, Progress, WebhookKey};

use super::expiries::Expiries;
use super::pool::PoolStats;
use super::scan::SCAN_PAGE;
use super::{SubscriptionCounts, Subscriptions, Tracked, Tracker};
use crate::DurableResult;

/// The values of `last_error` that no delivery causes.
const WRITE_ERROR: &str = "the server cannot write to its log";
const LIMIT_ERROR: &str = "new streams cause no wake: the bucket is at --max-subscription-links";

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
    /// Since when streams are pending without a cursor having moved. In a pool, since when the
    /// first one has been waiting for a lease, or lagging.
    pub pending_since: Option<NodeTime>,
    /// The end of the delay after a failure, if the subscription is waiting for that.
    pub next_attempt: Option<NodeTime>,
    /// The number of leases of a pool.
    pub leased_streams: usize,
    /// The number of alarms of a pool.
    pub alarms: usize,
    /// For how many milliseconds the oldest of them has been due, if it is.
    pub alarm_late_ms: Option<u64>,
    /// Whether pending messages are not being processed. One expired lease does not show that.
    pub has_failed: bool,
    /// Why that is so, and at which stream a lease has expired.
    pub last_error: Option<String>,
    /// The error of the failing stream that `last_error` names. It is kept apart, because the text
    /// of a worker can quote credentials.
    pub stall_error: Option<Box<str>>,
    /// The beginning of the receiver's response, if that is the cause of `last_error`.
    pub last_response: Option<String>,
}

/// Whether some subscriptions fail or are behind.
#[derive(Debug, Default)]
pub struct SubscriptionHealth {
    /// The failing streams of pools, and the pending streams of other subscriptions that have the
    /// status `failed`.
    pub failing_streams: usize,
    /// See [`SubscriptionStats::oldest_pending_ms`]. `None` if nothing is pending.
    pub oldest_pending_ms: Option<u64>,
}

/// The values of the metrics.
#[derive(Debug)]
pub struct SubscriptionStats {
    /// The number of subscriptions.
    pub subscriptions: usize,
    /// The subscriptions that have skipped a stream at the limit of links.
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
    /// The values for pools.
    pub pools: PoolStats,
}

impl Subscriptions {
    /// The published keys that sign webhooks. The last one is the current one.
    pub fn webhook_keys(&self) -> DurableResult<Vec<WebhookKey>> {
        let state = &self.shards.get(KeyId::shard()).state;
        self.log.when_durable(
            Ok(state.webhook_keys(self.clock.now().node).to_vec()),
            state.keys_touched(),
        )
    }

    /// The current state of a subscription, which may not be durable.
    pub fn status_now(&self, name: &SubscriptionName) -> Result<SubscriptionStatus, Refusal> {
        self.status_in(&self.tracker.lock(), name)
    }

    fn status_in(
        &self,
        tracker: &Tracker,
        name: &SubscriptionName,
    ) -> Result<SubscriptionStatus, Refusal> {
        let no = tracker.number(name);
        let tracked = no.and_then(|no| tracker.tracked.get(&no));
        let pending_streams = tracked.map_or(0, |tracked| tracked.pending.len());
        let write_error = tracked.filter(|tracked| tracked.has_write_error).map(|_| WRITE_ERROR);
        let limit_error = no.filter(|no| tracker.over_limit.contains(*no)).map(|_| LIMIT_ERROR);
        self.shards.with_subscription(name, |found| {
            let mut progress = found.progress.clone();
            if let Some(retry) =
                tracked.and_then(|tracked| tracked.deferral.as_ref()?.retry.as_ref())
            {
                progress.record(retry);
            }
            let error = write_error.or(progress.problem()).filter(|_| pending_streams > 0);
            let is_of_delivery =
                error.is_some() && progress.failures > 0 && limit_error.or(write_error).is_none();
            let expiries = tracked
                .and_then(|tracked| tracked.pending.expiries())
                .filter(|_| pending_streams > 0);
            let pool = tracked.and_then(|tracked| tracked.pool.as_ref());
            let failing = pool.and_then(|pool| pool.last_error());
            let (failing, stall_error) =
                failing.filter(|_| limit_error.or(error).is_none()).unzip();
            let problem = limit_error.or(error).or(failing.as_deref());
            let will_retry = pending_streams > 0 && progress.problem().is_some();
            let next_attempt = match pool {
                Some(pool) => pool.next_attempt(),
                None => progress.next_attempt().filter(|_| will_retry),
            };
            SubscriptionStatus {
                name: name.clone(),
                definition: Arc::clone(&found.definition),
                pending_streams,
                pending_since: tracked.and_then(Tracked::pending_since),
                next_attempt,
                leased_streams: found.leases.count(),
                alarms: found.alarms.len(),
                alarm_late_ms: pool.and_then(|pool| pool.alarm_late_ms(self.clock.now().wall)),
                has_failed: problem.is_some() || expiries.is_some_and(Expiries::are_repeated),
                last_error: describe(problem, expiries.and_then(Expiries::newest_suspect)),
                stall_error: stall_error.flatten().map(Box::from),
                last_response: tracked
                    .filter(|_| is_of_delivery)
                    .and_then(|it| it.last_response.clone()),
                progress,
            }
        })
    }

    /// The health of all subscriptions.
    pub fn health(&self) -> SubscriptionHealth {
        let tracker = self.tracker.lock();
        self.health_among(&tracker, tracker.tracked.values())
    }

    /// The health of the subscriptions of a bucket.
    pub fn health_of(&self, bucket: &BucketId) -> SubscriptionHealth {
        let tracker = self.tracker.lock();
        let numbers = tracker.buckets.get(bucket).into_iter().flat_map(|it| it.numbers.values());
        self.health_among(&tracker, numbers.filter_map(|no| tracker.tracked.get(no)))
    }

    fn health_among<'a>(
        &self,
        tracker: &Tracker,
        all: impl Iterator<Item = &'a Tracked> + Clone,
    ) -> SubscriptionHealth {
        let failing = |tracked: &Tracked| match &tracked.pool {
            Some(pool) => pool.failing_streams(),
            None if tracked.is_paused || tracked.pending.is_empty() => 0,
            None => match self.status_in(tracker, &tracked.name) {
                Ok(status) if status.has_failed => status.pending_streams,
                _ => 0,
            },
        };
        let oldest_pending_ms = self.oldest_pending_ms(all.clone());
        SubscriptionHealth { failing_streams: all.map(failing).sum(), oldest_pending_ms }
    }

    fn oldest_pending_ms<'a>(&self, all: impl Iterator<Item = &'a Tracked>) -> Option<u64> {
        let since = all.filter(|it| !it.is_paused).filter_map(Tracked::pending_since).min()?;
        Some(self.clock.now().node.0.saturating_sub(since.0))
    }

    /// How much of its limits for subscriptions and for links a bucket uses.
    pub fn quotas(&self, bucket: &BucketId) -> [Quota; 2] {
        let tracker = self.tracker.lock();
        let [mut subscriptions, links] = tracker.quotas(bucket);
        let counters = tracker.usage.counters(bucket.as_str());
        if let Some(own) = counters.and_then(|it| it.limit(Limit::Subscriptions)) {
            subscriptions.limit = usize::try_from(own).unwrap_or(usize::MAX);
        }
        [subscriptions, links]
    }

    /// The first `limit` subscriptions whose ids begin with `prefix` and follow `after`. They may
    /// not be durable.
    pub fn names_now(
        &self,
        bucket: &BucketId,
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Result<Vec<SubscriptionName>, Refusal> {
        let shard = self.shards.get(bucket.shard());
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
        let LinkPage { names, next } = self.shards.link_page(name, after, SCAN_PAGE)?;
        let links = self.shards.links_of(name, &names)?;
        Ok((links.into_iter().map(|link| self.shards.with_state(link)).collect(), next))
    }

    /// Whether an ack of these positions would move a cursor. That may not be durable.
    pub fn would_advance(
        &self,
        name: &SubscriptionName,
        acks: &[(StreamName, Offset)],
    ) -> Result<bool, Refusal> {
        for (stream, offset) in acks {
            let links = self.shards.links_of(name, std::slice::from_ref(stream))?;
            let mut links = links.into_iter().map(|link| self.shards.with_state(link));
            // An offset beyond the tail is that of a stream which has been deleted since.
            if links
                .any(|link| link.read_from().unwrap_or_default() < *offset && *offset <= link.tail)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The first `limit` explicit links of a subscription after `after`. They may not be durable.
    pub fn explicit_links_now(
        &self,
        name: &SubscriptionName,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Vec<StreamName> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let found = self.shards.with_subscription(name, |found| {
            found.explicit.range::<StreamName, _>(range).take(limit).cloned().collect()
        });
        found.unwrap_or_default()
    }

    /// The values of the metrics.
    pub fn stats(&self) -> SubscriptionStats {
        let tracker = self.tracker.lock();
        SubscriptionStats {
            subscriptions: tracker.tracked.len(),
            over_limit: tracker.over_limit.len(),
            links: tracker.buckets.values().map(|bucket| bucket.links).sum(),
            in_flight: tracker.queue.in_flight(),
            counts: tracker.counts,
            pools: tracker.pool_stats(),
            oldest_pending_ms: self.oldest_pending_ms(tracker.tracked.values()).unwrap_or(0),
        }
    }

    /// The lowest cursor on a stream, and its subscription.
    pub(crate) fn slowest(&self, id: StreamId) -> Option<SlowestCursor> {
        let tail = self.shards.tail_of(id)?;
        let tracker = self.tracker.lock();
        let mut subscriptions = Vec::new();
        tracker.linking(&tail.name, &mut subscriptions);
        let cursors = subscriptions.iter().filter_map(|no| {
            let name = &tracker.tracked.get(no)?.name;
            let link = self.shards.with_subscription(name, |found| found.link_at(&tail)).ok()??;
            Some((link.acked.unwrap_or_default(), name))
        });
        cursors.min().map(|(offset, name)| SlowestCursor { offset, name: name.clone() })
    }
}

impl Tracked {
    fn pending_since(&self) -> Option<NodeTime> {
        self.pool.as_ref().map_or(self.pending.since, |pool| pool.pending_since())
    }
}

/// The text of `last_error`.
fn describe(problem: Option<&str>, suspect: Option<&StreamName>) -> Option<String> {
    let Some(stream) = suspect.map(StreamName::local) else { return problem.map(str::to_owned) };
    let expiry = format!("a lease has expired before the stream \"{stream}\" was acknowledged");
    Some(match problem {
        Some(problem) => format!("{problem}; {expiry}"),
        None => expiry,
    })
}
