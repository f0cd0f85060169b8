//! Enforces the limits on requests and live readers ([`crate::limits`]).

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::StreamId;
use headwater_uplink::wire::{Shortage, Tokens};
use http::request::Parts;
use http::{Request, StatusCode};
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
use crate::http::uplink::UplinkRequest;
use crate::limits::{LiveReaderPermit, Rate, RateKey, RequestPermit, rate_key_at};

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

/// A request, or its later appends, above the rate limit.
pub(crate) struct RateLimited {
    /// The number of appends within the limit.
    pub(crate) admitted: usize,
    rate: Rate,
    wait: Duration,
}

impl RateLimited {
    pub(crate) fn failure(&self) -> Failure {
        let (limit, burst) = (u64::from(self.rate.per_second.get()), self.rate.burst);
        let detail = format!(
            "This client may send {limit} requests a second on average, and {burst} at once. A \
             request on many streams counts once for each."
        );
        let status = StatusCode::TOO_MANY_REQUESTS;
        Failure::limit(status, "RATE_LIMITED", "Too many requests", detail, limit)
            .named("max-request-rate")
            .retry_after(self.wait.as_secs() + 1)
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

    /// Applies the rate limit of a credential or, without one, of an address. Signed links count by
    /// address, since one link is given to many clients. Requests that were denied count too, by
    /// their credential if it is valid.
    pub(crate) fn count_request(
        &self,
        head: &Parts,
        principal: &Result<Option<Arc<Principal>>, Failure>,
    ) -> Result<(), Failure> {
        if self.admission.has_no_rate_limit() {
            return Ok(());
        }
        let client = match principal {
            Ok(Some(principal)) => principal.client(),
            // The credential may be known although it does not allow the request, or although the
            // handler checks it.
            Ok(None) | Err(_) => {
                self.auth.as_ref().and_then(|auth| auth.client(head, self.engine.now().wall))
            }
        };
        let client = self.rate_key(head, client);
        if let Some(uplink) = &self.uplink {
            uplink.set_rate_key(client);
            return Ok(());
        }
        self.rate_limited(self.take_tokens(client, Tokens::Request))
            .map_or(Ok(()), |it| Err(it.failure()))
    }

    /// Applies the rate limit at the owner, to a request that [`Self::count_request`] has seen.
    pub(super) async fn count_request_at_owner(
        &self,
        uplink: &UplinkRequest,
    ) -> Result<(), Failure> {
        let shortage = uplink.take_tokens(Tokens::Request).await?;
        self.rate_limited(shortage).map_or(Ok(()), |limited| Err(limited.failure()))
    }

    /// Applies this node's rate limit. `None` if the client had all tokens.
    pub(crate) fn take_tokens(&self, client: RateKey, tokens: Tokens) -> Option<Shortage> {
        self.admission.rates()?.count(client, self.engine.now().node, tokens)
    }

    fn rate_limited(&self, shortage: Option<Shortage>) -> Option<RateLimited> {
        let (Shortage { admitted, wait }, rate) = shortage.zip(self.config.limits.rate)?;
        Some(RateLimited { admitted, rate, wait })
    }

    /// Takes further tokens for an admitted request.
    async fn take_more(&self, head: &Parts, tokens: Tokens) -> Result<Option<Shortage>, Failure> {
        match &self.uplink {
            _ if self.admission.has_no_rate_limit() => Ok(None),
            Some(uplink) => Box::pin(uplink.take_tokens(tokens)).await,
            None => {
                let client = self.rate_key(head, principal(head).and_then(Principal::client));
                Ok(self.take_tokens(client, tokens))
            }
        }
    }

    fn rate_key(&self, head: &Parts, credential: Option<RateKey>) -> RateKey {
        // The connection may have closed before its address was read.
        let address = || self.client(head).map_or([0; 4].into(), |client| client.address);
        credential.unwrap_or_else(|| rate_key_at(address()))
    }

    /// Applies the rate limit to each append of an admitted request. If not all fit, an atomic
    /// request counts as one.
    pub(crate) async fn count_appends(
        &self,
        head: &Parts,
        appends: usize,
        is_atomic: bool,
    ) -> Result<Option<RateLimited>, Failure> {
        let tokens = if is_atomic { Tokens::AtomicAppends } else { Tokens::Appends };
        Ok(self.rate_limited(self.take_more(head, tokens(appends)).await?))
    }

    /// Counts each stream of an admitted read in the rate limit. Later requests wait for that.
    pub(crate) async fn count_reads(&self, head: &Parts, streams: usize) -> Result<(), Failure> {
        self.take_more(head, Tokens::Reads(streams)).await.map(drop)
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
