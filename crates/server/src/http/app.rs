//! The parts with which one worker serves requests. None of them has the engine, or knows whether
//! this node is a standby. Other functions take the parts that they use.

use std::sync::Arc;

use parking_lot::Mutex;

use super::access::ClockAndBuckets;
use super::snapshot_cache::SnapshotCache;
use super::sse_cache::Events;
use super::{Access, Bodies, Budgets, Encoders, Shutdown, Telemetry};
use crate::auth::BadKeys;
use crate::blocking::WorkerLoad;
use crate::cluster::Occupancy;
use crate::config::Config;
use crate::descriptors::DescriptorLimits;

pub(crate) struct App {
    pub(crate) config: Arc<Config>,
    pub(crate) access: Access,
    pub(crate) bodies: Bodies,
    pub(crate) budgets: Arc<Budgets>,
    pub(crate) encoders: Encoders,
    pub(crate) snapshots: Arc<SnapshotCache>,
    pub(crate) telemetry: Telemetry,
    pub(crate) shutdown: Arc<Shutdown>,
    pub(crate) events: Events,
    pub(crate) load: Arc<WorkerLoad>,
    /// Kept up to date only in a cluster.
    pub(crate) occupancy: Arc<Mutex<Occupancy>>,
}

impl App {
    pub(super) fn new(
        config: Config,
        shares: DescriptorLimits,
        telemetry: Telemetry,
        shutdown: Arc<Shutdown>,
        source: Arc<dyn ClockAndBuckets>,
    ) -> Result<Self, BadKeys> {
        let config = Arc::new(config);
        let access = Access::new(&config, shares, source, telemetry.worker())?;
        Ok(Self {
            bodies: Bodies::new(&config, &access),
            budgets: Arc::new(Budgets::new(&config, shares)),
            encoders: Encoders::new(config.encoders_max),
            snapshots: SnapshotCache::new(config.buffers.snapshot_cache_bytes),
            events: Events::default(),
            load: Arc::new(WorkerLoad::new(1)),
            occupancy: Arc::default(),
            config,
            access,
            telemetry,
            shutdown,
        })
    }

    /// The parts of another worker. Only its metrics, encoders and cached events are its own.
    pub(super) fn for_worker(&self, load: Arc<WorkerLoad>) -> Self {
        let telemetry = self.telemetry.for_worker();
        let access = self.access.for_worker(telemetry.worker());
        Self {
            config: Arc::clone(&self.config),
            bodies: self.bodies.for_worker(&access),
            budgets: Arc::clone(&self.budgets),
            encoders: self.encoders.for_worker(),
            snapshots: Arc::clone(&self.snapshots),
            shutdown: Arc::clone(&self.shutdown),
            occupancy: Arc::clone(&self.occupancy),
            events: Events::default(),
            access,
            telemetry,
            load,
        }
    }
}
