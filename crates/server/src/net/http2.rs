//! HTTP/2 connections, with many concurrent requests.
//!
//! Each stream has its own task and the limits of an HTTP/1.1 connection. It is reset if its client
//! reads nothing for too long, or if its response takes too long. Responses are sent in small
//! pieces, which limits the memory of a stream and shows its progress.
//!
//! ```text
//! stream ─► handler ─► body ─► piece ─► (flow control) ─► socket
//!                              periodic check: has the client taken the piece in time?
//! ```
//!
//! This uses `h2` without hyper, since hyper does not send `100 Continue` over HTTP/2.

mod exchange;
mod metered;
mod streams;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::stream::{self, BoxStream, SelectAll, StreamExt as _};
use h2::server::{Builder, SendResponse};
use h2::{Ping, PingPong, RecvStream};
use http::Request;
use tokio::time::{Instant, MissedTickBehavior};

use self::exchange::Exchange;
use self::metered::Metered;
use self::streams::{ResponseChunk, StreamStatus, Streams};
use super::accept::ConnectionPermit;
use super::io::{Io, timeout_socket};
use super::waiting::must_wait;
use crate::common::socket_options;
use crate::config::Config;
use crate::dispatch::Service;
use crate::http::{ConnectionSignals, Peer, UnreadBodies};

/// The largest frame that a client may send, in bytes. It is the minimum of the protocol.
const FRAME_BYTES_MAX: u32 = 16 * 1024;

/// The most streams that the client may reset before they are accepted. Beyond, the connection is
/// closed.
const RESET_STREAMS_MAX: usize = 20;

/// The most streams that the server resets because of errors. Beyond, the connection is closed.
const FAILED_STREAMS_MAX: usize = 64;

/// The largest flow-control window of the protocol, in bytes.
const WINDOW_BYTES_MAX: u32 = (1 << 31) - 1;

/// The shortest interval between pings.
const PING_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// How long a client may take to answer a ping.
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// The most bytes that wait in the kernel before they are sent. A ping waits behind them, so a slow
/// reader must be able to take them within [`PING_TIMEOUT`].
const UNSENT_BYTES_MAX: u32 = 128 * 1024;

/// How often a connection's streams are checked within the shortest timeout.
const CHECKS_PER_TIMEOUT: u32 = 16;

/// The longest interval between checks of a connection's streams.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// The interval of these checks while the connection waits for its last streams to end.
const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// How long a connection must be without streams before GOAWAY is sent. The client has read its
/// responses by then.
const QUIET: Duration = Duration::from_millis(50);

/// How much more a connection reads while it waits. It has 64 KiB of a memory limit.
const WAITING_BYTES_MAX: usize = 16 * 1024;

type Connection<'a> = h2::server::Connection<Metered<'a>, ResponseChunk>;

/// A request or an error. `None` when the connection has ended.
type Accepted = Option<Result<(Request<RecvStream>, SendResponse<ResponseChunk>), h2::Error>>;

/// How a connection ended.
pub(super) enum Ended {
    /// Normally.
    Close,
    /// The client did not read, did not answer a ping, or did not close the connection after
    /// GOAWAY. Or its whole reads are cut.
    Reset,
}

/// Serves the requests of one connection until it ends.
pub(super) async fn serve(
    service: &Arc<Service>,
    io: &mut Io,
    peer: Option<Peer>,
    permit: &ConnectionPermit,
    signals: &ConnectionSignals,
) -> Ended {
    let config = &service.app.config;
    socket_options::limit_unsent(&timeout_socket(io).socket().into(), UNSENT_BYTES_MAX);
    let unread = Arc::new(UnreadBodies::new());
    let metered = Metered { io, unread: Arc::clone(&unread) };
    let handshake = builder(config).handshake::<_, ResponseChunk>(metered);
    let opened = tokio::time::timeout(config.header_timeout, handshake).await;
    let Ok(Ok(mut connection)) = opened else { return Ended::Close };
    let mut streams =
        Streams::new(config.slow_reader_timeout, service.app.budgets.response_memory().clone());
    let mut events = events(service, connection.ping_pong(), signals);
    let mut idle_since = None;
    // Many clients treat unanswered requests as failed after GOAWAY. So it is sent when no request
    // is in flight, or at this time at the latest.
    let mut closes_at = None;
    let mut is_closing = false;
    // Whether the connection has carried nothing else since the drain began. It then ends with its
    // whole reads, since a slow client would get GOAWAY only behind their data.
    let mut has_only_whole_reads = false;
    let ended = loop {
        tokio::select! {
            biased;
            accepted = accept(&mut connection, &unread, signals) => match accepted {
                Some(Ok((mut request, answer))) => {
                    if must_wait(&request, permit)
                        && !wait_for_turn(&mut connection, &unread, permit).await
                    {
                        break Ended::Close;
                    }
                    // In the second half of the drain timeout, new requests are refused, so that no
                    // write is in flight at its end.
                    let is_last = closes_at
                        .is_some_and(|at| Instant::now() + config.drain_timeout / 4 >= at);
                    let is_closing = is_closing || is_last;
                    has_only_whole_reads = false;
                    let counted = unread.count(request.body_mut());
                    streams.spawn(|progress| {
                        let (service, permit) = (Arc::clone(service), permit.clone());
                        Exchange { service, permit, peer, is_closing, progress, counted }
                            .run(request, answer)
                    });
                }
                Some(Err(error)) => {
                    tracing::debug!(%error, "a connection failed");
                    break Ended::Close;
                }
                None => break Ended::Close,
            },
            Some(event) = events.next() => match event {
                Event::Lost => break Ended::Reset,
                Event::Drain => {
                    closes_at = Some(Instant::now() + config.drain_timeout / 4 * 3);
                    has_only_whole_reads = streams.are_whole_reads();
                }
                Event::Cut if has_only_whole_reads && !streams.are_over() => break Ended::Reset,
                Event::Cut => streams.cut_whole_reads(),
                Event::Check(now) => match streams.check_timeouts(now) {
                    StreamStatus::Stuck => break Ended::Reset,
                    StreamStatus::Busy => idle_since = None,
                    StreamStatus::Idle => {
                        let idle = now.saturating_duration_since(*idle_since.get_or_insert(now));
                        // After GOAWAY, the client has as long to close as a slow reader to read.
                        if idle >= config.idle_timeout.saturating_add(config.slow_reader_timeout) {
                            break Ended::Reset;
                        } else if idle >= config.idle_timeout {
                            is_closing = true;
                            connection.graceful_shutdown();
                        }
                    }
                },
            },
            () = quiet(&streams, closes_at), if !is_closing => {
                is_closing = true;
                connection.graceful_shutdown();
            }
        }
    };
    streams.abort();
    ended
}

/// What happens to a connection besides requests.
enum Event {
    /// The client does not answer pings.
    Lost,
    /// The server has begun to drain.
    Drain,
    /// Whole reads have to end.
    Cut,
    /// The timeouts are due for a check.
    Check(Instant),
}

/// The events of a connection. [`SelectAll`] polls only the sources that were woken, so requests do
/// not poll their timers.
fn events<'a>(
    service: &'a Service,
    ping: Option<PingPong>,
    signals: &'a ConnectionSignals,
) -> SelectAll<BoxStream<'a, Event>> {
    let config = &service.app.config;
    let lost = lost(ping, config.http2_ping_interval, signals).map(|()| Event::Lost);
    let mut draining = service.app.shutdown.draining();
    let drain = async move { draining.wait_for(|draining| *draining).map(|_| Event::Drain).await };
    let mut checks = tokio::time::interval(check_interval(config));
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let checks = stream::poll_fn(move |cx| checks.poll_tick(cx).map(|now| Some(Event::Check(now))));
    let cuts = service.whole_read_cuts().map(|()| Event::Cut);
    stream::select_all([
        lost.into_stream().boxed(),
        drain.into_stream().boxed(),
        checks.boxed(),
        cuts.boxed(),
    ])
}

fn builder(config: &Config) -> Builder {
    let window = config.http2_window_bytes.min(WINDOW_BYTES_MAX);
    let send = config.http2_send_bytes_max.min(WINDOW_BYTES_MAX as usize);
    let mut builder = Builder::new();
    builder
        .max_concurrent_streams(config.http2_connection_streams_max)
        .max_header_list_size(u32::try_from(config.header_bytes_max).unwrap_or(u32::MAX))
        .initial_window_size(window)
        .initial_connection_window_size(window)
        .max_frame_size(FRAME_BYTES_MAX)
        .max_send_buffer_size(send)
        .max_pending_accept_reset_streams(RESET_STREAMS_MAX)
        .max_local_error_reset_streams(Some(FAILED_STREAMS_MAX));
    builder
}

/// Answers pings until the connection is admitted. Returns false if it ends before.
async fn wait_for_turn(
    connection: &mut Connection<'_>,
    unread: &UnreadBodies,
    permit: &ConnectionPermit,
) -> bool {
    unread.take_room(unread.room().saturating_sub(WAITING_BYTES_MAX));
    tokio::select! {
        biased;
        () = permit.admitted() => true,
        _ = poll_fn(|cx| connection.poll_closed(cx)) => false,
    }
}

/// Accepts the next request. The socket is read only as fast as handlers read their bodies.
async fn accept(
    connection: &mut Connection<'_>,
    unread: &UnreadBodies,
    signals: &ConnectionSignals,
) -> Accepted {
    let mut accepted = pin!(connection.accept());
    poll_fn(|cx| {
        let has_room = unread.make_room(cx);
        if !has_room {
            // The answer to a ping may be queued behind this data.
            signals.set_received(true);
        }
        let accepted = accepted.as_mut().poll(cx);
        if accepted.is_pending() && has_room && (unread.room() == 0) {
            // Lets the handlers read first.
            cx.waker().wake_by_ref();
        }
        accepted
    })
    .await
}

/// Resolves when the client does not answer pings. A client that sends data counts as alive, since
/// its answer to a ping is queued behind that data.
async fn lost(ping: Option<PingPong>, every: Duration, signals: &ConnectionSignals) {
    let Some(mut ping) = ping else { return std::future::pending().await };
    loop {
        signals.set_received(false);
        tokio::time::sleep(every.max(PING_INTERVAL_MIN)).await;
        if signals.has_received() {
            continue;
        }
        let mut answered = pin!(ping.ping(Ping::opaque()));
        loop {
            match tokio::time::timeout(PING_TIMEOUT, &mut answered).await {
                Ok(Ok(_pong)) => break,
                Err(_late) if signals.has_received() => signals.set_received(false),
                Ok(Err(_)) | Err(_) => return,
            }
        }
    }
}

/// Resolves when there were no streams for [`QUIET`], or at `until`. Without `until` it never
/// resolves.
async fn quiet(streams: &Streams, until: Option<Instant>) {
    let Some(until) = until else { return std::future::pending().await };
    let mut since = Instant::now();
    while since.elapsed() < QUIET && Instant::now() < until {
        tokio::time::sleep(DRAIN_CHECK_INTERVAL).await;
        if !streams.are_over() {
            since = Instant::now();
        }
    }
}

fn check_interval(config: &Config) -> Duration {
    let shortest = config.slow_reader_timeout.min(config.idle_timeout);
    (shortest / CHECKS_PER_TIMEOUT).clamp(Duration::from_millis(1), CHECK_INTERVAL_MAX)
}
