//! The requests of workers: claim, acknowledge, release (`protocol.md` §25.5, §25.6).

use std::collections::{BTreeSet, HashMap};

use super::{Link, LinkType, Position, Quota, TurnFailure};
use crate::entry::SubscriptionChange as Change;
use crate::ids::{NodeTime, Offset, StreamId, StreamName};
use crate::refusal::{Refusal, SubscriptionRefusal};
use crate::state::Now;
use crate::values::{Stall, Subscription, Tail, Wake};

/// The wake that a request belongs to. The request is refused unless that wake is the current one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fence {
    /// `wake_id`.
    pub wake_id: String,
    /// `generation`.
    pub generation: u64,
}

/// The body of a callback or an ack: as it was parsed, or with [`Position`]s.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ack<P = (StreamName, Offset)> {
    /// The wake.
    pub fence: Fence,
    /// The offsets up to which streams are processed.
    pub offsets: Vec<P>,
    /// Whether the wake ends. Otherwise its lease is extended.
    pub done: bool,
    /// Why the worker of a pool has ended the wake early. It is never stored.
    pub failure: Option<TurnFailure>,
}

impl<P> Ack<P> {
    /// An ack that reports no failure.
    pub fn new(fence: Fence, offsets: Vec<P>, done: bool) -> Self {
        Self { fence, offsets, done, failure: None }
    }
}

impl Subscription {
    /// The current wake, if `fence` names it and a worker has its lease.
    pub(super) fn check_fence(
        &self,
        fence: &Fence,
        now: NodeTime,
    ) -> Result<&Wake, SubscriptionRefusal> {
        let is_named = |wake: &&Wake| {
            wake.lease_until.is_some()
                && fence.generation == self.progress.generation
                && wake.id.is_written_as(&fence.wake_id)
        };
        self.progress.current(now).filter(is_named).ok_or(SubscriptionRefusal::Fenced)
    }

    /// Gives the lease to a worker. If nothing is pending, this ends an unclaimed wake instead:
    /// workers have seen its event, and need a new one after the next append.
    pub(super) fn claim(
        &self,
        worker: &str,
        pending: &[Tail],
        random: u64,
        Now { node: now, is_paused, .. }: Now,
    ) -> Result<Vec<Change>, SubscriptionRefusal> {
        self.definition.config.wake_stream().ok_or(SubscriptionRefusal::NotPullWake)?;
        if is_paused || self.progress.is_paused {
            return Err(SubscriptionRefusal::Paused);
        }
        let mut progress = self.progress.clone();
        if let Some(holder) = progress.current(now).and_then(|wake| wake.holder.clone()) {
            return Err(SubscriptionRefusal::Claimed { holder, generation: progress.generation });
        }
        if pending.is_empty() {
            return Ok(progress.wake.iter().map(|_| self.reset()).collect());
        }
        let wake = progress.woken(random, now);
        (wake.holder, wake.lease_until) = (Some(worker.into()), Some(self.lease_from(now)));
        wake.event = None;
        progress.succeed();
        Ok(vec![Change::Progressed(progress), Change::Announced(pending.to_vec())])
    }

    /// The positions of an ack that have no effect, because their stream or link has ended since
    /// the wake began. The worker could not know that, so its other positions still apply.
    pub fn skipped<'a>(&self, positions: &'a [Position]) -> impl Iterator<Item = &'a Position> {
        let announced = by_name(&self.announced);
        positions.iter().filter(move |at| self.skips(at, announced.get(&at.name).copied()))
    }

    pub(super) fn skips(&self, position: &Position, announced: Option<&Tail>) -> bool {
        let Position { name, offset, tail, .. } = position;
        match (self.link_of(name, tail.as_ref()), announced) {
            (Some(link), Some(announced)) => {
                let is_passed = *offset == announced.offset && Some(*offset) < link.acked;
                link.stream != Some(announced.stream) || is_passed
            }
            (None, Some(_)) => true,
            (Some(_), None) => tail.is_none() && *offset > Offset::ZERO,
            // A wake lists missing streams without announcing them.
            (None, None) => *offset == Offset::ZERO || self.definition.config.matches(name),
        }
    }

    /// The link whose cursor an ack moves to `position`. `None` if the cursor stays.
    pub(super) fn moved_link(
        &self,
        position: &Position,
        announced: Option<&Tail>,
    ) -> Result<Option<Link>, Refusal> {
        if self.skips(position, announced) {
            return Ok(None);
        }
        let link = self.link_for(position)?;
        let acked = link.acked.unwrap_or_default();
        if position.offset < acked {
            return Err(position.refusal("the offset is before the cursor"));
        }
        Ok((position.offset > acked).then_some(link))
    }

    /// Moves all cursors of an ack, except the skipped ones, or none.
    pub(super) fn ack(
        &self,
        ack: &Ack<Position>,
        incidental: &BTreeSet<StreamId>,
        quota: Quota,
        random: u64,
        now: NodeTime,
    ) -> Result<Vec<Change>, Refusal> {
        self.check_fence(&ack.fence, now)?;
        let announced = by_name(&self.announced);
        let (mut cursors, mut new_links) = (Vec::new(), 0);
        for position in &ack.offsets {
            let announced = announced.get(&position.name).copied();
            if let Some(link) = self.moved_link(position, announced)?
                && let Some(stream) = link.stream
            {
                cursors.push((stream, position.offset));
                // An announced stream was counted when it became pending, unless it was empty.
                let is_counted =
                    link.acked.is_some() || announced.is_some_and(|it| it.offset > Offset::ZERO);
                new_links += usize::from(link.kind == LinkType::Glob && !is_counted);
            }
        }
        quota.check_links(new_links)?;
        // Of several offsets for one stream, the greatest is applied last.
        cursors.sort_unstable();
        let mut progress = self.progress.clone();
        progress.succeed();
        if cursors.iter().any(|(stream, _)| !incidental.contains(stream)) {
            progress.acknowledge();
        }
        if ack.done {
            progress.end_wake(Stall::Released, random, now);
        } else if let Some(wake) = &mut progress.wake {
            wake.lease_until = Some(self.lease_from(now));
        }
        Ok(vec![Change::CursorsSet(cursors), Change::Progressed(progress)])
    }

    /// Ends a wake without moving a cursor.
    pub(super) fn release(
        &self,
        fence: &Fence,
        random: u64,
        now: NodeTime,
    ) -> Result<Vec<Change>, SubscriptionRefusal> {
        self.check_fence(fence, now)?;
        Ok(vec![self.end_wake(Stall::Released, random, now)])
    }
}

fn by_name(tails: &[Tail]) -> HashMap<&StreamName, &Tail> {
    tails.iter().map(|tail| (&tail.name, tail)).collect()
}
