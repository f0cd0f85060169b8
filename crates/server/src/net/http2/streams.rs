//! The streams of one HTTP/2 connection: a task for each, and the progress of its client.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use http_body::Body as _;
use parking_lot::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use super::super::pace::Pace;
use crate::common::limits::{Permit, ResponseMemory, Tenant};
use crate::http::Body;

/// The most data in one frame, in bytes. A stream whose client does not read this much within
/// `slow_reader_timeout` is reset.
const PIECE_BYTES_MAX: usize = 16 * 1024;

/// The streams of one connection.
pub(super) struct Streams {
    all: Vec<Stream>,
    read_timeout: Duration,
    response_memory: ResponseMemory,
}

struct Stream {
    task: AbortHandle,
    /// Dropped when the stream has ended and all of its data has reached the socket.
    progress: Weak<SendProgress>,
}

/// The result of a check of all streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StreamStatus {
    /// There are no streams.
    Idle,
    /// The streams make progress.
    Busy,
    /// A stream has ended on this side, but its client does not read the rest.
    Stuck,
}

impl Streams {
    /// No streams. A stream is reset if its client reads nothing for `read_timeout`. While other
    /// responses wait for memory of `response_memory`, this happens sooner, also to clients that
    /// read little.
    pub(super) fn new(read_timeout: Duration, response_memory: ResponseMemory) -> Self {
        Self { all: Vec::new(), read_timeout, response_memory }
    }

    /// Resets streams that are too slow or too old.
    pub(super) fn check_timeouts(&mut self, now: Instant) -> StreamStatus {
        let mut stuck = false;
        self.all.retain(|stream| {
            let Some(progress) = stream.progress.upgrade() else { return false };
            if progress.is_overdue(now, &self.response_memory) {
                stuck |= stream.task.is_finished();
                stream.task.abort();
            }
            true
        });
        match self.all.is_empty() {
            _ if stuck => StreamStatus::Stuck,
            true => StreamStatus::Idle,
            false => StreamStatus::Busy,
        }
    }

    /// Whether all responses have reached the socket.
    pub(super) fn are_over(&self) -> bool {
        self.all.iter().all(|stream| stream.progress.strong_count() == 0)
    }

    /// Whether there are streams, and all of them are sending whole reads.
    pub(super) fn are_whole_reads(&self) -> bool {
        let mut open = self.all.iter().filter_map(|stream| stream.progress.upgrade()).peekable();
        open.peek().is_some() && open.all(|progress| progress.is_whole_read())
    }

    /// Resets the streams that are sending a whole read.
    pub(super) fn cut_whole_reads(&self) {
        for stream in &self.all {
            if stream.progress.upgrade().is_some_and(|progress| progress.is_whole_read()) {
                stream.task.abort();
            }
        }
    }

    /// Ends the remaining streams after the connection has ended.
    pub(super) fn abort(&mut self) {
        for stream in self.all.drain(..) {
            stream.task.abort();
        }
    }

    /// Starts a stream.
    pub(super) fn spawn<F>(&mut self, begin: impl FnOnce(Arc<SendProgress>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let progress = Arc::new(SendProgress::new(self.read_timeout));
        let weak = Arc::downgrade(&progress);
        let task = tokio::spawn(begin(progress)).abort_handle();
        // Only when the vector would grow, so that the cost for each stream is small.
        if self.all.len() == self.all.capacity() {
            self.all.retain(|stream| stream.progress.strong_count() > 0);
        }
        self.all.push(Stream { task, progress: weak });
    }
}

/// The send progress of one stream: data that was given to h2 and has not reached the socket.
pub(super) struct SendProgress(Mutex<State>);

#[derive(Default)]
struct State {
    read_timeout: Duration,
    /// The permit of the request, among those of all HTTP/2 connections.
    permit: Option<Permit>,
    /// Whom the memory of the response is charged to.
    tenant: Tenant,
    /// The number of pieces that have not reached the socket.
    pieces: usize,
    /// The progress of the client since there have been such pieces.
    pace: Option<Pace>,
    /// The deadline of the response.
    until: Option<Instant>,
    is_whole_read: bool,
}

impl SendProgress {
    fn new(read_timeout: Duration) -> Self {
        Self(Mutex::new(State { read_timeout, ..State::default() }))
    }

    /// Holds `permit` until the stream has ended.
    pub(super) fn hold(&self, permit: Permit, tenant: Tenant) {
        let mut state = self.0.lock();
        (state.permit, state.tenant) = (Some(permit), tenant);
    }

    /// Sets the deadline and the kind of the response.
    pub(super) fn answered(&self, until: Instant, is_whole_read: bool) {
        let mut state = self.0.lock();
        state.until = Some(until);
        state.is_whole_read = is_whole_read;
    }

    fn is_whole_read(&self) -> bool {
        self.0.lock().is_whole_read
    }

    fn is_overdue(&self, now: Instant, response_memory: &ResponseMemory) -> bool {
        let state = self.0.lock();
        let is_memory_short = || response_memory.is_short(state.tenant);
        state.pace.as_ref().is_some_and(|pace| pace.is_too_slow(now, is_memory_short))
            || state.until.is_some_and(|until| until <= now)
    }

    fn give(&self) {
        let mut state = self.0.lock();
        if state.pieces == 0 {
            state.pace = Some(Pace::new(state.read_timeout, Instant::now()));
        }
        state.pieces += 1;
    }

    fn take(&self) {
        let mut state = self.0.lock();
        state.pieces -= 1;
        if state.pieces == 0 {
            state.pace = None;
        } else if let Some(pace) = &mut state.pace {
            pace.advance(PIECE_BYTES_MAX, Instant::now());
        }
    }
}

/// A piece of a response. It is dropped when it has reached the socket, or was discarded.
pub(super) struct ResponseChunk {
    bytes: Bytes,
    progress: Arc<SendProgress>,
}

impl ResponseChunk {
    fn new(bytes: Bytes, progress: &Arc<SendProgress>) -> Self {
        progress.give();
        Self { bytes, progress: Arc::clone(progress) }
    }
}

impl Drop for ResponseChunk {
    fn drop(&mut self) {
        self.progress.take();
    }
}

impl Buf for ResponseChunk {
    fn remaining(&self) -> usize {
        self.bytes.remaining()
    }

    fn chunk(&self) -> &[u8] {
        self.bytes.chunk()
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}

/// Splits the body of a response into pieces that fit into a frame.
pub(super) struct ResponseChunks {
    body: Body,
    /// The next part of the body.
    rest: Bytes,
    progress: Arc<SendProgress>,
}

impl ResponseChunks {
    pub(super) fn new(body: Body, progress: Arc<SendProgress>) -> Self {
        Self { body, rest: Bytes::new(), progress }
    }

    /// The next piece, or `None` at the end. Pieces are never empty.
    pub(super) fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<ResponseChunk>>> {
        while self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                Some(Ok(frame)) => self.rest = frame.into_data().unwrap_or_default(),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
        let len = self.rest.len().min(PIECE_BYTES_MAX);
        Poll::Ready(Some(Ok(ResponseChunk::new(self.rest.split_to(len), &self.progress))))
    }

    /// Whether it is known that no piece follows.
    pub(super) fn is_end(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    /// An empty piece, which ends the body.
    pub(super) fn end(&self) -> ResponseChunk {
        ResponseChunk::new(Bytes::new(), &self.progress)
    }
}
