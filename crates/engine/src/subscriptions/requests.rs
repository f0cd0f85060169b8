//! The requests of clients that change subscriptions. Each collects the tails that its decision
//! needs, submits the command, and updates the tracker.

use std::cell::Cell;
use std::sync::Arc;

use headwater_core::command::{Command, Decision, Undecided};
use headwater_core::ids::{Offset, StreamId, StreamName, SubscriptionName};
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::subscription::{
    Ack, Fence, LeaseEnd, LinkStart, Position, SubscriptionCommand, Update, Verb,
};
use headwater_core::values::{Definition, Secret, Subscription, SubscriptionConfig, Tail};
use headwater_os::random;
use headwater_storage::Use;

use super::links::{Acknowledged, Wake};
use super::scan::SCAN_PAGE;
use super::{SubscriptionNo, Subscriptions, Tracker};
use crate::{DurableResult, EngineError, PendingOutcome, Recording, SubmitOptions};

/// The room in the log that the creation of a usual subscription needs, in bytes.
const CREATION_BYTES: u64 = 1_024;

type Submitted<T> = Result<DurableResult<T>, EngineError>;

impl Subscriptions {
    /// Creates a key that signs webhooks. Without `rotate`, only if there is none.
    pub fn add_webhook_key(
        &self,
        rotate: bool,
        recording: Option<&Recording>,
    ) -> Result<PendingOutcome, EngineError> {
        let command = Command::AddWebhookKey { seed: Secret(random::bytes()), rotate };
        self.tracker.lock().writer.submit_with(&command, SubmitOptions::recorded(recording))
    }

    /// Adds some of the first cursors of a new subscription to `cursors`. Returns the name after
    /// which to continue, if there are more.
    pub fn collect_cursors(
        &self,
        name: &SubscriptionName,
        new: &Subscription,
        start: LinkStart,
        after: &str,
        cursors: &mut Vec<(StreamId, Offset)>,
    ) -> Option<String> {
        let shard = self.shards.get(name.bucket().shard());
        let bucket = shard.state.bucket(name.bucket()).ok()?;
        let page = new.link_page(name.bucket(), bucket, after, SCAN_PAGE);
        drop(shard);
        let firsts = self.first_cursors(&page.names, &new.definition.config, start);
        cursors.extend(firsts.iter().map(|tail| (tail.stream, tail.offset)));
        page.next
    }

    /// Fails if [`Self::create`] would fail now. A refusal may not be durable.
    pub fn check_create(
        &self,
        name: &SubscriptionName,
        definition: Arc<Definition>,
        cursors: Vec<(StreamId, Offset)>,
    ) -> Result<Result<(), Refusal>, EngineError> {
        let tracker = self.tracker.lock();
        let [subscriptions, links] = tracker.quotas(name.bucket());
        let (name, verb) = (name.clone(), Verb::Create(definition, cursors));
        let command = SubscriptionCommand { name, verb, random: 0, subscriptions, links };
        let command = Command::Subscription(Box::new(command));
        let (locked, now) = (self.shards.lock(&[command.shard()]), self.clock.now());
        let refusal = match locked.view(|view| command.decide(view, now)) {
            Ok(Decision::Write(group, _)) => tracker.usage.refuse_enlarging(&locked, &group),
            Err(Undecided::Refuse(refusal)) => Some(refusal),
            _ => None,
        };
        drop((locked, tracker));
        if let Some(refusal) = refusal {
            return Ok(Err(refusal));
        }
        drop(self.log.store.reserve(CREATION_BYTES, Use::Normal)?);
        Ok(Ok(()))
    }

    /// Creates a subscription, or confirms its configuration. Returns whether it is new. A pool
    /// needs [`crate::Engine::allow_pools`] first.
    pub fn create(
        &self,
        name: &SubscriptionName,
        definition: Arc<Definition>,
        cursors: Vec<(StreamId, Offset)>,
        recording: Option<&Recording>,
    ) -> Submitted<bool> {
        let mut tracker = self.tracker.lock();
        let is_new = self.shards.with_subscription(name, |_| ()).is_err();
        let created = tracker.submit(name, Verb::Create(definition, cursors), recording)?;
        if is_new && created.is_ok() {
            let no = tracker.track(name);
            tracker.scans.begin(no);
        }
        Ok(self.log.after_whole_log(created.map(|()| is_new)))
    }

    /// Changes, pauses or resumes a subscription.
    pub fn update(
        &self,
        name: &SubscriptionName,
        update: Update,
        recording: Option<&Recording>,
    ) -> Submitted<()> {
        let ends_delays = update.paused == Some(false) || update.url.is_some();
        let was_paused = self.with(name, |found| found.progress.is_paused) == Ok(true);
        let ends_pool_delays = update.retry_now || (was_paused && ends_delays);
        let verb = |_: &mut Tracker, _| Verb::Update(update);
        self.change(name, recording, verb, |tracker, no| {
            if let Some(pool) = tracker.pool(no).filter(|_| ends_pool_delays) {
                pool.end_all_delays();
            }
            if ends_delays {
                tracker.reset_expiry_count(no);
            }
            Ok(())
        })
    }

    /// Sets cursors and alarms. The positions come from [`Self::prepare_seek`]. Alarms are refused
    /// until [`crate::Engine::allow_alarms`] has succeeded.
    pub fn seek(
        &self,
        name: &SubscriptionName,
        positions: Vec<Position>,
        recording: Option<&Recording>,
    ) -> Submitted<()> {
        let streams: Vec<_> = streams_of(&positions).collect();
        let ended = Cell::new(Vec::new());
        let verb = |_: &mut Tracker, _| {
            let leases = self.with(name, |found| {
                positions.iter().filter_map(|it| found.leases.of(&it.name)).cloned().collect()
            });
            ended.set(leases.unwrap_or_default());
            Verb::Seek(positions)
        };
        self.change(name, recording, verb, |tracker, no| {
            tracker.acknowledged(no, &streams);
            for lease in &ended.take() {
                tracker.note_lease_end(no, lease, LeaseEnd::Released);
            }
            tracker.reset_expiry_count(no);
            Ok(())
        })
    }

    /// Deletes a subscription, if it exists.
    pub fn delete(&self, name: &SubscriptionName, recording: Option<&Recording>) -> Submitted<()> {
        let mut tracker = self.tracker.lock();
        let deleted = tracker.submit(name, Verb::Delete, recording)?;
        if !deleted.as_ref().is_err_and(Refusal::is_of_placement) {
            tracker.untrack(name);
        }
        Ok(self.log.after_whole_log(deleted))
    }

    /// Adds explicit links.
    pub fn link(
        &self,
        name: &SubscriptionName,
        streams: &[StreamName],
        recording: Option<&Recording>,
    ) -> Submitted<()> {
        let definition = self.with(name, |found| Arc::clone(&found.definition));
        let tails =
            definition.map(|it| self.first_cursors(streams, &it.config, LinkStart::Default));
        let tails = tails.unwrap_or_default();
        let verb = |_: &mut Tracker, _| Verb::Link(streams.to_vec(), tails.clone());
        self.change(name, recording, verb, |tracker, no| {
            for stream in streams {
                tracker.explicit.insert_name(stream, no);
                tracker.unlinked.remove(&(no, stream.clone()));
            }
            if let Some(tracked) = tracker.tracked.get_mut(&no) {
                tracked.indexed.extend(streams.iter().cloned());
            }
            // The streams may have changed before they were in the index.
            for tail in tails.iter().chain(&self.tails(streams)) {
                tracker.check(no, tail.stream);
            }
            Ok(())
        })
    }

    /// Removes an explicit link.
    pub fn unlink(
        &self,
        name: &SubscriptionName,
        stream: &StreamName,
        recording: Option<&Recording>,
    ) -> Submitted<()> {
        let verb = |_: &mut Tracker, _| Verb::Unlink(stream.clone());
        self.change(name, recording, verb, |tracker, no| {
            if let Some(tail) = self.shards.tail_named(stream) {
                tracker.check(no, tail.stream);
            }
            if tracker.tracked.get(&no).is_some_and(|tracked| tracked.indexed.contains(stream)) {
                tracker.unlinked.insert((no, stream.clone()), self.log.store.enqueued());
            }
            Ok(())
        })
    }

    /// Gives the lease of a pull-wake to a worker.
    pub fn claim(&self, name: &SubscriptionName, worker: &str) -> Submitted<Wake> {
        let verb = |tracker: &mut Tracker, no| {
            // Each wake has its event, even if a worker claims it first.
            tracker.advance(no);
            // A claim that is refused must not use up the turn of any stream.
            let is_claimable = self.shards.with_subscription(name, |found| {
                let is_paused = found.progress.is_paused || self.clock.now().is_paused;
                let is_pull_wake = found.definition.config.wake_stream().is_some();
                is_pull_wake && !is_paused && found.progress.lease_until().is_none()
            });
            let announced = (is_claimable == Ok(true)).then(|| tracker.next_announcement(no));
            Verb::Claim(worker.into(), announced.unwrap_or_default())
        };
        self.change(name, None, verb, |tracker, no| {
            if let Some(tracked) = tracker.tracked.get_mut(&no) {
                tracked.pending.note_lease();
            }
            tracker.leased_wake(no).ok_or(SubscriptionRefusal::NoPendingWork.into())
        })
    }

    /// Moves cursors for a worker. The positions come from [`Self::prepare_ack`].
    pub fn acknowledge(
        &self,
        name: &SubscriptionName,
        ack: Ack<Position>,
    ) -> Submitted<Acknowledged> {
        let cursor =
            |id| self.shards.with_subscription(name, |found| found.cursors.get(&id).copied());
        let before: Vec<_> = streams_of(&ack.offsets).map(|id| (id, cursor(id))).collect();
        let skipped = self.shards.with_subscription(name, |found| {
            found.skipped(&ack.offsets).map(|position| position.name.clone()).collect()
        });
        let done = ack.done;
        let verb = |tracker: &mut Tracker, _| {
            let incidental = tracker.wake_streams.incidental(&self.shards, name, &ack.offsets);
            Verb::Ack(ack, incidental)
        };
        self.change(name, None, verb, |tracker, no| {
            let moved = before.iter().filter(|(id, old)| cursor(*id) != *old);
            tracker.acknowledged(no, &moved.map(|(id, _)| *id).collect::<Vec<_>>());
            let has_pending = tracker.tracked.get(&no).is_some_and(|it| !it.pending.is_empty());
            Ok(Acknowledged { next_wake: done && has_pending, skipped: skipped? })
        })
    }

    /// Ends a wake without moving a cursor.
    pub fn release(&self, name: &SubscriptionName, fence: Fence) -> Submitted<()> {
        self.change(name, None, |_, _| Verb::Release(fence), |_, _| Ok(()))
    }

    /// Returns a step to repeat until it returns false. The pending streams of the subscription
    /// then include all changes that were distributed before this call, all that its scan finds,
    /// and the alarms that are due. Without a subscription, no scan is awaited.
    pub(crate) fn settle_pending(&self, name: Option<&SubscriptionName>) -> impl FnMut() -> bool {
        let batch = self.tracker.lock().fan_out.batches + 1;
        move || {
            let mut tracker = self.tracker.lock();
            let finished = tracker.fan_out.batches - u64::from(!tracker.fan_out.is_finished());
            if finished < batch {
                tracker.match_changes();
                return true;
            }
            name.and_then(|name| tracker.number(name))
                .is_some_and(|no| tracker.scan(no) || tracker.ring_alarms(no))
        }
    }

    /// Submits a command on an existing subscription. If it is accepted, runs `then` and does what
    /// is due next.
    fn change<T>(
        &self,
        name: &SubscriptionName,
        recording: Option<&Recording>,
        verb: impl FnOnce(&mut Tracker, SubscriptionNo) -> Verb,
        then: impl FnOnce(&mut Tracker, SubscriptionNo) -> Result<T, Refusal>,
    ) -> Submitted<T> {
        let tracker = &mut *self.tracker.lock();
        let Some(no) = tracker.number(name) else {
            return Ok(self.log.after_whole_log(Err(SubscriptionRefusal::NotFound.into())));
        };
        tracker.end_deferral(no);
        let verb = verb(tracker, no);
        let result = tracker.submit(name, verb, recording)?.and_then(|()| then(tracker, no));
        tracker.advance(no);
        self.signal.notify_one();
        Ok(self.log.after_whole_log(result))
    }

    /// The cursors with which new links to those streams begin.
    fn first_cursors(
        &self,
        names: &[StreamName],
        config: &SubscriptionConfig,
        start: LinkStart,
    ) -> Vec<Tail> {
        let first = |name: &StreamName| {
            self.shards.get(name.shard()).state.find(name)?.first_cursor(config, start)
        };
        names.iter().filter_map(first).collect()
    }

    /// The tails of those streams that exist.
    fn tails<'a>(&self, names: impl IntoIterator<Item = &'a StreamName>) -> Vec<Tail> {
        names.into_iter().filter_map(|name| self.shards.tail_named(name)).collect()
    }
}

fn streams_of(positions: &[Position]) -> impl Iterator<Item = StreamId> {
    positions.iter().filter_map(|position| Some(position.tail.as_ref()?.stream))
}
