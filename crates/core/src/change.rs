//! Changes of streams that clients can observe. The change feed, subscriptions and retention rules
//! react to them.

use std::ops::Range;

use crate::entry::{Effects, Entry, SubscriptionChange};
use crate::ids::{Offset, Revision, StreamId, StreamName};
use crate::state::{Now, State, Stream};

/// A stream that an entry creates, changes or ends.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct StreamChange {
    /// The incarnation.
    pub id: StreamId,
    /// Its name.
    pub name: StreamName,
    /// Whether the stream is deleted or expires.
    pub ends: bool,
    /// Whether it ends because its lifetime or its `delete-after` is over. Only
    /// [`State::change_at`] sets this.
    pub expires: bool,
    /// Whether the stream had a retention rule, or gets one.
    pub has_rule: bool,
    /// Whether its retention boundary moves.
    pub trims: bool,
    /// Whether it is created, or its attributes change. Only then can its name leave a filter of
    /// the change feed and still have a stream.
    pub has_new_attributes: bool,
    /// If it ends, the offsets that could still be read.
    pub lost: Range<Offset>,
}

impl StreamChange {
    /// A stream that is created.
    pub fn created(id: StreamId, name: StreamName) -> Self {
        let (ends, expires, has_rule, trims, lost) = Default::default();
        Self { id, name, ends, expires, has_rule, trims, has_new_attributes: true, lost }
    }

    /// Adds a later change of the same stream.
    pub fn merge(&mut self, later: &Self) {
        self.ends |= later.ends;
        self.expires |= later.expires;
        self.has_rule |= later.has_rule;
        self.trims |= later.trims;
        self.has_new_attributes |= later.has_new_attributes;
        self.lost = later.lost.clone();
    }
}

impl Entry {
    /// Whether the entry deletes a stream, or records its expiry.
    pub fn ends_stream(&self) -> bool {
        matches!(self, Self::SoftDeleted { .. } | Self::Expired { .. } | Self::Removed { .. })
    }

    /// Whether the entry, which had `effects`, has deleted users' data that files may still have.
    #[inline]
    pub fn is_deletion(&self, effects: &Effects) -> bool {
        match self {
            Self::Subscription(_, change) => {
                matches!(**change, SubscriptionChange::Deleted | SubscriptionChange::Unlinked(_))
            }
            // A new fork only inherits masks.
            Self::Redacted(redacted) => redacted.revision != Revision::ORIGINAL,
            // The scopes of a key can name streams.
            Self::BucketDeleted { .. } | Self::AttributesSet { .. } | Self::KeyRevoked { .. } => {
                true
            }
            _ => self.ends_stream() || effects.freed > 0 || effects.blob_dropped.is_some(),
        }
    }
}

impl State {
    /// Like [`Self::change_by`], for an entry that was decided at `now`.
    #[inline]
    pub fn change_at(&self, entry: &Entry, now: Now) -> Option<StreamChange> {
        let mut change = self.change_by(entry)?;
        let is_over = |stream: &Stream| stream.expired(now) || stream.is_due_for_deletion(now);
        change.expires = change.ends && self.stream(change.id).is_some_and(is_over);
        Some(change)
    }

    /// The change that `entry` will make. Call this before the entry is applied.
    #[inline]
    pub fn change_by(&self, entry: &Entry) -> Option<StreamChange> {
        let (id, ends) = (entry.stream()?, entry.ends_stream());
        match entry {
            Entry::Created(created) => Some(StreamChange::created(id, created.name.clone())),
            Entry::Renewed { .. }
            | Entry::ProducerForgotten { .. }
            | Entry::ForkAdded { .. }
            | Entry::ForkReleased { .. } => None,
            _ => {
                // For clients, a soft-deleted stream has ended already.
                let stream = self.stream(id).filter(|stream| !stream.is_soft_deleted())?;
                let has_rule =
                    stream.rule_state().is_some() || matches!(entry, Entry::RuleSet { .. });
                let trims = matches!(
                    entry,
                    Entry::Trimmed { .. }
                        | Entry::Retained { .. }
                        | Entry::Published { retain: true, .. }
                );
                let has_new_attributes = matches!(
                    entry,
                    Entry::AttributesSet { json, .. } if json.as_ref() != stream.attributes()
                );
                let lost = if ends { stream.retained()..stream.tail } else { Range::default() };
                Some(StreamChange {
                    id,
                    name: stream.name.clone(),
                    ends,
                    expires: false,
                    has_rule,
                    trims,
                    has_new_attributes,
                    lost,
                })
            }
        }
    }
}
