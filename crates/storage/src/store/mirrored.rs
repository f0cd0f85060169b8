//! What a store with a [`crate::Mirror`] does in addition.
//!
//! A mirror ends log files early, so they may be many and small. Each costs a request when it is
//! read from an object store. So their number also triggers checkpoints and compaction.

use std::sync::atomic::Ordering;

use headwater_format::log_file::FileNo;
use headwater_format::manifest::Manifest;

use super::Store;
use crate::space::Use;

/// A checkpoint is due when a restart would replay this many log files. That limits what a
/// failover has to download.
const REPLAY_FILES_MAX: FileNo = 64;

/// Smaller log files count as this many bytes in that limit, so that it stays low.
const FULL_FILE_BYTES_MIN: u64 = 16 << 20;

/// The most log files with frames in the tail cache. These files are not compacted.
const CACHED_FILES_MAX: FileNo = 16;

/// The same while the cache holds frames for a compaction, which comes with a checkpoint.
const HELD_FILES_MAX: FileNo = REPLAY_FILES_MAX + CACHED_FILES_MAX;

impl<T: Send> Store<T> {
    /// Whether commits and reads of files may wait for the network.
    pub fn is_remote(&self) -> bool {
        self.mirror.as_ref().is_some_and(|mirror| mirror.is_primary())
    }

    /// How many more log files make a checkpoint due; `None` without a mirror. The limit is at
    /// least twice the number of full files that `checkpoint_bytes` take.
    pub fn files_until_checkpoint(&self, checkpoint_bytes: u64) -> Option<FileNo> {
        let (newest, _) = self.mirror.as_ref().and_then(|_| self.allocator.front())?;
        let needed = checkpoint_bytes / self.options.log_file_bytes.max(FULL_FILE_BYTES_MIN);
        let files_max = FileNo::try_from(2 * needed).unwrap_or(FileNo::MAX).max(REPLAY_FILES_MAX);
        let files = newest.no.saturating_sub(self.maintenance.lock().manifest.floor);
        Some(files_max.saturating_sub(files))
    }

    /// Passes the complete files to the mirror. `manifest` must be durable.
    pub(super) fn mirror_files(&self, manifest: &Manifest) {
        if let Some(mirror) = &self.mirror {
            let mut newer_logs = self.location.indexed_files();
            newer_logs.retain(|(no, _)| *no >= manifest.floor);
            mirror.files(manifest, &newer_logs, self.durable());
        }
    }

    /// Ends the current log file at the next frame, if the mirror asks for that.
    pub(super) fn end_file_for_mirror(&self) {
        if let Some(no) = self.mirror.as_ref().and_then(|mirror| mirror.file_to_end()) {
            self.allocator.capacity().lock().end_early(no, Use::Normal);
            let holds = self.holds_frames.load(Ordering::Relaxed);
            let files_max = if holds { HELD_FILES_MAX } else { CACHED_FILES_MAX };
            self.tail_cache.remove_before(no.saturating_sub(files_max));
        }
    }
}
