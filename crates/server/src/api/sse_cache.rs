//! A cache of the events that a worker has encoded last. Readers at the same position of a stream
//! share the encoded bytes.

use std::collections::VecDeque;

use bytes::Bytes;
use headwater_core::ids::{Boundary, Incarnation, Offset, Record};
use headwater_core::wire::sse::TextEvents;
use parking_lot::Mutex;

/// The most cached events. Readers that are woken together ask for them, so they are needed only
/// briefly.
const EVENTS_MAX: usize = 16;

/// The most bytes of all cached events. The newest one is kept even if it is longer.
const EVENTS_BYTES_MAX: usize = 1024 * 1024;

/// The cache key: everything that an event is encoded from. Readers with the same key get the same
/// bytes.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct EventKey {
    pub(super) incarnation: Incarnation,
    pub(super) from: Offset,
    pub(super) tail: Offset,
    pub(super) closed: bool,
    pub(super) first: Record,
    pub(super) text: TextEvents,
    pub(super) cursor: u64,
    pub(super) view: View,
}

/// What the data of an event shows of its messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum View {
    /// The messages as they are stored.
    Stored,
    /// One JSON message with its record.
    Envelope,
    /// JSON messages, of which the events of the State Protocol have their offsets.
    StateOffsets,
}

/// Encoded data events with their control events, and the state of a reader after them.
#[derive(Debug, Clone)]
pub(super) struct Event {
    pub(super) bytes: Bytes,
    pub(super) to: Boundary,
    pub(super) text: TextEvents,
}

/// The cached events, newest first.
#[derive(Default)]
pub(crate) struct Events {
    events: Mutex<VecDeque<(EventKey, Event)>>,
}

impl Events {
    /// The cached event for this key, if there is one.
    pub(super) fn get(&self, key: &EventKey) -> Option<Event> {
        let kept = self.events.lock();
        kept.iter().find(|(other, _)| other == key).map(|(_, event)| event.clone())
    }

    /// Clears the cache. Called periodically.
    pub(crate) fn forget(&self) {
        self.events.lock().clear();
    }

    pub(super) fn keep(&self, key: EventKey, event: Event) {
        let mut kept = self.events.lock();
        kept.push_front((key, event));
        let mut bytes = 0;
        let fits = |(_, event): &&(EventKey, Event)| {
            let is_newest = bytes == 0;
            bytes += event.bytes.len();
            is_newest || bytes <= EVENTS_BYTES_MAX
        };
        let len = kept.iter().take(EVENTS_MAX).take_while(fits).count();
        kept.truncate(len);
    }
}

#[cfg(test)]
mod tests {
    use headwater_core::ids::StreamId;

    use super::*;

    fn key(stream: u64) -> EventKey {
        EventKey {
            incarnation: Incarnation::original(StreamId(stream)),
            from: Offset(0),
            tail: Offset(1),
            closed: false,
            first: Record(0),
            text: TextEvents::default(),
            cursor: 7,
            view: View::Stored,
        }
    }

    fn event(len: usize) -> Event {
        Event {
            bytes: vec![b'x'; len].into(),
            to: Boundary { offset: Offset(1), record: Record(1) },
            text: TextEvents::default(),
        }
    }

    #[test]
    fn only_readers_with_the_same_event_key_share_a_buffer() {
        let events = Events::default();
        let sent = event(100);
        events.keep(key(1), sent.clone());
        assert_eq!(events.get(&key(1)).unwrap().bytes.as_ptr(), sent.bytes.as_ptr());
        for other in [
            key(2),
            EventKey { from: Offset(1), ..key(1) },
            EventKey { tail: Offset(2), ..key(1) },
            EventKey { closed: true, ..key(1) },
            EventKey { first: Record(1), ..key(1) },
            EventKey { cursor: 8, ..key(1) },
            EventKey { view: View::Envelope, ..key(1) },
            EventKey { view: View::StateOffsets, ..key(1) },
        ] {
            assert!(events.get(&other).is_none(), "{other:?}");
        }
    }

    #[test]
    fn the_newest_event_is_kept_and_older_ones_within_the_limits() {
        let events = Events::default();
        for stream in 0..100 {
            events.keep(key(stream), event(1));
        }
        assert!(events.get(&key(99)).is_some() && events.get(&key(84)).is_some());
        assert!(events.get(&key(83)).is_none());
        events.keep(key(100), event(2 * EVENTS_BYTES_MAX));
        assert!(events.get(&key(100)).is_some() && events.get(&key(99)).is_none());
        events.keep(key(101), event(EVENTS_BYTES_MAX));
        events.keep(key(102), event(1));
        assert!(events.get(&key(102)).is_some() && events.get(&key(101)).is_none());
    }
}
