//! Refuses the requests for buckets that this cluster does not serve since a split. A standby knows
//! nothing of that: the owner refuses or declines its calls.

use headwater_core::refusal::Refusal;
use headwater_core::wire::pools::KnownClusters;

use super::{EngineHandle, Via};
use crate::config::Config;
use crate::http::Head;

impl EngineHandle {
    /// See [`headwater_engine::Engine::check_bucket`].
    #[inline]
    pub(crate) fn check_bucket<'a>(
        &self,
        bucket: impl FnOnce() -> Option<&'a str>,
    ) -> Result<(), Refusal> {
        let Via::Local(local) = &self.0 else { return Ok(()) };
        local.engine.check_bucket(bucket)
    }

    /// Refuses a claim on all pools of one name that is for another cluster, and names the next one
    /// on its way. The handler refuses a malformed query.
    pub(crate) fn check_cluster(&self, config: &Config, head: &Head) -> Result<(), Refusal> {
        let Via::Local(local) = &self.0 else { return Ok(()) };
        let Some(placement) = local.engine.placement() else { return Ok(()) };
        let Ok(known) = KnownClusters::parse(head.uri.query()) else { return Ok(()) };
        let next = known.next_hop(&config.store.cluster_name(), &placement.other_clusters());
        next.map_or(Ok(()), |store| Err(Refusal::BucketMoved { store: store.into() }))
    }

    /// Fails if the bucket of an admitted request has moved meanwhile.
    pub(crate) fn check_not_moved(&self, head: &Head) -> Result<(), Refusal> {
        let Via::Local(local) = &self.0 else { return Ok(()) };
        let Some(placement) = local.engine.placement() else { return Ok(()) };
        let store = head.bucket().and_then(|bucket| placement.elsewhere(bucket));
        store.map_or(Ok(()), |store| Err(Refusal::BucketMoved { store: store.clone() }))
    }
}
