//! Finds out whether somebody has deleted a file that the next start needs. Writes and syncs of an
//! open file succeed without its name, so no commit notices that.
//!
//! Segments and blobs are left out: a start needs none, and their reads report the damage.

use std::collections::BTreeSet;

use headwater_format::error::{Error, Result};
use headwater_format::manifest::{self, Manifest};
use headwater_format::{checkpoint, log_file};

use super::Store;

impl<T: Send> Store<T> {
    /// Looks for the log files, the checkpoint files and the manifest. To be called regularly.
    ///
    /// # Errors
    /// `Io` if one is deleted. Until a later call finds all, the store serves reads, but refuses
    /// writes and does no upkeep.
    pub fn check_files(&self) -> Result<()> {
        // Files are removed only under this lock.
        let state = self.upkeep.lock();
        let deleted = self.find_deleted_file(&state.manifest);
        self.health.set_deleted_file(deleted.clone());
        deleted.map_or(Ok(()), |path| Err(Error::deleted(&path)))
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
            Some(path) if path == manifest::PATH => manifest.store(&*self.disk),
            Some(path) => Err(Error::deleted(&path)),
        }
    }

    /// The manifest comes last, so it is the result only if all others exist.
    fn find_deleted_file(&self, manifest: &Manifest) -> Option<String> {
        let newest = self.allocator.front().map(|(file, _)| file);
        // Another file may have its name by now.
        if let Some(file) = newest.as_ref().filter(|file| file.handle.is_deleted()) {
            return Some(log_file::path(file.no));
        }
        let complete = self.location.indexed_files().into_iter().map(|(no, _)| no);
        let logs = newest.map(|file| file.no).into_iter().chain(complete);
        let checkpoints: BTreeSet<_> = manifest.blocks().map(|block| block.file).collect();
        logs.map(log_file::path)
            .chain(checkpoints.into_iter().map(checkpoint::path))
            .chain([manifest::PATH.to_owned()])
            .find(|path| self.disk.is_deleted(path))
    }
}
