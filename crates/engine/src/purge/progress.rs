//! What the manifest keeps of a running purge, so that the next run goes on with it.
//!
//! The manifest has no room for a further field. So the progress is an entry among the purges
//! that wait for the object store, with an epoch that no store reaches.

use headwater_core::ids::NodeTime;
use headwater_format::segment::SegmentNo;
use headwater_storage::StoredPurge;

/// The top two bits of the epoch. Two segment numbers follow.
const TAG: u64 = 0b10;
const NUMBER_BITS: u32 = 31;
const NUMBER_MAX: u64 = (1 << NUMBER_BITS) - 1;

/// Of all segments, only `segments` may have data that was deleted before `deleted_before`.
///
/// That stays true whichever program runs next, and in each copy of the directory: a new segment
/// gets a higher number, and no compaction copies data that was deleted before its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Progress {
    pub(super) deleted_before: NodeTime,
    /// The first and the last number.
    pub(super) segments: [SegmentNo; 2],
}

impl Progress {
    /// `None` if a number does not fit. The next run then checks all segments.
    pub(super) fn encode(self) -> Option<StoredPurge> {
        let [first, last] = self.segments.map(u64::from);
        let epoch = (TAG << (2 * NUMBER_BITS)) | (first << NUMBER_BITS) | last;
        (first.max(last) <= NUMBER_MAX)
            .then_some(StoredPurge { oldest: self.deleted_before, epoch })
    }

    /// `None` for a purge that waits for the object store.
    pub(super) fn decode(StoredPurge { oldest, epoch }: StoredPurge) -> Option<Self> {
        let number = |shift: u32| SegmentNo::try_from((epoch >> shift) & NUMBER_MAX).ok();
        let segments = [number(NUMBER_BITS)?, number(0)?];
        (epoch >> (2 * NUMBER_BITS) == TAG).then_some(Self { deleted_before: oldest, segments })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_has_the_documented_bits_and_is_no_epoch() {
        let oldest = NodeTime(7);
        let progress = Progress { deleted_before: oldest, segments: [2, 5] };
        let stored = StoredPurge { oldest, epoch: 0x8000_0001_0000_0005 };
        assert_eq!(progress.encode(), Some(stored));
        assert_eq!(Progress::decode(stored), Some(progress));
        assert_eq!(Progress { segments: [2, 1 << 31], ..progress }.encode(), None);
        for epoch in [0, 9_999_999_999, u64::MAX] {
            assert_eq!(Progress::decode(StoredPurge { oldest, epoch }), None);
        }
    }
}
