//! Keeps the pending streams of each subscription up to date with the changes of commits, in
//! bounded steps.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};

use headwater_core::change::StreamChange;
use headwater_core::ids::{Lsn, NodeTime, Offset, StreamId};
use headwater_core::subscription::{Backlog, Link, LinkType, Verb};
use headwater_core::values::Tail;

use super::discarded::{CursorKey, EndedCursor, first_counted};
use super::expiries::Expiries;
use super::pool::Place;
use super::{SubscriptionNo, Tracked, Tracker};
use crate::shards::Shards;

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
    streams: BTreeMap<StreamId, PendingStream>,
    /// The streams that no wake has announced yet. They do not wait for the delay after stalls.
    unannounced: BTreeSet<StreamId>,
    /// What has changed since the last wake began.
    change: Backlog,
    /// The last stream of the previous wake. The next wake continues after it, so that busy streams
    /// cannot keep others out.
    last_announced: Option<StreamId>,
    expiries: Option<Box<Expiries>>,
    /// Since when streams are pending without a cursor having moved.
    pub(super) since: Option<NodeTime>,
}

#[derive(Clone, Copy)]
struct PendingStream {
    /// Whether its link is not stored yet.
    is_new_link: bool,
    /// False if only its alarm is due.
    has_messages: bool,
    /// The messages before this offset are acknowledged, or were counted as discarded.
    from: Offset,
    /// When the stream has become pending, or in a pool has last reached the tail of a wake.
    since: NodeTime,
}

impl Pending {
    pub(super) fn backlog(&self) -> Backlog {
        if self.is_empty() { Backlog::Empty } else { self.change.max(Backlog::Unchanged) }
    }

    /// Records that a wake event was appended.
    pub(super) fn note_event(&mut self) {
        self.change = Backlog::Unchanged;
    }

    /// Records that a worker has got the streams of [`Self::next_wake`].
    pub(super) fn note_lease(&mut self) {
        self.change =
            if self.unannounced.is_empty() { Backlog::Unchanged } else { Backlog::NewStream };
    }

    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.streams.len()
    }

    pub(super) fn contains(&self, id: StreamId) -> bool {
        self.streams.contains_key(&id)
    }

    /// See [`PendingStream::since`].
    pub(super) fn since_mut(&mut self, id: StreamId) -> Option<&mut NodeTime> {
        self.streams.get_mut(&id).map(|stream| &mut stream.since)
    }

    pub(super) fn new_links(&self) -> usize {
        self.streams.values().filter(|stream| stream.is_new_link).count()
    }

    pub(super) fn is_new_link(&self, id: StreamId) -> bool {
        self.streams.get(&id).is_some_and(|stream| stream.is_new_link)
    }

    /// `None` unless an expired lease has left a suspect.
    pub(super) fn expiries(&self) -> Option<&Expiries> {
        self.expiries.as_deref()
    }

    /// See [`Expiries::note`].
    pub(super) fn note_expiry(&mut self, left: Vec<Tail>) {
        self.expiries.get_or_insert_default();
        self.change_expiries(|expiries| expiries.note(left));
    }

    /// Runs `change` if there are suspects, and drops all when the last one is gone.
    pub(super) fn change_expiries<T>(
        &mut self,
        change: impl FnOnce(&mut Expiries) -> T,
    ) -> Option<T> {
        let result = change(self.expiries.as_mut()?);
        self.expiries.take_if(|expiries| !expiries.has_suspects());
        Some(result)
    }

    /// The streams for the next wake, in the order for its worker: those that an expired lease did
    /// not reach, and then others by their names.
    pub(super) fn next_wake(&mut self, shards: &Shards, may_be_narrow: bool) -> Vec<Tail> {
        self.change_expiries(Expiries::forget_tried);
        let none = Expiries::default();
        let expiries = self.expiries.as_deref().unwrap_or(&none);
        let expired_at = expiries.expired_at();
        let mut wake = Selection {
            shards,
            unannounced: &mut self.unannounced,
            narrowing: may_be_narrow.then_some(expiries),
            tails: Vec::new(),
            name_bytes: 0,
            is_full: false,
        };

        let ahead = expiries.ahead();
        let passed =
            ahead.iter().take_while(|id| !self.streams.contains_key(id) || wake.add(**id)).count();
        let from_ahead = wake.tails.len();
        let last = expired_at.map(|tail| tail.stream).filter(|id| self.streams.contains_key(id));
        let skipped: BTreeSet<_> = ahead.iter().take(passed).copied().chain(last).collect();
        let later = self.streams.range(after(self.last_announced));
        for (id, _) in later.chain(&self.streams).take(self.streams.len()) {
            if !(skipped.contains(id) || wake.add(*id)) {
                break;
            }
            self.last_announced = Some(*id);
        }
        if let Some(id) = last {
            wake.add(id);
        }

        let mut tails = wake.tails;
        let comes_last = |tail: &Tail| expired_at.is_some_and(|suspect| tail.name <= suspect.name);
        tails[from_ahead..].sort_by_cached_key(|tail| (comes_last(tail), tail.name.clone()));
        self.change_expiries(|expiries| expiries.note_wake(&tails, passed));
        tails
    }

    /// The pending streams that still exist.
    pub(super) fn tails(&self, shards: &Shards) -> impl Iterator<Item = Tail> {
        self.streams.keys().filter_map(|id| shards.tail_of(*id))
    }
}

/// The streams of a wake, while they are chosen.
struct Selection<'a> {
    shards: &'a Shards,
    unannounced: &'a mut BTreeSet<StreamId>,
    narrowing: Option<&'a Expiries>,
    tails: Vec<Tail>,
    name_bytes: usize,
    is_full: bool,
}

impl Selection<'_> {
    /// Adds a stream, unless it has ended. Returns false if it has to wait for another wake.
    fn add(&mut self, id: StreamId) -> bool {
        self.is_full = self.is_full
            || self.name_bytes >= WAKE_NAME_BYTES
            || self.tails.len() == WAKE_STREAMS_MAX
            || self.narrowing.is_some_and(|expiries| expiries.ends_wake(&self.tails, id));
        if self.is_full {
            return false;
        }
        self.unannounced.remove(&id);
        if let Some(tail) = self.shards.tail_of(id) {
            self.name_bytes += tail.name.local().len();
            self.tails.push(tail);
        }
        true
    }
}

/// The batch of changes that is being matched with subscriptions.
#[derive(Default)]
pub(super) struct FanOut {
    changes: Vec<StreamChange>,
    /// No change up to this log position is in a later batch.
    position: Lsn,
    /// The change that is being matched, and the subscriptions that it may still concern.
    current: Option<StreamChange>,
    subscriptions: Vec<SubscriptionNo>,
    /// The number of batches that were begun.
    pub(super) batches: u64,
}

impl FanOut {
    pub(super) fn is_finished(&self) -> bool {
        self.changes.is_empty() && self.subscriptions.is_empty()
    }
}

impl Tracker {
    /// Continues the current batch of changes, or begins the next one.
    pub(super) fn match_changes(&mut self) {
        let mut batch = std::mem::take(&mut self.fan_out);
        if batch.is_finished() {
            let incoming = self.incoming.lock().as_mut().map(std::mem::take);
            let (changes, position) = incoming.unwrap_or_default();
            (batch.changes, batch.position) = (changes.into_values().collect(), position);
            batch.batches += 1;
        }
        for _ in 0..LINKS_A_STEP {
            if let Some((no, change)) = batch.subscriptions.pop().zip(batch.current.as_ref()) {
                self.note_change(no, change);
                continue;
            }
            batch.current = batch.changes.pop();
            let Some(change) = &batch.current else { break };
            self.linking(&change.name, &mut batch.subscriptions);
            if change.ends || change.trims {
                let end = self.shards.readable_from(change.id);
                for no in self.wake_streams.take_unclaimed(change.id, end) {
                    self.timers.set(no, NodeTime(0));
                }
            }
        }
        if batch.is_finished() {
            self.forget_unlinked(batch.position);
        }
        self.fan_out = batch;
    }

    fn forget_unlinked(&mut self, matched: Lsn) {
        for ((no, name), _) in self.unlinked.extract_if(.., |_, position| *position <= matched) {
            self.explicit.remove_name(&name, no);
            if let Some(tracked) = self.tracked.get_mut(&no) {
                tracked.indexed.remove(&name);
            }
        }
    }

    /// Updates a subscription after the change of a stream that it may link.
    fn note_change(&mut self, no: SubscriptionNo, change: &StreamChange) -> Option<()> {
        let StreamChange { id, ends, trims, .. } = *change;
        let before = self.tracked.get(&no)?.pending.streams.get(&id).copied();
        if ends || trims || before.is_none_or(|stream| !stream.has_messages) {
            self.check(no, id);
        }
        if ends {
            return self.count_deleted(no, change);
        }
        let pending = &mut self.tracked.get_mut(&no)?.pending;
        let backlog = match before {
            None if pending.unannounced.contains(&id) => Backlog::NewStream,
            Some(_) if !(trims || self.wake_streams.contains(&change.name)) => Backlog::Grown,
            _ => Backlog::Unchanged,
        };
        if backlog > pending.change.max(Backlog::Unchanged) {
            pending.change = backlog;
            self.timers.set(no, NodeTime(0));
        }
        Some(())
    }

    /// Compares the tail of a stream with its cursor and its alarm with the clock, and updates the
    /// pending streams.
    pub(super) fn check(&mut self, no: SubscriptionNo, id: StreamId) {
        let Some(tracked) = self.tracked.get(&no) else { return };
        let stream = self.shards.with_stream(id, |it| {
            let written = Place { since: it.written_at, lsn: it.touched(), stream: id };
            Some((it.current_tail()?, first_counted(it)..it.retained(), written))
        });
        let Some((tail, trimmed, written)) = stream.flatten() else {
            self.forget_suspect(no, id, None);
            self.note_alarm(no, id, None);
            self.remove_ended(no, id);
            return;
        };
        let is_pull_wake = tracked.definition.config.wake_stream().is_some();
        let causes_wake = |link: &Link| {
            let cursor = link.acked.unwrap_or_default();
            link.has_pending()
                && !(is_pull_wake && self.wake_streams.has_only_secondary(&tail, cursor))
        };
        let found = self.shards.with_subscription(&tracked.name, |found| {
            Some((found.link_at(&tail)?, found.alarm_of(id)))
        });
        let (link, alarm) = found.unwrap_or_default().unzip();
        let has_messages = link.as_ref().is_some_and(causes_wake);
        let is_alarm_due = self.note_alarm(no, id, alarm.flatten());
        let link = link.filter(|_| has_messages || is_alarm_due);
        self.forget_suspect(no, id, link.as_ref().map(|link| link.acked.unwrap_or_default()));
        match link {
            Some(link) if has_messages => self.add_pending(no, &link, trimmed, written),
            // By its last write or the time of its alarm, the stream would jump the queue.
            Some(link) => self.add_pending(no, &link, trimmed, self.last_place(id)),
            None => self.remove_pending(no, id),
        };
    }

    /// See [`Expiries::forget`].
    fn forget_suspect(
        &mut self,
        no: SubscriptionNo,
        id: StreamId,
        cursor: Option<Offset>,
    ) -> Option<()> {
        let pending = &mut self.tracked.get_mut(&no)?.pending;
        if pending.change_expiries(|expiries| expiries.forget(id, cursor))? {
            self.timers.set(no, NodeTime(0));
        }
        Some(())
    }

    /// Adds or updates a pending stream, unless that would exceed the limit of links.
    fn add_pending(
        &mut self,
        no: SubscriptionNo,
        link: &Link,
        trimmed: Range<Offset>,
        place: Place,
    ) -> Option<()> {
        let Tracked { name, definition, pending, skipped, .. } = self.tracked.get_mut(&no)?;
        let (id, links) = (link.stream?, &mut self.buckets.get_mut(name.bucket())?.links);
        let is_new_link = link.kind == LinkType::Glob && link.acked.is_none();
        let was_new_link = pending.is_new_link(id);
        if is_new_link && !was_new_link && *links >= self.limits.links_max {
            let subscription = name.to_string();
            tracing::warn!(
                subscription,
                "a new stream causes no wake: raise --max-subscription-links"
            );
            *skipped = Some(id);
            self.over_limit.set_earlier(no, self.clock.now().node.plus(OVER_LIMIT_REST_MS));
            return None;
        }
        *links = *links + usize::from(is_new_link) - usize::from(was_new_link);
        self.usage.other_memory.change_new_links(was_new_link.into(), is_new_link.into());
        let (cursor, retained) = (link.acked.unwrap_or(trimmed.start), trimmed.end);
        let since = pending.streams.get(&id).map_or(place.since, |stream| stream.since);
        let has_messages = link.has_pending();
        let stream = PendingStream { is_new_link, has_messages, from: cursor.max(retained), since };
        let before = pending.streams.insert(id, stream);
        let is_pull_wake = definition.config.wake_stream().is_some();
        let is_pool = definition.config.is_pool();
        if before.is_none() && !is_pool && !(is_pull_wake && self.wake_streams.contains(&link.name))
        {
            pending.unannounced.insert(id);
        }
        let bytes =
            retained.0.saturating_sub(before.map(|it| it.from).max(link.acked).unwrap_or(cursor).0);
        if bytes > 0 {
            let (subscription, stream) = (name.to_string(), link.name.key());
            tracing::warn!(subscription, stream, bytes, "retention has discarded pending messages");
            self.counts.trimmed_bytes += bytes;
        }
        if is_pool {
            let Some(before) = before else { return self.queue_new(no, &link.name, place) };
            if has_messages && !before.has_messages {
                // The delay after a failed alarm must not hold a message back.
                self.pool(no)?.end_delay(id);
                self.join_rotation(no);
            }
            return Some(());
        }
        if pending.since.is_none() {
            self.timers.set(no, NodeTime(0));
        }
        pending.since = pending.since.into_iter().chain([place.since]).min();
        Some(())
    }

    fn remove_pending(&mut self, no: SubscriptionNo, id: StreamId) -> Option<()> {
        let Tracked { name, pending, pool, .. } = self.tracked.get_mut(&no)?;
        let removed = pending.streams.remove(&id)?;
        if let Some(pool) = pool {
            pool.forget(id);
        }
        pending.unannounced.remove(&id);
        self.buckets.get_mut(name.bucket())?.links -= usize::from(removed.is_new_link);
        self.usage.other_memory.change_new_links(removed.is_new_link.into(), 0);
        if pending.is_empty() {
            pending.since = None;
            self.timers.set(no, NodeTime(0));
        }
        Some(())
    }

    /// Removes the cursor and the alarm of a stream that has ended, and the stream from the pending
    /// ones.
    fn remove_ended(&mut self, no: SubscriptionNo, id: StreamId) -> Option<()> {
        let tracked = self.tracked.get_mut(&no)?;
        let stored = self
            .shards
            .with_subscription(&tracked.name, |it| (it.cursors.get(&id).copied(), it.alarm_of(id)));
        let (cursor, alarm) = stored.unwrap_or_default();
        tracked.stale_cursors.extend(cursor.map(|_| id));
        if let Some(from) = cursor.max(tracked.pending.streams.get(&id).map(|it| it.from)) {
            let (key, now) = (CursorKey { no, stream: id }, self.clock.now().node);
            self.ended_cursors.keep(key, EndedCursor { from, alarm }, now);
        }
        self.remove_pending(no, id);
        self.remove_stale_cursors(no)
    }

    /// `None` after a failed write. The timer of the subscription then leads to the next attempt.
    pub(super) fn remove_stale_cursors(&mut self, no: SubscriptionNo) -> Option<()> {
        while let Some(id) = self.tracked.get(&no)?.stale_cursors.last().copied() {
            self.submit_own(no, Verb::RemoveCursor(id))?;
            self.tracked.get_mut(&no)?.stale_cursors.pop();
        }
        Some(())
    }

    /// Drops pending streams after all of them have ended, without waiting for their changes.
    pub(super) fn forget_ended(&mut self, no: SubscriptionNo) {
        let streams =
            self.tracked.get(&no).into_iter().flat_map(|found| found.pending.streams.keys());
        for id in streams.take(LINKS_A_STEP).copied().collect::<Vec<_>>() {
            self.check(no, id);
        }
    }

    /// Updates the pending streams after progress in `streams`: their cursors have moved, or their
    /// due alarms were handled.
    pub(super) fn acknowledged(&mut self, no: SubscriptionNo, streams: &[StreamId]) {
        for id in streams {
            self.check(no, *id);
            if let Some(pool) = self.pool(no) {
                pool.forget_stalls(*id);
            }
        }
        if let Some(tracked) = self.tracked.get_mut(&no).filter(|_| !streams.is_empty()) {
            tracked.pending.since = tracked.pending.since.map(|_| self.clock.now().node);
        }
    }
}

/// The range of all streams after `last`.
pub(super) fn after(last: Option<StreamId>) -> (Bound<StreamId>, Bound<StreamId>) {
    (last.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)
}
