//! Finds the pending streams of each subscription, in bounded steps: from the changes of commits,
//! and by a scan of all links after a start or a creation.

use std::collections::BTreeMap;
use std::ops::Bound;

use headwater_core::change::StreamChange;
use headwater_core::ids::{NodeTime, StreamId};
use headwater_core::subscription::{Link, LinkType, Verb};
use headwater_core::values::Tail;

use super::{SubscriptionNo, Tracker};
use crate::engine::Engine;

/// How many links one step checks.
pub(super) const LINKS_A_STEP: usize = 256;

/// The most pending streams in one wake, and the length of their names at which no more are added.
/// A webhook then stays below the 100 KB that many receivers accept.
const WAKE_STREAMS_MAX: usize = 500;
const WAKE_NAME_BYTES: usize = 16 * 1024;

/// How long a subscription waits for its next scan after it has hit the limit of links.
const OVER_LIMIT_REST_MS: u64 = 10_000;

/// The pending streams of one subscription.
#[derive(Default)]
pub(super) struct Pending {
    /// For each stream, whether its link is not stored yet.
    streams: BTreeMap<StreamId, bool>,
    /// The last stream of the previous wake. The next wake continues after it, so that busy streams
    /// cannot keep others out.
    last_announced: Option<StreamId>,
    /// Since when streams are pending without a cursor having moved.
    pub(super) since: Option<NodeTime>,
}

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.streams.len()
    }

    pub(super) fn new_links(&self) -> usize {
        self.streams.values().filter(|is_new| **is_new).count()
    }

    /// The streams for the next wake.
    pub(super) fn next_wake(&mut self, engine: &Engine) -> Vec<Tail> {
        let later = self.streams.range(after(self.last_announced));
        let in_turn = later.chain(&self.streams).take(self.streams.len());
        let (mut tails, mut name_bytes) = (Vec::new(), 0);
        for tail in in_turn.filter_map(|(id, _)| engine.tail_of(*id)).take(WAKE_STREAMS_MAX) {
            name_bytes += tail.name.local().len();
            self.last_announced = Some(tail.stream);
            tails.push(tail);
            if name_bytes >= WAKE_NAME_BYTES {
                break;
            }
        }
        tails
    }

    /// Any pending stream.
    pub(super) fn any(&self, engine: &Engine) -> Option<Tail> {
        self.streams.keys().find_map(|id| engine.tail_of(*id))
    }
}

/// The batch of changes that is being matched with subscriptions.
#[derive(Default)]
pub(super) struct FanOut {
    changes: Vec<StreamChange>,
    /// The subscriptions that one of the changes may concern, each with its stream and whether that
    /// has ended.
    checks: Vec<(SubscriptionNo, StreamId, bool)>,
    /// The number of batches that were begun.
    pub(super) batches: u64,
}

impl FanOut {
    pub(super) fn is_finished(&self) -> bool {
        self.changes.is_empty() && self.checks.is_empty()
    }
}

/// The position in the scan of a subscription.
pub(super) enum Scan {
    /// Linked streams after this name may be pending.
    Links(String),
    /// Cursors after this one may belong to streams that have ended.
    Cursors(Option<StreamId>),
}

impl Default for Scan {
    fn default() -> Self {
        Self::Links(String::new())
    }
}

impl Tracker {
    /// Does one step. Returns whether more is left.
    pub(super) fn find_pending(&mut self, engine: &Engine) -> bool {
        self.match_changes(engine);
        if self.links < self.limits.links_max
            && let Some(no) = self.over_limit.pop(engine.now().node)
        {
            self.scans.insert(no, Scan::default());
        }
        if let Some(no) = self.scans.keys().next_back() {
            self.scan(engine, *no);
        }
        !self.fan_out.is_finished() || !self.scans.is_empty()
    }

    /// Continues the current batch of changes, or begins the next one.
    pub(super) fn match_changes(&mut self, engine: &Engine) {
        if self.fan_out.is_finished() {
            let incoming = engine.subscriptions.incoming.lock().as_mut().map(std::mem::take);
            self.fan_out.changes = incoming.unwrap_or_default().into_values().collect();
            self.fan_out.batches += 1;
        }
        for _ in 0..LINKS_A_STEP {
            if let Some((no, id, ends)) = self.fan_out.checks.pop() {
                let tracked = self.tracked.get(&no);
                if ends || tracked.is_some_and(|found| !found.pending.streams.contains_key(&id)) {
                    self.check(engine, no, id);
                }
            } else if let Some(StreamChange { id, name, ends, .. }) = self.fan_out.changes.pop() {
                let matching = self.index.matching(&name).flatten();
                self.fan_out.checks.extend(matching.map(|no| (*no, id, ends)));
            } else {
                break;
            }
        }
    }

    /// Does one step of the scan of a subscription. Returns false if it has none.
    pub(super) fn scan(&mut self, engine: &Engine, no: SubscriptionNo) -> bool {
        let Some((scan, tracked)) = self.scans.remove(&no).zip(self.tracked.get(&no)) else {
            return false;
        };
        let (streams, next): (Vec<_>, _) = match scan {
            Scan::Links(last) => {
                let page = engine.link_page(&tracked.name, &last, LINKS_A_STEP).unwrap_or_default();
                let tails = page.names.iter().filter_map(|name| engine.tail_named(name));
                let next = page.next.map_or(Scan::Cursors(None), Scan::Links);
                (tails.map(|tail| tail.stream).collect(), Some(next))
            }
            Scan::Cursors(last) => {
                let streams = engine.with_subscription(&tracked.name, |found| {
                    found.cursors.range(after(last)).take(LINKS_A_STEP).map(|(id, _)| *id).collect()
                });
                let mut streams: Vec<_> = streams.unwrap_or_default();
                let next = streams.get(LINKS_A_STEP - 1).map(|last| Scan::Cursors(Some(*last)));
                streams.retain(|id| engine.tail_of(*id).is_none());
                (streams, next)
            }
        };
        for id in streams {
            self.check(engine, no, id);
        }
        match next {
            Some(next) => drop(self.scans.insert(no, next)),
            // A stored lease or retry needs its timer.
            None => self.timers.set(no, NodeTime(0)),
        }
        true
    }

    /// Compares the tail of a stream with its cursor, and updates the pending streams.
    pub(super) fn check(&mut self, engine: &Engine, no: SubscriptionNo, id: StreamId) {
        let Some(tracked) = self.tracked.get_mut(&no) else { return };
        let shard = engine.shard(id.shard()).lock();
        let stream = shard.state.stream(id);
        let (tail, written_at) =
            stream.and_then(|stream| Some((stream.current_tail()?, stream.written_at))).unzip();
        drop(shard);
        let found = engine.with_subscription(&tracked.name, |found| match &tail {
            Some(tail) => (found.link_at(tail), false),
            None => (None, found.cursors.contains_key(&id)),
        });
        let (link, has_stale_cursor) = found.unwrap_or_default();
        let pending = &mut tracked.pending;
        let was_new = pending.streams.remove(&id) == Some(true);
        self.links -= usize::from(was_new);
        if let Some(link) = link.filter(Link::has_pending) {
            let is_new = link.kind == LinkType::Glob && link.acked.is_none();
            if is_new && !was_new && self.links >= self.limits.links_max {
                let subscription = tracked.name.to_string();
                tracing::warn!(
                    subscription,
                    "a new stream causes no wake: raise --max-subscription-links"
                );
                self.over_limit.set_earlier(no, engine.now().node.plus(OVER_LIMIT_REST_MS));
            } else {
                self.links += usize::from(is_new);
                pending.streams.insert(id, is_new);
                if pending.since.is_none() {
                    self.timers.set(no, NodeTime(0));
                }
                pending.since = pending.since.into_iter().chain(written_at).min();
            }
        }
        pending.since.take_if(|_| pending.streams.is_empty());
        if has_stale_cursor {
            self.submit_own(engine, no, Verb::RemoveCursor(id));
        }
    }

    /// Drops pending streams after all of them have ended, without waiting for their changes.
    pub(super) fn forget_ended(&mut self, engine: &Engine, no: SubscriptionNo) {
        let streams =
            self.tracked.get(&no).into_iter().flat_map(|found| found.pending.streams.keys());
        for id in streams.take(LINKS_A_STEP).copied().collect::<Vec<_>>() {
            self.check(engine, no, id);
        }
    }

    /// Updates the pending streams after the cursors of `streams` were acknowledged.
    pub(super) fn acknowledged(
        &mut self,
        engine: &Engine,
        no: SubscriptionNo,
        streams: &[StreamId],
    ) {
        for id in streams {
            self.check(engine, no, *id);
        }
        if let Some(tracked) = self.tracked.get_mut(&no).filter(|_| !streams.is_empty()) {
            tracked.pending.since = tracked.pending.since.map(|_| engine.now().node);
        }
    }
}

/// The range of all streams after `last`.
fn after(last: Option<StreamId>) -> (Bound<StreamId>, Bound<StreamId>) {
    (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
}
