//! The streams of a pool that lag: their last turn has ended before the tail of its wake. Such a
//! stream gets a new place in the queue after each turn, but its messages have waited for longer.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use headwater_core::ids::{NodeTime, Offset, StreamId};
use headwater_core::values::StreamLease;
use headwater_format::hash::IdHash;

use crate::Usage;

#[derive(Clone, Copy)]
struct Lag {
    /// Since when messages have been pending.
    since: NodeTime,
    /// The tail of an earlier wake, and the time of its claim. Once the cursor has passed that
    /// tail, all pending messages are younger than the claim. So the lag of a busy stream that
    /// never quite catches up does not grow without end.
    tail: Offset,
    claimed_at: NodeTime,
}

pub(super) struct Lags {
    streams: HashMap<StreamId, Lag, IdHash>,
    by_age: BTreeSet<(NodeTime, StreamId)>,
    usage: Arc<Usage>,
}

impl Lags {
    pub(super) fn new(usage: Arc<Usage>) -> Self {
        Self { streams: HashMap::default(), by_age: BTreeSet::new(), usage }
    }

    /// Records a turn that has ended at `cursor`, before the tail of its wake. The stream has been
    /// pending since `pending_since`, unless it lags already.
    pub(super) fn note(&mut self, lease: &StreamLease, cursor: Offset, pending_since: NodeTime) {
        let id = lease.tail.stream;
        let from = |since| Lag { since, tail: lease.tail.offset, claimed_at: lease.since };
        let lag = match self.remove(id) {
            Some(lag) if cursor < lag.tail => lag,
            Some(passed) => from(passed.claimed_at),
            None => from(pending_since),
        };
        self.streams.insert(id, lag);
        self.by_age.insert((lag.since, id));
        self.usage.other_memory.change_queued_streams(0, 1);
    }

    /// Records that a stream has caught up.
    pub(super) fn forget(&mut self, id: StreamId) {
        self.remove(id);
    }

    /// Since when the oldest of the lagging streams has been pending.
    pub(super) fn since(&self) -> Option<NodeTime> {
        self.by_age.first().map(|(since, _)| *since)
    }

    fn remove(&mut self, id: StreamId) -> Option<Lag> {
        let lag = self.streams.remove(&id)?;
        self.by_age.remove(&(lag.since, id));
        self.usage.other_memory.change_queued_streams(1, 0);
        Some(lag)
    }
}

impl Drop for Lags {
    fn drop(&mut self) {
        self.usage.other_memory.change_queued_streams(self.streams.len(), 0);
    }
}
