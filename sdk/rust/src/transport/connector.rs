//! Opens connections for hyper. Only the first one with TLS needs a provider and certificates.

use std::io;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::Uri;
use http::uri::Scheme;
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower_service::Service;

use super::tls;
use crate::error::{BoxError, Result};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Default)]
pub(super) struct Connector(Arc<OnceLock<HttpsConnector<HttpConnector>>>);

impl Connector {
    fn with_tls(&self) -> Result<HttpsConnector<HttpConnector>> {
        if let Some(connector) = self.0.get() {
            return Ok(connector.clone());
        }
        let config = tls::client_config()?;
        Ok(self.0.get_or_init(|| (tcp(), config).into()).clone())
    }
}

impl Service<Uri> for Connector {
    type Response = MaybeHttpsStream<TokioIo<TcpStream>>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let connector = self.clone();
        Box::pin(async move {
            if uri.scheme() != Some(&Scheme::HTTPS) {
                return Ok(MaybeHttpsStream::Http(tcp().call(uri).await?));
            }
            // As after a failed handshake, the request is not retried.
            let failed = |error| io::Error::new(io::ErrorKind::InvalidData, error);
            let mut with_tls = connector.with_tls().map_err(failed)?;
            with_tls.call(uri).await
        })
    }
}

fn tcp() -> HttpConnector {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
    tcp
}
