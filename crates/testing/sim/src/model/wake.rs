//! The wakes of a subscription, with their stalls, failures and delays (`protocol.md` §25.3).

use std::collections::{BTreeMap, BTreeSet};

use headwater_core::ids::{StreamId, StreamName};
use headwater_core::subscription::Fence;
use headwater_core::values::Tail;

use super::Model;

const DELAY_MS_MIN: u64 = 1_000;
const DELAY_MS_MAX: u64 = 60_000;
const CLAIM_WAIT_MS_MAX: u64 = 3_600_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Wakes {
    pub(crate) generation: u64,
    pub(crate) current: Option<Wake>,
    pub(crate) stalls: u64,
    pub(crate) failures: u64,
    /// The earliest and the latest end of the present delay.
    pub(crate) delay: (u64, u64),
    /// Pending streams that the engine is known to have noticed. It learns of changes later than
    /// the model.
    pub(crate) noticed: BTreeSet<StreamId>,
    /// Whether the engine may have noticed another stream since the last wake began.
    pub(crate) has_new_stream: bool,
    /// After a start, the engine may not know yet what was pending. Any changed stream is new.
    pub(crate) is_starting: bool,
    /// The leases that have expired since nothing was pending. A restart may count as one.
    pub(crate) expiries: u64,
    /// The streams of the last expired lease, in their order.
    pub(crate) expired: Vec<Tail>,
    /// The streams in `expired` that are stored until the next lease.
    pub(crate) kept: Vec<Tail>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Wake {
    pub(crate) id: String,
    pub(crate) lease_until: Option<u64>,
    pub(crate) is_delivered: bool,
    pub(crate) has_moved_cursor: bool,
    /// The event of a pull-wake, until it is claimed.
    pub(crate) event: Option<Event>,
    /// The streams that its worker was given, with their tails.
    pub(crate) announced: BTreeMap<StreamName, (StreamId, u64)>,
    /// The same in their order.
    pub(crate) tails: Vec<Tail>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) stream: StreamId,
    pub(crate) offset: u64,
    pub(crate) at: u64,
}

impl Wakes {
    pub(super) fn claim_wait_ms(&self, lease_ttl_ms: u64) -> u64 {
        doubled(lease_ttl_ms, self.stalls, CLAIM_WAIT_MS_MAX)
    }

    /// The fence that a worker needs, while a lease runs.
    pub(crate) fn fence(&self, now: u64) -> Option<Fence> {
        let wake = self.current.as_ref().filter(|wake| wake.lease_until > Some(now))?;
        Some(Fence { wake_id: wake.id.clone(), generation: self.generation })
    }

    pub(crate) fn is_delivered(&self) -> bool {
        self.current.as_ref().is_some_and(|wake| wake.is_delivered)
    }

    /// Whether the status is `failed` while streams are pending.
    pub(crate) fn has_failed(&self) -> bool {
        self.failures > 0 || self.stalls >= 2
    }

    /// Whether a wake may leave out pending streams.
    pub(crate) fn may_be_narrow(&self) -> bool {
        self.expiries >= 2
    }

    pub(crate) fn succeed(&mut self) {
        (self.failures, self.delay) = (0, (0, 0));
        if let Some(wake) = &mut self.current {
            wake.is_delivered = true;
        }
    }

    pub(crate) fn fail(&mut self, now: u64) {
        self.begin_delay(self.failures, now);
        self.failures += 1;
    }

    /// Ends a delivered wake.
    pub(crate) fn end(&mut self, now: u64) {
        self.succeed();
        if self.current.take().is_some_and(|wake| !wake.has_moved_cursor) {
            self.stalls += 1;
        }
        if self.stalls >= 2 {
            self.begin_delay(self.stalls - 2, now);
        }
    }

    /// Ends the wake and all delays.
    pub(crate) fn reset(&mut self) {
        (self.current, self.stalls) = (None, 0);
        self.succeed();
    }

    fn begin_delay(&mut self, doublings: u64, now: u64) {
        let ms = doubled(DELAY_MS_MIN, doublings, DELAY_MS_MAX);
        self.delay = (now + ms * 8 / 10, now + ms * 12 / 10);
    }
}

impl Model {
    pub(crate) fn is_readable(&self, id: StreamId, offset: u64) -> bool {
        self.by_id(id).is_some_and(|(_, stream)| !stream.hidden && stream.retained() <= offset)
    }

    /// Whether a stream of the wake has ended, or was trimmed beyond the announced tail.
    pub(crate) fn is_outdated(&self, wake: &Wake) -> bool {
        wake.announced.values().any(|(id, tail)| !self.is_readable(*id, *tail))
    }

    /// Whether a wake event can be appended, unless the stream has just expired.
    pub(crate) fn accepts_event(&self, name: &StreamName) -> bool {
        self.visible(name).is_some_and(|stream| !stream.closed)
            && self.has_room_for_event(&name.bucket())
    }
}

fn doubled(ms: u64, times: u64, max: u64) -> u64 {
    (0..times).fold(ms, |ms, _| (2 * ms).min(max))
}
