//! The log writer: group commit.
//!
//! ```text
//! enqueue ─► queue of frames in memory ─► commit: one write, one sync ─► the durable frame
//! ```
//! At most one frame is being written at a time: frame n+1 is written after frame n is synced.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use headwater_core::ids::{Lsn, NodeTime, SHARD_COUNT};
use headwater_format::entry::{Entry, Placed};
use headwater_format::error::{Error, Result, is_full};
use headwater_format::footer::Summary;
use headwater_format::frame::{self, HEADER_LEN};
use headwater_format::group::{self, Size};
use headwater_format::log_file;
use parking_lot::{Condvar, Mutex};

use super::allocator::Allocator;
use super::capacity::{Placement, Reservation};
use super::file::LogFile;
use crate::buffer_pool::FrameBuffers;
use crate::health::Health;

/// A group of at least this length is encoded before the queue is locked, so that commits do not
/// wait for it.
const LARGE_BYTES: u64 = 256 << 10;

/// The maximum memory that is reserved for a frame before its size is known: bytes and groups.
const FRAME_BYTES_EXPECTED_MAX: usize = 1 << 20;
const FRAME_GROUPS_EXPECTED_MAX: usize = 1 << 10;

/// How often a frame is tried on a full disk without ballast before the log stops. The log writer
/// thread waits between the attempts, see [`LogWriter::wait_for_work`]. A clean stop does not wait.
const ATTEMPTS_MAX: u32 = 50;

/// Which groups share a frame.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Framing {
    /// The length of a frame, unless a single group is longer.
    pub(crate) bytes_max: u64,
    /// Whether a large group is copied into the open frame. That saves a request to an object
    /// store. On a disk it starts a new frame, which saves the copy.
    pub(crate) joins_large_groups: bool,
}

/// The writer of one log. `T` is a value that the engine gets back when a group is durable.
pub(crate) struct LogWriter<T> {
    queue: Mutex<Queue<T>>,
    work: Condvar,
    end: Mutex<LogEnd>,
    enqueued: AtomicU64,
    durable: AtomicU64,
    framing: Framing,
    frame_buffers: FrameBuffers,
    allocator: Arc<Allocator>,
    health: Arc<Health>,
}

/// A durable frame.
pub(crate) struct DurableFrame<T> {
    pub(crate) file: Arc<LogFile>,
    pub(crate) position: u64,
    pub(crate) bytes: Vec<u8>,
    pub(crate) summary: Summary,
    /// Entries with data, with their positions in the file.
    pub(crate) placed: Vec<Placed>,
    pub(crate) done: Vec<(Lsn, T)>,
}

struct Queue<T> {
    frames: VecDeque<QueuedFrame<T>>,
    /// The newest group in the queue.
    enqueued: Lsn,
    /// The newest entry of each shard, which shows whether an image is current.
    touched: Box<[Lsn; SHARD_COUNT]>,
    /// Whether a thread waits for `work` and has to be woken when a group is queued.
    sleeping: bool,
    /// Whether the current wait for work has to end, or else the next one.
    is_interrupted: bool,
    /// How often the first frame could not be written for lack of space.
    attempts: u32,
    /// The size of the last frame, as an estimate for the next one.
    frame_bytes: usize,
    /// The most groups in a recent frame. With the last number, every other frame would grow.
    frame_groups: usize,
}

/// A frame that is being filled.
struct QueuedFrame<T> {
    /// The file and the position of the frame.
    file: Arc<LogFile>,
    position: u64,
    first_lsn: Lsn,
    groups: u32,
    /// Space for the header, followed by the groups.
    buffer: Vec<u8>,
    /// Entries with data, with their positions in `buffer`.
    placed: Vec<Placed>,
    done: Vec<(Lsn, T)>,
}

/// The durable end of the log.
struct LogEnd {
    log_id: u128,
    slot: u64,
    prev_crc: u32,
    /// The last group of the last frame.
    last_lsn: Lsn,
    /// The time of the last frame, which never decreases.
    time: NodeTime,
}

impl<T> LogWriter<T> {
    /// A log writer for the new log `log_id`. Its first group follows `last`.
    pub(crate) fn new(
        allocator: Arc<Allocator>,
        health: Arc<Health>,
        framing: Framing,
        log_id: u128,
        last: Lsn,
        time: NodeTime,
        touched: Box<[Lsn; SHARD_COUNT]>,
    ) -> Self {
        let frames = VecDeque::new();
        let queue = Queue {
            frames,
            enqueued: last,
            touched,
            sleeping: false,
            is_interrupted: false,
            attempts: 0,
            frame_bytes: 0,
            frame_groups: 0,
        };
        Self {
            queue: Mutex::new(queue),
            work: Condvar::new(),
            end: Mutex::new(LogEnd { log_id, slot: 0, prev_crc: 0, last_lsn: last, time }),
            enqueued: AtomicU64::new(last.0),
            durable: AtomicU64::new(last.0),
            framing,
            frame_buffers: FrameBuffers::default(),
            allocator,
            health,
        }
    }

    pub(crate) fn durable(&self) -> Lsn {
        Lsn(self.durable.load(Ordering::Acquire))
    }

    pub(crate) fn enqueued(&self) -> Lsn {
        Lsn(self.enqueued.load(Ordering::Acquire))
    }

    /// The time of the newest frame.
    pub(crate) fn newest_time(&self) -> NodeTime {
        self.end.lock().time
    }

    /// The newest queued entry of each shard.
    pub(crate) fn touched(&self) -> Box<[Lsn; SHARD_COUNT]> {
        self.queue.lock().touched.clone()
    }

    /// See [`crate::Store::enqueue`].
    pub(crate) fn enqueue(&self, reservation: Reservation, entries: &[Entry], done: T) -> Lsn {
        group::check(entries);
        let Size { body, footer } = group::measure(entries);
        let large = (body >= LARGE_BYTES).then(|| {
            let (mut buffer, mut placed) = (self.frame_buffer(body, 0), Vec::new());
            group::encode(entries, &mut buffer, &mut placed);
            (buffer, placed)
        });
        let mut queue = self.queue.lock();
        let lsn = queue.enqueued.next();
        let join = queue.frames.back().is_some_and(|frame| {
            let fits = frame.buffer.len() as u64 + body <= self.framing.bytes_max;
            fits && (large.is_none() || self.framing.joins_large_groups)
        });
        let place = self.allocator.capacity().lock().place(reservation, body, footer, join);
        if let Placement::NewFrame { file, position } = place {
            let groups = queue.frame_groups.min(FRAME_GROUPS_EXPECTED_MAX);
            queue.frames.push_back(QueuedFrame::starting_at(file, position, lsn, groups));
        }
        let expected = queue.frame_bytes;
        let frame = queue.frames.back_mut().expect("a frame was open or has just been added");
        if let Some((buffer, placed)) = large {
            frame.add_encoded(buffer, placed);
        } else {
            if frame.buffer.is_empty() {
                frame.buffer = self.frame_buffer(body, expected);
            }
            group::encode(entries, &mut frame.buffer, &mut frame.placed);
        }
        frame.groups += 1;
        frame.done.push((lsn, done));
        for entry in entries {
            queue.touched[entry.shard.index()] = lsn;
        }
        queue.enqueued = lsn;
        self.enqueued.store(lsn.0, Ordering::Release);
        self.wake(queue);
        lsn
    }

    /// A buffer with space for the header, which is written last, and for at least `body` bytes.
    fn frame_buffer(&self, body: u64, expected: usize) -> Vec<u8> {
        let body = usize::try_from(body).expect("a group fits in memory");
        let len = expected.min(FRAME_BYTES_EXPECTED_MAX).max(HEADER_LEN + body);
        let mut buffer = self.frame_buffers.take(len);
        buffer.resize(HEADER_LEN, 0);
        buffer
    }

    /// See [`crate::Store::wait_for_work`].
    pub(crate) fn wait_for_work(&self, timeout: Duration) -> bool {
        let mut queue = self.queue.lock();
        if !queue.is_interrupted && (queue.frames.is_empty() || queue.attempts > 0) {
            // More groups do not help a frame for which there is no space.
            queue.sleeping = queue.attempts == 0;
            self.work.wait_for(&mut queue, timeout);
            queue.sleeping = false;
        }
        queue.is_interrupted = false;
        !queue.frames.is_empty()
    }

    /// See [`crate::Store::interrupt_wait`].
    pub(crate) fn interrupt_wait(&self) {
        self.queue.lock().is_interrupted = true;
        self.work.notify_one();
    }

    /// Lets the calling thread commit instead of the waiting one, if there is one and the queue is
    /// empty. The waiting thread is not woken by new groups until the turn ends.
    pub(crate) fn take_turn(&self) -> Option<CommitTurn<'_, T>> {
        let mut queue = self.queue.lock();
        let is_idle = queue.sleeping && queue.frames.is_empty();
        is_idle.then(|| {
            queue.sleeping = false;
            CommitTurn(self)
        })
    }

    fn wake(&self, queue: parking_lot::MutexGuard<'_, Queue<T>>) {
        let sleeping = queue.sleeping;
        drop(queue);
        if sleeping {
            self.work.notify_one();
        }
    }

    /// Makes the next queued frame durable. Returns `None` if none is queued, or if the disk has no
    /// space for it. Other threads see it as durable after [`LogWriter::advance`].
    pub(crate) fn commit(&self, now: NodeTime) -> Result<Option<DurableFrame<T>>> {
        let mut writer = self.end.lock();
        self.health.check()?;
        let (next, attempts) = {
            let mut queue = self.queue.lock();
            let next = queue.frames.pop_front();
            if let Some(frame) = &next {
                queue.frame_bytes = frame.buffer.len();
                queue.frame_groups = frame.done.len().max(queue.frame_groups * 15 / 16);
            }
            (next, std::mem::take(&mut queue.attempts))
        };
        let Some(mut frame) = next else { return Ok(None) };
        let (file, position) = (Arc::clone(&frame.file), frame.position);
        let header = writer.header(frame.first_lsn, frame.groups, frame.buffer.len(), now, false);
        let crc = frame::finish(&mut frame.buffer, &header);
        if let Err(error) = self.put(&file, position, &frame.buffer) {
            return self.put_off(frame, attempts + 1, error).map(|()| None);
        }
        let QueuedFrame { buffer: bytes, mut placed, done, .. } = frame;
        let summary = writer.sync(&file, position, header, crc, bytes.len());
        let summary = summary.map_err(|error| self.health.stop(error))?;
        for placed in &mut placed {
            placed.shift(position);
        }
        Ok(Some(DurableFrame { file, position, bytes, summary, placed, done }))
    }

    /// Marks all groups up to `last` as durable and readable.
    pub(crate) fn advance(&self, last: Lsn) {
        self.durable.store(last.0, Ordering::Release);
    }

    /// Takes back the memory of a frame for reuse.
    pub(crate) fn recycle(&self, buffer: Bytes) {
        self.frame_buffers.give(buffer);
    }

    /// Writes a frame. If there is no space, the ballast is freed for it. A partly failed write
    /// does no harm, because the second one overwrites it.
    fn put(&self, file: &LogFile, position: u64, frame: &[u8]) -> io::Result<()> {
        match file.handle.write_at(frame, position) {
            Err(error) if is_full(&error) => {
                self.allocator.ballast().give_back();
                file.handle.write_at(frame, position)
            }
            written => written,
        }
    }

    /// Handles a frame that could not be written. If the disk is full, the frame returns to the
    /// front of the queue. Other errors stop the log.
    fn put_off(&self, frame: QueuedFrame<T>, attempts: u32, error: io::Error) -> Result<()> {
        if is_full(&error) && attempts < ATTEMPTS_MAX {
            let mut queue = self.queue.lock();
            queue.frames.push_front(frame);
            queue.attempts = attempts;
            return Ok(());
        }
        let path = log_file::path(frame.file.no);
        Err(self.health.stop(Error::io(&path, "writing a frame", error)))
    }

    /// Writes the seal, which completes the log. Nothing may be queued after this. A log without
    /// frames needs no seal, since its file is removed.
    pub(crate) fn seal(&self, now: NodeTime) -> Result<Option<DurableFrame<T>>> {
        let mut writer = self.end.lock();
        self.health.check()?;
        let Some((file, position)) = self.allocator.front().filter(|_| writer.slot > 0) else {
            return Ok(None);
        };
        let mut bytes = vec![0; HEADER_LEN];
        let header = writer.header(self.durable().next(), 0, bytes.len(), now, true);
        let crc = frame::finish(&mut bytes, &header);
        let put = self.put(&file, position, &bytes);
        let put = put.map_err(|e| Error::io(&log_file::path(file.no), "writing the seal", e));
        let summary = put.and_then(|()| writer.sync(&file, position, header, crc, bytes.len()));
        let summary = summary.map_err(|error| self.health.stop(error))?;
        let (placed, done) = (Vec::new(), Vec::new());
        Ok(Some(DurableFrame { file, position, bytes, summary, placed, done }))
    }

    /// The number of frames in the queue.
    pub(crate) fn queued_frames(&self) -> usize {
        self.queue.lock().frames.len()
    }
}

/// See [`LogWriter::take_turn`].
pub struct CommitTurn<'a, T>(&'a LogWriter<T>);

impl<T> Drop for CommitTurn<'_, T> {
    fn drop(&mut self) {
        let mut queue = self.0.queue.lock();
        queue.sleeping = true;
        if !queue.frames.is_empty() {
            self.0.wake(queue);
        }
    }
}

impl<T> QueuedFrame<T> {
    /// An empty frame with capacity for about `groups` groups.
    fn starting_at(file: Arc<LogFile>, position: u64, lsn: Lsn, groups: usize) -> Self {
        let (placed, done) = (Vec::with_capacity(groups), Vec::with_capacity(groups));
        let buffer = Vec::new();
        Self { file, position, first_lsn: lsn, groups: 0, buffer, placed, done }
    }

    /// Adds a group that was encoded as the first one of a frame.
    fn add_encoded(&mut self, buffer: Vec<u8>, mut placed: Vec<Placed>) {
        if self.buffer.is_empty() {
            (self.buffer, self.placed) = (buffer, placed);
            return;
        }
        for placed in &mut placed {
            placed.shift((self.buffer.len() - HEADER_LEN) as u64);
        }
        self.placed.append(&mut placed);
        self.buffer.extend_from_slice(&buffer[HEADER_LEN..]);
    }
}

impl LogEnd {
    /// The header of the next frame.
    fn header(
        &mut self,
        first_lsn: Lsn,
        groups: u32,
        frame_len: usize,
        now: NodeTime,
        seal: bool,
    ) -> frame::Header {
        assert!(
            first_lsn == self.last_lsn.next(),
            "invariant violated: LSNs are consecutive, but a frame would begin at {} after {}",
            first_lsn.0,
            self.last_lsn.0
        );
        self.time = self.time.max(now);
        frame::Header {
            log_id: self.log_id,
            slot: self.slot,
            prev_crc: self.prev_crc,
            first_lsn,
            groups,
            body_len: u32::try_from(frame_len - HEADER_LEN)
                .expect("a frame is shorter than GROUP_BYTES_MAX"),
            time: self.time,
            seal,
        }
    }

    /// Syncs a written frame, and advances the end of the log.
    fn sync(
        &mut self,
        file: &LogFile,
        position: u64,
        header: frame::Header,
        crc: u32,
        len: usize,
    ) -> Result<Summary> {
        let synced = file.handle.sync();
        synced.map_err(|e| Error::io(&log_file::path(file.no), "syncing a frame", e))?;
        self.slot += 1;
        self.prev_crc = crc;
        let summary = Summary::after(file.no, &header, crc, position + len as u64);
        self.last_lsn = summary.last_lsn;
        Ok(summary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic = "LSNs are consecutive, but a frame would begin at 9 after 7"]
    fn a_frame_that_skips_an_lsn_gets_no_header() {
        let time = NodeTime(0);
        let mut end = LogEnd { log_id: 1, slot: 0, prev_crc: 0, last_lsn: Lsn(7), time };
        end.header(Lsn(9), 1, HEADER_LEN, time, false);
    }
}
