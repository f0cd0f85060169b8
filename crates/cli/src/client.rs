//! The requests of the commands. The package `headwater-client` sends them, follows redirects and
//! checks responses. This module adds the flags, messages and exit codes of the command line.

pub(crate) mod batch;
pub(crate) mod bucket;
mod call;
pub(crate) mod delete;
mod first_attempt;
pub(crate) mod incarnation;
pub(crate) mod json_body;
pub(crate) mod link;
mod listing;
pub(crate) mod multi_append;
pub(crate) mod multipart;
pub(crate) mod page;
mod response;
pub(crate) mod retry;
pub(crate) mod selection;
pub(crate) mod server_args;
pub(crate) mod snapshot;
pub(crate) mod snapshot_body;
mod spool;
pub(crate) mod typed;
pub(crate) mod upload;

use std::fmt::Display;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headwater_client::internal::IdleConnections;
pub(crate) use headwater_client::internal::is_dead;
use headwater_client::{Headwater, escape, internal};
use http::Method;

pub(crate) use self::call::Call;
use self::first_attempt::Waits;
use self::incarnation::Pin;
pub(crate) use self::response::Response;
use self::server_args::ServerArgs;
use crate::address::{BaseUrl, StreamAddress};
use crate::failure::Failure;
use crate::failure::hint::Subject;

/// The offset that stands for the beginning of a stream.
pub(crate) const EARLIEST: &str = "-1";
/// The retention rule that keeps everything.
pub(crate) const NO_RETENTION_RULE: &str = "none";
/// Larger than the server's limit of 16 KiB.
pub(crate) const ATTRIBUTES_BYTES_MAX: u64 = 1 << 20;
/// The most requests that a command sends at a time. macOS allows 256 open files by default.
pub(crate) const CONNECTIONS_MAX: usize = 128;
/// More would keep the places of a server near its limit, while other requests wait for one.
const IDLE_CONNECTIONS_MAX: usize = 8;
/// The most streams that an import copies at a time. Each has a connection to both servers.
pub(crate) const COPIES_MAX: usize = CONNECTIONS_MAX / 2;
/// An import keeps a connection for each copy, since one commit ends many of its requests at once.
/// It closes idle ones soon, so that its other requests get their places.
const IDLE_IN_BULK: IdleConnections =
    IdleConnections { max: COPIES_MAX, timeout: Duration::from_millis(250) };

/// The client of one server. Clones share their connections.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    server: Headwater,
    waits: Arc<Waits>,
    base: BaseUrl,
    /// See [`Client::into_source`].
    is_source: bool,
    /// Set once the server has refused `/-/append` as an unknown path.
    lacks_multi_append: OnceLock<()>,
}

impl Client {
    pub(crate) fn new(args: &ServerArgs) -> Result<Self, Failure> {
        Self::with(
            args,
            IdleConnections { max: IDLE_CONNECTIONS_MAX, ..IdleConnections::default() },
        )
    }

    /// The client of an import, which works on many streams at a time.
    pub(crate) fn for_bulk(args: &ServerArgs) -> Result<Self, Failure> {
        Self::with(args, IDLE_IN_BULK)
    }

    fn with(args: &ServerArgs, idle: IdleConnections) -> Result<Self, Failure> {
        // The package puts the token of a link into the query.
        let link_token = args.auth.as_deref().and_then(link::token_in);
        let server = Headwater::new(args.url.with_user(), link_token)
            .with_timeout(args.timeout.0)
            .with_header("user-agent", concat!("headwater/", env!("CARGO_PKG_VERSION")));
        let mut server = internal::connect(server, args.connector()?, idle);
        if let Some(value) = args.auth.as_ref().filter(|_| link_token.is_none()) {
            server = server.with_header("authorization", value);
        }
        let base = args.url.clone();
        Ok(Self {
            server,
            waits: Arc::new(Waits::new(args.timeout.0)),
            base,
            is_source: false,
            lacks_multi_append: OnceLock::new(),
        })
    }

    /// Marks the server as the source of an import. The usual hints would name flags and commands
    /// for the target.
    pub(crate) fn into_source(self) -> Self {
        Self { is_source: true, ..self }
    }

    /// The stream's bucket on this server, or `None` for base-protocol streams.
    pub(crate) fn bucket<'a>(&self, stream: &'a StreamAddress) -> Option<&'a str> {
        stream.bucket().filter(|_| !self.base.is_of_base())
    }

    /// The stream's name in that bucket, or below `/v1/stream`.
    pub(crate) fn relative_name(&self, stream: &StreamAddress) -> String {
        let folder = stream.bucket().filter(|_| self.base.is_of_base());
        folder.map(|folder| format!("{folder}/")).unwrap_or_default() + &stream.relative_name()
    }

    /// Runs the only request of this client, which the caller repeats with the whole timeout if it
    /// fails. A short request to a server that has answered waits only for a part of the timeout.
    pub(crate) fn first_attempt<T>(&self, request: impl FnOnce() -> T) -> T {
        self.waits.first_attempt(request)
    }

    /// Starts a request. `what` completes "cannot …".
    pub(crate) fn call(&self, method: Method, path: &str, what: impl Display) -> Call<'_> {
        Call::new(self, method, path, &what)
    }

    /// Starts a request to `route`, such as `/-/usage`, about a bucket.
    pub(crate) fn bucket_call(
        &self,
        method: Method,
        route: &str,
        bucket: &str,
        what: impl Display,
    ) -> Call<'_> {
        self.call(method, &format!("{route}/{}", escape(bucket)), what)
            .about(Subject::bucket(bucket))
    }

    /// Starts a request about a stream, or about its `resource`, such as `snapshot`.
    pub(crate) fn stream_call(
        &self,
        method: Method,
        stream: &StreamAddress,
        resource: Option<&str>,
        what: impl Display,
    ) -> Call<'_> {
        let call = self.call(method, &stream.path_at(&self.base, resource), what);
        call.about(Subject::stream(stream, self.bucket(stream)))
    }

    pub(crate) fn close(&self, stream: &StreamAddress, pin: &Pin) -> Result<Response, Failure> {
        let call = self.stream_call(Method::POST, stream, None, format_args!("close {stream}"));
        call.pinned(pin).header("stream-closed", "true").send()
    }

    /// Sends HEAD, and finds the reason of a refusal.
    pub(crate) fn head(
        &self,
        stream: &StreamAddress,
        resource: Option<&str>,
        pin: &Pin,
        what: &str,
    ) -> Result<Response, Failure> {
        let call = |method| self.stream_call(method, stream, resource, what).pinned(pin);
        match call(Method::HEAD).send() {
            Err(failure) if !failure.is_transient() => Err(call(Method::GET).explain_head(failure)),
            sent => sent,
        }
    }
}
