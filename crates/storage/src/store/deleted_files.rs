//! Finds out whether somebody has deleted or replaced a file that the next start needs. Writes and
//! syncs of an open file succeed without its name, so no commit notices that.
//!
//! A log file that still gets writes must be the file at its path. A complete file only has to
//! exist, since its copy is as good: each file is checked after its last write.
//! Segments and blobs are left out: a start needs none, and their reads report the damage.

use std::collections::BTreeSet;

use headwater_format::error::{Loss, Result};
use headwater_format::manifest::{self, Manifest};
use headwater_format::{checkpoint, log_file};

use super::Store;
use crate::health::LostFile;

impl<T: Send> Store<T> {
    /// Looks for the log files, the checkpoint files and the manifest. To be called regularly.
    ///
    /// # Errors
    /// `Io` if one is deleted or replaced. Until a later call finds all, the store serves reads,
    /// but refuses writes and does no maintenance.
    pub fn check_files(&self) -> Result<()> {
        // Files are removed only under this lock.
        let state = self.maintenance.lock();
        let lost = self.find_lost_log_file().or_else(|| self.find_deleted_file(&state.manifest));
        self.health.set_deleted_file(lost.clone());
        lost.map_or(Ok(()), |file| Err(file.error()))
    }

    /// Whether the last [`Store::check_files`] has failed.
    pub fn has_deleted_file(&self) -> bool {
        self.health.deleted_file().is_some()
    }

    /// Writes `manifest` again at a stop, if it is the only deleted file.
    ///
    /// # Errors
    /// `Io` if another file is deleted.
    pub(super) fn replace_deleted_manifest(&self, manifest: &Manifest) -> Result<()> {
        match self.health.deleted_file() {
            None => Ok(()),
            Some(file) if file.path == manifest::PATH => manifest.store(&*self.disk),
            Some(file) => Err(file.error()),
        }
    }

    /// Looks at the log files that get frames or a footer, now or later.
    pub(super) fn find_lost_log_file(&self) -> Option<LostFile> {
        let allocated = self.allocator.capacity().lock().files();
        let begun = self.location.files_without_footer();
        begun.iter().chain(&allocated).find_map(|file| {
            let loss = file.handle.loss()?;
            Some(LostFile { path: log_file::path(file.no), loss })
        })
    }

    /// Looks for the complete files. The manifest comes last, so it is the result only if all
    /// others exist.
    fn find_deleted_file(&self, manifest: &Manifest) -> Option<LostFile> {
        let logs = self.location.indexed_files().into_iter().map(|(no, _)| no);
        let checkpoints: BTreeSet<_> = manifest.blocks().map(|block| block.file).collect();
        logs.map(log_file::path)
            .chain(checkpoints.into_iter().map(checkpoint::path))
            .chain([manifest::PATH.to_owned()])
            .find(|path| self.disk.is_deleted(path))
            .map(|path| LostFile { path, loss: Loss::Deleted })
    }
}
