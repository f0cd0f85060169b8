//! Accepts connections up to the limit, and continues after errors such as a lack of file
//! descriptors.

use std::future::poll_fn;
use std::io;
use std::net::TcpStream;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt as _;
use parking_lot::Mutex;
use socket2::SockRef;
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, SetOnce};
use tokio::time::Instant;

use super::queue::{Admission, ConnectionQueue, Reserve, acquire};
use crate::common::blocking::WorkerLoad;
use crate::common::limits::ConnectionShare;
use crate::common::socket_options;
use crate::config::descriptors::DescriptorLimits;

/// How long to pause after an error of the server, such as a lack of file descriptors.
const REST: Duration = Duration::from_millis(50);

/// The shortest interval between log lines about failures.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// The length of the kernel's accept queue. When a server restarts, all readers reconnect at once,
/// and a client that finds the queue full retries only after a second.
const BACKLOG: i32 = 4096;

/// The permit of a connection, which is returned when the last clone is dropped.
#[derive(Clone)]
pub(super) struct ConnectionPermit {
    held: Arc<PermitGuard>,
}

struct PermitGuard {
    /// Empty while the connection waits. It is returned first, so that the next one need not wait.
    served: SetOnce<OwnedSemaphorePermit>,
    /// The reserve for other nodes, and the permit of it with which one is served until its turn.
    for_peers: Option<Arc<Reserve>>,
    reserved: Mutex<Option<OwnedSemaphorePermit>>,
    open: OwnedSemaphorePermit,
    load: Arc<WorkerLoad>,
    share: Arc<ConnectionShare>,
}

impl ConnectionPermit {
    /// A permit that also counts in `load` while it exists.
    pub(super) fn new(
        open: OwnedSemaphorePermit,
        for_peers: Option<Arc<Reserve>>,
        load: Arc<WorkerLoad>,
    ) -> Self {
        load.add();
        let held = PermitGuard {
            served: SetOnce::new(),
            for_peers,
            reserved: Mutex::default(),
            open,
            load,
            share: Arc::default(),
        };
        Self { held: Arc::new(held) }
    }

    /// Lets the connection serve all requests.
    pub(super) fn admit(&self, served: OwnedSemaphorePermit) {
        let _admitted_already = self.held.served.set(served).is_err();
        self.leave_reserve();
    }

    /// Waits for a permit of the reserve for other nodes.
    pub(super) async fn enter_reserve(&self) {
        if let Some(reserve) = &self.held.for_peers {
            let permit = acquire(Arc::clone(&reserve.links)).await;
            *self.held.reserved.lock() = Some(permit);
        }
    }

    /// Whether it is in the reserve, and has not had a proxied request.
    pub(super) fn is_reserved_link(&self) -> bool {
        self.held.for_peers.as_ref().is_some_and(|reserve| {
            self.held
                .reserved
                .lock()
                .as_ref()
                .is_some_and(|it| Arc::ptr_eq(it.semaphore(), &reserve.links))
        })
    }

    /// Waits for a permit of the reserve for proxied requests.
    pub(super) async fn enter_reserve_for_requests(&self) {
        if let Some(reserve) = &self.held.for_peers {
            let permit = acquire(Arc::clone(&reserve.requests)).await;
            self.held.share.set_reserve(Some(Arc::clone(&reserve.shares)));
            *self.held.reserved.lock() = Some(permit);
        }
    }

    /// The place in the queue for a proxied request, if it has to wait. The error is the number of
    /// such places, if none is free.
    pub(super) fn take_place(&self, is_live: bool) -> Result<Option<OwnedSemaphorePermit>, usize> {
        match &self.held.for_peers {
            Some(reserve) if is_live || reserve.requests.available_permits() == 0 => {
                let place = Arc::clone(&reserve.places).try_acquire_owned();
                place.map(Some).map_err(|_none_is_free| reserve.places_max)
            }
            _ => Ok(None),
        }
    }

    pub(super) fn leave_reserve(&self) {
        if let Some(_returned_last) = self.held.reserved.lock().take() {
            self.held.share.set_reserve(None);
        }
    }

    /// Whether it has a permit of the reserve for which others may be waiting.
    pub(super) fn blocks_reserve(&self) -> bool {
        let is_exhausted = |it: &OwnedSemaphorePermit| it.semaphore().available_permits() == 0;
        !self.is_admitted() && self.held.reserved.lock().as_ref().is_some_and(is_exhausted)
    }

    pub(super) fn is_in_reserve(&self) -> bool {
        self.held.for_peers.is_some() && self.held.reserved.lock().is_some()
    }

    pub(super) fn is_admitted(&self) -> bool {
        self.held.served.initialized()
    }

    /// Whether the queue of waiting connections has at most the place that the acceptor holds.
    pub(super) fn is_queue_full(&self) -> bool {
        self.held.open.semaphore().available_permits() == 0
    }

    pub(super) async fn admitted(&self) {
        let _served = self.held.served.wait().await;
    }

    pub(super) fn share(&self) -> &Arc<ConnectionShare> {
        &self.held.share
    }
}

impl Drop for PermitGuard {
    fn drop(&mut self) {
        self.share.release();
        self.load.remove();
    }
}

/// An accepted connection without a worker. Its socket is non-blocking.
pub(crate) struct Accepted {
    pub(super) socket: TcpStream,
    pub(super) permit: OwnedSemaphorePermit,
    pub(super) admission: Admission,
}

/// The listening sockets.
pub(crate) struct Acceptor {
    listeners: Vec<TcpListener>,
    queue: ConnectionQueue,
    logged: Option<Instant>,
}

impl Acceptor {
    /// Accepts as many connections at a time as `limits` lets be served or wait.
    pub(crate) fn new(listeners: Vec<TcpListener>, limits: DescriptorLimits) -> Self {
        for listener in &listeners {
            // The socket listens already. This call only makes its queue longer.
            if let Err(error) = SockRef::from(listener).listen(BACKLOG) {
                tracing::warn!(%error, "cannot lengthen the accept queue");
            }
            if listener.local_addr().is_ok_and(|address| address.ip().is_loopback()) {
                socket_options::tune_for_loopback(&listener.into());
            }
        }
        let queue = ConnectionQueue::new(limits);
        Self { listeners, queue, logged: None }
    }

    pub(crate) fn sockets(&self) -> Vec<BorrowedFd<'_>> {
        self.listeners.iter().map(AsFd::as_fd).collect()
    }

    /// The next connection, if one is waiting and a permit is free.
    pub(crate) fn accept_now(&mut self) -> Option<Accepted> {
        self.accept().now_or_never()
    }

    /// Waits for the next connection and a free permit. Safe to cancel.
    pub(crate) async fn accept(&mut self) -> Accepted {
        let permit = self.queue.reserve().await;
        loop {
            // The socket is removed from this thread's runtime, so that a worker can add it to its
            // own. The order of the listeners rotates, so that a busy one does not delay the
            // others.
            self.listeners.rotate_left(1);
            let next = poll_fn(|cx| {
                let mut accepted = self.listeners.iter().map(|listener| listener.poll_accept(cx));
                accepted.find(Poll::is_ready).unwrap_or(Poll::Pending)
            });
            let accepted = next.await.and_then(|(socket, _)| socket.into_std());
            match accepted {
                Ok(socket) => return Accepted { socket, permit, admission: self.queue.enter() },
                Err(error) if is_of_the_client(&error) => {}
                Err(error) => {
                    self.log(&error);
                    tokio::time::sleep(REST).await;
                }
            }
        }
    }

    fn log(&mut self, error: &io::Error) {
        let now = Instant::now();
        if self.logged.is_none_or(|logged| now - logged >= LOG_EVERY) {
            self.logged = Some(now);
            tracing::warn!(%error, "cannot accept connections");
        }
    }
}

/// Whether only this connection has failed, and accepting can continue.
fn is_of_the_client(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset)
}
