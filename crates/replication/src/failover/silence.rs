//! When the owner counts as dead: it has written neither a heartbeat nor a commit for too long.
//!
//! The uplinks of a standby are a second, independent sign, which shortens the limit:
//!
//! | [`UplinkSign`] | likely cause | limit |
//! | --- | --- | --- |
//! | `Lost` | the process has died | one heartbeat is overdue |
//! | `Silent` | the machine is lost | two heartbeat intervals, or more after a late heartbeat |
//! | any other | | [`Settings::takeover_after`] |
//!
//! An owner that writes to the store while it misses pings is alive, and only cut off from this
//! standby. After such a *partition*, the ordinary limit applies until a frame arrives.

use std::time::Duration;

use super::pings::UplinkSign;
use crate::clock::millis;
use crate::settings::Settings;

/// The ordinary limit is at least this many of the owner's intervals, whatever the standby's
/// settings are.
const INTERVALS_MIN: u32 = 4;

/// A heartbeat is overdue when it is half an interval late, or this late. With the default interval
/// and the wait for the old lease, the failover then ends within 5 s.
const LATENESS_MAX: Duration = Duration::from_millis(300);

/// The early limits allow for the slowest of this many recent requests to the store.
const RECENT_REQUESTS: usize = 64;

/// The limit for a silent uplink allows for the latest of this many recent heartbeats. They show
/// that the owner's PUTs are slow, which the standby's own GETs do not.
const RECENT_HEARTBEATS: usize = 3;

/// That limit grows by this many times the lateness. The polls see only a part of it. And the next
/// heartbeat can be much later still: a slow PUT may arrive although the owner has given it up, and
/// the owner then spends seconds on further attempts.
const LATENESS_FACTOR: u32 = 8;

/// Missed pings count only up to the default of [`Settings::takeover_after`], and up to the
/// interval of an owner with that default. An operator who sets more expects longer pauses.
const PINGS_TAKEOVER_AFTER_MAX: Duration = Duration::from_secs(8);
const PINGS_INTERVAL_MAX: Duration = Duration::from_millis(1_200);

/// For how long the owner has written nothing while the store was answering.
#[derive(Debug, Clone)]
pub struct Silence {
    takeover_after: Duration,
    /// The heartbeat interval by this node's settings, and by the owner's last heartbeat.
    own_interval: Duration,
    interval: Option<Duration>,
    length: Duration,
    /// Like `length`, but a commit does not end it.
    since_heartbeat: Duration,
    polled_at: Duration,
    log: Option<LogEnd>,
    /// The durations of recent requests, the newest first.
    requests: [Duration; RECENT_REQUESTS],
    /// For how long recent heartbeats were seen to be missing after their interval, in that order.
    lateness: [Duration; RECENT_HEARTBEATS],
    sign: UplinkSign,
    /// Whether the owner was missing pings already at the last read of the heartbeat. A write that
    /// the first such read finds may be the last one of a lost machine.
    was_missing_pings: bool,
    is_partitioned: bool,
}

/// The end of the owner's log, as this node has read it since the last heartbeat.
#[derive(Debug, Clone, Copy)]
struct LogEnd {
    slot: u64,
    /// The length of the silence when this end was first read, and when it was last read.
    since: Duration,
    until: Duration,
}

impl Silence {
    /// For a standby that begins to read the store at `now`.
    pub fn new(settings: &Settings, now: Duration) -> Self {
        Self {
            takeover_after: settings.takeover_after,
            own_interval: settings.heartbeat_interval(),
            interval: None,
            length: Duration::ZERO,
            since_heartbeat: Duration::ZERO,
            polled_at: now,
            log: None,
            requests: [Duration::ZERO; RECENT_REQUESTS],
            lateness: [Duration::ZERO; RECENT_HEARTBEATS],
            sign: UplinkSign::Unknown,
            was_missing_pings: false,
            is_partitioned: false,
        }
    }

    /// Sets the second sign, which is [`super::Contact::uplink_sign`]. To be called before each
    /// poll, and again after it, since the owner may have woken meanwhile.
    pub fn set_uplink_sign(&mut self, sign: UplinkSign) {
        self.sign = sign;
        if sign == UplinkSign::Alive {
            (self.was_missing_pings, self.is_partitioned) = (false, false);
        }
    }

    /// Whether missed pings would shorten the limit, so that frequent polls are of use then.
    pub fn heeds_pings(&self) -> bool {
        !self.is_partitioned
            && self.takeover_after <= PINGS_TAKEOVER_AFTER_MAX
            && self.interval.is_some_and(|interval| interval <= PINGS_INTERVAL_MAX)
    }

    /// Records how long a request to the store has taken, even one that has failed.
    pub fn note_request(&mut self, took: Duration) {
        push(&mut self.requests, took);
    }

    /// Records a new manifest version, which may be that of another owner.
    pub fn note_version(&mut self) {
        self.note_write();
        (self.interval, self.since_heartbeat, self.log) = (None, Duration::ZERO, None);
    }

    /// Records a new heartbeat, which announces the next one within `interval`.
    pub fn note_heartbeat(&mut self, now: Duration, interval: Duration) {
        if let Some(announced) = self.interval {
            push(&mut self.lateness, self.since_heartbeat.saturating_sub(announced));
        }
        self.note_version();
        (self.interval, self.polled_at) = (Some(interval), now);
        self.was_missing_pings |= self.sign.misses_pings();
    }

    /// Records a poll that has found no new heartbeat.
    pub fn note_no_heartbeat(&mut self, now: Duration) {
        let elapsed = now.saturating_sub(std::mem::replace(&mut self.polled_at, now));
        // During a long gap between two polls, the store may have been away for the owner too.
        let counted = elapsed.min(self.longer_interval());
        self.length += counted;
        self.since_heartbeat += counted;
        self.was_missing_pings |= self.sign.misses_pings();
    }

    /// Whether this poll has to read the end of the log. An owner that commits is alive, even if
    /// the store refuses its heartbeats.
    pub fn needs_log_end(&self) -> bool {
        self.sign == UplinkSign::Lost
            || (self.sign.misses_pings() && self.heeds_pings())
            || self.length > self.longer_interval() * 3 / 2
    }

    /// The last end of the log that was recorded since the last heartbeat or version.
    pub fn log_end(&self) -> Option<u64> {
        self.log.map(|log| log.slot)
    }

    /// Records the end of the log.
    pub fn note_log_end(&mut self, slot: u64) {
        match &mut self.log {
            Some(before) if before.slot >= slot => {
                before.until = self.length;
                return;
            }
            Some(_) => self.note_write(),
            None => {}
        }
        self.log = Some(LogEnd { slot, since: self.length, until: self.length });
    }

    /// Whether the standby should take over.
    pub fn is_too_long(&self) -> bool {
        let intervals = self.interval.unwrap_or_default() * INTERVALS_MIN;
        self.length >= self.takeover_after.max(intervals)
            || self.early_limit().is_some_and(|limit| self.length >= limit)
    }

    /// Logs why the standby takes over.
    pub(crate) fn log_failover(&self) {
        let (silent_ms, uplink) = (millis(self.length), self.sign);
        tracing::info!(silent_ms, ?uplink, "the owner is silent; taking over");
    }

    fn note_write(&mut self) {
        self.length = Duration::ZERO;
        self.is_partitioned |= self.was_missing_pings;
    }

    fn longer_interval(&self) -> Duration {
        self.interval.unwrap_or_default().max(self.own_interval)
    }

    /// `None` without a second sign, or while the owner may be committing.
    fn early_limit(&self) -> Option<Duration> {
        let interval = self.interval?;
        // A single read of the log shows no commit.
        self.log.filter(|log| log.until >= log.since + interval / 2)?;
        let limit = match self.sign {
            UplinkSign::Lost => interval + LATENESS_MAX.min(interval / 2),
            UplinkSign::Silent if self.heeds_pings() => {
                interval * 2 + longest(&self.lateness) * LATENESS_FACTOR
            }
            _ => return None,
        };
        Some(limit + longest(&self.requests) * 2)
    }
}

/// Replaces the oldest of the `recent` durations.
fn push(recent: &mut [Duration], newest: Duration) {
    recent.rotate_right(1);
    recent[0] = newest;
}

fn longest(recent: &[Duration]) -> Duration {
    recent.iter().max().copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::UplinkSign::{Alive, Lost, Quiet, Silent, Unknown};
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
        assert_eq!(limit(1_200, |silence, _| silence.set_uplink_sign(Lost)), Some(1_500));
    }

    #[test]
    fn a_slow_store_extends_the_early_limit() {
        let slow = |silence: &mut Silence, ms| {
            silence.set_uplink_sign(Lost);
            silence.note_request(Duration::from_millis(if ms == 100 { 700 } else { 0 }));
        };
        assert_eq!(limit(1_200, slow), Some(2_900));
    }

    #[test]
    fn commits_prevent_an_early_failover_even_if_the_heartbeat_was_overdue_before() {
        let commits = |silence: &mut Silence, ms: u128| {
            silence.set_uplink_sign(if ms >= 2_000 { Lost } else { Alive });
            if silence.needs_log_end() {
                silence.note_log_end(u64::try_from(ms / 300).unwrap());
            }
        };
        assert_eq!(limit(1_000, commits), None);
    }

    /// What a standby sees, by the milliseconds since the first heartbeat.
    struct Script {
        takeover_after: u64,
        interval: u64,
        heartbeats: &'static [u64],
        commits: &'static [u64],
        /// Each sign lasts from its time on.
        signs: &'static [(u64, UplinkSign)],
    }

    /// The machine is lost just after its first heartbeat.
    const LOST_MACHINE: Script = Script {
        takeover_after: 8_000,
        interval: 1_200,
        heartbeats: &[],
        commits: &[],
        signs: &[(0, Alive), (500, Quiet), (2_000, Silent)],
    };

    impl Script {
        /// The time of the failover.
        fn run(&self) -> Option<u64> {
            let time = Duration::from_millis;
            let takeover_after = time(self.takeover_after);
            let settings = Settings { takeover_after, ..Settings::default() };
            let mut silence = Silence::new(&settings, Duration::ZERO);
            (0..60_000).step_by(100).find(|ms| {
                silence.set_uplink_sign(self.signs.iter().rfind(|it| it.0 <= *ms).unwrap().1);
                if *ms == 0 || self.heartbeats.contains(ms) {
                    silence.note_heartbeat(time(*ms), time(self.interval));
                } else {
                    silence.note_no_heartbeat(time(*ms));
                }
                if silence.needs_log_end() {
                    silence.note_log_end(self.commits.iter().filter(|at| *at <= ms).count() as u64);
                }
                silence.is_too_long()
            })
        }
    }

    #[test]
    fn with_a_silent_uplink_two_intervals_are_enough() {
        assert_eq!(LOST_MACHINE.run(), Some(2_400));
        assert_eq!(Script { signs: &[(0, Quiet)], ..LOST_MACHINE }.run(), Some(8_000));
    }

    #[test]
    fn a_longer_setting_of_either_node_turns_that_off() {
        assert_eq!(Script { takeover_after: 9_000, ..LOST_MACHINE }.run(), Some(9_000));
        assert_eq!(Script { interval: 1_250, ..LOST_MACHINE }.run(), Some(8_000));
    }

    #[test]
    fn a_write_while_pings_are_missed_restores_the_ordinary_limit_until_a_frame_arrives() {
        assert_eq!(Script { heartbeats: &[1_200], ..LOST_MACHINE }.run(), Some(9_200));
        assert_eq!(Script { commits: &[1_200], ..LOST_MACHINE }.run(), Some(9_200));
        let partition = |signs| Script { heartbeats: &[1_200], signs, ..LOST_MACHINE }.run();
        assert_eq!(partition(&[(0, Quiet), (1_500, Unknown), (2_000, Silent)]), Some(9_200));
        assert_eq!(partition(&[(0, Quiet), (1_500, Alive), (2_000, Silent)]), Some(3_600));
        assert_eq!(partition(&[(0, Quiet), (2_000, Lost)]), Some(2_700));
    }

    #[test]
    fn the_last_heartbeat_of_a_lost_machine_may_be_read_late() {
        assert_eq!(Script { heartbeats: &[500], ..LOST_MACHINE }.run(), Some(2_900));
    }

    #[test]
    fn a_late_heartbeat_extends_the_limit_until_three_more_have_come() {
        let wait_after = |heartbeats: &'static [u64]| {
            let signs = &[(0, Alive), (5_500, Silent)];
            Script { heartbeats, signs, ..LOST_MACHINE }.run().unwrap() - heartbeats.last().unwrap()
        };
        assert_eq!(wait_after(&[1_200, 2_400, 3_600, 5_200]), 4_800);
        assert_eq!(wait_after(&[1_200, 2_800, 4_000, 5_200]), 4_800);
        assert_eq!(wait_after(&[1_600, 2_800, 4_000, 5_200]), 2_400);
    }
}
