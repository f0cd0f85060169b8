//! What the owner of a large state does between SIGTERM and its drain. It still serves, so writers
//! wait for none of it.

use std::time::Duration;

use headwater_engine::{Engine, Preparedness, Remote};
use tokio::time::{sleep, timeout};

use crate::node::cluster::Cluster;

/// The longest time by which this delays the drain. With the default drain, the process then ends
/// before Docker kills it after 10 s.
const WAIT_MAX: Duration = Duration::from_secs(5);

const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Waits for the standbys that are preparing the state. If none has it then, writes a checkpoint.
pub(super) async fn prepare(cluster: &Cluster) {
    let Some(engine) = cluster.engine().filter(|engine| engine.is_slow_to_recover()) else {
        return;
    };
    let successors = &cluster.successors;
    successors.prefer_prepared();
    let preparing = async {
        if successors.has_one(Preparedness::Preparing) {
            tracing::info!("serving until a standby has prepared the state");
            wait_until(|| !successors.has_one(Preparedness::Preparing)).await;
        }
        if !successors.has_one(Preparedness::Prepared) {
            write_checkpoint(engine).await;
        }
    };
    if timeout(WAIT_MAX, preparing).await.is_err() {
        tracing::warn!("stopping before the successor is ready; the failover may be slower");
    }
}

async fn write_checkpoint(engine: &Engine) {
    let Some(Remote::Owner(owner)) = engine.remote() else { return };
    // Neither a disk nor a store that refuses files would take the checkpoint.
    let is_stuck = || {
        engine.store().check_writable().is_err()
            || !engine.log.reaches_store()
            || owner.health().is_blocked
    };
    if !is_stuck() && engine.request_checkpoint_for_successor() {
        tracing::info!("serving until the store has a checkpoint for the successor");
        wait_until(|| !engine.checkpoints.is_requested() || is_stuck()).await;
        let is_published = owner.watch_publication();
        wait_until(|| is_published() || is_stuck()).await;
    }
}

async fn wait_until(is_done: impl Fn() -> bool) {
    while !is_done() {
        sleep(CHECK_INTERVAL).await;
    }
}
