//! Compacts log files before they are a whole batch, since a stream of short appends takes a read
//! for each of them in a log file.
//!
//! - What the tail cache lacks is compacted after a start, and while the server is idle.
//! - The cached log is compacted when enough of it waits. An idle server thereby returns memory.
//!   A busy one does so only for short appends, and holds them in the cache until then.
//!
//! Both cost a checkpoint, so both need enough bytes. An idle server also looks for deleted data.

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
/// compaction, if the cache cannot grow.
const CACHE_QUARTERS: u64 = 3;

/// With an object store, the number of log files can cause a checkpoint. Short appends are then
/// compacted this many files earlier, so that one checkpoint serves both.
const FILES_AHEAD: FileNo = 4;

/// The open log file is left for their next compaction if it has less than their interval divided
/// by this number. Ending it would waste the space that was prepared for it.
const OPEN_LOG_DIVISOR: u64 = 8;

/// Decides which log files do not wait for a batch.
pub(super) struct EarlyCompaction(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    period: Option<Period>,
    next_step: NodeTime,
    /// The last of the log files that are being selected. Later writes do not move it.
    selecting: Option<FileNo>,
    /// When the server has started, or the cached log files were last chosen.
    released_at: Written,
}

/// How much the log has got.
#[derive(Clone, Copy, Default)]
struct Written {
    bytes: u64,
    appends: u64,
}

impl Written {
    fn so_far(log: &Log) -> Self {
        Self { bytes: log.store.log_bytes_written(), appends: log.store.appends_written() }
    }

    fn since(self, earlier: Self) -> Self {
        Self { bytes: self.bytes - earlier.bytes, appends: self.appends - earlier.appends }
    }

    /// Bytes beyond `interval` do not count, so that long appends only delay the short ones.
    fn has_short_appends(self, interval: u64) -> bool {
        self.appends >= self.bytes.min(interval) / SHORT_APPEND_BYTES
    }
}

/// Measures how much the server writes.
#[derive(Clone, Copy)]
struct Period {
    end: NodeTime,
    /// The bytes of the log at its start.
    written: u64,
    /// Whether the server was idle in the period before, if there was one.
    is_idle: Option<bool>,
}

impl EarlyCompaction {
    pub(super) fn new(log: &Log) -> Self {
        Self(Mutex::new(Inner {
            selecting: log.store.last_uncached_log(),
            released_at: Written::so_far(log),
            ..Inner::default()
        }))
    }

    /// Does one step. Returns false if none is due.
    pub(super) fn step(
        &self,
        now: NodeTime,
        log: &Log,
        checkpoints: &Checkpoints,
    ) -> Result<bool, Error> {
        let mut inner = self.0.lock();
        let written = Written::so_far(log);
        let Some(is_idle) = inner.is_idle(now, written.bytes) else { return Ok(false) };
        if now < inner.next_step {
            return Ok(false);
        }
        inner.next_step = now.plus(REST_MS);
        if is_idle {
            log.store.request_survey_if_worthwhile();
        }
        let waiting = written.since(inner.released_at);
        let interval = interval_bytes(log.store.options());
        let has_short_appends = !is_idle && waiting.has_short_appends(interval);
        if inner.selecting.is_none() && (is_idle || has_short_appends) {
            inner.selecting = if is_idle {
                large_cache(log, checkpoints)
            } else {
                short_appends(waiting, log, checkpoints)
            };
            if inner.selecting.is_some() {
                inner.released_at = written;
            } else if is_idle {
                inner.selecting = log.store.last_uncached_log();
            }
        }
        let is_compacting = inner.selecting.is_some() || log.store.caches_selected_logs();
        log.store.hold_frames(has_short_appends || is_compacting);
        let Some(last) = inner.selecting else { return Ok(false) };
        if checkpoints.select_logs(last, Use::Normal)? == LogSelection::Selected {
            inner.selecting = None;
        }
        Ok(inner.selecting.is_some())
    }
}

impl Inner {
    /// `None` until the first period has ended.
    fn is_idle(&mut self, now: NodeTime, written: u64) -> Option<bool> {
        let next = |is_idle| Period { end: now.plus(PERIOD_MS), written, is_idle };
        let period = self.period.get_or_insert(next(None));
        if written - period.written > IDLE_BYTES_MAX {
            *period = next(Some(false));
        } else if period.end <= now {
            *period = next(Some(true));
        }
        period.is_idle
    }
}

/// The last log file to compact, if enough short appends are `waiting`.
fn short_appends(waiting: Written, log: &Log, checkpoints: &Checkpoints) -> Option<FileNo> {
    let interval = interval_bytes(log.store.options());
    let is_due = (waiting.bytes >= interval && checkpoints.allows_another_after(waiting.bytes))
        || checkpoints.is_due_after_files(FILES_AHEAD);
    if is_due { log.store.newest_log(interval / OPEN_LOG_DIVISOR) } else { None }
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
