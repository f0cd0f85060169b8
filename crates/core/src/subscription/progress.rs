//! The deadlines and delays of wakes (`protocol.md` §25.3). Each state that waits for a worker has
//! a deadline, and each repetition that moves no cursor has a delay.

use crate::entry::SubscriptionChange as Change;
use crate::ids::NodeTime;
use crate::state::Now;
use crate::values::{Progress, Stall, Subscription, Wake, WakeId};

/// The first delay, in milliseconds. It doubles with each repetition.
const DELAY_MS_MIN: u64 = 1_000;
const DELAY_MS_MAX: u64 = 60_000;

/// What repeats at the longest delay is written at the multiples of this time, the *shared times*.
/// It is as long as the range of the jitter, so that the range always has one multiple.
pub const SHARED_PERIOD_MS: u64 = DELAY_MS_MAX * 2 / 5;

/// The longest wait for a claim, in milliseconds. A subscription without workers and without new
/// messages appends an event this often.
const CLAIM_WAIT_MS_MAX: u64 = 3_600_000;

/// From this many stalls in a row on, the next wake is delayed. After a single one, such as the
/// release by a worker that shuts down, another worker takes over at once.
pub(super) const STALLS_DELAYED: u64 = 2;

/// The longest text of an error that is kept, in bytes.
const ERROR_BYTES_MAX: usize = 512;

/// What is pending, compared with the beginning of the last wake.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Backlog {
    /// Nothing.
    #[default]
    Empty,
    /// Nothing new.
    Unchanged,
    /// Clients have written to streams that were pending already.
    Grown,
    /// Another stream has become pending. It does not wait for those on which workers stall.
    NewStream,
}

/// The next thing that the server has to do for a subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Due {
    /// Deliver the current wake, or a new one.
    Deliver,
    /// End the current wake, whose lease is over.
    ExpireLease,
    /// End a pull-wake that no worker has claimed.
    EndUnclaimed(Stall),
    /// Nothing is pending any more: end an unclaimed wake, and all delays.
    Reset,
    /// Nothing before this time. `None`: nothing until a stream grows or a client calls.
    Wait(Option<NodeTime>),
}

impl Subscription {
    /// The next thing to do. `is_event_lost` says that the event of an unclaimed wake can no longer
    /// be read.
    pub fn due(&self, backlog: Backlog, is_event_lost: bool, now: Now) -> Due {
        let progress = &self.progress;
        let lease = progress.lease_until();
        match &progress.wake {
            Some(_) if progress.current(now.node).is_none() => Due::ExpireLease,
            _ if progress.is_paused || now.is_paused => Due::Wait(lease),
            Some(wake) if wake.is_delivered && lease.is_some() => Due::Wait(lease),
            Some(wake) if wake.is_delivered => match &wake.event {
                _ if backlog == Backlog::Empty => Due::Reset,
                Some(event) if !is_event_lost => match event.at.plus(self.claim_wait_ms(backlog)) {
                    deadline if now.node < deadline => Due::Wait(Some(deadline)),
                    _ => Due::EndUnclaimed(Stall::Unclaimed),
                },
                _ => Due::EndUnclaimed(Stall::EventLost),
            },
            None if backlog == Backlog::Empty && progress.stalls > 0 => Due::Reset,
            None if backlog == Backlog::Empty => Due::Wait(None),
            _ if progress.retry_at <= now.node => Due::Deliver,
            _ if backlog == Backlog::NewStream && progress.failures == 0 => Due::Deliver,
            _ => Due::Wait(lease.into_iter().chain([progress.retry_at]).min()),
        }
    }

    fn claim_wait_ms(&self, backlog: Backlog) -> u64 {
        let doublings = if backlog == Backlog::Unchanged { self.progress.stalls } else { 0 };
        doubled(self.definition.config.lease_ttl_ms, doublings).min(CLAIM_WAIT_MS_MAX)
    }

    /// The end of a lease that begins or is extended at `now`.
    pub(super) fn lease_from(&self, now: NodeTime) -> NodeTime {
        now.plus(self.definition.config.lease_ttl_ms)
    }

    /// The change that stores the progress after `change`.
    pub(super) fn progressed(&self, change: impl FnOnce(&mut Progress)) -> Change {
        let mut progress = self.progress.clone();
        change(&mut progress);
        Change::Progressed(progress)
    }

    /// The change that stores the progress after [`Progress::end_wake`].
    pub(super) fn end_wake(&self, stall: Stall, random: u64, now: NodeTime) -> Change {
        self.progressed(|progress| progress.end_wake(stall, random, now))
    }

    /// The change that stores the progress after [`Progress::reset`].
    pub(super) fn reset(&self) -> Change {
        self.progressed(Progress::reset)
    }
}

impl Progress {
    /// The end of the lease, if there is one.
    pub fn lease_until(&self) -> Option<NodeTime> {
        self.wake.as_ref()?.lease_until
    }

    /// The wake, unless its lease is over.
    pub fn current(&self, now: NodeTime) -> Option<&Wake> {
        self.wake.as_ref().filter(|wake| wake.lease_until.is_none_or(|until| now < until))
    }

    /// Why wakes are delayed, if they are.
    pub fn problem(&self) -> Option<&str> {
        if self.failures > 0 {
            return Some(self.error.as_deref().unwrap_or("the delivery has failed"));
        }
        (self.stalls >= STALLS_DELAYED).then_some(match self.last_stall {
            Stall::Released => "the worker has ended its wake without acknowledging a message",
            Stall::LeaseExpired => "the lease has ended without an acknowledged message",
            Stall::Unclaimed => "no worker has claimed the previous wake",
            Stall::EventLost => "the wake event was discarded before a worker claimed the wake",
        })
    }

    /// Whether the last wakes have moved no cursor, and the lease of the very last has expired.
    pub fn has_expired_after_stall(&self) -> bool {
        self.stalls >= STALLS_DELAYED && self.last_stall == Stall::LeaseExpired
    }

    /// The time of the next delivery, if one is delayed.
    pub fn next_attempt(&self) -> Option<NodeTime> {
        Some(self.retry_at).filter(|at| *at != NodeTime::default())
    }

    /// Continues the current wake, or begins one with the id `random`.
    pub(super) fn woken(&mut self, random: u64, now: NodeTime) -> &mut Wake {
        if self.current(now).is_none() {
            (self.wake, self.generation) = (None, self.generation + 1);
            self.retry_at = self.retry_at.min(now);
        }
        self.wake.get_or_insert(Wake {
            id: WakeId(random),
            is_delivered: false,
            lease_until: None,
            holder: None,
            has_acks: false,
            event: None,
        })
    }

    /// Records that the wake has reached its destination.
    pub(super) fn succeed(&mut self) {
        (self.failures, self.error, self.retry_at) = Default::default();
        if let Some(wake) = &mut self.wake {
            wake.is_delivered = true;
        }
    }

    /// Records a failed delivery, and schedules its retry.
    pub(super) fn fail(&mut self, error: &str, random: u64, now: NodeTime) {
        self.fail_until(error, delay_end(self.failures, random, now));
    }

    pub(super) fn fail_until(&mut self, error: &str, retry_at: NodeTime) {
        self.retry_at = retry_at;
        self.failures += 1;
        self.error = Some(shortened(error).into());
    }

    /// Records that the worker has moved a cursor.
    pub(super) fn acknowledge(&mut self) {
        self.stalls = 0;
        if let Some(wake) = &mut self.wake {
            wake.has_acks = true;
        }
    }

    /// Ends a wake that was delivered. Unless it has moved a cursor, it counts as `stall`.
    pub(super) fn end_wake(&mut self, stall: Stall, random: u64, now: NodeTime) {
        self.succeed();
        if self.wake.take().is_some_and(|wake| !wake.has_acks) {
            (self.stalls, self.last_stall) = (self.stalls + 1, stall);
            if let Some(earlier) = self.stalls.checked_sub(STALLS_DELAYED) {
                self.retry_at = delay_end(earlier, random, now);
            }
        }
    }

    /// Ends the wake and all delays.
    pub(super) fn reset(&mut self) {
        *self = Self { generation: self.generation, is_paused: self.is_paused, ..Self::default() };
    }
}

/// The part of an error's text that is kept.
pub(super) fn shortened(error: &str) -> &str {
    &error[..error.floor_char_boundary(ERROR_BYTES_MAX)]
}

/// The delay after `earlier` delays in a row, with a jitter of 20 % in both directions.
pub(super) fn delay_ms(earlier: u64, random: u64) -> u64 {
    doubled(DELAY_MS_MIN, earlier).min(DELAY_MS_MAX) * (800 + random % 401) / 1_000
}

pub(super) fn is_longest_delay(earlier: u64) -> bool {
    doubled(DELAY_MS_MIN, earlier) >= DELAY_MS_MAX
}

/// The end of the delay after `earlier` delays in a row.
///
/// The longest delay can repeat without end, and an object store charges for each commit. So it
/// ends at a shared time. Where that would be a burst of retries, `retry.rs` applies instead.
fn delay_end(earlier: u64, random: u64, now: NodeTime) -> NodeTime {
    if is_longest_delay(earlier) {
        return shared_time_before(now.plus(DELAY_MS_MAX + SHARED_PERIOD_MS / 2));
    }
    now.plus(delay_ms(earlier, random))
}

/// The last shared time that is not after `time`.
pub(super) fn shared_time_before(time: NodeTime) -> NodeTime {
    NodeTime(time.0 - time.0 % SHARED_PERIOD_MS)
}

fn doubled(ms: u64, times: u64) -> u64 {
    ms.saturating_mul(1 << times.min(32))
}
