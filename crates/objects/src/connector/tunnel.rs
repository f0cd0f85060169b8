//! Opens a connection to a host: directly, or through its proxy.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::Uri;
use http::uri::Scheme;
use hyper::rt::{Read, ReadBufCursor, Write};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::client::proxy::matcher::Intercept;
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;
use tower_service::Service;

use super::SOCKET_TIMEOUT;
use super::proxy::Proxies;
use super::socket::{Socket, Sockets};
use crate::failure::root_cause;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

#[derive(Clone)]
pub(super) struct ProxyConnector {
    pub(super) tcp: Sockets,
    /// For a proxy with an `https://` URL.
    pub(super) tls: Arc<ClientConfig>,
    pub(super) proxies: Arc<Proxies>,
}

impl ProxyConnector {
    async fn connect(mut self, url: Uri) -> Result<Stream, BoxError> {
        let Some(proxy) = self.proxies.for_url(&url)? else {
            return Ok(Stream { io: self.tcp.call(url).await?.into(), is_forwarded: false });
        };
        let cause = match timeout(SOCKET_TIMEOUT, self.connect_through(&proxy, url)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => root_cause(&*error),
            Err(elapsed) => elapsed.to_string(),
        };
        Err(format!("proxy {}: {cause}", proxy.uri()).into())
    }

    /// HTTPS takes a tunnel. HTTP is forwarded, since proxies often allow CONNECT only to port 443.
    async fn connect_through(self, proxy: &Intercept, url: Uri) -> Result<Stream, BoxError> {
        let mut connector = HttpsConnector::from((self.tcp, self.tls));
        if url.scheme() == Some(&Scheme::HTTP) {
            return Ok(Stream {
                io: connector.call(proxy.uri().clone()).await?,
                is_forwarded: true,
            });
        }
        let mut tunnel = Tunnel::new(proxy.uri().clone(), connector);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        Ok(Stream { io: tunnel.call(url).await?, is_forwarded: false })
    }
}

impl Service<Uri> for ProxyConnector {
    type Response = Stream;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Stream, BoxError>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.tcp.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        Box::pin(self.clone().connect(url))
    }
}

pub(super) struct Stream {
    io: MaybeHttpsStream<Socket>,
    /// Whether request lines need the whole URL.
    is_forwarded: bool,
}

impl Connection for Stream {
    fn connected(&self) -> Connected {
        self.io.connected().proxy(self.is_forwarded)
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
