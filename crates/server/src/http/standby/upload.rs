//! Streams the body of a request to the owner, one piece at a time.
//!
//! The client's body is first read when the head is on its way, so an unsent request stays whole.
//! With `Expect`, it is first read when the owner has answered `100 Continue`.

use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{HeaderValue, Request, StatusCode, header};
use http_body::Frame;
use tokio::sync::{Notify, mpsc};

use super::super::request_body::{BodyChunks, SizeLimit};
use super::super::respond::Failure;
use super::super::{App, RequestBody};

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
    pub(super) async fn run(self, app: &App, body: &mut RequestBody) -> Result<(), Failure> {
        self.wanted.notified().await;
        let mut chunks = BodyChunks::new(app, body, SizeLimit::fixed(u64::MAX));
        loop {
            let piece = chunks.next().await?;
            let is_end = piece.is_none();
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
