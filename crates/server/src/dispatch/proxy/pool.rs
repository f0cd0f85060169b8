//! The connections of a worker to the owner. Each request has one of its own, so a slow client
//! delays nobody else. All workers share the file descriptors.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use headwater_uplink::CONNECT_TIMEOUT;
use headwater_uplink::trust::{Identity, Transport};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use super::connection::Connection;
use super::identity;
use crate::common::certificates::Current;
use crate::common::limits::{self, Budget, Tenant, permits};
use crate::config::node_url::NodeUrl;
use crate::http::Failure;
use crate::node::cluster::Claim;

/// How long an unused connection is kept.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// How long a request waits for the descriptor of an evicted connection before it evicts another.
const EVICTION_WAIT: Duration = Duration::from_millis(20);

/// Unused connections with the time of their last use, the newest one last.
type Idle = Mutex<Vec<(Connection, Instant)>>;

/// Opens connections, and keeps the unused ones.
pub(crate) struct ConnectionPool {
    shared: Arc<Shared>,
    idle: Arc<Idle>,
}

/// What the pools of all workers share.
struct Shared {
    tls: Option<Current>,
    /// `None` for a node that redirects. It only checks the owner, and sends nothing private.
    identity: Option<Arc<Identity>>,
    /// One permit for each open connection.
    descriptors: Arc<Semaphore>,
    /// One permit for each request that uses a connection.
    requests: Arc<Budget>,
    /// Live reads also need one of these. A quarter of the connections stays for other requests.
    live_reads: Arc<Budget>,
    idle: Mutex<Vec<Arc<Idle>>>,
}

/// The right of a request to use a connection.
pub(in crate::dispatch) struct Permit {
    _request: limits::Permit,
    _live_read: Option<limits::Permit>,
}

impl ConnectionPool {
    pub(crate) fn new(
        tls: Option<Current>,
        identity: Option<Arc<Identity>>,
        connections_max: usize,
    ) -> Arc<Self> {
        Self::sharing(Arc::new(Shared {
            tls,
            identity,
            descriptors: permits(connections_max),
            requests: Budget::new(connections_max),
            live_reads: Budget::new(live_reads_max(connections_max)),
            idle: Mutex::default(),
        }))
    }

    pub(in crate::dispatch) fn for_worker(&self) -> Arc<Self> {
        Self::sharing(Arc::clone(&self.shared))
    }

    fn sharing(shared: Arc<Shared>) -> Arc<Self> {
        let idle = Arc::default();
        shared.idle.lock().push(Arc::clone(&idle));
        Arc::new(Self { shared, idle })
    }

    /// Takes a permit for a request, or refuses it.
    pub(in crate::dispatch) fn permit(
        &self,
        tenant: Tenant,
        is_live: bool,
    ) -> Result<Permit, Failure> {
        let Shared { requests, live_reads, .. } = &*self.shared;
        let take = |budget: &Arc<Budget>, detail| {
            let permit = budget.take(tenant, 1);
            permit.ok_or_else(|| Failure::busy(detail, budget.max()).named("ulimit -n"))
        };
        let live_read = is_live.then(|| {
            let detail = "Live readers use their share of this standby's connections to the owner.";
            take(live_reads, detail)
        });
        let live_read = live_read.transpose()?;
        let detail = "Connections to the owner use all file descriptors.";
        Ok(Permit { _request: take(requests, detail)?, _live_read: live_read })
    }

    pub(in crate::dispatch) fn connections_max(&self) -> u64 {
        self.shared.requests.max()
    }

    /// An unused connection to the owner with `claim`.
    pub(in crate::dispatch) fn take(&self, claim: Claim) -> Option<Connection> {
        let mut idle = self.idle.lock();
        let at = idle.iter().rposition(|(it, _)| it.claim == claim && it.sender.is_ready())?;
        Some(idle.remove(at).0)
    }

    /// Keeps a connection whose response is complete.
    pub(in crate::dispatch) fn put(&self, connection: Connection) {
        self.idle.lock().push((connection, Instant::now()));
    }

    /// Closes unused connections well before the owner does, at `idle_timeout`. Otherwise a write
    /// could cross the close, and its effect would be unknown.
    pub(in crate::dispatch) fn close_idle(&self, idle_timeout: Duration) {
        let longest = IDLE_MAX.min(idle_timeout / 2);
        self.idle.lock().retain(|(it, since)| since.elapsed() < longest && !it.sender.is_closed());
    }

    /// A new connection to the owner with `claim`.
    pub(in crate::dispatch) async fn connect(
        &self,
        url: &NodeUrl,
        claim: Claim,
    ) -> io::Result<Connection> {
        let connecting = async {
            let mut connection = self.open(url, claim).await?;
            connection.ready().await.map(|()| connection)
        };
        timeout(CONNECT_TIMEOUT, connecting).await?
    }

    /// What [`Self::connect`] needs for the standby of another cluster that has `token_hash`.
    pub(in crate::dispatch) async fn identify_standby(
        &self,
        url: &NodeUrl,
        store: u128,
        token_hash: &[u8; 32],
    ) -> io::Result<Claim> {
        let mut connection = self.open_unchecked(url, store).await?;
        let node_id = identity::standby_id(&mut connection, url, token_hash).await?;
        Ok(Claim::of_standby(store, node_id))
    }

    /// A new connection to whoever listens at `url`. It must get nothing private.
    pub(in crate::dispatch) async fn open_unchecked(
        &self,
        url: &NodeUrl,
        store: u128,
    ) -> io::Result<Connection> {
        let (unknown, tls) = (Claim::of_standby(store, 0), self.shared.tls.as_ref());
        Connection::open(url, unknown, tls, self.descriptor().await?).await
    }

    /// A new connection whose peer has made `claim`.
    async fn open(&self, url: &NodeUrl, claim: Claim) -> io::Result<Connection> {
        let (tls, descriptor) = (self.shared.tls.as_ref(), self.descriptor().await?);
        let mut connection = Connection::open(url, claim, tls, descriptor).await?;
        match self.shared.identity.as_ref().map(|it| it.transport_to(claim.owner, url.is_https)) {
            Some(pinned @ Transport::Pinned(_)) => {
                Box::pin(identity::secure(connection, url, pinned)).await
            }
            Some(Transport::Https | Transport::ClearText) | None => {
                identity::check(&mut connection, url).await.map(|()| connection)
            }
        }
    }

    /// A file descriptor. If none is free, an unused connection of any worker is closed for it.
    async fn descriptor(&self) -> io::Result<OwnedSemaphorePermit> {
        let mut free = pin!(Arc::clone(&self.shared.descriptors).acquire_owned());
        let mut descriptor = (&mut free).now_or_never();
        loop {
            if let Some(descriptor) = descriptor {
                return descriptor.map_err(io::Error::other);
            }
            drop(self.shared.idle.lock().iter().find_map(|idle| idle.lock().pop()));
            descriptor = timeout(EVICTION_WAIT, &mut free).await.ok();
        }
    }
}

fn live_reads_max(connections: usize) -> usize {
    connections - connections.div_ceil(4)
}

#[cfg(test)]
mod tests {
    use headwater_uplink::trust::Policy;
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;
    use crate::common::certificates::node_key::NodeKey;

    /// A peer that answers each check as the owner of epoch 2.
    async fn owner() -> NodeUrl {
        owner_with(None).await
    }

    /// With a key, it upgrades each connection to TLS.
    async fn owner_with(key: Option<NodeKey>) -> NodeUrl {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            let (mut open, mut secured) = (Vec::new(), Vec::new());
            while let Ok((socket, _)) = listener.accept().await {
                let mut lines = BufReader::new(socket).lines();
                while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
                let status = if key.is_some() { 101 } else { 204 };
                let response = format!("HTTP/1.1 {status} X\r\nHeadwater-Epoch: 2\r\n\r\n");
                lines.get_mut().write_all(response.as_bytes()).await.unwrap();
                match &key {
                    Some(key) => secured.push(key.acceptor.accept(lines.into_inner()).await),
                    None => open.push(lines),
                }
            }
        });
        NodeUrl::parse(&url).unwrap()
    }

    fn claim(epoch: u64) -> Claim {
        Claim { store: 1, epoch, owner: 0, is_of_source: false }
    }

    #[tokio::test]
    async fn a_connection_serves_only_the_epoch_of_its_peer() {
        let (pool, url) = (ConnectionPool::new(None, None, 4), owner().await);
        for other in [1, 3] {
            assert!(pool.connect(&url, claim(other)).await.is_err());
        }
        pool.put(pool.connect(&url, claim(2)).await.unwrap());
        assert!(pool.take(claim(3)).is_none());
        assert!(pool.take(Claim { store: 2, ..claim(2) }).is_none());
        assert!(pool.take(claim(2)).is_some());
    }

    #[tokio::test]
    async fn a_peer_without_the_key_of_the_claim_gets_no_connection() {
        let identity = |key: &NodeKey| Identity::new(Policy::Private, [0; 32], &key.certificate);
        let [key, other] = [(); 2].map(|()| NodeKey::generate().unwrap());
        let claim = Claim { owner: identity(&key).node_id, ..claim(2) };
        let pool = ConnectionPool::new(None, Some(Arc::new(identity(&other))), 4);
        for (url, error) in [
            (owner().await, Some(io::ErrorKind::Unsupported)),
            (owner_with(Some(other)).await, Some(io::ErrorKind::InvalidData)),
            (owner_with(Some(key)).await, None),
        ] {
            // Without the deadline of `connect`, which a stalled machine could miss.
            assert_eq!(pool.open(&url, claim).await.err().map(|it| it.kind()), error);
        }
    }

    #[tokio::test]
    async fn an_idle_connection_of_another_worker_is_closed_when_no_descriptor_is_free() {
        let (first, url) = (ConnectionPool::new(None, None, 1), owner().await);
        first.put(first.connect(&url, claim(2)).await.unwrap());
        assert!(first.for_worker().connect(&url, claim(2)).await.is_ok());
        assert!(first.take(claim(2)).is_none());
    }

    #[test]
    fn live_reads_of_all_workers_leave_a_quarter_of_the_connections() {
        let first = ConnectionPool::new(None, None, 8);
        let second = first.for_worker();
        let live: Vec<_> = std::iter::from_fn(|| first.permit(Tenant::SOLE, true).ok()).collect();
        assert!(second.permit(Tenant::SOLE, true).is_err());
        let others: Vec<_> =
            std::iter::from_fn(|| second.permit(Tenant::SOLE, false).ok()).collect();
        assert_eq!((live.len(), others.len()), (6, 2));
    }
}
