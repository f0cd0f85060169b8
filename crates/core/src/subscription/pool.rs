//! Pools (`protocol.md` §25.9): each stream has its own wake, and a write can require its lease.
//! Only the leases are stored. The engine keeps their deadlines, the order of the waiting streams,
//! and their delays.

use std::sync::Arc;

use super::alarm::ChangedAlarms;
use super::progress::STALLS_DELAYED;
use super::{Ack, Fence, Position};
use crate::entry::SubscriptionChange as Change;
use crate::ids::{Offset, StreamId};
use crate::invalid::{Invalid, code, shown};
use crate::refusal::{Refusal, SubscriptionRefusal};
use crate::state::{Now, State};
use crate::values::{LeaseName, StreamLease, Subscription, Tail, WakeId};

/// The most leases of a pool.
pub const LEASES_MAX: usize = 100_000;

/// A worker's request for streams of a pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolClaim {
    /// The name of the worker.
    pub worker: Arc<str>,
    /// The most wakes.
    pub limit: usize,
}

/// The streams that the engine has chosen for a [`PoolClaim`].
#[derive(Debug, Clone)]
pub struct Offer {
    /// The name of the worker.
    pub worker: Arc<str>,
    /// Distinct streams, with the ids for their wakes.
    pub streams: Vec<(WakeId, Tail)>,
}

/// Whether a stream has failed often enough for a delay, and for the status `failed`.
pub fn is_failing(stalls: u64) -> bool {
    stalls >= STALLS_DELAYED
}

impl State {
    /// Refuses a write whose lease has ended. This must be the shard of the lease's bucket.
    pub fn check_lease(&self, name: &LeaseName) -> Result<(), Refusal> {
        let pool = self.subscription(&name.pool).ok();
        let lease = pool.and_then(|pool| pool.leases.get(name.generation));
        if lease.is_some_and(|it| it.id == name.id) { Ok(()) } else { Err(Refusal::LeaseEnded) }
    }
}

impl StreamLease {
    /// Whether `cursor` differs from the cursor at the claim. An alarm stores a missing cursor as
    /// offset 0, which is no move.
    pub fn has_moved_to(&self, cursor: Option<Offset>) -> bool {
        cursor.unwrap_or_default() != self.acked.unwrap_or_default()
    }

    /// How the requests of its worker name it.
    pub fn fence(&self) -> Fence {
        Fence { wake_id: self.id.to_string(), generation: self.generation }
    }
}

impl Subscription {
    /// The running lease that `fence` names.
    pub fn lease_of(&self, fence: &Fence) -> Result<&StreamLease, SubscriptionRefusal> {
        let lease = self.leases.get(fence.generation);
        lease.filter(|it| it.id.is_written_as(&fence.wake_id)).ok_or(SubscriptionRefusal::Fenced)
    }

    /// The positions of an ack that have no effect, because their stream or link has ended.
    pub fn skipped_in<'a>(
        &self,
        lease: &StreamLease,
        positions: &'a [Position],
    ) -> impl Iterator<Item = &'a Position> {
        positions.iter().filter(|position| self.skips(position, Some(&lease.tail)))
    }

    /// The cursor that the ack of one lease sets, if it moves that.
    pub fn check_pool_ack(
        &self,
        ack: &Ack<Position>,
    ) -> Result<Option<(StreamId, Offset)>, Refusal> {
        let lease = self.lease_of(&ack.fence)?;
        let mut cursor = None;
        for position in &ack.offsets {
            if position.name != lease.tail.name {
                let (own, got) = (shown(lease.tail.name.local()), shown(position.name.local()));
                let detail = format!("this wake can only acknowledge {own}, got {got}");
                return Err(Invalid::new(code::INVALID_REQUEST, detail).into());
            }
            let moved = self.moved_link(position, Some(&lease.tail))?;
            cursor = cursor.max(moved.map(|_| (lease.tail.stream, position.offset)));
        }
        Ok(cursor)
    }

    /// Applies all acks and then the offer, or nothing. A heartbeat changes nothing. The links were
    /// counted when their streams became pending, so no limit applies to the cursors.
    pub(super) fn ack_and_lease(
        &self,
        acks: &[Ack<Position>],
        offer: Option<&Offer>,
        now: Now,
    ) -> Result<Vec<Change>, Refusal> {
        let cursors = acks.iter().filter_map(|ack| self.check_pool_ack(ack).transpose());
        let mut cursors = cursors.collect::<Result<Vec<_>, _>>()?;
        cursors.sort_unstable();
        let ended = acks.iter().filter(|ack| ack.done).map(|ack| ack.fence.generation);
        let mut ended: Vec<_> = ended.collect();
        ended.sort_unstable();
        let alarms = self.alarms_of_acks(acks);
        let begun = offer
            .map(|offer| self.new_leases(offer, &cursors, &alarms, &ended, now))
            .transpose()?;
        Ok(vec![
            Change::CursorsSet(cursors),
            Change::AlarmsSet(alarms.into_iter().collect()),
            Change::LeasesEnded(ended),
            Change::LeasesBegun(begun.unwrap_or_default()),
        ])
    }

    /// The leases of the offered streams that are pending and whose names are free, once `cursors`
    /// and `alarms` are set and the generations in `ended` have ended. Both lists are sorted.
    fn new_leases(
        &self,
        Offer { worker, streams }: &Offer,
        cursors: &[(StreamId, Offset)],
        alarms: &ChangedAlarms,
        ended: &[u64],
        now: Now,
    ) -> Result<Vec<StreamLease>, SubscriptionRefusal> {
        if !self.definition.config.is_pool() {
            return Err(SubscriptionRefusal::NotPullWake);
        }
        if now.is_paused || self.progress.is_paused {
            return Err(SubscriptionRefusal::Paused);
        }
        let room = (LEASES_MAX + ended.len()).saturating_sub(self.leases.count());
        if room == 0 {
            return Err(SubscriptionRefusal::LeaseLimit { limit: LEASES_MAX });
        }
        let has_ended = |lease: &StreamLease| ended.binary_search(&lease.generation).is_ok();
        let free =
            streams.iter().filter(|(_, tail)| self.leases.of(&tail.name).is_none_or(has_ended));
        let pending = free.filter_map(|(id, tail)| {
            let moved = cursors.binary_search_by_key(&tail.stream, |(stream, _)| *stream);
            let mut link = self.link_at(tail)?;
            link.acked = moved.map_or(link.acked, |at| Some(cursors[at].1));
            let is_pending = link.has_pending() || self.is_due_after(alarms, tail.stream, now.wall);
            is_pending.then_some((*id, tail.clone(), link.acked))
        });
        let leases = pending.take(room).zip(self.progress.generation + 1..).map(
            |((id, tail, acked), generation)| StreamLease {
                generation,
                id,
                holder: Arc::clone(worker),
                since: now.node,
                ttl_ms: self.definition.config.lease_ttl_ms,
                tail,
                acked,
            },
        );
        Ok(leases.collect())
    }

    /// Ends those of the leases that are running.
    pub(super) fn end_leases(&self, generations: &[u64]) -> Change {
        let running = generations.iter().filter(|it| self.leases.get(**it).is_some());
        Change::LeasesEnded(running.copied().collect())
    }

    /// Ends the leases of the streams that a seek names.
    pub(super) fn end_leases_at(&self, positions: &[Position]) -> Change {
        let leases = positions.iter().filter_map(|position| self.leases.of(&position.name));
        Change::LeasesEnded(leases.map(|lease| lease.generation).collect())
    }

    pub(super) fn apply_leases_begun(&mut self, leases: &[StreamLease]) {
        for lease in leases {
            self.progress.generation = self.progress.generation.max(lease.generation);
            self.leases.insert(lease.clone());
        }
    }
}
