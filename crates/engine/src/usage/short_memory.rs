//! Tells decisions when memory is short, so that new producers replace idle temporary ones.
//!
//! No file records that a stream has forgotten a producer. A retry is judged by the last time at
//! which memory was short, and a start assumes that this was the end of the run before.

use std::sync::atomic::Ordering;

use headwater_core::ids::NodeTime;
use headwater_core::state::Now;

use super::{MemoryQuota, Usage};

/// Memory is short for no quota while the streams take less than this.
const SHORT_BYTES_MIN: u64 = 1 << 20;

impl MemoryQuota {
    /// From here on, memory is short. That is before any refusal, so temporary producers leave room
    /// for new streams, and for the first producer of each.
    fn short_from(&self) -> u64 {
        self.create_max / 4 * 3
    }
}

impl Usage {
    /// The time for the decision of an append, which has locked its shards.
    #[inline]
    pub(crate) fn now_for_appends(&self) -> Now {
        let now = self.clock.now();
        let quota = self.quotas.get().and_then(|quotas| quotas.memory.as_ref());
        let is_memory_short = quota.is_some_and(|quota| self.memory_bytes() >= quota.short_from());
        if is_memory_short {
            self.memory_short_at.fetch_max(now.node.0, Ordering::Relaxed);
        }
        let memory_short_at = NodeTime(self.memory_short_at.load(Ordering::Relaxed));
        Now { is_memory_short, memory_short_at, ..now }
    }

    /// Drops the assumption of the start for a server that has no quota, and too few streams to
    /// have outgrown one.
    pub(super) fn rule_out_short_memory(&self, quota: Option<MemoryQuota>) {
        if quota.is_none() && self.memory_bytes() < SHORT_BYTES_MIN {
            self.memory_short_at.store(0, Ordering::Relaxed);
        }
    }
}
