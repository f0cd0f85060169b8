//! Keeps the files of a data directory, a backup or an export from other users of the machine.

use std::fs::{self, Metadata, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use crate::names::{BACKUP, BACKUP_TAIL, DIRS, FILES, MANIFEST, STORE_CACHE};

/// The bit of a folder whose group shares it, as with `fsGroup` in Kubernetes.
const SETGID: u32 = 0o2000;

/// The permissions that nothing in one directory may have.
#[derive(Debug, Clone, Copy)]
pub(super) struct Privacy {
    denied: u32,
}

impl Privacy {
    /// Only the owner has access below `root`, and the group too if `root` has the setgid bit.
    pub(super) fn of(root: &Path) -> Self {
        let is_shared = fs::metadata(root).is_ok_and(|root| root.mode() & SETGID != 0);
        Self { denied: if is_shared { 0o007 } else { 0o077 } }
    }

    /// The mode of a new file, which the umask restricts further.
    pub(super) fn file_mode(self) -> u32 {
        0o666 & !self.denied
    }

    /// The same for a new folder.
    pub(super) fn folder_mode(self) -> u32 {
        0o777 & !self.denied
    }

    /// Restricts what a data directory or backup already has. `root` itself, and anything in it
    /// that is not ours, stay as they are. So does whatever this user may not change.
    pub(super) fn restrict_existing(self, root: &Path) {
        if [MANIFEST, BACKUP, STORE_CACHE].iter().any(|name| root.join(name).exists()) {
            for name in FILES.iter().chain(&DIRS).chain(&[BACKUP_TAIL, STORE_CACHE]) {
                self.restrict(&root.join(name));
            }
        }
    }

    /// A folder comes after its files, so a private one need not be read again. Symbolic links are
    /// not followed, since they can lead out of the directory.
    fn restrict(self, path: &Path) {
        let is_open = |found: &Metadata| !found.is_symlink() && found.mode() & self.denied != 0;
        let Some(found) = fs::symlink_metadata(path).ok().filter(is_open) else { return };
        if found.is_dir() {
            for entry in fs::read_dir(path).into_iter().flatten().flatten() {
                self.restrict(&entry.path());
            }
        }
        drop(fs::set_permissions(path, Permissions::from_mode(found.mode() & !self.denied)));
    }
}
