//! Each seed concentrates its faults on one part of the protocol (swarm testing). With evenly
//! spread faults, most races would take thousands of seeds.

use std::time::Duration;

use super::setup::Setup;
use super::task::MS;

/// The part of the protocol that gets most faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Focus {
    /// No part: all faults occur everywhere.
    Everything,
    /// Owners are interrupted while they write a slot.
    Commits,
    /// Owners are interrupted while they read or write a manifest version.
    Versions,
    /// Owners are interrupted while they upload a file.
    Uploads,
    /// Owners are interrupted while they list objects.
    Sweeps,
    /// Nodes often take over from an owner that works.
    Takeovers,
    /// Compaction replaces files under readers that have no cache.
    Readers,
    /// Downloads are often wrong, and nodes often take over.
    WrongAnswers,
    /// Earlier moments are restored, while nodes often take over.
    Restores,
}

impl Focus {
    /// The focus of each seed, in turns.
    const CYCLE: [Self; 10] = [
        Self::Everything,
        Self::Commits,
        Self::Versions,
        Self::WrongAnswers,
        Self::Uploads,
        Self::Sweeps,
        Self::Everything,
        Self::Takeovers,
        Self::Readers,
        Self::Restores,
    ];

    /// The focus of a seed.
    pub fn of(seed: u64) -> Self {
        Self::CYCLE[usize::try_from(seed % Self::CYCLE.len() as u64).expect("an index")]
    }

    /// Chooses the settings with which the races of this part are likely.
    pub(super) fn narrow(self, setup: &mut Setup) {
        let Setup { options, settings, .. } = setup;
        match self {
            Self::Everything => return,
            Self::Commits | Self::Versions | Self::Uploads | Self::Sweeps => {
                (settings.takeover_after, settings.delete_after) =
                    (Duration::from_secs(1), Duration::ZERO);
            }
            Self::Takeovers => {
                (setup.incident_interval, setup.write_interval) = (800 * MS, 300 * MS);
                (setup.latency, setup.fault_odds) = (MS, 200);
                for (machine, drift) in setup.machines.iter_mut().zip([0, 10, 0]) {
                    machine.drift = drift;
                }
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

    /// One of this many responses is slow.
    pub(super) fn delay_odds(self, is_owner: bool) -> u64 {
        if self == Self::Takeovers && !is_owner { 12 } else { 300 }
    }

    /// One of this many requests gets a wrong answer, if any does.
    pub(super) fn wrong_answer_odds(self) -> Option<u64> {
        match self {
            Self::WrongAnswers => Some(6),
            Self::Everything | Self::Restores => Some(50),
            _ => None,
        }
    }

    /// The prefixes of which a process loses one when it is cut off.
    pub(super) fn cut_prefixes(self) -> &'static [&'static str] {
        match self {
            Self::Commits => &["", "log/", "manifest/", "manifest/"],
            Self::Takeovers => &[""],
            _ => &["", "", "", "", "log/", "manifest/"],
        }
    }

    /// A process is paused or cut off in one of this many requests for a key or a listed prefix.
    pub(super) fn outage_odds(self, key: &str, is_owner: bool, is_delete: bool) -> u64 {
        match (self, key.split_once('/').unwrap_or_default()) {
            (Self::Everything, (_, "")) => 60,
            (Self::Everything, ("log" | "manifest", _)) => 250,
            (Self::Everything, _) => 1_000,

            _ if !is_owner => 1_000,
            (Self::Sweeps, ("blob" | "log" | "file", "")) => 5,
            (Self::Commits, ("log", _)) if !is_delete => 10,
            (Self::Versions, ("manifest", _)) => 10,
            (Self::Uploads, ("file" | "checkpoint", _)) => 15,
            _ => 5_000,
        }
    }
}
