//! Protocol detection: HTTP/1.1 or HTTP/2, with or without TLS.

use std::time::Duration;

use tokio::io::{AsyncWriteExt as _, Interest};
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::rustls::server::Acceptor;

use super::io::{Io, Plain, Secure};
use super::revocation::Revocation;
use super::timeout_socket::TimeoutSocket;
use crate::common::certificates::{Current, HTTP_2, acme};

/// The first bytes of an HTTP/2 connection (RFC 9113 §3.4). No HTTP/1.1 request begins with them,
/// as the method `PRI` is reserved.
const PREFACE: &[u8] = b"PRI ";

/// The length of the longest prefix that is detected, in bytes.
const BEGINNING_BYTES_MAX: usize = 16;

/// The health checks that are answered over plain HTTP on a TLS port. Monitoring then needs no
/// certificate, and works before the server has one. The responses contain no secrets.
const PROBES: [(&[u8], Probe); 6] = [
    (b"GET /-/healthz ", Probe::Health { has_body: true }),
    (b"GET /-/readyz ", Probe::Readiness { has_body: true }),
    (b"GET /-/readyz?", Probe::Readiness { has_body: true }),
    (b"HEAD /-/readyz?", Probe::Readiness { has_body: false }),
    (b"HEAD /-/healthz ", Probe::Health { has_body: false }),
    (b"HEAD /-/readyz ", Probe::Readiness { has_body: false }),
];

/// The longest request line of such a check, in bytes.
const PROBE_LINE_BYTES_MAX: usize = 256;

/// A health check over plain HTTP on a TLS port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Probe {
    /// `/-/healthz`: whether the process answers.
    Health { has_body: bool },
    /// `/-/readyz`: whether it serves requests.
    Readiness { has_body: bool },
}

/// How long to wait for further bytes when the first ones fit several protocols.
const REST: Duration = Duration::from_millis(10);

/// The response to plain HTTP on a TLS port.
const PLAIN_HTTP: &str = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\n\
    Connection: close\r\nContent-Length: 41\r\n\r\nThis port speaks TLS: use an https: URL.\n";

/// A connection whose protocol is known.
pub(super) enum Opened {
    Http1(Io),
    Http2(Io),
    /// A plain HTTP health check on a TLS port, with its query.
    Probe(TimeoutSocket, Probe, String),
    /// A client with another protocol, which has got an error response if possible.
    Refused(Io),
    /// The connection has ended.
    Closed,
}

/// Detects the protocol of a client. Waits for its first bytes and, with TLS, for the handshake.
/// The caller limits the time.
pub(super) async fn open(socket: TimeoutSocket, tls: Option<&Current>) -> Opened {
    match tls {
        None => match begins_with(socket.socket(), &[(PREFACE, ())]).await {
            Ok(Some(())) => Opened::Http2(Plain(socket)),
            // Even at the end of the input, which hyper handles.
            Ok(None) | Err(_) => Opened::Http1(Plain(socket)),
        },
        // Boxed, since an unencrypted connection does not need this memory.
        Some(current) => Box::pin(secure(socket, current)).await,
    }
}

/// The value of the prefix in `beginnings` with which the input begins, if there is one.
async fn begins_with<T: Copy>(
    socket: &TcpStream,
    beginnings: &[(&[u8], T)],
) -> std::io::Result<Option<T>> {
    let mut first = [0; BEGINNING_BYTES_MAX];
    loop {
        let read = socket.peek(&mut first).await?;
        let first = &first[..read];
        if let Some((_, meaning)) = beginnings.iter().find(|(text, _)| first.starts_with(text)) {
            return Ok(Some(*meaning));
        }
        if read == 0 || !beginnings.iter().any(|(text, _)| text.starts_with(first)) {
            return Ok(None);
        }
        if socket.ready(Interest::READABLE).await?.is_read_closed() {
            return Ok(None);
        }
        // The socket stays readable because of the bytes that have arrived, so it cannot signal
        // further ones.
        tokio::time::sleep(REST).await;
    }
}

/// The query in the request line with which the input begins. `None` if the line is too long.
async fn query(socket: &TcpStream) -> std::io::Result<Option<String>> {
    let mut line = [0; PROBE_LINE_BYTES_MAX];
    loop {
        let read = socket.peek(&mut line).await?;
        let text = String::from_utf8_lossy(&line[..read]);
        if let [_method, target, _rest] = text.splitn(3, ' ').collect::<Vec<_>>()[..] {
            return Ok(Some(target.split_once('?').map_or("", |(_, query)| query).to_owned()));
        }
        if read == line.len() || socket.ready(Interest::READABLE).await?.is_read_closed() {
            return Ok(None);
        }
        tokio::time::sleep(REST).await;
    }
}

async fn secure(mut socket: TimeoutSocket, current: &Current) -> Opened {
    let mut first = [0];
    match socket.socket().peek(&mut first).await {
        // A TLS handshake begins with byte 22, an HTTP request with its method.
        Ok(1) if first[0].is_ascii_uppercase() => {
            if let Ok(Some(probe)) = begins_with(socket.socket(), &PROBES).await
                && let Ok(Some(query)) = query(socket.socket()).await
            {
                return Opened::Probe(socket, probe, query);
            }
            let _gone = socket.write_all(PLAIN_HTTP.as_bytes()).await.is_err();
            return Opened::Refused(Plain(socket));
        }
        Ok(1..) => {}
        Ok(0) | Err(_) => return Opened::Closed,
    }
    let mut handshake = LazyConfigAcceptor::new(Acceptor::default(), socket);
    let handshake = match (&mut handshake).await {
        Ok(handshake) => handshake,
        Err(error) => {
            tracing::debug!(%error, "a TLS handshake failed");
            return handshake.take_io().map_or(Opened::Closed, |io| Opened::Refused(Plain(io)));
        }
    };
    let mut current = current.clone();
    let config = current.borrow_and_update().to(&handshake.client_hello());
    let Some(config) = config else { return Opened::Refused(Plain(handshake.io)) };
    match handshake.into_stream(config).into_fallible().await {
        Ok(tls) => {
            let mut tls = Box::new(tls);
            let (socket, session) = tls.get_mut();
            if let Some(chain) = session.peer_certificates() {
                socket.fail_at(Revocation::watch(chain, current));
            }
            match tls.get_ref().1.alpn_protocol() {
                Some(HTTP_2) => Opened::Http2(Secure(tls)),
                // The ACME server only needs the certificate of the handshake.
                Some(acme::PROTOCOL) => Opened::Refused(Secure(tls)),
                _ => Opened::Http1(Secure(tls)),
            }
        }
        Err((error, socket)) => {
            tracing::debug!(%error, "a TLS handshake failed");
            Opened::Refused(Plain(socket))
        }
    }
}
