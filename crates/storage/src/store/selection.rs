//! Selects log files for compaction, although they are less than a batch. In a log file or in the
//! tail cache, a stream that was written beside many others is read one append at a time.

use std::sync::atomic::Ordering;

use headwater_core::ids::Lsn;
use headwater_format::log_file::FileNo;

use super::Store;
use super::state::ManifestState;
use crate::location::FileRef;
use crate::tail_cache::CachedLogs;

/// Uncached log files are left as they are if they have less than a batch divided by this number.
/// A read of so few bytes takes few calls in any case.
const UNCACHED_BATCH_DIVISOR: u64 = 512;

/// The lower bound of each part of a batch. Ending a log file writes a `NoOp` into the next one,
/// and that entry alone must not cause another compaction.
const BYTES_MIN: u64 = 1024;

/// The tail cache grows by at most this many times its usual size.
const CACHE_GROWTH_FACTOR: u64 = 2;

/// What the compaction of the log files up to some file still needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogSelection {
    /// [`Store::compact`] does what is left.
    Selected,
    /// The log file with this group has to end.
    NeedsEnd(Lsn),
    /// A checkpoint has to cover them.
    NeedsCheckpoint,
}

impl<T: Send> Store<T> {
    /// The bytes of all log frames so far.
    pub fn log_bytes_written(&self) -> u64 {
        self.backlog.written()
    }

    /// The number of entries with data since the start.
    pub fn appends_written(&self) -> u64 {
        self.appends.load(Ordering::Relaxed)
    }

    /// The bytes of a batch of log files, divided by `divisor`.
    pub fn part_of_batch(&self, divisor: u64) -> u64 {
        BYTES_MIN.max(self.options.compact_bytes / divisor)
    }

    /// What the tail cache has. `None` if it is empty.
    pub fn cached_logs(&self) -> Option<CachedLogs> {
        self.tail_cache.content()
    }

    /// Lets the tail cache grow, for frames that wait for their compaction, or returns it to its
    /// usual size.
    pub fn hold_frames(&self, holds: bool) {
        self.holds_frames.store(holds, Ordering::Relaxed);
        let wanted = self.options.tail_cache_bytes.saturating_mul(CACHE_GROWTH_FACTOR);
        let allowed = wanted.min(self.cache_growth_max.load(Ordering::Relaxed));
        self.tail_cache.set_growth(if holds { allowed } else { 0 });
    }

    /// Limits that growth, and removes the frames beyond it.
    pub fn limit_cache_growth(&self, bytes: u64) {
        self.cache_growth_max.store(bytes, Ordering::Relaxed);
        if self.tail_cache.growth() > bytes {
            self.tail_cache.set_growth(bytes);
        }
    }

    /// Whether the tail cache has frames that a compaction is about to release.
    pub fn caches_selected_logs(&self) -> bool {
        let last_selected = self.manifest_state().compacting.last_selected;
        self.tail_cache.oldest_file().is_some_and(|oldest| oldest <= last_selected)
    }

    /// The newest log file, or the one before it if the newest has fewer than `bytes_min`.
    pub fn newest_log(&self, bytes_min: u64) -> Option<FileNo> {
        let (newest, position) = self.tail_cache.newest_frame().unwrap_or((FileNo::MAX, 0));
        if position >= bytes_min {
            return Some(newest);
        }
        let indexed = self.location.indexed_files().into_iter().map(|(no, _)| no);
        indexed.chain(self.location.unindexed_files()).filter(|no| *no < newest).max()
    }

    /// The newest log file that the tail cache does not have whole, if the cache lacks enough bytes
    /// for a compaction.
    pub fn last_uncached_log(&self) -> Option<FileNo> {
        let state = self.manifest_state();
        let bytes_min = self.part_of_batch(UNCACHED_BATCH_DIVISOR);
        let (cached, position) = self.tail_cache.oldest_frame().unwrap_or((FileNo::MAX, 0));
        if position >= bytes_min {
            return Some(cached);
        }
        let is_readable = |no| !state.compacting.unreadable.contains(&FileRef::log(no));
        let mut older = self.location.indexed_files();
        older.retain(|(no, _)| *no < cached && is_readable(*no));
        let bytes: u64 = older.iter().map(|(_, file)| file.len).sum();
        older.last().filter(|_| bytes >= bytes_min).map(|(no, _)| *no)
    }

    /// Lets [`Store::compact`] replace the log files up to `last`. Their frames stay in the tail
    /// cache until then.
    pub fn select_logs(&self, last: FileNo) -> LogSelection {
        let mut state = self.manifest_state();
        let durable = self.durable();
        if self.location.open_file_with(durable) == Some(last) {
            return LogSelection::NeedsEnd(durable);
        }
        let (manifest, saved) = (&state.manifest, state.manifest.saved());
        let is_behind = manifest.files.iter().any(|(no, it)| *no <= last && it.last_lsn > saved);
        if last >= manifest.floor || is_behind {
            return LogSelection::NeedsCheckpoint;
        }
        state.compacting.last_selected = state.compacting.last_selected.max(last);
        LogSelection::Selected
    }

    /// Releases the selected log files that no compaction reads: unneeded and unreadable ones.
    pub(super) fn release_skipped_logs(&self, state: &ManifestState) {
        let ManifestState { manifest, compacting, .. } = state;
        let mut logs = manifest.files.iter().map(|(no, _)| *no);
        let next = logs.find(|no| !compacting.unreadable.contains(&FileRef::log(*no)));
        self.release_logs_before(next.unwrap_or(FileNo::MAX).min(compacting.last_selected + 1));
    }

    /// Frees the cached frames of the log files before `no`, and the indexes of all uncached ones.
    pub(super) fn release_logs_before(&self, no: FileNo) {
        if self.tail_cache.oldest_file().is_some_and(|oldest| oldest < no) {
            self.tail_cache.remove_before(no);
        }
        self.location.evict_indexes(self.tail_cache.oldest_file());
    }
}
