//! Connections: accepting them, serving HTTP/1.1 and HTTP/2, and closing them.
//!
//! ```text
//! accept ─► worker ─► open ─┬─ HTTP/1.1 ─┬─ all answered, or the peer is gone ─► linger ─► closed
//!                           └─ HTTP/2 ───┴─ too slow, or the response too old ──► reset
//! ```

mod accept;
mod connections;
mod detached;
mod handler;
mod http1;
mod http2;
mod idle;
mod io;
mod open;
mod pace;
mod queue;
mod resumed;
mod revocation;
mod sendfile;
mod timeout_socket;
mod waiting;
mod worker;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncRead as _, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;

pub(crate) use self::accept::Acceptor;
use self::accept::ConnectionPermit;
use self::connections::ConnectionTable;
use self::http1::{ConnectionOutcome, Http1};
use self::io::{Io, Plain, SHUTDOWN, has_timed_out, into_socket, timeout_socket};
use self::open::{Opened, Probe, open};
use self::timeout_socket::TimeoutSocket;
pub(crate) use self::worker::{Workers, count};
use crate::api::handlers::health;
use crate::common::certificates::Current;
use crate::common::metrics::OpenGuard;
use crate::dispatch::Service;
use crate::http::{ConnectionSignals, Peer, Shutdown, skip};

/// How long the server waits during a drain until the client has closed its side of a connection,
/// too. A client that does not close it delays the end of the server by this time at most.
const LINGER_IN_DRAIN: Duration = Duration::from_millis(200);

/// How long a connection that is new when the drain begins may take to send its first bytes.
const FIRST_BYTES_IN_DRAIN: Duration = Duration::from_millis(200);

/// How much is read and discarded on a closed connection, in bytes, until the client has seen the
/// response.
const UNREAD_BYTES_MAX: u64 = 1024 * 1024;

/// Serves one connection until it closes, with TLS if `tls` is set.
async fn connection(
    service: Arc<Service>,
    table: Arc<ConnectionTable>,
    socket: TcpStream,
    permit: ConnectionPermit,
    tls: Option<Current>,
    _counted: Option<OpenGuard>,
) {
    // `TCP_NODELAY`: without it, small responses would wait for more data.
    let _refused = socket.set_nodelay(true).is_err();
    // Boxed, so that this memory is freed before a live response continues.
    let mut ended =
        Box::pin(serve_protocol(Arc::clone(&service), table, socket, permit.clone(), tls)).await;
    let (config, mut too_long) = (&service.app.config, false);
    if let ConnectionOutcome::Live(live) = &mut ended {
        let over = tokio::time::timeout(config.longest_response(), live.run()).await;
        if let Ok(Err(error)) = &over {
            tracing::debug!(%error, "a live connection failed");
        }
        too_long = over.is_err();
    }
    let (io, is_reset, unread_max) = match ended {
        ConnectionOutcome::CloseAfterBody(io) => (io, false, config.longest_body()),
        ConnectionOutcome::Close(io) => (io, false, UNREAD_BYTES_MAX),
        ConnectionOutcome::Reset(io) => (io, true, 0),
        ConnectionOutcome::Live(live) => (live.io, too_long, config.longest_body()),
        ConnectionOutcome::Closed => return,
    };
    service.app.telemetry.worker().old_answers.add(u64::from(is_reset));
    service.app.telemetry.worker().slow_readers.add(u64::from(has_timed_out(&io)));
    if is_reset || has_timed_out(&io) || timeout_socket(&io).resets_at_close() {
        // A reset, since the client does not read, or would take a cut response for a whole one.
        // The kernel then discards the unsent data.
        let _gone = into_socket(io).set_zero_linger().is_err();
    } else {
        Box::pin(async {
            tokio::select! {
                () = linger(io, unread_max) => {}
                () = in_drain(&service.app.shutdown, LINGER_IN_DRAIN) => {}
            }
        })
        .await;
    }
    drop(permit);
}

/// Detects the protocol of a connection and serves it.
async fn serve_protocol(
    service: Arc<Service>,
    table: Arc<ConnectionTable>,
    socket: TcpStream,
    permit: ConnectionPermit,
    tls: Option<Current>,
) -> ConnectionOutcome {
    let signals = Arc::<ConnectionSignals>::default();
    let peer = Peer::of(&socket);
    let (config, memory) = (&service.app.config, service.app.budgets.response_memory().clone());
    let socket =
        TimeoutSocket::new(socket, config.slow_reader_timeout, memory, Arc::clone(&signals));
    let opening = async {
        // Clients may open connections long before they send a request.
        tokio::time::timeout(config.idle_timeout, socket.socket().readable()).await.ok()?.ok()?;
        tokio::time::timeout(config.header_timeout, open(socket, tls.as_ref())).await.ok()
    };
    let opened = tokio::select! {
        biased;
        opened = opening => opened.unwrap_or(Opened::Closed),
        () = in_drain(&service.app.shutdown, FIRST_BYTES_IN_DRAIN) => Opened::Closed,
    };
    match opened {
        Opened::Http1(io) => {
            let io = if permit.is_admitted() {
                Some(io.into())
            } else {
                let store = service.cluster().and_then(|cluster| cluster.store_id());
                Box::pin(waiting::hold_http1(io, &permit, store)).await
            };
            let Some(io) = io else { return ConnectionOutcome::Closed };
            let (state, is_of_standby) = (table.register().await, false.into());
            Http1 { service, state, signals, peer, permit, is_of_standby }.serve(io).await
        }
        Opened::Http2(mut io) => {
            match Box::pin(http2::serve(&service, &mut io, peer, &permit, &signals)).await {
                http2::Ended::Close => ConnectionOutcome::Close(io),
                http2::Ended::Reset => ConnectionOutcome::Reset(io),
            }
        }
        Opened::Probe(socket, probe, query) => {
            let has_certificate = tls.is_none_or(|tls| tls.borrow().is_ready());
            ConnectionOutcome::Close(
                Box::pin(answer_probe(&service, socket, probe, &query, has_certificate)).await,
            )
        }
        Opened::Refused(io) => ConnectionOutcome::Close(io),
        Opened::Closed => ConnectionOutcome::Closed,
    }
}

/// Answers a plain HTTP health check on a port that uses TLS.
async fn answer_probe(
    service: &Service,
    mut socket: TimeoutSocket,
    probe: Probe,
    query: &str,
    has_certificate: bool,
) -> Io {
    let (health::Health { status, body: message }, has_body) = match probe {
        Probe::Health { has_body } => (health::alive_state(), has_body),
        Probe::Readiness { has_body } => {
            let (node, app) = (service.node(), &service.app);
            let state = health::ready_state(&node, app, Some(query), has_certificate).await;
            (state.unwrap_or_else(health::refusal_state), has_body)
        }
    };
    let message = message.to_string();
    let body = if has_body { &*message } else { "" };
    let answer = format!(
        "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
         Cache-Control: no-store\r\nConnection: close\r\n\r\n{body}",
        message.len()
    );
    let _gone = socket.write_all(answer.as_bytes()).await.is_err();
    Plain(socket)
}

/// Resolves `time_limit` after the drain has begun, or after the call if it began earlier.
async fn in_drain(shutdown: &Shutdown, time_limit: Duration) {
    shutdown.drain().await;
    tokio::time::sleep(time_limit).await;
}

/// Closes a connection gracefully, so that a response sent before the whole request was read
/// reaches the client. If it were closed with unread input, the kernel would discard the response.
/// Reads and discards up to `bytes_max` of further input.
async fn linger(mut io: Io, bytes_max: u64) {
    if !matches!(tokio::time::timeout(SHUTDOWN, io.shutdown()).await, Ok(Ok(()))) {
        return;
    }
    let mut socket = into_socket(io);
    let mut buffer = vec![0; 16 * 1024];
    skip(bytes_max, |cx| {
        let mut taken = ReadBuf::new(&mut buffer);
        let read = Pin::new(&mut socket).poll_read(cx, &mut taken);
        read.map(|read| read.ok().map(|()| taken.filled().len()).filter(|len| *len > 0))
    })
    .await;
}
