//! The part of a server that clients see: it accepts connections, serves them, and drains or
//! restarts.

mod quota_warnings;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_os::log;
use tokio::sync::watch;

use super::error::{RunError, exit_stopped};
use super::restart::{self, NextRun};
use super::signals::{ShutdownKind, ShutdownSignal};
use super::sockets::Sockets;
use super::{hand_over, systemd};
use crate::common::certificates::{ActiveTls, Certificates, Current, ReloadSignal};
use crate::common::metrics::Metrics;
use crate::config::Config;
use crate::config::descriptors::DescriptorLimits;
use crate::config::memory::{MemoryPlan, cache_growth, container};
use crate::dispatch::{Service, StartAs};
use crate::http::{Shutdown, Telemetry, Traces};
use crate::net::{Acceptor, Workers};
use crate::node::audit_log::AuditLog;

/// How long connections are still accepted after the drain has begun.
const LAST_CONNECTIONS: Duration = Duration::from_millis(10);

/// How long requests in flight may take to get their responses before a restart.
const RESTART_DRAIN: Duration = Duration::from_secs(1);

/// How often the process checks whether it was paused, and the shortest pause that is reported.
const PAUSE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// How often the server checks the age of the running commit, and the age that is reported.
const COMMIT_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const COMMIT_AGE_REPORTED: Duration = Duration::from_secs(5);

/// How often the server checks whether to store the number of dropped records.
const DROP_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How often the owner of an object store checks whether its lease is lost.
const LEASE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// The parts of a server that exist before it listens.
pub(super) struct Prepared {
    pub(super) config: Config,
    pub(super) shares: DescriptorLimits,
    pub(super) metrics: Arc<Metrics>,
    pub(super) traces: Traces,
    pub(super) audit_log: Arc<AuditLog>,
    pub(super) certificates: Option<Certificates>,
}

/// Running workers, and the sockets whose connections they will get.
pub(super) struct Frontend {
    pub(super) service: Arc<Service>,
    acceptor: Acceptor,
    connections_max: usize,
    has_passed_sockets: bool,
    workers: Workers,
    certificates: Option<Certificates>,
    reload: ReloadSignal,
    shutdown: ShutdownSignal,
    drain: watch::Sender<bool>,
}

impl Frontend {
    /// Starts the workers.
    pub(super) fn start(
        Prepared { config, shares, metrics, traces, audit_log, mut certificates }: Prepared,
        sockets: Sockets,
        start: StartAs,
        shutdown: ShutdownSignal,
    ) -> Result<Self, RunError> {
        let (drain, draining) = watch::channel(false);
        let config = Config { listen: sockets.address, ..config };
        let tls = certificates.as_ref().map(Certificates::current);
        let (telemetry, stop) = (Telemetry::new(metrics, traces), Shutdown::new(draining));
        let service = Service::new(start, config, shares, telemetry, audit_log, stop, tls.clone());
        let service = service.map_err(|bad_keys| RunError::Config(bad_keys.to_string()))?;
        let acceptor = Acceptor::new(sockets.listeners, shares);
        let workers =
            Workers::start(&service, shares.workers, tls.as_ref()).map_err(RunError::System)?;
        let reload = shutdown.reload_signal(tls.is_some()).map_err(RunError::System)?;
        if let Some(certificates) = &mut certificates {
            certificates.start_renewal().map_err(RunError::Certificate)?;
        }
        let has_passed_sockets = sockets.are_passed;
        Ok(Self {
            service,
            acceptor,
            connections_max: shares.connections,
            has_passed_sockets,
            workers,
            certificates,
            reload,
            shutdown,
            drain,
        })
    }

    /// Serves until a stop signal comes or `promotion` fails, and then drains. Does not return
    /// if a restart is requested before that.
    pub(super) async fn serve(
        mut self,
        ready: impl FnOnce(SocketAddr),
        promotion: impl Future<Output = Result<(), RunError>>,
    ) -> Result<(), RunError> {
        let (service, tls) = (&self.service, self.certificates.as_ref().map(Certificates::current));
        let metrics = service.app.telemetry.metrics();
        let accepting = async {
            loop {
                #[cfg(test)]
                headwater_os::abort::provoke::panic_at("accept");
                self.workers.serve(self.acceptor.accept().await);
            }
        };
        let is_in_cluster = service.app.config.store.durable_in.is_some();
        // Runs until the server ends.
        let mut serving = Box::pin(async {
            tokio::select! {
                () = accepting => {}
                () = follow(self.certificates, self.reload) => {}
                () = announce(service, tls, ready) => {}
                () = notify_systemd(service) => {}
                () = service.monitor_owner() => {}
                () = service.watch_room(self.connections_max) => {}
                () = metrics.keep_history() => {}
                () = report_dropped_audit_records(service) => {}
                () = watch_for_pauses(metrics) => {}
                () = watch_commits(service) => {}
                () = watch_quotas(service) => {}
                () = resize_tail_cache(service) => {}
                () = watch_lease(service), if is_in_cluster => {}
            }
        });
        let (is_forced, result) = tokio::select! {
            is_forced = until_drain(service, &mut self.shutdown) => (is_forced, Ok(())),
            Err(error) = promotion => (false, Err(error)),
            () = restart::requested() => (false, Ok(())),
            () = &mut serving => (false, Ok(())),
        };
        if result.as_ref().err().map_or_else(restart::is_requested, RunError::request_restart) {
            drop(serving);
            self.drain.send_replace(true);
            service.app.shutdown.end_live_reads();
            let next = NextRun::new(&self.acceptor.sockets(), self.has_passed_sockets);
            match exec_after_drain(next, self.workers, self.shutdown).await {
                Ok(()) => tracing::info!("received a stop signal: stopping instead of restarting"),
                Err(error) => tracing::error!(%error, "cannot restart; the process stops"),
            }
            exit_stopped();
        }
        restart::disable();
        tracing::info!("draining");
        if !self.has_passed_sockets {
            // Connections that the kernel has accepted already are still served. The runtime
            // reports them only when it is polled again.
            let _for_ever = tokio::time::timeout(LAST_CONNECTIONS, &mut serving).await.is_err();
        }
        drop(serving);
        while !self.has_passed_sockets
            && let Some(connected) = self.acceptor.accept_now()
        {
            self.workers.serve(connected);
        }
        drop(self.acceptor);
        self.drain.send_replace(true);
        service.app.shutdown.end_live_reads();
        stop_workers(self.workers, self.shutdown, is_forced).await;
        service.report_dropped_audit_records(true);
        result
    }
}

/// Replaces the process after a short drain. Returns `Ok` if a stop signal prevents that.
async fn exec_after_drain(
    next: io::Result<NextRun>,
    mut workers: Workers,
    mut shutdown: ShutdownSignal,
) -> io::Result<()> {
    let next = next?;
    let draining = async {
        let _cut_off = tokio::time::timeout(RESTART_DRAIN, workers.drained()).await.is_err();
        tokio::time::sleep_until(restart::earliest().into()).await;
        log::flush();
        // The runtime reports a signal only when it is polled again.
        tokio::task::yield_now().await;
    };
    tokio::select! {
        biased;
        _ = shutdown.next() => Ok(()),
        () = draining => Err(next.exec()),
    }
}

/// Stops the workers when they have drained, or after a second stop signal.
async fn stop_workers(mut workers: Workers, mut shutdown: ShutdownSignal, mut is_forced: bool) {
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
}

/// Calls `ready` when clients are served, by this node or through it. Never returns.
async fn announce(service: &Service, tls: Option<Current>, ready: impl FnOnce(SocketAddr)) {
    let address = service.app.config.listen;
    service.started().await;
    if let Some(mut tls) = tls {
        if !tls.borrow().is_ready() {
            tracing::info!(%address, "waiting for the first certificate to serve clients");
        }
        let _for_ever = tls.wait_for(ActiveTls::is_ready).await.is_err();
    }
    tracing::info!(%address, "listening");
    ready(address);
    std::future::pending::<()>().await;
}

/// Ends the start of the unit. Unlike [`announce`], it does not wait for a first certificate, which
/// may depend on units that start later. Never returns.
async fn notify_systemd(service: &Service) {
    service.started().await;
    if let Some(cluster) = service.cluster() {
        cluster.wait_for_first_uplink().await;
    }
    systemd::ready();
    std::future::pending::<()>().await;
}

/// Waits for a stop signal, then for the shutdown delay, in which load balancers see that the
/// server is not ready, and for the successor of an owner. Returns true after a second stop signal.
async fn until_drain(service: &Arc<Service>, shutdown: &mut ShutdownSignal) -> bool {
    let delay = service.app.config.shutdown_delay;
    let kind = shutdown.next().await;
    systemd::stopping();
    restart::disable();
    if kind != ShutdownKind::Delayed || !service.may_have_been_ready() {
        return false;
    }
    let for_load_balancers = async {
        if !delay.is_zero() {
            tracing::info!(?delay, "shutdown requested: not ready, requests are still served");
            service.app.shutdown.delay(delay).await;
        }
    };
    let for_successor = async {
        if let Some(cluster) = service.cluster() {
            hand_over::prepare(cluster).await;
        }
    };
    tokio::select! {
        biased;
        _ = async { tokio::join!(for_load_balancers, for_successor) } => false,
        _ = shutdown.next() => true,
    }
}

/// Logs and counts pauses of the whole process: it lacked memory or CPU time, its machine was
/// migrated, or it was suspended. Never returns.
async fn watch_for_pauses(metrics: &Metrics) {
    loop {
        let began = Instant::now();
        tokio::time::sleep(PAUSE_CHECK_INTERVAL).await;
        let paused = began.elapsed().saturating_sub(PAUSE_CHECK_INTERVAL);
        if paused >= PAUSE_MIN {
            let ms = u64::try_from(paused.as_millis()).unwrap_or(u64::MAX);
            metrics.paused_ms.add(ms);
            tracing::warn!(?paused, "the whole process was paused");
        }
    }
}

/// Logs a commit that does not end, and then its end. Never returns.
async fn watch_commits(service: &Arc<Service>) {
    let engine = service.engine().await;
    let waits_for = if engine.store().is_remote() { "the disk or the store" } else { "the disk" };
    let mut was_stuck = false;
    loop {
        tokio::time::sleep(COMMIT_CHECK_INTERVAL).await;
        let age = engine.commit_age();
        let is_stuck = age >= COMMIT_AGE_REPORTED;
        if is_stuck && !was_stuck {
            tracing::warn!(?age, "a commit does not end: all writes wait for {waits_for}");
        } else if was_stuck && !is_stuck {
            tracing::info!("the commit has ended, and writes go on");
        }
        was_stuck = is_stuck;
    }
}

/// Wakes the live readers while the lease is lost, so that they end. Never returns.
async fn watch_lease(service: &Arc<Service>) {
    let engine = service.engine().await;
    loop {
        tokio::time::sleep(LEASE_CHECK_INTERVAL).await;
        if engine.log.has_lost_lease() {
            service.app.shutdown.wake_live_reads();
        }
    }
}

/// Never returns.
async fn watch_quotas(service: &Arc<Service>) {
    let quotas = service.app.config.limits.quotas;
    let of_streams = async { quota_warnings::watch(service.engine().await, quotas).await };
    // Under the limit of a container, the kernel lets no process take more.
    let of_setting = quotas.memory.filter(|quota| !quota.covers_all_state);
    let of_process = quota_warnings::watch_process(of_setting, service.app.config.strict_memory);
    let segments_max = MemoryPlan::of_this_process(&service.app.config).segments_max;
    let of_segments =
        async { quota_warnings::watch_segments(service.engine().await, segments_max).await };
    let of_container =
        async { container::follow_limit(service.engine().await, &service.app.config).await };
    tokio::join!(
        of_streams,
        of_segments,
        of_process,
        of_container,
        quota_warnings::watch_memory_high()
    );
}

/// Never returns.
async fn resize_tail_cache(service: &Service) {
    cache_growth::follow_available_memory(service.engine().await, &service.app.config).await;
    std::future::pending::<()>().await;
}

/// Stores the number of dropped records from time to time. Never returns.
async fn report_dropped_audit_records(service: &Service) {
    loop {
        tokio::time::sleep(DROP_CHECK_INTERVAL).await;
        service.report_dropped_audit_records(false);
    }
}

/// Reloads the certificates when their files change. Never returns.
async fn follow(certificates: Option<Certificates>, asked: ReloadSignal) {
    if let Some(certificates) = certificates {
        certificates.follow(asked).await;
    }
    std::future::pending::<()>().await;
}
