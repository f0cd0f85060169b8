//! Pools (`protocol.md` §25.9): each stream has its own wake, and a write can require its lease.
//! Only the leases are stored. The engine keeps their deadlines, the order of the waiting streams,
//! and their delays.

use std::sync::Arc;

use super::progress::{STALLS_DELAYED, delay_ms};
use super::{Ack, Fence, Position};
use crate::entry::SubscriptionChange as Change;
use crate::ids::{Offset, StreamId};
use crate::invalid::{Invalid, code, shown};
use crate::refusal::{Refusal, SubscriptionRefusal};
use crate::state::{Now, State};
use crate::values::{LeaseName, StreamLease, Subscription, Tail, WakeId};

/// The most leases of a pool.
pub const LEASES_MAX: usize = 100_000;

/// Whether a stream has failed often enough for a delay, and for the status `failed`.
pub fn is_failing(stalls: u64) -> bool {
    stalls >= STALLS_DELAYED
}

/// How long a stream waits for its next wake after this many stalls, in milliseconds. Streams that
/// have crashed together must come apart, so the delays are not aligned to shared times.
pub fn stall_delay_ms(stalls: u64, random: u64) -> Option<u64> {
    Some(delay_ms(stalls.checked_sub(STALLS_DELAYED)?, random))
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
    /// How the requests of its worker name it.
    pub fn fence(&self) -> Fence {
        Fence { wake_id: self.id.to_string(), generation: self.generation }
    }
}

impl Subscription {
    /// The running lease that `fence` names.
    pub fn lease_of(&self, fence: &Fence) -> Result<&StreamLease, SubscriptionRefusal> {
        let lease = self.leases.get(fence.generation);
        lease.filter(|it| it.fence() == *fence).ok_or(SubscriptionRefusal::Fenced)
    }

    /// Leases those of `streams` that are pending and whose names are free.
    pub(super) fn begin_leases(
        &self,
        worker: &str,
        streams: &[(WakeId, Tail)],
        now: Now,
    ) -> Result<Vec<Change>, SubscriptionRefusal> {
        if !self.definition.config.is_pool() {
            return Err(SubscriptionRefusal::NotPullWake);
        }
        if now.is_paused || self.progress.is_paused {
            return Err(SubscriptionRefusal::Paused);
        }
        let room = LEASES_MAX.saturating_sub(self.leases.count());
        if room == 0 {
            return Err(SubscriptionRefusal::LeaseLimit { limit: LEASES_MAX });
        }
        let holder: Arc<str> = worker.into();
        let free = streams.iter().filter(|(_, tail)| self.leases.of(&tail.name).is_none());
        let pending = free.filter_map(|(id, tail)| {
            let link = self.link_at(tail)?;
            link.has_pending().then_some((*id, tail.clone(), link.acked))
        });
        let leases = pending.take(room).zip(self.progress.generation + 1..).map(
            |((id, tail, acked), generation)| StreamLease {
                generation,
                id,
                holder: Arc::clone(&holder),
                since: now.node,
                ttl_ms: self.definition.config.lease_ttl_ms,
                tail,
                acked,
            },
        );
        Ok(vec![Change::LeasesBegun(leases.collect())])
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

    /// Applies all acks, or none. A heartbeat changes nothing. The links were counted when their
    /// streams became pending, so no limit applies.
    pub(super) fn ack_leases(&self, acks: &[Ack<Position>]) -> Result<Vec<Change>, Refusal> {
        let cursors = acks.iter().filter_map(|ack| self.check_pool_ack(ack).transpose());
        let mut cursors = cursors.collect::<Result<Vec<_>, _>>()?;
        cursors.sort_unstable();
        let ended = acks.iter().filter(|ack| ack.done).map(|ack| ack.fence.generation);
        Ok(vec![Change::CursorsSet(cursors), Change::LeasesEnded(ended.collect())])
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
