//! The interface to the disk: named files with positioned reads and writes, and the syncs that make
//! changes durable.
//!
//! After a power failure:
//!
//! | after | this is safe |
//! |---|---|
//! | [`DiskFile::sync`] | every byte written and every length set on that file before the call |
//! | [`Disk::sync_dir`] | every create, rename and remove in that directory before the call |
//!
//! All other changes may be present, missing or partial. [`OsDisk`] stores files on a real disk,
//! [`MemDisk`] in memory. Both must pass the same tests. Other crates have wrappers, for example to
//! limit the number of open files.

mod mem;
mod os;
mod sync_queue;
mod temporary;

use std::io;
use std::io::ErrorKind::ReadOnlyFilesystem;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

pub use mem::MemDisk;
pub use os::{OsDisk, force_portable, is_portable_forced, start_writeback};
pub use sync_queue::SyncQueue;
pub use temporary::TemporaryFile;

use crate::error::{Error, Loss};

/// A directory tree of files. Paths are relative to the root `""`, and separated by `/`.
/// A read-only disk omits the methods that change it, which then fail.
pub trait Disk: Send + Sync {
    /// Creates a new, empty file.
    ///
    /// # Errors
    /// `AlreadyExists` if the name is taken, `StorageFull` if the disk is full.
    fn create(&self, _path: &str) -> io::Result<Arc<dyn DiskFile>> {
        Err(ReadOnlyFilesystem.into())
    }
    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// `NotFound` if the file does not exist.
    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>>;
    /// Like [`Disk::open`]. `None` if the file does not exist.
    fn open_if_exists(&self, path: &str) -> io::Result<Option<Arc<dyn DiskFile>>> {
        match self.open(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            opened => opened.map(Some),
        }
    }
    /// The sorted names of the files in `dir`, without directories.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;
    /// Like [`Disk::list`], but a missing directory has no files.
    fn list_if_exists(&self, dir: &str) -> io::Result<Vec<String>> {
        match self.list(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            names => names,
        }
    }
    /// Whether a file is known to be missing. If the directory was renamed, and nothing has taken
    /// its path, the file is looked for under the new name.
    fn is_deleted(&self, _path: &str) -> bool {
        false
    }
    /// Creates a directory, unless it exists.
    fn create_dir(&self, _dir: &str) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }
    /// Renames a file. An existing file `to` is replaced atomically.
    fn rename(&self, _from: &str, _to: &str) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }
    /// Removes a file's name. Open handles stay readable. The space is freed when the last one is
    /// closed.
    fn remove(&self, _path: &str) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }
    /// Makes creates, renames and removes in `dir` durable.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;
    /// Has the effect of [`DiskFile::sync`] on each of the closed files at `paths`.
    fn sync_files(&self, paths: &[String]) -> io::Result<()> {
        sync_each(self, paths)
    }
    /// The number of free bytes that this process may use.
    fn available(&self) -> io::Result<u64>;
    /// The size of the disk in bytes.
    fn capacity(&self) -> io::Result<u64>;
    /// Whether overwriting allocated bytes can need new space, as on copy-on-write file systems.
    /// The guarantee of [`DiskFile::allocate`] does not hold then.
    fn copies_on_write(&self) -> bool {
        false
    }
}

/// An open file. Several threads may use it at the same time. A read-only file omits the methods
/// that change it, which then fail.
pub trait DiskFile: Send + Sync {
    /// Reads into `buf` from `position`. Returns fewer bytes than requested only at the end of the
    /// file.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;
    /// Reads only data that are available without waiting for the disk. `None` if the read would
    /// wait, or if the system cannot say.
    fn read_now(&self, _buf: &mut [u8], _position: u64) -> io::Result<Option<usize>> {
        Ok(None)
    }
    /// Writes all of `bytes` at `position`. The file grows if necessary.
    fn write_at(&self, _bytes: &[u8], _position: u64) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }
    /// Sets the length to `len`, and reserves the space, so that writes below `len` cannot run out
    /// of it. New bytes are zero.
    ///
    /// # Errors
    /// `StorageFull` if there is not enough space.
    fn allocate(&self, _len: u64) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }
    /// Prepares the range for writes with fast syncs, if the file system needs that. The content of
    /// the range may be overwritten with zeros. By default, this does nothing.
    fn prepare(&self, _from: u64, _to: u64) -> io::Result<()> {
        Ok(())
    }
    /// Marks the file as complete. An implementation with a limit on open files can then close it,
    /// and reopen it for reads. By default, this does nothing.
    fn finish(&self) {}
    /// Sets the length. New bytes are zero, but no space is reserved for them.
    fn set_len(&self, _len: u64) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }
    /// The length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the file has no bytes.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// How the file has lost the path by which it was opened, if that is known. A later start would
    /// not find what is written to it then. Paths count as for [`Disk::is_deleted`].
    fn loss(&self) -> Option<Loss> {
        None
    }
    /// Fails after a [`DiskFile::loss`]. `path` is for the message.
    fn check_path(&self, path: &str) -> Result<(), Error> {
        self.loss().map_or(Ok(()), |loss| Err(Error::lost(path, loss)))
    }
    /// Writes up to `len` bytes from `position` to a socket. Writes fewer if the socket accepts no
    /// more, and none at the end of the file. The operating system may copy the bytes directly,
    /// without this process.
    ///
    /// # Errors
    /// `WouldBlock` if a non-blocking socket accepts no bytes.
    fn send(&self, socket: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<usize> {
        copy(self, socket, position, len)
    }
    /// Lets the disk begin to write the range, so that the next sync waits less. By default, this
    /// does nothing.
    fn start_writeback(&self, _from: u64, _to: u64) {}
    /// Makes the bytes and the length durable. A failed sync is never retried, because the
    /// operating system may already have dropped the data that it could not write.
    fn sync(&self) -> io::Result<()>;
}

/// The size of the buffer for sending a file, where the operating system cannot send it directly.
const SENT_BYTES: usize = 64 << 10;

/// The default implementation of [`DiskFile::send`].
fn copy<F: DiskFile + ?Sized>(
    file: &F,
    socket: BorrowedFd<'_>,
    position: u64,
    len: usize,
) -> io::Result<usize> {
    let mut piece = vec![0; len.min(SENT_BYTES)];
    let read = file.read_at(&mut piece, position)?;
    Ok(rustix::io::write(socket, &piece[..read])?)
}

/// The default implementation of [`Disk::sync_files`].
fn sync_each<D: Disk + ?Sized>(disk: &D, paths: &[String]) -> io::Result<()> {
    paths.iter().try_for_each(|path| disk.open(path)?.sync())
}

/// Reads `len` bytes. `None` if the file ends earlier.
pub fn read_exactly(handle: &dyn DiskFile, at: u64, len: u64) -> io::Result<Option<Vec<u8>>> {
    // The length may be damaged, so it must not cause a huge allocation.
    let held = handle.len()?;
    let fits = at.checked_add(len).is_some_and(|end| end <= held);
    let (true, Ok(len)) = (fits, usize::try_from(len)) else { return Ok(None) };
    let mut bytes = vec![0; len];
    let read = handle.read_at(&mut bytes, at)?;
    Ok((read == len).then_some(bytes))
}
