//! Writes, opens and removes snapshot bodies (blobs). A blob is complete and durable before
//! anything refers to it.

use std::sync::Arc;

use headwater_core::ids::BlobId;
use headwater_format::blob::{BlobReader, DIR, HEADER_BYTES, header, parse_name, path, trailer};
use headwater_format::codec::CHUNK_BYTES;
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Result};
use parking_lot::Mutex;

use crate::background_file::BackgroundFile;
use crate::mirror::Mirror;
use crate::open_blobs::{MemoryCopy, OpenBlobs};
use crate::replay_backlog::ReplayBacklog;
use crate::space::{Space, Use};

/// The free space beyond the reserve that is required for each further part of a blob.
const ROOM_BYTES: u64 = 256 << 10;

/// The snapshot bodies in a data directory.
pub struct Blobs {
    disk: Arc<dyn Disk>,
    mirror: Option<Arc<dyn Mirror>>,
    log: Arc<ReplayBacklog>,
    space: Arc<Space>,
    /// Files that could not be removed yet.
    leftover: Mutex<Vec<String>>,
    open: Mutex<OpenBlobs>,
}

/// A blob that is being written. Dropping it before it is finished removes the file.
pub struct BlobWriter {
    id: BlobId,
    mirror: Option<Arc<dyn Mirror>>,
    space: Arc<Space>,
    file: BackgroundFile,
    /// The last, incomplete block, without a checksum yet.
    block: Vec<u8>,
    crcs: Vec<u8>,
}

impl Blobs {
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        mirror: Option<Arc<dyn Mirror>>,
        log: Arc<ReplayBacklog>,
        space: Arc<Space>,
    ) -> Self {
        Self { disk, mirror, log, space, leftover: Mutex::default(), open: Mutex::default() }
    }

    /// Starts a blob.
    ///
    /// # Errors
    /// `Full` if only the disk reserve is free. `Io`, which includes an id that is taken.
    pub fn create(&self, id: BlobId) -> Result<BlobWriter> {
        self.space.check(ROOM_BYTES, Use::Normal)?;
        let (disk, log) = (Arc::clone(&self.disk), Arc::clone(&self.log));
        let mut file = BackgroundFile::create(disk, log, path(id))?;
        file.write(&header(id))?;
        let (mirror, space) = (self.mirror.clone(), Arc::clone(&self.space));
        Ok(BlobWriter { id, mirror, space, file, block: Vec::new(), crcs: Vec::new() })
    }

    /// Opens a finished blob.
    ///
    /// # Errors
    /// `Corrupt` if it is missing or unfinished, or if its header or trailer is damaged.
    pub fn open(&self, id: BlobId) -> Result<BlobReader> {
        let path = path(id);
        let file = self.disk.open(&path).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => Error::corrupt(&path, 0, "the blob is missing"),
            _ => Error::io(&path, "opening a blob", error),
        })?;
        let file = self.open.lock().track(id, file);
        BlobReader::load(id, file)
    }

    /// Tells purges of a copy of a blob in memory.
    pub fn track_copy(&self, id: BlobId) -> MemoryCopy {
        self.open.lock().track_copy(Some(id))
    }

    /// Tells purges of a copy of messages in memory.
    pub fn track_messages(&self) -> MemoryCopy {
        self.open.lock().track_copy(None)
    }

    /// Whether no reader is left of the blobs that were removed before the first call with `mark`.
    /// Unless it `waits_for_readers`, their further reads fail.
    pub(crate) fn close_removed(&self, mark: u64, waits_for_readers: bool) -> Result<bool> {
        let unchecked = self.open.lock().unchecked(mark);
        if let Some(mut removed) = unchecked {
            let existing = if removed.is_empty() { Vec::new() } else { self.list()? };
            removed.retain(|id| existing.binary_search(id).is_err());
            removed.sort_unstable();
            self.open.lock().await_removed(mark, &removed);
        }
        Ok(self.open.lock().close_awaited(waits_for_readers))
    }

    /// Removes a blob, if it exists.
    ///
    /// # Errors
    /// `Io`.
    pub fn remove(&self, id: BlobId) -> Result<()> {
        match self.disk.remove(&path(id)) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(Error::io(&path(id), "removing a blob", error))
            }
            _ => Ok(()),
        }
    }

    /// Removes a blob that is not needed. If that fails, maintenance tries again.
    pub fn discard(&self, id: BlobId) {
        if self.remove(id).is_err() {
            self.leftover.lock().push(path(id));
        }
    }

    /// Returns the paths of files that could not be removed, and clears the list.
    pub(crate) fn take_leftover(&self) -> Vec<String> {
        std::mem::take(&mut *self.leftover.lock())
    }

    /// All blobs with a file, including unfinished ones, in ascending order.
    ///
    /// # Errors
    /// `Io`.
    pub fn list(&self) -> Result<Vec<BlobId>> {
        let names = self.disk.list(DIR).map_err(|e| Error::io(DIR, "listing blobs", e))?;
        Ok(names.iter().filter_map(|name| parse_name(name)).collect())
    }
}

impl BlobWriter {
    /// Appends bytes.
    ///
    /// # Errors
    /// `Full` if only the disk reserve is free, or `Io`. The caller must then drop the writer.
    pub fn write(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            let room = CHUNK_BYTES - self.block.len();
            let (now, later) = bytes.split_at(bytes.len().min(room));
            self.block.extend_from_slice(now);
            if self.block.len() == CHUNK_BYTES {
                self.put_block()?;
            }
            bytes = later;
        }
        Ok(())
    }

    /// Makes the blob and its name durable, and returns its length.
    ///
    /// # Errors
    /// `Full`, `Io` or `Unavailable`. The file is then removed.
    pub fn finish(mut self) -> Result<u64> {
        if !self.block.is_empty() {
            self.put_block()?;
        }
        let len = self.file.len() - HEADER_BYTES;
        let crcs_crc = crc32c::crc32c(&self.crcs);
        self.crcs.extend_from_slice(&trailer(len, crcs_crc));
        self.file.write(&self.crcs)?;
        self.file.sync()?;
        self.file.sync_name()?;
        if let Some(mirror) = &self.mirror {
            mirror.blob(&path(self.id), self.file.len())?;
        }
        self.file.keep();
        Ok(len)
    }

    fn put_block(&mut self) -> Result<()> {
        self.space.check(ROOM_BYTES, Use::Normal)?;
        self.file.write(&self.block)?;
        self.crcs.extend_from_slice(&crc32c::crc32c(&self.block).to_le_bytes());
        self.block.clear();
        Ok(())
    }
}
