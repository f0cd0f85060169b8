//! Tracks the blobs that readers have open. A removed file keeps its bytes while it is open, so a
//! purge waits for its readers, and closes it at the deadline. A copy in memory counts as a reader.
//! Each purge also waits for all copies of messages, since it does not know which ones are deleted.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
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
    /// `None` for a copy of messages.
    id: Option<BlobId>,
    /// `None` for a copy, and after it was closed.
    file: Mutex<Option<Arc<dyn DiskFile>>>,
    is_awaited: AtomicBool,
    is_closed: AtomicBool,
}

/// Stands for a copy of stored data in memory. A purge of that data waits until this is dropped.
pub struct MemoryCopy(Arc<OpenBlob>);

impl MemoryCopy {
    /// Whether a purge waits for this copy.
    pub fn is_awaited(&self) -> bool {
        self.0.is_awaited.load(Ordering::Relaxed)
    }

    /// Whether the purge has stopped waiting. Nothing more of deleted data may be sent then.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed.load(Ordering::Relaxed)
    }
}

impl OpenBlobs {
    /// Returns the file that a reader uses in place of `file`.
    pub(crate) fn track(&mut self, id: BlobId, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        self.add(Some(id), Some(file))
    }

    pub(crate) fn track_copy(&mut self, id: Option<BlobId>) -> MemoryCopy {
        MemoryCopy(self.add(id, None))
    }

    fn add(&mut self, id: Option<BlobId>, file: Option<Arc<dyn DiskFile>>) -> Arc<OpenBlob> {
        if self.all.len() == self.all.capacity() {
            self.all.retain(is_open);
            self.all.reserve(self.all.len());
        }
        let open = Arc::new(OpenBlob {
            id,
            file: Mutex::new(file),
            is_awaited: false.into(),
            is_closed: false.into(),
        });
        self.all.push(Arc::downgrade(&open));
        open
    }

    /// The files in use, unless [`Self::await_removed`] was called for the purge with `mark`.
    pub(crate) fn unchecked(&self, mark: u64) -> Option<Vec<BlobId>> {
        let is_checked = self.awaited.as_ref().is_some_and(|(checked, _)| *checked == mark);
        let ids = self.all.iter().filter_map(Weak::upgrade).filter_map(|open| open.id);
        (!is_checked).then(|| ids.collect())
    }

    /// Lets the purge with `mark` wait for the readers of `removed`, which is in ascending order.
    pub(crate) fn await_removed(&mut self, mark: u64, removed: &[BlobId]) {
        let is_removed = |open: &&Weak<OpenBlob>| {
            let id = open.upgrade().map(|open| open.id);
            id.is_some_and(|id| id.is_none_or(|id| removed.binary_search(&id).is_ok()))
        };
        let awaited: Vec<_> = self.all.iter().filter(is_removed).cloned().collect();
        for open in awaited.iter().filter_map(Weak::upgrade) {
            open.is_awaited.store(true, Ordering::Relaxed);
        }
        self.awaited = Some((mark, awaited));
    }

    /// Whether the awaited files are closed. Unless it `waits_for_readers`, it closes them.
    pub(crate) fn close_awaited(&mut self, waits_for_readers: bool) -> bool {
        let Some((_, awaited)) = &mut self.awaited else { return true };
        if !waits_for_readers {
            awaited.iter().filter_map(Weak::upgrade).for_each(|open| open.close());
        }
        awaited.retain(is_open);
        awaited.is_empty()
    }
}

fn is_open(blob: &Weak<OpenBlob>) -> bool {
    blob.upgrade().is_some_and(|blob| !blob.is_closed.load(Ordering::Relaxed))
}

impl OpenBlob {
    fn close(&self) {
        *self.file.lock() = None;
        self.is_closed.store(true, Ordering::Relaxed);
    }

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
