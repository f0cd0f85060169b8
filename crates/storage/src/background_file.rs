//! Writes large files sequentially in the background, in small synced steps, so that log commits on
//! the same disk are delayed little.

use std::io;
use std::sync::Arc;

use headwater_format::disk::{Disk, DiskFile};
use headwater_format::error::{Error, Result};

use crate::replay_backlog::ReplayBacklog;

/// The number of bytes written between two syncs. A sync of the log may have to wait for the
/// current sync on the same disk, but not for more.
const STEP_BYTES: usize = 256 << 10;

/// The same while the log is in use. Smaller steps take longer in total, but clients wait less.
const SMALL_STEP_BYTES: usize = 64 << 10;

/// The number of small steps after the last write of the log. A client that waits for each answer
/// before its next append leaves some steps without a write.
const SMALL_STEPS: u32 = 4;

/// A file that is being written. Dropping it removes the file, unless it is to be kept.
pub(crate) struct BackgroundFile {
    disk: Arc<dyn Disk>,
    path: String,
    file: Arc<dyn DiskFile>,
    /// The position of the next byte.
    position: u64,
    /// The number of bytes until the next sync.
    step: usize,
    /// The number of remaining small steps.
    small_steps: u32,
    log: Arc<ReplayBacklog>,
    /// The number of bytes that the log had written at the last sync.
    log_bytes: u64,
    kept: bool,
}

impl BackgroundFile {
    /// # Errors
    /// `Io`, which includes a file that exists already.
    pub(crate) fn create(
        disk: Arc<dyn Disk>,
        log: Arc<ReplayBacklog>,
        path: String,
    ) -> Result<Self> {
        let file = disk.create(&path).map_err(|e| Error::io(&path, "creating", e))?;
        let log_bytes = log.written();
        Ok(Self {
            disk,
            path,
            file,
            position: 0,
            step: STEP_BYTES,
            small_steps: 0,
            log,
            log_bytes,
            kept: false,
        })
    }

    /// Appends bytes. They are durable only after [`BackgroundFile::sync`].
    ///
    /// # Errors
    /// `Full` or `Io`. The caller must then drop the file.
    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            let (now, later) = bytes.split_at(bytes.len().min(self.step));
            let written = self.file.write_at(now, self.position);
            written.map_err(|error| self.failed("writing", error))?;
            self.position += now.len() as u64;
            self.step -= now.len();
            if self.step == 0 {
                self.sync()?;
            }
            bytes = later;
        }
        Ok(())
    }

    /// The length so far.
    pub(crate) fn len(&self) -> u64 {
        self.position
    }

    /// Makes the content durable, but not the name.
    ///
    /// # Errors
    /// Like [`BackgroundFile::write`]. Also `Io` if somebody has deleted or replaced the file.
    pub(crate) fn sync(&mut self) -> Result<()> {
        self.file.sync().map_err(|error| self.failed("syncing", error))?;
        self.file.check_path(&self.path)?;
        let log_bytes = self.log.written();
        let is_in_use = std::mem::replace(&mut self.log_bytes, log_bytes) != log_bytes;
        self.small_steps = if is_in_use { SMALL_STEPS } else { self.small_steps.saturating_sub(1) };
        self.step = if self.small_steps > 0 { SMALL_STEP_BYTES } else { STEP_BYTES };
        Ok(())
    }

    /// Makes the name durable, like the names of all files in the directory.
    ///
    /// # Errors
    /// `Io`.
    pub(crate) fn sync_name(&self) -> Result<()> {
        let dir = self.path.rsplit_once('/').map_or("", |(dir, _)| dir);
        self.disk.sync_dir(dir).map_err(|error| self.failed("syncing the name", error))
    }

    /// Keeps the file when this value is dropped.
    pub(crate) fn keep(&mut self) {
        self.kept = true;
    }

    fn failed(&self, doing: &str, source: io::Error) -> Error {
        Error::io(&self.path, doing, source)
    }
}

impl Drop for BackgroundFile {
    fn drop(&mut self) {
        if !self.kept {
            // Nothing refers to the file. If it cannot be removed, the next start finds it.
            drop(self.disk.remove(&self.path));
        }
    }
}

#[cfg(test)]
mod tests {
    use headwater_core::ids::Lsn;

    use super::*;
    use headwater_format::disk::MemDisk;

    #[test]
    fn steps_are_smaller_while_the_log_is_written_too() {
        let (disk, log) = (Arc::new(MemDisk::new()), Arc::<ReplayBacklog>::default());
        let mut file = BackgroundFile::create(disk, Arc::clone(&log), "x".to_owned()).unwrap();
        file.write(&vec![1; 2 * STEP_BYTES + 7]).unwrap();
        assert_eq!(file.step, STEP_BYTES - 7, "after two steps");
        log.add(Lsn(1), 1);
        file.write(&vec![2; STEP_BYTES]).unwrap();
        for _ in 0..SMALL_STEPS {
            assert_eq!(file.step, SMALL_STEP_BYTES - 7);
            file.write(&vec![3; SMALL_STEP_BYTES]).unwrap();
        }
        assert_eq!(file.step, STEP_BYTES - 7, "the log has rested");
    }

    #[test]
    fn a_background_file_is_removed_on_drop_unless_kept() {
        let disk = Arc::new(MemDisk::new());
        let create = |path: &str| {
            let mut file =
                BackgroundFile::create(disk.clone(), Arc::default(), path.to_owned()).unwrap();
            file.write(b"abc").unwrap();
            file
        };
        create("kept").keep();
        drop(create("gone"));
        assert_eq!(disk.list("").unwrap(), ["kept"]);
    }
}
