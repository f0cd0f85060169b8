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

use bytes::Bytes;
use http::{HeaderValue, Request, StatusCode, header};
use http_body::Frame;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, sleep_until};

use crate::http::bodies::copy::BodyCopy;
use crate::http::bodies::{BodyChunks, SizeLimit};
use crate::http::{Bodies, Failure, RequestBody};

/// The body for the connection to the owner.
pub(in crate::dispatch) struct Upload {
    /// `None` marks the end of a complete body.
    pieces: mpsc::Receiver<Option<Bytes>>,
    is_empty: bool,
    /// Notified at the first poll.
    wanted: Option<Arc<Notify>>,
}

/// Feeds an [`Upload`].
pub(in crate::dispatch) struct Uploader {
    pieces: mpsc::Sender<Option<Bytes>>,
    wanted: Arc<Notify>,
}

/// The last wait of an upload for its client.
#[derive(Clone, Default)]
pub(in crate::dispatch) struct ClientWait(Arc<Mutex<Wait>>);

#[derive(Clone, Copy, Default)]
enum Wait {
    #[default]
    NotBegun,
    Open,
    EndedAt(Instant),
}

impl ClientWait {
    fn get(&self) -> Wait {
        *self.0.lock()
    }

    fn set(&self, wait: Wait) {
        *self.0.lock() = wait;
    }

    /// The time that the client has taken of the attempt that `began` then.
    pub(in crate::dispatch) fn since(&self, began: Instant) -> Duration {
        match self.get() {
            Wait::NotBegun => Duration::ZERO,
            Wait::Open => began.elapsed(),
            Wait::EndedAt(end) => end.saturating_duration_since(began),
        }
    }

    /// Resolves when the upload has not waited for its client for `time`.
    pub(in crate::dispatch) async fn over_for(&self, time: Duration) {
        loop {
            match self.get() {
                Wait::Open => sleep(time).await,
                Wait::EndedAt(end) if end.elapsed() < time => sleep_until(end + time).await,
                Wait::EndedAt(_) | Wait::NotBegun => return,
            }
        }
    }
}

/// Gives `request` a body with the framing of `body`.
pub(in crate::dispatch) fn attach(
    mut request: Request<()>,
    body: &RequestBody,
) -> (Request<Upload>, Uploader) {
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
    pub(in crate::dispatch) async fn run(
        self,
        bodies: &Bodies,
        body: &mut RequestBody,
        copy: &mut BodyCopy,
        client_wait: &ClientWait,
    ) -> Result<(), Failure> {
        client_wait.set(Wait::NotBegun);
        self.wanted.notified().await;
        let tenant = body.tenant();
        let mut chunks = BodyChunks::new(bodies, body, SizeLimit::fixed(u64::MAX));
        loop {
            client_wait.set(Wait::Open);
            let piece = chunks.next().await?;
            client_wait.set(Wait::EndedAt(Instant::now()));
            let is_end = piece.is_none();
            if let Some(piece) = &piece {
                copy.add(bodies, tenant, piece).await;
            }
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
        let since = |state, began| ClientWait(Arc::new(Mutex::new(state))).since(began);
        let second = Duration::from_secs(1);
        let began = Instant::now() - 2 * second;
        assert_eq!(since(Wait::NotBegun, began), Duration::ZERO);
        assert_eq!(since(Wait::EndedAt(began + second), began), second);
        assert_eq!(since(Wait::EndedAt(began), began + second), Duration::ZERO);
        assert!(since(Wait::Open, began) >= 2 * second);
    }
}
