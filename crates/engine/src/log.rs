//! The log as the other parts see it: its storage, and how far it is durable.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::change::StreamChange;
use headwater_core::entry::Effects;
use headwater_core::ids::{Lsn, NodeTime, Offset, Record, WallTime};
use headwater_core::refusal::Refusal;
use headwater_core::stream::read::StreamMetadata;
use headwater_format::times::time_of;
use headwater_replication::Owner;
use headwater_storage::{Error, Reader, Store, Use};
use parking_lot::Mutex;
use smallvec::SmallVec;

use super::read_lease::Ownership;
use super::uncommitted::Uncommitted;
use super::watermark::{CommitWaiter, DurableWatermark, QueueNo, Readers};
use super::{Durable, DurableResult, Effect, EngineError, wait_for_disk};

/// Work to do when a group of entries is durable. It allocates nothing for an append to a stream
/// without live readers.
#[derive(Default)]
pub struct PostCommit {
    /// Live readers of changed streams.
    pub(super) wake: Vec<(QueueNo, Arc<Readers>)>,
    /// Effects that need background work.
    pub(super) effects: Vec<Effects>,
    /// The changed streams.
    pub(super) changes: SmallVec<[StreamChange; 1]>,
}

/// The storage of an engine, and the waits for it and for the lease of an object store.
pub struct Log {
    pub(super) store: Store<PostCommit>,
    pub(super) watermark: Arc<DurableWatermark>,
    /// Held during a commit and its publication, so that changes are published in their order.
    pub(super) committing: Mutex<()>,
    /// When the running commit began.
    pub(super) commit_began: Mutex<Option<NodeTime>>,
    /// Locked after any shard.
    pub(super) uncommitted: Mutex<Uncommitted>,
    ownership: Option<Arc<Ownership>>,
}

impl Log {
    pub(super) fn new(store: Store<PostCommit>, owner: Option<&Arc<Owner>>) -> Self {
        let (watermark, ownership) =
            (DurableWatermark::new(store.durable()), owner.map(Ownership::new));
        let (committing, commit_began, uncommitted) = Default::default();
        Self { store, watermark, committing, commit_began, uncommitted, ownership }
    }

    /// Resolves when the log is durable and published up to `lsn`. A claim or a poll of the change
    /// feed after a response thus includes what the response has shown.
    #[inline]
    pub(super) fn durable(&self, lsn: Lsn) -> Durable {
        if let Some(ownership) = &self.ownership {
            let waiter = ownership.wait(CommitWaiter::new(&self.watermark, lsn), lsn);
            let is_over = matches!(waiter.check(), Ok(true));
            return if is_over { Durable::Now } else { Durable::Leased(Box::new(waiter)) };
        }
        if matches!(self.watermark.check(lsn), Ok(true)) {
            return Durable::Now;
        }
        Durable::Soon(CommitWaiter::new(&self.watermark, lsn))
    }

    /// A result that depends on the log up to `lsn`.
    pub(super) fn when_durable<T>(&self, value: Result<T, Refusal>, lsn: Lsn) -> DurableResult<T> {
        DurableResult { value, durable: self.durable(lsn) }
    }

    /// A result that depends on entries of any shard.
    pub fn after_whole_log<T>(&self, value: Result<T, Refusal>) -> DurableResult<T> {
        self.when_durable(value, self.store.enqueued())
    }

    /// A number that is unique to this data directory, for entity tags.
    pub(super) fn salt(&self) -> u64 {
        salt_of(self.store.directory_id())
    }

    /// A reader of a range of a stream. Both ends must be message boundaries.
    pub fn range(&self, metadata: &StreamMetadata, from: Offset, to: Offset) -> Reader {
        read(&self.store, metadata, from, to)
    }

    /// The number of the message that starts at `offset`, if there is one.
    pub fn record_at(
        &self,
        metadata: &StreamMetadata,
        offset: Offset,
    ) -> Result<Option<Record>, Error> {
        let lineage = metadata.lineage.as_deref();
        self.store.boundary(metadata.id, lineage, offset, metadata.tail, metadata.next)
    }

    /// Like [`Self::record_at`], without the disk. `None` unless a recent append starts there.
    pub fn recent_record_at(&self, metadata: &StreamMetadata, offset: Offset) -> Option<Record> {
        self.store.recent_boundary(metadata.id, offset)
    }

    /// The offset at which message `record` starts.
    pub fn start_of(&self, metadata: &StreamMetadata, record: Record) -> Result<Offset, Error> {
        let lineage = metadata.lineage.as_deref();
        self.store.offset_of(metadata.id, lineage, record, metadata.tail, metadata.next)
    }

    /// The time of a retained message, if it has one. Reads the disk.
    pub(super) fn time_of(
        &self,
        metadata: &StreamMetadata,
        record: Record,
    ) -> Result<Option<WallTime>, Error> {
        let from = self.start_of(metadata, record)?;
        let to = self.start_of(metadata, Record(record.0 + 1))?;
        let chunk = self.range(metadata, from, to).with_times().next()?;
        Ok(chunk.and_then(|chunk| time_of(&chunk.times, record)))
    }

    /// Waits until the log files have space for about `bytes`, for a request that cannot be
    /// submitted again. Other errors, such as a full disk, are left to its submit.
    pub async fn wait_for_space(&self, bytes: u64) -> Result<(), EngineError> {
        let reserve = || Ok(self.store.reserve(bytes, Use::Normal).map(drop)?);
        wait_for_disk(reserve).await.err().filter(EngineError::lacks_log_file).map_or(Ok(()), Err)
    }

    /// Whether writes are in [`wait_for_disk`], and so are not applied in the order of arrival.
    pub fn has_waiting_writes(&self) -> bool {
        self.store.check_allocation().is_err()
    }

    /// See [`Ownership::check_queue`].
    #[inline]
    pub(super) fn check_queue(&self) -> Result<(), Error> {
        self.ownership.as_ref().map_or(Ok(()), |it| it.check_queue(self.store.durable()))
    }

    /// Whether another node may be serving by now. Responses then wait for a renewal.
    pub fn lacks_lease(&self) -> bool {
        self.ownership.as_ref().is_some_and(|ownership| !ownership.has_lease())
    }

    /// See [`headwater_replication::Lease::lapse`]. Zero without an object store.
    pub fn lease_lapse(&self) -> Option<Duration> {
        self.ownership.as_ref().map_or(Some(Duration::ZERO), |ownership| ownership.lapse())
    }

    /// Whether the lease has lacked for so long that live reads end. Their clients can then find
    /// another node.
    pub fn has_lost_lease(&self) -> bool {
        self.lease_lapse().is_none()
    }

    /// Waits for the lease before a live read sends anything. Fails if the lease is lost.
    pub async fn confirm_lease(&self) -> Result<(), EngineError> {
        match &self.ownership {
            // Boxed, so that the timer does not enlarge each idle reader.
            Some(it) if !it.has_lease() => Ok(Box::pin(it.wait_for_renewal()).await?),
            _ => Ok(()),
        }
    }

    /// Whether requests can be served without waiting for an object store that does not answer.
    pub fn reaches_store(&self) -> bool {
        !self.has_lost_lease() && self.check_queue().is_ok()
    }

    /// Waits for the lease before a request is looked at.
    pub async fn wait_for_lease(&self) -> Result<(), EngineError> {
        let waited = self.durable(Lsn::ZERO).await;
        waited.map_err(|error| EngineError { effect: Effect::NotApplied, ..error })
    }
}

/// A reader of a range of a stream, which shows no redacted byte.
#[inline]
pub(super) fn read<T: Send>(
    store: &Store<T>,
    stream: &StreamMetadata,
    from: Offset,
    to: Offset,
) -> Reader {
    let mut reader = store.read(stream.id, stream.lineage.as_deref(), from, to);
    reader.mask(&stream.masks);
    reader
}

/// The part of a directory's id that entity tags and incarnations show.
pub(super) fn salt_of(directory_id: u128) -> u64 {
    u64::try_from(directory_id >> 64).expect("64 bits are left")
}
