//! Life cycle of one server.
//!
//! ```text
//! on its own disk:    open the data directory ─► listen ──┬─► serve ─► drain ─► seal the log
//! with --durable-in:  listen ─► stand by ─► take over ────┘
//! ```

mod backend;
mod candidate;
mod directory;
mod election;
mod embed;
mod error;
mod following;
mod frontend;
mod hand_over;
mod membership;
mod notifier;
pub mod own_process;
mod ownership;
#[cfg(test)]
mod panic_tests;
mod restart;
mod signals;
mod sockets;
mod splitting;
mod stepped;
mod store;
mod store_tasks;
mod systemd;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use headwater_core::audit_log::{self, AuditRecord};
use headwater_core::command::Command;
use headwater_core::ids::BucketId;
use headwater_storage::OsDisk;
use headwater_store_client::StoreUrl;
use tokio::runtime::Runtime;

use self::backend::{Backend, Starter};
pub use self::directory::check_data_directory;
use self::election::Election;
pub use self::embed::Server;
pub use self::error::RunError;
use self::frontend::{Frontend, Prepared};
use self::ownership::Ownership;
pub use self::restart::is_restarted;
pub(crate) use self::signals::ShutdownSignal;
use self::signals::{Signals, outlive_signals};
use self::sockets::{Sockets, passed_sockets};
pub use self::stepped::SteppedServer;
use headwater_engine::clock::{Clock, SystemClock};
use headwater_engine::{Engine, Outcome, Recording, SubmitOptions};
use headwater_os::abort::AbortOnPanic;

use crate::api::route_names;
use crate::common::certificates::{Certificates, check_as_client};
use crate::common::metrics::Metrics;
use crate::config::descriptors::DescriptorLimits;
use crate::config::memory::MemoryPlan;
use crate::config::node_url::NodeUrl;
use crate::config::{Config, check_new_data_dir};
use crate::dispatch::StartAs;
use crate::http::Traces;
use crate::net;
use crate::node::audit_log::AuditLog;
use crate::node::cluster::Cluster;
use crate::node::wake::webhook::WebhookSender;
use crate::run::notifier::Notifier;

/// If this thread panicked, the workers would go on, but no new connection would be accepted.
const THIS_THREAD: &str = "the thread that accepts connections";

/// The current manifest version of a data directory, if a start of this program would upgrade it.
/// Older programs cannot open the directory after the upgrade.
#[must_use]
pub fn upgraded_from(data_dir: &Path) -> Option<u32> {
    headwater_storage::upgraded_from(&OsDisk::watch(data_dir).ok()?)
}

/// Runs a server until SIGTERM or SIGINT has drained it.
///
/// `ready` is called once the server listens and, with TLS, has a certificate. No connection is
/// accepted while it runs. A second signal cuts off the remaining requests. A failed write or sync
/// of the log ends the process at once. If systemd passes sockets (socket activation), they are
/// served in place of `config.listen`.
pub fn run(config: Config, ready: impl FnOnce(SocketAddr)) -> Result<(), RunError> {
    outlive_signals().map_err(RunError::System)?;
    if is_restarted() && config.store.durable_in.is_none() {
        let reason = "cannot restart as a standby: the configuration has lost durable-in";
        return Err(RunError::Config(reason.into()));
    }
    let passed = passed_sockets()?;
    if let Err(error) = systemd::starting() {
        tracing::warn!(%error, "cannot notify systemd");
    }
    let addresses: io::Result<Vec<_>> = passed.iter().map(TcpListener::local_addr).collect();
    let addresses = addresses.map_err(RunError::System)?;
    // Prefer an address beyond loopback: it is the one that requires credentials.
    let listen = addresses.into_iter().min_by_key(|address| address.ip().is_loopback());
    let config = match listen {
        Some(address) => config.listening_on(address),
        None => config,
    };
    let clock = Box::new(SystemClock::new());
    run_until(config, passed, clock, ready, || Signals::new().map(ShutdownSignal::Signals))
}

/// Like [`run`], but serves `passed` if it is not empty, and stops at the signal from `shutdown`.
/// `shutdown` is called inside the runtime, as signal handlers need one.
pub(crate) fn run_until(
    config: Config,
    passed: Vec<TcpListener>,
    clock: Box<dyn Clock>,
    ready: impl FnOnce(SocketAddr),
    shutdown: impl FnOnce() -> io::Result<ShutdownSignal>,
) -> Result<(), RunError> {
    let config = MemoryPlan::of_this_process(&config).apply(config);
    let bucket = match &config.bucket {
        Some(id) => Some(BucketId::parse(id).map_err(|bad| RunError::Config(bad.rule.into()))?),
        None => None,
    };
    if headwater_format::disk::is_portable_forced() {
        tracing::warn!("HEADWATER_TEST_PORTABLE is set: this is slower, and only for tests");
    }
    let prepared = prepare(config.clone())?;
    let webhooks =
        WebhookSender::new(&config, prepared.shares.webhooks).map_err(RunError::Certificate)?;
    let (traces, store) = (prepared.traces.clone(), config.store.durable_in.clone());
    let (metrics, shares) = (Arc::clone(&prepared.metrics), prepared.shares);
    let starter = Starter { config, clock, metrics, shares };
    // This thread accepts connections and waits for signals. The workers serve the connections.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(RunError::System)?;
    let shutdown = || {
        let _inside = runtime.enter();
        shutdown().map_err(RunError::System)
    };
    let audit_log = Arc::clone(&prepared.audit_log);
    let activation = Activation { bucket, webhooks, audit_log: Arc::clone(&audit_log) };
    let start = Start { prepared, starter, passed, activation };
    let served = match store {
        None => start.run_local(&runtime, ready, shutdown),
        Some(url) => start.run_in_cluster(url, &runtime, ready, shutdown()?),
    };
    // A standby's lookup of the owner's host cannot be cancelled.
    runtime.shutdown_background();
    audit_log.close();
    // Last, since no client waits for traces.
    traces.finish();
    served
}

/// Waits for the thread and resumes its panic, if any, in the caller.
pub(crate) fn join(thread: JoinHandle<Result<(), RunError>>) -> Result<(), RunError> {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Refuses settings with which the server does not start, and logs warnings.
///
/// # Errors
///
/// The rule that the settings break.
pub fn check_settings(config: &Config) -> Result<(), String> {
    if config.paused {
        tracing::warn!("started with --paused: no webhook, wake, retention rule or expiry runs");
    }
    if let Some(id) = &config.bucket {
        BucketId::parse(id).map_err(|bad| bad.rule)?;
    }
    if config.auth.is_none() && !config.insecure && !config.listen.ip().is_loopback() {
        return Err(format!(
            "{} is reachable from other machines, and without credentials everybody may do \
             everything: require credentials with --auth, or allow this with --insecure",
            config.listen
        ));
    }
    if let Some(rules) = &config.auth
        && let Some(jwt) = &rules.jwt
    {
        jwt.check(&rules.anonymous)?;
    }
    config.check_proxied_hosts()?;
    check_new_data_dir(&config.data_dir)?;
    config.store.check()
}

/// Checks the settings, and loads the certificates.
fn prepare(config: Config) -> Result<Prepared, RunError> {
    check_settings(&config).map_err(RunError::Config)?;
    if let Some(jwt) = config.auth.as_ref().and_then(|rules| rules.jwt.as_ref()) {
        jwt.check_ca().map_err(RunError::Config)?;
    }
    if config.auth.is_none() && config.allowed_hosts.is_none() {
        tracing::info!(
            "without credentials, any web page whose browser reaches the server can use it; \
             --allowed-hosts refuses pages of other sites"
        );
    }
    let shares =
        DescriptorLimits::of_this_process(&config, net::count()).map_err(RunError::Config)?;
    let traces = Traces::start(config.tls.is_some()).map_err(RunError::Config)?;
    let metrics = Arc::new(Metrics::new(route_names(), config.metrics_buckets_max));
    let certificates =
        config.tls.clone().map(|files| Certificates::load(files, Arc::clone(&metrics.certificate)));
    let certificates = certificates.transpose().map_err(RunError::Certificate)?;
    if let Some(files) = config.tls.as_ref().filter(|_| config.store.forwards()) {
        check_as_client(files).map_err(RunError::Certificate)?;
    }
    let audit_log = Arc::new(AuditLog::start(&config).map_err(RunError::Config)?);
    Ok(Prepared { config, shares, metrics, traces, audit_log, certificates })
}

/// What both kinds of start need.
struct Start {
    prepared: Prepared,
    starter: Starter,
    passed: Vec<TcpListener>,
    activation: Activation,
}

impl Start {
    /// Listens, and handles stop signals, only after recovery.
    fn run_local(
        self,
        runtime: &Runtime,
        ready: impl FnOnce(SocketAddr),
        shutdown: impl FnOnce() -> Result<ShutdownSignal, RunError>,
    ) -> Result<(), RunError> {
        let Self { prepared, starter, passed, activation } = self;
        let (backend, restored) = starter.start_local()?;
        let _needed = AbortOnPanic::new(THIS_THREAD);
        let served = runtime.block_on(async {
            let (engine, shutdown) = (Arc::clone(&backend.engine), shutdown()?);
            let sockets = Sockets::open(passed, prepared.config.listen).await?;
            let _notifier = activation.run(&engine, shutdown.ends_process()).await?;
            let frontend = Frontend::start(prepared, sockets, StartAs::Single(engine), shutdown)?;
            if let (Some(mark), Some(auth)) = (restored, frontend.service.app.access.auth()) {
                auth.hold_back_restored(mark);
            }
            frontend.serve(ready, std::future::pending()).await
        });
        match backend.stop() {
            // A start that has failed had no time for its replica.
            Err(RunError::Incomplete(..)) if served.is_err() => served,
            stopped => stopped.and(served),
        }
    }

    /// Starts the election last, so that a node that cannot serve fences nobody.
    fn run_in_cluster(
        self,
        store: StoreUrl,
        runtime: &Runtime,
        ready: impl FnOnce(SocketAddr),
        shutdown: ShutdownSignal,
    ) -> Result<(), RunError> {
        let Self { prepared, mut starter, passed, activation } = self;
        let _needed = AbortOnPanic::new(THIS_THREAD);
        let timeout = prepared.config.drain_timeout;
        let (mut election, mut backend, mut notifier, mut member) = (None, None, None, None);
        let served = runtime.block_on(async {
            let sockets = Sockets::open(passed, prepared.config.listen).await?;
            starter.config.listen = sockets.address;
            let cluster =
                Cluster::new(own_url(&starter)?, &starter.config).map_err(RunError::System)?;
            let (ends_process, standby) =
                (shutdown.ends_process(), StartAs::Member(Arc::clone(&cluster)));
            if ends_process {
                restart::enable();
            }
            let frontend = Frontend::start(prepared, sockets, standby, shutdown)?;
            let service = Arc::clone(&frontend.service);
            let (metrics, stop) = (Arc::clone(&starter.metrics), Arc::clone(&service.app.shutdown));
            let reports = membership::keep(
                Arc::clone(&cluster),
                Arc::clone(&service.app.config),
                metrics,
                Arc::clone(&stop),
            );
            member = Some(tokio::spawn(reports));
            let started = Election::start(starter, store, Arc::clone(&cluster), stop);
            let election = election.insert(started?);
            let promotion = async {
                let engine = &backend.insert(election.won().await?).engine;
                notifier = Some(activation.run(engine, ends_process).await?);
                service.promote(engine);
                splitting::start(engine, Arc::clone(&service));
                Ownership::start(engine, cluster, service);
                tracing::info!("serving as the owner");
                Ok(())
            };
            frontend.serve(ready, promotion).await
        });
        drop(notifier);
        let stopped = backend.or_else(|| election?.finish(timeout)).map_or(Ok(()), Backend::stop);
        // Last, so that it does not delay a failover.
        if let Some(member) = member {
            runtime.block_on(membership::wait_for_removal(member));
        }
        stopped.and(served)
    }
}

/// The URL that this node will write into its claim.
fn own_url(starter: &Starter) -> Result<NodeUrl, RunError> {
    let (url, config) = (starter.node().url, &starter.config);
    NodeUrl::parse(&url).filter(|url| url.is_https || config.tls.is_none()).ok_or_else(|| {
        RunError::Config(format!(
            "other nodes cannot reach this one at {url}: set --advertise-url {}://HOST:PORT",
            config.scheme()
        ))
    })
}

/// The steps between recovery and the first request.
struct Activation {
    bucket: Option<BucketId>,
    webhooks: WebhookSender,
    audit_log: Arc<AuditLog>,
}

impl Activation {
    async fn run(self, engine: &Arc<Engine>, ends_process: bool) -> Result<Notifier, RunError> {
        if ends_process {
            // The process ends with its server, so the engine is leaked on purpose. The operating
            // system frees its memory at once; freeing it stream by stream would take seconds.
            std::mem::forget(Arc::clone(engine));
        }
        self.audit_log.configure(engine);
        if let Some(bucket) = self.bucket {
            let recording = Recording::new(AuditRecord::local("create_bucket"));
            let pending = engine.writer.submit_with(
                &Command::CreateBucket(bucket, None),
                SubmitOptions::recorded(Some(&recording)),
            );
            // A bucket that exists already is fine.
            let _outcome: Outcome =
                pending.map_err(RunError::Bucket)?.wait().await.map_err(RunError::Bucket)?;
            self.audit_log.finish_recording(&recording, audit_log::Outcome::Applied);
        }
        Notifier::start(Arc::clone(engine), self.webhooks).map_err(RunError::System)
    }
}
