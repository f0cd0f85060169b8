//! Response bodies.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use http_body::{Frame, SizeHint};

use super::PIECE_BYTES_MAX;
use super::sendfile::SendfileBody;
use super::signals::ConnectionSignals;
use crate::auth::CredentialWatch;
use crate::common::limits::{MemoryPermit, Permit, ResponseMemory, SMALL_BYTES, Tenant};

/// The pieces of a response, made on demand.
pub(crate) type Stream = Pin<Box<dyn futures_util::Stream<Item = io::Result<Bytes>> + Send>>;

/// The body of a response.
pub(crate) enum Body {
    /// Complete, in one piece.
    Full(Bytes),
    /// Complete, in several pieces in reverse order.
    Several(Vec<Bytes>),
    /// Streamed piece by piece, as fast as the client reads it.
    Pieces(Stream),
    /// Streamed, but idle most of the time, as in a live read.
    Live(Stream),
    /// Sent from files with `sendfile`. Only for connections that allow it.
    Sendfile(Box<SendfileBody>),
    /// The rest is sent without hyper, which signals when the head is ready. These bytes are sent
    /// with the head.
    Detached(Bytes, Arc<ConnectionSignals>),
}

/// The rest of a response that is sent without hyper.
pub(crate) enum DetachedBody {
    /// Chunks for as long as there is new data. The connection ends with them.
    Live(Stream),
    /// Bytes from files, whose length is in the head.
    Sendfile(Box<SendfileBody>),
}

impl Body {
    /// An empty body.
    pub(crate) fn empty() -> Self {
        Self::Full(Bytes::new())
    }

    /// A body of existing pieces, in this order.
    pub(crate) fn several(mut pieces: Vec<Bytes>) -> Self {
        pieces.retain(|piece| !piece.is_empty());
        if pieces.len() <= 1 {
            return Self::Full(pieces.pop().unwrap_or_default());
        }
        pieces.reverse();
        Self::Several(pieces)
    }

    /// A body that is streamed until there are no more pieces.
    pub(crate) fn pieces(
        stream: impl futures_util::Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Self {
        Self::Pieces(Box::pin(stream))
    }

    /// A streamed body whose pieces count as response memory until the client has read them. A
    /// piece is made only when there is memory for it. `first` is the permit of the first piece.
    pub(crate) fn bounded(
        response_memory: &ResponseMemory,
        tenant: Tenant,
        first: MemoryPermit,
        pieces: impl futures_util::Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Self {
        let state = (response_memory.clone(), Some(first), Box::pin(pieces));
        Self::pieces(stream::unfold(
            state,
            move |(response_memory, ready, mut pieces)| async move {
                let mut room = match ready {
                    Some(room) => room,
                    None => response_memory.for_piece(tenant, PIECE_BYTES_MAX as u64).await,
                };
                match room.covering(pieces.next()).await? {
                    // The permit covers a buffer for reading files. A longer piece is in the tail
                    // cache, whose memory all readers share.
                    Ok(piece) if piece.len() as u64 > SMALL_BYTES => {
                        Some((Ok(room.hold(piece)), (response_memory, None, pieces)))
                    }
                    small => Some((small, (response_memory, Some(room), pieces))),
                }
            },
        ))
    }

    /// Takes the part of the body that is sent without hyper. `signals` says when to begin.
    pub(crate) fn detach(&mut self, signals: &Arc<ConnectionSignals>) -> Option<DetachedBody> {
        // Most bodies are complete, and need not be moved out and back.
        if let Self::Full(_) = self {
            return None;
        }
        let (rest, opening) = match std::mem::replace(self, Self::empty()) {
            Self::Live(pieces) => (DetachedBody::Live(pieces), Bytes::new()),
            Self::Sendfile(page) => {
                let opening = page.opening();
                (DetachedBody::Sendfile(page), opening)
            }
            other => {
                *self = other;
                return None;
            }
        };
        *self = Self::Detached(opening, Arc::clone(signals));
        Some(rest)
    }

    /// Holds a permit until the last piece is made. A complete body does not need it.
    pub(crate) fn hold(&mut self, permit: Permit) {
        if let Self::Pieces(pieces) = self {
            let pieces = std::mem::replace(pieces, Box::pin(stream::empty()));
            let held = pieces.inspect(move |_| {
                let _until_dropped = &permit;
            });
            *self = Self::pieces(held);
        }
    }

    /// Waits until the first piece is made, so that it leaves together with the head.
    pub(crate) async fn make_first_piece(&mut self) {
        if let Self::Pieces(pieces) = self {
            let mut peeked =
                Box::pin(std::mem::replace(pieces, Box::pin(stream::empty())).peekable());
            peeked.as_mut().peek().await;
            *pieces = peeked;
        }
    }

    /// Tells `observer` the length of each piece of a [long](Self::is_long) body when it is made.
    pub(crate) fn observe(&mut self, mut observer: impl FnMut(u64) + Send + 'static) {
        match self {
            Self::Pieces(pieces) => {
                let pieces = std::mem::replace(pieces, Box::pin(stream::empty()));
                *self = Self::pieces(pieces.inspect_ok(move |piece| observer(piece.len() as u64)));
            }
            Self::Sendfile(page) => page.observe(Box::new(observer)),
            _ => {}
        }
    }

    /// Whether sending may take long enough for the credential to expire. Live reads check their
    /// credential themselves.
    pub(crate) fn is_long(&self) -> bool {
        matches!(self, Self::Pieces(_) | Self::Sendfile(_))
    }

    /// Cuts the body off when the credential of the request ends.
    pub(crate) fn end_with(&mut self, mut credential_watch: CredentialWatch) {
        match self {
            Self::Pieces(pieces) => {
                let mut pieces = std::mem::replace(pieces, Box::pin(stream::empty()));
                let mut over = Box::pin(async move { credential_watch.over().await });
                *self = Self::pieces(stream::poll_fn(move |cx| {
                    if over.as_mut().poll(cx).is_ready() {
                        let why = "the credential of this request has ended";
                        return Poll::Ready(Some(Err(io::Error::other(why))));
                    }
                    pieces.as_mut().poll_next(cx)
                }));
            }
            Self::Sendfile(page) => page.end_with(credential_watch),
            _ => {}
        }
    }
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        match self.get_mut() {
            Self::Full(bytes) if bytes.is_empty() => Poll::Ready(None),
            Self::Full(bytes) => Poll::Ready(Some(Ok(Frame::data(std::mem::take(bytes))))),
            Self::Several(pieces) => Poll::Ready(pieces.pop().map(|piece| Ok(Frame::data(piece)))),
            Self::Detached(opening, _) if !opening.is_empty() => {
                Poll::Ready(Some(Ok(Frame::data(std::mem::take(opening)))))
            }
            Self::Detached(_, signals) => {
                signals.head_buffered();
                Poll::Pending
            }
            Self::Sendfile(_) => {
                let detail = "sendfile was used on a connection that does not support it";
                Poll::Ready(Some(Err(io::Error::other(detail))))
            }
            Self::Pieces(pieces) | Self::Live(pieces) => {
                pieces.as_mut().poll_next(cx).map(|piece| piece.map(|piece| piece.map(Frame::data)))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Full(bytes) => bytes.is_empty(),
            Self::Several(pieces) => pieces.is_empty(),
            Self::Pieces(_) | Self::Live(_) | Self::Sendfile(_) | Self::Detached(..) => false,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Full(bytes) => SizeHint::with_exact(bytes.len() as u64),
            Self::Several(pieces) => {
                SizeHint::with_exact(pieces.iter().map(|piece| piece.len() as u64).sum())
            }
            Self::Pieces(_) | Self::Live(_) | Self::Sendfile(_) | Self::Detached(..) => {
                SizeHint::default()
            }
        }
    }
}
