//! What a seed decides before a simulation starts. Files, caches and delays are tiny, so that all
//! kinds of background work happen within seconds.

use std::time::Duration;

use headwater_replication::Settings;
use headwater_storage::Options;
use headwater_testkit::Rng;

use super::Focus;
use super::task::{MS, Micros};

pub(super) const MACHINES: usize = 3;

/// The constants of one simulation.
#[derive(Debug)]
pub(super) struct Setup {
    /// The seed for all later choices.
    pub(super) seed: u64,
    pub(super) focus: Focus,
    pub(super) options: Options,
    pub(super) settings: Settings,
    pub(super) machines: [Machine; MACHINES],
    /// The longest way of a request to the store, or back, without a fault.
    pub(super) latency: Micros,
    /// One request in this many has a fault.
    pub(super) fault_odds: u64,
    /// The longest time between two writes of clients.
    pub(super) write_interval: Micros,
    /// The average time between two crashes, stops, suspicions and the like.
    pub(super) incident_interval: Micros,
    /// The number of slow readers of each process.
    pub(super) range_readers: usize,
}

/// The clocks of a machine.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Machine {
    pub(super) boot: u128,
    /// By how many percent its clocks are faster than simulated time.
    pub(super) drift: u64,
    pub(super) wall_ahead_hours: i64,
}

impl Setup {
    pub(super) fn random(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let options = Options {
            log_file_bytes: 16 << 10,
            disk_reserve: Some(48 << 10),
            frame_bytes_max: *rng.pick(&[200, 1 << 20]),
            tail_cache_bytes: *rng.pick(&[0, 0, 2_000]),
            footer_cache_bytes: *rng.pick(&[0, 500, 1 << 20]),
            // At this limit, the order of a hash table would decide which file is closed.
            open_files_max: 10_000,
            compact_bytes: *rng.pick(&[1, 1, 20_000]),
            segment_bytes: *rng.pick(&[500, 4_000, 1 << 20]),
            compact_step_bytes: *rng.pick(&[1_000, 1 << 20]),
            long_run_bytes: *rng.pick(&[1, 300, 4_000]),
            replay_bytes_max: *rng.pick(&[1_500, 4_000, 10_000]),
            ..Options::default()
        };
        let settings = Settings {
            timeout: Duration::from_secs(*rng.pick(&[1, 4, 10])),
            takeover_after: Duration::from_secs(*rng.pick(&[1, 2, 3])),
            window: Duration::ZERO,
            delete_after: Duration::from_millis(*rng.pick(&[0, 0, 500, 4_000])),
            inherits_delete_after: false,
            cache_bytes: *rng.pick(&[0, 128 << 10, 128 << 10, 1 << 20]),
            memory_cache_bytes: (seed % 3) << 17,
            free_bytes_min: 0,
            file_slots_max: *rng.pick(&[2, 5, 12]),
            lists_from_segments: [1, 2, 4, usize::MAX][Rng::new(!seed).index(4)],
            list_segments_max: [1, 2, 4][Rng::new(seed.rotate_left(32)).index(3)],
            concurrency: 1,
        };
        let machines = [0, 10, rng.below(11)].map(|drift| Machine {
            boot: rng.id(),
            drift,
            wall_ahead_hours: *rng.pick(&[-1, 0, 1]),
        });
        let mut setup = Self {
            focus: Focus::of(seed),
            options,
            settings,
            machines: if rng.one_in(5) { Default::default() } else { machines },
            latency: *rng.pick(&[1, 5, 20]) * MS,
            fault_odds: *rng.pick(&[12, 40, 200]),
            write_interval: *rng.pick(&[80, 150, 300]) * MS,
            incident_interval: 5_000 * MS,
            range_readers: 2,
            seed: rng.number(),
        };
        setup.focus.narrow(&mut setup);
        setup
    }

    /// Whether earlier moments can be restored, and all wall clocks show the simulated time.
    pub(super) fn has_history(&self) -> bool {
        let is_exact = |machine: &Machine| machine.drift == 0 && machine.wall_ahead_hours == 0;
        !self.settings.delete_after.is_zero() && self.machines.iter().all(is_exact)
    }
}

impl Focus {
    /// Chooses the settings with which the races of this part are likely.
    fn narrow(self, setup: &mut Setup) {
        let Setup { options, settings, .. } = setup;
        match self {
            Self::Everything => return,
            Self::Commits | Self::Versions | Self::Uploads | Self::Sweeps => {
                (settings.takeover_after, settings.delete_after) =
                    (Duration::from_secs(1), Duration::ZERO);
            }
            Self::Failovers => {
                (setup.incident_interval, setup.write_interval) = (800 * MS, 300 * MS);
                (setup.latency, setup.fault_odds) = (MS, 200);
                for (machine, drift) in setup.machines.iter_mut().zip([0, 10, 0]) {
                    machine.drift = drift;
                }
            }
            Self::SlowStore => {
                (setup.incident_interval, setup.write_interval) = (10_000 * MS, 80 * MS);
            }
            Self::WrongAnswers => setup.incident_interval = 2_000 * MS,
            Self::Restores => {
                settings.delete_after = settings.delete_after.max(settings.takeover_after * 2);
                (setup.machines, setup.incident_interval) = (Default::default(), 2_500 * MS);
            }
            Self::Readers => {
                (settings.cache_bytes, settings.file_slots_max) = (0, 2);
                (options.tail_cache_bytes, options.compact_bytes) = (0, 1);
                options.replay_bytes_max = 1_500;
                settings.delete_after = Duration::from_millis(4_500);
                (setup.range_readers, setup.write_interval) = (8, 150 * MS);
            }
        }
        if self == Self::Versions {
            // Only an idle owner has to confirm its lease.
            setup.write_interval = 1_000 * MS;
        }
        (setup.latency, setup.fault_odds) = (setup.latency.min(5 * MS), setup.fault_odds.max(40));
    }
}
