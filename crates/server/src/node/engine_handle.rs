//! The calls of the engine that work on every node: an owner runs them, and a standby sends them
//! over its uplink. Only this module sees which of the two a handle does.
//!
//! If a call needs more than the uplink offers, it fails, and the standby proxies the request.

pub(crate) mod append;
mod incarnation;
pub(crate) mod lookup;
mod moved_key;
pub(crate) mod page;
mod placement;
mod replay;
mod snapshot;
pub(crate) mod uplink;
pub(crate) mod usage;
pub(crate) mod watch;

use std::sync::Arc;

use headwater_core::ids::WallTime;
use headwater_engine::Engine;

use self::uplink::UplinkRequest;
use super::held_batches::HeldBatches;
use crate::common::blocking::WorkerLoad;
use crate::config::Config;
use crate::http::{Failure, Telemetry};

#[derive(Clone)]
pub(crate) struct EngineHandle(Via);

#[derive(Clone)]
enum Via {
    Local(Arc<Local>),
    Uplink(Arc<UplinkRequest>),
}

/// The engine of this node, and what one worker needs to run its appends.
struct Local {
    engine: Arc<Engine>,
    held_batches: Arc<HeldBatches>,
    telemetry: Telemetry,
    load: Arc<WorkerLoad>,
    stream_readers_max: Option<usize>,
}

impl EngineHandle {
    pub(super) fn local(
        config: &Config,
        telemetry: Telemetry,
        load: Arc<WorkerLoad>,
        engine: Arc<Engine>,
        held_batches: Arc<HeldBatches>,
    ) -> Self {
        let stream_readers_max = config.limits.stream_readers_max;
        let local = Local { engine, held_batches, telemetry, load, stream_readers_max };
        Self(Via::Local(Arc::new(local)))
    }

    pub(crate) fn over(uplink: Arc<UplinkRequest>) -> Self {
        Self(Via::Uplink(uplink))
    }

    /// A handle for calls in the background of a request. Their failures do not end its attempt.
    pub(crate) fn independent(&self) -> Self {
        match &self.0 {
            Via::Local(_) => self.clone(),
            Via::Uplink(uplink) => Self::over(uplink.independent()),
        }
    }

    /// The number that identifies the data in entity tags and incarnations.
    pub(crate) fn salt(&self) -> u64 {
        match &self.0 {
            Via::Local(local) => local.engine.salt(),
            Via::Uplink(uplink) => uplink.client.salt(),
        }
    }

    pub(crate) fn wall_time(&self) -> WallTime {
        match &self.0 {
            Via::Local(local) => local.engine.now().wall,
            Via::Uplink(uplink) => uplink.cluster.own_time().wall,
        }
    }

    /// Leaves the request to the node with the storage, if `is_needed`.
    pub(crate) fn require_storage(&self, is_needed: impl FnOnce() -> bool) -> Result<(), Failure> {
        match &self.0 {
            Via::Uplink(uplink) if is_needed() => Err(uplink.decline()),
            _ => Ok(()),
        }
    }

    /// The engine for a call that no uplink offers. Without it, the request is proxied.
    fn storage(&self) -> Result<&Arc<Engine>, Failure> {
        match &self.0 {
            Via::Local(local) => Ok(&local.engine),
            Via::Uplink(uplink) => Err(uplink.decline()),
        }
    }
}
