//! Checks the request for a split, and begins it. All calls block.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use headwater_core::access::KeyId;
use headwater_core::ids::{BucketId, StreamName};
use headwater_core::refusal::Refusal;
use headwater_core::split::SplitStep;
use headwater_core::values::{Cluster, Split, SplitPhase};
use headwater_format::manifest::Features;
use headwater_replication::Owner;
use headwater_replication::split::{Connect, Cut, RunningNode, Target};
use headwater_storage::{Error, Kind};

use crate::{DurableResult, Engine, EngineError, Recording};

/// What an operator asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SplitRequest {
    /// The URL of this cluster's store.
    pub source: String,
    /// The URL of the new cluster's store.
    pub target: String,
    /// The buckets that move.
    pub buckets: BTreeSet<BucketId>,
    /// See [`Split::duplicates_keys`].
    pub duplicates_keys: bool,
}

/// What a split would do.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SplitPlan {
    /// About how many objects it copies. They have the data of all buckets.
    pub objects: u64,
    /// About how many bytes they have.
    pub bytes: u64,
    /// The streams that move.
    pub streams: u64,
    /// The keys with scopes on both sides.
    pub shared_keys: Vec<KeyId>,
    /// The forks whose sources are on the other side.
    pub forks: u64,
}

impl Engine {
    /// Whether the split of `request` is open, or has moved its buckets already.
    pub fn has_begun_split(&self, request: &SplitRequest) -> bool {
        let Some(placement) = self.placement() else { return false };
        let has_moved = |it| placement.moved.get(it).is_some_and(|to| **to == request.target);
        request.buckets.iter().all(has_moved)
            || placement.open.as_ref().is_some_and(|open| open.is_same(&request.split(0, 0)))
    }

    /// The split for [`Self::begin_split`], if the buckets, the keys, the nodes and the target
    /// allow it.
    pub fn check_split(&self, request: &SplitRequest, connect: &Connect) -> Result<Split, Refusal> {
        let owner = self.owner_for_split()?;
        self.writer.check_split(SplitStep::Begin(request.split(owner.store_id(), 0)))?;
        if owner.health().missing_objects > 0 {
            return Err(Refusal::split("the store has lost objects, which the split would copy"));
        }
        let target = Target::connect(owner, &request.target, connect).map_err(store_refusal)?;
        let reservation = target.reservation_with_node().map_err(store_refusal)?;
        Ok(request.split(owner.store_id(), reservation.store_id))
    }

    /// The running nodes of the cluster with the store at `url`, which may be this one.
    pub fn nodes_of(&self, url: &str, connect: &Connect) -> Result<Vec<RunningNode>, Refusal> {
        let cluster = Target::connect(self.owner_for_split()?, url, connect);
        cluster.and_then(|cluster| cluster.running_nodes()).map_err(store_refusal)
    }

    /// See [`Target::allow_weaker_access`].
    pub fn allow_weaker_access(
        &self,
        target: &str,
        allows: bool,
        connect: &Connect,
    ) -> Result<(), Refusal> {
        let target = Target::connect(self.owner_for_split()?, target, connect);
        target.and_then(|target| target.allow_weaker_access(allows)).map_err(store_refusal)
    }

    fn owner_for_split(&self) -> Result<&Arc<Owner>, Refusal> {
        self.owner().ok_or_else(|| Refusal::split("the server has no --durable-in"))
    }

    /// Looks at all streams and keys.
    pub fn plan_split(&self, split: &Split) -> SplitPlan {
        let moves = |name: &StreamName| split.buckets.contains(name.bucket_str());
        let (mut plan, mut blobs) = (SplitPlan::default(), HashMap::new());
        for shard in self.shards.all() {
            for stream in shard.lock().state.streams_unsorted() {
                blobs.extend(stream.application_snapshot().map(|it| (it.blob, it.len)));
                let is_moving = moves(&stream.name);
                let crosses = stream.origin().is_some_and(|it| moves(&it.source) != is_moving);
                plan.streams += u64::from(is_moving && !stream.is_soft_deleted());
                plan.forks += u64::from(crosses);
            }
        }
        if let Some(cut) = self.owner().and_then(|owner| Cut::of(owner)) {
            plan.objects = cut.object_count();
            plan.bytes = cut.bytes_without_blobs() + blobs.values().sum::<u64>();
        }
        let (placement, now) = (self.placement().unwrap_or_default(), self.now().wall);
        let shared = self.keys_now().into_iter().filter(|key| placement.is_shared(split, key, now));
        SplitPlan { shared_keys: shared.map(|key| key.id).collect(), ..plan }
    }

    /// Begins a split from [`Self::check_split`].
    pub fn begin_split(
        &self,
        split: Split,
        recording: Option<&Recording>,
    ) -> Result<DurableResult<()>, EngineError> {
        // The store needs the format for splits before its log has an entry of one.
        if self.owner().is_some_and(|owner| !owner.data_features().split) {
            self.allow(Features::SPLIT)?;
        }
        self.step_split(SplitStep::Begin(split), recording)
    }
}

impl SplitRequest {
    fn split(&self, source_id: u128, target_id: u128) -> Split {
        Split {
            source: Cluster { id: source_id, url: self.source.as_str().into() },
            target: Cluster { id: target_id, url: self.target.as_str().into() },
            buckets: self.buckets.clone(),
            duplicates_keys: self.duplicates_keys,
            phase: SplitPhase::Copy,
        }
    }
}

fn store_refusal(error: Error) -> Refusal {
    match error.kind {
        Kind::Format => Refusal::split(error.detail),
        _ => Refusal::split(format!("a request to the object store has failed: {error}")),
    }
}
