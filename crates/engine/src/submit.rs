//! Submitting commands: lock the needed shards in ascending order, decide, reserve space in the
//! log, apply, queue. Nothing changes before the space is reserved, so on a full disk a command is
//! refused as a whole.

mod audit_log;
mod background;
mod batch;
mod log_memory;
mod memory;
mod multi;
mod refused_keys;
mod split;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use headwater_core::command::{AsCommand, Command, Decision, Logged, Receipt, Undecided};
use headwater_core::entry::{self, Effects};
use headwater_core::ids::{BucketId, Lsn, ShardNo, StreamId, StreamName};
use headwater_core::multi_append::Growth;
use headwater_core::refusal::Refusal;
use headwater_core::retention_rule::RetentionRule;
use headwater_core::state::Now;
use headwater_core::stream::usage::{Metering, mark_restored};
use headwater_os::abort::AbortOnPanic;
use headwater_storage::{Data, Entry, Kind, Lens, Use, group_bytes};
use parking_lot::Mutex;
use smallvec::{SmallVec, smallvec};

use self::audit_log::RecordedWrite;
pub use self::audit_log::Recording;
pub use self::log_memory::{LoggedBytes, ReserveMemory};
use self::memory::Forgetting;
pub use self::multi::MultiOutcome;
use super::clock::NodeClock;
use super::deletions::OldestDeletion;
use super::log::{Log, PostCommit};
use super::shard::Shard;
use super::shards::{Locked, Needed, Shards, add, add_for_lease};
use super::usage::MemoryUse;
use super::{
    AccessLog, BlobUses, Durable, EngineError, Outcome, PendingOutcome, Usage, WarningLimit,
};

/// How many soft-deleted streams are removed together with the last stream that needed them. Longer
/// chains are finished in the background.
const CHAIN_AT_ONCE: usize = 256;

/// Whether the stream called `name` has expired, and the log does not say so yet.
fn lacks_expiry(locked: &Locked<'_>, name: &StreamName, now: Now) -> bool {
    let found = locked.get(name.shard()).and_then(|state| state.find(name));
    found.is_some_and(|stream| !stream.is_soft_deleted() && stream.expired(now))
}

/// See [`Writer::observe_log`].
type LogObserver = Box<dyn Fn(Lsn, &[Logged]) + Send + Sync>;

/// How a command is audited and metered. By default, it is the write of a client without a record.
#[derive(Clone, Copy)]
pub struct SubmitOptions<'a> {
    /// With this, a change gets a record in the audit log.
    pub recording: Option<&'a Recording>,
    /// Whether the limits of the bucket apply.
    pub metering: Metering,
}

impl<'a> SubmitOptions<'a> {
    /// The options of a metered write, which gets a record if there is a `recording`.
    pub fn recorded(recording: Option<&'a Recording>) -> Self {
        Self { recording, metering: Metering::Metered }
    }
}

impl Default for SubmitOptions<'_> {
    fn default() -> Self {
        Self::recorded(None)
    }
}

/// The only part that changes the shards and queues entries for the log.
pub struct Writer {
    shards: Arc<Shards>,
    clock: Arc<NodeClock>,
    log: Arc<Log>,
    usage: Arc<Usage>,
    access: Arc<AccessLog>,
    blob_uses: Arc<BlobUses>,
    oldest_deletion: Arc<OldestDeletion>,
    /// Soft-deleted streams without forks, for the maintenance thread.
    removals: Mutex<VecDeque<StreamId>>,
    /// Locked before any shard.
    idle_producers: Mutex<Forgetting>,
    refused_keys: Mutex<WarningLimit>,
    /// Until this node time, in milliseconds, background writes are paused.
    rests_until: AtomicU64,
    disk_pressure: AtomicBool,
    /// The retention rules of the streams of the audit log. Offline commands set none.
    audit_log_rules: OnceLock<[RetentionRule; 2]>,
    log_observer: OnceLock<LogObserver>,
}

impl Writer {
    pub(super) fn new(
        shards: Arc<Shards>,
        clock: Arc<NodeClock>,
        log: Arc<Log>,
        usage: Arc<Usage>,
        access: Arc<AccessLog>,
        blob_uses: Arc<BlobUses>,
        oldest_deletion: Arc<OldestDeletion>,
    ) -> Self {
        Self {
            shards,
            clock,
            log,
            usage,
            access,
            blob_uses,
            oldest_deletion,
            removals: Mutex::default(),
            idle_producers: Mutex::default(),
            refused_keys: Mutex::default(),
            rests_until: AtomicU64::new(0),
            disk_pressure: AtomicBool::new(false),
            audit_log_rules: OnceLock::new(),
            log_observer: OnceLock::new(),
        }
    }

    /// Calls `observer` with each later group of entries when it is queued, under the locks of its
    /// shards. The simulator checks the entries of background work with it.
    pub fn observe_log(&self, observer: impl Fn(Lsn, &[Logged]) + Send + Sync + 'static) {
        let _set_already = self.log_observer.set(Box::new(observer)).is_err();
    }

    /// Decides and applies a command. The outcome is available when it is durable, see
    /// [`PendingOutcome`].
    #[inline]
    pub fn submit<C: AsCommand>(
        &self,
        command: &C,
    ) -> Result<PendingOutcome<C::Receipt>, EngineError> {
        self.submit_with(command, SubmitOptions::default())
    }

    /// Like [`Self::submit`], for a command of a restore, or one that the audit log records.
    #[inline]
    pub fn submit_with<C: AsCommand>(
        &self,
        command: &C,
        options: SubmitOptions<'_>,
    ) -> Result<PendingOutcome<C::Receipt>, EngineError> {
        let mut removable = Vec::new();
        let submitted = self.submit_alone(command.as_command(), options, &mut removable);
        let has_removals = !removable.is_empty();
        if has_removals {
            self.remove_soft_deleted(removable);
        }
        let mut pending = submitted?;
        if has_removals {
            // The removals must be durable too when the client gets the response to its delete.
            pending.durable = self.log.durable(self.log.store.enqueued());
        }
        Ok(PendingOutcome::new(pending.outcome, pending.durable))
    }

    /// Removes soft-deleted streams without forks, and the deleted streams that only they needed.
    fn remove_soft_deleted(&self, mut removable: Vec<StreamId>) {
        for _ in 0..CHAIN_AT_ONCE {
            let Some(id) = removable.pop() else { return };
            let remove = Command::Remove(id);
            if self.submit_alone(&remove, SubmitOptions::default(), &mut removable).is_err() {
                removable.push(id);
                break;
            }
        }
        self.remove_later(removable);
    }

    /// Submits one command. Soft-deleted streams that lose their last fork are added to
    /// `removable`.
    fn submit_alone(
        &self,
        command: &Command,
        options: SubmitOptions<'_>,
        removable: &mut Vec<StreamId>,
    ) -> Result<PendingOutcome, EngineError> {
        let SubmitOptions { recording, metering } = options;
        let mut needed: Needed = smallvec![command.shard()];
        let lease = command.lease();
        add_for_lease(&mut needed, lease);
        let mut attempts = 0;
        loop {
            let mut locked = self.shards.lock(&needed);
            // The clock is read under the locks, so that the entries of a shard have ascending
            // times.
            let now = self.usage.now_for(command);
            match self.decide(&mut locked, command, now, removable) {
                Err(Undecided::Widen(shard)) => {
                    add(&mut needed, shard);
                }
                Err(Undecided::Stale) => {
                    return Ok(PendingOutcome::new(Outcome::Stale, Durable::Now));
                }
                Err(Undecided::Refuse(refusal)) => {
                    self.check_settled(&locked, command.streams(), now)?;
                    let durable = self.log.durable(locked.touched(command));
                    drop(locked);
                    if self.frees_memory(&refusal, MemoryUse::ManyKeys, &mut attempts) {
                        continue;
                    }
                    if let Command::Append(append) = command.unconditional() {
                        self.report_if_key_refused(&append.name, &refusal);
                    }
                    return Ok(PendingOutcome::new(Outcome::Refused(refusal), durable));
                }
                Ok(Decision::Repeat(receipt)) => {
                    let durable = self.log.durable(locked.touched(command));
                    return Ok(PendingOutcome::new(Outcome::Accepted(receipt), durable));
                }
                Ok(Decision::Write(mut group, receipt)) => {
                    let usage = if command.is_essential() { Use::Essential } else { Use::Normal };
                    let is_snapshot = matches!(receipt, Receipt::Published(_));
                    let until_counted = is_snapshot.then(|| self.usage.lock_snapshots());
                    let refusal = match (metering, usage) {
                        (Metering::Restore, _) => self.admit_restore(&locked, &mut group, &receipt),
                        (_, Use::Normal) => self.over_quota(&mut locked, command, &group, &receipt),
                        _ if matches!(command.unconditional(), Command::SetRule(..)) => {
                            self.usage.refuse_enlarging(&locked, &group)
                        }
                        _ => None,
                    };
                    if let Some(refusal) = locked.refuse_ended(lease).or(refusal) {
                        drop((until_counted, locked));
                        if self.frees_memory(&refusal, memory_use(&receipt), &mut attempts) {
                            continue;
                        }
                        // The decision depends on streams in all shards.
                        let durable = self.log.durable(self.log.store.enqueued());
                        return Ok(PendingOutcome::new(Outcome::Refused(refusal), durable));
                    }
                    let lsn = match recording {
                        None => self.write(&mut locked, &group, usage, now, removable)?,
                        Some(_) if audit_log::add_shards(&mut needed) => continue,
                        Some(recording) => {
                            let write = RecordedWrite { recording, command, group: &group, usage };
                            self.write_recorded(&mut locked, &write, now, removable)?
                        }
                    };
                    let durable = self.log.durable(lsn);
                    drop((until_counted, locked));
                    return Ok(PendingOutcome::new(Outcome::Accepted(receipt), durable));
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

    /// Marks the entries of a restore. Only the quota of the whole server can refuse it.
    #[cold]
    fn admit_restore(
        &self,
        locked: &Locked<'_>,
        group: &mut [Logged],
        receipt: &Receipt,
    ) -> Option<Refusal> {
        mark_restored(group);
        match receipt {
            Receipt::Created(_) => self.usage.refuse_on_server(Growth::default()),
            _ => self.usage.refuse_enlarging(locked, group),
        }
    }

    /// The refusal of a command that would exceed a quota.
    fn over_quota(
        &self,
        locked: &mut Locked<'_>,
        command: &Command,
        group: &[Logged],
        receipt: &Receipt,
    ) -> Option<Refusal> {
        if let Some(refusal) = self.usage.refuse_enlarging(locked, group) {
            return Some(refusal);
        }
        match (receipt, command.unconditional()) {
            (Receipt::Appended(appended), _) if self.usage.has_byte_limit() => {
                let id = appended.tag.stream;
                let counters = self.usage.of_stream(locked.shard(id.shard()), id)?;
                self.usage.refuse_bytes(
                    counters,
                    command.unconditional().stream()?,
                    Growth::default(),
                )
            }
            (Receipt::Published(published), _) => {
                self.usage.refuse_published(locked.get(published.stream.shard())?, published)
            }
            (_, Command::Create(create)) => {
                let (bucket, growth) = (create.name.bucket(), Growth::default());
                let is_full = || {
                    let counters = self.usage.counters(bucket.as_str())?;
                    self.usage.refuse_bytes(&counters, &create.name, growth)
                };
                self.refuse_create(locked, &bucket, growth).or_else(is_full).or_else(|| {
                    self.usage.refuse_inherited_snapshot(&bucket, inherited_snapshot_len(group)?)
                })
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
        self.usage.refuse_stream(locked.get(bucket.shard())?.bucket(bucket).ok()?, growth)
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
            if !lacks_expiry(locked, name, now) {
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

    /// Fails if [`Self::settle`] has not logged an expiry because the disk is slow. After a
    /// refusal, a crash could bring that stream back.
    #[cold]
    fn check_settled<'a>(
        &self,
        locked: &Locked<'_>,
        mut names: impl Iterator<Item = &'a StreamName>,
        now: Now,
    ) -> Result<(), EngineError> {
        if names.any(|name| lacks_expiry(locked, name, now)) {
            self.log.store.check_allocation()?;
        }
        Ok(())
    }

    fn write(
        &self,
        locked: &mut Locked<'_>,
        group: &[Logged],
        usage: Use,
        now: Now,
        removable: &mut Vec<StreamId>,
    ) -> Result<Lsn, EngineError> {
        // Essential groups are small, and a read that renews a TTL has to wait for its group.
        if usage == Use::Normal {
            self.log.check_queue()?;
        }
        let entries: SmallVec<[Entry; 1]> = group.iter().map(stored).collect();
        let reserved = self.log.store.reserve(group_bytes(&entries), usage);
        let reservation = reserved.inspect_err(|error| {
            if error.kind == Kind::Full {
                self.disk_pressure.store(true, Ordering::Release);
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
            assert!(
                shard.state.allows(&logged.entry),
                "invariant violated: only the drop changes a bucket that is fenced or has moved"
            );
            if let Some(change) = shard.state.change_at(&logged.entry, now) {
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
        headwater_os::abort::provoke::panic_at("write");
        let lsn = self.log.store.enqueue(reservation, &entries, done);
        if deletes {
            self.oldest_deletion.note(now.node);
            self.log.store.note_deletion();
        }
        if !replaced.is_empty() {
            self.log.uncommitted.lock().add(lsn, replaced);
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
    fn begin(&self, shard: &mut Shard, effects: &Effects, now: Now) {
        if let Some(blob) = effects.blob_used {
            self.blob_uses.add(blob);
        }
        if let Some(id) = effects.timed {
            self.shards.schedule_expiry(shard, id, now);
        }
        if let Some(id) = effects.removed {
            shard.cancel_expiry(id);
        }
    }
}

fn memory_use(receipt: &Receipt) -> MemoryUse {
    if matches!(receipt, Receipt::Created(_)) { MemoryUse::Create } else { MemoryUse::Enlarge }
}

/// The length of the snapshot with which `group` creates a stream.
fn inherited_snapshot_len(group: &[Logged]) -> Option<u64> {
    group.iter().find_map(|logged| match &logged.entry {
        entry::Entry::Created(created) => Some(created.snapshot.as_ref()?.len),
        _ => None,
    })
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
