//! Flags that the socket of a connection, its response bodies and its hyper task share.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;

use crate::common::limits::Tenant;

/// The state of the current response on an HTTP/1.1 connection. It says whether the response ends
/// when its client closes, and whether the headers are sent if hyper does not send the body.
///
/// ```text
/// hyper polls the body: the headers are in its buffer ─► the socket is flushed: they are sent
/// ```
#[derive(Debug, Default)]
pub(crate) struct ConnectionSignals {
    asked: AtomicBool,
    flushed: AtomicBool,
    /// The current request is a live read, which waits for new data.
    waiting: AtomicBool,
    /// The client has closed its sending side during a live read.
    closed: AtomicBool,
    /// The client has not read everything that was written.
    behind: AtomicBool,
    /// The next write has the headers of a response that continues with `sendfile`.
    long: AtomicBool,
    /// The current response has neither a length nor chunks, and ends with the connection.
    unframed: AtomicBool,
    /// Input has arrived since the last response was made.
    received: AtomicBool,
    /// Whom the memory of the current response is charged to.
    tenant: AtomicU64,
}

impl ConnectionSignals {
    /// hyper has polled the body.
    pub(crate) fn ask(&self) {
        self.asked.store(true, Ordering::Relaxed);
    }

    /// Everything written so far has reached the socket.
    pub(crate) fn flush(&self) {
        if self.asked.load(Ordering::Relaxed) {
            self.flushed.store(true, Ordering::Relaxed);
        }
    }

    /// Resets the state for the next response.
    pub(crate) fn reset(&self) {
        self.asked.store(false, Ordering::Relaxed);
        self.flushed.store(false, Ordering::Relaxed);
    }

    /// Sets whether the current request waits for new data. Such a response ends when its client
    /// closes.
    pub(crate) fn set_waiting(&self, waiting: bool) {
        self.closed.store(false, Ordering::Relaxed);
        self.waiting.store(waiting, Ordering::Relaxed);
    }

    /// See [`Self::set_waiting`].
    pub(crate) fn is_waiting(&self) -> bool {
        self.waiting.load(Ordering::Relaxed)
    }

    /// The client has closed its sending side, and may be gone.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Relaxed);
    }

    /// Resolves when the client has closed its sending side. The task of the connection polls the
    /// waiting future.
    pub(crate) async fn closed(&self) {
        let is_closed = || self.closed.load(Ordering::Relaxed);
        poll_fn(|_| if is_closed() { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    /// Sets whether written data is not yet read by the client.
    pub(crate) fn set_behind(&self, behind: bool) {
        self.behind.store(behind, Ordering::Relaxed);
    }

    /// See [`Self::set_behind`].
    pub(crate) fn is_behind(&self) -> bool {
        self.behind.load(Ordering::Relaxed)
    }

    pub(crate) fn set_tenant(&self, tenant: Tenant) {
        self.tenant.store(tenant.to_bits(), Ordering::Relaxed);
    }

    pub(crate) fn tenant(&self) -> Tenant {
        Tenant::from_bits(self.tenant.load(Ordering::Relaxed))
    }

    /// Makes the socket hold back the next write until more data follows.
    pub(crate) fn begin_long(&self) {
        self.long.store(true, Ordering::Relaxed);
    }

    /// Whether this is the first write since [`Self::begin_long`].
    pub(crate) fn take_long(&self) -> bool {
        self.long.load(Ordering::Relaxed) && self.long.swap(false, Ordering::Relaxed)
    }

    /// Sets whether the current response would look complete if the connection were closed.
    pub(crate) fn set_unframed(&self, unframed: bool) {
        self.unframed.store(unframed, Ordering::Relaxed);
    }

    /// See [`Self::set_unframed`].
    pub(crate) fn is_unframed(&self) -> bool {
        self.unframed.load(Ordering::Relaxed)
    }

    /// Sets whether input has arrived since the last response was made.
    pub(crate) fn set_received(&self, received: bool) {
        self.received.store(received, Ordering::Relaxed);
    }

    /// See [`Self::set_received`].
    pub(crate) fn has_received(&self) -> bool {
        self.received.load(Ordering::Relaxed)
    }

    /// Whether hyper has sent the headers, so that the rest can be sent without it.
    pub(crate) fn is_done(&self) -> bool {
        self.flushed.load(Ordering::Relaxed)
    }
}
