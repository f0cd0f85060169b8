//! Counts the bytes that are sent to readers in memory, and logs them periodically. Without reads,
//! nothing is logged.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use headwater_core::command::{Command, Decision};
use headwater_core::ids::{BucketId, NodeTime};
use headwater_storage::Use;
use parking_lot::Mutex;

use super::BucketCounters;
use crate::{Engine, EngineError};

/// The longest time until a read is logged, in milliseconds. A crash loses the reads of this time.
const LOG_INTERVAL_MS: u64 = 10_000;

/// How many buckets one step logs.
const BUCKETS_A_STEP: usize = 256;

/// The buckets with reads that are not logged, each at most once in each set.
#[derive(Default)]
pub(super) struct UnloggedReads(Mutex<Buckets>);

#[derive(Default)]
struct Buckets {
    /// Those that are being logged, step by step.
    due: BTreeSet<BucketId>,
    /// Those that are logged at `due_at`.
    waiting: BTreeSet<BucketId>,
    due_at: NodeTime,
}

impl UnloggedReads {
    fn pop_due(&self, now: NodeTime) -> Option<BucketId> {
        let mut buckets = self.0.lock();
        if buckets.due.is_empty() && buckets.due_at <= now {
            buckets.due = std::mem::take(&mut buckets.waiting);
        }
        buckets.due.pop_first()
    }
}

impl Engine {
    /// Counts bytes of a bucket that were sent to a reader.
    pub fn count_read(&self, counters: &BucketCounters, bytes: u64) {
        if bytes > 0 && counters.unlogged_read_bytes.fetch_add(bytes, Ordering::AcqRel) == 0 {
            let (now, mut buckets) = (self.now().node, self.usage.reads.0.lock());
            if buckets.waiting.is_empty() {
                buckets.due_at = now.plus(LOG_INTERVAL_MS);
            }
            buckets.waiting.insert(counters.id.clone());
        }
    }

    /// Logs the reads of some buckets that are due at `now`. Returns false if there were none, or
    /// if the log has refused them.
    pub(crate) fn log_reads(&self, now: NodeTime) -> bool {
        for logged in 0..BUCKETS_A_STEP {
            let Some(bucket) = self.usage.reads.pop_due(now) else { return logged > 0 };
            // The bucket is tried again after the next interval.
            if self.log_reads_of(&bucket).is_err() {
                return false;
            }
        }
        true
    }

    /// Logs the reads of a bucket. After an error, they are still counted in memory.
    pub(super) fn log_reads_of(&self, bucket: &BucketId) -> Result<(), EngineError> {
        // Under this lock, the counters cannot be those of an earlier bucket of the same name.
        let mut locked = self.lock(&[bucket.shard()]);
        let Some(counters) = self.bucket_counters(bucket.as_str()) else { return Ok(()) };
        let (bytes, now) = (counters.unlogged_read_bytes.swap(0, Ordering::AcqRel), self.now());
        let command = Command::CountReads(bucket.clone(), bytes);
        let Ok(Decision::Write(group, _)) = locked.view(|view| command.decide(view, now)) else {
            return Ok(());
        };
        let written = self.write(&mut locked, &group, Use::Normal, now, &mut Vec::new());
        written.map(drop).inspect_err(|_refused| self.count_read(&counters, bytes))
    }
}
