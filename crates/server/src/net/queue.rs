//! The limit on connections, and the queue of those beyond it.
//!
//! In the kernel's queue, a health check would wait behind all clients. So the server accepts
//! further connections, and answers only health checks and metrics on them until their turn.
//! Connections of other nodes are served meanwhile, up to a small reserve.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::common::limits::{self, Budget};
use crate::config::descriptors::DescriptorLimits;

/// The reserve has this many connections for proxied requests. As many are for handshakes, beside
/// the uplinks of this many standbys with as many workers as this node.
const RESERVED_REQUESTS: usize = 64;
const RESERVED_STANDBYS: usize = 4;

/// The shortest interval between warnings about a full queue.
const WARN_EVERY: Duration = Duration::from_secs(10);

pub(super) struct ConnectionQueue {
    /// A permit for each open connection, served or waiting.
    open: Arc<Semaphore>,
    served: Arc<Semaphore>,
    for_peers: Arc<Reserve>,
    warned_at: Option<Instant>,
}

/// The connections of other nodes that are served while they wait.
pub(super) struct Reserve {
    /// For handshakes, checks and uplinks, which no client can hold up.
    pub(super) links: Arc<Semaphore>,
    /// For proxied requests.
    pub(super) requests: Arc<Semaphore>,
    /// Divides the latter among the buckets.
    pub(super) shares: Arc<Budget>,
    /// For proxied requests that wait outside of the reserve.
    pub(super) places: Arc<Semaphore>,
    pub(super) places_max: usize,
}

impl Reserve {
    /// The reserve leaves a third of the queue to clients and health checks, and the proxied
    /// requests outside of it leave half.
    fn new(waiting_max: usize, workers: usize) -> Self {
        let [links, requests] =
            [RESERVED_REQUESTS + RESERVED_STANDBYS * workers, RESERVED_REQUESTS]
                .map(|count| count.min(waiting_max / 3));
        let places_max = waiting_max / 2;
        Self {
            links: limits::permits(links),
            requests: limits::permits(requests),
            shares: Budget::new(requests),
            places: limits::permits(places_max),
            places_max,
        }
    }
}

/// Whether a new connection is within the limit.
pub(super) enum Admission {
    Served(OwnedSemaphorePermit),
    Waiting(Turn),
}

/// A place in the queue.
pub(super) struct Turn {
    served: Arc<Semaphore>,
    for_peers: Arc<Reserve>,
}

impl Admission {
    /// The reserve, if the connection may need it.
    pub(super) fn for_peers(&self) -> Option<Arc<Reserve>> {
        match self {
            Self::Served(_) => None,
            Self::Waiting(turn) => Some(Arc::clone(&turn.for_peers)),
        }
    }
}

impl Turn {
    pub(super) async fn wait(self) -> OwnedSemaphorePermit {
        acquire(self.served).await
    }
}

impl ConnectionQueue {
    pub(super) fn new(shares: DescriptorLimits) -> Self {
        let DescriptorLimits { connections: served_max, waiting: waiting_max, workers, .. } =
            shares;
        Self {
            open: limits::permits(served_max.saturating_add(waiting_max)),
            served: limits::permits(served_max),
            for_peers: Arc::new(Reserve::new(waiting_max, workers)),
            warned_at: None,
        }
    }

    /// Waits until another connection may be open. Meanwhile, new ones wait in the kernel's queue.
    /// Safe to cancel.
    pub(super) async fn reserve(&self) -> OwnedSemaphorePermit {
        acquire(Arc::clone(&self.open)).await
    }

    /// Admits a new connection, or puts it at the end of the queue.
    pub(super) fn enter(&mut self) -> Admission {
        if let Ok(permit) = Arc::clone(&self.served).try_acquire_owned() {
            return Admission::Served(permit);
        }
        let is_full = self.open.available_permits() == 0;
        if is_full && self.warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(
                "so many connections wait that health checks wait too: raise --max-connections"
            );
        }
        Admission::Waiting(Turn {
            served: Arc::clone(&self.served),
            for_peers: Arc::clone(&self.for_peers),
        })
    }
}

pub(super) async fn acquire(permits: Arc<Semaphore>) -> OwnedSemaphorePermit {
    permits.acquire_owned().await.expect("the semaphore is never closed")
}
