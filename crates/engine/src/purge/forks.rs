//! The deleted data that no purge can erase, because forks have inherited it.

use headwater_core::ids::StreamName;
use headwater_core::state::Stream;

use crate::{DurableResult, Engine};

/// The streams whose forks keep deleted data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ForkHolds {
    /// The first of them by name.
    pub first: Vec<ForkHold>,
    /// How many there are.
    pub count: u64,
}

/// A stream whose forks keep deleted data.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ForkHold {
    /// Its name.
    pub name: StreamName,
    /// Whether it is deleted or has expired, so that they keep its name too. Otherwise it has
    /// discarded messages.
    pub is_deleted: bool,
    /// The bytes of its messages that only forks can read.
    pub bytes: u64,
}

impl Engine {
    /// Looks at all streams, and returns up to `limit` names.
    pub fn scan_fork_holds(&self, limit: usize) -> DurableResult<ForkHolds> {
        let mut holds = ForkHolds::default();
        for shard in &self.shards {
            let source =
                |it: &Stream| (it.id, it.name.clone(), it.is_soft_deleted(), it.own_discarded());
            let shard = shard.lock();
            let sources = shard.state.streams_unsorted().filter(|it| it.has_forks()).map(source);
            let sources: Vec<_> = sources.collect();
            drop(shard);
            for (id, name, is_deleted, unreadable) in sources {
                let ranges = self.needed(id, unreadable).ranges;
                let bytes = ranges.iter().map(|range| range.end.since(range.start)).sum();
                if is_deleted || bytes > 0 {
                    holds.count += 1;
                    holds.first.push(ForkHold { name, is_deleted, bytes });
                }
            }
            holds.first.sort_unstable();
            holds.first.truncate(limit);
        }
        self.when_durable(Ok(holds), self.store.enqueued())
    }
}
