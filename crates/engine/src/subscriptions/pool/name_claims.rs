//! Claims on all pools of one name (`protocol.md` §25.11). The pools take turns: each gives one
//! ready stream before any gives a second one.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::ids::BucketId;
use headwater_core::subscription::PoolClaim;

use super::claims::{PoolWake, Waiter};
use crate::EngineError;
use crate::subscriptions::{SubscriptionNo, Subscriptions, Tracked, Tracker};

/// How long a pool is left out after it has refused new leases, as at the fence of a split or at
/// its limit of leases.
const REFUSAL_REST: Duration = Duration::from_millis(250);

/// A claim on all pools of one name, which may wait.
pub struct WaitingNameClaim {
    name: Arc<str>,
    waiter: Waiter,
}

impl WaitingNameClaim {
    /// Resolves when the claim should try again. That is also the case after a split.
    pub async fn turn(&self) {
        self.waiter.turn().await;
    }
}

/// The result of a claim on all pools of one name. It may not be durable.
#[derive(Debug, Default)]
pub struct ClaimedByName {
    /// The wakes. Those of one pool are next to each other.
    pub wakes: Vec<PoolWake>,
    /// Whether a further stream is ready.
    pub is_ready: bool,
}

/// A pool that a claim can take streams from.
struct Candidate {
    no: SubscriptionNo,
    /// The claim's share of its ready streams.
    available: usize,
    chosen: usize,
}

impl Subscriptions {
    /// Adds a claim to those that wait for the pools of a name, which need not exist.
    pub fn begin_name_claim(&self, name: Arc<str>) -> WaitingNameClaim {
        let claims = self.tracker.lock().rotation.claims_for(&name);
        WaitingNameClaim { name, waiter: Waiter::new(claims, &self.waiting_claims) }
    }

    /// Leases the share of a claim to a worker. `admit` is asked before each wake, and can return
    /// for how long the pool of that bucket is left out instead.
    pub fn claim_by_name(
        &self,
        waiting: &WaitingNameClaim,
        claim: &PoolClaim,
        admit: impl Fn(&BucketId) -> Result<(), Duration>,
    ) -> Result<ClaimedByName, EngineError> {
        let mut tracker = self.tracker.lock();
        if self.clock.now().is_paused {
            return Ok(ClaimedByName::default());
        }
        loop {
            let chosen = tracker.choose(&waiting.name, claim.limit, &admit);
            let wakes = tracker.lease_chosen(&chosen, claim)?;
            let is_ready = tracker.next_candidate(&waiting.name, &mut 0).is_some();
            if !(is_ready && wakes.is_empty() && claim.limit > 0) {
                return Ok(ClaimedByName { wakes, is_ready });
            }
        }
    }
}

impl Tracker {
    /// Lets claims on its name find a pool, if it has a stream for them.
    pub(in crate::subscriptions) fn join_rotation(&mut self, no: SubscriptionNo) {
        if let Some(Tracked { name, is_paused: false, pool: Some(pool), .. }) =
            self.tracked.get_mut(&no)
            && pool.seat.is_none()
            && pool.can_take_turn()
            && !name.bucket().is_base()
        {
            pool.seat = Some(self.rotation.join(name.id(), no));
        }
    }

    pub(in crate::subscriptions) fn leave_rotation(&mut self, no: SubscriptionNo) {
        if let Some(seat) = self.pool(no).and_then(|pool| pool.seat.take()) {
            self.rotation.leave(&seat);
        }
    }

    /// The next pool with a ready stream behind the seat `after`, which moves on to it. The pools
    /// in between lose their seats.
    fn next_candidate(&mut self, name: &Arc<str>, after: &mut u64) -> Option<Candidate> {
        loop {
            let no;
            (*after, no) = self.rotation.next(name, *after)?;
            let pool = self.tracked.get(&no).filter(|it| !it.is_paused);
            match pool.and_then(|it| it.pool.as_ref()).filter(|pool| pool.can_take_turn()) {
                Some(pool) => {
                    return Some(Candidate {
                        no,
                        available: pool.queue.share_of_guest(),
                        chosen: 0,
                    });
                }
                None => self.leave_rotation(no),
            }
        }
    }

    /// Decides how many streams each pool gives to a claim, and moves those pools to the end.
    fn choose(
        &mut self,
        name: &Arc<str>,
        limit: usize,
        admit: impl Fn(&BucketId) -> Result<(), Duration>,
    ) -> Vec<Candidate> {
        let claims = self.rotation.waiting_claims(name).max(1);
        let (mut round, mut ready, mut after) = (VecDeque::new(), 0, 0);
        while (round.len() < limit || ready < limit * claims)
            && let Some(candidate) = self.next_candidate(name, &mut after)
        {
            ready += candidate.available;
            round.push_back(candidate);
        }
        let (mut wanted, mut finished) = (ready.div_ceil(claims).min(limit), Vec::new());
        while wanted > 0
            && let Some(mut candidate) = round.pop_front()
        {
            let is_admitted = self.take_turn(candidate.no, &admit).is_some();
            candidate.chosen += usize::from(is_admitted);
            wanted -= usize::from(is_admitted);
            if is_admitted && candidate.chosen < candidate.available {
                round.push_back(candidate);
            } else {
                finished.push(candidate);
            }
        }
        finished.into_iter().chain(round).filter(|it| it.chosen > 0).collect()
    }

    /// Moves a pool to the end, or leaves it out for a while and returns `None`.
    fn take_turn(
        &mut self,
        no: SubscriptionNo,
        admit: impl Fn(&BucketId) -> Result<(), Duration>,
    ) -> Option<()> {
        let Tracked { name, pool, .. } = self.tracked.get_mut(&no)?;
        if let Err(wait) = admit(name.bucket()) {
            self.leave_out(no, wait);
            return None;
        }
        self.rotation.move_to_end(pool.as_mut()?.seat.as_mut()?, no);
        Some(())
    }

    /// Fails only if no lease has begun. Each pool gives wakes, loses streams that have ended, or
    /// is left out.
    fn lease_chosen(
        &mut self,
        chosen: &[Candidate],
        claim: &PoolClaim,
    ) -> Result<Vec<PoolWake>, EngineError> {
        let mut wakes = Vec::new();
        for &Candidate { no, chosen, .. } in chosen {
            let share = self.pool(no).map(|pool| pool.queue.first_ready(chosen));
            let share = share.unwrap_or_default();
            match self.lease_streams(no, claim, &share) {
                Ok(Ok(leased)) if !leased.is_empty() => wakes.extend(leased),
                Ok(Ok(_))
                    if self.pool(no).is_none_or(|it| it.queue.first_ready(chosen) != share) => {}
                Ok(_refused) => self.leave_out(no, REFUSAL_REST),
                Err(fault) if wakes.is_empty() => return Err(fault),
                Err(_met_by_the_next_claim) => break,
            }
        }
        Ok(wakes)
    }

    /// The timer of the pool brings it back.
    fn leave_out(&mut self, no: SubscriptionNo, wait: Duration) {
        let ms = u64::try_from(wait.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
        let until = self.clock.now().node.plus(ms);
        self.leave_rotation(no);
        if let Some(pool) = self.pool(no) {
            pool.left_out_until = Some(until);
            self.timers.set_earlier(no, until);
        }
    }
}
