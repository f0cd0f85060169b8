//! The default HTTP client: hyper's connection pool.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use http::header::USER_AGENT;
use http::{HeaderValue, Request};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};

use super::connector::Connector;
use super::{HttpClient, ResponseFuture, failure};

const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_IDLE_CONNECTIONS: usize = 64;
const NAME: &str = concat!("headwater-client/", env!("CARGO_PKG_VERSION"));

pub(super) struct Pool(Client<Connector, Full<Bytes>>);

impl Pool {
    pub(super) fn new() -> Self {
        let client = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(MAX_IDLE_CONNECTIONS)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_timer(TokioTimer::new())
            .build(Connector::default());
        Self(client)
    }
}

impl HttpClient for Pool {
    fn send(&self, mut request: Request<Bytes>) -> ResponseFuture {
        request.headers_mut().entry(USER_AGENT).or_insert(HeaderValue::from_static(NAME));
        let response = self.0.request(request.map(Full::new));
        Box::pin(async {
            let response = response.await.map_err(|error| failure(&error, error.is_connect()))?;
            Ok(response
                .map(|body| body.into_data_stream().map_err(|it| failure(&it, false)).boxed()))
        })
    }
}
