//! Serves the requests of an HTTP/1.1 connection. hyper has the connection until a response
//! continues without it, or until the connection is idle: hyper's buffers never shrink.

use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::FutureExt as _;
use http::{HeaderMap, Method, Response, StatusCode, Version, header};
use http_body::Body as _;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::AsyncWriteExt as _;

use super::accept::ConnectionPermit;
use super::connections::{ConnectionState, Stage, TrackedBody};
use super::detached::DetachedResponse;
use super::handler::handle;
use super::idle::wait_for_input;
use super::io::{Io, Plain, SHUTDOWN, Secure, timeout_socket_mut};
use super::resumed::Resumed;
use super::sendfile;
use super::timeout_socket::TimeoutSocket;
use super::waiting::Hold;
use crate::config::Config;
use crate::dispatch::{Service, Upgrade, closing_response, is_owner_check};
use crate::http::response::signals::{HandOver, Writes};
use crate::http::{
    CLOSE, ConnectionSignals, DetachedBody, Head, Peer, Reply, SendfileBody, WholeRead,
    connection_waker, header_elements,
};

/// The smallest buffer limit that hyper accepts, in bytes.
const BUFFER_BYTES_MIN: usize = 8 * 1024;

/// How the HTTP part of a connection ended.
pub(super) enum ConnectionOutcome {
    /// Close gracefully. The client may still send the body of a request that is answered already.
    CloseAfterBody(Io),
    /// Close gracefully, and read at most [`UNREAD_BYTES_MAX`] of further input.
    Close(Io),
    /// Close at once and discard unsent data.
    Reset(Io),
    /// The head of a long response is sent. Its body continues without hyper.
    Live(DetachedResponse),
    /// The connection is closed already.
    Closed,
}

/// How hyper finished its work on a connection.
enum Http1Outcome {
    /// No further HTTP/1.1 request follows.
    Ended(ConnectionOutcome),
    /// The head of a response is sent, and its body comes from files (`sendfile`). Further requests
    /// may follow; the bytes already read of them are returned.
    Sendfile(TimeoutSocket, Box<SendfileBody>, Bytes),
    /// The connection waits for a request, and hyper's buffers are freed.
    Idle(Resumed),
    /// A standby has upgraded the connection.
    Upgraded(Io, Upgrade),
}

/// Why hyper has stopped.
#[derive(Clone, Copy)]
enum Stop {
    /// The head of a response is sent, and its body continues without hyper.
    HandedOver,
    /// The connection has exceeded the timeout of its stage.
    TimedOut,
    Failed,
    /// The last response of the connection is complete.
    Finished,
    /// The server drains, and each request is answered.
    Drained,
    /// The connection has waited for a request for some time.
    Idle,
}

/// What a response leaves to do after hyper has sent its head.
enum Continuation {
    Body { body: DetachedBody, in_chunks: bool },
    Upgrade(Upgrade),
}

/// A connection, without its socket.
pub(super) struct Http1 {
    pub(super) service: Arc<Service>,
    pub(super) state: Arc<ConnectionState>,
    pub(super) signals: Arc<ConnectionSignals>,
    pub(super) peer: Option<Peer>,
    pub(super) permit: ConnectionPermit,
    pub(super) is_of_standby: AtomicBool,
}

impl Http1 {
    /// Serves requests until the connection ends or a live response continues without hyper.
    pub(super) async fn serve(&self, mut io: Resumed) -> ConnectionOutcome {
        let Self { service, state, signals, .. } = self;
        loop {
            io = match Box::pin(self.serve_with_hyper(io)).await {
                Http1Outcome::Ended(ended) => return ended,
                Http1Outcome::Idle(mut idle) => {
                    if let Err(error) = wait_for_input(&mut idle, state, signals).await {
                        tracing::debug!(%error, "a connection failed");
                        return ConnectionOutcome::CloseAfterBody(idle.io);
                    }
                    idle
                }
                Http1Outcome::Sendfile(mut socket, page, early) => {
                    // `sendfile` has its own time limit.
                    state.step(Stage::Answering);
                    let longest = service.app.config.response_max_duration;
                    match tokio::time::timeout(longest, sendfile::send(&mut socket, page)).await {
                        Ok(Ok(())) => state.step(Stage::Idle),
                        Ok(Err(error)) => {
                            tracing::debug!(%error, "a response was cut off");
                            return ConnectionOutcome::CloseAfterBody(Plain(socket));
                        }
                        Err(_elapsed) => return ConnectionOutcome::Reset(Plain(socket)),
                    }
                    socket.unread(early);
                    signals.take_back();
                    Plain(socket).into()
                }
                Http1Outcome::Upgraded(mut io, Upgrade::Uplink) => {
                    // An uplink has its own time limits.
                    state.step(Stage::Answering);
                    Box::pin(service.serve_uplink(&mut io)).await;
                    return ConnectionOutcome::Close(io);
                }
                Http1Outcome::Upgraded(plain, Upgrade::Tls) => {
                    // The handshake has its own time limit.
                    state.step(Stage::Answering);
                    let Some(secure) = Box::pin(accept_peer_tls(service, plain)).await else {
                        return ConnectionOutcome::Closed;
                    };
                    state.step(Stage::Idle);
                    signals.set_received(false);
                    secure.into()
                }
            };
        }
    }

    async fn serve_with_hyper(&self, io: Resumed) -> Http1Outcome {
        let (config, continuation) = (&self.service.app.config, Mutex::new(None));
        // A file in an object store could block the worker in `sendfile`.
        let may_sendfile = matches!(io.io, Plain(_)) && config.store.durable_in.is_none();
        let respond = service_fn(|request| self.respond(request, may_sendfile, &continuation));
        // A client beyond the limit gets only the request that has let it pass.
        let mut connection = builder(config)
            .keep_alive(self.permit.is_admitted() || self.permit.is_in_reserve())
            .serve_connection(TokioIo::new(io), respond);
        let stop = self
            .drive(|cx, ends_keep_alive| {
                if ends_keep_alive {
                    Pin::new(&mut connection).graceful_shutdown();
                }
                connection.poll_without_shutdown(cx)
            })
            .await;
        let http1::Parts { io, read_buf, .. } = connection.into_parts();
        let (Self { state, signals, .. }, Resumed { unused, mut io }) = (self, io.into_inner());
        if matches!(stop, Stop::Finished | Stop::Drained) && signals.writes_are(Writes::Unframed) {
            signals.set_writes(Writes::Plain);
            timeout_socket_mut(&mut io).reset_at_close(false);
        }
        // A copy, so that hyper's buffer is freed.
        let unused = || Bytes::from([read_buf, unused].concat());
        Http1Outcome::Ended(match (stop, continuation.into_inner()) {
            (Stop::TimedOut, _) if !state.is_idle() => ConnectionOutcome::Reset(io),
            (_, Some(Continuation::Upgrade(to))) => return Http1Outcome::Upgraded(io, to),
            (Stop::HandedOver, Some(Continuation::Body { body, in_chunks })) => match (body, io) {
                (DetachedBody::Live(pieces), io) => {
                    ConnectionOutcome::Live(DetachedResponse { io, pieces, in_chunks })
                }
                (DetachedBody::Sendfile(page), Plain(socket)) => {
                    return Http1Outcome::Sendfile(socket, page, unused());
                }
                (DetachedBody::Sendfile(_), io) => ConnectionOutcome::CloseAfterBody(io),
            },
            (Stop::Idle, None) => return Http1Outcome::Idle(Resumed { unused: unused(), io }),
            (Stop::Drained, _)
                if self.is_of_standby.load(Ordering::Relaxed) && state.has_answered() =>
            {
                drop(tokio::time::timeout(SHUTDOWN, io.write_all(&closing_response())).await);
                ConnectionOutcome::CloseAfterBody(io)
            }
            _ => ConnectionOutcome::CloseAfterBody(io),
        })
    }

    /// Polls hyper until it has to stop. If `poll` gets true, hyper serves no further request.
    async fn drive(
        &self,
        mut poll: impl FnMut(&mut Context<'_>, bool) -> Poll<hyper::Result<()>>,
    ) -> Stop {
        let Self { service, state, signals, .. } = self;
        let mut is_last = false;
        // This future stays in the task of its connection.
        let waker = poll_fn(|cx| Poll::Ready(connection_waker(cx.waker()))).await;
        poll_fn(|_| {
            let cx = &mut Context::from_waker(&waker);
            if state.is_overdue() {
                return Poll::Ready(Stop::TimedOut);
            }
            // First, so that a request that has arrived already is answered.
            let mut polled = poll(cx, false);
            let is_idle = || state.take_long_idle() && !signals.has_received();
            if polled.is_pending() && !is_last && !signals.has_reached(HandOver::HeadSent) {
                if state.is_shutting_down() {
                    (is_last, polled) = (true, poll(cx, true));
                } else if is_idle() {
                    // hyper ends at once, and without input, only between two requests.
                    (is_last, polled) = (true, poll(cx, true));
                    if matches!(polled, Poll::Ready(Ok(()))) && !signals.has_received() {
                        return Poll::Ready(Stop::Idle);
                    }
                }
            }
            Poll::Ready(match polled {
                _ if signals.has_reached(HandOver::HeadSent) => Stop::HandedOver,
                Poll::Pending => {
                    if !signals.is_behind() {
                        state.flushed();
                    }
                    if signals.has_received() {
                        state.head_begun();
                    }
                    return Poll::Pending;
                }
                Poll::Ready(Ok(())) if service.app.shutdown.is_draining() => Stop::Drained,
                Poll::Ready(Ok(())) => Stop::Finished,
                Poll::Ready(Err(error)) => {
                    tracing::debug!(%error, "a connection failed");
                    Stop::Failed
                }
            })
        })
        .await
    }

    fn respond<'a>(
        &'a self,
        mut request: Request<Incoming>,
        may_sendfile: bool,
        continuation: &'a Mutex<Option<Continuation>>,
    ) -> impl Future<Output = Result<Response<TrackedBody>, Infallible>> + Unpin + 'a {
        let Self { service, state, signals, peer, permit, .. } = self;
        if let Some(peer) = peer.filter(|_| service.app.access.needs_client_address()) {
            peer.mark(&mut request);
        }
        let is_closing = service.app.shutdown.is_closing();
        let allows_sendfile = may_sendfile && goes_on(&request) && !is_closing;
        // The real request follows a preflight or the ping of a standby, on the same connection.
        let stays_open = is_closing && request.method() == Method::OPTIONS;
        let is_check = is_owner_check(&request);
        if is_check {
            self.is_of_standby.store(true, Ordering::Relaxed);
        }
        let is_http_10 = request.version() == Version::HTTP_10;
        permit.share().attach(request.extensions_mut());
        let (head, body) = request.into_parts();
        let mut head = Head::new(head);
        head.allows_sendfile = allows_sendfile;
        let is_live = head.is_live_read();
        let in_chunks = !is_live || takes_chunks(&head);
        let notices_close = is_live || head.may_claim();
        if notices_close {
            head.extensions.insert(Arc::clone(signals));
        }
        signals.set_tenant(service.app.access.reader_of(&head));
        let hold = Hold::of(&head, is_check, permit, service);
        let mut handler = handle(Arc::clone(service), permit.clone(), head, body.into(), *peer);
        if let Some(hold) = hold {
            handler.delay(hold.wait(permit.clone(), Arc::clone(signals)));
        }
        state.step(Stage::Answering);
        signals.set_waiting(notices_close);
        handler.map(move |mut reply| {
            signals.set_waiting(false);
            signals.set_received(false);
            let is_whole_read = WholeRead::is_marked(&reply);
            state.step(if is_whole_read { Stage::SendingWholeRead } else { Stage::Sending });
            if is_http_10
                && reply.body().is_long()
                && !reply.headers().contains_key(header::CONTENT_LENGTH)
            {
                signals.set_writes(Writes::Unframed);
            }
            if is_check && !matches!(Upgrade::of(reply.headers()), Some(Upgrade::Tls)) {
                service.app.telemetry.worker().from_standbys.add(1);
            }
            if let Some(body) = detach_body(&mut reply, signals, in_chunks) {
                *continuation.lock() = Some(Continuation::Body { body, in_chunks });
            } else if reply.status() == StatusCode::SWITCHING_PROTOCOLS {
                *continuation.lock() = Upgrade::of(reply.headers()).map(Continuation::Upgrade);
            } else if (service.app.shutdown.is_closing() && !stays_open)
                || (!is_check && permit.blocks_reserve())
            {
                reply.headers_mut().insert(header::CONNECTION, CLOSE);
            }
            Ok(reply.map(|body| TrackedBody::new(body, state)))
        })
    }
}

/// Begins TLS with a standby. No standby asks for that on a connection that has TLS.
async fn accept_peer_tls(service: &Service, io: Io) -> Option<Io> {
    let Plain(socket) = io else { return None };
    let handshake = service.peer_acceptor()?.accept(socket);
    let tls = tokio::time::timeout(service.app.config.header_timeout, handshake).await.ok()?;
    let tls = tls.inspect_err(|error| tracing::debug!(%error, "a TLS handshake failed")).ok()?;
    // Unlike its request, the handshake shows that responses reach the standby.
    service.app.telemetry.worker().from_standbys.add(1);
    Some(Secure(Box::new(tls)))
}

/// Takes the body from a response that continues without hyper, and adapts its head.
fn detach_body(
    reply: &mut Reply,
    signals: &Arc<ConnectionSignals>,
    in_chunks: bool,
) -> Option<DetachedBody> {
    let rest = reply.body_mut().detach(signals)?;
    match rest {
        // The connection cannot be reused after a live response.
        DetachedBody::Live(_) => {
            reply.headers_mut().insert(header::CONNECTION, CLOSE);
            if !in_chunks {
                // HTTP/1.0 has no chunked encoding.
                *reply.version_mut() = Version::HTTP_10;
            }
        }
        DetachedBody::Sendfile(_) => signals.set_writes(Writes::Corked),
    }
    Some(rest)
}

/// Whether the connection can be reused after this request: it has no body, and no `Connection`
/// option but `keep-alive`.
fn goes_on(request: &Request<Incoming>) -> bool {
    request.method() == Method::GET
        && request.version() == Version::HTTP_11
        && request.body().is_end_stream()
        && connection_options(request.headers())
            .all(|option| option.eq_ignore_ascii_case(b"keep-alive"))
}

/// Whether events may use chunked encoding. Not if the client sends `Connection: close`: PHP
/// delivers a chunked response only in units of 8 KiB.
fn takes_chunks(head: &Head) -> bool {
    let has_close = connection_options(&head.headers).any(|it| it.eq_ignore_ascii_case(b"close"));
    head.version == Version::HTTP_11 && !has_close
}

/// The options of the `Connection` headers.
fn connection_options(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    header_elements(headers, header::CONNECTION)
}

fn builder(config: &Config) -> http1::Builder {
    let mut builder = http1::Builder::new();
    // `pipeline_flush` stays off. It holds responses back while unread input is left, so a single
    // byte after a request would let an endless response pile up in memory.
    builder
        // Detecting a closed client while its response is made costs a buffer for each request.
        // `TimeoutSocket` does it only where it matters.
        .half_close(true)
        // A timer for each head costs more than the periodic check of all connections.
        .header_read_timeout(None)
        .max_header_size(config.header_bytes_max)
        .max_buf_size(config.header_bytes_max.max(BUFFER_BYTES_MIN));
    builder
}
