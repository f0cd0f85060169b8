//! The shortcuts that begin a lease too early, or use it for too long.

use headwater_remote::Lease;

use super::{Shortcut, ShortcutStore};
use crate::cluster::task::{MS, Micros};

const TERM: Micros = 2_000 * MS;
const SUCCESSOR_WAIT: Micros = 2_200 * MS;

impl ShortcutStore {
    /// Shortens the wait of a successor by advancing its clock. Its take-over `began` at that time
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
        let memory = self.memory.lock();
        let is_recent =
            |time: Option<Micros>| time.is_some_and(|it| self.host.elapsed() < it + TERM);
        match self.shortcut {
            Some(Shortcut::CleanSealBeforeLastAnswer) => {
                memory.has_released && is_recent(memory.committed_at)
            }
            _ if lease.has_ended() => false,
            Some(Shortcut::LeaseNotChecked) => true,
            Some(Shortcut::LeaseCheckedEarly) => memory.had_lease,
            Some(Shortcut::LeaseFromResponse) => is_recent(memory.confirmed_at),
            Some(Shortcut::LeaseFromLastAttempt) => is_recent(memory.committed_at),
            _ => false,
        }
    }
}
