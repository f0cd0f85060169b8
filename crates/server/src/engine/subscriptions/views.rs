//! Reads subscriptions for responses, webhooks and metrics.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use headwater_core::access::KeyId;
use headwater_core::ids::{BucketId, Offset, StreamId, StreamName, SubscriptionName};
use headwater_core::refusal::Refusal;
use headwater_core::subscription::{Fence, Link, LinkPage};
use headwater_core::values::{Definition, Progress, Tail, WebhookKey};

use super::DeliveryCounts;
use crate::engine::{DurableResult, Engine};

/// A wake also lists the links without pending messages if there are at most this many links.
const ALL_LINKS_MAX: usize = 100;

/// A wake as its worker gets it.
#[derive(Debug)]
pub(crate) struct Lease {
    pub(crate) name: SubscriptionName,
    pub(crate) definition: Arc<Definition>,
    pub(crate) fence: Fence,
    /// In the order of their names.
    pub(crate) links: Vec<Link>,
}

/// A subscription without its links.
#[derive(Debug)]
pub(crate) struct SubscriptionStatus {
    pub(crate) name: SubscriptionName,
    pub(crate) definition: Arc<Definition>,
    pub(crate) progress: Progress,
    pub(crate) pending_streams: usize,
    /// Why the last delivery since the start has failed.
    pub(crate) last_error: Option<String>,
}

/// The values of the metrics.
#[derive(Debug)]
pub(crate) struct SubscriptionStats {
    pub(crate) subscriptions: usize,
    pub(crate) links: usize,
    pub(crate) in_flight: usize,
    pub(crate) webhooks: DeliveryCounts,
    pub(crate) wake_events: DeliveryCounts,
    /// The longest time for which a subscription has had pending streams without acknowledging any.
    pub(crate) oldest_pending_ms: u64,
}

impl Engine {
    /// A result that depends on entries of any shard.
    pub(crate) fn after_whole_log<T>(&self, value: Result<T, Refusal>) -> DurableResult<T> {
        self.when_durable(value, self.store.enqueued())
    }

    /// The published keys that sign webhooks. The last one is the current one.
    pub(crate) fn webhook_keys(&self) -> DurableResult<Vec<WebhookKey>> {
        let state = &self.shard(KeyId::shard()).lock().state;
        self.when_durable(Ok(state.webhook_keys(self.now().node).to_vec()), state.keys_touched())
    }

    /// The current state of a subscription, which may not be durable.
    pub(crate) fn subscription_now(
        &self,
        name: &SubscriptionName,
    ) -> Result<SubscriptionStatus, Refusal> {
        let tracker = self.subscriptions.tracker.lock();
        let tracked = tracker.number(name).and_then(|no| tracker.tracked.get(&no));
        self.with_subscription(name, |found| SubscriptionStatus {
            name: name.clone(),
            definition: Arc::clone(&found.definition),
            progress: found.progress.clone(),
            pending_streams: tracked.map_or(0, |tracked| tracked.pending.len()),
            last_error: tracked.and_then(|tracked| tracked.last_error.clone()),
        })
    }

    /// The first `limit` subscriptions whose ids begin with `prefix` and follow `after`. They may
    /// not be durable.
    pub(crate) fn subscription_names_now(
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

    /// The links among the next `limit` candidates after the name `after`, and the name after which
    /// more follow. They may not be durable.
    pub(crate) fn links_now(
        &self,
        name: &SubscriptionName,
        after: &str,
        limit: usize,
    ) -> Result<(Vec<Link>, Option<String>), Refusal> {
        let LinkPage { names, next } = self.link_page(name, after, limit)?;
        let tails: Vec<_> = names.iter().map(|stream| (stream, self.tail_named(stream))).collect();
        self.with_subscription(name, |found| {
            let links =
                tails.iter().filter_map(|(stream, tail)| found.link_of(stream, tail.as_ref()));
            (links.collect(), next)
        })
    }

    /// The first `limit` explicit links of a subscription after `after`. They may not be durable.
    pub(crate) fn explicit_links_now(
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

    pub(crate) fn subscription_stats(&self) -> SubscriptionStats {
        let tracker = self.subscriptions.tracker.lock();
        let oldest = tracker.tracked.values().filter_map(|tracked| tracked.pending.since).min();
        SubscriptionStats {
            subscriptions: tracker.tracked.len(),
            links: tracker.links,
            in_flight: tracker.queue.in_flight(),
            webhooks: tracker.webhooks,
            wake_events: tracker.wake_events,
            oldest_pending_ms: oldest.map_or(0, |since| self.now().node.0.saturating_sub(since.0)),
        }
    }

    /// The lowest cursor on a stream, and its subscription.
    pub(in crate::engine) fn slowest_subscription(
        &self,
        id: StreamId,
    ) -> Option<(Offset, SubscriptionName)> {
        let tail = self.tail_of(id)?;
        let tracker = self.subscriptions.tracker.lock();
        let cursors = tracker.index.matching(&tail.name).flatten().filter_map(|no| {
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
        lease.ok()?
    }

    /// The links without pending messages that a wake lists.
    fn idle_links(&self, name: &SubscriptionName) -> Vec<Link> {
        let (mut links, more) = self.links_now(name, "", ALL_LINKS_MAX).unwrap_or_default();
        links.retain(|link| more.is_none() && !link.has_pending());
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
            let idle = self.idle_links(name).into_iter().filter(|link| link.tail > Offset::ZERO);
            pending.extend(idle.filter_map(|link| self.tail_named(&link.name)));
        }
        pending
    }

    pub(super) fn link_page(
        &self,
        name: &SubscriptionName,
        after: &str,
        limit: usize,
    ) -> Result<LinkPage, Refusal> {
        let state = &self.shard(name.bucket().shard()).lock().state;
        let bucket = state.bucket(name.bucket())?;
        Ok(state.subscription(name)?.link_page(name.bucket(), bucket, after, limit))
    }

    pub(super) fn tail_of(&self, id: StreamId) -> Option<Tail> {
        self.shard(id.shard()).lock().state.stream(id)?.current_tail()
    }

    pub(super) fn tail_named(&self, name: &StreamName) -> Option<Tail> {
        self.shard(name.shard()).lock().state.find(name)?.current_tail()
    }
}
