//! Group commit: makes entries durable, publishes them, and wakes the callers that wait.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use headwater_core::change::StreamChange;
use headwater_core::command::Receipt;
use headwater_core::entry::Effects;
use headwater_core::ids::{BlobId, Lsn, NodeTime};
use headwater_core::refusal::Refusal;
use headwater_storage::{Committed, Error};
use smallvec::SmallVec;

use super::remote::LeaseWaiter;
use super::watermark::{CommitWaiter, QueueNo, Readers, WakeDispatcher};
use super::{Engine, EngineError, Outcome};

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

/// The size of a commit.
#[derive(Debug, Clone, Copy)]
pub struct FrameSize {
    /// The number of groups.
    pub groups: u64,
    /// The length of the frame.
    pub bytes: u64,
}

/// Resolves when all entries that a result depends on are durable.
#[derive(Debug)]
pub enum Durable {
    /// They are durable already.
    Now,
    /// They are not durable yet. An error means that the log has stopped.
    Soon(CommitWaiter),
    /// Like `Soon`, for the owner of an object store, which also needs its lease.
    Leased(Box<LeaseWaiter>),
}

/// A decided command. Its outcome is available only through [`Self::wait`] or [`Self::poll`], when
/// it is durable.
#[derive(Debug)]
pub struct PendingOutcome {
    pub(super) outcome: Outcome,
    pub(super) durable: Durable,
}

impl Durable {
    /// Whether the entries are durable, for callers that drive the engine themselves.
    pub fn poll(&mut self) -> Result<bool, EngineError> {
        match self {
            Self::Now => Ok(true),
            Self::Soon(waiter) => waiter.check(),
            Self::Leased(waiter) => waiter.check(),
        }
    }
}

impl Future for Durable {
    type Output = Result<(), EngineError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut *self {
            Self::Now => Poll::Ready(Ok(())),
            Self::Soon(waiter) => Pin::new(waiter).poll(cx),
            Self::Leased(waiter) => waiter.poll(cx),
        }
    }
}

impl PendingOutcome {
    /// Waits until the outcome is durable. [`Outcome::Stale`] depends on no entry and is returned
    /// at once.
    pub fn wait(self) -> impl Future<Output = Result<Outcome, EngineError>> + Send {
        let Self { outcome, durable } = self;
        async move {
            durable.await?;
            Ok(outcome)
        }
    }

    /// Like [`Self::wait`], and then calls `applied` if the command was accepted. It is also called
    /// after a timeout, since the command has changed the state and can still become durable.
    pub async fn wait_then(self, applied: impl FnOnce()) -> Result<Outcome, EngineError> {
        let waited = self.durable.await;
        if matches!(self.outcome, Outcome::Accepted(_)) {
            applied();
        }
        waited.map(|()| self.outcome)
    }

    /// Like [`Self::wait`], for callers that drive the engine themselves.
    pub fn poll(&mut self) -> Result<Option<&Outcome>, EngineError> {
        Ok(self.durable.poll()?.then_some(&self.outcome))
    }
}

impl Outcome {
    /// The receipt or the refusal.
    ///
    /// # Panics
    ///
    /// For [`Outcome::Stale`], which only commands with evidence can have.
    pub fn decided(self) -> Result<Receipt, Refusal> {
        match self {
            Self::Accepted(receipt) => Ok(receipt),
            Self::Refused(refusal) => Err(refusal),
            Self::Stale => panic!("a command without evidence is never stale"),
        }
    }
}

impl Engine {
    /// Makes the next frame of queued entries durable with one write and one sync, and publishes
    /// them. Returns false if the queue was empty, or if the disk is full. After an error the log
    /// has failed and the process must stop, since applied changes cannot be undone.
    pub fn commit(&self) -> Result<bool, Error> {
        Ok(self.commit_frame()?.is_some())
    }

    /// Like [`Self::commit`], and returns the size of the commit.
    pub fn commit_frame(&self) -> Result<Option<FrameSize>, Error> {
        let _in_order = self.committing.lock();
        let committed = self.store.commit(self.now().node);
        let Committed { done, bytes } = committed.inspect_err(|_failed| self.watermark.stop())?;
        if done.is_empty() {
            return Ok(None);
        }
        let groups = done.len() as u64;
        self.publish(done);
        Ok(Some(FrameSize { groups, bytes }))
    }

    /// Commits the queue and seals the log. Nothing can be submitted afterwards.
    pub fn seal(&self) -> Result<(), Error> {
        while self.log_reads(NodeTime(u64::MAX)) {
            self.commit()?;
        }
        let now = self.now();
        // The next start needs it to distinguish a changed clock from downtime.
        self.record_clock_step();
        let _in_order = self.committing.lock();
        let done = self.store.seal(now.node)?;
        self.publish(done);
        Ok(())
    }

    fn publish(&self, mut done: Vec<(Lsn, PostCommit)>) {
        let changes = done.iter_mut().flat_map(|(_, done)| done.changes.drain(..));
        self.recent_changes.add(changes, self.store.durable());
        for (_, done) in done {
            for (queue, readers) in done.wake {
                self.watermark.note(queue, readers);
            }
            for effects in &done.effects {
                self.follow_up(effects);
            }
        }
        self.uncommitted.lock().publish(self.store.durable(), &self.watermark);
        self.watermark.advance(self.store.durable());
    }

    /// Registers the calling thread: each commit wakes it at most once, and it wakes its own tasks.
    /// Its tasks must not move to other threads, and it must run the returned dispatcher as one of
    /// them.
    pub fn register_thread(&self) -> Option<WakeDispatcher> {
        self.watermark.register_thread()
    }

    /// Queues the background work of a durable entry.
    fn follow_up(&self, effects: &Effects) {
        if let Some(id) = effects.removed {
            self.store.forget(id);
        }
        if effects.freed > 0 {
            self.store.note_freed(effects.freed);
        }
        if let Some(blob) = effects.blob_dropped {
            self.release_blob(blob);
        }
    }

    pub(super) fn use_blob(&self, blob: BlobId) {
        *self.blob_uses.lock().entry(blob).or_insert(0) += 1;
    }

    /// Whether a stream refers to this blob, durably or not.
    pub fn names_blob(&self, blob: BlobId) -> bool {
        self.blob_uses.lock().contains_key(&blob)
    }

    /// Queues an unpublished blob for deletion, unless a stream refers to it.
    pub fn abandon_blob(&self, blob: BlobId) {
        if !self.names_blob(blob) {
            self.backlog.lock().blobs.push_back(blob);
        }
    }

    fn release_blob(&self, blob: BlobId) {
        let mut uses = self.blob_uses.lock();
        if let Some(count) = uses.get_mut(&blob) {
            *count -= 1;
            if *count == 0 {
                uses.remove(&blob);
                self.backlog.lock().blobs.push_back(blob);
            }
        }
    }

    /// Resolves when the log is durable and published up to `lsn`. A claim or a poll of the change
    /// feed after a response thus includes what the response has shown.
    pub(super) fn durable(&self, lsn: Lsn) -> Durable {
        if let Some(ownership) = &self.ownership {
            return ownership.wait(CommitWaiter::new(&self.watermark, lsn), lsn);
        }
        if matches!(self.watermark.check(lsn), Ok(true)) {
            return Durable::Now;
        }
        Durable::Soon(CommitWaiter::new(&self.watermark, lsn))
    }
}

/// Tasks that still wait get an error.
impl Drop for Engine {
    fn drop(&mut self) {
        self.watermark.stop();
    }
}
