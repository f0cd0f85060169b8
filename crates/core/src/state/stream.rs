//! The state of one stream. A server has millions, so rare fields are in boxes of their own.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;

use super::producers::{LAST_FORGOTTEN, ProducerState, Producers};
use crate::content::{ContentType, Mode};
use crate::ids::{
    Boundary, Incarnation, Lineage, Lsn, Masks, NodeTime, Offset, Record, Revision, StreamId,
    StreamName, WallTime,
};
use crate::values::{
    Deadline, Life, Now, Origin, ProducerStamp, Properties, PublishTimes, RuleState, Snapshot,
    Volatile,
};

/// One incarnation of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stream {
    /// This incarnation.
    pub id: StreamId,
    /// Its name, which stays taken until the stream is removed.
    pub name: StreamName,
    /// The content type: as sent at creation, inherited, or the default.
    pub content: ContentType,
    /// When it was created.
    pub created_at: NodeTime,
    /// The time of the last append, or of the creation or the close.
    pub written_at: NodeTime,
    /// The offset at which the next message will start.
    pub tail: Offset,
    next: Next,
    /// Volatile: the newest entry that changed this stream.
    pub(crate) touched: Volatile<Lsn>,
    /// Fields that most streams do not need.
    pub(crate) extra: Option<Box<Extra>>,
}

/// The ordinal of the next message, and whether the stream is closed. Both share one word, to save
/// memory with many streams.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Next(u64);

/// The fields that a stream has only with a lifetime, a producer or attributes, or with any field
/// of [`History`] or [`Rare`]. A finished chat needs no more than these.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Extra {
    /// When the stream expires.
    pub(crate) life: Life,
    pub(crate) producers: Producers,
    /// The producer whose last batch has closed the stream.
    pub(crate) closed_by: Option<Arc<str>>,
    /// The application's JSON object, exactly as sent.
    pub(crate) attributes: Option<Bytes>,
    /// Changed only by [`Stream::change_history`], so that no empty value is kept.
    history: Option<Box<History>>,
    /// Changed only by [`Stream::change_rare`], for the same reason.
    rare: Option<Box<Rare>>,
}

/// The fields that a stream has only with a snapshot, a retention rule or discarded history.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct History {
    pub(crate) snapshot: Option<Arc<Snapshot>>,
    pub(crate) publish_times: PublishTimes,
    /// The retention boundary: the earliest readable offset, and the ordinal of its message.
    pub(crate) retained: Boundary,
    /// The discarded messages have this time or an earlier one. `None` if that is unknown.
    pub(crate) discarded_until: Option<WallTime>,
    /// Whether history was discarded. This includes history that a snapshot at offset 0 stands for.
    /// Readers then begin with the snapshot, and cannot read from `-1`.
    pub(crate) is_trimmed: bool,
    pub(crate) rule: Option<Box<RuleState>>,
}

/// Fields that few streams have.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Rare {
    /// Deleted by a client or expired, but kept for its forks.
    pub(crate) soft_deleted: bool,
    /// Whether it is soft-deleted because it expired, not because a client deleted it.
    pub(crate) expired: bool,
    pub(crate) stream_seq: Option<Box<[u8]>>,
    pub(crate) origin: Option<Origin>,
    pub(crate) properties: Option<Arc<Properties>>,
    /// The bytes that no client has appended: the offsets before the start of a copy, and restored
    /// messages.
    pub(crate) unmetered_bytes: u64,
    /// The live forks, and the offsets that each inherits.
    pub(crate) forks: BTreeMap<StreamId, Range<Offset>>,
    /// Changed only by [`super::Streams::set_masks`], like `masks`.
    pub(crate) revision: Revision,
    /// The redacted ranges of the bytes that it stores or can read.
    pub(crate) masks: Masks,
}

// With one more byte, glibc would take 16 more for each fork.
const _: () = assert!(size_of::<Rare>() <= 120);

impl Next {
    const CLOSED: u64 = !Record::MAX.0;

    fn record(self) -> Record {
        Record(self.0 & !Self::CLOSED)
    }

    fn is_closed(self) -> bool {
        self.0 & Self::CLOSED != 0
    }
}

impl Stream {
    /// The ordinal of the next message.
    pub fn next(&self) -> Record {
        self.next.record()
    }

    /// The boundary after its last message.
    pub fn end(&self) -> Boundary {
        Boundary { offset: self.tail, record: self.next() }
    }

    /// Whether the stream is closed.
    pub fn closed(&self) -> bool {
        self.next.is_closed()
    }

    /// Whether it was deleted or has expired, and is kept only for its forks.
    pub fn is_soft_deleted(&self) -> bool {
        self.rare().is_some_and(|rare| rare.soft_deleted)
    }

    /// Whether its lifetime is over.
    pub fn expired(&self, now: Now) -> bool {
        self.deadline().is_some_and(|deadline| deadline.in_ms(now) == 0 && !now.is_paused)
    }

    /// The current deadline. Later reads may extend it.
    pub fn deadline(&self) -> Option<Deadline> {
        self.life().deadline().filter(|_| !self.is_soft_deleted())
    }

    /// The newest entry that changed this stream. Answers based on this state may be sent once the
    /// log is durable up to this entry.
    pub fn touched(&self) -> Lsn {
        self.touched.0
    }

    /// The stream's lifetime.
    pub fn life(&self) -> &Life {
        self.extra.as_ref().map_or(&Life::Endless, |extra| &extra.life)
    }

    /// The earliest readable offset.
    pub fn retained(&self) -> Offset {
        self.boundary_of_retention().offset
    }

    /// The ordinal of the message at [`Stream::retained`].
    pub fn first(&self) -> Record {
        self.boundary_of_retention().record
    }

    /// Whether a reader has to begin with the snapshot. This holds once retention has moved past
    /// `-1`, even if only to offset 0.
    pub fn is_trimmed(&self) -> bool {
        self.history().is_some_and(|history| history.is_trimmed)
    }

    /// The latest time that the last discarded message can have, if that is known.
    pub fn discarded_until(&self) -> Option<WallTime> {
        self.history()?.discarded_until
    }

    pub(crate) fn boundary_of_retention(&self) -> Boundary {
        self.history().map(|history| history.retained).unwrap_or_default()
    }

    /// Whether its content type is `application/json`.
    pub fn is_json(&self) -> bool {
        self.content.mode() == Mode::Json
    }

    /// The visible snapshot.
    pub fn snapshot(&self) -> Option<&Arc<Snapshot>> {
        self.history()?.snapshot.as_ref()
    }

    /// The application's attributes, exactly as sent.
    pub fn attributes(&self) -> Option<&Bytes> {
        self.extra.as_ref()?.attributes.as_ref()
    }

    /// Its retention rule with the ages of its messages, if it has a rule.
    pub fn rule_state(&self) -> Option<&RuleState> {
        self.history()?.rule.as_deref()
    }

    /// The source of a fork.
    pub fn origin(&self) -> Option<&Origin> {
        self.rare()?.origin.as_ref()
    }

    /// Its properties, unless all have their defaults.
    pub fn properties(&self) -> Option<&Arc<Properties>> {
        self.rare()?.properties.as_ref()
    }

    /// The number of redactions that have changed its messages.
    #[inline]
    pub fn revision(&self) -> Revision {
        self.rare().map_or(Revision::ORIGINAL, |rare| rare.revision)
    }

    /// The stream at its present revision.
    #[inline]
    pub fn incarnation(&self) -> Incarnation {
        Incarnation { stream: self.id, revision: self.revision() }
    }

    /// The redacted ranges of the bytes that it stores or can read.
    #[inline]
    pub fn masks(&self) -> Masks {
        self.rare().map(|rare| rare.masks.clone()).unwrap_or_default()
    }

    /// The streams that hold the inherited bytes.
    pub fn lineage(&self) -> Option<&Arc<Lineage>> {
        self.origin()?.lineage.as_ref()
    }

    /// The live forks of this stream, with the range of offsets that each inherits: from the
    /// earliest readable offset at the time of the fork up to the fork offset.
    pub fn forks(&self) -> impl Iterator<Item = (StreamId, Range<Offset>)> {
        let forks = self.rare().into_iter().flat_map(|rare| &rare.forks);
        forks.map(|(id, inherited)| (*id, inherited.clone()))
    }

    /// The forks whose ids follow `after`, each with the offset at which it leaves this stream.
    pub fn forks_after(&self, after: Option<StreamId>) -> impl Iterator<Item = (StreamId, Offset)> {
        let later = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let forks = self.rare().into_iter().flat_map(move |rare| rare.forks.range(later));
        forks.map(|(id, inherited)| (*id, inherited.end))
    }

    /// The producers whose ids begin with `prefix` and follow `after`, in order, without a scan.
    pub fn producers<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a ProducerState)> {
        let start = if after < prefix { Bound::Included(prefix) } else { Bound::Excluded(after) };
        self.extra
            .iter()
            .flat_map(move |extra| extra.producers.range(start))
            .take_while(move |(id, _)| id.starts_with(prefix))
            .filter(|(id, _)| *id != LAST_FORGOTTEN)
    }

    /// The number of producers that the stream remembers.
    pub fn producer_count(&self) -> usize {
        self.extra.as_ref().map_or(0, |extra| extra.producers.len())
    }

    /// The state of the producer with this id.
    pub fn producer(&self, id: &str) -> Option<ProducerState> {
        self.extra.as_ref()?.producers.get(id).copied()
    }

    /// A copy that is enough to decide appends: any without a producer, and one for each of `ids`.
    pub(crate) fn copy_for_appends<'a>(
        &'a self,
        ids: impl Iterator<Item = &'a str>,
        now: NodeTime,
    ) -> Self {
        let extra = self.extra.as_deref().map(|extra| {
            Box::new(Extra {
                life: extra.life.clone(),
                producers: extra.producers.partial_copy(ids.chain(extra.closed_by.as_deref()), now),
                closed_by: extra.closed_by.clone(),
                attributes: extra.attributes.clone(),
                history: extra.history.clone(),
                rare: extra.rare.clone(),
            })
        });
        Self { name: self.name.clone(), content: self.content.clone(), extra, ..*self }
    }

    /// Whether any fork still needs bytes of this stream.
    pub fn has_forks(&self) -> bool {
        self.rare().is_some_and(|rare| !rare.forks.is_empty())
    }

    /// Whether any byte of this incarnation in `start..end` can be read, or was inherited by a fork
    /// that still exists. [`crate::needed`] also considers what the forks have discarded.
    pub fn needs(&self, start: Offset, end: Offset) -> bool {
        let is_readable = !self.is_soft_deleted() && end > self.retained();
        is_readable || self.forks().any(|(_, range)| start < range.end && end > range.start)
    }

    /// An empty, open stream that never expires.
    pub(crate) fn new(
        id: StreamId,
        name: StreamName,
        content: ContentType,
        created_at: NodeTime,
    ) -> Self {
        Self {
            id,
            name,
            content,
            created_at,
            written_at: created_at,
            tail: Offset::ZERO,
            next: Next(0),
            touched: Volatile::default(),
            extra: None,
        }
    }

    /// Sets the offset and the ordinal of the next message. Returns false and changes nothing if
    /// the ordinal is greater than [`Record::MAX`].
    pub(crate) fn end_at(&mut self, tail: Offset, next: Record) -> bool {
        let possible = next <= Record::MAX;
        if possible {
            self.tail = tail;
            self.next.0 = self.next.0 & Next::CLOSED | next.0;
        }
        possible
    }

    pub(crate) fn close(&mut self) {
        self.next.0 |= Next::CLOSED;
    }

    pub(crate) fn live_for(&mut self, life: Life) {
        if life != Life::Endless || self.extra.is_some() {
            self.extra_mut().life = life;
        }
    }

    pub(crate) fn life_mut(&mut self) -> Option<&mut Life> {
        self.extra.as_mut().map(|extra| &mut extra.life)
    }

    /// Applies a recorded renewal of the TTL window.
    pub(crate) fn renew(&mut self, at: NodeTime) {
        if let Some(life) = self.life_mut() {
            life.renew(at);
        }
    }

    pub(crate) fn retain(&mut self, boundary: Boundary) {
        // Most streams never discard anything, and need no memory for the boundary.
        if boundary == Boundary::default() && self.history().is_none() {
            return;
        }
        self.change_history(|history| {
            if boundary.offset > history.retained.offset {
                history.discarded_until = None;
            }
            history.retained = boundary;
            history.publish_times.drop_through(boundary.offset);
            history.is_trimmed |= boundary.offset > Offset::ZERO;
        });
    }

    /// Makes readers begin with the snapshot.
    pub(crate) fn trim(&mut self) {
        self.change_history(|history| history.is_trimmed = true);
    }

    pub(crate) fn set_attributes(&mut self, json: Option<&Bytes>) {
        if json.is_some() || self.extra.is_some() {
            self.extra_mut().attributes = json.cloned();
        }
    }

    /// The stamp of the batch that has closed the stream.
    pub(crate) fn closed_by(&self) -> Option<ProducerStamp> {
        let extra = self.extra.as_ref()?;
        let id = extra.closed_by.as_ref()?;
        let state = extra.producers.get(id)?;
        Some(ProducerStamp { id: Arc::clone(id), epoch: state.epoch, seq: state.seq })
    }

    pub(crate) fn history(&self) -> Option<&History> {
        self.extra.as_ref()?.history.as_deref()
    }

    pub(crate) fn rule_state_mut(&mut self) -> Option<&mut RuleState> {
        self.extra.as_mut()?.history.as_mut()?.rule.as_deref_mut()
    }

    /// Changes the fields of the history, and frees their memory if all of them are empty.
    pub(crate) fn change_history<T>(&mut self, change: impl FnOnce(&mut History) -> T) -> T {
        let slot = &mut self.extra_mut().history;
        let result = change(slot.get_or_insert_default());
        slot.take_if(|history| **history == History::default());
        result
    }

    pub(crate) fn extra_mut(&mut self) -> &mut Extra {
        self.extra.get_or_insert_default()
    }

    pub(crate) fn rare(&self) -> Option<&Rare> {
        self.extra.as_ref()?.rare.as_deref()
    }

    /// Changes the rare fields, and frees their memory if all of them are empty.
    pub(crate) fn change_rare(&mut self, change: impl FnOnce(&mut Rare)) {
        let rare = self.extra.as_mut().and_then(|extra| extra.rare.take());
        let mut rare = rare.unwrap_or_default();
        change(&mut rare);
        if *rare != Rare::default() {
            self.extra_mut().rare = Some(rare);
        }
    }
}
