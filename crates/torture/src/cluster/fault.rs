//! The kinds of faults, and their order in a run.

use crate::rng::hash;

/// What happens to the owner in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// SIGKILL. It restarts on its data directory.
    Restart,
    /// SIGKILL. A standby takes over.
    Kill,
    /// SIGKILL for all nodes. All restart.
    KillAll,
    /// SIGKILL for all nodes. One restarts after all data directories were deleted.
    DiskLoss,
    /// SIGSTOP until a standby has taken over, then SIGCONT. It becomes a standby.
    Pause,
    /// Its connections to the store are cut for less time than a failover needs.
    ShortCut,
    /// Its connections to the store are cut until a standby has taken over. It becomes a standby.
    LongCut,
    /// SIGTERM. A standby takes over.
    Terminate,
    /// Neither clients nor standbys reach it, until it has handed over.
    Isolation,
    /// For a while, random routes between the nodes are cut, and clients reach only some nodes.
    Partition,
    /// For a while, there are no clients. Routes between the nodes may be cut.
    Idle,
    /// All nodes restart by SIGTERM, one at a time and in a random order.
    RollingRestart,
    /// Two rolling restarts replace the root key.
    KeyRotation,
    /// For a while, each request to the store takes up to 1.5 s longer.
    SlowStore,
    /// Some commits get no response from the store.
    LostCommits,
}

impl Fault {
    /// The kinds of each run.
    pub const BASIC: [Self; 8] = [
        Self::Restart,
        Self::Kill,
        Self::KillAll,
        Self::DiskLoss,
        Self::Pause,
        Self::ShortCut,
        Self::LongCut,
        Self::Terminate,
    ];

    /// The further kinds of a soak.
    pub const SOAK: [Self; 7] = [
        Self::Isolation,
        Self::Partition,
        Self::Idle,
        Self::RollingRestart,
        Self::KeyRotation,
        Self::SlowStore,
        Self::LostCommits,
    ];

    /// The fault of a round. Each of `faults` occurs once before any of them is repeated.
    pub(super) fn draw(faults: &[Self], seed: u64, round: u32) -> Self {
        let cycle = u64::from(round) / faults.len() as u64;
        let mut shuffled = faults.to_vec();
        shuffled.sort_by_key(|fault| hash(seed, &[7, cycle, *fault as u64]));
        shuffled[round as usize % faults.len()]
    }

    pub(super) fn needs_relay(self) -> bool {
        matches!(self, Self::ShortCut | Self::LongCut | Self::SlowStore | Self::LostCommits)
    }

    /// Its name in the progress lines.
    pub fn name(self) -> &'static str {
        self.field().split_once('_').map_or("", |(_, name)| name)
    }

    /// The field of the report with its times.
    pub fn field(self) -> &'static str {
        match self {
            Self::Restart => "takeover_restart",
            Self::Kill => "takeover_kill",
            Self::KillAll => "takeover_kill_both",
            Self::DiskLoss => "takeover_disk_loss",
            Self::Pause => "takeover_pause",
            Self::ShortCut => "outage_short_cut",
            Self::LongCut => "takeover_long_cut",
            Self::Terminate => "takeover_sigterm",
            Self::Isolation => "takeover_isolation",
            Self::Partition => "after_partition",
            Self::Idle => "after_idle",
            Self::RollingRestart => "after_rolling_restart",
            Self::KeyRotation => "after_key_rotation",
            Self::SlowStore => "after_slow_store",
            Self::LostCommits => "after_lost_commits",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cycle_has_all_faults_in_an_order_that_depends_on_the_seed() {
        let cycle = |seed, first| -> Vec<_> {
            (first..first + 8).map(|round| Fault::draw(&Fault::BASIC, seed, round)).collect()
        };
        assert_ne!(cycle(1, 0), cycle(2, 0));
        assert_ne!(cycle(1, 0), cycle(1, 8));
        for mut faults in [cycle(1, 0), cycle(1, 8), cycle(2, 0)] {
            faults.sort();
            assert_eq!(faults, Fault::BASIC);
        }
    }
}
