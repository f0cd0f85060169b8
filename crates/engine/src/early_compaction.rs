//! Compacts log files before they are a whole batch, since a stream of short appends takes a read
//! for each of them in a log file.
//!
//! - An idle server compacts what the tail cache lacks, releases a large cache, and looks for
//!   deleted data. A batch could take months there.
//! - A busy server compacts short appends before they leave the cache, or as soon afterwards as
//!   [`CHECKPOINT_FACTOR_MAX`] allows.
//!
//! Both cost a checkpoint, so both need enough new writes.

use headwater_core::ids::NodeTime;
use headwater_format::log_file::FileNo;
use headwater_storage::{Error, LogSelection, Options, Use};
use parking_lot::Mutex;

use super::{Checkpoints, Log};

/// The server is idle if its log has grown by at most this many bytes in [`PERIOD_MS`].
const IDLE_BYTES_MAX: u64 = 1 << 20;
const PERIOD_MS: u64 = 10_000;

/// The pause between two steps.
const REST_MS: u64 = 500;

/// The tail cache is released if it has more than a checkpoint, and than a batch of log files
/// divided by this number.
const CACHED_BATCH_DIVISOR: u64 = 32;

/// Appends are short if the log has one in this many bytes.
const SHORT_APPEND_BYTES: u64 = 1024;

/// Short appends raise the number of checkpoints by at most this factor.
const CHECKPOINT_FACTOR_MAX: u64 = 2;

/// They fill at least this many quarters of the tail cache. The rest is for the writes during their
/// compaction.
const CACHE_QUARTERS: u64 = 3;

/// The open log file is left for their next compaction if it has less than their interval divided
/// by this number. Ending it would waste the space that was prepared for it.
const OPEN_LOG_DIVISOR: u64 = 8;

/// Decides which log files do not wait for a batch.
#[derive(Default)]
pub(super) struct EarlyCompaction(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    period: Option<Period>,
    next_step: NodeTime,
    /// The last of the log files that are being selected. Later writes do not move it.
    selecting: Option<FileNo>,
    /// When the cached log files were last chosen.
    released_at: Written,
}

/// How much the log has got so far. The bytes include those that the start has replayed.
#[derive(Clone, Copy, Default)]
struct Written {
    bytes: u64,
    appends: u64,
}

/// Measures how much the server writes.
#[derive(Clone, Copy)]
struct Period {
    end: NodeTime,
    /// The bytes of the log at its start.
    written: u64,
    /// Whether the server was idle in the period before.
    is_idle: bool,
}

impl EarlyCompaction {
    /// Does one step. Returns false if none is due.
    pub(super) fn step(
        &self,
        now: NodeTime,
        log: &Log,
        checkpoints: &Checkpoints,
    ) -> Result<bool, Error> {
        let mut inner = self.0.lock();
        let written =
            Written { bytes: log.store.log_bytes_written(), appends: log.store.appends_written() };
        let is_idle = inner.is_idle(now, written.bytes);
        if now < inner.next_step {
            return Ok(false);
        }
        inner.next_step = now.plus(REST_MS);
        if is_idle {
            log.store.request_survey_if_worthwhile();
        }
        if inner.selecting.is_none() {
            inner.selecting = if is_idle {
                large_cache(log, checkpoints)
            } else {
                inner.short_appends(written, log, checkpoints)
            };
            if inner.selecting.is_some() {
                inner.released_at = written;
            } else if is_idle {
                inner.selecting = log.store.last_uncached_log();
            }
        }
        let Some(last) = inner.selecting else { return Ok(false) };
        if checkpoints.select_logs(last, Use::Normal)? == LogSelection::Selected {
            inner.selecting = None;
        }
        Ok(inner.selecting.is_some())
    }
}

impl Inner {
    fn is_idle(&mut self, now: NodeTime, written: u64) -> bool {
        let next = |is_idle| Period { end: now.plus(PERIOD_MS), written, is_idle };
        let period = self.period.get_or_insert(next(false));
        if written - period.written > IDLE_BYTES_MAX {
            *period = next(false);
        } else if period.end <= now {
            *period = next(true);
        }
        period.is_idle
    }

    /// The last log file to compact, if enough short appends are waiting.
    fn short_appends(
        &self,
        written: Written,
        log: &Log,
        checkpoints: &Checkpoints,
    ) -> Option<FileNo> {
        let interval = interval_bytes(log.store.options());
        let bytes = written.bytes - self.released_at.bytes;
        let appends = written.appends - self.released_at.appends;
        let is_due = bytes >= interval
            && appends >= interval / SHORT_APPEND_BYTES
            && checkpoints.allows_another_after(bytes);
        if is_due { log.store.newest_log(interval / OPEN_LOG_DIVISOR) } else { None }
    }
}

/// The least growth of the log between two compactions of short appends.
fn interval_bytes(options: &Options) -> u64 {
    let cached = options.tail_cache_bytes / 4 * CACHE_QUARTERS;
    cached.max(options.replay_bytes_max / CHECKPOINT_FACTOR_MAX).max(IDLE_BYTES_MAX)
}

/// The newest log file in the tail cache, if the cache is large enough for a release.
fn large_cache(log: &Log, checkpoints: &Checkpoints) -> Option<FileNo> {
    let cached = log.store.cached_logs()?;
    let is_large = cached.bytes >= log.store.part_of_batch(CACHED_BATCH_DIVISOR)
        && !log.store.caches_selected_logs()
        && cached.bytes >= checkpoints.estimated_bytes();
    is_large.then_some(cached.last)
}

#[cfg(test)]
mod tests;
