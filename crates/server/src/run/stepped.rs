//! A server for tests that does background work only when its caller asks for it.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, mpsc};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use headwater_engine::Engine;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use super::{Frontend, RunError, ShutdownSignal, Sockets, join, prepare};
use crate::config::Config;
use crate::dispatch::StartAs;
use crate::node::wake::webhook::WebhookSender;

/// How long the log writer waits for work before it checks whether the server has stopped.
const LOG_WRITER_WAIT: Duration = Duration::from_millis(5);

/// Serves HTTP on the caller's engine, and commits its log. The caller does the work of the
/// maintenance and notifier threads, so it knows when that work is complete.
pub struct SteppedServer {
    address: SocketAddr,
    engine: Arc<Engine>,
    webhooks: WebhookSender,
    runtime: Runtime,
    stop: oneshot::Sender<()>,
    log_writer: JoinHandle<Result<(), RunError>>,
}

impl SteppedServer {
    /// Returns once the server listens. Settings of the engine in `config` are ignored.
    pub fn start(config: &Config, engine: &Arc<Engine>) -> Result<Self, RunError> {
        let runtime =
            || Builder::new_current_thread().enable_all().build().map_err(RunError::System);
        let (prepared, accepting) = (prepare(config.clone())?, runtime()?);
        let ((stop, asked), (announce, listening)) = (oneshot::channel(), mpsc::sync_channel(1));
        let [served, committed, engine] = [engine; 3].map(Arc::clone);
        let frontend = thread::spawn(move || {
            accepting.block_on(async {
                let sockets = Sockets::open(Vec::new(), prepared.config.listen).await?;
                let shutdown = ShutdownSignal::Asked(Some(asked));
                let frontend =
                    Frontend::start(prepared, sockets, StartAs::Single(served), shutdown)?;
                let ready = |address| announce.send(address).unwrap_or_default();
                frontend.serve(ready, std::future::pending()).await
            })
        });
        let Ok(address) = listening.recv() else {
            join(frontend)?;
            return Err(RunError::System(io::Error::other("the server ended while it started")));
        };
        let log_writer = thread::spawn(move || {
            while !frontend.is_finished() {
                committed.store().wait_for_work(LOG_WRITER_WAIT);
                committed.commit().map_err(RunError::Seal)?;
            }
            join(frontend)
        });
        let webhooks = WebhookSender::new(config, 1).map_err(RunError::Certificate)?;
        Ok(Self { address, engine, webhooks, runtime: runtime()?, stop, log_writer })
    }

    /// The address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sends a webhook request, and records its result. Returns false if none was due.
    pub fn send_webhook(&self) -> bool {
        let Some(delivery) = self.engine.subscriptions.next_delivery() else { return false };
        self.runtime.block_on(self.webhooks.deliver(&self.engine, delivery));
        true
    }

    /// Stops without sealing the log. Unless the caller seals it, the next start is a recovery.
    pub fn stop(self) -> Result<(), RunError> {
        drop(self.stop);
        join(self.log_writer)
    }
}
