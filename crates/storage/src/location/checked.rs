//! File ranges that were verified or written recently. The operating system still caches these
//! bytes, so it can send them directly. Later they would be read from the disk again, and would
//! have to be verified again.

use std::collections::BTreeMap;
use std::ops::Range;

use headwater_core::ids::NodeTime;
use parking_lot::Mutex;

use super::HandleKey;

/// The length of a period in milliseconds. Ranges are forgotten after one to two periods.
const MOMENT_MS: u64 = 10_000;

/// The maximum number of ranges per period. Adjacent ranges are merged.
const RANGES_MAX: usize = 16 << 10;

/// Verified ranges of files.
#[derive(Default)]
pub(crate) struct Checked {
    moments: Mutex<Moments>,
}

#[derive(Default)]
struct Moments {
    began: NodeTime,
    newest: Moment,
    before: Moment,
}

#[derive(Default)]
struct Moment {
    /// The end of each range, by its start.
    files: BTreeMap<HandleKey, BTreeMap<u64, u64>>,
    ranges: usize,
}

impl Checked {
    /// Records that the bytes in `range` are valid.
    pub(super) fn note(&self, file: HandleKey, range: Range<u64>) {
        self.moments.lock().newest.note(file, range);
    }

    /// The end of the verified range that contains `start`. `start` itself if there is none.
    pub(super) fn reach(&self, file: HandleKey, start: u64) -> u64 {
        let moments = self.moments.lock();
        let [newest, before] = [&moments.newest, &moments.before].map(|m| m.reach(file, start));
        newest.max(before).max(start)
    }

    /// Forgets ranges that are older than a period.
    pub(super) fn age(&self, now: NodeTime) {
        let mut moments = self.moments.lock();
        if now.0.saturating_sub(moments.began.0) >= MOMENT_MS {
            moments.began = now;
            moments.before = std::mem::take(&mut moments.newest);
        }
    }
}

impl Moment {
    fn note(&mut self, file: HandleKey, Range { mut start, mut end }: Range<u64>) {
        let ranges = self.files.entry(file).or_default();
        // Overlapping and adjacent ranges are merged into it.
        while let Some((&other_start, &other_end)) = ranges.range(..=end).next_back()
            && other_end >= start
        {
            ranges.remove(&other_start);
            self.ranges -= 1;
            (start, end) = (start.min(other_start), end.max(other_end));
        }
        if self.ranges < RANGES_MAX {
            ranges.insert(start, end);
            self.ranges += 1;
        }
    }

    fn reach(&self, file: HandleKey, start: u64) -> u64 {
        let ranges = self.files.get(&file);
        ranges.and_then(|ranges| ranges.range(..=start).next_back()).map_or(0, |(_, end)| *end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: HandleKey = HandleKey::Log(7);

    #[test]
    fn adjacent_and_overlapping_ranges_are_merged() {
        let checked = Checked::default();
        for range in [0..10, 20..30, 40..50, 10..20] {
            checked.note(LOG, range);
        }
        for (start, reach) in [(0, 30), (5, 30), (29, 30), (30, 30), (35, 35), (41, 50)] {
            assert_eq!(checked.reach(LOG, start), reach, "{start}");
            assert_eq!(checked.reach(HandleKey::Segment(7), start), start);
        }
        checked.note(LOG, 5..45);
        assert_eq!(checked.reach(LOG, 0), 50);
        assert_eq!(checked.moments.lock().newest.ranges, 1);
    }

    #[test]
    fn a_checked_range_expires_after_one_to_two_periods() {
        let checked = Checked::default();
        checked.age(NodeTime(MOMENT_MS));
        checked.note(LOG, 0..10);
        checked.age(NodeTime(2 * MOMENT_MS - 1));
        checked.age(NodeTime(2 * MOMENT_MS));
        assert_eq!(checked.reach(LOG, 0), 10);
        checked.age(NodeTime(3 * MOMENT_MS));
        assert_eq!(checked.reach(LOG, 0), 0);
    }

    #[test]
    fn the_number_of_checked_ranges_is_bounded() {
        let checked = Checked::default();
        for at in 0..RANGES_MAX as u64 + 10 {
            checked.note(LOG, 2 * at..2 * at + 1);
        }
        assert_eq!(checked.moments.lock().newest.ranges, RANGES_MAX);
        let beyond = 2 * RANGES_MAX as u64;
        assert_eq!(checked.reach(LOG, beyond), beyond);
    }
}
