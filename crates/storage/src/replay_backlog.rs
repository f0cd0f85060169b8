//! Measures the replay backlog: the bytes of log frames after the checkpoint, which a restart has
//! to replay.

use headwater_core::ids::Lsn;
use parking_lot::Mutex;

/// The distance in bytes between two samples, and so the precision of the result.
const SAMPLE_BYTES: u64 = 64 << 10;

/// Counts the bytes of frames, without those that a checkpoint covers.
#[derive(Default)]
pub(crate) struct ReplayBacklog {
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    /// The newest group.
    last: Lsn,
    /// The total bytes of all frames.
    total: u64,
    /// For some groups, the total bytes of all frames up to this one, in ascending order.
    samples: Vec<(Lsn, u64)>,
    /// The total bytes of the frames that the checkpoint covers.
    covered: u64,
}

impl ReplayBacklog {
    /// Adds a frame. Its last group is `last`.
    pub(crate) fn add(&self, last: Lsn, bytes: u64) {
        let mut inner = self.inner.lock();
        inner.last = last;
        inner.total += bytes;
        let newest = inner.samples.last().map_or(inner.covered, |(_, sum)| *sum);
        if inner.total - newest >= SAMPLE_BYTES {
            let sample = (last, inner.total);
            inner.samples.push(sample);
        }
    }

    /// Marks all groups up to `lsn` as covered by a checkpoint.
    pub(crate) fn cover(&self, lsn: Lsn) {
        let mut inner = self.inner.lock();
        if lsn >= inner.last {
            inner.covered = inner.total;
            inner.samples.clear();
            return;
        }
        let done = inner.samples.partition_point(|(sample, _)| *sample <= lsn);
        let sum = inner.samples.drain(..done).next_back().map_or(0, |(_, sum)| sum);
        inner.covered = inner.covered.max(sum);
    }

    /// The total bytes of all frames.
    pub(crate) fn written(&self) -> u64 {
        self.inner.lock().total
    }

    pub(crate) fn bytes(&self) -> u64 {
        let inner = self.inner.lock();
        inner.total - inner.covered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_reduces_the_backlog_only_by_the_bytes_it_covers() {
        let backlog = ReplayBacklog::default();
        for lsn in 1..=100 {
            backlog.add(Lsn(lsn), 10_000);
        }
        assert_eq!(backlog.bytes(), 1_000_000);
        backlog.cover(Lsn(50));
        assert!((500_000..=500_000 + SAMPLE_BYTES + 10_000).contains(&backlog.bytes()));
        backlog.cover(Lsn(100));
        assert_eq!(backlog.bytes(), 0);
        backlog.add(Lsn(101), 7);
        assert_eq!(backlog.bytes(), 7);
    }
}
