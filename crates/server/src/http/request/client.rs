//! The client of a request: its address, and the URL by which it has reached the server.

use std::net::IpAddr;

use http::request::Parts;
use http::{Request, header};
use tokio::net::TcpStream;

use crate::config::{Config, trusted_proxies};

/// The IP address of the client or proxy at the other end of a connection. Known only where it is
/// needed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Peer(IpAddr);

impl Peer {
    /// The peer address of a socket.
    pub(crate) fn of(socket: &TcpStream) -> Option<Self> {
        socket.peer_addr().ok().map(|address| Self(address.ip()))
    }

    pub(crate) fn address(self) -> IpAddr {
        self.0
    }

    /// Stores the address in a request.
    pub(crate) fn mark<B>(self, request: &mut Request<B>) {
        request.extensions_mut().insert(self);
    }
}

/// The client of a request, even behind proxies. Known if the settings need it, or
/// after a failure.
pub(crate) fn client(config: &Config, head: &Parts) -> Option<trusted_proxies::Client> {
    let Peer(address) = head.extensions.get::<Peer>()?;
    Some(config.trusted_proxies.client(*address, &head.headers))
}

/// `path` as an absolute URL: below the public URL, or with the scheme and host that the client
/// used, even through a proxy.
pub(crate) fn absolute(config: &Config, head: &Parts, path: &str) -> String {
    if let Some(base) = &config.public_url {
        return format!("{}{path}", base.trim_end_matches('/'));
    }
    let (scheme, host) =
        client(config, head).map_or((None, None), |client| (client.scheme, client.host));

    let asked = head.headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let host = host.or_else(|| asked.map(str::to_owned));
    let host = host.unwrap_or_else(|| config.listen.to_string());
    format!("{}://{host}{path}", scheme.unwrap_or(config.scheme()))
}
