//! Opens log files and segments, and reads their bytes.

use std::sync::Arc;

use bytes::Bytes;
use headwater_format::disk::DiskFile;
use headwater_format::error::{Error, Result};
use headwater_format::segment::SegmentNo;

use super::download::LocalPart;
use super::{Blocking, FileRef, HandleKey, Location};

impl Location {
    /// Reads exactly `len` bytes at `position` of a file. No checksum is verified.
    pub(crate) fn read(
        &self,
        file_ref: FileRef,
        position: u64,
        len: usize,
        blocking: Blocking,
    ) -> Result<Bytes> {
        let handle = self.handle(file_ref.handle(), blocking)?;
        self.buffers.read(len, |bytes| {
            let read = match blocking {
                Blocking::Allowed | Blocking::DiskOnly => handle.read_at(bytes, position).map(Some),
                Blocking::Forbidden => handle.read_now(bytes, position),
            };
            match read.map_err(|e| Error::io(&file_ref.path(), "reading stream bytes", e))? {
                Some(read) if read == len => Ok(()),
                Some(read) if blocking != Blocking::Forbidden => {
                    let end = position + read as u64;
                    Err(Error::corrupt(&file_ref.path(), end, "the file ends inside an entry"))
                }
                _ => Err(Error::would_wait()),
            }
        })
    }

    /// An open file, and the end of the recently verified range that contains `start`. `None`
    /// if there is no such range, or if the file is not open. This never waits for the disk.
    pub(crate) fn checked_file(
        &self,
        file_ref: FileRef,
        start: u64,
    ) -> Option<(Arc<dyn DiskFile>, u64)> {
        let reach = self.checked.reach(file_ref.handle(), start);
        if reach == start {
            return None;
        }
        Some((self.handle(file_ref.handle(), Blocking::Forbidden).ok()?, reach))
    }

    pub(crate) fn segment_handle(&self, no: SegmentNo) -> Result<Arc<dyn DiskFile>> {
        self.handle(HandleKey::Segment(no), Blocking::Allowed)
    }

    pub(super) fn handle(&self, key: HandleKey, blocking: Blocking) -> Result<Arc<dyn DiskFile>> {
        let file = self.open(key, blocking)?;
        Ok(match self.downloads.as_ref().filter(|_| blocking == Blocking::DiskOnly) {
            Some(downloads) => Arc::new(LocalPart { file, key, downloads: Arc::clone(downloads) }),
            None => file,
        })
    }

    fn open(&self, key: HandleKey, blocking: Blocking) -> Result<Arc<dyn DiskFile>> {
        if let HandleKey::Log(no) = key
            && let Some(live) = self.index.read().warm.get(&no)
        {
            return Ok(Arc::clone(&live.file.handle));
        }
        if let Some(handle) = self.handles.lock().get(key) {
            return Ok(handle);
        }
        blocking.check()?;
        let path = &key.path();
        let handle = self.disk.open(path).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => Error::corrupt(path, 0, "the file is missing"),
            _ => Error::io(path, "opening a file of stream bytes", error),
        })?;
        self.handles.lock().insert(key, Arc::clone(&handle), 1);
        Ok(handle)
    }
}
