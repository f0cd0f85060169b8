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
mod blob_uses;
mod bucket_usage;
mod changes;
mod checkpoints;
pub mod clock;
mod counters;
mod deletions;
mod details;
pub mod digest;
mod disk_space;
mod distribute;
mod durable;
mod early_compaction;
mod error;
mod expiry;
mod features;
mod feed;
mod fork_holds;
mod inspect;
mod listing;
mod log;
mod maintain;
mod name_index;
mod outcome;
mod publish;
mod purge;
mod read_lease;
mod reader;
mod recovery;
mod redaction;
mod remote;
mod restore;
mod rules;
mod scan;
mod shard;
mod shards;
mod slow_disk;
mod snapshot_upload;
mod split;
mod submit;
mod subscriptions;
#[cfg(test)]
mod test_node;
mod timers;
pub mod token;
mod uncommitted;
mod usage;
mod warning_limit;
mod watermark;

use std::sync::Arc;

use headwater_core::command::AsCommand;
use headwater_core::state::Now;
use headwater_storage::{Disk, Options, Recovery, Store};
use parking_lot::Mutex;

pub use access::{AccessChange, AccessChanges, AccessLog};
pub use bucket_usage::BucketUsage;
pub use checkpoints::Checkpoints;
pub use counters::{BucketCounters, BucketReaders};
pub use details::{Details, Relative};
pub use durable::{Durable, DurableResult};
pub use error::{Effect, EngineError};
pub use expiry::Expiry;
pub use feed::{FeedItem, FeedScan, FeedWatch, Feeds};
pub use fork_holds::{ForkHold, ForkHolds};
pub use headwater_replication::failover::Preparedness;
pub use inspect::{BucketNow, BucketSize, Contents, Peeked, StreamNow};
pub use listing::{BucketMetadata, Listing};
pub use log::Log;
pub use outcome::{Outcome, PendingOutcome, typed_receipt};
pub use purge::{PurgePhase, PurgeStatus, Purges};
pub use read_lease::LeaseWaiter;
pub use reader::{StreamLookup, StreamWatch};
pub use recovery::{OpenError, Preparation, PreparationHost, Prepared, StoredShards};
pub use redaction::Redaction;
pub use remote::Remote;
pub use restore::Activity;
pub use rules::Rules;
pub use scan::{OrderPosition, OrderQuery, Ranked};
pub use shard::EarlyBatch;
pub use slow_disk::{DISK_WAIT_MAX, wait_for_disk};
pub use snapshot_upload::{SnapshotUpload, UploadedSnapshot};
pub use split::{SplitDriver, SplitPlan, SplitProgress, SplitRequest};
pub use submit::{LoggedBytes, MultiOutcome, Recording, ReserveMemory, SubmitOptions, Writer};
pub use subscriptions::{
    AckedLeases, Acknowledged, ClaimedByName, Delivery, DeliveryCounts, LastStall, PendingMessages,
    PoolStats, PoolStream, PoolWake, SubscriptionCounts, SubscriptionHealth, SubscriptionLimits,
    SubscriptionStats, SubscriptionStatus, Subscriptions, Uncounted, Unlocated, WaitingClaim,
    WaitingNameClaim, Wake,
};
pub use usage::{MEMORY_WARNING_PERCENT, MemoryQuota, OtherMemory, Quotas, Usage};
pub use warning_limit::WarningLimit;
pub use watermark::{CommitWaiter, WAKE_QUEUES_MAX};

use blob_uses::BlobUses;
use changes::RecentChanges;
use clock::{Clock, NodeClock};
use disk_space::DiskSpace;
use early_compaction::EarlyCompaction;
use log::PostCommit;
use shards::Shards;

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

/// The streams of one server. Each part holds the other parts that it uses, and none the engine.
pub struct Engine {
    /// Decides and applies commands.
    pub writer: Arc<Writer>,
    /// Reads stored messages, and waits for the log and the lease.
    pub log: Arc<Log>,
    /// The counters and quotas of buckets.
    pub usage: Arc<Usage>,
    /// The changes of API keys and buckets, for standbys.
    pub access: Arc<AccessLog>,
    /// Ends expired streams.
    pub expiry: Expiry,
    /// The change feeds.
    pub feeds: Feeds,
    /// The subscriptions.
    pub subscriptions: Arc<Subscriptions>,
    /// Applies retention rules.
    pub rules: Rules,
    /// Erases deleted data.
    pub purges: Arc<Purges>,
    /// Writes checkpoints.
    pub checkpoints: Checkpoints,
    shards: Arc<Shards>,
    blob_uses: Arc<BlobUses>,
    clock: Arc<NodeClock>,
    remote: Option<Remote>,
    was_prepared: bool,
    recent_changes: RecentChanges,
    early_compaction: EarlyCompaction,
    disk_space: DiskSpace,
    splitting: split::Splitting,
    orders: Mutex<scan::Orders>,
}

impl Engine {
    /// Opens or creates a data directory and runs recovery.
    pub fn open(dependencies: Dependencies, options: Options) -> Result<Arc<Self>, OpenError> {
        recovery::open(dependencies, None, None, options)
    }

    /// Like [`Self::open`], with an object store. The disk must be the one that `remote` provides.
    pub fn open_remote(
        dependencies: Dependencies,
        remote: Remote,
        options: Options,
    ) -> Result<Arc<Self>, OpenError> {
        Self::open_prepared(dependencies, remote, None, options)
    }

    /// Like [`Self::open_remote`]. An owner continues the state that it has `prepared` for its
    /// claim, if the log fits it.
    pub fn open_prepared(
        dependencies: Dependencies,
        remote: Remote,
        prepared: Option<Prepared>,
        options: Options,
    ) -> Result<Arc<Self>, OpenError> {
        recovery::open(dependencies, Some(remote), prepared, options)
    }

    /// Whether the recovery has continued a prepared state.
    pub fn was_prepared(&self) -> bool {
        self.was_prepared
    }

    /// See [`Writer::submit`].
    #[inline]
    pub fn submit<C: AsCommand>(
        &self,
        command: &C,
    ) -> Result<PendingOutcome<C::Receipt>, EngineError> {
        self.writer.submit(command)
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
        self.log.store.recovered()
    }

    /// The storage of the log, segments and snapshots.
    pub fn store(&self) -> &Store<PostCommit> {
        &self.log.store
    }

    /// A number that is unique to this data directory, for entity tags.
    pub fn salt(&self) -> u64 {
        self.log.salt()
    }

    /// How the engine uses an object store, if it does.
    pub fn remote(&self) -> Option<&Remote> {
        self.remote.as_ref()
    }
}
