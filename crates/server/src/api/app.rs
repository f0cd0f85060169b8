//! The parts with which one worker serves requests. None of them has the engine, or knows whether
//! this node is a standby. Other functions take the parts that they use.

use std::sync::Arc;

use parking_lot::Mutex;

use super::sse_cache::Events;
use crate::auth::BadKeys;
use crate::common::blocking::WorkerLoad;
use crate::config::Config;
use crate::config::descriptors::DescriptorLimits;
use crate::http::access::ClockAndBuckets;
use crate::http::{Access, Bodies, Budgets, Encoders, Head, Shutdown, Telemetry};
use crate::node::cluster::Occupancy;
use crate::node::permissions::scope_streams::ScopeStreamReader;
use crate::node::read_cache::ReadCache;
use crate::node::{EngineHandle, Permissions};

pub(crate) struct App {
    pub(crate) config: Arc<Config>,
    pub(crate) access: Access,
    pub(crate) bodies: Bodies,
    pub(crate) budgets: Arc<Budgets>,
    pub(crate) encoders: Encoders,
    pub(crate) scope_streams: ScopeStreamReader,
    pub(crate) read_cache: Arc<ReadCache>,
    pub(crate) telemetry: Telemetry,
    pub(crate) shutdown: Arc<Shutdown>,
    pub(crate) events: Events,
    pub(crate) load: Arc<WorkerLoad>,
    /// Kept up to date only in a cluster.
    pub(crate) occupancy: Arc<Mutex<Occupancy>>,
}

impl App {
    pub(crate) fn new(
        config: Config,
        shares: DescriptorLimits,
        telemetry: Telemetry,
        shutdown: Arc<Shutdown>,
        source: Arc<dyn ClockAndBuckets>,
    ) -> Result<Self, BadKeys> {
        let config = Arc::new(config);
        let access = Access::new(&config, shares, source, telemetry.worker())?;
        let budgets = Arc::new(Budgets::new(&config, shares));
        Ok(Self {
            bodies: Bodies::new(&config, &access),
            scope_streams: ScopeStreamReader::new(config.buffers.scope_list_cache_bytes, &budgets),
            budgets,
            encoders: Encoders::new(config.encoders_max),
            read_cache: ReadCache::new(config.buffers.read_cache_bytes),
            events: Events::default(),
            load: Arc::new(WorkerLoad::new(1)),
            occupancy: Arc::default(),
            config,
            access,
            telemetry,
            shutdown,
        })
    }

    /// What the request may do beyond its route.
    pub(crate) fn permissions<'a>(
        &'a self,
        engine: &'a EngineHandle,
        head: &'a Head,
    ) -> Permissions<'a> {
        Permissions::new(&self.access, &self.scope_streams, engine, head)
    }

    /// The parts of another worker. Only its metrics, encoders and cached events are its own.
    pub(crate) fn for_worker(&self, load: Arc<WorkerLoad>) -> Self {
        let telemetry = self.telemetry.for_worker();
        let access = self.access.for_worker(telemetry.worker());
        Self {
            config: Arc::clone(&self.config),
            bodies: self.bodies.for_worker(&access),
            budgets: Arc::clone(&self.budgets),
            encoders: self.encoders.for_worker(),
            scope_streams: self.scope_streams.for_worker(),
            read_cache: Arc::clone(&self.read_cache),
            shutdown: Arc::clone(&self.shutdown),
            occupancy: Arc::clone(&self.occupancy),
            events: Events::default(),
            access,
            telemetry,
            load,
        }
    }
}
