//! Limits the number of open files. The least recently used files are closed, and reopened when
//! they are needed.
//!
//! Files that are being written stay open. So do removed files that are still being read. They
//! count too, so others are closed instead.
//!
//! The open log files also show whether a copy has taken the path of the data directory. No file
//! is created there, because the operator will remove the copy.

use std::collections::HashMap;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use headwater_format::disk::{Disk, DiskFile};
use headwater_format::error::{Error, Loss, has_too_many_files as is_too_many};
use headwater_format::log_file;
use parking_lot::{Mutex, RwLock, RwLockWriteGuard};

/// A disk with a limit on the number of open files.
pub(crate) struct OpenFiles {
    disk: Arc<dyn Disk>,
    shared: Arc<Shared>,
    /// The log files that were created here, until they are finished or removed.
    log_files: Mutex<Vec<Weak<File>>>,
}

struct Shared {
    files_max: usize,
    /// The number of open files.
    open: AtomicUsize,
    /// Counts how often files were opened, to find the least recently used ones.
    openings: AtomicU64,
    /// All files that are in use, open or closed.
    held: Mutex<HashMap<u64, Weak<File>>>,
}

/// A file that is in use, open or closed.
struct File {
    no: u64,
    path: String,
    disk: Arc<dyn Disk>,
    shared: Arc<Shared>,
    handle: RwLock<Option<Arc<dyn DiskFile>>>,
    /// The value of `openings` when it was last used.
    used: AtomicU64,
    /// Whether more may be written to it. The log must not have to reopen its current file.
    is_unfinished: AtomicBool,
    /// Whether the file was removed, and cannot be reopened.
    is_nameless: AtomicBool,
    /// Whether writes are not synced yet. Only a handle that was open during the writes reports
    /// their errors.
    is_dirty: AtomicBool,
}

impl OpenFiles {
    pub(crate) fn new(disk: Arc<dyn Disk>, files_max: usize) -> Self {
        let (open, openings) = (AtomicUsize::new(0), AtomicU64::new(0));
        Self {
            disk,
            shared: Arc::new(Shared { files_max, open, openings, held: Mutex::default() }),
            log_files: Mutex::default(),
        }
    }

    /// Registers a file. It is opened by `open` at first, and later by its name.
    fn hold(
        &self,
        path: &str,
        is_new: bool,
        open: impl Fn() -> io::Result<Arc<dyn DiskFile>>,
    ) -> io::Result<Arc<File>> {
        let no = self.shared.openings.fetch_add(1, Ordering::Relaxed);
        let file = Arc::new(File {
            no,
            path: path.to_owned(),
            disk: Arc::clone(&self.disk),
            shared: Arc::clone(&self.shared),
            handle: RwLock::new(None),
            used: AtomicU64::new(no),
            is_unfinished: AtomicBool::new(is_new),
            is_nameless: AtomicBool::new(false),
            is_dirty: AtomicBool::new(false),
        });
        // It is registered before it is opened, so that a concurrent removal finds it.
        self.shared.held.lock().insert(no, Arc::downgrade(&file));
        *file.handle.write() = Some(self.shared.open(open)?);
        Ok(file)
    }

    /// Fails if a log file that still gets writes is not the file at its path.
    fn check_log_files(&self) -> Result<(), Error> {
        let files: Vec<_> = {
            let mut files = self.log_files.lock();
            files.retain(|file| file.upgrade().is_some_and(|file| file.is_written_by_name()));
            files.iter().filter_map(Weak::upgrade).collect()
        };
        // Another thread may finish and remove a file during its check.
        let check = |file: &Arc<File>| match file.check_path(&file.path) {
            Err(error) if file.is_written_by_name() => Err(error),
            _ => Ok(()),
        };
        files.iter().try_for_each(check)
    }

    /// Keeps all uses of `path` open, because the file is about to be removed.
    fn keep_open(&self, path: &str) -> io::Result<()> {
        for file in self.shared.held().iter().filter(|file| file.path == path) {
            file.is_nameless.store(true, Ordering::Release);
            match file.with(|_open| Ok(())) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

impl Disk for OpenFiles {
    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.hold(path, true, || self.disk.create(path))?;
        // A check before the creation could miss a copy that arrives in between.
        if let Err(lost) = self.check_log_files() {
            drop(self.disk.remove(path));
            return Err(io::Error::new(io::ErrorKind::NotFound, lost));
        }
        if path.split('/').next() == Some(log_file::DIR) {
            self.log_files.lock().push(Arc::downgrade(&file));
        }
        Ok(file)
    }

    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.hold(path, false, || self.disk.open(path))?)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.shared.with_room(|| self.disk.list(dir))
    }

    fn is_deleted(&self, path: &str) -> bool {
        self.disk.is_deleted(path)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.create_dir(dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.keep_open(from)?;
        self.keep_open(to)?;
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.keep_open(path)?;
        self.disk.remove(path)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.shared.with_room(|| self.disk.sync_dir(dir))
    }

    fn available(&self) -> io::Result<u64> {
        self.disk.available()
    }

    fn capacity(&self) -> io::Result<u64> {
        self.disk.capacity()
    }

    fn copies_on_write(&self) -> bool {
        self.disk.copies_on_write()
    }
}

impl Shared {
    /// All files that are in use.
    fn held(&self) -> Vec<Arc<File>> {
        self.held.lock().values().filter_map(Weak::upgrade).collect()
    }

    /// Opens a file, and closes another one if the limit is reached.
    fn open(
        &self,
        open: impl Fn() -> io::Result<Arc<dyn DiskFile>>,
    ) -> io::Result<Arc<dyn DiskFile>> {
        while self.open.load(Ordering::Acquire) >= self.files_max && self.close_one() {}
        let opened = self.with_room(open)?;
        self.open.fetch_add(1, Ordering::AcqRel);
        self.openings.fetch_add(1, Ordering::Relaxed);
        Ok(opened)
    }

    /// Runs an operation that needs a file descriptor. If the process has none left, files are
    /// closed for it.
    fn with_room<T>(&self, act: impl Fn() -> io::Result<T>) -> io::Result<T> {
        loop {
            match act() {
                Err(error) if is_too_many(&error) && self.close_one() => {}
                done => return done,
            }
        }
    }

    /// Closes the least recently used file. Returns false if none can be closed.
    fn close_one(&self) -> bool {
        let held = self.held();
        let mut idle: Vec<_> = held.iter().filter(|file| file.is_idle()).collect();
        // Other threads change `used` meanwhile. A sort panics if it gets two keys for one file.
        idle.sort_by_cached_key(|file| file.used.load(Ordering::Relaxed));
        idle.into_iter().any(|file| file.close())
    }
}

impl File {
    /// Whether it is open, but can be closed.
    fn is_idle(&self) -> bool {
        self.handle.try_read().is_some_and(|handle| handle.is_some() && self.may_close())
    }

    fn is_written_by_name(&self) -> bool {
        self.is_unfinished.load(Ordering::Acquire) && !self.is_nameless.load(Ordering::Acquire)
    }

    fn may_close(&self) -> bool {
        let reasons = [&self.is_unfinished, &self.is_nameless, &self.is_dirty];
        reasons.iter().all(|reason| !reason.load(Ordering::Acquire))
    }

    /// Closes the file, unless it is being used.
    fn close(&self) -> bool {
        let Some(mut handle) = self.handle.try_write() else { return false };
        let is_closed = self.may_close() && handle.take().is_some();
        if is_closed {
            self.shared.open.fetch_sub(1, Ordering::AcqRel);
        }
        is_closed
    }

    /// Runs an operation on the open file.
    fn with<T>(&self, act: impl FnOnce(&dyn DiskFile) -> io::Result<T>) -> io::Result<T> {
        self.used.store(self.shared.openings.load(Ordering::Relaxed), Ordering::Relaxed);
        if let Some(handle) = &*self.handle.read() {
            return act(&**handle);
        }
        let mut handle = self.handle.write();
        if handle.is_none() {
            *handle = Some(self.shared.open(|| self.disk.open(&self.path))?);
        }
        let handle = RwLockWriteGuard::downgrade(handle);
        act(&**handle.as_ref().expect("the file was just opened"))
    }

    /// Runs an operation that changes the file. It can then be closed only after a sync.
    fn change<T>(&self, act: impl FnOnce(&dyn DiskFile) -> io::Result<T>) -> io::Result<T> {
        self.with(|file| {
            self.is_dirty.store(true, Ordering::Release);
            act(file)
        })
    }
}

impl DiskFile for File {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.with(|file| file.read_at(buf, position))
    }

    fn read_now(&self, buf: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        let handle = self.handle.try_read();
        // Opening the file would have to wait for the disk, even if another thread does it.
        let Some(Some(file)) = handle.as_deref() else { return Ok(None) };
        self.used.store(self.shared.openings.load(Ordering::Relaxed), Ordering::Relaxed);
        file.read_now(buf, position)
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.change(|file| file.write_at(bytes, position))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.change(|file| file.allocate(len))
    }

    fn prepare(&self, from: u64, to: u64) -> io::Result<()> {
        self.change(|file| file.prepare(from, to))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.change(|file| file.set_len(len))
    }

    fn len(&self) -> io::Result<u64> {
        self.with(|file| file.len())
    }

    fn loss(&self) -> Option<Loss> {
        self.handle.read().as_ref()?.loss()
    }

    fn send(&self, socket: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<usize> {
        self.with(|file| file.send(socket, position, len))
    }

    fn sync(&self) -> io::Result<()> {
        self.with(|file| {
            self.is_dirty.store(false, Ordering::Release);
            file.sync().inspect_err(|_failed| self.is_dirty.store(true, Ordering::Release))
        })
    }

    fn finish(&self) {
        self.is_unfinished.store(false, Ordering::Release);
    }
}

impl Drop for File {
    fn drop(&mut self) {
        self.shared.held.lock().remove(&self.no);
        if self.handle.get_mut().is_some() {
            self.shared.open.fetch_sub(1, Ordering::AcqRel);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemDisk;

    #[test]
    fn files_are_closed_while_other_threads_use_them() {
        const FILES: usize = 512;
        let disk = OpenFiles::new(Arc::new(MemDisk::new()), FILES);
        let create = |no| disk.create(&format!("{no}")).inspect(|file| file.finish()).unwrap();
        let files: Vec<_> = (0..FILES).map(create).collect();
        let is_done = AtomicBool::new(false);
        let read_all = || {
            for no in (0..FILES).cycle().take_while(|_| !is_done.load(Ordering::Relaxed)) {
                // As if a further file had been opened, which makes the next use the newest one.
                disk.shared.openings.fetch_add(1, Ordering::Relaxed);
                assert_eq!(files[no * 37 % FILES].len().unwrap(), 0);
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(read_all);
            let closing = scope.spawn(|| (0..500).filter(|_| disk.shared.close_one()).count());
            let closed = closing.join();
            is_done.store(true, Ordering::Relaxed);
            assert!(closed.unwrap() > 0);
        });
    }
}
