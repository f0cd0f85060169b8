//! Counts the pending messages that are discarded, by a trim or with their stream.

use std::collections::HashMap;

use headwater_core::change::StreamChange;
use headwater_core::ids::{NodeTime, Offset, StreamId};
use headwater_core::state::Stream;
use headwater_core::values::{Properties, Tail};

use super::{SubscriptionNo, Tracker};
use crate::timers::Timers;

/// How long [`EndedCursors`] keeps a cursor, in milliseconds. The change has come long before.
const KEPT_MS: u64 = 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct CursorKey {
    pub(super) no: SubscriptionNo,
    pub(super) stream: StreamId,
}

/// The cursors of streams that the tracker has found to be gone. The change that says how many
/// messages they had comes only after its commit.
#[derive(Default)]
pub(super) struct EndedCursors {
    cursors: HashMap<CursorKey, Offset>,
    expiry: Timers<CursorKey, NodeTime>,
}

impl EndedCursors {
    pub(super) fn keep(&mut self, key: CursorKey, cursor: Offset, now: NodeTime) {
        while let Some(old) = self.expiry.pop(now) {
            self.cursors.remove(&old);
        }
        self.cursors.insert(key, cursor);
        self.expiry.set(key, now.plus(KEPT_MS));
    }

    fn take(&mut self, key: CursorKey) -> Option<Offset> {
        self.expiry.cancel(key);
        self.cursors.remove(&key)
    }
}

impl Tracker {
    /// Counts what a subscription had not acknowledged of a stream that has ended.
    pub(super) fn count_deleted(
        &mut self,
        no: SubscriptionNo,
        change: &StreamChange,
    ) -> Option<()> {
        let StreamChange { id, name, lost, .. } = change;
        let from = self.ended_cursors.take(CursorKey { no, stream: *id }).unwrap_or(lost.start);
        let tail = Tail { name: name.clone(), stream: *id, offset: lost.end };
        self.shards
            .with_subscription(&self.tracked.get(&no)?.name, |it| it.link_at(&tail))
            .ok()??;
        self.counts.deleted_bytes += lost.end.0.saturating_sub(from.0);
        Some(())
    }
}

/// The offset from which a stream without a cursor can have lost messages. A fork or a copy may
/// have been trimmed from its creation on.
pub(super) fn first_counted(stream: &Stream) -> Offset {
    match stream.lineage() {
        Some(inherited) => inherited.end.min(stream.retained()),
        None if is_copy(stream) => stream.retained(),
        None => Offset::ZERO,
    }
}

fn is_copy(stream: &Stream) -> bool {
    stream.properties().is_some_and(|properties| {
        let Properties { is_imported, copy_of } = &**properties;
        *is_imported || copy_of.is_some()
    })
}
