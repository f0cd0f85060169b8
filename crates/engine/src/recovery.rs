//! Recovery: loads the checkpoint images of all shards, replays the log after them, and publishes
//! the state. Replay uses the same function that applies an append.

mod replay;

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::thread::{self, ScopedJoinHandle};

use headwater_core::entry::KIND_MAX;
use headwater_core::ids::{BlobId, NodeTime, StreamId};
use headwater_core::state::{ClockStep, IMAGE_VERSION, Listings, Names, Now};
use headwater_format::manifest;
use headwater_storage::{Error, Options, Start, Store};
use parking_lot::Mutex;

use self::replay::Replayed;
use super::changes::RecentChanges;
use super::expiry::Expiry;
use super::purge::Purges;
use super::remote::{Ownership, Remote};
use super::shard::Shard;
use super::subscriptions::Subscriptions;
use super::watermark::DurableWatermark;
use super::{Backlog, Dependencies, Engine};
use crate::clock::NodeClock;

/// The version of the manifest, the newest kind of entry and the version of images that such a data
/// directory may have. A new kind or image needs a new version of the manifest: earlier programs
/// then refuse the directory instead of reporting damage.
const FORMAT: (u32, u8, u8) = (7, 37, 6);
const _: () = assert!(
    FORMAT.0 == manifest::VERSION && FORMAT.1 == KIND_MAX && FORMAT.2 == IMAGE_VERSION,
    "a new kind of entry or version of images needs a new version of the manifest"
);

/// Why a data directory could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot open the data directory")]
pub struct OpenError(#[source] pub Error);

pub(super) fn open(
    dependencies: Dependencies,
    remote: Option<Remote>,
    options: Options,
) -> Result<Arc<Engine>, OpenError> {
    let clock = NodeClock::new(dependencies.clock);
    // Node time is known only after the log was read.
    let now = NodeTime(0);
    let start = Start { log_id: dependencies.log_id, directory_id: dependencies.directory_id, now };
    let mirror = remote.as_ref().map(Remote::mirror);
    let (store, Replayed { shards, names, oldest_deletion }) = replay::replay(|visitor| {
        Store::open_mirrored(dependencies.disk, mirror, options, start, visitor)
    });
    let store = store.map_err(OpenError)?;
    let steps = shards[ClockStep::shard().index()].state.clock_steps();
    let owner = if let Some(Remote::Owner(owner)) = &remote { Some(owner) } else { None };
    let inherited = owner.filter(|_| !store.recovered().is_new).map(|it| it.inherited_time());
    clock.resume(store.newest_time(), steps.last().copied(), inherited);
    let purges = Purges::new(store.deletions(), oldest_deletion, clock.now().node);
    let engine = Engine {
        watermark: DurableWatermark::new(store.durable()),
        ownership: owner.map(Ownership::new),
        remote,
        recent_changes: RecentChanges::new(store.durable()),
        access: crate::AccessLog::default(),
        uncommitted: Mutex::default(),
        purges,
        store: Arc::new(store),
        shards: shards.into_iter().map(Mutex::new).collect(),
        clock,
        blob_uses: Mutex::new(HashMap::new()),
        backlog: Mutex::new(Backlog::default()),
        pending_checkpoint: Mutex::new(None),
        expiry: Expiry::default(),
        rests_until: AtomicU64::new(0),
        checkpointed_streams: AtomicU64::new(0),
        disk_pressure: AtomicBool::new(false),
        pressure_checked_until: AtomicU64::new(0),
        quotas: OnceLock::new(),
        usage: crate::Usage::default(),
        committing: Mutex::default(),
        feeds: Mutex::default(),
        rules: Mutex::default(),
        orders: Mutex::default(),
        audit_log_rules: OnceLock::new(),
        log_observer: OnceLock::new(),
        subscriptions: Subscriptions::new(dependencies.log_id),
    };
    engine.resume(names);
    engine.note_checkpointed_streams();
    engine.collect_orphans().map_err(OpenError)?;
    // The first entry of this run: if a later entry survives a crash, this one does too.
    engine.record_clock_step();
    Ok(Arc::new(engine))
}

impl Engine {
    /// Rebuilds the state that is not stored, and continues work that a crash interrupted.
    fn resume(&self, names: Vec<Names>) {
        let now = self.now();
        self.shards.iter().for_each(|shard| self.usage.restore_buckets(&shard.lock().state));
        let share = self.shards.len().div_ceil(replay::threads());
        let mut listings = thread::scope(|scope| {
            let listings = scope.spawn(|| Listings::of(names));
            let resume = |shards| move || self.resume_shards(shards, now);
            let shares = self.shards.chunks(share).map(|shards| scope.spawn(resume(shards)));
            for share in shares.collect::<Vec<_>>() {
                self.backlog.lock().removals.extend(joined(share));
            }
            joined(listings)
        });
        self.shards.iter().for_each(|shard| listings.give(&mut shard.lock().state));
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
                    self.use_blob(snapshot.blob);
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
                self.schedule_expiry(&mut shard, id, now);
            }
            // Replay has also indexed data of streams that were deleted later in the log.
            let state = &shard.state;
            self.store.retain(state.shard(), &|id| state.stream(id).is_some());
        }
        for id in with_rule {
            self.rules.lock().schedule(id, now.node);
        }
        removals
    }

    /// Deletes snapshot bodies without a stream: their publish never became durable. No body is
    /// being written at this time.
    fn collect_orphans(&self) -> Result<(), Error> {
        let named: HashSet<BlobId> = self.blob_uses.lock().keys().copied().collect();
        for blob in self.store.blobs().list()? {
            if !named.contains(&blob) {
                self.store.blobs().discard(blob);
            }
        }
        if let Some(Remote::Owner(owner)) = &self.remote {
            owner.keep_blobs(named.into_iter());
        }
        Ok(())
    }
}

/// The result of a thread. A panic in it continues in the caller.
fn joined<T>(thread: ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
