//! One HTTP/2 stream: a request and its response.

use std::cell::RefCell;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::UNIX_EPOCH;

use bytes::Buf as _;
use futures_util::FutureExt as _;
use futures_util::future::{Either, lazy};
use h2::server::SendResponse;
use h2::{Reason, RecvStream, SendStream};
use headwater_core::wire::headers::STREAM_NEXT_OFFSET;
use headwater_engine::clock;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body::Body as _;
use tokio::time::Instant;

use super::super::accept::ConnectionPermit;
use super::super::handler::handle;
use super::streams::{ResponseChunk, ResponseChunks, SendProgress};
use crate::dispatch::Service;
use crate::http::{Body, Head, Peer, Reply, RequestBody, UnreadBody, WholeRead};

/// What a stream needs besides its request.
pub(super) struct Exchange {
    pub(super) service: Arc<Service>,
    pub(super) permit: ConnectionPermit,
    pub(super) peer: Option<Peer>,
    /// Whether the connection is closing. The request is then refused.
    pub(super) is_closing: bool,
    pub(super) progress: Arc<SendProgress>,
    /// Counts the unread bytes of the request body.
    pub(super) counted: Option<UnreadBody>,
}

impl Exchange {
    /// Answers a request.
    #[expect(clippy::manual_async_fn, reason = "that would store its arguments twice")]
    pub(super) fn run(
        self,
        request: Request<RecvStream>,
        mut answer: SendResponse<ResponseChunk>,
    ) -> impl Future<Output = ()> {
        async move {
            let longest = self.service.app.config.longest_response();
            let progress = Arc::clone(&self.progress);
            let wanted = expects_continue(&request).then(Arc::<AtomicBool>::default);
            let handler = self.begin(request, wanted.clone());
            let sending = match reply(handler, wanted, &mut answer).await {
                Some(reply) => {
                    progress.answered(Instant::now() + longest, WholeRead::is_marked(&reply));
                    send_head(reply, &mut answer)
                }
                None => None,
            };
            if let Some((stream, body)) = sending {
                send(stream, ResponseChunks::new(body, progress)).await;
            }
        }
    }

    /// The handler of a request, or its refusal. `wanted` is set when it needs the body.
    fn begin(
        self,
        mut request: Request<RecvStream>,
        wanted: Option<Arc<AtomicBool>>,
    ) -> impl Future<Output = Reply> + Unpin {
        let Self { service, permit, peer, is_closing, progress, counted } = self;
        if let Some(peer) = peer.filter(|_| service.app.access.needs_client_address()) {
            peer.mark(&mut request);
        }
        permit.share().attach(request.extensions_mut());
        let (head, stream) = request.into_parts();
        let head = Head::new(head);
        let mut body = RequestBody::http2(stream, &head.headers, wanted, counted);
        if matches!(head.method, Method::GET | Method::HEAD) && !body.is_end() {
            // The response may take long, so the unused body is read and discarded now.
            let unused = std::mem::replace(&mut body, RequestBody::empty());
            unused.discard_in_background(service.app.config.longest_body());
        }
        let stream_permit =
            service.app.budgets.http2_stream(|| service.app.access.tenant_of(&head));
        let (Some(stream_permit), false) = (stream_permit, is_closing) else {
            body.discard_in_background(service.app.config.longest_body());
            return Either::Left(lazy(move |_| service.app.turn_away(is_closing)));
        };
        progress.hold(stream_permit, service.app.access.reader_of(&head));
        Either::Right(handle(service, (permit, progress), head, body, peer))
    }
}

fn expects_continue(request: &Request<RecvStream>) -> bool {
    let expected = request.headers().get(header::EXPECT);
    expected.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"100-continue"))
}

/// The response. `None` if the client has reset the stream.
fn reply(
    mut handler: impl Future<Output = Reply> + Unpin,
    wanted: Option<Arc<AtomicBool>>,
    answer: &mut SendResponse<ResponseChunk>,
) -> impl Future<Output = Option<Reply>> {
    poll_fn(move |cx| {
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
}

/// Sends the head of a response. Returns its body, if there is one to send.
fn send_head(
    reply: Reply,
    answer: &mut SendResponse<ResponseChunk>,
) -> Option<(SendStream<ResponseChunk>, Body)> {
    let (mut head, body) = reply.into_parts();
    // HTTP/2 has no `Connection` header.
    head.headers.remove(header::CONNECTION);
    if let Some(now) = date() {
        head.headers.insert(header::DATE, now);
    }
    // Offsets rarely repeat. In the table of HPACK they would displace the values that do, and each
    // new one would be compared with all others.
    if let Some(offset) = head.headers.get_mut(STREAM_NEXT_OFFSET) {
        offset.set_sensitive(true);
    }
    let is_over = body.is_end_stream();
    if !is_over && let Some(len) = body.size_hint().exact() {
        head.headers.entry(header::CONTENT_LENGTH).or_insert_with(|| len.into());
    }
    let stream = answer.send_response(Response::from_parts(head, ()), is_over).ok()?;
    (!is_over).then_some((stream, body))
}

/// The value of `Date`. Each thread formats it once a second.
fn date() -> Option<HeaderValue> {
    thread_local! {
        static LAST: RefCell<Option<(u64, HeaderValue)>> = const { RefCell::new(None) };
    }
    let now = clock::wall_time();
    let second = now.duration_since(UNIX_EPOCH).ok()?.as_secs();
    LAST.with_borrow_mut(|last| {
        if last.as_ref().is_none_or(|(formatted, _)| *formatted != second) {
            *last = Some((second, httpdate::fmt_http_date(now).try_into().ok()?));
        }
        last.as_ref().map(|(_, value)| value.clone())
    })
}

/// A stream that is reset with an error if it is dropped before its end. `h2` would send `CANCEL`,
/// which Node takes for the end of a complete response.
struct Outgoing {
    stream: SendStream<ResponseChunk>,
    is_complete: bool,
}

impl Drop for Outgoing {
    fn drop(&mut self) {
        if !self.is_complete {
            self.stream.send_reset(Reason::INTERNAL_ERROR);
        }
    }
}

/// Sends a body as fast as the client reads it.
async fn send(stream: SendStream<ResponseChunk>, mut pieces: ResponseChunks) {
    let mut outgoing = Outgoing { stream, is_complete: false };
    let Outgoing { stream, is_complete } = &mut outgoing;
    loop {
        let next = poll_fn(|cx| {
            if stream.poll_reset(cx).is_ready() {
                return Poll::Ready(Err(()));
            }
            pieces.poll_next(cx).map(Ok)
        });
        let (piece, is_last) = match next.await {
            // The client has reset the stream, or the body has failed and logged that.
            Err(()) | Ok(Some(Err(_))) => return,
            Ok(Some(Ok(piece))) => (piece, pieces.is_end()),
            Ok(None) => (pieces.end(), true),
        };
        // Reserves only one byte, which shows that there is capacity. Capacity that a stream
        // reserves without using it is missing for others.
        stream.reserve_capacity(1);
        // A piece that only ends the stream needs no capacity.
        while piece.has_remaining() && stream.capacity() == 0 {
            if !matches!(poll_fn(|cx| stream.poll_capacity(cx)).await, Some(Ok(_))) {
                return;
            }
        }
        *is_complete = is_last;
        if stream.send_data(piece, is_last).is_err() || is_last {
            return;
        }
    }
}
