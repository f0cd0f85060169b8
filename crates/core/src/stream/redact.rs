//! `POST {stream}/redactions`: overwrites ranges of messages (`protocol.md` §31). One group gives
//! masks to the stream that stores the bytes, and to each stream that can read them.

mod family;
mod ranges;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use self::family::Member;
pub use self::ranges::{check_ranges, has_binary_control};
use crate::content::ContentType;
use crate::decision::{Decision, Logged, Receipt, StoredBlob, Undecided};
use crate::entry::{Effects, Entry, Redacted};
use crate::ids::{Boundary, Incarnation, Masks, Offset, Revision, StreamId, StreamName};
use crate::invalid::{Invalid, code};
use crate::refusal::{RedactionRefusal, Refusal};
use crate::state::{Digest, Now, Snapshot, State, Stream, View};
use crate::stream::condition::check_any_revision;
use crate::stream::read::StreamMetadata;
use crate::values::PublishTimes;

/// The most ranges of one request, and the most masks of one stream.
pub const RANGES_MAX: usize = 10_000;

/// The most ranges that one request adds to all its streams together.
const ADDED_RANGES_MAX: usize = 1_000_000;

/// The command. It is [stale](Undecided::Stale) if it would change something and is not allowed
/// yet, and then once more if it needs an empty snapshot. So a refused request prepares nothing.
#[derive(Debug, Clone)]
pub struct Redact {
    /// The name of the stream.
    pub name: StreamName,
    /// The stream against whose messages the ranges were checked. Later revisions keep them valid.
    pub incarnation: Incarnation,
    /// The bytes to overwrite.
    pub ranges: Masks,
    /// The digests of snapshots that stay, although they cover a range.
    pub keep_snapshots: Vec<Digest>,
    /// Whether the stored format allows redactions.
    pub is_allowed: bool,
    /// An empty body of [`Self::empty_content`], which replaces the other snapshots.
    pub empty_snapshot: Option<StoredBlob>,
}

impl Redact {
    /// The content type of the empty snapshot.
    pub fn empty_content() -> ContentType {
        ContentType::octet_stream()
    }

    pub(crate) fn decide(&self, view: &View<'_>, now: Now) -> Result<Decision, Undecided> {
        let state = view.shard(self.name.shard())?;
        let stream = state.live(&self.name, now)?;
        check_any_revision(Some(self.incarnation), stream.incarnation())?;
        stream.metadata().check_redactable(self.ranges.ranges())?;
        if state.placement().is_some_and(|placement| placement.open.is_some()) {
            return Err(RedactionRefusal::OpenSplit.into());
        }
        let (mut changes, mut readers, mut added) = (Vec::new(), Vec::new(), 0);
        for member in family::of(stream, &self.ranges, view)? {
            let change = self.change_of(&member)?;
            let Member { stream, readable, .. } = member;
            let revision = change.as_ref().map_or(stream.revision(), |(it, _)| it.revision);
            if !readable.is_empty() && stream.check_live(now).is_ok() {
                readers.push((stream.name.clone(), Incarnation { stream: stream.id, revision }));
            }
            added += change.as_ref().map_or(0, |(it, _)| it.masks.ranges().len());
            if added > ADDED_RANGES_MAX {
                return Err(RedactionRefusal::TooLarge { limit: ADDED_RANGES_MAX }.into());
            }
            changes.extend(change);
        }
        let receipt = Receipt::Redacted(readers);
        if changes.is_empty() {
            return Ok(Decision::Repeat(receipt));
        }
        if !self.is_allowed {
            return Err(Undecided::Stale);
        }
        let group = changes.into_iter().map(|(change, drops_snapshot)| {
            let snapshot = drops_snapshot.then(|| self.empty()).transpose()?;
            Ok(Logged::from(Entry::Redacted(Box::new(Redacted { snapshot, ..change }))))
        });
        Ok(Decision::Write(group.collect::<Result<_, Undecided>>()?, receipt))
    }

    /// The entry of one stream without its snapshot, and whether it needs one. `None` if the stream
    /// has all its masks already.
    fn change_of(&self, member: &Member<'_>) -> Result<Option<(Redacted, bool)>, RedactionRefusal> {
        let Member { stream, stored, readable } = member;
        let present = stream.masks();
        let new = |masks: &Masks| -> Masks {
            masks.ranges().iter().filter(|range| !present.covers(range)).cloned().collect()
        };
        let readable = new(readable);
        let masks = readable.with(&new(stored));
        if masks.is_empty() {
            return Ok(None);
        }
        if stream.masks_with(&masks).ranges().len() > RANGES_MAX {
            return Err(RedactionRefusal::RangeLimit { limit: RANGES_MAX });
        }
        let dropped = stream.application_snapshot().filter(|snapshot| {
            readable.overlaps(Offset::ZERO..snapshot.offset)
                && !self.keep_snapshots.contains(&snapshot.digest)
        });
        if let Some(snapshot) = dropped.filter(|_| stream.is_trimmed()) {
            let (stream, snapshot) = (stream.name.clone(), Arc::clone(snapshot));
            return Err(RedactionRefusal::Snapshot { stream, snapshot });
        }
        let revision = stream.revision();
        let revision = if readable.is_empty() { revision } else { revision.next() };
        Ok(Some((Redacted { id: stream.id, revision, masks, snapshot: None }, dropped.is_some())))
    }

    fn empty(&self) -> Result<Snapshot, Undecided> {
        let StoredBlob { blob, len, digest } =
            self.empty_snapshot.clone().ok_or(Undecided::Stale)?;
        let Boundary { offset, record } = Boundary::default();
        Ok(Snapshot { offset, record, digest, content: Self::empty_content(), blob, len })
    }
}

impl StreamMetadata {
    /// Checks that a request has a valid number of ranges, and that clients can read all of them.
    pub fn check_redactable(&self, ranges: &[Range<Offset>]) -> Result<(), Refusal> {
        let invalid = |detail: String| Err(Invalid::new(code::INVALID_REDACTION, detail).into());
        if !(1..=RANGES_MAX).contains(&ranges.len()) {
            return invalid(format!(
                "a redaction must have 1 to {RANGES_MAX} ranges, got {}",
                ranges.len()
            ));
        }
        if let Some(Range { start, .. }) = ranges.iter().find(|range| range.is_empty()) {
            return invalid(format!("the range at offset {} has no bytes", start.0));
        }
        if let Some(Range { start, .. }) = ranges.iter().find(|range| range.end > self.tail) {
            return invalid(format!(
                "the range at offset {} ends beyond the tail, which is {}",
                start.0, self.tail.0
            ));
        }
        let is_discarded = ranges.iter().any(|range| range.start < self.retained);
        if is_discarded { Err(self.trimmed()) } else { Ok(()) }
    }
}

impl Stream {
    /// Its masks after a redaction that adds some. The masks of bytes that neither the stream nor a
    /// fork has kept are left out, since no file keeps those bytes after a purge.
    fn masks_with(&self, added: &Masks) -> Masks {
        let inherited = self.forks().map(|(_, inherited)| inherited.start);
        let kept = inherited.fold(self.retained(), Ord::min)..self.tail;
        self.masks().with(added).within(kept).collect()
    }
}

impl Redacted {
    /// The entry that gives a new fork the masks of its inherited bytes, if there are any.
    pub(crate) fn inherited(fork: StreamId, masks: Masks) -> Option<Entry> {
        let redacted = Self { id: fork, revision: Revision::ORIGINAL, masks, snapshot: None };
        (!redacted.masks.is_empty()).then(|| Entry::Redacted(Box::new(redacted)))
    }
}

impl State {
    /// Unlike a publish, this does not renew the TTL window.
    pub(crate) fn apply_redacted(&mut self, redacted: &Redacted) -> Effects {
        let Redacted { id, revision, masks, snapshot } = redacted;
        let Some(stream) = self.streams.get_mut(*id) else {
            return Effects::default();
        };
        let masks = stream.masks_with(masks);
        let replaced = snapshot.as_ref().and_then(|empty| {
            stream.change_history(|history| {
                history.publish_times = PublishTimes::default();
                history.snapshot.replace(Arc::new(empty.clone()))
            })
        });
        self.streams.set_masks(*id, *revision, masks);
        Effects {
            changed: Some(*id),
            blob_used: snapshot.as_ref().map(|empty| empty.blob),
            blob_dropped: replaced.and_then(|old| old.stored_blob()),
            ..Effects::default()
        }
    }
}
