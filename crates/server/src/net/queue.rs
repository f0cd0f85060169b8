//! The limit on connections, and the queue of those beyond it.
//!
//! In the kernel's queue, a health check would wait behind all clients. So the server accepts
//! further connections, and answers only health checks and metrics on them until their turn.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::limits;
use crate::memory::WAITING_MAX;

/// How long a connection may stay in a full queue that is shorter than [`WAITING_MAX`]. Meanwhile,
/// the kernel's queue takes the rest of a burst.
const SHORT_QUEUE_WAIT: Duration = Duration::from_secs(30);

/// The shortest interval between warnings about a full queue.
const WARN_EVERY: Duration = Duration::from_secs(10);

pub(super) struct ConnectionQueue {
    /// A permit for each open connection, served or waiting.
    open: Arc<Semaphore>,
    served: Arc<Semaphore>,
    /// The oldest is the first. Those that have left the queue are removed from time to time.
    waiting: VecDeque<Waiter>,
    waiting_max: usize,
    warned_at: Option<Instant>,
}

struct Waiter {
    since: Instant,
    evict: oneshot::Sender<()>,
}

/// Whether a new connection is within the limit.
pub(super) enum Admission {
    Served(OwnedSemaphorePermit),
    Waiting(Turn),
}

/// A place in the queue.
pub(super) struct Turn {
    served: Arc<Semaphore>,
    evicted: oneshot::Receiver<()>,
}

impl Turn {
    /// `None` if the connection has to close, to make room for a newer one.
    pub(super) async fn wait(self) -> Option<OwnedSemaphorePermit> {
        tokio::select! {
            biased;
            permit = self.served.acquire_owned() => permit.ok(),
            Ok(()) = self.evicted => None,
        }
    }
}

impl ConnectionQueue {
    pub(super) fn new(served_max: usize, waiting_max: usize) -> Self {
        Self {
            open: limits::permits(served_max.saturating_add(waiting_max)),
            served: limits::permits(served_max),
            waiting: VecDeque::new(),
            waiting_max,
            warned_at: None,
        }
    }

    /// Waits until another connection may be open. A full queue evicts its oldest connection, whose
    /// client is the most likely to have given up. Safe to cancel.
    pub(super) async fn reserve(&mut self) -> OwnedSemaphorePermit {
        let open = Arc::clone(&self.open);
        let acquire = || Arc::clone(&open).acquire_owned();
        let wait = if self.waiting_max < WAITING_MAX { SHORT_QUEUE_WAIT } else { Duration::ZERO };
        while let Some(oldest) = self.waiting.front() {
            if let Ok(Ok(permit)) = timeout_at(oldest.since + wait, acquire()).await {
                return permit;
            }
            if self.waiting.pop_front().is_some_and(|oldest| oldest.evict.send(()).is_ok()) {
                self.warn();
                break;
            }
        }
        acquire().await.expect("the semaphore is never closed")
    }

    /// Admits a new connection, or puts it at the end of the queue.
    pub(super) fn enter(&mut self) -> Admission {
        if let Ok(permit) = Arc::clone(&self.served).try_acquire_owned() {
            return Admission::Served(permit);
        }
        if self.waiting.len() >= 2 * self.waiting_max {
            self.waiting.retain(|waiter| !waiter.evict.is_closed());
        }
        let (evict, evicted) = oneshot::channel();
        self.waiting.push_back(Waiter { since: Instant::now(), evict });
        Admission::Waiting(Turn { served: Arc::clone(&self.served), evicted })
    }

    fn warn(&mut self) {
        if self.warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(
                waiting = self.waiting_max,
                "closing the connections that have waited longest: raise --max-connections"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    async fn fill(queue: &mut ConnectionQueue) -> VecDeque<(Turn, OwnedSemaphorePermit)> {
        let mut waiting = VecDeque::new();
        for _ in 0..queue.waiting_max {
            let open = queue.reserve().await;
            let Admission::Waiting(turn) = queue.enter() else { panic!("beyond the limit") };
            waiting.push_back((turn, open));
        }
        waiting
    }

    #[tokio::test]
    async fn a_full_queue_evicts_only_its_oldest_connection() {
        let mut queue = ConnectionQueue::new(1, WAITING_MAX);
        let _open = queue.reserve().await;
        let served = queue.enter();
        let mut waiting = fill(&mut queue).await;
        let closing = async {
            let (oldest, _open) = waiting.pop_front().unwrap();
            assert!(oldest.wait().await.is_none());
        };
        let (_reserved, ()) = tokio::join!(queue.reserve(), closing);
        let (mut next, _next_open) = waiting.pop_front().unwrap();
        assert!(next.evicted.try_recv().is_err());
        drop(served);
        assert!(next.wait().await.is_some());
    }

    #[tokio::test]
    async fn a_short_queue_keeps_its_connections_and_forgets_closed_ones() {
        let mut queue = ConnectionQueue::new(1, 2);
        let _open = queue.reserve().await;
        let _served = queue.enter();
        for _ in 0..10 {
            let mut waiting = fill(&mut queue).await;
            assert!(queue.reserve().now_or_never().is_none());
            assert!(waiting[0].0.evicted.try_recv().is_err());
        }
        assert!(queue.waiting.len() <= 4);
    }
}
