//! The default HTTP client: hyper's connection pool, with rustls and the roots of Mozilla.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use http::header::USER_AGENT;
use http::{HeaderValue, Request};
use http_body_util::{BodyExt as _, Full};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::{HttpClient, ResponseFuture, failure};
use crate::error::{HeadwaterError, Result};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_IDLE_CONNECTIONS: usize = 64;
const NAME: &str = concat!("headwater-client/", env!("CARGO_PKG_VERSION"));

pub(super) struct Pool(Result<Client<HttpsConnector<HttpConnector>, Full<Bytes>>>);

impl Pool {
    pub(super) fn new() -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        Self(tls().map(|tls| {
            Client::builder(TokioExecutor::new())
                .pool_max_idle_per_host(MAX_IDLE_CONNECTIONS)
                .pool_idle_timeout(IDLE_TIMEOUT)
                .pool_timer(TokioTimer::new())
                .build((tcp, tls).into())
        }))
    }
}

fn tls() -> Result<ClientConfig> {
    let installed = CryptoProvider::get_default().cloned();
    let provider = installed.unwrap_or_else(|| Arc::new(ring::default_provider()));
    Ok(ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(HeadwaterError::invalid)?
        .with_root_certificates(RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() })
        .with_no_client_auth())
}

impl HttpClient for Pool {
    fn send(&self, mut request: Request<Bytes>) -> ResponseFuture {
        request.headers_mut().entry(USER_AGENT).or_insert(HeaderValue::from_static(NAME));
        let response = match &self.0 {
            Ok(client) => client.request(request.map(Full::new)),
            Err(error) => return Box::pin(ready(Err(error.clone()))),
        };
        Box::pin(async {
            let response = response.await.map_err(|error| failure(&error, error.is_connect()))?;
            Ok(response
                .map(|body| body.into_data_stream().map_err(|it| failure(&it, false)).boxed()))
        })
    }
}
