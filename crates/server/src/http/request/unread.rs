//! Back pressure for HTTP/2 request bodies that handlers have not read yet.
//!
//! A client may send far more than this server keeps in memory, since uploads over long distances
//! need a large flow-control window. If handlers do not read fast enough, the server stops reading
//! the socket, as over HTTP/1.1:
//!
//! ```text
//! socket ─► below the limit? ─► h2 ─► handler
//!                 └────── unread bytes ◄─┘
//! ```

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Context;

use futures_util::task::AtomicWaker;
use h2::{FlowControl, RecvStream, StreamId};
use parking_lot::Mutex;

/// The most unread bytes of a connection. Beyond them, its socket is not read.
pub(crate) const UNREAD_BYTES_MAX: usize = 256 * 1024;

/// The unfinished request bodies of one connection.
pub(crate) struct UnreadBodies {
    bodies: Mutex<Vec<(StreamId, FlowControl)>>,
    /// The task of the connection, while it waits for a handler to read.
    connection: AtomicWaker,
    /// The number of bytes that may be read from the socket before the bodies are checked again.
    room: AtomicUsize,
}

impl UnreadBodies {
    /// No bodies.
    pub(crate) fn new() -> Self {
        let room = AtomicUsize::new(UNREAD_BYTES_MAX);
        Self { bodies: Mutex::default(), connection: AtomicWaker::new(), room }
    }

    /// Counts the unread bytes of a body until the result is dropped.
    pub(crate) fn count(self: &Arc<Self>, body: &mut RecvStream) -> Option<UnreadBody> {
        if body.is_end_stream() {
            return None;
        }
        let id = body.stream_id();
        self.bodies.lock().push((id, body.flow_control().clone()));
        Some(UnreadBody { id, unread: Arc::clone(self) })
    }

    /// Computes how much may be read from the socket. If nothing, the task is woken when a handler
    /// has read data.
    pub(crate) fn make_room(&self, cx: &Context<'_>) -> bool {
        let mut room = self.free();
        if room == 0 {
            self.connection.register(cx.waker());
            room = self.free();
        }
        self.room.store(room, Ordering::Relaxed);
        room > 0
    }

    /// How many bytes may be read from the socket.
    pub(crate) fn room(&self) -> usize {
        self.room.load(Ordering::Relaxed)
    }

    /// Records that this many bytes were read from the socket.
    pub(crate) fn take_room(&self, bytes: usize) {
        self.room.store(self.room().saturating_sub(bytes), Ordering::Relaxed);
    }

    fn free(&self) -> usize {
        let bodies = self.bodies.lock();
        let unread = bodies.iter().map(|(_, flow)| flow.used_capacity()).sum();
        UNREAD_BYTES_MAX.saturating_sub(unread)
    }
}

/// A counted body.
pub(crate) struct UnreadBody {
    id: StreamId,
    unread: Arc<UnreadBodies>,
}

impl UnreadBody {
    /// Called when the handler has read data.
    pub(crate) fn was_read(&self) {
        self.unread.connection.wake();
    }
}

impl Drop for UnreadBody {
    fn drop(&mut self) {
        self.unread.bodies.lock().retain(|(id, _)| *id != self.id);
        self.unread.connection.wake();
    }
}
