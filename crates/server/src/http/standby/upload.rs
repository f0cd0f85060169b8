//! Streams the body of a request to the owner, one piece at a time.
//!
//! The client's body is first read when the head is on its way, so an unsent request stays whole.
//! With `Expect`, it is first read when the owner has answered `100 Continue`. A copy of the
//! pieces allows another attempt if the owner has not applied the request.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{HeaderValue, Request, StatusCode, header};
use http_body::Frame;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use crate::http::bodies::{BodyChunks, BodyMemory, SizeLimit};
use crate::http::{Bodies, Failure, RequestBody};
use crate::limits::Tenant;

/// The body for the connection to the owner.
pub(super) struct Upload {
    /// `None` marks the end of a complete body.
    pieces: mpsc::Receiver<Option<Bytes>>,
    is_empty: bool,
    /// Notified at the first poll.
    wanted: Option<Arc<Notify>>,
}

/// Feeds an [`Upload`].
pub(super) struct Uploader {
    pieces: mpsc::Sender<Option<Bytes>>,
    wanted: Arc<Notify>,
}

/// The last wait of an upload for its client.
#[derive(Clone, Copy)]
pub(super) enum ClientWait {
    NotBegun,
    Open,
    EndedAt(Instant),
}

impl ClientWait {
    /// The time that the client has taken of the attempt that `began` then.
    pub(super) fn since(self, began: Instant) -> Duration {
        match self {
            Self::NotBegun => Duration::ZERO,
            Self::Open => began.elapsed(),
            Self::EndedAt(end) => end.saturating_duration_since(began),
        }
    }
}

/// The part of a body that an attempt has read.
#[derive(Default)]
pub(super) struct BodyCopy {
    bytes: BytesMut,
    memory: BodyMemory,
    /// The part was too long, or the memory for bodies was used up.
    is_lost: bool,
}

impl BodyCopy {
    fn add(&mut self, bodies: &Bodies, tenant: Tenant, piece: &[u8]) {
        let len = self.bytes.len() + piece.len();
        let limit = bodies.longest_copy();
        let fits = !self.is_lost
            && len as u64 <= limit
            && bodies.widen(&mut self.memory, tenant, len, limit).is_ok();
        if fits {
            self.bytes.extend_from_slice(piece);
        } else {
            *self = Self { is_lost: true, ..Self::default() };
        }
    }

    /// Makes `body` unread again. Returns false if that is not possible.
    pub(super) fn rewind(&mut self, body: &mut RequestBody) -> bool {
        body.put_back(std::mem::take(&mut self.bytes).freeze());
        !self.is_lost
    }

    /// An empty copy whose memory counts the part of `body` that was put back.
    pub(super) fn counting(bodies: &Bodies, body: &RequestBody) -> Result<Self, Failure> {
        let mut copy = Self::default();
        let len = body.buffered_len();
        bodies.widen(&mut copy.memory, body.tenant(), len, len as u64)?;
        Ok(copy)
    }
}

/// Gives `request` a body with the framing of `body`.
pub(super) fn attach(mut request: Request<()>, body: &RequestBody) -> (Request<Upload>, Uploader) {
    let (headers, is_empty) = (request.headers_mut(), body.is_end());
    headers.remove(header::CONTENT_LENGTH);
    match body.declared_len().or(is_empty.then_some(0)) {
        Some(len) => headers.insert(header::CONTENT_LENGTH, len.into()),
        None => headers.insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked")),
    };
    // Of several headers, the last one counts for the owner.
    let expected = headers.get_all(header::EXPECT).iter().next_back();
    let expects = expected.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"100-continue"));
    let (sender, pieces) = mpsc::channel(1);
    let uploader = Uploader { pieces: sender, wanted: Arc::default() };
    let mut wanted = Some(Arc::clone(&uploader.wanted));
    if let Some(wanted) = wanted.take_if(|_| expects) {
        hyper::ext::on_informational(&mut request, move |response| {
            if response.status() == StatusCode::CONTINUE {
                wanted.notify_one();
            }
        });
    }
    (request.map(|()| Upload { pieces, is_empty, wanted }), uploader)
}

impl Uploader {
    /// Passes `body` on until it ends, or the connection takes no more. The owner limits its size.
    pub(super) async fn run(
        self,
        bodies: &Bodies,
        body: &mut RequestBody,
        copy: &mut BodyCopy,
        client_wait: &mut ClientWait,
    ) -> Result<(), Failure> {
        self.wanted.notified().await;
        let tenant = body.tenant();
        let mut chunks = BodyChunks::new(bodies, body, SizeLimit::fixed(u64::MAX));
        loop {
            *client_wait = ClientWait::Open;
            let piece = chunks.next().await?;
            *client_wait = ClientWait::EndedAt(Instant::now());
            let is_end = piece.is_none();
            copy.add(bodies, tenant, piece.as_deref().unwrap_or_default());
            if self.pieces.send(piece).await.is_err() || is_end {
                return Ok(());
            }
        }
    }
}

impl http_body::Body for Upload {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if let Some(wanted) = self.wanted.take() {
            wanted.notify_one();
        }
        match ready!(self.pieces.poll_recv(cx)) {
            Some(piece) => Poll::Ready(piece.map(Frame::data).map(Ok)),
            // The upload was given up. An end would make the body look complete, and an error would
            // cut off an early response. The connection is closed after that response.
            None => Poll::Pending,
        }
    }

    fn is_end_stream(&self) -> bool {
        self.is_empty
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_the_client_ends_with_its_last_piece() {
        let second = Duration::from_secs(1);
        let began = Instant::now() - 2 * second;
        assert_eq!(ClientWait::NotBegun.since(began), Duration::ZERO);
        assert_eq!(ClientWait::EndedAt(began + second).since(began), second);
        assert_eq!(ClientWait::EndedAt(began).since(began + second), Duration::ZERO);
        assert!(ClientWait::Open.since(began) >= 2 * second);
    }
}
