//! Recovery: loads the checkpoint images of all shards, replays the log after them, and publishes
//! the state. Replay uses the same function that applies an append.

mod prepared;
mod replay;
mod stored_shards;

use std::sync::Arc;
use std::thread::{self, ScopedJoinHandle};

use headwater_core::entry::{KIND_MAX, PROPERTY_FLAGS_MAX};
use headwater_core::ids::{NodeTime, StreamId};
use headwater_core::state::{ClockStep, IMAGE_VERSION_MAX, Listings, Names, Now};
use headwater_format::manifest;
use headwater_storage::{Disk, Error, Options, Start, Store};
use parking_lot::Mutex;

use self::prepared::{Derived, Resumed};
pub use self::prepared::{Preparation, PreparationHost, Prepared};
use self::replay::{Ends, Replayed};
pub use self::stored_shards::StoredShards;
use super::changes::RecentChanges;
use super::clock::NodeClock;
use super::deletions::OldestDeletion;
use super::disk_space::DiskSpace;
use super::early_compaction::EarlyCompaction;
use super::log::PostCommit;
use super::shard::Shard;
use super::shards::Shards;
use super::split::Splitting;
use super::{
    AccessLog, BlobUses, Checkpoints, Dependencies, Engine, Expiry, Feeds, Log, Purges, Remote,
    Rules, Subscriptions, Usage, Writer,
};

/// The newest version of the manifest, and the newest kind of entry, version of images and flags of
/// properties that such a data directory may have. A new one needs a new version or feature of the
/// manifest: earlier programs then refuse the directory instead of reporting damage.
const FORMAT: (u32, u8, u8, u8) = (9, 42, 10, 1);
const _: () = assert!(
    matches!(FORMAT, (manifest::VERSION_MAX, KIND_MAX, IMAGE_VERSION_MAX, PROPERTY_FLAGS_MAX)),
    "a new kind of entry, version of images or property needs a new feature of the manifest"
);

/// Why a data directory could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot open the data directory")]
pub struct OpenError(#[source] pub Error);

/// The storage and the shards after the last entry of the log.
struct Recovered {
    store: Store<PostCommit>,
    shards: Vec<Shard>,
    /// The time of the first deletion after the images.
    oldest_deletion: Option<NodeTime>,
    derivation: Derivation,
}

/// The state that follows from the streams.
enum Derivation {
    /// It has yet to be built.
    Pending(Vec<Names>, Vec<Ends>),
    /// A standby has kept it current.
    Prepared(Box<Derived>),
}

/// Reads what `prepared` lacks. Reads everything if there is none, or if the log does not fit it.
fn recover(
    disk: Arc<dyn Disk>,
    remote: Option<&Remote>,
    prepared: Option<Prepared>,
    options: Options,
    start: Start,
) -> Result<Recovered, Error> {
    let mirror = remote.map(Remote::mirror);
    if let (Some(prepared), Some(Remote::Owner(owner))) = (prepared, remote) {
        let (disk, mirror, options) = (Arc::clone(&disk), mirror.clone(), options.clone());
        match prepared.resume(|log, visitor| {
            Store::open_prepared(disk, mirror, options, start, Some(log), visitor)
        }) {
            Ok((store, Resumed { shards, derived, oldest_deletion })) => {
                let derivation = Derivation::Prepared(Box::new(derived));
                return Ok(Recovered { store, shards, oldest_deletion, derivation });
            }
            Err(reason) if reason.is_about_content() => {
                tracing::warn!(%reason, "the prepared state cannot be used");
                while owner.fill_cache() {}
            }
            Err(error) => return Err(error),
        }
    }
    let (store, Replayed { shards, names, ends, oldest_deletion }) =
        replay::replay(|visitor| Store::open_mirrored(disk, mirror, options, start, visitor));
    let derivation = Derivation::Pending(names, ends);
    Ok(Recovered { store: store?, shards, oldest_deletion, derivation })
}

pub(super) fn open(
    dependencies: Dependencies,
    remote: Option<Remote>,
    prepared: Option<Prepared>,
    options: Options,
) -> Result<Arc<Engine>, OpenError> {
    let clock = NodeClock::new(dependencies.clock);
    // Node time is known only after the log was read.
    let now = NodeTime(0);
    let start = Start { log_id: dependencies.log_id, directory_id: dependencies.directory_id, now };
    let Recovered { store, shards, oldest_deletion, derivation } =
        recover(dependencies.disk, remote.as_ref(), prepared, options, start).map_err(OpenError)?;
    let steps = shards[ClockStep::shard().index()].state.clock_steps();
    let owner = if let Some(Remote::Owner(owner)) = &remote { Some(owner) } else { None };
    let inherited = owner.filter(|_| !store.recovered().is_new).map(|it| it.inherited_time());
    clock.resume(store.newest_time(), steps.last().copied(), inherited);
    let has_deletions = store.deletions().oldest.or(oldest_deletion).is_some();
    let deletion = Arc::new(OldestDeletion::new(oldest_deletion));
    let recent_changes = RecentChanges::new(store.durable());
    let (all_shards, node_clock) = (Arc::new(Shards::new(shards)), Arc::new(clock));
    let the_log = Arc::new(Log::new(store, owner));
    let (shards, clock, log) = (|| all_shards.clone(), || node_clock.clone(), || the_log.clone());
    let usage = Arc::new(Usage::new(clock()));
    let access = Arc::new(AccessLog::new(log()));
    let blob_uses = Arc::new(BlobUses::default());
    let writer = Arc::new(Writer::new(
        shards(),
        clock(),
        log(),
        usage.clone(),
        access.clone(),
        blob_uses.clone(),
        deletion.clone(),
    ));
    let purges = Arc::new(Purges::new(
        shards(),
        clock(),
        log(),
        writer.clone(),
        blob_uses.clone(),
        remote.clone(),
        deletion,
    ));
    let (signal, seed) = (recent_changes.signal.clone(), dependencies.log_id);
    let subscriptions = Arc::new(Subscriptions::new(
        shards(),
        clock(),
        log(),
        writer.clone(),
        usage.clone(),
        signal,
        seed,
    ));
    let engine = Engine {
        checkpoints: Checkpoints::new(shards(), clock(), log(), writer.clone(), purges.clone()),
        rules: Rules::new(
            shards(),
            clock(),
            log(),
            writer.clone(),
            usage.clone(),
            subscriptions.clone(),
        ),
        expiry: Expiry::new(shards(), clock(), log(), writer.clone()),
        feeds: Feeds::new(shards(), log()),
        shards: shards(),
        clock: clock(),
        log: log(),
        orders: Mutex::default(),
        splitting: Splitting::default(),
        early_compaction: EarlyCompaction::new(&the_log),
        disk_space: DiskSpace::new(node_clock.now().node, &the_log, has_deletions),
        was_prepared: matches!(derivation, Derivation::Prepared(_)),
        remote,
        recent_changes,
        writer,
        usage,
        access,
        blob_uses,
        purges,
        subscriptions,
    };
    match derivation {
        Derivation::Pending(names, ends) => engine.resume(names, ends),
        Derivation::Prepared(derived) => engine.adopt(*derived),
    }
    engine.collect_orphans().map_err(OpenError)?;
    // The first entry of this run: if a later entry survives a crash, this one does too.
    engine.writer.record_clock_step();
    engine.declare_recovered_features();
    engine.resume_split().map_err(OpenError)?;
    Ok(Arc::new(engine))
}

impl Engine {
    /// Rebuilds the state that is not stored, and continues work that a crash interrupted.
    fn resume(&self, names: Vec<Names>, ends: Vec<Ends>) {
        let now = self.now();
        self.shards.all().iter().for_each(|shard| self.usage.restore_buckets(&shard.lock().state));
        let share = self.shards.all().len().div_ceil(replay::threads());
        let mut listings = thread::scope(|scope| {
            let listings = scope.spawn(|| Listings::of(names));
            let resume = |shards| move || self.resume_shards(shards, now);
            let shares = self.shards.all().chunks(share).map(|shards| scope.spawn(resume(shards)));
            for share in shares.collect::<Vec<_>>() {
                self.writer.remove_later(joined(share));
            }
            joined(listings)
        });
        self.usage.restore_inherited();
        self.shards.all().iter().for_each(|shard| listings.give(&mut shard.lock().state));
        for (bucket, lsn) in ends.into_iter().flatten() {
            self.shards.get(bucket.shard()).state.mark_ended(bucket.as_str(), lsn);
        }
    }

    /// Returns the deleted streams that nothing needs.
    fn resume_shards(&self, shards: &[Mutex<Shard>], now: Now) -> Vec<StreamId> {
        let (mut removals, mut with_rule) = (Vec::new(), Vec::new());
        for shard in shards {
            let mut shard = shard.lock();
            shard.state.index_names();
            shard.state.grant_recovery_grace();
            self.usage.restore_streams(&shard.state);
            let mut timed = Vec::new();
            for stream in shard.state.streams_unsorted() {
                if let Some(snapshot) = stream.application_snapshot() {
                    self.blob_uses.add(snapshot.blob);
                }
                if stream.is_soft_deleted() && !stream.has_forks() {
                    removals.push(stream.id);
                }
                if stream.rule_state().is_some() {
                    with_rule.push(stream.id);
                }
                if stream.deadline().is_some() {
                    timed.push(stream.id);
                }
            }
            for id in timed {
                self.shards.schedule_expiry(&mut shard, id, now);
            }
            // Replay has also indexed data of streams that were deleted later in the log.
            let state = &shard.state;
            self.log.store.retain(state.shard(), &|id| state.stream(id).is_some());
        }
        for id in with_rule {
            self.rules.schedule(id, now.node);
        }
        removals
    }

    /// Deletes snapshot bodies without a stream: their publish never became durable. No body is
    /// being written at this time.
    fn collect_orphans(&self) -> Result<(), Error> {
        for blob in self.log.store.blobs().list()? {
            if !self.blob_uses.contains(blob) {
                self.log.store.blobs().discard(blob);
            }
        }
        if let Some(Remote::Owner(owner)) = &self.remote {
            owner.keep_blobs(self.blob_uses.used().into_iter());
        }
        Ok(())
    }
}

/// The result of a thread. A panic in it continues in the caller.
fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
