//! Selects the log files that have left the tail cache for compaction, although they are less than
//! a batch. In a log file, a read of a stream that was written beside many others takes one call
//! for each append.

use headwater_core::ids::Lsn;
use headwater_format::log_file::FileNo;

use super::Store;
use crate::location::FileRef;

/// Uncached log files are left as they are if they have less than a batch divided by this number.
/// A read of so few bytes takes few calls in any case.
const BATCH_SHARE: u64 = 512;

/// The lower bound of that size. Ending a log file writes a `NoOp` into the next one, and that
/// entry alone must not cause another compaction.
const BYTES_MIN: u64 = 1024;

/// What the compaction of the uncached log files still needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UncachedLogs {
    /// [`Store::compact`] does what is left.
    Selected,
    /// The log file with this group has to end.
    NeedEnd(Lsn),
    /// A checkpoint has to cover them.
    NeedCheckpoint,
}

impl<T: Send> Store<T> {
    /// The bytes of all log frames so far.
    pub fn log_bytes_written(&self) -> u64 {
        self.backlog.written()
    }

    /// Lets [`Store::compact`] replace the log files that the tail cache does not have whole.
    pub fn select_uncached_logs(&self) -> UncachedLogs {
        let (mut state, durable) = (self.manifest_state(), self.durable());
        let bytes_min = BYTES_MIN.max(self.options.compact_bytes / BATCH_SHARE);
        let (cached, position) = self.tail_cache.oldest_frame().unwrap_or((FileNo::MAX, 0));
        let is_readable = |no| !state.compacting.unreadable.contains(&FileRef::log(no));
        let mut older = self.location.indexed_files();
        older.retain(|(no, _)| *no < cached && is_readable(*no));
        let bytes: u64 = older.iter().map(|(_, file)| file.len).sum();
        let last = match older.last() {
            _ if position >= bytes_min => cached,
            Some((last, _)) if bytes >= bytes_min => *last,
            _ => return UncachedLogs::Selected,
        };
        if self.location.open_file_with(durable) == Some(last) {
            return UncachedLogs::NeedEnd(durable);
        }
        let (manifest, saved) = (&state.manifest, state.manifest.saved());
        let is_behind = manifest.files.iter().any(|(no, it)| *no == last && it.last_lsn > saved);
        if last >= manifest.floor || is_behind {
            return UncachedLogs::NeedCheckpoint;
        }
        self.tail_cache.remove_before(last + 1);
        state.compacting.last_selected = last;
        UncachedLogs::Selected
    }
}
