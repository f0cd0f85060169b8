//! The engine: the state of all streams, in shards, in front of one write-ahead log. Its methods
//! are synchronous, and only recovery starts threads. So the server and the simulator run the same
//! code:
//!
//! - [`Engine::submit`] decides a command, applies it and queues it for the log;
//! - [`Engine::commit`] makes what is queued durable and publishes it;
//! - [`Engine::maintain`] does one step of background work.
//!
//! ```text
//! submit: lock shards → decide → reserve space → apply → queue ─┐
//! commit:                             one write, one sync  ◄────┘ → durable → replies, wake-ups
//! ```

mod access;
mod changes;
pub mod clock;
mod details;
pub mod digest;
mod early;
mod error;
mod expiry;
mod feed;
mod inspect;
mod listing;
mod maintain;
mod name_index;
mod publish;
mod purge;
mod quota;
mod reader;
mod recovery;
mod remote;
mod rules;
mod scan;
mod shard;
mod submit;
mod subscriptions;
mod timers;
pub mod token;
mod uncommitted;
mod usage;
mod watermark;

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use headwater_core::ids::{BlobId, Lsn, ShardNo, StreamId};
use headwater_core::retention_rule::RetentionRule;
use headwater_core::state::Now;
use headwater_storage::{CheckpointWriter, Disk, Options, Recovery, Store};
use parking_lot::Mutex;

pub use access::{AccessChange, AccessChanges};
pub use details::{Details, Relative};
pub use early::EarlyBatch;
pub use error::{Effect, EngineError};
pub use feed::{FeedItem, FeedScan, FeedWatch};
pub use inspect::{BucketNow, BucketSize, Contents};
pub use listing::{BucketMetadata, DurableResult, Listing};
pub use publish::{Durable, PendingOutcome};
pub use purge::{ForkHold, ForkHolds, PurgePhase, PurgeStatus};
pub use quota::Quotas;
pub use reader::{StreamLookup, StreamWatch};
pub use recovery::OpenError;
pub use remote::{LeaseWaiter, Remote};
pub use scan::LastWriteQuery;
pub use submit::{MultiOutcome, Outcome, Recording};
pub use subscriptions::{
    Acknowledged, Delivery, DeliveryCounts, Lease, SubscriptionCounts, SubscriptionLimits,
    SubscriptionStats, SubscriptionStatus, Unlocated,
};
pub use usage::{BucketCounters, BucketReaders, BucketUsage};
pub use watermark::CommitWaiter;
pub use watermark::WAKE_QUEUES_MAX;

use crate::clock::{Clock, NodeClock};
use access::AccessLog;
use changes::RecentChanges;
use expiry::Expiry;
use feed::Feeds;
use publish::PostCommit;
use rules::Rules;
use shard::Shard;
use subscriptions::Subscriptions;
use uncommitted::Uncommitted;
use usage::Usage;
use watermark::DurableWatermark;

/// What an engine needs from its environment.
pub struct Dependencies {
    /// The disk for all files.
    pub disk: Arc<dyn Disk>,
    /// The source of time.
    pub clock: Box<dyn Clock>,
    /// A new random id for the log.
    pub log_id: u128,
    /// A new random id for the data directory, used only if the directory is new.
    pub directory_id: u128,
}

/// The streams of one server.
pub struct Engine {
    store: Arc<Store<PostCommit>>,
    watermark: Arc<DurableWatermark>,
    remote: Option<Remote>,
    ownership: Option<Arc<remote::Ownership>>,
    shards: Box<[Mutex<Shard>]>,
    clock: NodeClock,
    /// How many streams refer to each snapshot body, since forks share them.
    blob_uses: Mutex<HashMap<BlobId, u32>>,
    backlog: Mutex<Backlog>,
    pending_checkpoint: Mutex<Option<PendingCheckpoint>>,
    expiry: Expiry,
    purges: purge::Purges,
    /// Until this node time, in milliseconds, expiry and removals are paused after a failure for
    /// lack of disk space.
    rests_until: AtomicU64,
    /// The number of streams at the last checkpoint, or at the start.
    checkpointed_streams: AtomicU64,
    /// Whether a write has failed for lack of disk space since the last maintenance step.
    disk_pressure: AtomicBool,
    /// Until this node time, in milliseconds, maintenance does not try again to free disk space.
    pressure_checked_until: AtomicU64,
    quotas: OnceLock<Quotas>,
    usage: Usage,
    /// Held during a commit and its publication, so that changes are published in their order.
    committing: Mutex<()>,
    recent_changes: RecentChanges,
    access: AccessLog,
    /// Locked after any shard.
    uncommitted: Mutex<Uncommitted>,
    feeds: Mutex<Feeds>,
    subscriptions: Subscriptions,
    /// Locked after `feeds`, and before any shard.
    rules: Mutex<Rules>,
    orders: Mutex<scan::Orders>,
    /// The retention rules of the streams of the audit log. Offline commands set none.
    audit_log_rules: OnceLock<[RetentionRule; 2]>,
    log_observer: OnceLock<inspect::LogObserver>,
}

/// Background work for [`Engine::maintain`] that was found at a commit.
#[derive(Default)]
struct Backlog {
    removals: VecDeque<StreamId>,
    blobs: VecDeque<BlobId>,
    /// How many blobs have left that queue.
    removed_blobs: u64,
}

/// A checkpoint in progress. When its images are taken, it waits until the log is durable up to the
/// newest of them.
struct PendingCheckpoint {
    images: CheckpointWriter,
    /// How many shards were checked.
    shards: usize,
    /// Whether unchanged shards are written too.
    whole: bool,
    /// For a purge: each shard gets an image that is valid at least up to this group.
    purged: Option<Lsn>,
    newest: Lsn,
    positions: Vec<(ShardNo, Lsn)>,
}

impl Engine {
    /// Opens or creates a data directory and runs recovery.
    pub fn open(dependencies: Dependencies, options: Options) -> Result<Arc<Self>, OpenError> {
        recovery::open(dependencies, None, options)
    }

    /// Like [`Self::open`], with an object store. The disk must be the one that `remote` provides.
    pub fn open_remote(
        dependencies: Dependencies,
        remote: Remote,
        options: Options,
    ) -> Result<Arc<Self>, OpenError> {
        recovery::open(dependencies, Some(remote), options)
    }

    /// The current time on both clocks.
    pub fn now(&self) -> Now {
        self.clock.now()
    }

    /// Turns off expiry, retention rules and wakes. Must be called before the first request.
    pub fn pause(&self) {
        self.clock.pause();
    }

    /// The result of the recovery at the start.
    pub fn recovered(&self) -> &Recovery {
        self.store.recovered()
    }

    /// The storage of the log, segments and snapshots.
    pub fn store(&self) -> &Store<PostCommit> {
        &self.store
    }

    /// A number that is unique to this data directory, for entity tags.
    pub fn salt(&self) -> u64 {
        u64::try_from(self.store.directory_id() >> 64).expect("64 bits are left")
    }

    fn shard(&self, no: ShardNo) -> &Mutex<Shard> {
        &self.shards[no.index()]
    }
}
