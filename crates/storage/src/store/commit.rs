//! Commits: a frame first becomes durable, then readable, and only then counts as durable for other
//! threads.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use headwater_core::ids::{Lsn, NodeTime};
use headwater_format::error::{Error, Result};
use headwater_format::log_file::{self, FileNo};

use super::Store;
use crate::location::FileRef;
use crate::log::writer::{CommitTurn, DurableFrame};
use crate::mirror::Mirror;
use crate::read::SENDFILE_BYTES_MIN;

/// The result of a commit.
#[derive(Debug, PartialEq, Eq)]
pub struct Committed<T> {
    /// The values of the committed groups, in order. Empty if nothing was written.
    pub done: Vec<(Lsn, T)>,
    /// The length of the frame.
    pub bytes: u64,
}

impl<T: Send> Store<T> {
    /// Takes the next frame from the queue and makes it durable with one write and one sync.
    /// Nothing is written if the queue is empty, or if the disk is full and has not even space from
    /// the ballast.
    ///
    /// # Errors
    /// After any error, the store accepts no more writes, and all later calls fail. Only recovery
    /// can find out what is durable.
    pub fn commit(&self, now: NodeTime) -> Result<Committed<T>> {
        // Frames must become readable in their order, whichever threads commit them.
        let mut newest_file = self.committing.lock();
        let frame = match &self.mirror {
            None => self.log_writer.commit(now)?,
            Some(mirror) => self.commit_to(&**mirror, now)?,
        };
        let Some(frame) = frame else { return Ok(Committed { done: Vec::new(), bytes: 0 }) };
        self.publish(frame, &mut newest_file)
    }

    /// Writes the next frame, and passes it to `mirror`. While an object store takes it, the frame
    /// after it is prepared, if no more groups fit into that one.
    #[inline(never)]
    fn commit_to(&self, mirror: &dyn Mirror, now: NodeTime) -> Result<Option<DurableFrame<T>>> {
        self.health.check()?;
        let prepared = self.next_frame.lock().take();
        let frame = prepared.map(Ok).or_else(|| self.log_writer.commit(now).transpose());
        let Some(frame) = frame.transpose()? else { return Ok(None) };
        let prepare_next = || {
            // An error stops the log, so the next commit returns it.
            if let Ok(Some(next)) = self.log_writer.commit(now) {
                mirror.prepare_frame(&next.summary, &next.bytes);
                *self.next_frame.lock() = Some(next);
            }
        };
        let stored = if self.log_writer.queued_frames() > 1 {
            mirror.frame_beside(&frame.summary, &frame.bytes, &prepare_next)
        } else {
            mirror.frame(&frame.summary, &frame.bytes)
        };
        stored.map(|()| Some(frame)).map_err(|error| self.health.stop(error))
    }

    /// Lets the calling thread commit the group that it will queue, if the committing thread is
    /// idle and commits are local. This saves a single writer two thread switches.
    pub fn take_commit_turn(&self) -> Option<CommitTurn<'_, T>> {
        if self.is_remote() { None } else { self.log_writer.take_turn() }
    }

    /// Whether the next frame is complete, because later groups did not fit into it.
    pub fn has_full_frame(&self) -> bool {
        self.log_writer.queued_frames() > 1 || self.next_frame.lock().is_some()
    }

    /// Commits all queued groups and seals the log. After this, nothing can be queued.
    pub(super) fn commit_last(&self, now: NodeTime) -> Result<Vec<(Lsn, T)>> {
        let mut done = Vec::new();
        while self.log_writer.queued_frames() > 0 {
            done.append(&mut self.commit(now)?.done);
        }
        let mut newest_file = self.committing.lock();
        if let Some(seal) = self.log_writer.seal(now)? {
            self.publish(seal, &mut newest_file)?;
            self.location.finish_file(*newest_file);
        }
        Ok(done)
    }

    /// Makes a durable frame readable. `newest_file` is the file of the previous frame.
    fn publish(&self, frame: DurableFrame<T>, newest_file: &mut FileNo) -> Result<Committed<T>> {
        let DurableFrame { file, position, bytes, summary, placed, done } = frame;
        let (last, len) = (summary.last_lsn, bytes.len() as u64);
        if *newest_file != file.no {
            self.location.finish_file(*newest_file);
            *newest_file = file.no;
        }
        if len >= SENDFILE_BYTES_MIN {
            self.location.note_checked(FileRef::log(file.no), position..position + len);
        }
        self.backlog.add(last, len);
        self.appends.fetch_add(placed.len() as u64, Ordering::Relaxed);
        if let Some(gone) = self.tail_cache.push(file.no, position, share(bytes)) {
            self.log_writer.recycle(gone);
        }
        let added = self.location.add_frame(&file, summary, &placed);
        let added =
            added.map_err(|detail| Error::corrupt(&log_file::path(file.no), position, detail));
        added.map_err(|error| self.health.stop(error))?;
        if !done.is_empty() {
            self.log_writer.advance(last);
        }
        Ok(Committed { done, bytes: len })
    }
}

/// Prepares a buffer for the tail cache, and releases its unused memory.
fn share(mut buffer: Vec<u8>) -> Bytes {
    if buffer.capacity() > buffer.len() + buffer.len() / 2 {
        buffer.shrink_to_fit();
    }
    Bytes::from(buffer)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tail cache counts the bytes of a frame, not the capacity of its buffer.
    #[test]
    fn a_cached_frame_is_shrunk_if_it_has_much_spare_capacity() {
        let kept = |len: usize, capacity: usize| {
            let mut buffer = Vec::with_capacity(capacity);
            buffer.resize(len, 7);
            let shared = share(buffer).try_into_mut().expect("nobody else has it");
            assert_eq!(shared, vec![7; len]);
            shared.capacity()
        };
        assert_eq!(kept(100, 140), 140, "a copy would cost more");
        assert_eq!(kept(100, 200), 100);
    }
}
