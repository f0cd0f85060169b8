//! What the handlers of the owner's routes get. It exists only on a node that has an engine.

pub(crate) mod audit_log;
pub(crate) mod disk_status;
mod lookup;
pub(crate) mod members;

use std::sync::Arc;
use std::time::Duration;

use headwater_core::state::ClockStep;
use headwater_engine::Engine;
use headwater_replication::Status;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

use self::disk_status::DiskStatus;
use self::members::Members;
use super::EngineHandle;
use super::held_batches::HeldBatches;
use crate::common::blocking::WorkerLoad;
use crate::common::limits::{Turn, Turns};
use crate::config::Config;
use crate::http::Failure;
use crate::http::Telemetry;
use crate::http::response::blocking::blocking;
use crate::node::audit_log::AuditLog;

/// How long a request waits for earlier scans.
const SCAN_WAIT_MAX: Duration = Duration::from_secs(10);

/// The last read of the store, and when it ended. Requests that arrive during a read share it.
type LastStatus = Option<(Instant, Result<Status, String>)>;

/// The engine of the owner, as one worker uses it.
#[derive(Clone)]
pub(crate) struct OwnerHandle {
    pub(crate) engine: Arc<Engine>,
    /// The calls that also work on other nodes.
    pub(crate) handle: EngineHandle,
    state: Arc<OwnerState>,
}

/// What the workers of an owner share besides the engine.
pub(crate) struct OwnerState {
    audit_log: Arc<AuditLog>,
    held_batches: Arc<HeldBatches>,
    members: Members,
    /// Each scan keeps a core busy.
    scans: Turns,
    large_subscription: Turns,
    store_status: Arc<Mutex<LastStatus>>,
    disk_status: DiskStatus,
}

impl OwnerState {
    pub(crate) fn new(audit_log: Arc<AuditLog>, held_batches: HeldBatches) -> Arc<Self> {
        Arc::new(Self {
            audit_log,
            held_batches: held_batches.into(),
            members: Members::default(),
            scans: Turns::default(),
            large_subscription: Turns::default(),
            store_status: Arc::default(),
            disk_status: DiskStatus::default(),
        })
    }
}

impl OwnerHandle {
    pub(crate) fn new(
        config: &Arc<Config>,
        telemetry: &Telemetry,
        load: &Arc<WorkerLoad>,
        engine: &Arc<Engine>,
        state: &Arc<OwnerState>,
    ) -> Self {
        let handle = EngineHandle::local(
            config,
            telemetry.clone(),
            Arc::clone(load),
            Arc::clone(engine),
            Arc::clone(&state.held_batches),
        );
        Self { engine: Arc::clone(engine), handle, state: Arc::clone(state) }
    }

    pub(crate) fn audit_log(&self) -> &AuditLog {
        &self.state.audit_log
    }

    pub(crate) fn held_batches(&self) -> &HeldBatches {
        &self.state.held_batches
    }

    pub(crate) fn disk_status(&self) -> &DiskStatus {
        &self.state.disk_status
    }

    pub(crate) fn members(&self) -> &Members {
        &self.state.members
    }

    /// Held while the cursors of a new subscription with many streams are collected. This limits
    /// their memory.
    pub(crate) async fn large_subscription(&self, bucket: &str) -> Turn {
        self.state.large_subscription.wait(self.handle.tenant(bucket)).await
    }

    pub(crate) async fn last_store_status(&self) -> OwnedMutexGuard<LastStatus> {
        Arc::clone(&self.state.store_status).lock_owned().await
    }

    /// Runs a scan of all streams for a request on `bucket`, when earlier ones have ended.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        bucket: &str,
        scan: impl FnOnce(&Engine) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let turn = self.state.scans.wait(self.handle.tenant(bucket));
        let Ok(permit) = tokio::time::timeout(SCAN_WAIT_MAX, turn).await else {
            let detail = "Too many requests wait for a scan of all streams.";
            return Err(Failure::busy(detail, 1));
        };
        let engine = Arc::clone(&self.engine);
        blocking(move || {
            let _until_done = permit;
            Ok(scan(&engine))
        })
        .await
    }

    /// Makes all counts exact, step by step, so that other requests are served in between.
    pub(crate) async fn settle_counts(&self) {
        while self.engine.expiry.settle_counts() {
            tokio::task::yield_now().await;
        }
    }

    /// The clock steps for [`wall_at`], since clients get times of the wall clock.
    pub(crate) async fn clock_steps(&self) -> Result<Vec<ClockStep>, Failure> {
        Ok(self.engine.clock_steps().wait().await??)
    }
}
