//! One HTTP/2 stream: a request and its response.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use futures_util::FutureExt as _;
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use headwater_engine::clock;
use http::request::Parts;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body::Body as _;
use tokio::time::Instant;

use super::super::accept::ConnectionPermit;
use super::super::handler::handle;
use super::streams::{ResponseChunk, ResponseChunks, SendProgress};
use crate::http::{App, Peer, Reply, RequestBody, UnreadBody};

/// What a stream needs besides its request.
pub(super) struct Exchange {
    pub(super) app: Arc<App>,
    pub(super) connection_permit: ConnectionPermit,
    pub(super) peer: Option<Peer>,
    /// Whether the connection is closing. The request is then refused.
    pub(super) is_closing: bool,
    pub(super) progress: Arc<SendProgress>,
    /// Counts the unread bytes of the request body.
    pub(super) counted: Option<UnreadBody>,
}

impl Exchange {
    /// Answers a request.
    pub(super) async fn run(
        self,
        mut request: Request<RecvStream>,
        mut answer: SendResponse<ResponseChunk>,
    ) {
        if let Some(peer) = self.peer.filter(|_| self.app.needs_client_address()) {
            peer.mark(&mut request);
        }
        let (head, stream) = request.into_parts();
        let config = &self.app.config;
        let longest = config.response_max_duration.max(config.sse_max_duration);
        let progress = Arc::clone(&self.progress);
        let Some(reply) = self.reply(head, stream, &mut answer).await else { return };
        progress.answered(Instant::now() + longest);
        let (mut head, body) = reply.into_parts();
        // HTTP/2 has no `Connection` header.
        head.headers.remove(header::CONNECTION);
        if let Ok(now) = HeaderValue::try_from(httpdate::fmt_http_date(clock::wall_time())) {
            head.headers.insert(header::DATE, now);
        }
        let is_over = body.is_end_stream();
        if !is_over && let Some(len) = body.size_hint().exact() {
            head.headers.entry(header::CONTENT_LENGTH).or_insert_with(|| len.into());
        }
        let sent = answer.send_response(Response::from_parts(head, ()), is_over);
        if let Ok(stream) = sent
            && !is_over
        {
            send(stream, ResponseChunks::new(body, progress)).await;
        }
    }

    /// The response. `None` if the client has reset the stream.
    async fn reply(
        self,
        head: Parts,
        stream: RecvStream,
        answer: &mut SendResponse<ResponseChunk>,
    ) -> Option<Reply> {
        let Self { app, connection_permit, peer, is_closing, progress, counted } = self;
        let expected = head.headers.get(header::EXPECT);
        let expects =
            expected.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"100-continue"));
        let wanted = expects.then(Arc::<AtomicBool>::default);
        let mut body = RequestBody::http2(stream, &head.headers, wanted.clone(), counted);
        if matches!(head.method, Method::GET | Method::HEAD) && !body.is_end() {
            // The response may take long, so the unused body is read and discarded now.
            let unused = std::mem::replace(&mut body, RequestBody::empty());
            unused.leave(&head.headers, false, app.config.longest_body()).await;
        }
        let permit = Arc::clone(&app.streams).try_acquire_owned();
        let (Ok(permit), false) = (permit, is_closing) else {
            body.leave(&head.headers, false, app.config.longest_body()).await;
            return Some(if is_closing {
                app.connection_closing()
            } else {
                app.too_many_streams()
            });
        };
        progress.hold(permit);
        let mut handler = handle(app, (connection_permit, progress), head, body, peer);
        poll_fn(|cx| {
            if let Poll::Ready(reply) = handler.poll_unpin(cx) {
                return Poll::Ready(Some(reply));
            }
            if wanted.as_ref().is_some_and(|wanted| wanted.swap(false, Ordering::Relaxed)) {
                let mut go_on = Response::new(());
                *go_on.status_mut() = StatusCode::CONTINUE;
                let _gone = answer.send_informational(go_on).is_err();
            }
            answer.poll_reset(cx).map(|_reason| None)
        })
        .await
    }
}

/// Sends a body as fast as the client reads it.
async fn send(mut stream: SendStream<ResponseChunk>, mut pieces: ResponseChunks) {
    loop {
        let next = poll_fn(|cx| {
            if stream.poll_reset(cx).is_ready() {
                return Poll::Ready(Err(()));
            }
            pieces.poll_next(cx).map(Ok)
        });
        let (piece, is_last) = match next.await {
            // The client has reset the stream.
            Err(()) => return,
            Ok(Some(Ok(piece))) => (piece, pieces.is_end()),
            Ok(Some(Err(_logged))) => return stream.send_reset(Reason::INTERNAL_ERROR),
            Ok(None) => (pieces.end(), true),
        };
        // Reserves only one byte, which shows that there is capacity. Capacity that a stream
        // reserves without using it is missing for others.
        stream.reserve_capacity(1);
        while !is_last_frame(&piece) && stream.capacity() == 0 {
            if !matches!(poll_fn(|cx| stream.poll_capacity(cx)).await, Some(Ok(_))) {
                return;
            }
        }
        if stream.send_data(piece, is_last).is_err() || is_last {
            return;
        }
    }
}

/// Whether a piece only ends the stream. It then needs no capacity.
fn is_last_frame(piece: &ResponseChunk) -> bool {
    use bytes::Buf as _;
    !piece.has_remaining()
}
