//! When the owner counts as dead: it has written neither a heartbeat nor a commit for too long.
//!
//! The ordinary limit is [`Settings::takeover_after`]. A standby that has lost its uplink has a
//! second, independent sign, and waits only until one heartbeat is overdue.

use std::time::Duration;

use crate::settings::Settings;

/// The ordinary limit is at least this many of the owner's intervals, whatever the standby's
/// settings are.
const INTERVALS_MIN: u32 = 4;

/// A heartbeat is overdue when it is half an interval late, or this late. With the default interval
/// and the wait for the old lease, the failover then ends within 5 s.
const LATENESS_MAX: Duration = Duration::from_millis(300);

/// The early limit allows for the slowest of this many recent requests to the store.
const RECENT_REQUESTS: usize = 64;

/// For how long the owner has written nothing while the store was answering.
#[derive(Debug, Clone)]
pub struct Silence {
    takeover_after: Duration,
    /// The heartbeat interval by this node's settings, and by the owner's last heartbeat.
    own_interval: Duration,
    interval: Option<Duration>,
    length: Duration,
    polled_at: Duration,
    log: Option<LogEnd>,
    /// The durations of recent requests, the newest first.
    requests: [Duration; RECENT_REQUESTS],
    has_lost_uplink: bool,
}

/// The end of the owner's log, as this node has read it since the last heartbeat.
#[derive(Debug, Clone, Copy)]
struct LogEnd {
    slot: u64,
    /// The length of the silence when this end was first read.
    since: Duration,
}

impl Silence {
    /// For a standby that begins to read the store at `now`.
    pub fn new(settings: &Settings, now: Duration) -> Self {
        Self {
            takeover_after: settings.takeover_after,
            own_interval: settings.heartbeat_interval(),
            interval: None,
            length: Duration::ZERO,
            polled_at: now,
            log: None,
            requests: [Duration::ZERO; RECENT_REQUESTS],
            has_lost_uplink: false,
        }
    }

    /// Sets the second sign, which is [`super::Contact::has_lost_uplink`].
    pub fn set_uplink_lost(&mut self, is_lost: bool) {
        self.has_lost_uplink = is_lost;
    }

    /// Records how long a request to the store has taken, even one that has failed.
    pub fn note_request(&mut self, took: Duration) {
        self.requests.rotate_right(1);
        self.requests[0] = took;
    }

    /// Records a new manifest version, which may be that of another owner.
    pub fn note_version(&mut self) {
        (self.interval, self.length, self.log) = (None, Duration::ZERO, None);
    }

    /// Records a new heartbeat, which announces the next one within `interval`.
    pub fn note_heartbeat(&mut self, now: Duration, interval: Duration) {
        self.note_version();
        (self.interval, self.polled_at) = (Some(interval), now);
    }

    /// Records a poll that has found no new heartbeat.
    pub fn note_no_heartbeat(&mut self, now: Duration) {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.polled_at, now));
        // During a long gap between two polls, the store may have been away for the owner too.
        self.length += elapsed.min(self.longer_interval());
    }

    /// Whether this poll has to read the end of the log. An owner that commits is alive, even if
    /// the store refuses its heartbeats.
    pub fn needs_log_end(&self) -> bool {
        self.has_lost_uplink || self.length > self.longer_interval() * 3 / 2
    }

    /// The last end of the log that was recorded since the last heartbeat.
    pub fn log_end(&self) -> Option<u64> {
        self.log.map(|log| log.slot)
    }

    /// Records the end of the log.
    pub fn note_log_end(&mut self, slot: u64) {
        match self.log {
            Some(before) if before.slot >= slot => return,
            Some(_) => self.length = Duration::ZERO,
            None => {}
        }
        self.log = Some(LogEnd { slot, since: self.length });
    }

    /// Whether the standby should take over.
    pub fn is_too_long(&self) -> bool {
        let intervals = self.interval.unwrap_or_default() * INTERVALS_MIN;
        self.length >= self.takeover_after.max(intervals)
            || (self.has_lost_uplink && self.is_heartbeat_overdue())
    }

    fn longer_interval(&self) -> Duration {
        self.interval.unwrap_or_default().max(self.own_interval)
    }

    fn is_heartbeat_overdue(&self) -> bool {
        let (Some(interval), Some(log)) = (self.interval, self.log) else { return false };
        let slowest = self.requests.iter().max().copied().unwrap_or_default();
        self.length >= interval + LATENESS_MAX.min(interval / 2) + slowest * 2
            // A single read of the log shows no commit.
            && self.length >= log.since + interval / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLL: Duration = Duration::from_millis(100);

    /// The milliseconds from a heartbeat to the failover. `before_poll` gets that time too.
    fn limit(interval_ms: u64, before_poll: impl Fn(&mut Silence, u128)) -> Option<u128> {
        let mut silence = Silence::new(&Settings::default(), Duration::ZERO);
        silence.note_heartbeat(Duration::ZERO, Duration::from_millis(interval_ms));
        let is_due = |now: &Duration| {
            before_poll(&mut silence, now.as_millis());
            silence.note_no_heartbeat(*now);
            if silence.needs_log_end() {
                silence.note_log_end(0);
            }
            silence.is_too_long()
        };
        (1..1_000).map(|polls| POLL * polls).find(is_due).map(|now| now.as_millis())
    }

    #[test]
    fn the_ordinary_limit_is_the_setting_or_four_intervals_of_the_owner() {
        assert_eq!(limit(1_000, |_, _| {}), Some(8_000));
        assert_eq!(limit(15_000, |_, _| {}), Some(60_000));
    }

    #[test]
    fn after_a_lost_uplink_one_overdue_heartbeat_is_enough() {
        assert_eq!(limit(1_200, |silence, _| silence.set_uplink_lost(true)), Some(1_500));
    }

    #[test]
    fn a_slow_store_extends_the_early_limit() {
        let slow = |silence: &mut Silence, ms| {
            silence.set_uplink_lost(true);
            silence.note_request(Duration::from_millis(if ms == 100 { 700 } else { 0 }));
        };
        assert_eq!(limit(1_200, slow), Some(2_900));
    }

    #[test]
    fn commits_prevent_an_early_failover_even_if_the_heartbeat_was_overdue_before() {
        let commits = |silence: &mut Silence, ms: u128| {
            silence.set_uplink_lost(ms >= 2_000);
            if silence.needs_log_end() {
                silence.note_log_end(u64::try_from(ms / 300).unwrap());
            }
        };
        assert_eq!(limit(1_000, commits), None);
    }
}
