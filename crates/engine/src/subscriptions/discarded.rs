//! Counts the pending messages that are discarded, by a trim or with their stream, and the alarms
//! that an expiry takes.

use std::collections::HashMap;

use headwater_core::change::StreamChange;
use headwater_core::ids::{NodeTime, Offset, StreamId, WallTime};
use headwater_core::lifetime::rfc3339;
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

/// What a subscription had of a stream that has ended.
pub(super) struct EndedCursor {
    /// The messages before this offset were acknowledged, or counted as discarded.
    pub(super) from: Offset,
    pub(super) alarm: Option<WallTime>,
}

/// The cursors of streams that the tracker has found to be gone. The change that says how many
/// messages they had comes only after its commit.
#[derive(Default)]
pub(super) struct EndedCursors {
    cursors: HashMap<CursorKey, EndedCursor>,
    expiry: Timers<CursorKey, NodeTime>,
}

impl EndedCursors {
    pub(super) fn keep(&mut self, key: CursorKey, cursor: EndedCursor, now: NodeTime) {
        while let Some(old) = self.expiry.pop(now) {
            self.cursors.remove(&old);
        }
        self.cursors.insert(key, cursor);
        self.expiry.set(key, now.plus(KEPT_MS));
    }

    fn take(&mut self, key: CursorKey) -> Option<EndedCursor> {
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
        let StreamChange { id, name, lost, expires, .. } = change;
        let ended = self.ended_cursors.take(CursorKey { no, stream: *id });
        let EndedCursor { from, alarm } =
            ended.unwrap_or(EndedCursor { from: lost.start, alarm: None });
        if let Some(at) = alarm.filter(|_| *expires) {
            let (subscription, stream) = (self.tracked.get(&no)?.name.to_string(), name.key());
            let alarm = rfc3339(at);
            tracing::warn!(subscription, stream, alarm, "a stream has expired with its alarm");
            self.counts.expired_alarms += 1;
        }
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
