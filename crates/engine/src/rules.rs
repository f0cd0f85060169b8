//! Applies retention rules, in bounded steps of the maintenance thread. A stream is checked shortly
//! after each change, and whenever more of its messages reach an age of its rule.

mod default_waits;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use headwater_core::command::Command;
use headwater_core::ids::{Boundary, NodeTime, Offset, Record, StreamId, WallTime};
use headwater_core::state::{ClockStep, wall_at};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::stream::rule::{Boundaries, RuleCheck, RuleVerdict, SlowestCursor};
use headwater_core::values::WaitsFor;
use headwater_storage::Error;
use parking_lot::Mutex;

use self::default_waits::DefaultWaits;
use super::changes::ChangeSet;
use super::clock::NodeClock;
use super::shards::Shards;
use super::timers::Timers;
use super::{EngineError, Log, Subscriptions, Usage, Writer};

/// The time from a change to the check, in milliseconds. A busy stream is trimmed this often.
const CHECK_DELAY_MS: u64 = 1_000;

/// A stream that waits for a subscription is checked again after this fraction of its wait so far,
/// and at the latest after the time in milliseconds.
const RECHECK_FRACTION: u64 = 8;
const RECHECK_MS_MAX: u64 = 60_000;

/// The time until the next attempt after a failed read or write, in milliseconds.
const RETRY_MS: u64 = 10_000;

/// How many streams one step checks, and how many may wait for the log.
const STREAMS_A_STEP: usize = 128;
const PREPARED_MAX: usize = 4_096;

/// No further check of a step begins after this many milliseconds. A check may wait for downloads.
const STEP_MS_MAX: u64 = 200;

/// The default wait for subscriptions ends when the disk or the quota of the bucket is this full,
/// in percent. Writes would soon be refused otherwise, which is what a limit of size should
/// prevent.
const FULL_PERCENT: u128 = 80;

/// How often the disk and the quotas are compared with that percentage, in milliseconds.
const LOOK_AT_SPACE_MS: u64 = 500;

/// Applies the retention rules of all streams.
pub struct Rules {
    shards: Arc<Shards>,
    clock: Arc<NodeClock>,
    log: Arc<Log>,
    writer: Arc<Writer>,
    usage: Arc<Usage>,
    subscriptions: Arc<Subscriptions>,
    /// Locked before any shard.
    checks: Mutex<Checks>,
}

/// The streams with retention rules that need a check.
#[derive(Default)]
struct Checks {
    timers: Timers<StreamId, NodeTime>,
    /// Checks that run once the state that they have copied is durable: only then can storage find
    /// its messages.
    prepared: VecDeque<RuleCheck>,
    /// The streams whose rule waits for a snapshot, and for a subscription, each since when.
    waiting: [HashMap<StreamId, NodeTime>; 2],
    default_waits: DefaultWaits,
    /// When to look next whether the streams of `default_waits` lack space.
    next_look_at_space: Option<NodeTime>,
    snapshot_grace_ms: u64,
}

impl Checks {
    fn schedule(&mut self, id: StreamId, at: NodeTime) {
        self.timers.set_earlier(id, at);
    }

    /// Records what the rule of a stream waits for. Acks cause no check, so this schedules one.
    fn note_wait(&mut self, id: StreamId, waits_for: Option<&WaitsFor>, now: NodeTime) {
        let [for_snapshot, for_subscription] = &mut self.waiting;
        let since = for_snapshot.remove(&id).or(for_subscription.remove(&id)).unwrap_or(now);
        self.default_waits.remove(id);
        match waits_for {
            None | Some(WaitsFor::SnapshotGrace) => {}
            Some(WaitsFor::Snapshot) => drop(for_snapshot.insert(id, since)),
            Some(WaitsFor::Subscription(_)) => {
                for_subscription.insert(id, since);
                let pause = now.0.saturating_sub(since.0) / RECHECK_FRACTION;
                self.schedule(id, now.plus(pause.clamp(CHECK_DELAY_MS, RECHECK_MS_MAX)));
            }
        }
    }
}

impl Rules {
    pub(super) fn new(
        shards: Arc<Shards>,
        clock: Arc<NodeClock>,
        log: Arc<Log>,
        writer: Arc<Writer>,
        usage: Arc<Usage>,
        subscriptions: Arc<Subscriptions>,
    ) -> Self {
        Self { shards, clock, log, writer, usage, subscriptions, checks: Mutex::default() }
    }

    /// Checks a stream at `at` or earlier.
    pub(super) fn schedule(&self, id: StreamId, at: NodeTime) {
        self.checks.lock().schedule(id, at);
    }

    /// Sets the first checks after a recovery.
    pub(super) fn adopt(&self, timers: Timers<StreamId, NodeTime>) {
        self.checks.lock().timers = timers;
    }

    /// The streams that will be checked, in order.
    pub(super) fn scheduled(&self) -> Vec<StreamId> {
        self.checks.lock().timers.iter().map(|(_, id)| id).collect()
    }

    /// Sets how long rules keep the messages that a new snapshot covers.
    pub fn set_snapshot_grace(&self, ms: u64) {
        self.checks.lock().snapshot_grace_ms = ms;
    }

    /// The number of streams whose rule waits for a snapshot, and for a subscription.
    pub fn waiting(&self) -> [usize; 2] {
        self.checks.lock().waiting.each_ref().map(HashMap::len)
    }

    /// Schedules the checks of changed streams.
    pub(super) fn add(&self, changes: &ChangeSet) {
        let mut with_rule = changes.values().filter(|change| change.has_rule).peekable();
        if with_rule.peek().is_some() && !self.clock.now().is_paused {
            let (at, mut checks) = (self.clock.now().node.plus(CHECK_DELAY_MS), self.checks.lock());
            with_rule.for_each(|change| checks.schedule(change.id, at));
        }
    }

    /// Does one step. Returns false if there was nothing to do.
    pub(super) fn apply(&self) -> bool {
        if self.clock.now().is_paused {
            return false;
        }
        self.end_waits_without_space();
        let prepared = (0..STREAMS_A_STEP).take_while(|_| self.prepare_check()).count();
        let until = self.clock.now().node.plus(STEP_MS_MAX);
        let checked = (0..STREAMS_A_STEP)
            .take_while(|at| (*at == 0 || self.clock.now().node < until) && self.run_check())
            .count();
        prepared + checked > 0
    }

    /// Schedules the checks of the streams whose default wait has to end for a lack of space. Other
    /// streams can take that space, and a stream that has waited for long is rarely checked.
    fn end_waits_without_space(&self) {
        let now = self.clock.now().node;
        let buckets = {
            let mut checks = self.checks.lock();
            if checks.next_look_at_space.is_some_and(|at| now < at) {
                return;
            }
            checks.next_look_at_space = Some(now.plus(LOOK_AT_SPACE_MS));
            checks.default_waits.buckets()
        };
        let is_disk_full = !buckets.is_empty() && self.is_disk_nearly_full();
        for bucket in buckets {
            if is_disk_full || self.is_quota_nearly_full(bucket.as_str()) {
                let mut checks = self.checks.lock();
                for id in checks.default_waits.take(&bucket) {
                    checks.schedule(id, now);
                }
            }
        }
    }

    /// Copies the state of a stream whose timer is due. Returns false if there is none.
    fn prepare_check(&self) -> bool {
        let now = self.clock.now().node;
        let mut checks = self.checks.lock();
        let due = if checks.prepared.len() < PREPARED_MAX { checks.timers.pop(now) } else { None };
        let Some(id) = due else { return false };
        match self
            .shards
            .get(id.shard())
            .state
            .stream(id)
            .and_then(|stream| stream.rule_check(now, checks.snapshot_grace_ms))
        {
            Some(check) => checks.prepared.push_back(check),
            None => checks.note_wait(id, None, now),
        }
        true
    }

    /// Runs the oldest prepared check. Returns false if there is none, or if it has to wait.
    fn run_check(&self) -> bool {
        let is_durable = |check: &mut RuleCheck| check.metadata.lsn <= self.log.store.durable();
        let Some(check) = self.checks.lock().prepared.pop_front_if(is_durable) else {
            return false;
        };
        let (id, verdict) = (check.metadata.id, self.apply_rule(&check));
        let (now, mut checks) = (self.clock.now().node, self.checks.lock());
        let state = &mut self.shards.get(id.shard()).state;
        // A later change has scheduled its own check.
        let Some(stream) = state.stream(id).filter(|stream| stream.rule() == check.rule) else {
            return true;
        };
        match verdict {
            // A check that deletes does not trim. If a write has kept the stream, a trim may be
            // overdue, so the next check follows at once.
            Ok(RuleVerdict { apply: Some(apply), .. }) if apply.is_cancelled_deletion(stream) => {
                let again = stream.rule_check(now, checks.snapshot_grace_ms);
                checks.prepared.extend(again);
            }
            Ok(RuleVerdict { waits_for, next_check, .. }) => {
                checks.note_wait(id, waits_for.as_ref(), now);
                if matches!(waits_for, Some(WaitsFor::Subscription(_)))
                    && check.rule.max_unacked_age.is_none()
                {
                    checks.default_waits.insert(id, check.metadata.name.bucket());
                }
                state.note_rule_wait(id, waits_for);
                if let Some(at) = next_check {
                    checks.schedule(id, at.max(now.plus(CHECK_DELAY_MS)));
                }
            }
            Err(fault) => {
                let (stream, fault) = (stream.name.key(), fault.message());
                tracing::warn!(stream, fault, "a retention rule has failed and will be retried");
                checks.schedule(id, now.plus(RETRY_MS));
            }
        }
        true
    }

    fn apply_rule(&self, check: &RuleCheck) -> Result<RuleVerdict, EngineError> {
        let stored =
            StoredStream { log: &self.log, shards: &self.shards, metadata: &check.metadata };
        let verdict = check.run(self.awaited_cursor(check), &stored)?;
        if let Some(apply) = verdict.apply.clone() {
            self.writer.submit(&Command::ApplyRule(apply))?;
        }
        Ok(verdict)
    }

    /// The cursor for which a rule may wait.
    fn awaited_cursor(
        &self,
        RuleCheck { metadata, rule, .. }: &RuleCheck,
    ) -> Option<SlowestCursor> {
        rule.max_unacked_age.or(rule.default_wait())?;
        let slowest = self.subscriptions.slowest(metadata.id)?;
        let lacks_space =
            || self.is_disk_nearly_full() || self.is_quota_nearly_full(metadata.name.bucket_str());
        (rule.max_unacked_age.is_some() || !lacks_space()).then_some(slowest)
    }

    fn is_disk_nearly_full(&self) -> bool {
        let store = &self.log.store;
        let disk = store.disk_bytes().ok().zip(store.available().ok());
        disk.is_some_and(|(size, free)| is_nearly_full(size.saturating_sub(free), size))
    }

    fn is_quota_nearly_full(&self, bucket: &str) -> bool {
        self.usage.bytes_and_limit(bucket).is_some_and(|(used, size)| is_nearly_full(used, size))
    }
}

fn is_nearly_full(used: u64, size: u64) -> bool {
    u128::from(used) * 100 >= u128::from(size) * FULL_PERCENT
}

struct StoredStream<'a> {
    log: &'a Log,
    shards: &'a Shards,
    metadata: &'a StreamMetadata,
}

impl Boundaries for StoredStream<'_> {
    type Error = Error;

    fn start_of(&self, record: Record) -> Result<Offset, Error> {
        self.log.start_of(self.metadata, record)
    }

    fn floor(&self, offset: Offset) -> Result<Boundary, Error> {
        self.log.store.floor(self.metadata.id, self.metadata.lineage.as_deref(), offset)
    }

    fn time_of(&self, record: Record) -> Option<WallTime> {
        self.log.time_of(self.metadata, record).ok()?
    }

    fn wall_at(&self, node: NodeTime) -> WallTime {
        wall_at(self.shards.get(ClockStep::shard()).state.clock_steps(), node)
    }
}
