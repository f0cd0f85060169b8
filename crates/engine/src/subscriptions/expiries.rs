//! A subscription hands its streams with new messages to a worker in a *wake*, which the worker
//! must acknowledge before its *lease* expires. A poison message crashes each worker that processes
//! it. If the next wake had the same streams in the same order, that one message would block the
//! other streams forever (`protocol.md` §25.3).
//!
//! So the first stream that an expired lease has left unacknowledged becomes a *suspect*, and the
//! next wake begins with the streams after it. That is enough for a worker that acknowledges one
//! stream after the other. A worker that processes streams concurrently, or acknowledges only whole
//! wakes, still loses the others in the crash. A second expiry therefore makes the wakes *narrow*:
//! each suspect gets a wake of its own, and other wakes start at one stream and double in size.
//!
//! Only the streams that the last lease has left unacknowledged are stored, until the next lease
//! begins. The rest is in memory, and after a restart further expiries find the suspects again.

use std::collections::VecDeque;

use headwater_core::ids::{Offset, StreamId, StreamName};
use headwater_core::subscription::Verb;
use headwater_core::values::{Subscription, Tail};

use super::{SubscriptionNo, Tracker};

/// The most suspects of a subscription. A further one replaces the oldest.
const SUSPECTS_MAX: usize = 100;

/// What a subscription keeps of its expired leases, as long as it has a suspect.
#[derive(Default)]
pub(super) struct Expiries {
    /// With the tails of their wakes. The newest is the last.
    suspects: Vec<Tail>,
    /// The suspects of the last wake. Unless its lease expires, the worker has survived them.
    tried: Vec<StreamId>,
    /// What the last lease has left unacknowledged, until the next one begins.
    left: Vec<Tail>,
    /// The streams behind the newest suspect that have had no wake since.
    ahead: VecDeque<StreamId>,
    /// The most streams in the next wake, if wakes are narrow. It doubles with each one, so that
    /// they are soon as large as usual after an outage of the workers.
    narrow_streams_max: Option<usize>,
    /// The expiries since a client has last ended the delays of the subscription.
    count: u64,
}

impl Expiries {
    /// Records what a lease has left unacknowledged, in the order of its wake.
    pub(super) fn note(&mut self, left: Vec<Tail>) {
        self.tried.clear();
        let Some((suspect, behind)) = left.split_first() else { return };
        if self.has_suspects() {
            self.narrow_streams_max = Some(1);
        }
        self.suspects.retain(|earlier| earlier.stream != suspect.stream);
        if self.suspects.len() == SUSPECTS_MAX {
            self.suspects.remove(0);
        }
        self.suspects.push(suspect.clone());
        self.ahead.retain(|id| left.iter().all(|tail| tail.stream != *id));
        for tail in behind.iter().rev() {
            self.ahead.push_front(tail.stream);
        }
        self.left = left;
        self.count += 1;
    }

    /// Forgets a stream whose cursor has reached the tail of its wake, or that is no longer pending
    /// (`None`). Returns whether the stored streams have to change.
    pub(super) fn forget(&mut self, id: StreamId, cursor: Option<Offset>) -> bool {
        let is_settled =
            |tail: &Tail| tail.stream == id && cursor.is_none_or(|cursor| cursor >= tail.offset);
        self.suspects.retain(|suspect| !is_settled(suspect));
        match self.left.iter().position(is_settled) {
            None => return false,
            // A restart would take the next stream for the suspect.
            Some(0) => self.left.clear(),
            Some(at) => drop(self.left.remove(at)),
        }
        true
    }

    /// Forgets the suspects that the worker of the last wake has survived.
    pub(super) fn forget_tried(&mut self) {
        let tried = std::mem::take(&mut self.tried);
        self.suspects.retain(|suspect| !tried.contains(&suspect.stream));
    }

    pub(super) fn has_suspects(&self) -> bool {
        !self.suspects.is_empty()
    }

    pub(super) fn newest_suspect(&self) -> Option<&StreamName> {
        self.suspects.last().map(|suspect| &suspect.name)
    }

    /// Whether the subscription counts as failed. One expiry may be a worker's deploy.
    pub(super) fn are_repeated(&self) -> bool {
        self.count >= 2
    }

    /// The suspect of a lease that has just expired. The next wake begins behind it.
    pub(super) fn expired_at(&self) -> Option<&Tail> {
        self.left.first()
    }

    /// The streams that come first in the next wakes.
    pub(super) fn ahead(&self) -> &VecDeque<StreamId> {
        &self.ahead
    }

    /// Whether a narrow wake with the streams `taken` has to end before `next`.
    pub(super) fn ends_wake(&self, taken: &[Tail], next: StreamId) -> bool {
        let Some((streams_max, first)) = self.narrow_streams_max.zip(taken.first()) else {
            return false;
        };
        taken.len() >= streams_max || self.is_suspect(first.stream) || self.is_suspect(next)
    }

    /// Records the streams of a new wake, for which `passed` of those ahead have had their turn.
    pub(super) fn note_wake(&mut self, tails: &[Tail], passed: usize) {
        self.tried =
            tails.iter().map(|tail| tail.stream).filter(|id| self.is_suspect(*id)).collect();
        self.left = Vec::new();
        self.ahead.drain(..passed);
        self.narrow_streams_max = self.narrow_streams_max.map(|max| max.saturating_mul(2));
    }

    fn is_suspect(&self, id: StreamId) -> bool {
        self.suspects.iter().any(|suspect| suspect.stream == id)
    }
}

impl Tracker {
    /// The announced streams that still exist, and whose cursors are before the announced tails.
    pub(super) fn unacknowledged(&self, no: SubscriptionNo) -> Vec<Tail> {
        let Some(tracked) = self.tracked.get(&no) else { return Vec::new() };
        let tails = self
            .shards
            .with_subscription(&tracked.name, |found| found.unacknowledged().cloned().collect());
        let mut tails: Vec<Tail> = tails.unwrap_or_default();
        tails.retain(|tail| self.shards.tail_of(tail.stream).is_some());
        tails
    }

    /// Records what a lease has `left` when it expired.
    pub(super) fn note_expiry(&mut self, no: SubscriptionNo, left: Vec<Tail>) -> Option<()> {
        self.tracked.get_mut(&no)?.pending.note_expiry(left);
        Some(())
    }

    /// Stops counting the earlier expiries, which would keep the subscription `failed` after a
    /// client has asked for a new attempt. The suspects stay, so later wakes keep their order.
    pub(super) fn reset_expiry_count(&mut self, no: SubscriptionNo) {
        if let Some(tracked) = self.tracked.get_mut(&no) {
            tracked.pending.change_expiries(|expiries| expiries.count = 0);
        }
    }

    /// Takes over what the last lease has left before the start of the server.
    pub(super) fn load_expiry(&mut self, no: SubscriptionNo) -> Option<()> {
        if self.progress(no)?.lease_until().is_none() {
            self.note_expiry(no, self.unacknowledged(no))?;
        }
        Some(())
    }

    /// Stores what the last lease has left, unless the next one runs. `None` after a failed write.
    pub(super) fn store_expiry(&mut self, no: SubscriptionNo) -> Option<()> {
        let tracked = self.tracked.get(&no)?;
        let left = tracked.pending.expiries().map_or(&[][..], |expiries| &expiries.left);
        let is_due = |found: &Subscription| {
            found.progress.lease_until().is_none() && found.announced != left
        };
        if self.shards.with_subscription(&tracked.name, is_due) == Ok(true) {
            self.submit_own(no, Verb::KeepUnacknowledged(left.to_vec()))?;
        }
        Some(())
    }

    /// The tails that the next wake announces, in the order in which its worker gets them.
    pub(super) fn next_announcement(&mut self, no: SubscriptionNo) -> Vec<Tail> {
        let Some(tracked) = self.tracked.get_mut(&no) else { return Vec::new() };
        // A wake that the fence of a split refuses must not use up the turn of any stream.
        if self.shards.check_bucket(|| Some(tracked.name.bucket().as_str())).is_err() {
            return tracked.pending.tails(&self.shards).take(1).collect();
        }
        let may_be_narrow =
            self.shards.with_subscription(&tracked.name, Subscription::allows_narrow_wake);
        let pending = tracked.pending.next_wake(&self.shards, may_be_narrow == Ok(true));
        self.shards.announcement(&tracked.name, pending)
    }
}
