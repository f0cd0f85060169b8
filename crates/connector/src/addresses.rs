//! The order in which a host's addresses are tried. That of a silent node comes last, because a
//! paused node still accepts connections, and a lost machine lets them wait.

use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use std::{io, vec};

use http::{Extensions, Request};
use hyper_util::client::legacy::connect::dns::{GaiResolver, Name};
use hyper_util::client::legacy::connect::{CaptureConnection, HttpInfo, capture_connection};
use tower_service::Service;

/// The other end of a request's connection.
#[derive(Debug)]
pub struct Peer(CaptureConnection);

impl Peer {
    /// Call it before the request is sent.
    pub fn of<B>(request: &mut Request<B>) -> Self {
        Self(capture_connection(request))
    }

    /// `None` while the request has no connection.
    fn address(&self) -> Option<IpAddr> {
        let mut extras = Extensions::new();
        self.0.connection_metadata().as_ref()?.get_extras(&mut extras);
        extras.get::<HttpInfo>().map(|info| info.remote_addr().ip())
    }
}

/// The system's resolver. Clones avoid the same address.
#[derive(Debug, Clone, Default)]
pub(crate) struct Addresses(Arc<Mutex<Order>>);

#[derive(Debug, Default)]
struct Order {
    /// The address that comes last, and since when.
    avoided: Option<(IpAddr, Instant)>,
    /// The address that the newest connection has tried first.
    first: Option<IpAddr>,
}

impl Addresses {
    pub(crate) fn avoid(&self, peer: &Peer, waited: Duration) {
        let mut order = self.order();
        // A request that still connects has begun with `first`, unless the order has changed since.
        let is_same_order = order.avoided.is_none_or(|(_, since)| since.elapsed() >= waited);
        if let Some(silent) = peer.address().or(order.first.filter(|_| is_same_order)) {
            order.avoided = Some((silent, Instant::now()));
        }
    }

    fn order(&self) -> MutexGuard<'_, Order> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Service<Name> for Addresses {
    type Response = vec::IntoIter<SocketAddr>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, name: Name) -> Self::Future {
        let (this, lookup) = (self.clone(), GaiResolver::new().call(name));
        Box::pin(async move {
            let mut found: Vec<_> = lookup.await?.collect();
            let mut order = this.order();
            let avoided = order.avoided.map(|(address, _)| address);
            found.sort_by_key(|address| Some(address.ip()) == avoided);
            order.first = found.first().map(SocketAddr::ip);
            Ok(found.into_iter())
        })
    }
}
