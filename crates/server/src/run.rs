//! Life cycle of one server: open the data directory, listen, serve, drain, seal the log.

mod backend;
mod candidate;
mod error;
mod store_tasks;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use headwater_core::command::Command;
use headwater_core::ids::BucketId;
use headwater_storage::OsDisk;
use listenfd::ListenFd;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{oneshot, watch};

use self::backend::Starter;
use self::candidate::Candidate;
pub use self::error::RunError;
use crate::abort::AbortOnPanic;
use crate::certificates::{ActiveTls, Certificates, ReloadSignal};
use crate::clock::{Clock, SystemClock};
use crate::config::Config;
use crate::descriptors::DescriptorLimits;
use crate::engine::{Engine, EngineError, Outcome};
use crate::http::{App, Traces, route_names};
use crate::memory;
use crate::metrics::Metrics;
use crate::net::{self, Acceptor, Workers};
use crate::notifier::Notifier;
use crate::wake::webhook::WebhookSender;

/// How long connections are still accepted after the drain has begun.
const LAST_CONNECTIONS: Duration = Duration::from_millis(10);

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
    let passed = passed_sockets()?;
    let addresses: io::Result<Vec<_>> = passed.iter().map(TcpListener::local_addr).collect();
    let addresses = addresses.map_err(RunError::System)?;
    // Prefer an address beyond loopback: it is the one that requires credentials.
    let listen = addresses.into_iter().min_by_key(|address| address.ip().is_loopback());
    let config = Config { listen: listen.unwrap_or(config.listen), ..config };
    let clock = Box::new(SystemClock::new());
    run_until(config, passed, clock, ready, || Signals::new().map(ShutdownSignal::Signals))
}

/// The sockets that systemd passes to this process, if any (`sd_listen_fds(3)`).
fn passed_sockets() -> Result<Vec<TcpListener>, RunError> {
    let mut passed = ListenFd::from_env();
    let sockets = (0..passed.len()).filter_map(|no| passed.take_tcp_listener(no).transpose());
    sockets.collect::<io::Result<_>>().map_err(|error| {
        RunError::Config(format!("a socket passed by systemd cannot be used: {error}"))
    })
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
    let config = memory::fit(config);
    let bucket = match &config.bucket {
        Some(id) => Some(BucketId::parse(id).map_err(|bad| RunError::Config(bad.rule.into()))?),
        None => None,
    };
    if config.auth.is_none() && !config.insecure && !config.listen.ip().is_loopback() {
        return Err(RunError::Config(format!(
            "{} is reachable from other machines, and without credentials everybody may do \
             everything: require credentials with --auth, or allow this with --insecure",
            config.listen
        )));
    }
    if config.auth.is_none() && config.allowed_hosts.is_none() {
        tracing::info!(
            "without credentials, any web page opened in a browser on this machine can use the \
             server; --allowed-hosts localhost refuses pages of other sites"
        );
    }
    config.store.check().map_err(RunError::Config)?;
    let shares =
        DescriptorLimits::of_this_process(&config, net::count()).map_err(RunError::Config)?;
    let traces = Traces::start(config.tls.is_some()).map_err(RunError::Config)?;
    let metrics = Arc::new(Metrics::new(route_names(), config.metrics_buckets_max));
    let certificates =
        config.tls.clone().map(|files| Certificates::load(files, Arc::clone(&metrics.certificate)));
    let certificates = certificates.transpose().map_err(RunError::Certificate)?;
    let starter = Starter { config: config.clone(), clock, metrics: Arc::clone(&metrics), shares };
    let backend = match &config.store.durable_in {
        None => starter.start_local()?,
        Some(url) => {
            let mut candidate = Candidate::join(starter, url)?;
            loop {
                match candidate.try_claim()? {
                    Some(owner) => break candidate.promote(&owner)?,
                    None => candidate.watch()?,
                }
            }
        }
    };
    let engine = Arc::clone(&backend.engine);
    // This thread accepts connections and waits for signals. The workers serve the connections.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(RunError::System)?;
    // If this thread panicked, the workers would go on, but no new connection would be accepted.
    let _needed = AbortOnPanic::new("the thread that accepts connections");
    let served = runtime.block_on(async {
        let shutdown = shutdown().map_err(RunError::System)?;
        if matches!(shutdown, ShutdownSignal::Signals(_)) {
            // The process ends with its server, so the engine is leaked on purpose. The operating
            // system frees its memory at once; freeing it stream by stream would take seconds.
            std::mem::forget(Arc::clone(&engine));
        }
        if let Some(bucket) = bucket {
            create(&engine, bucket).await.map_err(RunError::Bucket)?;
        }
        let opened = Opened { engine, config, passed, shares, metrics, traces: traces.clone() };
        serve(opened, certificates, ready, shutdown).await
    });
    backend.stop()?;
    // Last, since no client waits for traces.
    traces.finish();
    served
}

/// How often the process checks whether it was paused, and the shortest pause that is reported.
const PAUSE_LOOK: Duration = Duration::from_millis(500);
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// How often the owner of an object store checks whether its lease has run out.
const LEASE_LOOK: Duration = Duration::from_millis(200);

/// The parts of a server that exist before it listens.
struct Opened {
    engine: Arc<Engine>,
    config: Config,
    passed: Vec<TcpListener>,
    shares: DescriptorLimits,
    metrics: Arc<Metrics>,
    traces: Traces,
}

async fn serve(
    Opened { engine, config, passed, shares, metrics, traces }: Opened,
    mut certificates: Option<Certificates>,
    ready: impl FnOnce(SocketAddr),
    mut shutdown: ShutdownSignal,
) -> Result<(), RunError> {
    let address = config.listen;
    let refused = |error| RunError::Listen(address, error);
    // Sockets passed by systemd stay open when this process ends.
    let outlives = !passed.is_empty();
    let mut listeners = Vec::new();
    for socket in passed {
        socket.set_nonblocking(true).map_err(refused)?;
        listeners.push(tokio::net::TcpListener::from_std(socket).map_err(refused)?);
    }
    let mut address = address;
    if listeners.is_empty() {
        let listener = tokio::net::TcpListener::bind(address).await.map_err(refused)?;
        address = listener.local_addr().map_err(refused)?;
        listeners.push(listener);
    }
    let (drain, draining) = watch::channel(false);
    let config = Config { listen: address, ..config };
    let app = App::new(engine, config, shares, metrics, traces, draining.clone());
    let app = app.map_err(|bad_keys| RunError::Config(bad_keys.to_string()))?;
    let sender = WebhookSender::new(&app.config).map_err(RunError::Certificate)?;
    let notifier = Notifier::start(Arc::clone(&app.engine), sender).map_err(RunError::System)?;
    let mut acceptor = Acceptor::new(listeners, app.shares.connections);
    let tls = certificates.as_ref().map(Certificates::current);
    let mut workers =
        Workers::start(&app, shares.workers, tls.as_ref(), &draining).map_err(RunError::System)?;
    let asked = shutdown.reload_signal(tls.is_some()).map_err(RunError::System)?;
    if let Some(certificates) = &mut certificates {
        certificates.start_renewal().map_err(RunError::Certificate)?;
    }
    let accepting = async {
        loop {
            #[cfg(test)]
            crate::abort::provoke::panic_at("accept");
            workers.serve(acceptor.accept().await);
        }
    };
    let announcing = async {
        if let Some(mut tls) = tls {
            if !tls.borrow().is_ready() {
                tracing::info!(%address, "waiting for the first certificate to serve clients");
            }
            let _for_ever = tls.wait_for(ActiveTls::is_ready).await.is_err();
        }
        tracing::info!(%address, "listening");
        ready(address);
        std::future::pending::<()>().await;
    };
    // Runs until the server ends.
    let mut serving = Box::pin(async {
        tokio::select! {
            () = accepting => {}
            () = follow(certificates, asked) => {}
            () = announcing => {}
            () = watch_for_pauses(&app.metrics) => {}
            () = watch_lease(&app.engine, &drain), if app.engine.store().is_remote() => {}
        }
    });
    let mut is_forced = tokio::select! {
        is_forced = until_drain(&app, &mut shutdown) => is_forced,
        () = &mut serving => false,
    };
    tracing::info!("draining");
    if !outlives {
        // Connections that the kernel has accepted already are still served. The runtime reports
        // them only when it is polled again.
        let _for_ever = tokio::time::timeout(LAST_CONNECTIONS, &mut serving).await.is_err();
    }
    drop(serving);
    while !outlives && let Some(connected) = acceptor.accept_now() {
        workers.serve(connected);
    }
    drain.send_replace(true);
    drop(acceptor);
    if !is_forced {
        tokio::select! {
            () = workers.drained() => {}
            _ = shutdown.next() => is_forced = true,
        }
    }
    if is_forced {
        tracing::warn!("received a second stop signal: stopping at once");
    }
    // Requests that still wait are cut here: nothing may be written to the log after its seal.
    workers.stop();
    drop(notifier);
    Ok(())
}

/// Waits for a stop signal, then for the shutdown delay, in which load balancers see that the
/// server is not ready. Returns true after a second stop signal.
async fn until_drain(app: &App, shutdown: &mut ShutdownSignal) -> bool {
    let delay = app.config.shutdown_delay;
    if shutdown.next().await != ShutdownKind::Delayed || delay.is_zero() {
        return false;
    }
    tracing::info!(?delay, "shutdown requested: not ready, requests are still served");
    app.is_stopping.store(true, Ordering::Relaxed);
    let waiting = async {
        tokio::time::sleep(delay / 2).await;
        app.is_closing.store(true, Ordering::Relaxed);
        tokio::time::sleep(delay / 2).await;
    };
    tokio::select! {
        _ = shutdown.next() => true,
        () = waiting => false,
    }
}

/// Logs and counts pauses of the whole process: it lacked memory or CPU time, its machine was
/// migrated, or it was suspended. Never returns.
async fn watch_for_pauses(metrics: &Metrics) {
    loop {
        let began = Instant::now();
        tokio::time::sleep(PAUSE_LOOK).await;
        let paused = began.elapsed().saturating_sub(PAUSE_LOOK);
        if paused >= PAUSE_MIN {
            let ms = u64::try_from(paused.as_millis()).unwrap_or(u64::MAX);
            metrics.paused_ms.add(ms);
            tracing::warn!(?paused, "the whole process was paused");
        }
    }
}

/// Wakes the live readers while the lease has run out, so that they end. Never returns.
async fn watch_lease(engine: &Engine, drain: &watch::Sender<bool>) {
    loop {
        tokio::time::sleep(LEASE_LOOK).await;
        drain.send_if_modified(|_| engine.lacks_lease());
    }
}

/// Reloads the certificates when their files change. Never returns.
async fn follow(certificates: Option<Certificates>, asked: ReloadSignal) {
    if let Some(certificates) = certificates {
        certificates.follow(asked).await;
    }
    std::future::pending::<()>().await;
}

async fn create(engine: &Engine, bucket: BucketId) -> Result<(), EngineError> {
    // A bucket that exists already is fine.
    let _outcome: Outcome = engine.submit(&Command::CreateBucket(bucket, None))?.wait().await?;
    Ok(())
}

/// The source of stop requests. The first one drains the server, the second cuts off the remaining
/// requests.
pub(crate) enum ShutdownSignal {
    /// Signals of the operating system.
    Signals(Signals),
    /// The program that embeds the server. `None` after its request.
    Asked(Option<oneshot::Receiver<()>>),
}

impl ShutdownSignal {
    /// The signal that makes a server with certificates reload them.
    fn reload_signal(&self, has_certificates: bool) -> io::Result<ReloadSignal> {
        match self {
            Self::Signals(_) if has_certificates => ReloadSignal::by_signal(),
            Self::Signals(_) | Self::Asked(_) => Ok(ReloadSignal::never()),
        }
    }

    async fn next(&mut self) -> ShutdownKind {
        match self {
            Self::Signals(signals) => signals.next().await,
            Self::Asked(asked) => {
                match asked.take() {
                    // A dropped sender counts as a request to stop.
                    Some(asked) => drop(asked.await),
                    None => std::future::pending().await,
                }
                ShutdownKind::Immediate
            }
        }
    }
}

/// How a server should stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ShutdownKind {
    /// After the shutdown delay, at SIGTERM. Load balancers may still send requests for a short
    /// time.
    Delayed,
    /// At once, at SIGINT or for an embedding program, since somebody waits for the end.
    Immediate,
}

/// SIGTERM and SIGINT.
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn new() -> io::Result<Self> {
        let (terminate, interrupt) = (SignalKind::terminate(), SignalKind::interrupt());
        Ok(Self { terminate: signal(terminate)?, interrupt: signal(interrupt)? })
    }

    async fn next(&mut self) -> ShutdownKind {
        tokio::select! {
            _ = self.terminate.recv() => ShutdownKind::Delayed,
            _ = self.interrupt.recv() => ShutdownKind::Immediate,
        }
    }
}

/// Ignores signals whose default action would end the process:
/// - SIGHUP, sent when a terminal closes;
/// - SIGUSR1 and SIGUSR2, sent by tools that want log files reopened;
/// - SIGXFSZ, sent when a file reaches `ulimit -f` (the write then fails).
///
/// Other handlers may react to them, for instance by reloading certificates.
fn outlive_signals() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let _inside = runtime.enter();
    let too_long = SignalKind::from_raw(rustix::process::Signal::XFSZ.as_raw());
    let harmless =
        [SignalKind::hangup(), SignalKind::user_defined1(), SignalKind::user_defined2(), too_long];
    // Once tokio has installed a handler, the default action never returns.
    harmless.into_iter().try_for_each(|kind| signal(kind).map(drop))
}
