//! Opens a connection to a host: directly, or through its proxy.

use std::error::Error;
use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::header::{AUTHORIZATION, PROXY_AUTHORIZATION};
use http::uri::Scheme;
use http::{HeaderValue, Request, Uri};
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::Intercept;
use percent_encoding::percent_decode_str;
use tokio::time::timeout;
use tokio_rustls::rustls::ClientConfig;
use tower_service::Service;

use crate::addresses::Addresses;
use crate::cause::Cause;
use crate::platform;
use crate::proxies::Proxies;
use crate::tcp::{Socket, Sockets};

type BoxError = Box<dyn Error + Send + Sync>;
type Connecting<T> = Pin<Box<dyn Future<Output = Result<T, BoxError>> + Send>>;

/// A connection to a host or to its proxy, with TLS only if the proxy has an `https://` URL.
type Hop = MaybeHttpsStream<Socket>;

/// Opens the connections of a [`Client`](crate::Client).
#[derive(Clone)]
pub struct Connector {
    tcp: HttpConnector<Addresses>,
    pub(crate) addresses: Addresses,
    tls: Arc<dyn Fn() -> io::Result<Arc<ClientConfig>> + Send + Sync>,
    proxies: Arc<Proxies>,
    connect_timeout: Duration,
}

impl Connector {
    /// Each connection with TLS calls `tls`, so that plain HTTP needs no certificates.
    pub fn new(
        proxies: Proxies,
        connect_timeout: Duration,
        tls: impl Fn() -> io::Result<Arc<ClientConfig>> + Send + Sync + 'static,
    ) -> Self {
        let addresses = Addresses::default();
        let mut tcp = HttpConnector::new_with_resolver(addresses.clone());
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(connect_timeout));
        Self { tcp, addresses, tls: Arc::new(tls), proxies: Arc::new(proxies), connect_timeout }
    }

    /// Ends connections whose peer acknowledges nothing for `timeout`.
    #[must_use]
    pub fn with_dead_peer_timeout(mut self, timeout: Duration) -> Self {
        self.tcp.set_keepalive(Some(timeout));
        platform::set_user_timeout(&mut self.tcp, timeout);
        self
    }

    /// The same connector, with direct connections to all hosts.
    pub(crate) fn without_proxies(self) -> Self {
        Self { proxies: Arc::default(), ..self }
    }

    /// Adds the credentials of the proxy to a request, and moves those in its URL to
    /// `Authorization`, unless it has that header.
    pub(crate) fn authorize<B>(&self, request: &mut Request<B>) {
        if let Some((url, credentials)) = split_credentials(request.uri()) {
            *request.uri_mut() = url;
            request.headers_mut().entry(AUTHORIZATION).or_insert(credentials);
        }
        // With HTTPS, only the CONNECT request has the credentials: this one reaches the host.
        if !is_https(request.uri())
            && let Ok(Some(proxy)) = self.proxies.for_url(request.uri())
            && let Some(credentials) = proxy.basic_auth()
        {
            request.headers_mut().insert(PROXY_AUTHORIZATION, credentials.clone());
        }
    }

    async fn open_hop(self, url: Uri) -> Result<Hop, BoxError> {
        let Some(proxy) = self.proxies.for_url(&url)? else {
            let mut sockets = Sockets { tcp: self.tcp, is_forwarded: false };
            return Ok(MaybeHttpsStream::Http(sockets.call(url).await?));
        };
        let cause = match timeout(self.connect_timeout, self.open_through(&proxy, url)).await {
            Ok(Ok(hop)) => return Ok(hop),
            Ok(Err(error)) => Cause::of(&*error),
            Err(elapsed) => Cause::of(&elapsed),
        };
        Err(Cause { text: format!("proxy {}: {cause}", proxy.uri()), ..cause }.into())
    }

    /// HTTPS takes a tunnel. HTTP is forwarded, since proxies often allow CONNECT only to port 443.
    async fn open_through(self, proxy: &Intercept, url: Uri) -> Result<Hop, BoxError> {
        let is_forwarded = !is_https(&url);
        let mut sockets = Sockets { tcp: self.tcp, is_forwarded };
        if is_forwarded && !is_https(proxy.uri()) {
            return Ok(MaybeHttpsStream::Http(sockets.call(proxy.uri().clone()).await?));
        }
        let mut to_proxy = HttpsConnector::from((sockets, (self.tls)()?));
        if is_forwarded {
            return to_proxy.call(proxy.uri().clone()).await;
        }
        let mut tunnel = Tunnel::new(proxy.uri().clone(), to_proxy);
        if let Some(credentials) = proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        Ok(tunnel.call(url).await?)
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connector").finish_non_exhaustive()
    }
}

impl Service<Uri> for Connector {
    type Response = MaybeHttpsStream<Hop>;
    type Error = BoxError;
    type Future = Connecting<Self::Response>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let mut hops = Hops(self.clone());
        if !is_https(&url) {
            return Box::pin(async move { hops.call(url).await.map(MaybeHttpsStream::Http) });
        }
        match (self.tls)() {
            Ok(tls) => HttpsConnector::from((hops, tls)).call(url),
            Err(error) => Box::pin(ready(Err(error.into()))),
        }
    }
}

/// Opens the [`Hop`] over which a request, or its TLS, reaches a host.
struct Hops(Connector);

impl Service<Uri> for Hops {
    type Response = Hop;
    type Error = BoxError;
    type Future = Connecting<Hop>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        Box::pin(self.0.clone().open_hop(url))
    }
}

fn is_https(url: &Uri) -> bool {
    url.scheme() == Some(&Scheme::HTTPS)
}

/// The URL without its `USER[:PASSWORD]@`, and these as Basic credentials.
fn split_credentials(url: &Uri) -> Option<(Uri, HeaderValue)> {
    let (user_info, host) = url.authority()?.as_str().rsplit_once('@')?;
    let colon = if user_info.contains(':') { "" } else { ":" };
    let decoded: Vec<u8> = percent_decode_str(user_info).chain(colon.bytes()).collect();
    let encoded = BASE64_STANDARD.encode(decoded);
    let mut credentials = HeaderValue::try_from(format!("Basic {encoded}")).ok()?;
    credentials.set_sensitive(true);
    let mut parts = url.clone().into_parts();
    parts.authority = Some(host.parse().ok()?);
    Some((Uri::from_parts(parts).ok()?, credentials))
}
