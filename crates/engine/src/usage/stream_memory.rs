//! The sum of the memory of all streams.

use std::sync::atomic::{AtomicU64, Ordering};

use headwater_core::state::StreamMemory;

/// A [`StreamMemory`] that each append reads, so it has no lock. During a change, a write may see
/// old and new fields.
#[derive(Default)]
pub(super) struct CountedMemory {
    total: AtomicU64,
    without_temporary: AtomicU64,
    extra_keys: AtomicU64,
}

impl CountedMemory {
    #[inline]
    pub(super) fn get(&self) -> StreamMemory {
        StreamMemory {
            total: self.total.load(Ordering::Relaxed),
            without_temporary: self.without_temporary.load(Ordering::Relaxed),
            extra_keys: self.extra_keys.load(Ordering::Relaxed),
        }
    }

    /// Adds a difference, which may have wrapped around.
    #[inline]
    pub(super) fn add(&self, change: StreamMemory) {
        let add = |counter: &AtomicU64, bytes: u64| {
            if bytes != 0 {
                counter.fetch_add(bytes, Ordering::Relaxed);
            }
        };
        add(&self.total, change.total);
        add(&self.without_temporary, change.without_temporary);
        add(&self.extra_keys, change.extra_keys);
    }
}
