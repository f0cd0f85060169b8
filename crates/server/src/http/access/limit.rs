//! Enforces the limits on concurrent requests and live readers ([`crate::limits`]).

use std::net::IpAddr;
use std::sync::Arc;

use headwater_core::ids::StreamId;
use http::Request;
use http::request::Parts;
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;

use super::admission::principal;
use crate::auth::Principal;
use crate::config::Config;
use crate::forwarded;
use crate::http::App;
use crate::http::request::head::is_read;
use crate::http::response::respond::Failure;
use crate::http::route::Route;
use crate::limits::{LiveReaderPermit, RequestPermit};

/// The IP address of the client or proxy at the other end of a connection. Known only where it is
/// needed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Peer(IpAddr);

impl Peer {
    /// The peer address of a socket.
    pub(crate) fn of(socket: &TcpStream) -> Option<Self> {
        socket.peer_addr().ok().map(|address| Self(address.ip()))
    }

    /// Stores the address in a request.
    pub(crate) fn mark<B>(self, request: &mut Request<B>) {
        request.extensions_mut().insert(self);
    }
}

impl App {
    /// Whether every request needs the address of its client.
    pub(crate) fn needs_client_address(&self) -> bool {
        let Config { access_log, trusted_proxies, .. } = &self.config;
        !self.admission.has_no_rate_limit() || *access_log || !trusted_proxies.is_empty()
    }

    /// The client of a request, also behind proxies. Known if [`App::needs_client_address`], or
    /// after a failure.
    pub(crate) fn client(&self, head: &Parts) -> Option<forwarded::Client> {
        let Peer(address) = head.extensions.get::<Peer>()?;
        Some(self.config.trusted_proxies.client(*address, &head.headers))
    }

    /// Takes a permit for a request, or refuses it. Live readers have permits of their own.
    pub(crate) fn request_permit(
        &self,
        head: &Parts,
        route: &Route,
    ) -> Result<Option<RequestPermit<'_>>, Failure> {
        if route.is_live(head) {
            return Ok(None);
        }
        let permit = self.admission.admit(!is_read(&head.method, &head.uri)).map_err(|limit| {
            let detail = "Too many concurrent requests. Reads may be accepted when writes are not.";
            Failure::busy(detail, limit as u64).named("max-requests").closing()
        });
        permit.map(Some)
    }

    /// Takes permits for the streams of a live multi-stream read, or refuses it.
    pub(crate) fn follow_permit(&self, streams: usize) -> Result<OwnedSemaphorePermit, Failure> {
        let streams = u32::try_from(streams).unwrap_or(u32::MAX);
        Arc::clone(&self.followed).try_acquire_many_owned(streams).map_err(|_too_few| {
            let limit = self.config.limits.followed_streams_max as u64;
            Failure::busy("Live readers follow too many streams.", limit)
                .named("max-followed-streams")
        })
    }

    /// Takes a permit for a response that waits for new data, or refuses it.
    pub(crate) fn live_permit(&self, head: &Parts) -> Result<LiveReaderPermit, Failure> {
        let is_operator = principal(head).is_some_and(Principal::is_operator);
        let mut permit = self.admission.admit_live_reader(is_operator).map_err(|limit| {
            let detail = "Too many live readers are connected.";
            Failure::busy(detail, limit as u64).named("max-live-readers")
        })?;
        permit.browser = self.config.dev.as_ref().and_then(|_| self.browser_readers.add(head));
        Ok(permit)
    }

    /// Takes a permit for a live reader of a stream, or refuses it.
    pub(crate) fn live_reader_permit(
        &self,
        head: &Parts,
        stream: StreamId,
    ) -> Result<LiveReaderPermit, Failure> {
        let permit = self.live_permit(head)?;
        self.check_stream_readers(stream).map(|()| permit)
    }

    /// Refuses another live reader of a stream that has the most. For a standby, the owner does
    /// that when the reader registers.
    pub(crate) fn check_stream_readers(&self, stream: StreamId) -> Result<(), Failure> {
        self.reached_reader_limit(stream).map_or(Ok(()), |max| Err(Failure::many_readers(max)))
    }

    /// The most live readers of a stream, if it has them.
    pub(crate) fn reached_reader_limit(&self, stream: StreamId) -> Option<u64> {
        let max = self.config.limits.stream_readers_max?;
        (self.engine.readers(stream) >= max).then_some(max as u64)
    }
}
