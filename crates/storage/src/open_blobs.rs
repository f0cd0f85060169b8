//! Tracks the blobs that readers have open. A removed file keeps its bytes while it is open, so a
//! purge waits for its readers, and closes it at the deadline.

use std::io;
use std::sync::{Arc, Weak};

use headwater_core::ids::BlobId;
use headwater_format::disk::DiskFile;
use parking_lot::Mutex;

/// The files of all blob readers.
#[derive(Default)]
pub(crate) struct OpenBlobs {
    all: Vec<Weak<OpenBlob>>,
    /// The mark of a purge, and the files of removed blobs for which it waits.
    awaited: Option<(u64, Vec<Weak<OpenBlob>>)>,
}

/// A read-only file that a purge can close.
struct OpenBlob {
    id: BlobId,
    file: Mutex<Option<Arc<dyn DiskFile>>>,
}

impl OpenBlobs {
    /// Returns the file that a reader uses in place of `file`.
    pub(crate) fn track(&mut self, id: BlobId, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        if self.all.len() == self.all.capacity() {
            self.all.retain(is_open);
            self.all.reserve(self.all.len());
        }
        let open = Arc::new(OpenBlob { id, file: Mutex::new(Some(file)) });
        self.all.push(Arc::downgrade(&open));
        open
    }

    /// The files in use, unless [`Self::await_removed`] was called for the purge with `mark`.
    pub(crate) fn unchecked(&self, mark: u64) -> Option<Vec<BlobId>> {
        let is_checked = self.awaited.as_ref().is_some_and(|(checked, _)| *checked == mark);
        let ids = self.all.iter().filter_map(Weak::upgrade).map(|open| open.id);
        (!is_checked).then(|| ids.collect())
    }

    /// Lets the purge with `mark` wait for the readers of `removed`, which is in ascending order.
    pub(crate) fn await_removed(&mut self, mark: u64, removed: &[BlobId]) {
        let is_removed = |open: &&Weak<OpenBlob>| {
            open.upgrade().is_some_and(|open| removed.binary_search(&open.id).is_ok())
        };
        self.awaited = Some((mark, self.all.iter().filter(is_removed).cloned().collect()));
    }

    /// Whether the awaited files are closed. Unless it `waits_for_readers`, it closes them.
    pub(crate) fn close_awaited(&mut self, waits_for_readers: bool) -> bool {
        let Some((_, awaited)) = &mut self.awaited else { return true };
        if !waits_for_readers {
            awaited.iter().filter_map(Weak::upgrade).for_each(|open| *open.file.lock() = None);
        }
        awaited.retain(is_open);
        awaited.is_empty()
    }
}

fn is_open(blob: &Weak<OpenBlob>) -> bool {
    blob.upgrade().is_some_and(|blob| blob.file.lock().is_some())
}

impl OpenBlob {
    fn file(&self) -> io::Result<Arc<dyn DiskFile>> {
        self.file.lock().clone().ok_or_else(|| io::Error::other("a purge has erased the snapshot"))
    }
}

impl DiskFile for OpenBlob {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.file()?.read_at(buf, position)
    }

    fn len(&self) -> io::Result<u64> {
        self.file()?.len()
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
