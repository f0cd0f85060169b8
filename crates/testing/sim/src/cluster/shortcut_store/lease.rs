//! The shortcuts that begin a lease too early, or use it for too long.

use headwater_replication::Lease;

use super::{Shortcut, ShortcutStore};
use crate::cluster::task::{MS, Micros};

const TERM: Micros = 2_000 * MS;
const RENEW_AFTER: Micros = 500 * MS;
const SUCCESSOR_WAIT: Micros = 2_200 * MS;

impl ShortcutStore {
    /// Shortens the wait of a successor by advancing its clock. Its failover `began` at that time
    /// of its machine, and `is_at_start` if it has not waited for the heartbeat.
    pub(in crate::cluster) fn after_claim(&self, began: Micros, is_at_start: bool) {
        self.host.state.lock().clock_gain = match self.shortcut {
            Some(Shortcut::NoWait) => SUCCESSOR_WAIT,
            Some(Shortcut::NoWaitInOwnDirectory) if is_at_start => SUCCESSOR_WAIT,
            Some(Shortcut::ShortWait) => SUCCESSOR_WAIT - TERM,
            Some(Shortcut::WaitFromBeforeSeal) => self.host.elapsed() - began,
            _ => 0,
        };
    }

    /// The process begins to wait for a request.
    pub(in crate::cluster) fn before_request(&self, lease: &Lease) {
        self.memory.lock().had_lease = lease.is_valid();
    }

    /// Whether a read is answered now, whatever the engine says about the lease.
    pub(in crate::cluster) fn bypasses(&self, lease: &Lease) -> bool {
        let is_renewed = self.renewed_at().is_some_and(|at| self.host.elapsed() < at + TERM);
        match self.shortcut {
            Some(Shortcut::CleanSealBeforeLastAnswer) => is_renewed,
            _ if lease.has_ended() => false,
            Some(Shortcut::LeaseNotChecked) => true,
            Some(Shortcut::LeaseCheckedEarly) => self.memory.lock().had_lease,
            _ => is_renewed,
        }
    }

    /// A lease that seems fresh is not confirmed yet.
    pub(super) fn needs_renewal(&self) -> bool {
        self.renewed_at().is_none_or(|at| self.host.elapsed() >= at + RENEW_AFTER)
    }

    /// The time from which the shortcut counts a lease.
    fn renewed_at(&self) -> Option<Micros> {
        let memory = self.memory.lock();
        match self.shortcut? {
            Shortcut::LeaseFromResponse => memory.confirmed_at,
            Shortcut::LeaseFromLastAttempt => memory.committed_at,
            Shortcut::LeaseFromHedge => memory.hedged_at,
            Shortcut::CleanSealBeforeLastAnswer if memory.has_released => memory.committed_at,
            _ => None,
        }
    }
}
