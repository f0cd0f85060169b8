//! What would keep a standby from taking over. It may serve its clients all the same, so only the
//! metrics and the log show that the cluster has lost redundancy.

use std::sync::atomic::{AtomicBool, Ordering};

/// The results of a standby's last checks.
#[derive(Debug, Default)]
pub(crate) struct Blockers {
    is_disk_full: AtomicBool,
    /// Its polls only read, so they do not show this.
    has_failed_write: AtomicBool,
}

impl Blockers {
    pub(crate) fn set_disk(&self, is_full: bool) {
        self.is_disk_full.store(is_full, Ordering::Relaxed);
    }

    /// Whether the disk lacks room for the files of an owner.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.is_disk_full.load(Ordering::Relaxed)
    }

    /// Records the result of a write to the store. Returns whether the one before has failed.
    pub(crate) fn note_write(&self, has_failed: bool) -> bool {
        self.has_failed_write.swap(has_failed, Ordering::Relaxed)
    }

    /// Whether the last write to the store has failed.
    pub(crate) fn has_failed_write(&self) -> bool {
        self.has_failed_write.load(Ordering::Relaxed)
    }
}
