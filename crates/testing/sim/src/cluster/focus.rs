//! Each seed concentrates its faults on one part of the protocol (swarm testing). With evenly
//! spread faults, most races would take thousands of seeds.

use headwater_replication::Lease;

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
    Failovers,
    /// Compaction replaces files under readers that have no cache.
    Readers,
    /// Downloads are often wrong, and nodes often take over.
    WrongAnswers,
    /// Earlier moments are restored, while nodes often take over.
    Restores,
    /// The store is slow at times, and commits get no response, so that they are hedged.
    SlowStore,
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
        Self::SlowStore,
        Self::Failovers,
        Self::Readers,
        Self::Restores,
    ];

    /// The focus of a seed.
    pub fn of(seed: u64) -> Self {
        Self::CYCLE[usize::try_from(seed % Self::CYCLE.len() as u64).expect("an index")]
    }

    /// One of this many responses is slow.
    pub(super) fn delay_odds(self, is_owner: bool) -> u64 {
        if self == Self::Failovers && !is_owner { 12 } else { 300 }
    }

    /// One of this many requests gets a wrong answer, if any does.
    pub(super) fn wrong_answer_odds(self) -> Option<u64> {
        match self {
            Self::WrongAnswers => Some(6),
            Self::Everything | Self::Restores => Some(50),
            _ => None,
        }
    }

    /// One of this many commits that may be hedged gets no response, if any does.
    pub(super) fn unanswered_commit_odds(self) -> Option<u64> {
        matches!(self, Self::Everything | Self::SlowStore).then_some(4)
    }

    /// The number of tasks that renew the lease. With one, an owner finds a successor later.
    pub(super) fn renewal_tasks(self) -> usize {
        if matches!(self, Self::Everything | Self::SlowStore) { Lease::RENEWAL_THREADS } else { 1 }
    }

    /// The prefixes of which a process loses one when it is cut off.
    pub(super) fn cut_prefixes(self) -> &'static [&'static str] {
        match self {
            Self::Commits | Self::SlowStore => &["", "log/", "manifest/", "manifest/"],
            Self::Failovers => &[""],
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
