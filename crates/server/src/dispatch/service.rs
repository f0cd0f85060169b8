//! What connections and the life cycle of the server call, whatever the role of the node is.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::{Stream, stream};
use headwater_core::ids::{BucketId, WallTime};
use headwater_core::state::Now;
use headwater_engine::Engine;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsAcceptor;

use crate::api::{App, Node};
use crate::auth::BadKeys;
use crate::common::blocking::WorkerLoad;
use crate::common::certificates::Current;
use crate::common::metrics::Metrics;
use crate::config::Config;
use crate::config::descriptors::DescriptorLimits;
use crate::dispatch::forward_moved::Forwarding;
use crate::dispatch::member::Member;
use crate::dispatch::owner::OwnerService;
use crate::dispatch::proxy::pool::ConnectionPool;
use crate::dispatch::uplink;
use crate::http::access::ClockAndBuckets;
use crate::http::{Access, Head, Peer, Reply, RequestBody, Shutdown, Telemetry};
use crate::node::audit_log::AuditLog;
use crate::node::cluster::{Cluster, Role};
use crate::node::held_batches::HeldBatches;
use crate::node::owner_handle::OwnerState;

/// How long a whole read may go on in the drain of an owner, whose writers wait meanwhile.
const WHOLE_READ_DRAIN: Duration = Duration::from_millis(500);

/// How often an owner looks for further whole reads after that.
const CUT_INTERVAL: Duration = Duration::from_millis(50);

/// The kind of node that a server is for its whole life.
pub(crate) enum StartAs {
    Single(Arc<Engine>),
    /// A standby until [`Service::promote`].
    Member(Arc<Cluster>),
}

/// Serves the requests of one worker.
pub(crate) struct Service {
    pub(crate) app: Arc<App>,
    serving: Serving,
    /// Set in a cluster with `--forward-moved`.
    forwarding: Option<Arc<Forwarding>>,
}

enum Serving {
    Single(Arc<OwnerService>, Arc<OwnerState>),
    Member(Arc<Member>),
}

/// The role in which a node serves a request that arrives now.
enum CurrentRole<'a> {
    Owner(&'a Arc<OwnerService>),
    Standby(&'a Arc<Member>),
}

impl ClockAndBuckets for Cluster {
    fn now(&self) -> Now {
        self.engine().map_or_else(|| self.own_time(), |engine| engine.now())
    }

    fn bucket_created_at(&self, bucket: &BucketId) -> Option<WallTime> {
        match self.engine() {
            Some(engine) => engine.bucket_created_at(bucket),
            None => self.access.bucket_created_at(bucket),
        }
    }

    fn bucket_count(&self) -> usize {
        self.engine().map_or_else(|| self.access.bucket_count(), |it| it.usage.bucket_count())
    }
}

impl Service {
    pub(crate) fn new(
        start: StartAs,
        config: Config,
        shares: DescriptorLimits,
        telemetry: Telemetry,
        audit_log: Arc<AuditLog>,
        shutdown: Arc<Shutdown>,
        tls: Option<Current>,
    ) -> Result<Arc<Self>, BadKeys> {
        let source: Arc<dyn ClockAndBuckets> = match &start {
            StartAs::Single(engine) => engine.clone(),
            StartAs::Member(cluster) => cluster.clone(),
        };
        let app = Arc::new(App::new(config, shares, telemetry, shutdown, source)?);
        let held_batches = HeldBatches::new(Arc::clone(&app.config), Arc::clone(&app.shutdown));
        let state = OwnerState::new(audit_log, held_batches);
        let forwarding = match &start {
            StartAs::Member(cluster) if app.config.store.forward_moved => {
                // A quarter of the HTTP/2 streams stays for the buckets of this cluster.
                let streams_max = app.config.http2_streams_max;
                let requests_max = shares.to_other_clusters.min(streams_max - streams_max / 4);
                Some(Arc::new(Forwarding::new(&app.config, cluster, tls.clone(), requests_max)))
            }
            _ => None,
        };
        let serving = match start {
            StartAs::Single(engine) => {
                load(&app.access, app.telemetry.metrics(), &engine);
                Serving::Single(OwnerService::new(&app, &engine, &state), state)
            }
            StartAs::Member(cluster) => {
                let identity = app.config.store.forwards().then(|| Arc::clone(&cluster.identity));
                let pool = ConnectionPool::new(tls, identity, shares.to_owner);
                Serving::Member(Member::new(&app, cluster, pool, state))
            }
        };
        Ok(Arc::new(Self { app, serving, forwarding }))
    }

    /// The service of another worker.
    pub(crate) fn for_worker(&self, load: Arc<WorkerLoad>) -> Arc<Self> {
        let app = Arc::new(self.app.for_worker(load));
        let serving = match &self.serving {
            Serving::Single(it, state) => {
                Serving::Single(OwnerService::new(&app, &it.owner.engine, state), Arc::clone(state))
            }
            Serving::Member(member) => Serving::Member(member.for_worker(&app)),
        };
        let forwarding = self.forwarding.as_ref().map(|it| Arc::new(it.for_worker()));
        Arc::new(Self { app, serving, forwarding })
    }

    #[inline]
    fn current(&self) -> CurrentRole<'_> {
        match &self.serving {
            Serving::Single(owner, _) => CurrentRole::Owner(owner),
            Serving::Member(it) => it.owner().map_or(CurrentRole::Standby(it), CurrentRole::Owner),
        }
    }

    /// `None` for a single server.
    fn member(&self) -> Option<&Arc<Member>> {
        if let Serving::Member(member) = &self.serving { Some(member) } else { None }
    }

    /// Answers a request. Failures become responses too, so this never fails.
    #[inline]
    pub(crate) fn answer(&self, head: Head, body: RequestBody, peer: Option<Peer>) -> Replying {
        /// Not inlined, so that a large future does not enlarge the stack frame of every request.
        #[inline(never)]
        fn boxed<F: Future<Output = Reply> + Send + 'static>(
            begin: impl FnOnce() -> F,
        ) -> Replying {
            Box::pin(begin())
        }
        if let (Some(forwarding), Some(member)) = (&self.forwarding, self.member()) {
            return boxed(|| Arc::clone(forwarding).answer(Arc::clone(member), head, body, peer));
        }
        match self.current() {
            CurrentRole::Owner(owner) => Box::pin(Arc::clone(owner).answer(head, body, peer)),
            CurrentRole::Standby(member) => {
                boxed(|| Arc::clone(member).answer_as_standby(head, body, peer))
            }
        }
    }

    /// This node, for a health check.
    pub(crate) fn node(&self) -> Node {
        match self.current() {
            CurrentRole::Owner(owner) => owner.node.clone(),
            CurrentRole::Standby(member) => member.standby.node(),
        }
    }

    /// Resolves when this node has an engine.
    pub(crate) async fn engine(&self) -> &Arc<Engine> {
        match self.current() {
            CurrentRole::Owner(it) => &it.owner.engine,
            CurrentRole::Standby(member) => member.cluster.promoted().await,
        }
    }

    /// What this node knows of its cluster, if it has `--durable-in`.
    pub(crate) fn cluster(&self) -> Option<&Arc<Cluster>> {
        self.member().map(|member| &member.cluster)
    }

    /// The moments at which whole reads are cut. They come only in the drain of an owner, and
    /// repeat for the responses that begin late. The stream never ends.
    pub(crate) fn whole_read_cuts(&self) -> impl Stream<Item = ()> + Send {
        stream::unfold(WHOLE_READ_DRAIN, move |wait| async move {
            self.app.shutdown.drain().await;
            if self.cluster().is_none_or(|cluster| cluster.engine().is_none()) {
                std::future::pending::<()>().await;
            }
            tokio::time::sleep(wait).await;
            Some(((), CUT_INTERVAL))
        })
    }

    /// Lets all workers serve from `engine`.
    pub(crate) fn promote(&self, engine: &Arc<Engine>) {
        if let Some(member) = self.member() {
            member.cluster.access.close();
            self.app.access.auth().inspect(|auth| auth.use_own_root_keys());
            load(&self.app.access, self.app.telemetry.metrics(), engine);
            member.cluster.promote(engine);
        }
    }

    /// Forgets the keys and the buckets that a split has removed.
    pub(crate) fn reload(&self, engine: &Engine) {
        self.app.access.reload_keys(engine);
        if let Some(series) = &self.app.telemetry.metrics().buckets {
            let mut buckets = engine.bucket_sizes();
            buckets.sort_by(|one, other| {
                (one.created_at, &one.id).cmp(&(other.created_at, &other.id))
            });
            series.replace(&buckets.into_iter().map(|it| it.id).collect::<Vec<_>>());
        }
    }

    /// Serves a connection that a standby has upgraded. Only an owner accepts the upgrade.
    pub(crate) async fn serve_uplink(&self, io: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
        if let (CurrentRole::Owner(it), Some(member)) = (self.current(), self.member()) {
            uplink::serve(&self.app, &it.owner, io, &member.cluster).await;
        }
    }

    /// Accepts TLS on a connection that a standby has upgraded to it.
    pub(crate) fn peer_acceptor(&self) -> Option<&TlsAcceptor> {
        self.member().map(|member| &member.cluster.key.acceptor)
    }

    /// Stores the number of dropped records of the audit log, if that is due.
    pub(crate) fn report_dropped_audit_records(&self, is_stopping: bool) {
        if let CurrentRole::Owner(it) = self.current() {
            it.owner.audit_log().report_drops(&it.owner.engine, is_stopping);
        }
    }

    /// Resolves when clients are served, by this node or through it.
    pub(crate) async fn started(&self) {
        if let Some(it) = self.member() {
            it.cluster.wait_for(|role| matches!(role, Role::Standby { .. } | Role::Owner)).await;
        }
    }

    /// Whether a load balancer may send requests to this node.
    pub(crate) fn may_have_been_ready(&self) -> bool {
        match self.current() {
            CurrentRole::Owner(_) => true,
            CurrentRole::Standby(member) => member.cluster.was_ready.load(Ordering::Relaxed),
        }
    }

    /// Checks that the owner can be reached while this node is a standby. Never returns.
    pub(crate) async fn monitor_owner(&self) {
        if let Some(member) = self.member() {
            member.standby.monitor().await;
        }
        std::future::pending::<()>().await;
    }

    /// Finds out whether this node is full while others of its cluster have room. Never returns.
    pub(crate) async fn watch_room(&self, connections_max: usize) {
        match self.member() {
            Some(member) => Box::pin(member.watch_room(connections_max)).await,
            None => std::future::pending().await,
        }
    }

    /// Starts the tasks of a worker.
    pub(crate) fn start_tasks(&self) {
        if let Some(member) = self.member() {
            member.standby.start_tasks();
        }
    }

    /// Frees the events, snapshots, encoders, scope lists and connections that a worker has not
    /// used recently.
    pub(crate) fn free_unused(&self) {
        self.member().inspect(|member| member.pool.close_idle(self.app.config.idle_timeout));
        self.forwarding.as_ref().inspect(|it| it.free_unused(self.app.config.idle_timeout));
        self.app.events.forget();
        self.app.read_cache.free_unused();
        self.app.encoders.free_unused();
        self.app.scope_streams.free_unused();
    }

    /// Called when a worker has drained.
    pub(crate) async fn finish(&self) {
        if let Some(member) = self.member() {
            member.standby.report_last_reads().await;
        }
    }
}

type Replying = Pin<Box<dyn Future<Output = Reply> + Send>>;

/// Loads what all workers share of the engine's state.
fn load(access: &Access, metrics: &Metrics, engine: &Engine) {
    access.reload_keys(engine);
    if let Some(buckets) = &metrics.buckets {
        buckets.fill(engine.bucket_sizes());
    }
}
