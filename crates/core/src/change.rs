//! Changes of streams that clients can observe. The change feed, subscriptions and retention rules
//! react to them.

use crate::entry::Entry;
use crate::ids::{StreamId, StreamName};
use crate::state::State;

/// A stream that an entry creates, changes or ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamChange {
    /// The incarnation.
    pub id: StreamId,
    /// Its name.
    pub name: StreamName,
    /// Whether the stream is deleted or expires.
    pub ends: bool,
    /// Whether the stream had a retention rule, or gets one.
    pub has_rule: bool,
}

impl Entry {
    /// Whether the entry deletes a stream, or records its expiry.
    pub fn ends_stream(&self) -> bool {
        matches!(self, Self::SoftDeleted { .. } | Self::Expired { .. } | Self::Removed { .. })
    }
}

impl State {
    /// The change that `entry` will make. Call this before the entry is applied.
    #[inline]
    pub fn change_by(&self, entry: &Entry) -> Option<StreamChange> {
        let (id, ends) = (entry.stream()?, entry.ends_stream());
        match entry {
            Entry::Created(created) => {
                Some(StreamChange { id, name: created.name.clone(), ends, has_rule: false })
            }
            Entry::Renewed { .. } | Entry::ForkAdded { .. } | Entry::ForkReleased { .. } => None,
            _ => {
                // For clients, a soft-deleted stream has ended already.
                let stream = self.stream(id).filter(|stream| !stream.is_soft_deleted())?;
                let has_rule =
                    stream.rule_state().is_some() || matches!(entry, Entry::RuleSet { .. });
                Some(StreamChange { id, name: stream.name.clone(), ends, has_rule })
            }
        }
    }
}
