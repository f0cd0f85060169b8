//! The store: an open data directory.
//!
//! ```text
//! engine's shards        reserve → enqueue ─┐
//! engine's log writer                       └► commit ─► completions
//! engine's readers       boundary, extent, read
//! engine's maintenance   maintain, checkpoint, reclaim, compact
//! ```
//! The store creates no random numbers. Without [`Options::allocation_timeout`] it reads no clock,
//! and only recovery starts a thread.
//!
//! Locks are taken in this order: maintenance → committing → end of the log → queue → capacity →
//! index. The last three are never held during a disk operation. The lock of the next log file
//! comes between maintenance and capacity.

mod commit;
mod compact;
mod deleted_files;
mod maintenance;
mod merges;
mod mirrored;
mod open;
mod open_files;
mod purge;
mod retry;
mod rewrite_batch;
mod selection;
mod state;
mod survey;
mod turns;
mod waste;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use headwater_core::ids::{Boundary, Lineage, Lsn, NodeTime, Offset, Record, StreamId};
use headwater_format::disk::Disk;
use headwater_format::entry::Entry;
use headwater_format::error::{Kind, Result};
use headwater_format::log_file::FileNo;
use parking_lot::Mutex;

use crate::blob::Blobs;
use crate::epochs::{EpochGuard, EpochGuards, Protects};
use crate::health::Health;
use crate::location::{Key, Location};
use crate::log::allocator::Allocator;
use crate::log::capacity::Reservation;
use crate::log::timeout::AllocationTimeout;
use crate::log::writer::{DurableFrame, LogWriter};
use crate::mirror::Mirror;
use crate::read::{Extent, ReadContext, Reader};
use crate::recovery::Recovery;
use crate::replay_backlog::ReplayBacklog;
use crate::space::{Space, Use};
use crate::tail_cache::TailCache;
pub use commit::Committed;
use open::Beginning;
pub use purge::{LogFileEnd, RewriteProgress};
use retry::Retries;
pub use retry::{Failure, Task};
pub use selection::LogSelection;
use state::ManifestState;

/// The limits of a store.
#[derive(Debug, Clone)]
pub struct Options {
    /// The allocated length of a log file, at most 2 GiB. It is less if little space is free, and
    /// more for a large group.
    pub log_file_bytes: u64,
    /// The number of free bytes that only essential operations may use. The default is the smaller
    /// of 256 MiB and 5 % of the disk.
    pub disk_reserve: Option<u64>,
    /// How long a write waits for the disk to create the next log file. `None` is without limit.
    pub allocation_timeout: Option<Duration>,
    /// The maximum length of a frame with several groups. A larger group gets its own frame.
    pub frame_bytes_max: u64,
    /// The number of bytes of the newest frames that are kept in memory.
    pub tail_cache_bytes: u64,
    /// The number of bytes of footers and segment tables that are kept in memory.
    pub footer_cache_bytes: u64,
    /// The maximum number of open files. Beyond it, the least recently used ones are closed, and
    /// reopened when they are needed. Files that are being written, or that were removed while they
    /// are read, stay open in any case. With a limit below about 16, each read has to open its
    /// file.
    pub open_files_max: usize,
    /// Log files are compacted when this many bytes of them are outside of the tail cache and
    /// covered by the checkpoint.
    pub compact_bytes: u64,
    /// The approximate number of bytes per step of a compaction.
    pub compact_step_bytes: u64,
    /// The length at which a segment is completed. It is less on a small disk.
    pub segment_bytes: u64,
    /// Contiguous parts of a stream of at least this length are not merged again.
    pub long_run_bytes: u64,
    /// The replay backlog at which the engine writes a checkpoint. Storage only reports the
    /// backlog.
    pub replay_bytes_max: u64,
    /// Whether that limit rises to the size of a checkpoint, so that checkpoints write no more
    /// bytes than the log does.
    pub is_replay_adaptive: bool,
    /// The time in which the engine erases deleted data.
    pub purge_within: Duration,
    /// The most bytes that a purge rewrites in a second.
    pub purge_rate: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            log_file_bytes: 64 << 20,
            disk_reserve: None,
            allocation_timeout: None,
            frame_bytes_max: 4 << 20,
            tail_cache_bytes: 64 << 20,
            footer_cache_bytes: 64 << 20,
            open_files_max: 256,
            compact_bytes: 256 << 20,
            compact_step_bytes: 1 << 20,
            segment_bytes: 64 << 20,
            long_run_bytes: 64 << 10,
            replay_bytes_max: 256 << 20,
            is_replay_adaptive: false,
            purge_within: Duration::from_hours(7 * 24),
            purge_rate: 64 << 20,
        }
    }
}

/// The parameters of a start that storage cannot create itself: random ids and the time.
#[derive(Debug, Clone, Copy)]
pub struct Start {
    /// The id of the new log. It must be random and unique.
    pub log_id: u128,
    /// The id of the data directory. It must be random, and is used only for a new directory.
    pub directory_id: u128,
    /// The earliest time for the frames of the new log. They are never earlier than those of the
    /// old logs, so this can be 0.
    pub now: NodeTime,
}

/// An open data directory. `T` is a value that the engine gets back when a group is durable.
pub struct Store<T> {
    disk: Arc<dyn Disk>,
    mirror: Option<Arc<dyn Mirror>>,
    options: Options,
    directory_id: u128,
    newest_time: NodeTime,
    recovery: Recovery,
    /// The remaining writes of the start.
    beginning: Mutex<Option<Beginning>>,
    health: Arc<Health>,
    allocator: Arc<Allocator>,
    allocation_timeout: AllocationTimeout,
    backlog: Arc<ReplayBacklog>,
    /// The number of entries with data since the start.
    appends: AtomicU64,
    log_writer: LogWriter<T>,
    /// Held during a commit: the file with the newest frame.
    committing: Mutex<FileNo>,
    /// The frame that was written while a mirror stored the one before. Another frame is in the
    /// queue as long as this one waits.
    next_frame: Mutex<Option<DurableFrame<T>>>,
    location: Arc<Location>,
    tail_cache: Arc<TailCache>,
    /// The memory that the tail cache may take beyond its usual size.
    cache_growth_max: AtomicU64,
    /// See [`Store::hold_frames`].
    holds_frames: AtomicBool,
    context: Arc<ReadContext>,
    epochs: Arc<EpochGuards>,
    blobs: Blobs,
    space: Arc<Space>,
    /// The number of bytes that the engine has released since the last survey.
    freed: AtomicU64,
    /// Whether anything was deleted since the last survey under disk pressure.
    has_deletions: AtomicBool,
    /// Failed operations, which are tried again later.
    retries: Retries,
    /// Held during all writes of footers, segments, checkpoints and the manifest, and during the
    /// removal of files.
    maintenance: Mutex<ManifestState>,
}

impl<T: Send> Store<T> {
    // ---- properties ------------------------------------------------------------------------

    /// The random id of the data directory.
    pub fn directory_id(&self) -> u128 {
        self.directory_id
    }

    /// The newest node time that was found when the directory was opened.
    pub fn newest_time(&self) -> NodeTime {
        self.newest_time
    }

    /// The result of recovery when the directory was opened.
    pub fn recovered(&self) -> &Recovery {
        &self.recovery
    }

    /// The limits in use.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// The snapshot bodies.
    pub fn blobs(&self) -> &Blobs {
        &self.blobs
    }

    /// Checks that the log runs and has space for an ordinary append.
    ///
    /// # Errors
    /// `Full` if only the disk reserve is free, or if the start could not write yet. `Io` if the
    /// log has stopped or the disk does not respond.
    pub fn check_writable(&self) -> Result<()> {
        self.allocator.check_writable()
    }

    /// The number of free bytes on the disk, including the reserve.
    ///
    /// # Errors
    /// `Io`.
    pub fn available(&self) -> Result<u64> {
        self.space.available()
    }

    /// The size of the disk in bytes.
    ///
    /// # Errors
    /// `Io`.
    pub fn disk_bytes(&self) -> Result<u64> {
        self.space.capacity()
    }

    /// The number of free bytes that only essential operations may use.
    ///
    /// # Errors
    /// `Io`.
    pub fn reserve_bytes(&self) -> Result<u64> {
        self.space.reserve()
    }

    // ---- writing ---------------------------------------------------------------------------

    /// Reserves space in the log for a group of up to `bytes`, see [`crate::group_bytes`] and
    /// [`crate::room_for`]. This writes to the disk only if the allocated space is used up.
    ///
    /// # Errors
    /// `Full` if there is not enough space, which is temporary. `Io` if the log has stopped, and
    /// after the [`Options::allocation_timeout`].
    pub fn reserve(&self, bytes: u64, usage: Use) -> Result<Reservation> {
        let reserved = self.allocator.try_reserve(bytes, usage).transpose().unwrap_or_else(|| {
            let allocator = Arc::clone(&self.allocator);
            self.allocation_timeout.run(move || allocator.reserve(bytes, usage))
        });
        reserved.inspect_err(|error| {
            if error.kind == Kind::Full {
                self.space.note_refusal(0);
            }
        })
    }

    /// How long the disk has been creating a log file for which writes no longer wait.
    pub fn overdue_allocation(&self) -> Option<Duration> {
        self.allocation_timeout.overdue()
    }

    /// Whether the disk creates log files in time.
    ///
    /// # Errors
    /// That of [`Store::reserve`], for a second after each [`Options::allocation_timeout`].
    pub fn check_allocation(&self) -> Result<()> {
        self.allocation_timeout.check()
    }

    /// Queues a group, which becomes durable completely or not at all. This never waits for the
    /// disk. Groups get their lsns in the order of the calls. The `commit` that makes the group
    /// durable returns `done`.
    ///
    /// # Panics
    /// If the group is empty or larger than its reservation, or if a message length is 0, or if
    /// the lengths do not add up to the length of the payload.
    pub fn enqueue(&self, reservation: Reservation, group: &[Entry], done: T) -> Lsn {
        self.log_writer.enqueue(reservation, group, done)
    }

    /// Waits until a group is queued, or for `timeout`. Returns whether one is queued.
    pub fn wait_for_work(&self, timeout: Duration) -> bool {
        self.log_writer.wait_for_work(timeout)
    }

    /// Ends the current [`Self::wait_for_work`]. If no thread waits, the next wait ends at once.
    pub fn interrupt_wait(&self) {
        self.log_writer.interrupt_wait();
    }

    /// The newest group that is durable and readable.
    pub fn durable(&self) -> Lsn {
        self.log_writer.durable()
    }

    /// The newest group that was queued.
    pub fn enqueued(&self) -> Lsn {
        self.log_writer.enqueued()
    }

    // ---- reading ---------------------------------------------------------------------------

    /// The newest group that is durable, and the offset and the ordinal after the last message that
    /// `stream` has there. These are known if the message was written recently. This never waits
    /// for the disk.
    pub fn durable_end(&self, stream: StreamId) -> (Lsn, Option<Boundary>) {
        // After a start, the index may have no frame yet.
        let durable = self.durable();
        let (indexed, end) = self.location.end_of(stream);
        (durable.max(indexed), end)
    }

    /// The ordinal of the message that starts at `offset`, if there is one. The end of the stream,
    /// `tail`, counts as the start of message `next`. Bytes below `lineage.end` belong to the
    /// ancestors.
    ///
    /// # Errors
    /// `Corrupt` if the bytes around `offset` are damaged or missing, `Io` if they cannot be read.
    pub fn boundary(
        &self,
        stream: StreamId,
        lineage: Option<&Lineage>,
        offset: Offset,
        tail: Offset,
        next: Record,
    ) -> Result<Option<Record>> {
        // The guard prevents the removal of a file between the lookup and the opening.
        let _guard = self.guard();
        match offset.cmp(&tail) {
            std::cmp::Ordering::Less => self.context.boundary(stream, lineage, offset),
            std::cmp::Ordering::Equal => Ok(Some(next)),
            std::cmp::Ordering::Greater => Ok(None),
        }
    }

    /// Like [`Store::boundary`], if a recent append of the stream starts at `offset`. It never
    /// waits, since the index of these appends is in memory.
    pub fn recent_boundary(&self, stream: StreamId, offset: Offset) -> Option<Record> {
        let block = self.context.location.find_warm(stream, Key::Byte(offset))?;
        (block.offset == offset).then_some(block.record)
    }

    /// The start of message `record`. The stream has messages below `next` and ends at `tail`,
    /// which is also the result for `next` and higher ordinals.
    ///
    /// # Errors
    /// Like [`Store::boundary`].
    pub fn offset_of(
        &self,
        stream: StreamId,
        lineage: Option<&Lineage>,
        record: Record,
        tail: Offset,
        next: Record,
    ) -> Result<Offset> {
        if record >= next {
            return Ok(tail);
        }
        if record == Record(0) {
            return Ok(Offset::ZERO);
        }
        let _guard = self.guard();
        self.context.offset_of(stream, lineage, record)
    }

    /// The last message boundary at or before a durable offset, and the ordinal of the message that
    /// starts there. The byte before `offset` must be retained.
    ///
    /// # Errors
    /// Like [`Store::boundary`].
    pub fn floor(
        &self,
        stream: StreamId,
        lineage: Option<&Lineage>,
        offset: Offset,
    ) -> Result<Boundary> {
        let _guard = self.guard();
        self.context.floor(stream, lineage, offset)
    }

    /// A range of whole messages from the boundary `from` up to the boundary `upto`. It has at most
    /// `bytes_max` bytes, but at least one message.
    ///
    /// # Errors
    /// Like [`Store::boundary`].
    pub fn extent(
        &self,
        stream: StreamId,
        lineage: Option<&Lineage>,
        from: Offset,
        upto: Offset,
        bytes_max: u64,
    ) -> Result<Extent> {
        self.extent_within(stream, lineage, from, upto, bytes_max, u64::MAX)
    }

    /// The same, also with a maximum number of messages.
    ///
    /// # Errors
    /// Like [`Store::boundary`].
    pub fn extent_within(
        &self,
        stream: StreamId,
        lineage: Option<&Lineage>,
        from: Offset,
        upto: Offset,
        bytes_max: u64,
        messages_max: u64,
    ) -> Result<Extent> {
        let _guard = self.guard();
        self.context.extent(stream, lineage, from, upto, bytes_max, messages_max)
    }

    /// Reads the bytes between two durable message boundaries. Files that the reader still needs
    /// are not removed meanwhile.
    pub fn read(
        &self,
        stream: StreamId,
        lineage: Option<&Lineage>,
        from: Offset,
        to: Offset,
    ) -> Reader {
        Reader::new(Arc::clone(&self.context), &self.epochs, stream, lineage, from, to)
    }

    /// Sets the current time. Based on it, the store forgets which bytes were verified recently,
    /// and retries failed operations. To be called regularly.
    pub fn age(&self, now: NodeTime) {
        self.retries.set_now(now);
        self.location.age(now);
    }

    /// Prevents the removal of all files that are not retired yet. It must be held only for a short
    /// time, because no disk space is freed meanwhile.
    pub fn guard(&self) -> EpochGuard {
        self.epochs.guard(Protects::Everything)
    }
}
