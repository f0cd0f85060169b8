//! Counters, gauges and histograms. Each is written by one thread and read by any. Adding is a load
//! and a store, without a lock or an atomic read-modify-write.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A counter.
#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    /// Adds `n`. Only the thread that owns the counter may call this.
    pub(crate) fn add(&self, n: u64) {
        let now = self.0.load(Ordering::Relaxed);
        self.0.store(now.wrapping_add(n), Ordering::Relaxed);
    }

    /// Like [`Count::add`], but for counters that several threads update occasionally.
    pub(crate) fn add_shared(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// A gauge. Like a [`Count`], it is updated by one thread.
#[derive(Debug, Default)]
pub(crate) struct Gauge {
    risen: Count,
    fallen: Count,
}

impl Gauge {
    pub(crate) fn rise(&self) {
        self.risen.add(1);
    }

    pub(crate) fn fall(&self) {
        self.fallen.add(1);
    }

    pub(crate) fn get(&self) -> u64 {
        // In this order, a decrease is never seen without its increase.
        let fallen = self.fallen.get();
        self.risen.get().saturating_sub(fallen)
    }
}

/// The upper bounds of the buckets for durations, in microseconds.
pub(crate) const MICROS: [u64; 17] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000,
];

/// The upper bounds of the buckets for quantities.
pub(crate) const POWERS: [u64; 13] = [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 2048, 4096];

/// A histogram. Like a [`Count`], it is updated by one thread, unless only the `_shared` methods
/// are used.
#[derive(Debug)]
pub(crate) struct Histogram<const N: usize> {
    bounds: &'static [u64; N],
    buckets: [Count; N],
    /// Values greater than every bound.
    beyond: Count,
    sum: Count,
}

/// A histogram of durations.
pub(crate) type Durations = Histogram<{ MICROS.len() }>;

/// A histogram of quantities.
pub(crate) type Sizes = Histogram<{ POWERS.len() }>;

impl Default for Durations {
    fn default() -> Self {
        Self::new(&MICROS)
    }
}

impl Default for Sizes {
    fn default() -> Self {
        Self::new(&POWERS)
    }
}

impl<const N: usize> Histogram<N> {
    fn new(bounds: &'static [u64; N]) -> Self {
        let buckets = std::array::from_fn(|_| Count::default());
        Self { bounds, buckets, beyond: Count::default(), sum: Count::default() }
    }

    fn bucket(&self, value: u64) -> &Count {
        let at = self.bounds.partition_point(|bound| *bound < value);
        self.buckets.get(at).unwrap_or(&self.beyond)
    }

    /// Records a value.
    pub(crate) fn note(&self, value: u64) {
        self.bucket(value).add(1);
        self.sum.add(value);
    }

    /// Like [`Histogram::note`], for use by several threads.
    pub(crate) fn note_shared(&self, value: u64) {
        self.bucket(value).add_shared(1);
        self.sum.add_shared(value);
    }

    pub(crate) fn total(&self) -> Total {
        let mut total = Total::default();
        self.add_to(&mut total);
        total
    }

    /// Adds the recorded values to `total`.
    pub(crate) fn add_to(&self, total: &mut Total) {
        total.bounds = self.bounds;
        total.counts.resize(N + 1, 0);
        let counts = self.buckets.iter().chain([&self.beyond]);
        for (sum, count) in total.counts.iter_mut().zip(counts) {
            *sum += count.get();
        }
        // The sum wraps, as it does where it is counted.
        total.sum = total.sum.wrapping_add(self.sum.get());
    }
}

impl Durations {
    /// Records a duration.
    pub(crate) fn took(&self, time: Duration) {
        self.note(micros(time));
    }

    /// Like [`Durations::took`], for use by several threads.
    pub(crate) fn took_shared(&self, time: Duration) {
        self.note_shared(micros(time));
    }
}

fn micros(time: Duration) -> u64 {
    time.as_secs().saturating_mul(1_000_000).saturating_add(u64::from(time.subsec_micros()))
}

/// The sum of the histograms of several threads.
#[derive(Debug, Default, Clone)]
pub(crate) struct Total {
    pub(crate) bounds: &'static [u64],
    /// One count for each bound, and one for the values beyond.
    pub(crate) counts: Vec<u64>,
    pub(crate) sum: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_counts_in_the_first_bucket_with_a_bound_at_or_above_it() {
        let sizes = Sizes::default();
        for value in [0, 1, 2, 3, 4096, 4097, u64::MAX / 2] {
            sizes.note(value);
        }
        let mut total = Total::default();
        sizes.add_to(&mut total);
        assert_eq!(total.counts, [2, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2]);
        sizes.add_to(&mut total);
        assert_eq!(total.counts[0], 4);
    }

    #[test]
    fn durations_are_counted_in_microseconds() {
        let durations = Durations::default();
        durations.took(Duration::from_nanos(50_999));
        durations.took_shared(Duration::from_secs(3));
        let mut total = Total::default();
        durations.add_to(&mut total);
        assert_eq!((total.counts[0], total.counts[15], total.sum), (1, 1, 3_000_050));
    }

    #[test]
    fn a_gauge_is_increments_minus_decrements() {
        let level = Gauge::default();
        level.rise();
        level.rise();
        level.fall();
        assert_eq!(level.get(), 1);
    }
}
