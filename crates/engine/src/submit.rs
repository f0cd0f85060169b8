//! Submitting commands: lock the needed shards in ascending order, decide, reserve space in the
//! log, apply, queue. Nothing changes before the space is reserved, so on a full disk a command is
//! refused as a whole.

mod audit_log;
mod multi;

use std::sync::Arc;

use headwater_core::batch::Batch;
use headwater_core::command::{Command, Decision, Logged, Receipt, Undecided, View};
use headwater_core::entry::Effects;
use headwater_core::ids::{BucketId, Lsn, ShardNo, StreamId, StreamName};
use headwater_core::multi_append::Growth;
use headwater_core::refusal::Refusal;
use headwater_core::state::{Now, State};
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_storage::{Data, Entry, Kind, Lens, Use, group_bytes};
use headwater_system::abort::AbortOnPanic;
use parking_lot::MutexGuard;
use smallvec::{SmallVec, smallvec};

use self::audit_log::RecordedWrite;
pub use self::audit_log::Recording;
pub use self::multi::MultiOutcome;
use super::publish::PostCommit;
use super::shard::Shard;
use super::{Durable, Engine, EngineError, PendingOutcome};

/// The result of a command.
#[derive(Debug, Clone, PartialEq)]
pub enum Outcome {
    /// It was applied.
    Accepted(Receipt),
    /// It was refused by a rule of the protocol.
    Refused(Refusal),
    /// Its evidence is missing or belongs to another incarnation. Look up the stream and submit the
    /// command again.
    Stale,
}

/// How many soft-deleted streams are removed together with the last stream that needed them. Longer
/// chains are finished in the background.
const CHAIN_AT_ONCE: usize = 256;

/// The needed shards, in ascending order. Most commands need one.
type Needed = SmallVec<[ShardNo; 4]>;

/// Shards locked in ascending order.
pub(super) struct Locked<'a>(SmallVec<[(ShardNo, MutexGuard<'a, Shard>); 1]>);

impl Locked<'_> {
    pub(super) fn view<T>(&self, read: impl FnOnce(&View<'_>) -> T) -> T {
        if let [(no, shard)] = &*self.0 {
            return read(&View(&[(*no, &shard.state)]));
        }
        let states: Vec<(ShardNo, &State)> =
            self.0.iter().map(|(no, shard)| (*no, &shard.state)).collect();
        read(&View(&states))
    }

    pub(super) fn shard(&mut self, no: ShardNo) -> &mut Shard {
        let at = self.position(no).expect("a decision writes only to locked shards");
        &mut self.0[at].1
    }

    fn position(&self, no: ShardNo) -> Option<usize> {
        match &*self.0 {
            [(held, _)] => (*held == no).then_some(0),
            all => all.binary_search_by_key(&no, |(held, _)| *held).ok(),
        }
    }

    fn touched(&self, command: &Command) -> Lsn {
        self.view(|view| command.touched(view))
    }

    pub(super) fn get(&self, no: ShardNo) -> Option<&State> {
        self.position(no).map(|at| &self.0[at].1.state)
    }
}

impl Engine {
    /// Decides and applies a command. The outcome is available when it is durable, see
    /// [`PendingOutcome`].
    #[inline]
    pub fn submit(&self, command: &Command) -> Result<PendingOutcome, EngineError> {
        self.submit_recorded(command, None)
    }

    /// Like [`Self::submit`]. With a `recording`, a change gets a record in the audit log.
    pub fn submit_recorded(
        &self,
        command: &Command,
        recording: Option<&Recording>,
    ) -> Result<PendingOutcome, EngineError> {
        let mut removable = Vec::new();
        let submitted = self.submit_alone(command, recording, &mut removable);
        if removable.is_empty() {
            return submitted;
        }
        self.remove_soft_deleted(removable);
        // The removals must be durable too when the client gets the response to its delete.
        let durable = self.durable(self.store.enqueued());
        submitted.map(|pending| PendingOutcome { durable, ..pending })
    }

    /// Submits the deletion of a bucket, and frees what the engine keeps for it outside the shards.
    pub fn delete_bucket(
        &self,
        bucket: &BucketId,
        recording: Option<&Recording>,
    ) -> Result<PendingOutcome, EngineError> {
        let pending = self.submit_recorded(&Command::DeleteBucket(bucket.clone()), recording)?;
        if matches!(pending.outcome, Outcome::Accepted(_)) {
            self.feeds.lock().remove_bucket(bucket);
            self.untrack_subscriptions(bucket);
        }
        Ok(pending)
    }

    /// Removes soft-deleted streams without forks, and the deleted streams that only they needed.
    fn remove_soft_deleted(&self, mut removable: Vec<StreamId>) {
        for _ in 0..CHAIN_AT_ONCE {
            let Some(id) = removable.pop() else { return };
            if self.submit_alone(&Command::Remove(id), None, &mut removable).is_err() {
                removable.push(id);
                break;
            }
        }
        self.backlog.lock().removals.extend(removable);
    }

    /// Submits one command. Soft-deleted streams that lose their last fork are added to
    /// `removable`.
    fn submit_alone(
        &self,
        command: &Command,
        recording: Option<&Recording>,
        removable: &mut Vec<StreamId>,
    ) -> Result<PendingOutcome, EngineError> {
        let mut needed: Needed = smallvec![command.shard()];
        loop {
            let mut locked = self.lock(&needed);
            // The clock is read under the locks, so that the entries of a shard have ascending
            // times.
            let now = self.now();
            match self.decide(&mut locked, command, now, removable) {
                Err(Undecided::Widen(shard)) => {
                    add(&mut needed, shard);
                }
                Err(Undecided::Stale) => {
                    return Ok(PendingOutcome { outcome: Outcome::Stale, durable: Durable::Now });
                }
                Err(Undecided::Refuse(refusal)) => {
                    let durable = self.durable(locked.touched(command));
                    return Ok(PendingOutcome { outcome: Outcome::Refused(refusal), durable });
                }
                Ok(Decision::Repeat(receipt)) => {
                    let durable = self.durable(locked.touched(command));
                    return Ok(PendingOutcome { outcome: Outcome::Accepted(receipt), durable });
                }
                Ok(Decision::Write(group, receipt)) => {
                    let usage = if command.is_essential() { Use::Essential } else { Use::Normal };
                    if usage == Use::Normal
                        && let Some(refusal) = self.over_quota(&mut locked, command, &receipt)
                    {
                        // The decision depends on streams in all shards.
                        let durable = self.durable(self.store.enqueued());
                        return Ok(PendingOutcome { outcome: Outcome::Refused(refusal), durable });
                    }
                    let lsn = match recording {
                        None => self.write(&mut locked, &group, usage, now, removable)?,
                        Some(_) if audit_log::add_shards(&mut needed) => continue,
                        Some(recording) => {
                            let write = RecordedWrite { recording, command, group: &group, usage };
                            self.write_recorded(&mut locked, &write, now, removable)?
                        }
                    };
                    let durable = self.durable(lsn);
                    return Ok(PendingOutcome { outcome: Outcome::Accepted(receipt), durable });
                }
            }
        }
    }

    /// Decides a command after the expiry of its streams is logged.
    fn decide(
        &self,
        locked: &mut Locked<'_>,
        command: &Command,
        now: Now,
        removable: &mut Vec<StreamId>,
    ) -> Result<Decision, Undecided> {
        // The stream of an accepted append has not expired, and need not be looked up for that.
        if matches!(command.unconditional(), Command::Append(_))
            && let accepted @ Ok(_) = locked.view(|view| command.decide(view, now))
        {
            return accepted;
        }
        self.settle(locked, command.streams(), now, removable).map_err(Undecided::Widen)?;
        locked.view(|view| command.decide(view, now))
    }

    /// Submits a [`Batch`]. An error ends it: that is the last result, and later appends are not
    /// tried.
    pub fn submit_batch(
        &self,
        appends: Vec<Append>,
        conditions: Conditions,
    ) -> (Result<Vec<Result<Outcome, EngineError>>, Refusal>, Durable) {
        let Some(name) = appends.first().map(|first| first.name.clone()) else {
            return (Ok(Vec::new()), Durable::Now);
        };
        let mut locked = self.lock(&[name.shard()]);
        let now = self.now();
        let (mut outcomes, mut none_removable) = (Vec::with_capacity(appends.len()), Vec::new());
        let (mut batch, mut is_over_quota) = (Batch::new(conditions), false);
        for append in appends {
            let (command, decision) = locked.view(|view| batch.decide(append, view, now));
            let outcome = match decision {
                Ok(Decision::Repeat(receipt)) => Ok(Outcome::Accepted(receipt)),
                Ok(Decision::Write(group, receipt)) => {
                    if let Some(refusal) = self.over_quota(&mut locked, &command, &receipt) {
                        is_over_quota = true;
                        Ok(Outcome::Refused(refusal))
                    } else {
                        batch.mark_written();
                        self.write(&mut locked, &group, Use::Normal, now, &mut none_removable)
                            .map(|_lsn| Outcome::Accepted(receipt))
                    }
                }
                Err(refusal) if refusal.is_of_whole_batch() => {
                    return (Err(refusal), self.durable(locked.touched(&command)));
                }
                Err(refusal) => Ok(Outcome::Refused(refusal)),
            };
            let stop = outcome.is_err();
            outcomes.push(outcome);
            if stop {
                break;
            }
        }
        let touched = locked.shard(name.shard()).state.touched(&name);
        let durable = self.durable(if is_over_quota { self.store.enqueued() } else { touched });
        (Ok(outcomes), durable)
    }

    /// The refusal of a command that would exceed a quota.
    fn over_quota(
        &self,
        locked: &mut Locked<'_>,
        command: &Command,
        receipt: &Receipt,
    ) -> Option<Refusal> {
        match (receipt, command.unconditional()) {
            (Receipt::Appended(appended), _) if self.has_byte_limit() => {
                let id = appended.tag.stream;
                let counters = self.usage.of_stream(locked.shard(id.shard()), id)?;
                self.refuse_bytes(counters, Growth::default())
            }
            (Receipt::Published(published), _) => {
                self.refuse_published(locked.get(published.stream.shard())?, published)
            }
            (_, Command::Create(create)) => {
                let (bucket, growth) = (create.name.bucket(), Growth::default());
                self.refuse_create(locked, &bucket, growth)
                    .or_else(|| self.refuse_bytes(&*self.bucket_counters(bucket.as_str())?, growth))
            }
            _ => None,
        }
    }

    /// The refusal of one more stream in `bucket` after `growth`. The bucket's shard is locked.
    fn refuse_create(
        &self,
        locked: &Locked<'_>,
        bucket: &BucketId,
        growth: Growth,
    ) -> Option<Refusal> {
        self.refuse_stream(locked.get(bucket.shard())?.bucket(bucket).ok()?, growth)
    }

    pub(super) fn lock(&self, needed: &[ShardNo]) -> Locked<'_> {
        Locked(needed.iter().map(|no| (*no, self.shard(*no).lock())).collect())
    }

    /// Locks the shards of a stream and of its bucket.
    pub(super) fn lock_both(&self, name: &StreamName) -> Locked<'_> {
        let mut needed: Needed = smallvec![name.shard()];
        if needed[0] != name.bucket().shard() {
            add(&mut needed, name.bucket().shard());
        }
        self.lock(&needed)
    }

    /// Logs the expiry of streams that a command finds expired. Returns the shard that is needed
    /// but not locked, if there is one.
    fn settle<'a>(
        &self,
        locked: &mut Locked<'_>,
        names: impl Iterator<Item = &'a StreamName>,
        now: Now,
        removable: &mut Vec<StreamId>,
    ) -> Result<(), ShardNo> {
        for name in names {
            let found = locked.get(name.shard()).and_then(|state| state.find(name));
            if !found.is_some_and(|stream| !stream.is_soft_deleted() && stream.expired(now)) {
                continue;
            }
            match locked.view(|view| Command::Expire(name.clone()).decide(view, now)) {
                Err(Undecided::Widen(shard)) => return Err(shard),
                Ok(Decision::Write(group, _)) => {
                    // Without disk space it stays expired, and cannot be used.
                    let _full = self.write(locked, &group, Use::Essential, now, removable).is_err();
                }
                Ok(Decision::Repeat(_)) | Err(Undecided::Refuse(_) | Undecided::Stale) => {}
            }
        }
        Ok(())
    }

    pub(super) fn write(
        &self,
        locked: &mut Locked<'_>,
        group: &[Logged],
        usage: Use,
        now: Now,
        removable: &mut Vec<StreamId>,
    ) -> Result<Lsn, EngineError> {
        // Essential groups are small, and a read that renews a TTL has to wait for its group.
        if let Some(ownership) = self.ownership.as_ref().filter(|_| usage == Use::Normal) {
            ownership.check_queue(self.store.durable())?;
        }
        let entries: SmallVec<[Entry; 1]> = group.iter().map(stored).collect();
        let reserved = self.store.reserve(group_bytes(&entries), usage);
        let reservation = reserved.inspect_err(|error| {
            if error.kind == Kind::Full {
                self.report_disk_pressure();
            }
        })?;
        // From here on the state is ahead of the log. A panic must abort, so that no other thread
        // uses this state.
        let half_done = AbortOnPanic::new("a state change");
        let (mut done, mut ended) = (PostCommit::default(), Vec::new());
        let (mut replaced, mut deletes) = (Vec::new(), false);
        done.changes.reserve(group.len());
        for logged in group {
            let shard = locked.shard(logged.entry.shard());
            if let Some(change) = shard.state.change_by(&logged.entry) {
                if change.ends {
                    ended.push(change.name.clone());
                }
                done.changes.push(change);
            }
            shard.save_metadata(&logged.entry, &mut replaced);
            let effects = self.usage.apply(shard, &logged.entry);
            self.begin(shard, &effects, now);
            deletes |= logged.entry.is_deletion(&effects);
            if !shard.early.is_empty() {
                shard.early.wake(&shard.state, &logged.entry);
            }
            removable.extend(effects.removable);
            let waiter = effects.changed.and_then(|id| shard.waiters.get(&id));
            let groups = waiter.into_iter().flat_map(|waiter| &waiter.groups);
            done.wake.extend(groups.map(|group| (group.queue, Arc::clone(&group.readers))));
            if effects.need_follow_up() {
                done.effects.push(effects);
            }
        }
        headwater_system::abort::provoke::panic_at("write");
        let lsn = self.store.enqueue(reservation, &entries, done);
        if deletes {
            self.purges.note_deletion(now.node);
        }
        if !replaced.is_empty() {
            self.uncommitted.lock().add(lsn, replaced);
        }
        if let Some(observer) = self.log_observer.get() {
            observer(lsn, group);
        }
        for logged in group {
            let shard = locked.shard(logged.entry.shard());
            shard.state.mark(&logged.entry, lsn);
            shard.applied = lsn;
            self.usage.count_queued(shard, &logged.entry);
            self.access.note(&logged.entry, lsn);
        }
        for name in ended {
            locked.shard(name.shard()).tombstones.add(lsn, name);
        }
        half_done.done();
        Ok(lsn)
    }

    /// Applies the effects that need not wait for durability: they only keep data longer, or
    /// concern memory.
    pub(super) fn begin(&self, shard: &mut Shard, effects: &Effects, now: Now) {
        if let Some(blob) = effects.blob_used {
            self.use_blob(blob);
        }
        if let Some(id) = effects.timed {
            self.schedule_expiry(shard, id, now);
        }
        if let Some(id) = effects.removed {
            shard.cancel_expiry(id);
        }
    }
}

fn add(needed: &mut Needed, shard: ShardNo) {
    if let Err(at) = needed.binary_search(&shard) {
        needed.insert(at, shard);
    }
}

/// Converts an entry to the form that storage writes.
fn stored(logged: &Logged) -> Entry {
    Entry {
        shard: logged.entry.shard(),
        encoded: logged.entry.encode(),
        data: logged.data.as_ref().map(|data| Data {
            stream: data.stream,
            offset: data.offset,
            record: data.record,
            lens: data.messages.lens.iter().copied().collect::<Lens>(),
            payload: data.messages.bytes.clone(),
            time: data.time,
        }),
    }
}
