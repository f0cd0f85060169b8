//! The file operations that differ between operating systems.
//!
//! Syncs are not among them: on macOS, `File::sync_data` and `File::sync_all` both call
//! `fcntl(F_FULLFSYNC)`, which flushes the cache of the drive, as `fdatasync` does on Linux.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;

use std::fs::File;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{fsync, statvfs};
use rustix::io::{Errno, Result};

static IS_PORTABLE_FORCED: AtomicBool = AtomicBool::new(false);

static CURRENT: LazyLock<&dyn Platform> = LazyLock::new(|| {
    if is_portable_forced() {
        return &Portable;
    }
    cfg_select! {
        target_os = "linux" => &linux::Linux,
        target_os = "macos" => &macos::MacOs,
        _ => &Portable,
    }
});

/// Whether a test has selected the portable implementation instead of that for this system.
pub fn is_portable_forced() -> bool {
    IS_PORTABLE_FORCED.load(Ordering::Relaxed)
}

/// For tests: makes all `platform` modules use their portable implementation. It has to be called
/// before any of them.
pub fn force_portable() {
    IS_PORTABLE_FORCED.store(true, Ordering::Relaxed);
}

/// Hints that the disk should begin to write a range of a file, so that a later sync is short.
pub fn start_writeback(file: &File, offset: u64, len: u64) {
    current().start_writeback(file, offset, len);
}

/// The implementation that this process uses.
pub(super) fn current() -> &'static dyn Platform {
    *CURRENT
}

/// The size of a file system, in bytes.
pub(super) struct Space {
    pub(super) capacity: u64,
    /// What this process may still use.
    pub(super) available: u64,
}

/// The default methods are the portable implementation. After `NOSYS`, the caller uses plain reads
/// and writes instead.
pub(super) trait Platform: Sync {
    /// The number that Linux has for the type of the file system of a path.
    fn file_system_type(&self, _path: &Path) -> Option<u32> {
        None
    }

    fn space(&self, path: &Path) -> Result<Space> {
        let found = statvfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        // As in `df`, the blocks that the file system reserves count neither as used nor as free.
        let usable = found.f_blocks.saturating_sub(found.f_bfree.saturating_sub(found.f_bavail));
        Ok(Space { capacity: bytes(usable), available: bytes(found.f_bavail) })
    }

    /// Makes the names in `dir` durable where `File::sync_all` is not supported for it. `sync`
    /// would not do: it may return before the data is written.
    fn sync_names(&self, dir: &File) -> Result<()> {
        fsync(dir)
    }

    /// Makes all files durable that are on the same file system as `dir`.
    fn sync_file_system(&self, _dir: &File) -> Result<()> {
        Err(Errno::NOSYS)
    }

    /// Reserves space for a range, and extends the file to its end.
    fn allocate(&self, _file: &File, _offset: u64, _len: u64) -> Result<()> {
        Err(Errno::NOSYS)
    }

    /// Whether the first sync of allocated space can be faster if zeros were written to it before.
    fn gains_from_zeros(&self) -> bool {
        false
    }

    /// Hints that a range should be written to disk now, and need not stay in the page cache.
    fn start_writeback(&self, _file: &File, _offset: u64, _len: u64) {}

    /// Reads from the page cache. `None` if the read would wait, or if the system cannot say.
    fn read_cached(&self, _file: &File, _buf: &mut [u8], _offset: u64) -> Option<usize> {
        None
    }

    /// Lets the kernel copy up to `len` bytes from a file to a socket.
    fn send(&self, _file: &File, _to: BorrowedFd<'_>, _offset: u64, _len: usize) -> Result<usize> {
        Err(Errno::NOSYS)
    }
}

struct Portable;

impl Platform for Portable {}
