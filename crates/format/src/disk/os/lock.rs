//! The lock that prevents two processes from using the same data directory.

use std::fs::{File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use super::file_system::FileSystem;
use super::private::Privacy;
use crate::error::{Error, FileLocation, Kind, Result, is_full};

/// The name of the lock file.
pub(super) const NAME: &str = crate::names::LOCK;

/// Locked files. The operating system releases the locks when the process ends for any reason.
pub(super) type Lock = Vec<LockedFile>;

/// A file that is unlocked when it is dropped. Closing it would not do: a child process that
/// another thread has just started shares the lock until it runs its own program.
pub(super) struct LockedFile(File);

impl Drop for LockedFile {
    fn drop(&mut self) {
        // If this fails, the lock ends with the last descriptor.
        drop(self.0.unlock());
    }
}

/// The type of lock: exclusive, or shared with other readers.
type Take = fn(&File) -> Result<(), TryLockError>;

/// Locks `root` exclusively. The lock of the log's folder keeps another process out after somebody
/// has deleted or replaced the lock file. That of `root` itself stays free for `flock` in scripts.
pub(super) fn exclusive(root: &Path) -> Result<Lock> {
    let mut lock = take_lock_file(root)?;
    if let Ok(folder) = File::open(root.join(crate::names::LOG)) {
        match take(root, folder, File::try_lock) {
            Err(error) if error.kind == Kind::Locked => return Err(error),
            // Not all file systems can lock directories.
            taken => lock.extend(taken),
        }
    }
    Ok(lock)
}

/// If the lock file does not exist, the directory itself is locked first, because another process
/// may be creating the file. Then the file is created and locked too. If the disk is full or
/// read-only, the lock of the directory is sufficient.
fn take_lock_file(root: &Path) -> Result<Lock> {
    match open(root, false) {
        Ok(file) => return Ok(vec![take(root, file, File::try_lock)?]),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(failed(root, error)),
    }
    let dir = File::open(root).map_err(|error| failed(root, error))?;
    // Not all file systems can lock directories.
    let dir = match take(root, dir, File::try_lock) {
        Err(error) if error.kind == Kind::Locked => return Err(error),
        taken => taken,
    };
    match open(root, true) {
        Ok(file) => {
            super::give_to_owner_of(root, &root.join(NAME));
            let file = take(root, file, File::try_lock)?;
            Ok(dir.into_iter().chain([file]).collect())
        }
        Err(error) if is_full(&error) || is_read_only(&error) => Ok(vec![dir?]),
        Err(error) => Err(failed(root, error)),
    }
}

/// Takes a shared lock on `root`, which prevents other processes from changing it. If the directory
/// has no lock file and cannot be locked itself, there is no lock.
pub(super) fn shared(root: &Path) -> Result<Lock> {
    match File::open(root.join(NAME)) {
        Ok(file) => Ok(vec![take(root, file, File::try_lock_shared)?]),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let dir = File::open(root).map_err(|error| failed(root, error))?;
            match take(root, dir, File::try_lock_shared) {
                Err(error) if error.kind == Kind::Locked => Err(error),
                taken => Ok(taken.into_iter().collect()),
            }
        }
        Err(error) => Err(failed(root, error)),
    }
}

/// Opens the lock file for writing if possible, because some file systems require that for locks.
fn open(root: &Path, create: bool) -> io::Result<File> {
    let path = root.join(NAME);
    let mut options = OpenOptions::new();
    options.mode(Privacy::of(root).file_mode());
    match options.read(true).write(true).create(create).truncate(false).open(&path) {
        Err(error) if is_read_only(&error) || error.kind() == io::ErrorKind::PermissionDenied => {
            File::open(&path).map_err(|other| if create { error } else { other })
        }
        opened => opened,
    }
}

fn take(root: &Path, file: File, take: Take) -> Result<LockedFile> {
    loop {
        match take(&file) {
            Ok(()) => return Ok(LockedFile(file)),
            Err(TryLockError::WouldBlock) => {
                let at = FileLocation { path: root.display().to_string(), offset: None };
                let detail = "another process holds this data directory".to_owned();
                return Err(Error { kind: Kind::Locked, at, detail, source: None });
            }
            Err(TryLockError::Error(error)) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(TryLockError::Error(error)) => {
                let error = FileSystem::of(root).explain("locks (flock)", error);
                return Err(Error::io(&root.display().to_string(), "locking", error));
            }
        }
    }
}

fn is_read_only(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::ReadOnlyFilesystem
}

fn failed(root: &Path, source: io::Error) -> Error {
    Error::io(&root.display().to_string(), "opening", source)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_ends_although_a_starting_child_process_still_has_its_descriptors() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join(crate::names::LOG)).unwrap();
        // The first lock creates the lock file.
        for take in [exclusive, exclusive, shared] {
            let lock = take(root.path()).unwrap();
            let _inherited: Vec<_> = lock.iter().map(|it| it.0.try_clone().unwrap()).collect();
            assert_eq!(exclusive(root.path()).err().unwrap().kind, Kind::Locked);
            drop(lock);
            exclusive(root.path()).unwrap();
        }
    }
}
