//! Compares a prepared recovery with a cold one, for the simulator.

use headwater_core::ids::{BucketId, ShardNo};
use headwater_core::state::ClockStep;

use crate::Engine;
use crate::shard::Shard;

impl Engine {
    /// What differs from a `cold` recovery of the same directory, if anything does. Both engines
    /// must be unused. Each may have recorded a step of its clock.
    pub fn differs_from_cold(&self, cold: &Self) -> Option<&'static str> {
        let in_all_shards = |is_same: fn(&Shard, &Shard) -> bool| {
            ShardNo::all().all(|no| is_same(&self.shards.get(no), &cold.shards.get(no)))
        };
        let [own_deletion, cold_deletion] = [self, cold].map(|it| it.purges.deletions().oldest);
        let checks = [
            ("the state", in_all_shards(|own, cold| own.state.eq_except_clock_steps(&cold.state))),
            ("the expiry timers", in_all_shards(has_same_timers)),
            ("the need for a checkpoint", in_all_shards(has_same_checkpoint)),
            ("the index", self.store().is_recovered_like(cold.store())),
            ("the usage", self.totals_of_buckets() == cold.totals_of_buckets()),
            ("the count of streams", self.usage.stream_count() == cold.usage.stream_count()),
            ("the memory", self.usage.memory() == cold.usage.memory()),
            ("the uses of snapshots", self.blob_uses.counts() == cold.blob_uses.counts()),
            ("the checks of rules", self.rules.scheduled() == cold.rules.scheduled()),
            ("the removals", self.writer.pending_removals() == cold.writer.pending_removals()),
            ("the oldest deletion", own_deletion == cold_deletion),
        ];
        checks.into_iter().find_map(|(what, is_same)| (!is_same).then_some(what))
    }

    /// The stored and the appended bytes of each bucket.
    fn totals_of_buckets(&self) -> Vec<Option<[u64; 2]>> {
        let mut buckets = vec![BucketId::base()];
        for shard in self.shards.all() {
            buckets.extend(shard.lock().state.buckets_after("").map(|(id, _)| id.clone()));
        }
        let counters = buckets.iter().map(|id| self.usage.counters(id.as_str()));
        counters.map(|it| it.map(|it| [it.stored_bytes(), it.appended_bytes()])).collect()
    }
}

fn has_same_timers(own: &Shard, cold: &Shard) -> bool {
    own.node_timers.iter().eq(cold.node_timers.iter())
        && own.wall_timers.iter().eq(cold.wall_timers.iter())
}

fn has_same_checkpoint(own: &Shard, cold: &Shard) -> bool {
    own.checkpointed == cold.checkpointed
        && (own.applied == cold.applied || own.state.shard() == ClockStep::shard())
}
