//! The thread that stands by until this node has become the owner, or drains.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use headwater_os::abort::AbortOnPanic;
use headwater_store_client::StoreUrl;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::backend::{Backend, Starter};
use super::candidate::Candidate;
use super::error::RunError;
use crate::http::Shutdown;
use crate::node::cluster::Cluster;

/// The running thread. It is never joined, since it may wait for a store that is away.
pub(super) struct Election {
    result: oneshot::Receiver<Result<Backend, RunError>>,
    /// Held from before a claim until the result is sent or the store is released.
    claiming: Arc<Mutex<()>>,
}

impl Election {
    pub(super) fn start(
        starter: Starter,
        url: StoreUrl,
        cluster: Arc<Cluster>,
        shutdown: Arc<Shutdown>,
    ) -> Result<Self, RunError> {
        let (sender, result) = oneshot::channel();
        let claiming = Arc::<Mutex<()>>::default();
        let election = Self { result, claiming: Arc::clone(&claiming) };
        let spawned = thread::Builder::new().name("election".to_owned()).spawn(move || {
            let _needed = AbortOnPanic::new("the election thread");
            let mut candidate = Candidate::new(url, cluster, shutdown, &claiming);
            if let Some(result) = candidate.run(starter).transpose() {
                let _server_has_ended = sender.send(result).is_err();
            }
        });
        spawned.map(|_detached| election).map_err(RunError::System)
    }

    /// Resolves when this node may serve as the owner, or cannot use the store.
    pub(super) async fn won(&mut self) -> Result<Backend, RunError> {
        match (&mut self.result).await {
            Ok(result) => result,
            Err(_draining) => std::future::pending().await,
        }
    }

    /// Waits after the drain until a failover in progress has released the store. Returns a
    /// backend that [`Self::won`] has not returned.
    pub(super) fn finish(mut self, timeout: Duration) -> Option<Backend> {
        if self.claiming.try_lock_for(timeout).is_none() {
            tracing::warn!("stopping in a failover; the next failover will be slower");
        }
        self.result.try_recv().ok()?.ok()
    }
}
