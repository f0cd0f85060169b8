//! The durable watermark: the position up to which the log is durable, and the tasks that wait for
//! it.
//!
//! ```text
//! thread that commits               thread that serves requests
//! publish ─► durable = lsn ─► wake ─┬─► dispatcher ─► wakes its own tasks
//!            at most one wake-up ───┘
//! ```
//! A waiting task leaves its waker in the wake queue of its thread. After a commit, each thread
//! with due tasks is woken once, however many tasks are due. The thread then wakes its own tasks,
//! which takes no system call.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};
use std::thread::{self, ThreadId};

use headwater_core::ids::Lsn;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::EngineError;

/// The most threads with wake queues of their own. Tasks of other threads are woken individually.
pub const WAKE_QUEUES_MAX: usize = 64;

/// The position up to which the log is durable and published.
#[derive(Debug)]
pub(super) struct DurableWatermark {
    durable: AtomicU64,
    /// The log has stopped. Entries that are not durable yet never will be.
    stopped: AtomicBool,
    /// The wake queues of registered threads, and a last one for all other threads.
    queues: Box<[WakeQueue]>,
}

/// The index of a wake queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueNo(usize);

/// The waiting tasks of one thread.
#[derive(Debug, Default)]
struct WakeQueue {
    thread: OnceLock<ThreadId>,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    /// Tasks that wait for the log, ordered by position. A task that was dropped meanwhile is woken
    /// once without effect.
    waiting: VecDeque<(Lsn, Waker)>,
    /// Live readers of changed streams.
    changed: Vec<Arc<Readers>>,
    /// The waker of the thread's dispatcher, while it sleeps.
    dispatcher: Option<Waker>,
}

/// The live readers of one stream in one wake queue.
#[derive(Debug, Default)]
pub(super) struct Readers {
    notify: Arc<Notify>,
    /// The number of notifications so far.
    calls: AtomicU64,
}

/// The tasks that a thread has to wake.
#[derive(Debug, Default)]
struct PendingWakeups {
    due: Vec<Waker>,
    changed: Vec<Arc<Readers>>,
}

impl DurableWatermark {
    pub(super) fn new(durable: Lsn) -> Arc<Self> {
        Arc::new(Self {
            durable: AtomicU64::new(durable.0),
            stopped: AtomicBool::new(false),
            queues: (0..=WAKE_QUEUES_MAX).map(|_| WakeQueue::default()).collect(),
        })
    }

    /// The index of the calling thread's wake queue.
    pub(super) fn queue_no(&self) -> QueueNo {
        let thread = thread::current().id();
        for (no, queue) in self.queues.iter().enumerate() {
            match queue.thread.get() {
                Some(owner) if *owner == thread => return QueueNo(no),
                Some(_) => {}
                None => break,
            }
        }
        QueueNo(WAKE_QUEUES_MAX)
    }

    /// Gives the calling thread its own wake queue, if one is free. The returned dispatcher must
    /// run on the same thread.
    pub(super) fn register_thread(self: &Arc<Self>) -> Option<WakeDispatcher> {
        let thread = thread::current().id();
        let free = |queue: &WakeQueue| *queue.thread.get_or_init(|| thread) == thread;
        let no = self.queues[..WAKE_QUEUES_MAX].iter().position(free)?;
        Some(WakeDispatcher {
            watermark: Arc::clone(self),
            no: QueueNo(no),
            wakeups: PendingWakeups::default(),
        })
    }

    /// Registers live readers to be woken after the next commit.
    pub(super) fn note(&self, no: QueueNo, changed: Arc<Readers>) {
        self.queues[no.0].inner.lock().changed.push(changed);
    }

    /// Panics unless `groups` are exactly those after the watermark and up to `durable`. Otherwise,
    /// the advance to `durable` would acknowledge a group that is not published.
    pub(super) fn assert_next(&self, groups: impl Iterator<Item = Lsn>, durable: Lsn) {
        let watermark = self.durable.load(Ordering::Acquire);
        assert!(
            groups.map(|lsn| lsn.0).eq(watermark + 1..=durable.0),
            "invariant violated: a commit publishes each LSN after the watermark once, but that \
             from {watermark} to {} does not",
            durable.0
        );
    }

    /// Sets the watermark to `durable`, and wakes each thread with due tasks. One thread calls this
    /// at a time.
    pub(super) fn advance(&self, durable: Lsn) {
        let watermark = self.durable.load(Ordering::Acquire);
        assert!(
            durable.0 >= watermark,
            "invariant violated: the watermark never goes back, but would go from {watermark} to \
             {}",
            durable.0
        );
        self.durable.store(durable.0, Ordering::Release);
        self.wake_workers();
    }

    /// Marks the log as stopped. Waiting tasks get an error.
    pub(super) fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        self.wake_workers();
    }

    fn wake_workers(&self) {
        let owned =
            self.queues[..WAKE_QUEUES_MAX].iter().take_while(|queue| queue.thread.get().is_some());
        for queue in owned {
            let mut inner = queue.inner.lock();
            let dispatcher = if self.has_wakeups(&inner) { inner.dispatcher.take() } else { None };
            drop(inner);
            if let Some(dispatcher) = dispatcher {
                dispatcher.wake();
            }
        }
        let mut wakeups = PendingWakeups::default();
        self.take(&mut self.queues[WAKE_QUEUES_MAX].inner.lock(), &mut wakeups);
        wakeups.wake_all();
    }

    fn has_wakeups(&self, inner: &Inner) -> bool {
        !inner.changed.is_empty()
            || inner.waiting.front().is_some_and(|(lsn, _)| self.is_over(*lsn))
    }

    fn take(&self, inner: &mut Inner, wakeups: &mut PendingWakeups) {
        let due = inner.waiting.partition_point(|(lsn, _)| self.is_over(*lsn));
        wakeups.due.extend(inner.waiting.drain(..due).map(|(_, waker)| waker));
        wakeups.changed.append(&mut inner.changed);
    }

    /// Whether tasks need not wait for `lsn`.
    fn is_over(&self, lsn: Lsn) -> bool {
        self.durable.load(Ordering::Acquire) >= lsn.0 || self.stopped.load(Ordering::Acquire)
    }

    pub(super) fn check(&self, lsn: Lsn) -> Result<bool, EngineError> {
        if self.durable.load(Ordering::Acquire) >= lsn.0 {
            Ok(true)
        } else if self.stopped.load(Ordering::Acquire) {
            Err(EngineError::stopped())
        } else {
            Ok(false)
        }
    }
}

impl Readers {
    fn call(&self) {
        self.calls.fetch_add(1, Ordering::Release);
        self.notify.notify_waiters();
    }

    /// The number of notifications so far.
    pub(super) fn calls(&self) -> u64 {
        self.calls.load(Ordering::Acquire)
    }

    /// Resolves at the next notification.
    pub(super) fn next_call(&self) -> impl Future<Output = ()> + Send + use<> {
        Arc::clone(&self.notify).notified_owned()
    }
}

impl PendingWakeups {
    fn is_empty(&self) -> bool {
        self.due.is_empty() && self.changed.is_empty()
    }

    fn wake_all(&mut self) {
        self.due.drain(..).for_each(Waker::wake);
        self.changed.drain(..).for_each(|readers| readers.call());
    }
}

/// Waits for a log position. Dropping it ends the wait.
#[derive(Debug)]
pub struct CommitWaiter {
    watermark: Arc<DurableWatermark>,
    lsn: Lsn,
    /// The waker that was last left in a wake queue.
    left: Option<Waker>,
}

impl CommitWaiter {
    pub(super) fn new(watermark: &Arc<DurableWatermark>, lsn: Lsn) -> Self {
        Self { watermark: Arc::clone(watermark), lsn, left: None }
    }

    /// Whether the log is durable up to the position. An error means that the log has stopped.
    pub(super) fn check(&self) -> Result<bool, EngineError> {
        self.watermark.check(self.lsn)
    }
}

impl Future for CommitWaiter {
    type Output = Result<(), EngineError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { watermark, lsn, left } = &mut *self;
        if watermark.check(*lsn)? {
            return Poll::Ready(Ok(()));
        }
        if left.as_ref().is_some_and(|left| left.will_wake(cx.waker())) {
            return Poll::Pending;
        }
        let mut inner = watermark.queues[watermark.queue_no().0].inner.lock();
        // Checked under the lock that a commit also takes, so the next commit finds the waker.
        if watermark.check(*lsn)? {
            return Poll::Ready(Ok(()));
        }
        let at = inner.waiting.iter().rposition(|(other, _)| other <= lsn).map_or(0, |at| at + 1);
        inner.waiting.insert(at, (*lsn, cx.waker().clone()));
        *left = Some(cx.waker().clone());
        Poll::Pending
    }
}

/// Wakes the tasks of one thread. It never ends, and is dropped with the thread's other tasks.
pub struct WakeDispatcher {
    watermark: Arc<DurableWatermark>,
    no: QueueNo,
    /// Empty between two polls. It is kept to reuse its memory.
    wakeups: PendingWakeups,
}

impl Future for WakeDispatcher {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { watermark, no, wakeups } = &mut *self;
        loop {
            let mut inner = watermark.queues[no.0].inner.lock();
            watermark.take(&mut inner, wakeups);
            if wakeups.is_empty() {
                inner.dispatcher = Some(cx.waker().clone());
                return Poll::Pending;
            }
            drop(inner);
            wakeups.wake_all();
        }
    }
}

#[cfg(test)]
mod tests;
