//! A [`Disk`] that counts written bytes and measures syncs. It wraps the real disk, so that the
//! storage crate needs no clock.

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::Duration;

use headwater_storage::{Disk, DiskFile, Loss};
use tokio::time::Instant;

use super::count::{Count, Durations};

/// The kinds of files, by directory. The last one is for files in other directories.
pub(crate) const KINDS: [&str; 5] = ["log", "segment", "checkpoint", "blob", "other"];

/// Slower syncs are logged.
const SLOW_SYNC: Duration = Duration::from_secs(1);

/// Bytes and syncs for each kind of file. Several threads update them, but no more often than the
/// disk allows.
#[derive(Debug, Default)]
pub(crate) struct Written {
    kinds: [Kind; KINDS.len()],
}

#[derive(Debug, Default)]
pub(crate) struct Kind {
    pub(crate) bytes: Count,
    pub(crate) syncs: Durations,
}

impl Written {
    /// Each kind with its name.
    pub(crate) fn kinds(&self) -> impl Iterator<Item = (&'static str, &Kind)> {
        KINDS.into_iter().zip(&self.kinds)
    }
}

/// A disk with metrics.
pub(crate) struct Watched<D> {
    disk: D,
    written: Arc<Written>,
}

impl<D: Disk> Watched<D> {
    pub(crate) fn new(disk: D, written: Arc<Written>) -> Self {
        Self { disk, written }
    }
}

fn kind_of(path: &str) -> usize {
    let dir = path.split('/').next().unwrap_or_default();
    KINDS.iter().position(|kind| *kind == dir).unwrap_or(KINDS.len() - 1)
}

impl<D: Disk> Disk for Watched<D> {
    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let (file, written) = (self.disk.create(path)?, Arc::clone(&self.written));
        Ok(Arc::new(WatchedFile { file, written, kind: kind_of(path) }))
    }

    /// Existing files are mostly read, so they are not measured.
    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.disk.open(path)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn is_deleted(&self, path: &str) -> bool {
        self.disk.is_deleted(path)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.create_dir(dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        self.disk.sync_dir(dir)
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

struct WatchedFile {
    file: Arc<dyn DiskFile>,
    written: Arc<Written>,
    kind: usize,
}

impl DiskFile for WatchedFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file.read_at(buf, position)
    }

    fn read_now(&self, buf: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        self.file.read_now(buf, position)
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.file.write_at(bytes, position)?;
        self.written.kinds[self.kind].bytes.add_shared(bytes.len() as u64);
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.file.allocate(len)
    }

    fn prepare(&self, from: u64, to: u64) -> io::Result<()> {
        self.file.prepare(from, to)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn is_empty(&self) -> io::Result<bool> {
        self.file.is_empty()
    }

    fn loss(&self) -> Option<Loss> {
        self.file.loss()
    }

    fn send(&self, socket: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<usize> {
        self.file.send(socket, position, len)
    }

    fn sync(&self) -> io::Result<()> {
        let began = Instant::now();
        self.file.sync()?;
        let took = began.elapsed();
        self.written.kinds[self.kind].syncs.took_shared(took);
        if took >= SLOW_SYNC {
            tracing::warn!(file = KINDS[self.kind], ?took, "the disk was slow to sync a file");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use headwater_storage::MemDisk;

    use super::super::count::Total;
    use super::*;

    #[test]
    fn writes_and_syncs_of_created_files_are_counted_by_directory() {
        let written = Arc::new(Written::default());
        let disk = Watched::new(MemDisk::with_capacity(1 << 20), Arc::clone(&written));
        disk.create_dir("log").unwrap();
        for path in ["log/1", "somewhere"] {
            let file = disk.create(path).unwrap();
            file.write_at(b"abc", 0).unwrap();
            file.sync().unwrap();
        }
        let counted = |at: usize| {
            let mut total = Total::default();
            written.kinds[at].syncs.add_to(&mut total);
            (written.kinds[at].bytes.get(), total.counts.iter().sum::<u64>())
        };
        let expected = [(3, 1), (0, 0), (0, 0), (0, 0), (3, 1)];
        assert_eq!(std::array::from_fn::<_, { KINDS.len() }, _>(counted), expected);
        assert_eq!(disk.open("log/1").unwrap().len().unwrap(), 3);
    }
}
