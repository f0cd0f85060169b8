//! The files of a data directory on a real disk. The directory is locked, except for
//! [`OsDisk::watch`]. Only this module and its submodules open files of a data directory.
//!
//! Calls that a signal interrupts are repeated. If a file system does not support a call, the call
//! is omitted if it is only a hint, or replaced if possible. Otherwise it fails with the name of
//! the file system.

mod file_system;
mod lock;
mod platform;
mod private;
mod root;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, chown};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use rustix::io::retry_on_intr;

use self::file_system::{FileSystem, is_unsupported};
use self::lock::Lock;
use self::platform::Space;
pub use self::platform::{force_portable, is_portable_forced, start_writeback};
use self::private::Privacy;
use self::root::Root;
use super::{Disk, DiskFile};
use crate::error::{Error, Loss, Result};
use crate::names;

/// A directory on a local file system, with an exclusive lock on it.
pub struct OsDisk {
    root: PathBuf,
    /// `None` if changes are refused.
    opened_root: Option<Arc<Root>>,
    file_system: FileSystem,
    privacy: Privacy,
    /// Whether changes are refused.
    read_only: bool,
    _lock: Lock,
}

struct OsFile {
    file: File,
    /// The path by which it was opened, below `root`.
    path: String,
    root: Option<Arc<Root>>,
    file_system: FileSystem,
    /// Set if the file system was read-only when the file was opened.
    writable_later: Option<Box<WritableLater>>,
}

/// Opens a file for writing at the first write.
struct WritableLater {
    path: PathBuf,
    file: OnceLock<File>,
}

/// The number of zeros written at a time where the file system cannot allocate. Also the smallest
/// step of an allocation that signals interrupt.
const ZERO_BYTES: usize = 1 << 20;

/// The number of zeros written at a time to prepare space. The kernel caches bytes in the units in
/// which they were written, and syncs whole units. So with units larger than a page, syncing a
/// small frame would be as slow as syncing a whole unit.
const PAGE_BYTES: usize = 4 << 10;

/// Up to this many files are synced one by one. A sync of the whole file system also waits for the
/// writes of other programs.
const SINGLE_SYNCS_MAX: usize = 32;

/// The size and free space reported for file systems that do not report their own.
const UNKNOWN_BYTES: u64 = u64::MAX / 2;

/// The mode of a new data directory or backup. It has the keys that sign webhooks and links.
const OWNER_ONLY: u32 = 0o700;

/// The mode of its new parents, which the umask restricts.
const DEFAULT_MODE: u32 = 0o777;

impl OsDisk {
    /// Opens and locks `dir` for this process, and creates it if it is missing. Its files are
    /// private from then on.
    ///
    /// # Errors
    /// [`crate::error::Kind::Locked`] if another process has locked it. [`crate::error::Kind::Io`]
    /// if it cannot be created or read.
    pub fn open(dir: impl AsRef<Path>) -> Result<Self> {
        let root = dir.as_ref().to_owned();
        let failed = |source| Error::io(&root.display().to_string(), "opening", source);
        create_durably(&root, OWNER_ONLY).map_err(failed)?;
        let privacy = Privacy::of(&root);
        let lock = lock::exclusive(&root)?;
        privacy.restrict_existing(&root);
        let file_system = FileSystem::of(&root);
        let opened_root = Some(Arc::new(Root::open(&root).map_err(failed)?));
        Ok(Self { root, opened_root, file_system, privacy, read_only: false, _lock: lock })
    }

    /// Opens `dir` for reading only. Other processes can do the same, but none can open it for
    /// writing meanwhile.
    ///
    /// # Errors
    /// Like [`OsDisk::open`]. Also [`crate::error::Kind::Io`] if the directory does not exist.
    pub fn open_to_read(dir: impl AsRef<Path>) -> Result<Self> {
        let disk = Self::watch(dir)?;
        let lock = lock::shared(&disk.root)?;
        Ok(Self { _lock: lock, ..disk })
    }

    /// Like [`OsDisk::open`], for a directory that must already be a data directory.
    ///
    /// # Errors
    /// [`crate::error::Kind::Format`] if it is not one or does not exist. If a disk is not mounted,
    /// its mount point looks like a new directory.
    pub fn open_existing(dir: impl AsRef<Path>) -> Result<Self> {
        use io::ErrorKind::{NotADirectory, NotFound};
        let path = dir.as_ref().display().to_string();
        match fs::metadata(dir.as_ref().join(names::MANIFEST)) {
            Ok(found) if found.is_file() => Self::open(dir),
            Err(error) if !matches!(error.kind(), NotFound | NotADirectory) => {
                Err(Error::io(&path, "opening", error))
            }
            _ => {
                let detail = "this is not a data directory, but an existing one is required";
                Err(Error::format(&path, detail))
            }
        }
    }

    /// Opens `dir` for reading only, even while another process changes it.
    ///
    /// # Errors
    /// [`crate::error::Kind::Io`] if the directory does not exist.
    pub fn watch(dir: impl AsRef<Path>) -> Result<Self> {
        let root = dir.as_ref().to_owned();
        let read = fs::read_dir(&root);
        read.map_err(|source| Error::io(&root.display().to_string(), "opening", source))?;
        let (file_system, privacy) = (FileSystem::of(&root), Privacy::of(&root));
        let lock = Lock::new();
        Ok(Self { root, opened_root: None, file_system, privacy, read_only: true, _lock: lock })
    }

    fn may_change(&self) -> io::Result<()> {
        if self.read_only { Err(io::ErrorKind::ReadOnlyFilesystem.into()) } else { Ok(()) }
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.join(path)
    }

    fn file(&self, file: File, path: &str) -> OsFile {
        let path = path.to_owned();
        let root = self.opened_root.clone();
        OsFile { file, path, root, file_system: self.file_system, writable_later: None }
    }

    /// The size and free space of the file system. `None` on network file systems that do not
    /// report them.
    fn room(&self) -> io::Result<Option<Space>> {
        match retry_on_intr(|| platform::current().space(&self.root)).map_err(io::Error::from) {
            Err(error) if is_unsupported(&error) => Ok(None),
            room => Ok(Some(room?).filter(|room| room.capacity > 0)),
        }
    }
}

/// Creates a directory and its parents durably.
fn create_durably(dir: &Path, mode: u32) -> io::Result<()> {
    if dir.as_os_str().is_empty() || dir.is_dir() {
        return Ok(());
    }
    let parent = dir.parent().unwrap_or(Path::new(""));
    create_durably(parent, DEFAULT_MODE)?;
    let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
    create_dir(parent, dir, mode)?;
    sync_dir(parent)
}

/// Creates `dir` in `parent`, unless it exists.
fn create_dir(parent: &Path, dir: &Path, mode: u32) -> io::Result<()> {
    match until_done(|| DirBuilder::new().mode(mode).create(dir)) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            if dir.is_dir() {
                return Ok(());
            }
            let what = format!("{} is a file, not a directory", dir.display());
            Err(io::Error::new(io::ErrorKind::NotADirectory, what))
        }
        made => {
            made?;
            give_to_owner_of(parent, dir);
            Ok(())
        }
    }
}

/// Gives a file that root created to the owner of the directory. Otherwise, a tool that an operator
/// runs with `sudo` would lock out the service. Only root can change the owner.
fn give_to_owner_of(dir: &Path, path: &Path) {
    if let (Ok(dir), Ok(new)) = (fs::metadata(dir), fs::symlink_metadata(path))
        && new.uid() == 0
        && dir.uid() != 0
    {
        // In some containers, not even root may do this. The owner then stays the same.
        drop(chown(path, Some(dir.uid()), Some(dir.gid())));
    }
}

/// Repeats a call that changes names until no signal interrupts it. If the name is missing after an
/// interrupted call, that call had succeeded.
fn until_done(mut call: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    let mut interrupted = false;
    loop {
        match call() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => interrupted = true,
            Err(error) if interrupted && error.kind() == io::ErrorKind::NotFound => return Ok(()),
            outcome => return outcome,
        }
    }
}

/// Syncs a directory. If the file system cannot do that, the platform has another way. If that
/// fails too, the names are as durable as the file server makes them.
fn sync_dir(dir: &Path) -> io::Result<()> {
    let dir = File::open(dir)?;
    match dir.sync_all() {
        Err(error) if is_unsupported(&error) => {
            match platform::current().sync_names(&dir).map_err(io::Error::from) {
                Err(error) if is_unsupported(&error) => Ok(()),
                synced => synced,
            }
        }
        synced => synced,
    }
}

/// Makes all files on the file system of `dir` durable. Returns false if that is not supported.
fn sync_file_system(dir: &Path) -> io::Result<bool> {
    if !FileSystem::of(dir).can_sync_all_files() {
        return Ok(false);
    }
    match platform::current().sync_file_system(&File::open(dir)?).map_err(io::Error::from) {
        Err(error) if is_unsupported(&error) => Ok(false),
        synced => synced.map(|()| true),
    }
}

impl Disk for OsDisk {
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.may_change()?;
        let path = self.path(name);
        let mode = self.privacy.file_mode();
        let file =
            OpenOptions::new().read(true).write(true).create_new(true).mode(mode).open(&path)?;
        give_to_owner_of(&self.root, &path);
        Ok(Arc::new(self.file(file, name)))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let path = self.path(name);
        if self.read_only {
            return Ok(Arc::new(self.file(File::open(path)?, name)));
        }
        match OpenOptions::new().read(true).write(true).open(&path) {
            Err(error) if error.kind() == io::ErrorKind::ReadOnlyFilesystem => {
                let file = self.file(File::open(&path)?, name);
                let writable_later = Some(Box::new(WritableLater { path, file: OnceLock::new() }));
                Ok(Arc::new(OsFile { writable_later, ..file }))
            }
            opened => Ok(Arc::new(self.file(opened?, name))),
        }
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.path(dir))? {
            let entry = entry?;
            let ours = !dir.is_empty() || entry.file_name() != lock::NAME;
            let is_file = match entry.file_type() {
                // The file was removed after the directory was read.
                Err(error) if error.kind() == io::ErrorKind::NotFound => false,
                found => found?.is_file(),
            };
            if ours && is_file {
                // A name that is not UTF-8 does not belong to this program.
                names.extend(entry.file_name().into_string().ok());
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn is_deleted(&self, path: &str) -> bool {
        self.opened_root.as_ref().is_some_and(|root| root.lacks(path))
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.may_change()?;
        create_dir(&self.root, &self.path(dir), self.privacy.folder_mode())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.may_change()?;
        let renamed = until_done(|| fs::rename(self.path(from), self.path(to)));
        renamed.map_err(|error| self.file_system.explain("renaming files", error))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.may_change()?;
        until_done(|| fs::remove_file(self.path(path)))
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        sync_dir(&self.path(dir))
    }

    fn sync_files(&self, paths: &[String]) -> io::Result<()> {
        if paths.len() <= SINGLE_SYNCS_MAX {
            return super::sync_each(self, paths);
        }
        // Each directory can be a mount point.
        let dirs: BTreeSet<_> = paths.iter().filter_map(|path| Path::new(path).parent()).collect();
        for dir in dirs {
            if !sync_file_system(&self.root.join(dir))? {
                return super::sync_each(self, paths);
            }
        }
        Ok(())
    }

    fn available(&self) -> io::Result<u64> {
        let room = self.room()?;
        Ok(room.map_or(UNKNOWN_BYTES, |room| room.available))
    }

    fn capacity(&self) -> io::Result<u64> {
        let room = self.room()?;
        Ok(room.map_or(UNKNOWN_BYTES, |room| room.capacity))
    }

    fn copies_on_write(&self) -> bool {
        self.file_system.copies_on_write()
    }
}

impl DiskFile for OsFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < buf.len() {
            match self.file.read_at(&mut buf[done..], position + done as u64) {
                Ok(0) => break,
                Ok(len) => done += len,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn read_now(&self, buf: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        Ok(platform::current().read_cached(&self.file, buf, position))
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.writable()?.write_all_at(bytes, position)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let old = self.len()?;
        if len < old {
            self.set_len(len)?;
        }
        let (mut done, mut step) = (0, len);
        while done < len {
            step = step.min(len - done);
            let allocated = platform::current().allocate(self.writable()?, done, step);
            match allocated.map_err(io::Error::from) {
                Ok(()) => done += step,
                // Some file systems undo the whole allocation when a signal arrives. Smaller steps
                // can finish between two signals.
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {
                    step = (step / 2).max(ZERO_BYTES as u64);
                }
                Err(error) if is_unsupported(&error) => {
                    return self.fill(done.max(old), len, ZERO_BYTES);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Allocated space is marked as unwritten, and the first sync after a write must also sync the
    /// change of this mark. Writing zeros in advance saves this additional disk write. On file
    /// systems that never overwrite in place, it saves nothing.
    fn prepare(&self, from: u64, to: u64) -> io::Result<()> {
        if !platform::current().gains_from_zeros() || !self.file_system.gains_from_zeroes() {
            return Ok(());
        }
        self.fill(from, to, PAGE_BYTES)?;
        // Starts to write the zeros to disk. Otherwise, the next sync of the log would have to wait
        // for all of them.
        self.start_writeback(from, to);
        Ok(())
    }

    fn start_writeback(&self, from: u64, to: u64) {
        start_writeback(&self.file, from, to.saturating_sub(from));
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let set = self.writable()?.set_len(len);
        set.map_err(|error| self.file_system.explain("cutting files to a length", error))
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn loss(&self) -> Option<Loss> {
        self.root.as_ref()?.loss_of(&self.file, &self.path)
    }

    fn send(&self, socket: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<usize> {
        match retry_on_intr(|| platform::current().send(&self.file, socket, position, len)) {
            // Not all platforms and file systems support this.
            Err(error) if is_unsupported(&error.into()) => super::copy(self, socket, position, len),
            sent => Ok(sent?),
        }
    }

    fn sync(&self) -> io::Result<()> {
        let written = self.writable_later.as_ref().and_then(|later| later.file.get());
        let file = written.unwrap_or(&self.file);
        match file.sync_data() {
            // The call was not supported, so no sync has failed.
            Err(error) if is_unsupported(&error) => file.sync_all(),
            synced => synced,
        }
        .map_err(|error| self.file_system.explain("syncing files", error))
    }
}

impl OsFile {
    fn writable(&self) -> io::Result<&File> {
        let Some(later) = &self.writable_later else { return Ok(&self.file) };
        if let Some(file) = later.file.get() {
            return Ok(file);
        }
        let file = OpenOptions::new().write(true).open(&later.path)?;
        Ok(later.file.get_or_init(|| file))
    }

    /// Writes zeros, `piece` bytes at a time. This replaces allocation on file systems without it.
    fn fill(&self, from: u64, to: u64, piece: usize) -> io::Result<()> {
        let (file, zeroes) = (self.writable()?, vec![0; piece]);
        let mut position = from;
        while position < to {
            let len = usize::try_from(to - position).unwrap_or(usize::MAX).min(piece);
            file.write_all_at(&zeroes[..len], position)?;
            position += len as u64;
        }
        Ok(())
    }
}
