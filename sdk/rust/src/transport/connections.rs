//! The default HTTP client, which replaces its connections after a timeout.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use headwater_connector::{Client, ConnectionLimits, Connector, Peer};
use http::header::USER_AGENT;
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Either, Full, StreamBody};
use hyper::body::Frame;
use parking_lot::RwLock;

use super::Chunks;
use super::failure::{Silence, to_io};

const NAME: &str = concat!("headwater-client/", env!("CARGO_PKG_VERSION"));

/// A body that is whole, or one that is streamed.
type RequestBody = Either<Full<Bytes>, StreamBody<BoxStream<'static, io::Result<Frame<Bytes>>>>>;

/// How many connections a client keeps for further requests, and for how long.
#[derive(Debug, Clone, Copy)]
pub struct IdleConnections {
    /// The most to one host.
    pub max: usize,
    /// The time after which one is closed.
    pub timeout: Duration,
}

impl Default for IdleConnections {
    fn default() -> Self {
        Self { max: 64, timeout: Duration::from_secs(15) }
    }
}

pub(crate) struct Connections {
    client: RwLock<Client<RequestBody>>,
    has_answered: AtomicBool,
}

impl Connections {
    pub(super) fn new(connector: Connector, idle: IdleConnections) -> Self {
        let limits = ConnectionLimits {
            idle_max: idle.max,
            idle_timeout: idle.timeout,
            head_bytes_max: None,
        };
        let client = RwLock::new(Client::new(connector, limits));
        Self { client, has_answered: AtomicBool::new(false) }
    }

    pub(super) async fn send(
        &self,
        mut request: Request<RequestBody>,
    ) -> io::Result<Response<Chunks>> {
        request.headers_mut().entry(USER_AGENT).or_insert(HeaderValue::from_static(NAME));
        let response = self.client.read().send(request);
        let response = response.await.map_err(|error| to_io(&error, error.is_connect()))?;
        self.has_answered.store(true, Ordering::Relaxed);
        Ok(response.map(|body| body.into_data_stream().map_err(|it| to_io(&it, false)).boxed()))
    }

    /// See [`Client::avoid`].
    pub(super) fn avoid(&self, peer: &Peer, waited: Duration) {
        self.client.read().avoid(peer, waited);
    }

    /// Closes the idle connections after a timeout, and returns its error. If a balancer's machine
    /// is lost or a laptop changes its network, all connections die without a reset.
    pub(super) fn silence(&self) -> io::Error {
        let mut client = self.client.write();
        *client = client.with_new_connections();
        Silence { has_answered: self.has_answered.load(Ordering::Relaxed) }.into()
    }
}
