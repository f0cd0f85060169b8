//! The streams of a pool whose turns have failed: how often in a row, and why. None of this is
//! stored.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use headwater_core::ids::{StreamId, StreamName};
use headwater_core::subscription::is_failing;
use headwater_format::hash::IdHash;

use crate::Usage;

/// The most streams of a pool whose last stall is kept.
const LAST_STALLS_MAX: usize = 1_000;

/// The memory of a [`LastStall`] without its texts, in bytes.
const LAST_STALL_BYTES: usize = 100;

/// How the last turn of a stalled stream has ended.
#[derive(Debug, Clone)]
pub struct LastStall {
    /// The worker that had the lease.
    pub worker: Arc<str>,
    /// The worker's error, or the server's text for an expiry. It must not be logged.
    pub error: Option<Box<str>>,
    /// Whether the wake had pending messages, and not only an alarm.
    pub had_messages: bool,
}

impl LastStall {
    fn memory_bytes(&self) -> usize {
        LAST_STALL_BYTES + self.worker.len() + self.error.as_deref().map_or(0, str::len)
    }
}

struct StalledStream {
    name: StreamName,
    count: u64,
    /// The delay that the worker has asked for at the last stall.
    retry_after_ms: Option<u64>,
}

/// The stalls of a pool's streams since their last progress, whether they are leased or not.
pub(super) struct Stalls {
    streams: HashMap<StreamId, StalledStream, IdHash>,
    /// The streams with repeated stalls, unless their handlers have only asked for a delay.
    failing: BTreeSet<StreamId>,
    /// Above the limit, the lowest ids stay, because [`Self::describe`] quotes the lowest one.
    last: BTreeMap<StreamId, LastStall>,
    usage: Arc<Usage>,
}

impl Stalls {
    pub(super) fn new(usage: Arc<Usage>) -> Self {
        let (streams, failing, last) = Default::default();
        Self { streams, failing, last, usage }
    }

    /// Counts a stall.
    pub(super) fn note(
        &mut self,
        id: StreamId,
        name: &StreamName,
        last: LastStall,
        retry_after_ms: Option<u64>,
    ) {
        self.usage.other_memory.change_subscription(0, last.memory_bytes());
        let replaced = self.last.insert(id, last);
        let evicted = if self.last.len() > LAST_STALLS_MAX { self.last.pop_last() } else { None };
        self.uncount(replaced.or(evicted.map(|(_, last)| last)));

        let stream = self.streams.entry(id).or_insert(StalledStream {
            name: name.clone(),
            count: 0,
            retry_after_ms,
        });
        (stream.count, stream.retry_after_ms) = (stream.count + 1, retry_after_ms);
        if is_failing(stream.count) && retry_after_ms.is_none() {
            self.failing.insert(id);
        } else {
            self.failing.remove(&id);
        }
    }

    /// Forgets the stalls of a stream. Returns whether it had any.
    pub(super) fn forget(&mut self, id: StreamId) -> bool {
        let had_stalls = self.streams.remove(&id).is_some();
        if had_stalls {
            self.failing.remove(&id);
            let last = self.last.remove(&id);
            self.uncount(last);
        }
        had_stalls
    }

    /// Forgets all errors and their workers, and keeps the counts.
    pub(super) fn forget_errors(&mut self) {
        let all = std::mem::take(&mut self.last);
        self.uncount(all.into_values());
    }

    /// The stalls of a stream since its last progress.
    pub(super) fn count(&self, id: StreamId) -> u64 {
        self.streams.get(&id).map_or(0, |stream| stream.count)
    }

    /// The number of the current or next wake of a stream since its last progress.
    pub(super) fn attempt(&self, id: StreamId) -> u64 {
        self.count(id) + 1
    }

    /// The delay that the worker has asked for at the last stall of a stream.
    pub(super) fn retry_after_ms(&self, id: StreamId) -> Option<u64> {
        self.streams.get(&id)?.retry_after_ms
    }

    pub(super) fn last(&self, id: StreamId) -> Option<&LastStall> {
        self.last.get(&id)
    }

    /// The names of the streams with stalls, in any order.
    pub(super) fn names(&self) -> impl Iterator<Item = &StreamName> {
        self.streams.values().map(|stream| &stream.name)
    }

    pub(super) fn failing_count(&self) -> usize {
        self.failing.len()
    }

    /// The text of the pool's `last_error` if a stream is failing, and apart from it that stream's
    /// error.
    pub(super) fn describe(&self) -> Option<(String, Option<&str>)> {
        let id = self.failing.first()?;
        let StalledStream { name, count, .. } = self.streams.get(id)?;
        let (cause, error) = match self.last.get(id).map(|last| last.error.as_deref()) {
            Some(None) => (": its last worker has acknowledged nothing", None),
            error => ("", error.flatten()),
        };
        let all = match self.failing.len() {
            1 => String::new(),
            all => format!("{all} streams are failing; "),
        };
        let stream = name.local();
        let text = format!("{all}the stream \"{stream}\" has failed {count} times in a row{cause}");
        Some((text, error))
    }

    fn uncount(&self, dropped: impl IntoIterator<Item = LastStall>) {
        let bytes = dropped.into_iter().map(|last| last.memory_bytes()).sum();
        self.usage.other_memory.change_subscription(bytes, 0);
    }
}

impl Drop for Stalls {
    fn drop(&mut self) {
        self.forget_errors();
    }
}

#[cfg(test)]
mod tests {
    use headwater_core::ids::ShardNo;
    use headwater_storage::{MemDisk, Options};

    use super::*;
    use crate::test_node::Node;

    #[test]
    fn errors_count_as_memory_up_to_their_limit_and_until_they_are_dropped() {
        let usage = Arc::clone(&Node::open(MemDisk::new(), Options::default()).engine.usage);
        let (before, mut stalls) = (usage.state_memory_bytes(), Stalls::new(Arc::clone(&usage)));
        let counted = || usize::try_from(usage.state_memory_bytes() - before).unwrap();
        let name = StreamName::on_base("/a").unwrap();
        let last = LastStall {
            worker: "w".into(),
            error: Some("e".repeat(500).into()),
            had_messages: true,
        };
        for no in (0..1_200).chain(0..10) {
            stalls.note(StreamId::new(ShardNo(0), no), &name, last.clone(), None);
        }
        assert_eq!(counted(), LAST_STALLS_MAX * last.memory_bytes());
        stalls.forget(StreamId::new(ShardNo(0), 0));
        assert_eq!(counted(), (LAST_STALLS_MAX - 1) * last.memory_bytes());
        drop(stalls);
        assert_eq!(counted(), 0);
    }
}
