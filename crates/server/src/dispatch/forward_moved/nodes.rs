//! The nodes of other clusters. One task for each cluster reads them from its store, and one for
//! each node checks whether it is ready. The tasks end when no request needs them.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use headwater_replication::Client;
use headwater_replication::layout::{Member, Version};
use headwater_uplink::{CONNECT_TIMEOUT, RETRY_PAUSE};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::common::blocking;
use crate::common::certificates::Current;
use crate::config::Config;
use crate::config::node_url::NodeUrl;
use crate::dispatch::proxy::connection::Connection;
use crate::dispatch::proxy::identity;
use crate::dispatch::proxy::pool::ConnectionPool;
use crate::node::cluster::{Claim, Cluster};
use crate::node::owner_handle::members::other_store;

/// The time between two checks of a ready node, and between two reads of the claim.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The time between two listings of the members.
const LISTING_INTERVAL: Duration = Duration::from_secs(5);

/// A cluster is forgotten this long after its last request.
const UNUSED_MAX: Duration = Duration::from_mins(5);

/// The most connections for checks, over all clusters.
const CHECKS_MAX: usize = 256;

/// The clusters that requests have needed recently, by the URLs of their stores.
pub(super) struct OtherClusters {
    pub(super) own_store: String,
    own: Arc<Cluster>,
    /// Checks have connections of their own, so that they go on when requests use all others.
    checks: Arc<ConnectionPool>,
    /// Half of `--store-timeout`, which leaves a read the time to try another node.
    silence_max: Duration,
    by_store: Mutex<HashMap<Arc<str>, Arc<Mutex<OtherCluster>>>>,
}

struct OtherCluster {
    nodes: Vec<Arc<OtherNode>>,
    /// The index of the node that has got the last request.
    turn: usize,
    used_at: Instant,
    /// Whether a request has found no node since the last read of the store.
    is_awaited: bool,
    /// Why that read has failed.
    error: Option<String>,
}

/// What the store says about a node, and the node has to prove.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listed {
    Owner(Claim),
    Standby { store: u128, token_hash: [u8; 32] },
}

/// The address of a node. It stays the same through a promotion or a restart.
pub(super) struct OtherNode {
    pub(super) url: NodeUrl,
    silence_max: Duration,
    state: Mutex<NodeState>,
    /// Has a permit when `listed` has changed.
    relisted: Notify,
}

struct NodeState {
    listed: Listed,
    /// What the node has proved in the last check, or why that has failed.
    checked: Result<Claim, String>,
    is_ready: bool,
    answered_at: Instant,
}

impl OtherClusters {
    pub(super) fn new(config: &Config, own: &Arc<Cluster>, tls: Option<Current>) -> Self {
        Self {
            own_store: config.store.cluster_name(),
            own: Arc::clone(own),
            checks: ConnectionPool::new(tls, Some(Arc::clone(&own.identity)), CHECKS_MAX),
            silence_max: config.store.timeout / 2,
            by_store: Mutex::default(),
        }
    }

    /// The node for the next request to the cluster at `store`, or why there is none yet.
    pub(super) fn choose(
        self: &Arc<Self>,
        store: &Arc<str>,
        needs_owner: bool,
    ) -> Result<(Arc<OtherNode>, Claim), String> {
        let mut by_store = self.by_store.lock();
        let cluster = by_store.entry(Arc::clone(store)).or_insert_with(|| {
            let cluster = Arc::new(Mutex::new(OtherCluster::new()));
            drop(tokio::spawn(Arc::clone(self).watch(Arc::clone(store), Arc::downgrade(&cluster))));
            cluster
        });
        cluster.lock().choose(needs_owner)
    }

    /// A node with an open response is still checked afterwards.
    pub(super) fn forget_unused(&self) {
        self.by_store.lock().retain(|_, cluster| cluster.lock().used_at.elapsed() < UNUSED_MAX);
    }

    /// Keeps the nodes of `cluster` current. They stay as they are while the store fails.
    async fn watch(self: Arc<Self>, store: Arc<str>, cluster: Weak<Mutex<OtherCluster>>) {
        let mut reader = StoreReader::default();
        while let Some(cluster) = cluster.upgrade() {
            let own = Arc::clone(&self.own);
            let store = Arc::clone(&store);
            let reading = blocking::upload(move || (reader.read(&own, &store), reader));
            let failed = |_panic| (Err("its read has failed".into()), StoreReader::default());
            let listed;
            (listed, reader) = reading.await.unwrap_or_else(failed);
            self.update(&mut cluster.lock(), listed);
            let next_read = Instant::now() + CHECK_INTERVAL;
            loop {
                sleep(RETRY_PAUSE).await;
                if Instant::now() >= next_read || cluster.lock().is_awaited {
                    break;
                }
            }
        }
    }

    fn update(&self, cluster: &mut OtherCluster, listed: Result<Vec<(NodeUrl, Listed)>, String>) {
        cluster.is_awaited = false;
        cluster.error = listed.as_ref().err().cloned();
        let Ok(listed) = listed else { return };
        let node_of = |(url, listed): (NodeUrl, Listed)| {
            let Some(node) = cluster.nodes.iter().find(|node| node.url == url) else {
                return OtherNode::start(url, listed, self);
            };
            if std::mem::replace(&mut node.state.lock().listed, listed) != listed {
                node.relisted.notify_one();
            }
            Arc::clone(node)
        };
        cluster.nodes = listed.into_iter().map(node_of).collect();
    }
}

impl OtherCluster {
    fn new() -> Self {
        Self { nodes: Vec::new(), turn: 0, used_at: Instant::now(), is_awaited: false, error: None }
    }

    /// The ready nodes take turns. Without one, an owner that answers may still serve reads.
    fn choose(&mut self, needs_owner: bool) -> Result<(Arc<OtherNode>, Claim), String> {
        self.used_at = Instant::now();
        let next = |only_owner: bool| {
            let in_turn = self.nodes.iter().enumerate().cycle().skip(self.turn + 1);
            in_turn.take(self.nodes.len()).find_map(|(index, node)| {
                let state = node.state.lock();
                let claim = *state.checked.as_ref().ok()?;
                let suits = if only_owner { !claim.is_of_standby() } else { state.is_ready };
                (suits && state.answered_at.elapsed() < node.silence_max).then_some((index, claim))
            })
        };
        let Some((index, claim)) = next(needs_owner).or_else(|| next(true)) else {
            self.is_awaited = true;
            let of_owner = || self.nodes.first()?.state.lock().checked.clone().err();
            let reason = self.error.clone().or_else(of_owner);
            return Err(reason.unwrap_or_else(|| "it has no ready node".into()));
        };
        if !needs_owner {
            self.turn = index;
        }
        Ok((Arc::clone(&self.nodes[index]), claim))
    }
}

/// What one read of another cluster's store keeps for the next one.
#[derive(Default)]
struct StoreReader {
    client: Option<Arc<Client>>,
    version: Option<Version>,
    members: Vec<(String, Member)>,
    listed_at: Option<Instant>,
}

impl StoreReader {
    /// The nodes, with the owner first. It blocks.
    fn read(&mut self, own: &Cluster, store: &str) -> Result<Vec<(NodeUrl, Listed)>, String> {
        let client = match &mut self.client {
            Some(client) => client,
            none => none.insert(other_store(own.client.get().ok_or("this node starts")?, store)?),
        };
        let unreadable = |error: headwater_storage::Error| format!("cannot read it: {error}");
        self.version = client.newest_version(self.version.take()).map_err(unreadable)?;
        let Version { store_id, epoch, owner, url, .. } =
            self.version.as_ref().ok_or("its store is empty")?;
        if self.listed_at.is_none_or(|at| at.elapsed() >= LISTING_INTERVAL) {
            self.members = client.members().map_err(unreadable)?;
            self.listed_at = Some(Instant::now());
        }
        let claim = Claim { store: *store_id, epoch: *epoch, owner: *owner, is_of_source: false };
        let members = self.members.iter().map(|(_, member)| member);
        let standbys = members
            .filter(|member| member.url != *url && member.is_responsive(own.own_time().wall))
            .map(|Member { url, token_hash, .. }| {
                (url, Listed::Standby { store: *store_id, token_hash: *token_hash })
            });
        let nodes = [(url, Listed::Owner(claim))].into_iter().chain(standbys);
        Ok(nodes.filter_map(|(url, listed)| Some((NodeUrl::parse(url)?, listed))).collect())
    }
}

impl OtherNode {
    fn start(url: NodeUrl, listed: Listed, clusters: &OtherClusters) -> Arc<Self> {
        let checked = Err(format!("{url} has not answered yet"));
        let state = NodeState { listed, checked, is_ready: false, answered_at: Instant::now() };
        let node = Arc::new(Self {
            url,
            silence_max: clusters.silence_max,
            state: Mutex::new(state),
            relisted: Notify::new(),
        });
        drop(tokio::spawn(Self::keep_checking(
            Arc::downgrade(&node),
            Arc::clone(&clusters.checks),
        )));
        node
    }

    pub(super) fn answered_at(&self) -> Instant {
        self.state.lock().answered_at
    }

    /// Lets requests prefer the other nodes until the next check.
    pub(super) fn avoid(&self) {
        self.state.lock().is_ready = false;
    }

    /// Resolves when the node has answered no check for too long.
    pub(super) async fn silent(&self) {
        while self.answered_at().elapsed() < self.silence_max {
            sleep_until(self.answered_at() + self.silence_max).await;
        }
    }

    async fn keep_checking(node: Weak<Self>, pool: Arc<ConnectionPool>) {
        let mut kept = None;
        while let Some(node) = node.upgrade() {
            let listed = node.state.lock().listed;
            let idle = kept.take().filter(|(proved, _)| *proved == listed).map(|(_, idle)| idle);
            let checked = timeout(CONNECT_TIMEOUT, Box::pin(node.check(&pool, listed, idle))).await;
            let pause = match checked.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(connection) => {
                    kept = Some((listed, connection));
                    CHECK_INTERVAL.min(node.silence_max / 4)
                }
                Err(error) => {
                    let reason = format!("cannot connect to {}: {error}", node.url);
                    node.state.lock().checked = Err(reason);
                    RETRY_PAUSE
                }
            };
            let _unchanged = timeout(pause, node.relisted.notified()).await.is_err();
        }
    }

    /// Records whether the node is ready. Returns the connection for the next check.
    async fn check(
        &self,
        pool: &ConnectionPool,
        listed: Listed,
        idle: Option<Connection>,
    ) -> io::Result<Connection> {
        let url = &self.url;
        let mut connection = match (idle, listed) {
            (Some(idle), _) if idle.sender.is_ready() => idle,
            (_, Listed::Owner(claim)) => pool.connect(url, claim).await?,
            (_, Listed::Standby { store, token_hash }) => {
                let claim = pool.identify_standby(url, store, &token_hash).await?;
                pool.connect(url, claim).await?
            }
        };
        let is_ready = identity::is_ready(&mut connection, url).await?;
        let mut state = self.state.lock();
        state.checked = Ok(connection.claim);
        state.is_ready = is_ready;
        state.answered_at = Instant::now();
        Ok(connection)
    }
}
