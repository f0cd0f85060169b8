//! Worker threads: one for each core, each with its own connections and async runtime. A connection
//! stays on its thread, so tasks never move, and waking one from its own thread takes no system
//! call.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use headwater_engine::WAKE_QUEUES_MAX;
use headwater_os::abort::AbortOnPanic;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use super::accept::{Accepted, ConnectionPermit};
use super::connection;
use super::connections::{ConnectionTable, ConnectionTimeouts};
use super::queue::Admission;
use super::waiting::serve_in_turn;
use crate::common::blocking::WorkerLoad;
use crate::common::certificates::Current;
use crate::common::metrics::OpenGuard;
use crate::dispatch::Service;

/// The longest interval between checks of a worker's connections. The runtime uses a system call to
/// wake the thread when a new timer is earlier than all others, even on the same thread. This
/// periodic timer is always early, so timers of requests avoid that call.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// How long idle connections still accept a request after the drain has begun.
const LAST_REQUESTS: Duration = Duration::from_millis(20);

/// The shortest timeout of a connection spans at least this many checks.
const CHECKS_PER_TIMEOUT: u32 = 8;

/// All workers.
pub(crate) struct Workers {
    workers: Vec<Worker>,
    /// Set to end all workers at once.
    cut: watch::Sender<bool>,
}

struct Worker {
    /// New connections. Permits limit their number.
    sockets: mpsc::UnboundedSender<Assigned>,
    /// The number of its connections, including those being handed over.
    load: Arc<WorkerLoad>,
    /// Resolves when the worker has drained.
    drained: oneshot::Receiver<()>,
    thread: JoinHandle<()>,
}

/// A new connection on its way to a worker.
struct Assigned {
    socket: std::net::TcpStream,
    permit: ConnectionPermit,
    admission: Admission,
}

/// The number of workers: one for each core, up to [`WAKE_QUEUES_MAX`].
pub(crate) fn count() -> usize {
    thread::available_parallelism().map_or(1, usize::from).min(WAKE_QUEUES_MAX)
}

impl Workers {
    /// Starts `count` threads. They end when the server drains and their connections have ended,
    /// or through [`Workers::stop`].
    pub(crate) fn start(
        service: &Service,
        count: usize,
        tls: Option<&Current>,
    ) -> io::Result<Self> {
        let (cut, is_cut) = watch::channel(false);
        let mut workers = Vec::with_capacity(count);
        for no in 0..count {
            let (sockets, receiver) = mpsc::unbounded_channel();
            let (drained_sender, drained) = oneshot::channel();
            let mut runtime = tokio::runtime::Builder::new_current_thread();
            // Blocking disk work runs on a pool that all workers share.
            let runtime = runtime.enable_all().max_blocking_threads(1).build()?;
            let load = Arc::new(WorkerLoad::new(count));
            let service = service.for_worker(Arc::clone(&load));
            let work = work(service, receiver, tls.cloned(), is_cut.clone(), drained_sender);
            let thread = thread::Builder::new().name(format!("worker-{no}")).spawn(move || {
                // If a worker ended, it would have the fewest connections and get every new one.
                let _needed = AbortOnPanic::new("a worker thread");
                runtime.block_on(work);
                // A standby's lookup of the owner's host cannot be cancelled.
                runtime.shutdown_background();
            })?;
            workers.push(Worker { sockets, load, drained, thread });
        }
        Ok(Self { workers, cut })
    }

    /// Gives a connection to the worker with the smallest load.
    pub(crate) fn serve(&self, Accepted { socket, permit, admission }: Accepted) {
        let idlest = self.workers.iter().min_by_key(|worker| worker.load.get());
        if let Some(worker) = idlest {
            let permit =
                ConnectionPermit::new(permit, admission.for_peers(), Arc::clone(&worker.load));
            // A worker that has ended accepts no connections.
            let _draining = worker.sockets.send(Assigned { socket, permit, admission }).is_err();
        }
    }

    /// Waits until every worker has drained.
    pub(crate) async fn drained(&mut self) {
        for worker in &mut self.workers {
            let _dropped = (&mut worker.drained).await.is_err();
        }
    }

    /// Ends the workers. Requests that still wait are aborted.
    pub(crate) fn stop(self) {
        self.cut.send_replace(true);
        for worker in self.workers {
            if worker.thread.join().is_err() {
                tracing::error!("a worker thread has panicked");
            }
        }
    }
}

/// Drops `drained` at the end of the drain.
async fn work(
    service: Arc<Service>,
    sockets: mpsc::UnboundedReceiver<Assigned>,
    tls: Option<Current>,
    mut cut: watch::Receiver<bool>,
    drained: oneshot::Sender<()>,
) {
    let table = Arc::<ConnectionTable>::default();
    // A task of its own, so that a commit does not poll anything else.
    let _pump = tokio::spawn(wake(Arc::clone(&service)));
    service.start_tasks();
    let serving = async {
        serve(&service, &table, sockets, tls).await;
        service.finish().await;
    };
    tokio::select! {
        () = serving => {}
        () = check_timeouts(&service, &table) => {}
        () = service.whole_read_cuts().for_each(|()| async { table.cut_whole_reads() }) => {}
        _ = cut.wait_for(|cut| *cut) => {}
    }
    drop(drained);
}

/// Runs the wake dispatcher. Without it, no write of this worker would be answered.
async fn wake(service: Arc<Service>) {
    let _needed = AbortOnPanic::new("the wake dispatcher of a worker thread");
    let Some(mut dispatcher) = service.engine().await.register_thread() else { return };
    poll_fn(|cx| {
        #[cfg(test)]
        headwater_os::abort::provoke::panic_at("wake");
        dispatcher.poll_unpin(cx)
    })
    .await;
}

/// Ends connections that have timed out, and clears the cache of SSE events.
async fn check_timeouts(service: &Arc<Service>, table: &ConnectionTable) {
    let config = &service.app.config;
    let (idle, head) = (config.idle_timeout, config.header_timeout);
    let sending = config.longest_response();
    let shortest = idle.min(head).min(sending);
    let every = (shortest / CHECKS_PER_TIMEOUT).clamp(Duration::from_millis(1), CHECK_INTERVAL_MAX);
    loop {
        tokio::time::sleep(every).await;
        #[cfg(test)]
        headwater_os::abort::provoke::panic_at("worker");
        table.check_timeouts(ConnectionTimeouts { idle, head, sending });
        service.free_unused();
    }
}

/// Serves connections until the server drains, then waits for them to end.
async fn serve(
    service: &Arc<Service>,
    table: &Arc<ConnectionTable>,
    mut sockets: mpsc::UnboundedReceiver<Assigned>,
    tls: Option<Current>,
) {
    let (mut connections, mut draining) = (JoinSet::new(), service.app.shutdown.draining());
    let begin = |connections: &mut JoinSet<()>, Assigned { socket, permit, admission }| {
        let socket = match tokio::net::TcpStream::from_std(socket) {
            Ok(socket) => socket,
            Err(error) => return tracing::warn!(%error, "cannot serve a connection"),
        };
        let run = |permit, counted| {
            connection(Arc::clone(service), Arc::clone(table), socket, permit, tls.clone(), counted)
        };
        match admission {
            Admission::Served(served) => {
                permit.admit(served);
                let counted = OpenGuard::connection(service.app.telemetry.worker());
                connections.spawn(run(permit, Some(counted)));
            }
            Admission::Waiting(turn) => {
                let connection = Box::pin(run(permit.clone(), None));
                connections.spawn(serve_in_turn(Arc::clone(service), turn, permit, connection));
            }
        }
    };
    loop {
        tokio::select! {
            _ = draining.wait_for(|draining| *draining) => break,
            Some(handed) = sockets.recv() => begin(&mut connections, handed),
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
        }
    }
    // Connections that were accepted earlier are still served.
    while let Ok(handed) = sockets.try_recv() {
        begin(&mut connections, handed);
    }
    drop(sockets);
    // Requests that are on their way to idle connections are still answered.
    tokio::time::sleep(LAST_REQUESTS).await;
    table.shut_down();
    let drain_timeout = service.app.config.drain_timeout;
    let ended = tokio::time::timeout(drain_timeout, async {
        while connections.join_next().await.is_some() {}
    });
    if ended.await.is_err() {
        tracing::warn!(
            open = connections.len(),
            "closing connections that are still open at the end of the drain"
        );
    }
}
