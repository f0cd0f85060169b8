//! Drives subscriptions: finds their pending streams, and submits wakes and the ends of leases when
//! they are due. The [`Tracker`] has only derived state, which each start rebuilds from tails and
//! cursors. All commands on subscriptions pass through it. It is locked before any shard.
//!
//! ```text
//! commit ─► changed streams ─► pending.rs ─► timer ─► advance ─┬─► event in the wake stream
//!                                                              └─► queue.rs ─► webhook request
//! ```

mod delivery;
mod pending;
mod queue;
mod requests;
mod views;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use headwater_core::command::Command;
use headwater_core::ids::{BucketId, NodeTime, StreamName, SubscriptionName};
use headwater_core::refusal::Refusal;
use headwater_core::subscription::{Due, Quota, SubscriptionCommand, Verb};
use headwater_core::values::{Definition, Destination, Subscription};
use headwater_format::hash::IdHash;
use parking_lot::Mutex;

pub(crate) use self::delivery::Delivery;
use self::pending::{FanOut, Pending, Scan};
use self::queue::DeliveryQueue;
pub(crate) use self::views::{Lease, SubscriptionStatus};
use super::changes::ChangeSet;
use super::name_index::NameIndex;
use super::timers::Timers;
use super::{Engine, EngineError};
use crate::random;

/// How many due subscriptions one step advances.
const TIMERS_A_STEP: usize = 64;

/// How long a subscription pauses after its entry could not be written, in milliseconds.
const FAILED_WRITE_REST_MS: u64 = 1_000;

/// The limits for the subscriptions of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SubscriptionLimits {
    /// The most subscriptions: 409.
    pub subscriptions_max: usize,
    /// The most links of all subscriptions: 409. At the limit, new streams that only match a
    /// pattern cause no wake until links are removed.
    pub links_max: usize,
    /// The most webhook requests at a time. Further ones wait. One receiver gets at most half.
    pub deliveries_max: usize,
}

impl Default for SubscriptionLimits {
    fn default() -> Self {
        Self { subscriptions_max: 200_000, links_max: 4_000_000, deliveries_max: 2_048 }
    }
}

/// The engine's state for subscriptions.
#[derive(Default)]
pub(super) struct Subscriptions {
    tracker: Mutex<Tracker>,
    /// Changed streams that the tracker has not taken yet. `None` while there is no subscription.
    incoming: Mutex<Option<ChangeSet>>,
}

impl Subscriptions {
    pub(super) fn add(&self, changes: ChangeSet) {
        match &mut *self.incoming.lock() {
            Some(incoming) if incoming.is_empty() => *incoming = changes,
            Some(incoming) => incoming.extend(changes),
            None => {}
        }
    }
}

/// The number of one incarnation of a subscription, within this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
struct SubscriptionNo(u64);

#[derive(Default)]
struct Tracker {
    limits: SubscriptionLimits,
    numbers: HashMap<BucketId, HashMap<SubscriptionName, SubscriptionNo>>,
    tracked: HashMap<SubscriptionNo, Tracked, IdHash>,
    last_no: SubscriptionNo,
    /// Subscriptions by their explicit links, and by the prefixes of their patterns.
    index: NameIndex<SubscriptionNo>,
    fan_out: FanOut,
    /// Subscriptions whose links all have to be checked.
    scans: BTreeMap<SubscriptionNo, Scan>,
    /// Subscriptions that have skipped a stream at the limit of links.
    over_limit: Timers<SubscriptionNo, NodeTime>,
    /// When [`Tracker::advance`] is due.
    timers: Timers<SubscriptionNo, NodeTime>,
    queue: DeliveryQueue<SubscriptionNo>,
    /// The stored links of all subscriptions, and their pending streams that have no cursor yet.
    links: usize,
    webhooks: DeliveryCounts,
    wake_events: DeliveryCounts,
}

/// The derived state of one subscription.
struct Tracked {
    name: SubscriptionName,
    definition: Arc<Definition>,
    /// The names under which it is in the index.
    indexed: BTreeSet<StreamName>,
    stored_links: usize,
    pending: Pending,
    /// The generation of the newest webhook request, while that waits for its response.
    in_flight: Option<u64>,
    /// Why the last delivery has failed.
    last_error: Option<String>,
}

/// Deliveries since the start.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct DeliveryCounts {
    pub(crate) attempted: u64,
    pub(crate) failed: u64,
}

impl Engine {
    /// Begins to drive the stored subscriptions.
    pub(crate) fn start_subscriptions(&self, limits: SubscriptionLimits) {
        let mut tracker = self.subscriptions.tracker.lock();
        tracker.limits = limits;
        for shard in &self.shards {
            let names: Vec<_> = shard.lock().state.subscription_names().collect();
            for name in &names {
                tracker.track(self, name);
            }
        }
    }

    /// Does one step of the background work of subscriptions. Returns whether more is left.
    pub(crate) fn drive_subscriptions(&self) -> bool {
        let mut tracker = self.subscriptions.tracker.lock();
        let is_busy = tracker.find_pending(self);
        let now = self.now().node;
        for _ in 0..TIMERS_A_STEP {
            let Some(no) = tracker.timers.pop(now) else { return is_busy };
            tracker.advance(self, no);
        }
        true
    }

    /// Stops driving the subscriptions that were deleted with their bucket.
    pub(super) fn untrack_subscriptions(&self, bucket: &BucketId) {
        let mut tracker = self.subscriptions.tracker.lock();
        for name in tracker.numbers.get(bucket).cloned().unwrap_or_default().keys() {
            // Bucket and subscription may have been created again meanwhile.
            if self.with_subscription(name, |_| ()).is_err() {
                tracker.untrack(self, name);
            }
        }
    }

    /// Reads a subscription under the lock of its shard.
    fn with_subscription<T>(
        &self,
        name: &SubscriptionName,
        read: impl FnOnce(&Subscription) -> T,
    ) -> Result<T, Refusal> {
        self.shard(name.bucket().shard()).lock().state.subscription(name).map(read)
    }
}

impl Tracker {
    fn number(&self, name: &SubscriptionName) -> Option<SubscriptionNo> {
        self.numbers.get(name.bucket())?.get(name).copied()
    }

    fn link_quota(&self) -> Quota {
        Quota { used: self.links, limit: self.limits.links_max }
    }

    /// Adds a stored subscription. Its scan finds what was appended before it was in the index.
    fn track(&mut self, engine: &Engine, name: &SubscriptionName) {
        self.untrack(engine, name);
        let tracked = engine.with_subscription(name, |subscription| Tracked {
            name: name.clone(),
            definition: Arc::clone(&subscription.definition),
            indexed: subscription.explicit.clone(),
            stored_links: subscription.link_count(),
            pending: Pending::default(),
            in_flight: None,
            last_error: None,
        });
        let Ok(tracked) = tracked else { return };
        engine.subscriptions.incoming.lock().get_or_insert_default();
        self.last_no.0 += 1;
        let no = self.last_no;
        if let Some(pattern) = &tracked.definition.config.pattern {
            self.index.insert_prefix(name.bucket(), pattern.prefix(), no);
        }
        for stream in &tracked.indexed {
            self.index.insert_name(stream, no);
        }
        self.links += tracked.stored_links;
        self.numbers.entry(name.bucket().clone()).or_default().insert(name.clone(), no);
        self.tracked.insert(no, tracked);
        self.scans.insert(no, Scan::default());
    }

    fn untrack(&mut self, engine: &Engine, name: &SubscriptionName) {
        let Some(numbers) = self.numbers.get_mut(name.bucket()) else { return };
        let found = numbers.remove(name).and_then(|no| self.tracked.remove_entry(&no));
        let Some((no, tracked)) = found else { return };
        if numbers.is_empty() {
            self.numbers.remove(name.bucket());
        }
        let config = &tracked.definition.config;
        if let Some(pattern) = &config.pattern {
            self.index.remove_prefix(name.bucket(), pattern.prefix(), no);
        }
        for stream in &tracked.indexed {
            self.index.remove_name(stream, no);
        }
        if let Destination::Webhook(url) = &config.destination {
            self.queue.remove(url, no);
        }
        self.links -= tracked.stored_links + tracked.pending.new_links();
        self.scans.remove(&no);
        self.over_limit.cancel(no);
        self.timers.cancel(no);
        if self.tracked.is_empty() {
            *engine.subscriptions.incoming.lock() = None;
        }
    }

    /// Submits a command. Its result is not durable yet.
    fn submit(
        &mut self,
        engine: &Engine,
        name: &SubscriptionName,
        verb: Verb,
    ) -> Result<Result<(), Refusal>, EngineError> {
        let command = SubscriptionCommand {
            name: name.clone(),
            verb,
            random: random::number(),
            subscriptions: Quota { used: self.tracked.len(), limit: self.limits.subscriptions_max },
            links: self.link_quota(),
        };
        let outcome = engine.submit(&Command::Subscription(Box::new(command)))?.outcome;
        if let Some(tracked) = self.number(name).and_then(|no| self.tracked.get_mut(&no)) {
            let links = engine.with_subscription(name, Subscription::link_count).unwrap_or(0);
            self.links = self.links + links - std::mem::replace(&mut tracked.stored_links, links);
        }
        Ok(outcome.decided().map(drop))
    }

    /// Submits a command for which no client waits, and sets the timer for the step after it.
    /// Returns whether the command was accepted.
    fn submit_own(&mut self, engine: &Engine, no: SubscriptionNo, verb: Verb) -> bool {
        let Some(name) = self.tracked.get(&no).map(|tracked| tracked.name.clone()) else {
            return false;
        };
        let submitted = self.submit(engine, &name, verb);
        let mut next = NodeTime(0);
        if let Err(fault) = &submitted {
            tracing::warn!(
                fault = fault.message(),
                "a subscription is paused after a failed write"
            );
            next = engine.now().node.plus(FAILED_WRITE_REST_MS);
        }
        self.timers.set(no, next);
        matches!(submitted, Ok(Ok(())))
    }

    /// Does what is due for a subscription, or sets its timer.
    fn advance(&mut self, engine: &Engine, no: SubscriptionNo) {
        let Some(tracked) = self.tracked.get(&no) else { return };
        let progress = engine.with_subscription(&tracked.name, |found| found.progress.clone());
        let Ok(progress) = progress else { return };
        let is_unanswered =
            progress.wake.is_some() && tracked.in_flight == Some(progress.generation);
        let due = progress.due(!tracked.pending.is_empty(), engine.now().node);
        let next = match (due, &tracked.definition.config.destination) {
            (Due::Wait(until), _) => until,
            (Due::ExpireLease, _) => {
                let has_failed =
                    is_unanswered && progress.wake.is_some_and(|wake| !wake.is_delivered);
                if !self.submit_own(engine, no, Verb::ExpireLease { is_unanswered }) {
                    return;
                }
                if has_failed {
                    self.count_failure(no, "no response before the end of the lease".into());
                }
                // The next wake begins now, or a claim could begin it without its event.
                return self.advance(engine, no);
            }
            (Due::Deliver, Destination::WakeStream(_)) => {
                return self.append_wake_event(engine, no);
            }
            (Due::Deliver, Destination::Webhook(url)) => {
                // The wake begins when it leaves the queue, so that its lease does not run there.
                if !is_unanswered {
                    self.queue.push(url, no);
                }
                progress.lease_until()
            }
        };
        if let Some(next) = next {
            self.timers.set(no, next);
        }
    }
}

#[cfg(test)]
mod tests;
