//! The requests of workers: claim, acknowledge, release (`protocol.md` §25.5, §25.6).

use std::collections::HashMap;

use super::{LinkType, Quota};
use crate::entry::SubscriptionChange as Change;
use crate::ids::{NodeTime, Offset, StreamName};
use crate::refusal::SubscriptionRefusal;
use crate::values::{Subscription, Tail, Wake};

/// The wake that a request belongs to. The request is refused unless that wake is the current one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fence {
    /// `wake_id`.
    pub wake_id: String,
    /// `generation`.
    pub generation: u64,
}

/// The body of a callback or an ack.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ack {
    /// The wake.
    pub fence: Fence,
    /// The offsets up to which streams are processed.
    pub offsets: Vec<(StreamName, Offset)>,
    /// Whether the wake ends. Otherwise its lease is extended.
    pub done: bool,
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
                && fence.wake_id == wake.id.to_string()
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
        now: NodeTime,
    ) -> Result<Vec<Change>, SubscriptionRefusal> {
        self.definition.config.wake_stream().ok_or(SubscriptionRefusal::NotPullWake)?;
        let mut progress = self.progress.clone();
        if let Some(holder) = progress.current(now).and_then(|wake| wake.holder.clone()) {
            return Err(SubscriptionRefusal::Claimed { holder, generation: progress.generation });
        }
        if pending.is_empty() {
            return Ok(progress.wake.iter().map(|_| self.end_wake()).collect());
        }
        let wake = progress.woken(random, now);
        (wake.holder, wake.lease_until) = (Some(worker.into()), Some(self.lease_from(now)));
        progress.succeed();
        Ok(vec![Change::Progressed(progress), Change::Announced(pending.to_vec())])
    }

    /// Moves all cursors of an ack, or none.
    pub(super) fn ack(
        &self,
        ack: &Ack,
        tails: &[Tail],
        quota: Quota,
        now: NodeTime,
    ) -> Result<Vec<Change>, SubscriptionRefusal> {
        self.check_fence(&ack.fence, now)?;
        let (tails, announced) = (by_name(tails), by_name(&self.announced));
        let (mut cursors, mut new_links) = (Vec::new(), 0);
        for (name, offset) in &ack.offsets {
            let refuse = |why| SubscriptionRefusal::Offset { stream: name.local().into(), why };
            let tail = tails.get(name).copied();
            let link =
                self.link_of(name, tail).ok_or_else(|| refuse("the stream is not linked"))?;
            let stream = tail.map(|tail| tail.stream);
            if announced.get(name).is_some_and(|announced| Some(announced.stream) != stream) {
                return Err(refuse("the stream was deleted during this wake"));
            }
            let acked = link.acked.unwrap_or_default();
            if !(acked..=link.tail).contains(offset) {
                return Err(refuse("the offset is not between the cursor and the tail"));
            }
            if let Some(stream) = stream.filter(|_| *offset > acked) {
                cursors.push((stream, *offset));
                // An announced stream was counted when it became pending.
                let is_counted = link.acked.is_some() || announced.contains_key(name);
                new_links += usize::from(link.kind == LinkType::Glob && !is_counted);
            }
        }
        quota.check_links(new_links)?;
        // Of several offsets for one stream, the greatest is applied last.
        cursors.sort_unstable();
        let mut progress = self.progress.clone();
        progress.succeed();
        let extend = |wake| Wake { lease_until: Some(self.lease_from(now)), ..wake };
        progress.wake = progress.wake.filter(|_| !ack.done).map(extend);
        Ok(vec![Change::CursorsSet(cursors), Change::Progressed(progress)])
    }

    /// Ends a wake without moving a cursor.
    pub(super) fn release(
        &self,
        fence: &Fence,
        now: NodeTime,
    ) -> Result<Vec<Change>, SubscriptionRefusal> {
        self.check_fence(fence, now)?;
        Ok(vec![self.end_wake()])
    }
}

fn by_name(tails: &[Tail]) -> HashMap<&StreamName, &Tail> {
    tails.iter().map(|tail| (&tail.name, tail)).collect()
}
