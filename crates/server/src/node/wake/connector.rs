//! Opens connections to receivers, directly or through `--webhook-proxy`. The host is resolved for
//! each connection, which goes to the very address that was checked. A proxy is given that address
//! too, since it might resolve the name to another one.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_core::refusal::SubscriptionRefusal;
use headwater_core::webhook_policy::WebhookPolicy;
use headwater_core::webhook_url::WebhookUrl;
use http::{Request, header};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use super::cause::{self, Peer};
use super::connections::RESPONSE_BYTES_MAX;
use super::resolver::Resolver;
use crate::common::certificates::{BadCertificate, certificates};
use crate::common::limits::Tenant;
use crate::config::{Config, WebhookProxy};

/// How long a connection may take before the next address of the host is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the server tries to resolve a name that it can also leave to the proxy.
const OPTIONAL_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// The error is a sentence for `last_error`.
type Connected = Result<Box<dyn Socket>, String>;

pub(super) struct Connector {
    resolver: Resolver,
    tls: TlsConnector,
    policy: WebhookPolicy,
    proxy: Option<WebhookProxy>,
}

impl Connector {
    pub(super) fn new(config: &Config) -> Result<Self, BadCertificate> {
        let file = config.webhooks.ca.as_deref();
        let listed = file.map(certificates).transpose()?.unwrap_or_default();
        let tls = headwater_store_client::tls_config(listed).map_err(|error| BadCertificate {
            file: file.map(Into::into).unwrap_or_default(),
            why: error.to_string(),
        })?;
        Ok(Self {
            resolver: Resolver::default(),
            tls: Arc::new(tls).into(),
            policy: config.webhook_policy(),
            proxy: config.webhooks.proxy.clone(),
        })
    }

    /// The proxy, if it gets the requests for `url` without a tunnel. Proxies often allow tunnels
    /// only to port 443, but without one they resolve the host themselves.
    pub(super) fn forwarder(&self, url: &WebhookUrl) -> Option<&WebhookProxy> {
        self.proxy.as_ref().filter(|_| !url.is_https() && self.policy.may_proxy_resolve(url))
    }

    pub(super) async fn connect(&self, tenant: Tenant, url: &WebhookUrl) -> Connected {
        let socket = match &self.proxy {
            Some(proxy) if self.policy.may_proxy_resolve(url) => {
                self.check_known_addresses(tenant, url).await?;
                if self.forwarder(url).is_some() {
                    return self.connect_to_proxy(tenant, proxy).await;
                }
                self.tunnel(tenant, proxy, url.host_and_port()).await?
            }
            Some(proxy) => {
                let tunnel = |to: SocketAddr| self.tunnel(tenant, proxy, to.to_string());
                first_to_answer(&self.allowed_addresses(tenant, url).await?, url, tunnel).await?
            }
            None => {
                let connect = |to| tcp(Peer::Receiver, to);
                first_to_answer(&self.allowed_addresses(tenant, url).await?, url, connect).await?
            }
        };
        self.secure(Peer::Receiver, url, socket).await
    }

    async fn addresses(
        &self,
        tenant: Tenant,
        peer: Peer,
        url: &WebhookUrl,
    ) -> Result<Vec<IpAddr>, String> {
        let addresses = self.resolver.resolve(tenant, url.host()).await;
        addresses.map_err(|error| format!("the host of {peer} cannot be resolved: {error}"))
    }

    async fn allowed_addresses(
        &self,
        tenant: Tenant,
        url: &WebhookUrl,
    ) -> Result<Vec<IpAddr>, String> {
        let mut addresses = self.addresses(tenant, Peer::Receiver, url).await?;
        let refusal = addresses.iter().rev().find_map(|address| self.check(url, *address).err());
        addresses.retain(|address| self.check(url, *address).is_ok());
        refusal.filter(|_| addresses.is_empty()).map_or(Ok(addresses), Err)
    }

    /// The proxy may choose any address of the host. In some networks, only it can find them.
    async fn check_known_addresses(&self, tenant: Tenant, url: &WebhookUrl) -> Result<(), String> {
        let lookup = self.resolver.resolve(tenant, url.host());
        let Ok(Ok(known)) = timeout(OPTIONAL_LOOKUP_TIMEOUT, lookup).await else { return Ok(()) };
        known.into_iter().try_for_each(|address| self.check(url, address))
    }

    fn check(&self, url: &WebhookUrl, address: IpAddr) -> Result<(), String> {
        let checked = self.policy.check_address(url, address);
        checked.map_err(|rule| SubscriptionRefusal::UrlRejected(rule).to_string())
    }

    /// The operator has chosen the proxy, so it may have any address.
    async fn connect_to_proxy(&self, tenant: Tenant, proxy: &WebhookProxy) -> Connected {
        let addresses = self.addresses(tenant, Peer::Proxy, &proxy.url).await?;
        let socket = first_to_answer(&addresses, &proxy.url, |to| tcp(Peer::Proxy, to)).await?;
        self.secure(Peer::Proxy, &proxy.url, socket).await
    }

    async fn tunnel(&self, tenant: Tenant, proxy: &WebhookProxy, target: String) -> Connected {
        let socket = self.connect_to_proxy(tenant, proxy).await?;
        Box::pin(request_tunnel(socket, proxy, &target)).await
    }

    /// Adds TLS if `url` asks for it.
    async fn secure(&self, peer: Peer, url: &WebhookUrl, socket: Box<dyn Socket>) -> Connected {
        if !url.is_https() {
            return Ok(socket);
        }
        let name = ServerName::try_from(url.host().to_owned())
            .map_err(|_invalid| format!("the host of {peer} is not a valid name for TLS"))?;
        let secured = Box::pin(self.tls.connect(name, socket)).await;
        Ok(Box::new(secured.map_err(|error| cause::of_socket(peer, &error))?))
    }
}

/// Tries the port of `url` at one address after the other.
async fn first_to_answer<F: Future<Output = Connected>>(
    addresses: &[IpAddr],
    url: &WebhookUrl,
    connect: impl Fn(SocketAddr) -> F,
) -> Connected {
    let (last, others) = addresses.split_last().ok_or("the host has no address")?;
    for address in others {
        let connecting = connect(SocketAddr::new(*address, url.port()));
        if let Ok(Ok(socket)) = timeout(CONNECT_TIMEOUT, connecting).await {
            return Ok(socket);
        }
    }
    connect(SocketAddr::new(*last, url.port())).await
}

async fn tcp(peer: Peer, address: SocketAddr) -> Connected {
    let failed = |error| cause::of_socket(peer, &error);
    let socket = TcpStream::connect(address).await.map_err(failed)?;
    socket.set_nodelay(true).map_err(failed)?;
    Ok(Box::new(socket))
}

async fn request_tunnel(socket: Box<dyn Socket>, proxy: &WebhookProxy, target: &str) -> Connected {
    let failed = |error| cause::of_http(Peer::Proxy, &error);
    let mut request = Request::connect(target)
        .header(header::HOST, target)
        .body(Empty::<Bytes>::new())
        .map_err(|error| format!("the request to the proxy cannot be built: {error}"))?;
    proxy.authorize(request.headers_mut());
    let mut builder = http1::Builder::new();
    let handshake = builder.max_buf_size(RESPONSE_BYTES_MAX).handshake(TokioIo::new(socket));
    let (mut sender, connection) = handshake.await.map_err(failed)?;
    let exchange = async {
        let response = sender.send_request(request).await.map_err(failed)?;
        match response.status().as_u16() {
            200..300 => hyper::upgrade::on(response).await.map_err(failed),
            407 => Err("the proxy answered 407: check the credentials in --webhook-proxy".into()),
            status => Err(format!("the proxy answered {status} to the request for a tunnel")),
        }
    };
    let driver = async { connection.with_upgrades().await.map_err(failed) };
    let (tunnel, ()) = tokio::try_join!(exchange, driver)?;
    Ok(Box::new(TokioIo::new(tunnel)))
}
