//! Uploads complete files, part by part.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_format::disk::DiskFile;
use headwater_format::error::{Error, Result};
use parking_lot::Mutex;

use crate::claim::Claim;
use crate::disk::{Pinned, TieredDisk};
use crate::layout::{FileName, PART_BYTES, Pages, StoredFile};
use crate::local;
use crate::parallel::{self, Semaphore};
use crate::reader::Reader;

/// The most parts that are in memory at a time: of blobs, and of other files. They are counted
/// apart, because commits wait for blobs.
const BLOB_PARTS_MAX: usize = 16;
const OTHER_PARTS_MAX: usize = 8;

/// The most parts of one file that are uploaded at a time.
const FILE_PARTS_MAX: usize = 4;

/// Uploads files in one epoch.
pub(crate) struct FileUploads {
    claim: Arc<Claim>,
    disk: Arc<TieredDisk>,
    blob_parts: Semaphore,
    other_parts: Semaphore,
}

impl FileUploads {
    pub(crate) fn new(claim: Arc<Claim>, disk: Arc<TieredDisk>) -> Self {
        let [blob_parts, other_parts] = [BLOB_PARTS_MAX, OTHER_PARTS_MAX].map(Semaphore::new);
        Self { claim, disk, blob_parts, other_parts }
    }

    /// Uploads files, and releases the pin of each after its upload.
    pub(crate) fn upload_all(&self, files: Vec<Pinned<'_>>) -> Result<Vec<StoredFile>> {
        let files: Vec<_> = files.into_iter().map(|file| Mutex::new(Some(file))).collect();
        let threads = self.claim.client.settings().concurrency.min(BLOB_PARTS_MAX);
        parallel::map(&files, threads, |file| {
            self.upload(&file.lock().take().expect("each file is uploaded once").path)
        })
    }

    /// Uploads a file. It must not be removed meanwhile.
    ///
    /// # Errors
    /// `Corrupt` if the local file is damaged.
    pub(crate) fn upload(&self, path: &str) -> Result<StoredFile> {
        let name = FileName::new(path, self.claim.version.epoch);
        let name = name.ok_or_else(|| Error::format(path, "such a file cannot be stored"))?;
        if let FileName::Blob(id) = name {
            self.disk.inventory.lock().keep_blob(id);
        }
        self.upload_as(name)
    }

    /// Uploads the lost `parts` of a stored file: from its local file, or else from the cache.
    ///
    /// # Errors
    /// `Corrupt` if there is no intact copy.
    pub(crate) fn upload_again(&self, name: FileName, parts: &[u64]) -> Result<()> {
        let Some(cache) = &self.disk.cache else {
            let inventory = self.disk.inventory.lock();
            let pinned = inventory.has_stored(name).then(|| self.disk.pin([name.path()].iter()));
            drop(inventory);
            return pinned.map_or(Ok(()), |_pinned| self.upload_as(name).map(drop));
        };
        parts.iter().try_for_each(|part| {
            let key = name.key(*part);
            let no_copy = || Error::corrupt(&key, 0, "the cache has no copy of the object");
            self.claim.client.put(&key, &cache.part(name, *part).ok_or_else(no_copy)?.into())
        })
    }

    /// The reader of uploaded files.
    pub(crate) fn reader(&self) -> Reader {
        Reader::new(&self.claim.client, self.claim.version.checksum_id())
    }

    fn upload_as(&self, name: FileName) -> Result<StoredFile> {
        let path = &name.path();
        let failed = |source| Error::io(path, "opening a file for its upload", source);
        let file = self.disk.local.open(path).map_err(failed)?;
        let len = file.len().map_err(failed)?;
        local::verify_file(&*self.disk.local, path)?;
        self.disk.inventory.lock().partial.insert(path.clone(), StoredFile::new(name, len));
        let upload = |part: &u64| self.upload_part(&*file, name, len, *part);
        let threads = self.claim.client.settings().concurrency.min(FILE_PARTS_MAX);
        let later_parts: Vec<_> = (1..len.div_ceil(PART_BYTES)).collect();
        let mut object_lens = parallel::map(&later_parts, threads, upload)?;
        // Last, so that a listing shows which files are complete.
        object_lens.insert(0, upload(&0)?);
        let stored = StoredFile::with_objects(name, len, &object_lens);
        self.disk.uploaded(&stored);
        Ok(stored)
    }

    /// Returns the length of the object.
    fn upload_part(
        &self,
        file: &dyn DiskFile,
        name: FileName,
        file_len: u64,
        part: u64,
    ) -> Result<u64> {
        let start = part * PART_BYTES;
        let (client, key) = (&self.claim.client, name.key(part));
        let is_blob = matches!(name, FileName::Blob(_));
        let is_awaited = is_blob && self.disk.cache.is_some();
        let upload = || {
            let data = local::read(file, &name.path(), start..file_len.min(start + PART_BYTES))?;
            let (codec, pages) = (self.reader().part(name, part), Pages { data, file_len });
            let bytes = Bytes::from(codec.encode(&pages));
            if is_awaited {
                client.put_in_foreground(&key, &bytes)?;
            } else {
                client.put(&key, &bytes)?;
            }
            if let Some(cache) = &self.disk.cache {
                // Compaction reads a log file entry by entry, and would decompress a page for each.
                let plain = matches!(name, FileName::Log(..)).then(|| codec.encode_plain(&pages));
                cache.insert_part(name, part, file_len, &plain.map_or(bytes.clone(), Bytes::from));
            }
            Ok(bytes.len() as u64)
        };
        let permits = if is_blob { &self.blob_parts } else { &self.other_parts };
        let timeout = if is_awaited { client.settings().timeout } else { Duration::MAX };
        let busy = || Error::unavailable(&key, "earlier uploads have not ended in time");
        permits.run(1, timeout, upload).ok_or_else(busy)?
    }
}
