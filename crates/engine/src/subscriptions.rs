//! Drives subscriptions: finds their pending streams, and submits wakes and the ends of leases when
//! they are due. The [`Tracker`] has only derived state, which each start rebuilds from tails and
//! cursors. All commands on subscriptions pass through it. It is locked before any shard.
//!
//! ```text
//! commit ─► changed streams ─► pending.rs ─┬─► timer ─► advance ─┬─► event in the wake stream
//!                                          │                     └─► queue.rs ─► webhook request
//!                                          └─► pool.rs ─► waiting claim
//! ```

mod delivery;
mod discarded;
mod expiries;
mod failing;
mod links;
mod patterns;
mod pending;
mod pending_messages;
mod pool;
mod positions;
mod queue;
mod requests;
mod retries;
mod scan;
mod views;
mod wake_streams;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use headwater_core::command::Command;
use headwater_core::ids::{
    BucketId, Lsn, NodeTime, Offset, StreamId, StreamName, SubscriptionName,
};
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::subscription::{Due, Quota, SubscriptionCommand, Verb};
use headwater_core::values::{Definition, Destination, Progress, Subscription};
use headwater_format::hash::IdHash;
use parking_lot::Mutex;
use tokio::sync::Notify;

pub use self::delivery::Delivery;
use self::discarded::EndedCursors;
use self::failing::FailingWebhooks;
pub use self::links::{Acknowledged, Wake};
use self::patterns::PatternIndex;
use self::pending::{FanOut, Pending};
pub use self::pending_messages::{PendingMessages, Uncounted};
pub use self::pool::{
    AckedLeases, ClaimedByName, LastStall, PoolStats, PoolStream, PoolWake, WaitingClaim,
    WaitingNameClaim,
};
use self::pool::{Pool, Rotation};
pub use self::positions::Unlocated;
use self::queue::DeliveryQueue;
use self::retries::Deferral;
use self::scan::Scans;
pub use self::views::{SubscriptionHealth, SubscriptionStats, SubscriptionStatus};
use self::wake_streams::WakeStreams;
use super::changes::{self, ChangeSet};
use super::clock::NodeClock;
use super::name_index::NameIndex;
use super::shards::Shards;
use super::timers::Timers;
use super::{EngineError, Log, OtherMemory, Recording, SubmitOptions, Usage, Writer};

/// How many due subscriptions one step advances.
const TIMERS_A_STEP: usize = 64;

/// How long a subscription pauses after its entry could not be written, in milliseconds.
const FAILED_WRITE_REST_MS: u64 = 1_000;

/// The limits for the subscriptions of a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SubscriptionLimits {
    /// The most subscriptions of a bucket: 409.
    pub subscriptions_max: usize,
    /// The most links of a bucket's subscriptions: 409. At the limit, new streams that only match
    /// a pattern cause no wake until links are removed.
    pub links_max: usize,
    /// The most webhook requests at a time. Further ones wait. One receiver gets at most half.
    pub deliveries_max: usize,
}

impl Default for SubscriptionLimits {
    fn default() -> Self {
        Self { subscriptions_max: 200_000, links_max: 4_000_000, deliveries_max: 2_048 }
    }
}

/// Changed streams that the tracker has not taken yet, and the log position up to which none is
/// missing. `None` while there is no subscription.
type Incoming = Mutex<Option<(ChangeSet, Lsn)>>;

/// The subscriptions of all buckets.
pub struct Subscriptions {
    shards: Arc<Shards>,
    clock: Arc<NodeClock>,
    log: Arc<Log>,
    /// Wakes the notifier thread.
    signal: Arc<Notify>,
    tracker: Mutex<Tracker>,
    incoming: Arc<Incoming>,
    waiting_claims: Arc<AtomicUsize>,
}

/// The number of one incarnation of a subscription, within this process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
struct SubscriptionNo(u64);

struct Tracker {
    shards: Arc<Shards>,
    clock: Arc<NodeClock>,
    log: Arc<Log>,
    writer: Arc<Writer>,
    usage: Arc<Usage>,
    incoming: Arc<Incoming>,
    limits: SubscriptionLimits,
    random: Random,
    buckets: HashMap<BucketId, TrackedBucket>,
    tracked: HashMap<SubscriptionNo, Tracked, IdHash>,
    last_no: SubscriptionNo,
    /// Subscriptions by their explicit links.
    explicit: NameIndex<SubscriptionNo>,
    /// Removed links stay in `explicit` until the changes up to this position are matched. One of
    /// those may end a stream that still has a cursor.
    unlinked: BTreeMap<(SubscriptionNo, StreamName), Lsn>,
    wake_streams: WakeStreams,
    fan_out: FanOut,
    scans: Scans,
    /// Subscriptions that have skipped a stream at the limit of links.
    over_limit: Timers<SubscriptionNo, NodeTime>,
    /// When [`Tracker::advance`] is due.
    timers: Timers<SubscriptionNo, NodeTime>,
    queue: DeliveryQueue<SubscriptionNo>,
    rotation: Rotation,
    failing: FailingWebhooks,
    ended_cursors: EndedCursors,
    counts: SubscriptionCounts,
    /// Whether [`crate::Engine::allow_alarms`] has succeeded since the start.
    accepts_alarms: bool,
}

/// Random numbers that follow from a seed.
struct Random {
    seed: u128,
}

impl Random {
    fn next(&mut self) -> u64 {
        self.seed = self.seed.wrapping_add(1 << 64);
        let mut bytes = [0; 8];
        blake3::Hasher::new().update(&self.seed.to_le_bytes()).finalize_xof().fill(&mut bytes);
        u64::from_le_bytes(bytes)
    }
}

/// The subscriptions of one bucket.
#[derive(Default)]
struct TrackedBucket {
    numbers: HashMap<SubscriptionName, SubscriptionNo>,
    patterns: PatternIndex<SubscriptionNo>,
    /// Their stored links, and their pending streams that have no cursor yet.
    links: usize,
}

/// The derived state of one subscription.
struct Tracked {
    name: SubscriptionName,
    definition: Arc<Definition>,
    is_paused: bool,
    /// The names under which it is in [`Tracker::explicit`].
    indexed: BTreeSet<StreamName>,
    stored_links: usize,
    /// What [`OtherMemory`] has counted for its stored state.
    memory_bytes: usize,
    pending: Pending,
    pool: Option<Box<Pool>>,
    /// The generation of the newest webhook request, while that waits for its response.
    in_flight: Option<u64>,
    deferral: Option<Box<Deferral>>,
    /// [`Delivery::response`] of the last failure. It is not stored, since it is foreign data.
    last_response: Option<String>,
    /// The start of the event of its wake, while that is unclaimed.
    unclaimed: Option<(StreamId, Offset)>,
    /// Whether its last entry could not be written.
    has_write_error: bool,
    /// Streams that have ended, and whose cursors could not be removed yet.
    stale_cursors: Vec<StreamId>,
    /// The last stream that it has skipped at the limit of links.
    skipped: Option<StreamId>,
}

/// What has happened since the start.
#[derive(Debug, Clone, Copy, Default)]
pub struct SubscriptionCounts {
    /// Webhook requests.
    pub webhooks: DeliveryCounts,
    /// Appends to wake streams.
    pub wake_events: DeliveryCounts,
    /// Leases that pools have begun.
    pub leases: u64,
    /// Leases that have expired.
    pub expired_leases: u64,
    /// Leases that have ended as stalls.
    pub stalls: u64,
    /// Alarms whose streams have expired.
    pub expired_alarms: u64,
    /// Pending bytes that retention has discarded, once for each subscription.
    pub trimmed_bytes: u64,
    /// Pending bytes of streams that were deleted or have expired, once for each subscription.
    pub deleted_bytes: u64,
}

/// Deliveries of one type.
#[derive(Debug, Clone, Copy, Default)]
pub struct DeliveryCounts {
    /// All deliveries.
    pub attempted: u64,
    /// The deliveries that have failed.
    pub failed: u64,
}

impl Subscriptions {
    /// Wake ids and jitter are derived from `seed`, so that a simulation can be repeated.
    pub(super) fn new(
        shards: Arc<Shards>,
        clock: Arc<NodeClock>,
        log: Arc<Log>,
        writer: Arc<Writer>,
        usage: Arc<Usage>,
        signal: Arc<Notify>,
        seed: u128,
    ) -> Self {
        let incoming = Arc::default();
        let tracker = Mutex::new(Tracker {
            shards: Arc::clone(&shards),
            clock: Arc::clone(&clock),
            log: Arc::clone(&log),
            writer,
            usage,
            incoming: Arc::clone(&incoming),
            limits: SubscriptionLimits::default(),
            random: Random { seed },
            buckets: HashMap::new(),
            tracked: HashMap::default(),
            last_no: SubscriptionNo(0),
            explicit: NameIndex::default(),
            unlinked: BTreeMap::new(),
            wake_streams: WakeStreams::default(),
            fan_out: FanOut::default(),
            scans: Scans::default(),
            over_limit: Timers::default(),
            timers: Timers::default(),
            queue: DeliveryQueue::default(),
            rotation: Rotation::default(),
            failing: FailingWebhooks::default(),
            ended_cursors: EndedCursors::default(),
            counts: SubscriptionCounts::default(),
            accepts_alarms: false,
        });
        Self { shards, clock, log, signal, tracker, incoming, waiting_claims: Arc::default() }
    }

    pub(super) fn add(&self, changes: ChangeSet, position: Lsn) {
        let Some((incoming, complete_to)) = &mut *self.incoming.lock() else { return };
        *complete_to = position;
        if incoming.is_empty() {
            *incoming = changes;
        } else {
            changes::merge(incoming, changes.into_values());
        }
    }

    /// Reads a subscription under the lock of its shard. It may not be durable.
    pub fn with<T>(
        &self,
        name: &SubscriptionName,
        read: impl FnOnce(&Subscription) -> T,
    ) -> Result<T, Refusal> {
        self.shards.with_subscription(name, read)
    }

    /// Begins to drive the stored subscriptions.
    pub fn start(&self, limits: SubscriptionLimits) {
        let mut tracker = self.tracker.lock();
        tracker.limits = limits;
        for shard in self.shards.all() {
            let shard = shard.lock();
            let is_own = |name: &SubscriptionName| !shard.state.is_foreign(name.bucket().as_str());
            let names: Vec<_> = shard.state.subscription_names().filter(is_own).collect();
            drop(shard);
            for name in &names {
                let no = tracker.track(name);
                tracker.scans.after_start(name.bucket(), no);
                tracker.load_expiry(no);
                tracker.defer_if_overdue(no);
            }
        }
    }

    /// Does one step of the background work of subscriptions. Returns whether more is left.
    pub fn drive(&self) -> bool {
        let mut tracker = self.tracker.lock();
        tracker.match_changes();
        let is_busy = tracker.scan_any() || !tracker.fan_out.is_finished();
        let now = self.clock.now().node;
        for _ in 0..TIMERS_A_STEP {
            if let Some(no) = tracker.failing.pop_early(now) {
                tracker.retry_early(no);
            }
            let Some(no) = tracker.timers.pop(now) else { return is_busy };
            tracker.advance(no);
            if tracker.outdated_alarms(no).next().is_some() {
                // Requests get the tracker between the steps of a burst of alarms.
                break;
            }
        }
        true
    }

    /// The time until [`Self::drive`] has a timer to serve, if there is one.
    pub fn until_next_timer(&self) -> Option<Duration> {
        let next = self.tracker.lock().timers.next()?;
        Some(Duration::from_millis(next.0.saturating_sub(self.clock.now().node.0)))
    }

    /// Stops driving the subscriptions that were deleted or have moved with their bucket.
    pub(super) fn remove_bucket(&self, bucket: &BucketId) {
        let mut tracker = self.tracker.lock();
        let numbers = tracker.buckets.get(bucket).map(|found| found.numbers.clone());
        let has_moved = self.shards.get(bucket.shard()).state.is_foreign(bucket.as_str());
        for name in numbers.unwrap_or_default().keys() {
            // Bucket and subscription may have been created again meanwhile.
            if has_moved || self.shards.with_subscription(name, |_| ()).is_err() {
                tracker.untrack(name);
            }
        }
        if has_moved {
            // Their workers have to learn of the new cluster.
            tracker.rotation.wake_claims();
        }
    }
}

impl Tracker {
    fn number(&self, name: &SubscriptionName) -> Option<SubscriptionNo> {
        self.buckets.get(name.bucket())?.numbers.get(name).copied()
    }

    /// The use of the limits for subscriptions and for links.
    fn quotas(&self, bucket: &BucketId) -> [Quota; 2] {
        let found = self.buckets.get(bucket);
        let (subscriptions, links) =
            found.map_or((0, 0), |found| (found.numbers.len(), found.links));
        [
            Quota { used: subscriptions, limit: self.limits.subscriptions_max },
            Quota { used: links, limit: self.limits.links_max },
        ]
    }

    /// Adds the subscriptions that may link a stream to `found`, each once.
    fn linking(&self, name: &StreamName, found: &mut Vec<SubscriptionNo>) {
        let Some(bucket) = self.buckets.get(name.bucket_str()) else { return };
        found.extend(self.explicit.matching(name).flatten());
        bucket.patterns.candidates(name.local().as_bytes(), &mut |no| {
            if self.tracked.get(&no).is_some_and(|tracked| !tracked.indexed.contains(name)) {
                found.push(no);
            }
        });
    }

    /// Adds a stored subscription. A scan has to find what was appended before.
    fn track(&mut self, name: &SubscriptionName) -> SubscriptionNo {
        self.untrack(name);
        self.last_no.0 += 1;
        let (no, now) = (self.last_no, self.clock.now().node);
        let tracked = self.shards.with_subscription(name, |subscription| Tracked {
            name: name.clone(),
            definition: Arc::clone(&subscription.definition),
            is_paused: false,
            indexed: subscription.explicit.clone(),
            stored_links: 0,
            memory_bytes: 0,
            pending: Pending::default(),
            pool: Pool::of(subscription, &self.usage, now).map(Box::new),
            in_flight: None,
            deferral: None,
            last_response: None,
            unclaimed: None,
            has_write_error: false,
            stale_cursors: Vec::new(),
            skipped: None,
        });
        let Ok(tracked) = tracked else { return no };
        self.incoming.lock().get_or_insert_default();
        let bucket = self.buckets.entry(name.bucket().clone()).or_default();
        bucket.numbers.insert(name.clone(), no);
        if let Some(pattern) = &tracked.definition.config.pattern {
            bucket.patterns.insert(pattern, no);
        }
        for stream in &tracked.indexed {
            self.explicit.insert_name(stream, no);
        }
        if let Some(stream) = tracked.definition.config.wake_stream() {
            self.wake_streams.add(stream);
        }
        if tracked.pool.is_some() {
            self.timers.set(no, NodeTime(0));
        }
        self.tracked.insert(no, tracked);
        self.refresh(name);
        no
    }

    fn untrack(&mut self, name: &SubscriptionName) {
        if let Some(no) = self.number(name) {
            self.leave_rotation(no);
        }
        let Some(bucket) = self.buckets.get_mut(name.bucket()) else { return };
        let found = bucket.numbers.remove(name).and_then(|no| self.tracked.remove_entry(&no));
        let Some((no, tracked)) = found else { return };
        let config = &tracked.definition.config;
        if let Some(pattern) = &config.pattern {
            bucket.patterns.remove(pattern, no);
        }
        bucket.links -= tracked.stored_links + tracked.pending.new_links();
        self.usage.other_memory.change_subscription(tracked.memory_bytes, 0);
        self.usage.other_memory.change_new_links(tracked.pending.new_links(), 0);
        if bucket.numbers.is_empty() {
            self.buckets.remove(name.bucket());
        }
        for stream in &tracked.indexed {
            self.explicit.remove_name(stream, no);
        }
        match &config.destination {
            Destination::Webhook(url) => self.queue.remove(name.bucket(), url, no),
            Destination::WakeStream(stream) => self.wake_streams.remove(stream),
            Destination::Pool => {}
        }
        if let Some(event) = tracked.unclaimed {
            self.wake_streams.unclaimed.remove(&event);
        }
        self.failing.remove(no);
        self.over_limit.cancel(no);
        self.timers.cancel(no);
        if self.tracked.is_empty() {
            *self.incoming.lock() = None;
        }
    }

    /// Updates what is derived from the stored state of a subscription.
    fn refresh(&mut self, name: &SubscriptionName) -> Option<()> {
        let bucket = self.buckets.get_mut(name.bucket())?;
        let no = *bucket.numbers.get(name)?;
        let tracked = self.tracked.get_mut(&no)?;
        let refreshed = self.shards.with_subscription(name, |found| {
            let before = std::mem::replace(&mut tracked.stored_links, found.link_count());
            bucket.links = bucket.links + tracked.stored_links - before;
            let memory_bytes = OtherMemory::of_subscription(found);
            self.usage.other_memory.change_subscription(tracked.memory_bytes, memory_bytes);
            tracked.memory_bytes = memory_bytes;
            (tracked.is_paused, tracked.has_write_error) = (found.progress.is_paused, false);
            let before = std::mem::replace(&mut tracked.definition, Arc::clone(&found.definition));
            if let Destination::Webhook(url) = &before.config.destination
                && !Arc::ptr_eq(&before, &found.definition)
            {
                self.queue.remove(name.bucket(), url, no);
            }
            match &found.definition.config.destination {
                Destination::Webhook(url) if found.progress.failures > 0 && !tracked.is_paused => {
                    self.failing.insert(no, url);
                }
                _ => self.failing.remove(no),
            }
            let event = found.progress.wake.as_ref().and_then(|wake| wake.event.as_ref());
            let event = event.map(|event| (event.stream, event.range.start));
            if let Some(before) = std::mem::replace(&mut tracked.unclaimed, event) {
                self.wake_streams.unclaimed.remove(&before);
            }
            self.wake_streams.unclaimed.extend(event.map(|event| (event, no)));
        });
        refreshed.ok()
    }

    /// Submits a command. Its result is not durable yet.
    fn submit(
        &mut self,
        name: &SubscriptionName,
        verb: Verb,
        recording: Option<&Recording>,
    ) -> Result<Result<(), Refusal>, EngineError> {
        let [subscriptions, mut links] = self.quotas(name.bucket());
        if let Verb::Seek(positions) = &verb
            && let Some(tracked) = self.number(name).and_then(|no| self.tracked.get(&no))
        {
            // These streams count already, although they have no cursor yet.
            let streams = positions.iter().filter_map(|position| position.tail.as_ref());
            let counted = streams.filter(|tail| tracked.pending.is_new_link(tail.stream)).count();
            links.used = links.used.saturating_sub(counted);
        }
        if matches!(&verb, Verb::Seek(to) if self.seek_sets_first_alarm(name, to, links)) {
            return Ok(Err(SubscriptionRefusal::FirstAlarm.into()));
        }
        let random = self.random.next();
        let command =
            SubscriptionCommand { name: name.clone(), verb, random, subscriptions, links };
        let outcome = self
            .writer
            .submit_with(
                &Command::Subscription(Box::new(command)),
                SubmitOptions::recorded(recording),
            )?
            .outcome;
        self.refresh(name);
        Ok(outcome.receipt()?.map(drop))
    }

    /// Submits a command for which no client waits, and sets the timer for the step after it.
    /// Returns the progress after the command, if that was accepted.
    fn submit_own(&mut self, no: SubscriptionNo, verb: Verb) -> Option<Progress> {
        let name = self.tracked.get(&no)?.name.clone();
        let failures =
            self.shards.with_subscription(&name, |found| found.progress.failures).ok()?;
        self.timers.set(no, NodeTime(0));
        match self.submit(&name, verb, None) {
            Ok(Err(refusal)) if refusal.is_of_placement() => {
                self.timers.set(no, self.clock.now().node.plus(FAILED_WRITE_REST_MS));
                return None;
            }
            Ok(decided) => decided.ok()?,
            Err(fault) => {
                let fault = fault.message();
                tracing::warn!(fault, "a subscription waits after a failed write");
                self.timers.set(no, self.clock.now().node.plus(FAILED_WRITE_REST_MS));
                self.tracked.get_mut(&no)?.has_write_error = true;
                return None;
            }
        }
        let progress = self.shards.with_subscription(&name, |found| found.progress.clone()).ok()?;
        if progress.failures > failures {
            self.count_failure(no, progress.problem());
        }
        Some(progress)
    }

    /// Does what is due for a subscription, or sets its timer.
    fn advance(&mut self, no: SubscriptionNo) {
        if self.remove_stale_cursors(no).is_none() {
            return;
        }
        if self.pool(no).is_some() {
            self.advance_pool(no);
            return;
        }
        if self.store_expiry(no).is_none() || self.advance_retry(no).is_break() {
            return;
        }
        let Some(tracked) = self.tracked.get(&no) else { return };
        let is_event_lost =
            tracked.unclaimed.is_some_and(|(id, at)| at < self.shards.readable_from(id));
        let found = self.shards.with_subscription(&tracked.name, |found| {
            let Progress { wake, generation, .. } = &found.progress;
            let is_unanswered = wake.is_some() && tracked.in_flight == Some(*generation);
            let due = found.due(tracked.pending.backlog(), is_event_lost, self.clock.now());
            (due, is_unanswered, found.progress.lease_until())
        });
        let Ok((due, is_unanswered, lease_until)) = found else { return };
        // The end of the scan advances the subscription again.
        let needs_scan = tracked.pending.is_empty() || tracked.pending.expiries().is_some();
        let is_unknown = needs_scan && self.scans.is_running(no);
        let end = match (due, &tracked.definition.config.destination) {
            (Due::ExpireLease, _) => Verb::ExpireLease { is_unanswered },
            _ if is_unknown => return,
            (Due::EndUnclaimed(stall), _) => Verb::EndUnclaimed(stall),
            (Due::Reset, _) => Verb::Reset,
            (Due::Wait(until), _) => return self.wait(no, until),
            (Due::Deliver, Destination::Pool) => return,
            (Due::Deliver, Destination::WakeStream(_)) => {
                self.append_wake_event(no);
                return;
            }
            (Due::Deliver, Destination::Webhook(url)) => {
                // The wake begins when it leaves the queue, so that its lease does not run there.
                if !is_unanswered {
                    self.queue.push(tracked.name.bucket(), url, no);
                }
                return self.wait(no, lease_until);
            }
        };
        let left = (due == Due::ExpireLease).then(|| self.unacknowledged(no));
        if self.submit_own(no, end).is_some() {
            if let Some(left) = left {
                self.note_expiry(no, left);
            }
            // The next wake begins now, or a claim could begin it without its event.
            self.advance(no);
        }
    }

    fn wait(&mut self, no: SubscriptionNo, until: Option<NodeTime>) {
        match until {
            Some(until) => self.timers.set(no, until),
            None => self.timers.cancel(no),
        }
    }
}

#[cfg(test)]
mod tests;
