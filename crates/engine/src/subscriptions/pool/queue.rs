//! The pending streams of a pool that have no lease, in the order in which they get one, and the
//! claims that wait for them. None of this is stored.
//!
//! ```text
//! pending ─► ready ─► claim ─► lease ─┬─► acknowledged
//!              ▲                      │ still pending
//!              └───── (delayed) ◄─────┘
//! ```

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use headwater_core::ids::{Lsn, NodeTime, StreamId};
use headwater_format::hash::IdHash;
use tokio::sync::Notify;

use crate::Usage;
use crate::timers::Timers;

/// A place in the queue: since when a stream waits. The log orders those of one millisecond.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::subscriptions) struct Place {
    pub(in crate::subscriptions) since: NodeTime,
    pub(in crate::subscriptions) lsn: Lsn,
    pub(in crate::subscriptions) stream: StreamId,
}

/// The claims that wait for the streams of one pool. One of them is woken at a time, and it wakes
/// the next when it leaves.
#[derive(Default)]
pub(super) struct Claims {
    pub(super) count: AtomicUsize,
    pub(super) turn: Notify,
}

pub(super) struct PoolQueue {
    /// The places in `ready` and `delayed`.
    places: HashMap<StreamId, Place, IdHash>,
    ready: BTreeSet<Place>,
    delayed: BTreeSet<Place>,
    delay_ends: Timers<StreamId, NodeTime>,
    pub(super) claims: Arc<Claims>,
    usage: Arc<Usage>,
}

impl PoolQueue {
    pub(super) fn new(usage: Arc<Usage>) -> Self {
        Self {
            places: HashMap::default(),
            ready: BTreeSet::new(),
            delayed: BTreeSet::new(),
            delay_ends: Timers::default(),
            claims: Arc::default(),
            usage,
        }
    }

    /// Queues a stream, or moves it. With `until`, it is ready only from that time on.
    pub(super) fn add(&mut self, place: Place, until: Option<NodeTime>) {
        self.remove(place.stream);
        self.places.insert(place.stream, place);
        self.usage.other_memory.change_queued_streams(0, 1);
        if let Some(until) = until {
            self.delayed.insert(place);
            self.delay_ends.set(place.stream, until);
        } else {
            self.ready.insert(place);
            self.claims.turn.notify_one();
        }
    }

    /// Takes a stream out of the queue.
    pub(super) fn remove(&mut self, id: StreamId) {
        let Some(place) = self.places.remove(&id) else { return };
        self.usage.other_memory.change_queued_streams(1, 0);
        if !self.ready.remove(&place) {
            self.delayed.remove(&place);
            self.delay_ends.cancel(id);
        }
    }

    /// The next streams for a waiting claim: its share of the ready ones, and at most `limit`.
    /// `guests` is the number of claims that wait for all pools of this name.
    pub(super) fn share(&self, limit: usize, guests: usize) -> Vec<StreamId> {
        self.share_among(self.waiting_claims().max(1) + guests, limit, &[])
    }

    /// The same for the claim of an ack, which counts as one more waiting claim. The streams in
    /// `returning` are about to join the end of the queue.
    pub(super) fn share_of_ack(
        &self,
        limit: usize,
        guests: usize,
        returning: &[StreamId],
    ) -> Vec<StreamId> {
        self.share_among(self.waiting_claims() + 1 + guests, limit, returning)
    }

    /// How many streams a claim on all pools of this name may take.
    pub(super) fn share_of_guest(&self) -> usize {
        self.ready.len().div_ceil(self.waiting_claims() + 1)
    }

    pub(super) fn first_ready(&self, count: usize) -> Vec<StreamId> {
        self.share_among(1, count, &[])
    }

    pub(super) fn waiting_claims(&self) -> usize {
        self.claims.count.load(Ordering::Relaxed)
    }

    fn share_among(&self, claims: usize, limit: usize, returning: &[StreamId]) -> Vec<StreamId> {
        let share = (self.ready.len() + returning.len()).div_ceil(claims).min(limit);
        let ready = self.ready.iter().map(|place| place.stream);
        ready.chain(returning.iter().copied()).take(share).collect()
    }

    /// Lets a waiting claim try again, if there is a stream for it.
    pub(super) fn wake_claim_if_ready(&self) {
        if !self.ready.is_empty() {
            self.claims.turn.notify_one();
        }
    }

    pub(super) fn ready_count(&self) -> usize {
        self.ready.len()
    }

    /// Since when the first stream waits.
    pub(super) fn waiting_since(&self) -> Option<NodeTime> {
        let firsts = self.ready.first().into_iter().chain(self.delayed.first());
        firsts.map(|place| place.since).min()
    }

    pub(super) fn next_delay_end(&self) -> Option<NodeTime> {
        self.delay_ends.next()
    }

    /// Ends the delays that last until `time` at most.
    pub(super) fn end_delays(&mut self, time: NodeTime) {
        while let Some(id) = self.delay_ends.pop(time) {
            self.end_delay(id);
        }
    }

    pub(super) fn end_delay(&mut self, id: StreamId) {
        if let Some(place) = self.places.get(&id).copied() {
            self.add(place, None);
        }
    }
}

impl Drop for PoolQueue {
    fn drop(&mut self) {
        self.usage.other_memory.change_queued_streams(self.places.len(), 0);
        self.claims.turn.notify_one();
    }
}
