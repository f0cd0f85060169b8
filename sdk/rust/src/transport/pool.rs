//! The default HTTP client: hyper's connection pool.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use headwater_connector::Connector;
use http::header::USER_AGENT;
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, Either, Full, StreamBody};
use hyper::body::Frame;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use parking_lot::Mutex;

use super::Chunks;
use super::failure::{Silence, to_io};

const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const NAME: &str = concat!("headwater-client/", env!("CARGO_PKG_VERSION"));

/// A body that is whole, or one that is streamed.
type RequestBody = Either<Full<Bytes>, StreamBody<BoxStream<'static, io::Result<Frame<Bytes>>>>>;

pub(crate) struct Pool {
    client: Mutex<Client<Connector, RequestBody>>,
    connector: Connector,
    max_idle_connections: usize,
    has_answered: AtomicBool,
}

impl Pool {
    pub(super) fn new(connector: Connector, max_idle_connections: usize) -> Self {
        let client = Mutex::new(client(&connector, max_idle_connections));
        Self { client, connector, max_idle_connections, has_answered: AtomicBool::new(false) }
    }

    pub(super) async fn send(
        &self,
        mut request: Request<RequestBody>,
    ) -> io::Result<Response<Chunks>> {
        request.headers_mut().entry(USER_AGENT).or_insert(HeaderValue::from_static(NAME));
        self.connector.authorize(&mut request);
        let response = self.client.lock().request(request);
        let response = response.await.map_err(|error| to_io(&error, error.is_connect()))?;
        self.has_answered.store(true, Ordering::Relaxed);
        Ok(response.map(|body| body.into_data_stream().map_err(|it| to_io(&it, false)).boxed()))
    }

    /// Closes the idle connections after a timeout, and returns its error. If a balancer's machine
    /// is lost or a laptop changes its network, all connections die without a reset.
    pub(super) fn silence(&self) -> io::Error {
        *self.client.lock() = client(&self.connector, self.max_idle_connections);
        Silence { has_answered: self.has_answered.load(Ordering::Relaxed) }.into()
    }
}

fn client(connector: &Connector, max_idle_connections: usize) -> Client<Connector, RequestBody> {
    Client::builder(TokioExecutor::new())
        .pool_max_idle_per_host(max_idle_connections)
        .pool_idle_timeout(IDLE_TIMEOUT)
        .pool_timer(TokioTimer::new())
        .build(connector.clone())
}
