//! Creates log files.

use std::io;
use std::sync::Arc;

use headwater_format::disk::{Disk, DiskFile};
use headwater_format::error::{Error, Kind, Result};
use headwater_format::log_file::{DIR, FileNo, Header, path};

use crate::health::Health;

/// A log file that is ready for frames.
pub(crate) struct LogFile {
    pub(crate) no: FileNo,
    pub(crate) handle: Arc<dyn DiskFile>,
    /// The allocated length.
    pub(crate) size: u64,
}

/// A log file that is being created. Its space is allocated, but it has no header yet, and a crash
/// may remove it.
pub(crate) struct Unfinished {
    header: Header,
    handle: Arc<dyn DiskFile>,
    /// How many bytes from its start are prepared for fast syncs.
    prepared: u64,
}

impl Unfinished {
    /// Allocates `header.size` bytes.
    ///
    /// # Errors
    /// `Full` if there is not enough space, `Io` for other errors. After this or a later error, the
    /// file is removed. If that fails, the next attempt removes it.
    pub(crate) fn create(disk: &dyn Disk, header: Header) -> Result<Self> {
        let path = path(header.no);
        let created = disk.create(&path);
        let handle = created.map_err(|e| Error::io(&path, "creating a log file", e))?;
        let file = Self { header, handle, prepared: 0 };
        file.check(disk, file.handle.allocate(header.size))?;
        Ok(file)
    }

    pub(crate) fn path(&self) -> String {
        path(self.header.no)
    }

    pub(crate) fn is_prepared(&self) -> bool {
        self.prepared == self.header.size
    }

    /// Prepares the next `bytes` for fast syncs.
    pub(crate) fn prepare(&mut self, disk: &dyn Disk, bytes: u64) -> Result<()> {
        let end = self.header.size.min(self.prepared.saturating_add(bytes));
        self.check(disk, self.handle.prepare(self.prepared, end))?;
        self.prepared = end;
        Ok(())
    }

    /// Makes the file durable with its header and name, since a crash must not remove a file with
    /// frames. A failed sync stops the log, unless the cause was a lack of space or of file
    /// descriptors, or a missing directory.
    pub(crate) fn finish(self, disk: &dyn Disk, health: &Health) -> Result<LogFile> {
        self.check(disk, self.handle.write_at(&self.header.encode(), 0))?;
        let synced = self.handle.sync().and_then(|()| disk.sync_dir(DIR));
        self.check(disk, synced).map_err(|error| {
            let passes =
                error.kind == Kind::Full || error.lacks_descriptors() || error.is_missing_file();
            if passes { error } else { health.stop(error) }
        })?;
        self.handle.check_path(&self.path())?;
        let Self { header, handle, .. } = self;
        Ok(LogFile { no: header.no, handle, size: header.size })
    }

    fn check(&self, disk: &dyn Disk, outcome: io::Result<()>) -> Result<()> {
        outcome.map_err(|source| {
            drop(disk.remove(&self.path()));
            Error::io(&self.path(), "allocating a log file", source)
        })
    }
}
