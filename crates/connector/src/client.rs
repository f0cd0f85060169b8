//! hyper's HTTP/1.1 client on the connections of a [`Connector`].

use std::error::Error;
use std::fmt;
use std::time::Duration;

use http::Request;
use http_body::Body;
use hyper_util::client::legacy::{self, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioTimer};

use crate::addresses::Peer;
use crate::connector::Connector;

/// The limits of a client's connections.
#[derive(Debug, Clone, Copy)]
pub struct ConnectionLimits {
    /// The most idle connections to one host.
    pub idle_max: usize,
    /// How long a connection is kept for a further request.
    pub idle_timeout: Duration,
    /// The longest head of a response. `None` keeps hyper's limit.
    pub head_bytes_max: Option<usize>,
}

/// Sends requests whose body is a `B`. Clones share their connections.
pub struct Client<B> {
    hyper: legacy::Client<Connector, B>,
    connector: Connector,
    limits: ConnectionLimits,
}

impl<B> Clone for Client<B> {
    fn clone(&self) -> Self {
        Self { hyper: self.hyper.clone(), connector: self.connector.clone(), limits: self.limits }
    }
}

impl<B> fmt::Debug for Client<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("limits", &self.limits).finish_non_exhaustive()
    }
}

impl<B> Client<B>
where
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + Unpin + 'static,
{
    /// A client that has no connections yet.
    pub fn new(connector: Connector, limits: ConnectionLimits) -> Self {
        let mut builder = legacy::Client::builder(TokioExecutor::new());
        builder
            .pool_max_idle_per_host(limits.idle_max)
            .pool_idle_timeout(limits.idle_timeout)
            .pool_timer(TokioTimer::new());
        if let Some(bytes) = limits.head_bytes_max {
            builder.http1_max_buf_size(bytes);
        }
        Self { hyper: builder.build(connector.clone()), connector, limits }
    }

    /// A client with the same settings that shares no connection with this one.
    #[must_use]
    pub fn with_new_connections(&self) -> Self {
        Self::new(self.connector.clone(), self.limits)
    }

    /// Makes new connections try other addresses before that of a request which has `waited` in
    /// vain for its response.
    pub fn avoid(&self, peer: &Peer, waited: Duration) {
        self.connector.addresses.avoid(peer, waited);
    }

    /// A client with the same settings that connects directly to all hosts. It is for metadata
    /// services, which are local, and whose credentials a proxy would see.
    #[must_use]
    pub fn without_proxies(&self) -> Self {
        Self::new(self.connector.clone().without_proxies(), self.limits)
    }

    /// Sends a request once, with the credentials of its URL and of its proxy.
    pub fn send(&self, mut request: Request<B>) -> ResponseFuture {
        self.connector.authorize(&mut request);
        self.hyper.request(request)
    }
}
