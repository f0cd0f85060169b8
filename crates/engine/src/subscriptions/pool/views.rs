//! Reads pools for responses and metrics. What is read here may not be durable.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use headwater_core::ids::{NodeTime, Offset, Revision, StreamName, SubscriptionName, WallTime};
use headwater_core::refusal::Refusal;
use headwater_core::subscription::{Link, LinkType};
use headwater_core::values::Subscription;

use super::Pool;
use super::stalls::{LastStall, Stalls};
use crate::subscriptions::{Subscriptions, Tracker};

/// The most due alarms whose streams are listed as active. Many alarms can have one time, and must
/// not push the failing streams off the first page.
const ACTIVE_ALARMS_MAX: usize = 100;

/// The state of one stream in a pool.
#[derive(Debug, Clone)]
pub struct PoolStream {
    /// The worker that has the lease of its name, and the time of the claim.
    pub holder: Option<(Arc<str>, NodeTime)>,
    /// See [`super::PoolWake::attempt`].
    pub attempt: u64,
    /// How its last stall since its last progress has ended, if that is still known.
    pub last_stall: Option<LastStall>,
    /// The delay that its worker has asked for at that stall.
    pub retry_after_ms: Option<u64>,
    /// The time of its alarm.
    pub alarm: Option<WallTime>,
}

/// The values of the metrics, for all pools.
#[derive(Debug, Default)]
pub struct PoolStats {
    /// Running leases.
    pub leases: usize,
    /// The age of the oldest one. A handler that hangs keeps its lease.
    pub oldest_lease_ms: u64,
    /// Streams that wait for a claim. Paused pools do not count.
    pub ready_streams: usize,
    /// Streams with repeated stalls, unless their handlers have only asked for a delay.
    pub failing_streams: usize,
    /// Claims that wait for a stream.
    pub waiting_claims: usize,
    /// Alarms, whether they are due or not.
    pub alarms: usize,
    /// For how long the oldest one has been due. Paused pools do not count.
    pub alarm_late_ms: u64,
}

impl Subscriptions {
    /// The state of each of `links` in a pool.
    pub fn pool_streams_now(&self, name: &SubscriptionName, links: &[Link]) -> Vec<PoolStream> {
        let tracker = self.tracker.lock();
        let Some(stalls) = tracker.stalls_of(name) else { return Vec::new() };
        let of = |pool: &Subscription, link: &Link| PoolStream {
            holder: pool.leases.of(&link.name).map(|it| (Arc::clone(&it.holder), it.since)),
            attempt: link.stream.map_or(1, |id| stalls.attempt(id)),
            last_stall: link.stream.and_then(|id| stalls.last(id)).cloned(),
            retry_after_ms: link.stream.and_then(|id| stalls.retry_after_ms(id)),
            alarm: link.stream.and_then(|id| pool.alarm_of(id)),
        };
        let all = |pool: &Subscription| links.iter().map(|link| of(pool, link)).collect();
        self.shards.with_subscription(name, all).unwrap_or_default()
    }

    /// The first `limit` streams after the name `after` that are leased, have stalled, or have one
    /// of the oldest due alarms. A lease outlasts its stream, which is then listed like a missing
    /// one.
    pub fn active_links_now(
        &self,
        name: &SubscriptionName,
        after: &str,
        limit: usize,
    ) -> Result<Vec<Link>, Refusal> {
        let tracker = self.tracker.lock();
        let start = [name.bucket().as_str(), after].join("/");
        let mut names: BTreeSet<StreamName> = self.shards.with_subscription(name, |pool| {
            pool.leases.names_after(&start).take(limit).cloned().collect()
        })?;
        let stalled = tracker.stalls_of(name).into_iter().flat_map(Stalls::names);
        let pool = tracker.pool_named(name).into_iter();
        let due = pool.flat_map(|pool| pool.alarms.due_streams()).take(ACTIVE_ALARMS_MAX);
        let late: Vec<_> = due.filter_map(|id| Some(self.shards.tail_of(id)?.name)).collect();
        for stream in stalled.chain(&late).filter(|stream| stream.local() > after) {
            names.insert(stream.clone());
            if names.len() > limit {
                names.pop_last();
            }
        }
        drop(tracker);
        let link = |stream: StreamName| {
            let found = self.shards.links_of(name, std::slice::from_ref(&stream))?.pop();
            Ok(found.map_or_else(|| missing(stream), |link| self.shards.with_state(link)))
        };
        names.into_iter().map(link).collect()
    }

    /// Whether a claim waits for a stream of any pool.
    pub fn has_waiting_claims(&self) -> bool {
        self.waiting_claims.load(Ordering::Relaxed) > 0
    }
}

impl Tracker {
    fn pool_named(&self, name: &SubscriptionName) -> Option<&Pool> {
        self.tracked.get(&self.number(name)?)?.pool.as_deref()
    }

    fn stalls_of(&self, name: &SubscriptionName) -> Option<&Stalls> {
        Some(&self.pool_named(name)?.stalls)
    }

    pub(in crate::subscriptions) fn pool_stats(&self) -> PoolStats {
        let (mut stats, now) = (PoolStats::default(), self.clock.now());
        for tracked in self.tracked.values() {
            let Some(pool) = &tracked.pool else { continue };
            let stored = self.shards.with_subscription(&tracked.name, |pool| {
                (pool.leases.all().next().map(|lease| lease.since), pool.alarms.len())
            });
            let (since, alarms) = stored.unwrap_or_default();
            let age_ms = since.map_or(0, |since| now.node.0.saturating_sub(since.0));
            let late_ms =
                pool.alarms.late_ms(now.wall).filter(|_| !(tracked.is_paused || now.is_paused));
            stats.alarms += alarms;
            stats.alarm_late_ms = stats.alarm_late_ms.max(late_ms.unwrap_or(0));
            stats.oldest_lease_ms = stats.oldest_lease_ms.max(age_ms);
            stats.leases += pool.deadlines.len();
            stats.ready_streams += if tracked.is_paused { 0 } else { pool.queue.ready_count() };
            stats.failing_streams += pool.stalls.failing_count();
            stats.waiting_claims += pool.queue.waiting_claims();
        }
        let by_name = self.rotation.all_claims().map(|it| it.count.load(Ordering::Relaxed));
        stats.waiting_claims += by_name.sum::<usize>();
        stats
    }
}

fn missing(name: StreamName) -> Link {
    Link {
        name,
        stream: None,
        kind: LinkType::Glob,
        acked: None,
        tail: Offset::ZERO,
        retained: None,
        revision: Revision::ORIGINAL,
    }
}
