//! The state that the socket of a connection, its response bodies and its hyper task share.

use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::task::Poll;

use crate::common::limits::Tenant;

/// How far a connection has passed from hyper to a body that is sent without hyper.
#[derive(Clone, Copy)]
pub(crate) enum HandOver {
    /// hyper has the connection, as for all other responses.
    NotBegun,
    /// hyper has polled such a body, so the head is in its buffer.
    HeadBuffered,
    /// The socket was flushed after that. The rest can be sent without hyper.
    HeadSent,
}

/// What the socket has to do for the current response.
#[derive(Clone, Copy)]
pub(crate) enum Writes {
    Plain,
    /// The next write has the head of a response that continues with `sendfile`. It is held back
    /// until more data follows.
    Corked,
    /// The response has neither a length nor chunks, so it would look complete after any close.
    Unframed,
}

/// Whether the current request waits for new data. Such a request ends when its client closes.
enum Wait {
    None,
    ForData,
    /// The client has closed its sending side, and may be gone.
    ClientClosed,
}

/// The state of the current response on an HTTP/1.1 connection. Each enum begins with its first
/// variant.
#[derive(Debug, Default)]
pub(crate) struct ConnectionSignals {
    /// A [`HandOver`].
    hand_over: AtomicU8,
    /// A [`Writes`].
    writes: AtomicU8,
    /// A [`Wait`].
    wait: AtomicU8,
    /// The client has not read everything that was written.
    behind: AtomicBool,
    /// Input has arrived since the last response was made.
    received: AtomicBool,
    /// Whom the memory of the current response is charged to.
    tenant: AtomicU64,
}

impl ConnectionSignals {
    pub(crate) fn has_reached(&self, step: HandOver) -> bool {
        self.hand_over.load(Ordering::Relaxed) >= step as u8
    }

    /// hyper has polled a body that it does not send.
    pub(crate) fn head_buffered(&self) {
        self.hand_over.fetch_max(HandOver::HeadBuffered as u8, Ordering::Relaxed);
    }

    /// Everything written so far has reached the socket.
    pub(crate) fn flush(&self) {
        if self.has_reached(HandOver::HeadBuffered) {
            self.hand_over.store(HandOver::HeadSent as u8, Ordering::Relaxed);
        }
    }

    /// hyper has the connection again, for the next request.
    pub(crate) fn take_back(&self) {
        self.hand_over.store(HandOver::NotBegun as u8, Ordering::Relaxed);
    }

    pub(crate) fn set_writes(&self, writes: Writes) {
        self.writes.store(writes as u8, Ordering::Relaxed);
    }

    pub(crate) fn writes_are(&self, writes: Writes) -> bool {
        self.writes.load(Ordering::Relaxed) == writes as u8
    }

    /// Sets whether the current request waits for new data.
    pub(crate) fn set_waiting(&self, is_waiting: bool) {
        let wait = if is_waiting { Wait::ForData } else { Wait::None };
        self.wait.store(wait as u8, Ordering::Relaxed);
    }

    /// Whether the current request waits for new data, and its client has not closed.
    pub(crate) fn is_waiting(&self) -> bool {
        self.wait.load(Ordering::Relaxed) == Wait::ForData as u8
    }

    /// The client of a waiting request has closed its sending side.
    pub(crate) fn close(&self) {
        self.wait.store(Wait::ClientClosed as u8, Ordering::Relaxed);
    }

    /// Resolves after [`Self::close`]. The task of the connection polls the waiting future.
    pub(crate) async fn closed(&self) {
        let is_closed = || self.wait.load(Ordering::Relaxed) == Wait::ClientClosed as u8;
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

    /// Sets whether input has arrived since the last response was made.
    pub(crate) fn set_received(&self, received: bool) {
        self.received.store(received, Ordering::Relaxed);
    }

    /// See [`Self::set_received`].
    pub(crate) fn has_received(&self) -> bool {
        self.received.load(Ordering::Relaxed)
    }
}
