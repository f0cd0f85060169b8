//! The source of time ([`Clock`]), and node time: milliseconds that never go back, even if the wall
//! clock is set.

mod manual;

use std::collections::VecDeque;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use headwater_core::ids::{Lsn, NodeTime, WallTime};
use headwater_core::state::{CLOCK_TOLERANCE_MS, ClockStep, Now, Uptime};
use headwater_os::platform;
use parking_lot::Mutex;

pub use manual::ManualClock;

/// The source of time. A server uses [`SystemClock`].
pub trait Clock: Send + Sync {
    /// The wall clock, in milliseconds since the Unix epoch. It may jump.
    fn wall(&self) -> WallTime;
    /// Milliseconds since a fixed point in this process. It never goes backwards.
    fn monotonic_ms(&self) -> u64;
    /// How long the machine has been up, if that is known.
    fn uptime(&self) -> Option<Uptime> {
        None
    }
}

/// How far node time advances at a step of the wall clock, in milliseconds. Earlier entries then
/// have earlier node times, and keep the wall time that they were shown with.
const STEP_MS: u64 = 1;

/// The most clock steps that wait for the log. Beyond, the newest ones are merged.
const STEPS_MAX: usize = 16;

/// The clocks of this machine.
#[derive(Debug)]
pub struct SystemClock {
    start: Instant,
    /// The id of the current boot.
    boot: Option<u128>,
}

impl SystemClock {
    /// Starts the monotonic clock.
    #[expect(clippy::new_without_default, reason = "reading a clock is not a default")]
    pub fn new() -> Self {
        let start = start_of_millisecond(wall_time(), Instant::now());
        Self { start, boot: platform::current().boot_id() }
    }
}

/// The instant at which the millisecond of `wall` began. If both clocks did not tick together, a
/// commit's wall time, which a replica derives from its node time, could be a millisecond early.
fn start_of_millisecond(wall: SystemTime, now: Instant) -> Instant {
    let since_epoch = wall.duration_since(UNIX_EPOCH).unwrap_or_default();
    let fraction = Duration::new(0, since_epoch.subsec_nanos() % 1_000_000);
    now.checked_sub(fraction).unwrap_or(now)
}

impl Clock for SystemClock {
    fn wall(&self) -> WallTime {
        wall_ms()
    }

    fn monotonic_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn uptime(&self) -> Option<Uptime> {
        Some(Uptime { boot: self.boot?, ms: platform::current().uptime_ms()? })
    }
}

/// The clock for an object store. An `Instant` stands still during a suspend, and would extend a
/// lease.
pub struct BootClock;

impl headwater_replication::Clock for BootClock {
    fn now(&self) -> Duration {
        platform::current().boot_clock()
    }

    fn wall_time(&self) -> WallTime {
        wall_ms()
    }

    fn sleep(&self, duration: Duration) {
        std::thread::sleep(duration);
    }
}

fn wall_ms() -> WallTime {
    let since = wall_time().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallTime(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// The wall clock at full resolution, for times that other machines see. The data directory has
/// only times of a [`Clock`].
pub fn wall_time() -> SystemTime {
    SystemTime::now()
}

/// Node time: the newest time in the log, plus the downtime of the server, plus the monotonic time
/// since (`protocol.md` §14). Suspended time and changes of the wall clock do not count.
pub(crate) struct NodeClock {
    clock: Box<dyn Clock>,
    base: Mutex<Base>,
    steps: Mutex<Steps>,
    /// Held while steps are written to the log.
    pub(crate) recording: Mutex<()>,
}

/// Node time and monotonic time of the same instant.
#[derive(Clone, Copy)]
struct Base {
    node: u64,
    monotonic: u64,
    /// Wall clock minus node time, according to the newest step; modulo 2^64.
    ahead: u64,
    is_paused: bool,
}

/// The clock steps: times at which wall clock and node time diverged.
#[derive(Default)]
struct Steps {
    /// The steps that are not in the log yet, oldest first.
    new: VecDeque<ClockStep>,
    /// The position of the newest recorded step in the log.
    recorded_at: Lsn,
}

impl Steps {
    fn add(&mut self, step: ClockStep) {
        if self.new.len() == STEPS_MAX {
            self.new.pop_back();
        }
        self.new.push_back(step);
    }
}

impl Base {
    fn now(&self, clock: &dyn Clock) -> Now {
        let since = clock.monotonic_ms().saturating_sub(self.monotonic);
        let node = NodeTime(self.node.saturating_add(since));
        Now { is_paused: self.is_paused, ..Now::new(node, clock.wall()) }
    }

    /// Whether the wall clock still has the expected distance from node time.
    fn holds(&self, now: Now) -> bool {
        now.node.0.wrapping_add(self.ahead).abs_diff(now.wall.0) <= CLOCK_TOLERANCE_MS
    }
}

impl NodeClock {
    pub(crate) fn new(clock: Box<dyn Clock>) -> Self {
        let (node, monotonic) = (clock.wall().0, clock.monotonic_ms());
        let base = Base { node, monotonic, ahead: 0, is_paused: false };
        Self { clock, base: Mutex::new(base), steps: Mutex::default(), recording: Mutex::default() }
    }

    /// Continues after a restart: `newest` is the newest time in the log, `last` its newest step.
    ///
    /// After a failover, `inherited` is the time that the previous owner would have at least. The
    /// wall clock of another machine says nothing about the downtime then.
    pub(crate) fn resume(
        &self,
        newest: NodeTime,
        last: Option<ClockStep>,
        inherited: Option<NodeTime>,
    ) {
        let (wall, uptime) = (self.clock.wall(), self.clock.uptime());
        // Before the first step, both clocks are equal.
        let known =
            last.unwrap_or(ClockStep { node: newest, wall: WallTime(newest.0), uptime: None });
        let boot = |uptime: Option<Uptime>| uptime.map(|uptime| uptime.boot);
        let is_same_machine = uptime.is_some() && boot(known.uptime) == boot(uptime);
        let counts_downtime = inherited.is_none() || is_same_machine;
        let downtime = if counts_downtime { known.downtime_ms(newest, wall, uptime) } else { 0 };
        let mut node = NodeTime(newest.0.saturating_add(downtime)).max(inherited.unwrap_or(newest));
        let is_known = known.wall_at(node).0.abs_diff(wall.0) <= CLOCK_TOLERANCE_MS;
        node.0 = node.0.saturating_add(u64::from(!is_known) * STEP_MS);
        let here = ClockStep { node, wall, uptime };
        // A start that counts less time than the uptime records a step. Without it, the next start
        // could count the difference as downtime, and streams would expire early.
        let ran = node.0.saturating_sub(known.node.0);
        let is_behind_uptime = known.uptime.zip(uptime).is_some_and(|(then, now)| {
            now.ms.saturating_sub(then.ms) > ran.saturating_add(CLOCK_TOLERANCE_MS)
        });
        if !is_known || boot(known.uptime) != boot(uptime) || is_behind_uptime {
            self.steps.lock().add(here);
        }
        let ahead = if is_known { known } else { here }.ahead();
        let mut base = self.base.lock();
        *base = Base { node: node.0, monotonic: self.clock.monotonic_ms(), ahead, ..*base };
    }

    /// Sets [`Now::is_paused`]. Both clocks keep running.
    pub(crate) fn pause(&self) {
        self.base.lock().is_paused = true;
    }

    pub(crate) fn now(&self) -> Now {
        let base = *self.base.lock();
        let now = base.now(&*self.clock);
        if base.holds(now) { now } else { self.note_step() }
    }

    /// Records a step after the wall clock was set or the machine was suspended. Returns the time
    /// after the step.
    #[cold]
    fn note_step(&self) -> Now {
        let mut base = self.base.lock();
        // Read again: another thread may have recorded the step already.
        let now = base.now(&*self.clock);
        if base.holds(now) {
            return now;
        }
        base.node = base.node.saturating_add(STEP_MS);
        let now = base.now(&*self.clock);
        let step = ClockStep { node: now.node, wall: now.wall, uptime: self.clock.uptime() };
        base.ahead = step.ahead();
        self.steps.lock().add(step);
        now
    }

    /// The steps that are not in the log yet, oldest first.
    pub(crate) fn new_steps(&self) -> Vec<ClockStep> {
        self.steps.lock().new.iter().copied().collect()
    }

    /// Records that `step` is in the log, at `lsn` at the latest.
    pub(crate) fn recorded(&self, step: ClockStep, lsn: Lsn) {
        let mut steps = self.steps.lock();
        steps.recorded_at = lsn;
        if steps.new.front() == Some(&step) {
            steps.new.pop_front();
        }
    }

    /// The position of the newest recorded step in the log.
    pub(crate) fn recorded_at(&self) -> Lsn {
        self.steps.lock().recorded_at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_monotonic_clock_starts_with_a_millisecond_of_the_wall_clock() {
        let now = Instant::now();
        let wall = UNIX_EPOCH + Duration::from_micros(7_255_900);
        assert_eq!(now - start_of_millisecond(wall, now), Duration::from_micros(900));
    }

    /// A crash loses each of the two changes of the wall clock before it is in the log.
    #[test]
    fn time_that_one_start_has_left_out_is_no_downtime_for_the_next() {
        const START: u64 = 1_800_000_000_000;
        let machine = ManualClock::with_uptime(START, 5_000);
        let start = |newest: NodeTime, last: Option<ClockStep>| {
            let clock = NodeClock::new(Box::new(machine.clone()));
            clock.resume(newest, last, None);
            (clock.now().node, clock.new_steps().pop().or(last))
        };
        let (first, step) = start(NodeTime(START), None);
        machine.pass(60_000);
        machine.jump(START);
        let (second, step) = start(first, step);
        machine.jump(START + 3_600_000);
        let (third, _) = start(second, step);
        assert_eq!([first.0, second.0, third.0], [START, START, START + STEP_MS]);
    }
}
