//! What a connection beyond the limit may do until its turn: health checks and metrics. That of
//! another node may do all but live reads, while the reserve lasts.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use http::Request;
use tokio::io::{AsyncReadExt as _, Interest, Ready};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;

use super::accept::ConnectionPermit;
use super::io::{Io, timeout_socket};
use super::queue::Turn;
use super::resumed::Resumed;
use crate::common::metrics::OpenGuard;
use crate::dispatch::{Service, names_store};
use crate::http::{ConnectionSignals, Head, Reply};

const MONITORING_METHODS: [&str; 2] = ["GET", "HEAD"];
const MONITORING_PATHS: [&str; 3] = ["/-/healthz", "/-/readyz", "/-/metrics"];

/// Enough of a request for such a method and path, and the byte after them. No request is shorter.
const BEGINNING_BYTES: u64 = 16;

/// How each connection of another node begins, and the most bytes that are read of that request.
const PEER_BEGINNING: &[u8] = b"OPTIONS / ";
const PEER_HEAD_BYTES_MAX: u64 = 4096;

/// How often a waiting connection checks whether its client has given up. A socket with an unread
/// request is always readable, so it cannot signal that.
const ABANDONED_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Runs `connection`, and admits its `permit` at its turn.
pub(super) async fn serve_in_turn(
    service: Arc<Service>,
    turn: Turn,
    permit: ConnectionPermit,
    mut connection: Pin<Box<impl Future<Output = ()>>>,
) {
    let metrics = service.app.telemetry.worker();
    metrics.waiting_connections.rise();
    let served = tokio::select! {
        biased;
        served = turn.wait() => Some(served),
        () = &mut connection => None,
    };
    metrics.waiting_connections.fall();
    if let Some(served) = served {
        permit.admit(served);
        let _counted = OpenGuard::connection(metrics);
        connection.await;
    }
}

/// Holds an HTTP/1.1 connection until it is admitted, has ended, or begins with a request of
/// monitoring. One of a node that knows `store` waits only for the reserve. It has no buffers of
/// hyper meanwhile. `None` if it is [`abandoned`].
pub(super) async fn hold_http1(
    mut io: Io,
    permit: &ConnectionPermit,
    store: Option<u128>,
) -> Option<Resumed> {
    let mut beginning = Vec::new();
    let may_pass = async {
        let mut limited = (&mut io).take(BEGINNING_BYTES);
        while let Ok(1..) = limited.read_buf(&mut beginning).await {}
        if limited.limit() > 0 || begins_monitoring(&beginning) {
            return true;
        }
        let is_peer = is_of_peer(&mut io, &mut beginning, store).await;
        let socket = timeout_socket(&io).socket();
        tokio::select! {
            () = permit.enter_reserve(), if is_peer => true,
            () = abandoned(socket, permit) => false,
        }
    };
    let goes_on = tokio::select! {
        biased;
        () = permit.admitted() => true,
        may_pass = may_pass => may_pass,
    };
    goes_on.then(|| Resumed { unused: beginning.into(), io })
}

/// Whether a request is the check of a node that knows `store`. Adds what it reads to `head`.
async fn is_of_peer(io: &mut Io, head: &mut Vec<u8>, store: Option<u128>) -> bool {
    let Some(store) = store.filter(|_| head.starts_with(PEER_BEGINNING)) else { return false };
    let mut limited = io.take(PEER_HEAD_BYTES_MAX);
    while let Ok(1..) = limited.read_buf(head).await {
        if names_store(head, store) {
            return true;
        }
    }
    false
}

/// What happens to a proxied request on a connection in the reserve, before its handler begins.
pub(super) enum Hold {
    /// It waits for its turn, or for room in the reserve. A live read would keep that room for
    /// good, so it gets none.
    Waiting { is_live: bool, place: Option<OwnedSemaphorePermit> },
    /// Too many others wait.
    Refused(Box<Reply>),
}

impl Hold {
    /// `None` if the request is served at once.
    pub(super) fn of(
        head: &Head,
        is_owner_check: bool,
        permit: &ConnectionPermit,
        service: &Service,
    ) -> Option<Self> {
        if !permit.is_in_reserve() || is_owner_check || head.uri.path() == "/-/readyz" {
            return None;
        }
        let is_live = service.app.would_stay_open(head);
        (is_live || permit.is_reserved_link()).then(|| match permit.take_place(is_live) {
            Ok(place) => Self::Waiting { is_live, place },
            Err(places) => Self::Refused(Box::new(service.app.refuse_proxied(head, places))),
        })
    }

    /// Resolves when the handler may begin, or with the response that replaces it.
    pub(super) async fn wait(
        self,
        permit: ConnectionPermit,
        signals: Arc<ConnectionSignals>,
    ) -> Option<Reply> {
        match self {
            Self::Refused(reply) => Some(*reply),
            Self::Waiting { is_live, place } => {
                permit.leave_reserve();
                tokio::select! {
                    biased;
                    () = permit.admitted() => {}
                    () = permit.enter_reserve_for_requests(), if !is_live => {}
                    () = signals.closed(), if is_live => {}
                }
                drop(place);
                None
            }
        }
    }
}

/// Resolves when the client has closed its side and the queue is full. Clients that time out and
/// retry would otherwise keep it full. While there is room, such a client may still get a response.
async fn abandoned(socket: &TcpStream, permit: &ConnectionPermit) {
    loop {
        if permit.is_queue_full()
            && socket.ready(Interest::READABLE).await.is_ok_and(Ready::is_read_closed)
        {
            return;
        }
        tokio::time::sleep(ABANDONED_CHECK_INTERVAL).await;
    }
}

/// Whether `request` has to wait until its connection is admitted.
pub(super) fn must_wait<B>(request: &Request<B>, permit: &ConnectionPermit) -> bool {
    !permit.is_admitted()
        && !is_monitoring(request.method().as_str().as_bytes(), request.uri().path().as_bytes())
}

fn begins_monitoring(beginning: &[u8]) -> bool {
    let words: Vec<_> = beginning.splitn(3, |byte| b" ?".contains(byte)).collect();
    matches!(words[..], [method, path, _] if is_monitoring(method, path))
}

fn is_monitoring(method: &[u8], path: &[u8]) -> bool {
    MONITORING_METHODS.iter().any(|known| known.as_bytes() == method)
        && MONITORING_PATHS.iter().any(|known| known.as_bytes() == path)
}
