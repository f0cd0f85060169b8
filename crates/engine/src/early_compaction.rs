//! In a log file, the appends of all streams are interleaved, so replaying a stream of short
//! appends takes one read for each append. Compaction makes the stream contiguous, but normally
//! waits for a whole batch of log files. This module decides when to compact sooner. That depends
//! on whether the files are still in the tail cache, which has the newest part of the log in
//! memory:
//!
//! - Log files that are not in the cache are compacted after a start, and while the server is idle.
//! - Cached log files are compacted once enough of them wait. An idle server thereby frees memory.
//!   A busy one does so only if its appends are short, and lets the cache grow until then.
//!
//! Either case costs a checkpoint, so it needs enough bytes to be worth one. On an idle server,
//! this module also requests a *survey*, which finds the files whose deleted data can be freed.

mod load;

use headwater_core::ids::NodeTime;
use headwater_format::log_file::FileNo;
use headwater_storage::{Error, LogSelection, Options, Use};
use parking_lot::Mutex;

use self::load::{Activity, IDLE_BYTES_MAX, Load, Written};
use super::{Checkpoints, Log};

/// The pause between two steps.
const REST_MS: u64 = 500;

/// The tail cache is released if it has more than a checkpoint, and than a batch of log files
/// divided by this number: by default, 8 MiB.
const CACHED_BATCH_DIVISOR: u64 = 32;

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
    activity: Activity,
    next_step: NodeTime,
    /// The last of the log files that are being selected. Later writes do not move it.
    selecting: Option<FileNo>,
    /// When the server has started, or the cached log files were last chosen.
    released_at: Written,
}

/// Which log files to compact next.
#[derive(Clone, Copy)]
enum Decision {
    /// Those up to this one, which is in the tail cache.
    Cached(FileNo),
    /// Those up to this one, which the tail cache lacks.
    Uncached(FileNo),
    Wait,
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
        let waiting = written.since(inner.released_at);
        let load = match inner.activity.is_idle(now, written.bytes) {
            None => return Ok(false),
            Some(true) => Load::Idle,
            Some(false) => waiting.load(interval_bytes(log.store.options())),
        };
        if now < inner.next_step {
            return Ok(false);
        }
        inner.next_step = now.plus(REST_MS);
        if load == Load::Idle {
            log.store.request_survey_if_worthwhile();
        }
        if inner.selecting.is_none() {
            inner.apply(decide(load, waiting, log, checkpoints), written);
        }
        let is_compacting = inner.selecting.is_some() || log.store.caches_selected_logs();
        log.store.hold_frames(load == Load::ShortAppends || is_compacting);
        let Some(last) = inner.selecting else { return Ok(false) };
        if checkpoints.select_logs(last, Use::Normal)? == LogSelection::Selected {
            inner.selecting = None;
        }
        Ok(inner.selecting.is_some())
    }
}

impl Inner {
    fn apply(&mut self, decision: Decision, written: Written) {
        match decision {
            Decision::Cached(last) => {
                self.selecting = Some(last);
                self.released_at = written;
            }
            Decision::Uncached(last) => self.selecting = Some(last),
            Decision::Wait => {}
        }
    }
}

/// Changes nothing. `waiting` is what the log has got since cached files were last chosen.
fn decide(load: Load, waiting: Written, log: &Log, checkpoints: &Checkpoints) -> Decision {
    match load {
        Load::Idle if let Some(last) = large_cache(log, checkpoints) => Decision::Cached(last),
        Load::Idle if let Some(last) = log.store.last_uncached_log() => Decision::Uncached(last),
        Load::ShortAppends if let Some(last) = short_appends(waiting, log, checkpoints) => {
            Decision::Cached(last)
        }
        _ => Decision::Wait,
    }
}

/// The last log file to compact, if enough short appends are `waiting`.
fn short_appends(waiting: Written, log: &Log, checkpoints: &Checkpoints) -> Option<FileNo> {
    let interval = interval_bytes(log.store.options());
    let is_due = (waiting.bytes >= interval && checkpoints.allows_another_after(waiting.bytes))
        || checkpoints.is_due_after_files(FILES_AHEAD);
    if is_due { log.store.newest_log(interval / OPEN_LOG_DIVISOR) } else { None }
}

/// The least growth of the log between two compactions of short appends: by default, 128 MiB.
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
