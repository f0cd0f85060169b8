//! When a purge begins. It waits as long as it can, so that one rewrite of a file covers many
//! deletions.

use std::time::Duration;

use headwater_core::ids::NodeTime;

use super::Purges;

/// How long a purge of a small directory takes at most, in milliseconds.
const FIXED_WORK_MS: u64 = 1_000;

/// The longest time that a purge waits for responses that read its replaced files, in milliseconds.
const READERS_MS_MAX: u64 = 30_000;

/// The longest time for which a restart makes a purge read tables again, in milliseconds.
const SAVE_INTERVAL_MS_MAX: u64 = 60_000;

/// The settings for purges, with times in milliseconds.
#[derive(Debug, Clone, Copy)]
pub(super) struct Schedule {
    within: u64,
    bytes_a_second: u64,
    /// How long an object store keeps replaced objects.
    pub(super) store_keeps: u64,
}

impl Schedule {
    /// How long after its oldest deletion a purge of `bytes` begins. That leaves it a quarter of
    /// the time, or up to a half if it needs more.
    pub(super) fn delay_ms(self, bytes: u64) -> u64 {
        let rewrite = bytes.saturating_mul(1_000) / self.bytes_a_second.max(1);
        let needed = rewrite.saturating_add(FIXED_WORK_MS).saturating_add(self.store_ms());
        self.within - needed.clamp(self.within / 4, self.within / 2)
    }

    /// The age at which a deletion should be erased.
    pub(super) fn deadline_ms(self) -> u64 {
        self.within.max((self.within - self.within / 4).saturating_add(self.store_ms()))
    }

    /// How long a purge waits for readers.
    pub(super) fn readers_ms(self) -> u64 {
        (self.within / 8).min(READERS_MS_MAX)
    }

    /// The pause between two manifests that only save progress. A rewrite needs none, since it
    /// removes its segment from the manifest.
    pub(super) fn save_interval_ms(self) -> u64 {
        (self.within / 64).clamp(FIXED_WORK_MS, SAVE_INTERVAL_MS_MAX)
    }

    /// The pause after a purge that could not read or remove a file.
    fn retry_ms(self) -> u64 {
        (self.within / 8).max(FIXED_WORK_MS)
    }

    /// After a restart, the delay of deletions begins again.
    fn store_ms(self) -> u64 {
        self.store_keeps.saturating_mul(2)
    }
}

impl Purges {
    /// A replica may learn only after its start how long its store keeps objects.
    pub(super) fn schedule(&self) -> Schedule {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let options = self.log.store.options();
        Schedule {
            within: millis(options.purge_within),
            bytes_a_second: options.purge_rate,
            store_keeps: self.remote.as_ref().map_or(0, |it| millis(it.client().delete_after())),
        }
    }

    pub(super) fn is_due(&self, now: NodeTime) -> bool {
        let Some(oldest) = self.waiting.get() else { return false };
        let (inner, schedule) = (self.inner.lock(), self.schedule());
        if inner.is_requested {
            return true;
        }
        let rests = inner.failed.as_ref().is_some_and(|(_, at)| now < at.plus(schedule.retry_ms()));
        drop(inner);
        let is_due = |bytes| oldest.plus(schedule.delay_ms(bytes)) <= now;
        // The size is measured only when it matters.
        !rests && is_due(u64::MAX) && is_due(self.log.store.stored_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_purge_begins_early_enough_for_its_bytes_and_its_store_but_not_before_half_of_the_time() {
        let local = Schedule { within: 100_000, bytes_a_second: 1_000, store_keeps: 0 };
        let delays = [0, 39_000, u64::MAX].map(|bytes| local.delay_ms(bytes));
        assert_eq!((delays, local.deadline_ms()), ([75_000, 60_000, 50_000], 100_000));
        let short = Schedule { store_keeps: 12_500, ..local };
        assert_eq!((short.delay_ms(0), short.deadline_ms()), (74_000, 100_000));
        let long = Schedule { store_keeps: 100_000, ..local };
        assert_eq!((long.delay_ms(0), long.deadline_ms()), (50_000, 275_000));
    }
}
