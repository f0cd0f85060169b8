//! Uploads complete files, part by part.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_core::ids::ShardNo;
use headwater_format::disk::{Disk, DiskFile, read_exactly};
use headwater_format::error::{Error, Result};
use headwater_tools::{Finding, FoundEntry, Watcher};
use parking_lot::Mutex;

use crate::claim::Claim;
use crate::disk::{Pinned, TieredDisk};
use crate::layout::{FileName, PAGE_BYTES, PART_BYTES, Pages, StoredFile};
use crate::parallel::{self, Semaphore};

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
    /// `Corrupt` if the store is the primary copy, and the local file is damaged.
    pub(crate) fn upload(&self, path: &str) -> Result<StoredFile> {
        let name = FileName::new(path, self.claim.version.epoch);
        let name = name.ok_or_else(|| Error::format(path, "such a file cannot be stored"))?;
        self.disk.inventory.lock().keep(name);
        let failed = |source| Error::io(path, "opening a file for its upload", source);
        let file = self.disk.local.open(path).map_err(failed)?;
        let stored = StoredFile { name, len: file.len().map_err(failed)? };
        if self.disk.cache.is_some() {
            verify(&*self.disk.local, path)?;
        }
        let upload = |part: &u64| self.upload_part(&*file, &stored, *part);
        let threads = self.claim.client.settings().concurrency.min(FILE_PARTS_MAX);
        let later_parts: Vec<_> = (1..stored.len.div_ceil(PART_BYTES)).collect();
        parallel::map(&later_parts, threads, upload)?;
        // Last, so that a listing shows which files are complete.
        upload(&0)?;
        self.disk.uploaded(&stored);
        Ok(stored)
    }

    fn upload_part(&self, file: &dyn DiskFile, stored: &StoredFile, part: u64) -> Result<()> {
        let (StoredFile { name, len: file_len }, start) = (*stored, part * PART_BYTES);
        let (client, key) = (&self.claim.client, name.key(part));
        let is_blob = matches!(name, FileName::Blob(_));
        let is_awaited = is_blob && self.disk.cache.is_some();
        let upload = || {
            let data = read(file, &name.path(), start, PART_BYTES.min(file_len - start))?;
            let store_id = self.claim.version.store_id;
            let bytes =
                Bytes::from(name.encode(store_id, start / PAGE_BYTES, &Pages { data, file_len }));
            if is_awaited {
                client.put_in_foreground(&key, &bytes)?;
            } else {
                client.put(&key, &bytes)?;
            }
            self.disk.cache.iter().for_each(|cache| cache.insert_part(name, part, &bytes));
            Ok(())
        };
        let permits = if is_blob { &self.blob_parts } else { &self.other_parts };
        let timeout = if is_awaited { client.settings().timeout } else { Duration::MAX };
        let busy = || Error::unavailable(&key, "earlier uploads have not ended in time");
        permits.run(timeout, upload).ok_or_else(busy)?
    }
}

/// Reads bytes that the local file at `path` must have.
pub(crate) fn read(file: &dyn DiskFile, path: &str, start: u64, len: u64) -> Result<Vec<u8>> {
    let bytes = read_exactly(file, start, len);
    let bytes = bytes.map_err(|e| Error::io(path, "reading a file for its upload", e))?;
    bytes.ok_or_else(|| Error::corrupt(path, start, "the file has become shorter"))
}

/// Checks a local file. Its upload replaces intact objects, so damage must not get into the store.
fn verify(disk: &dyn Disk, path: &str) -> Result<()> {
    let mut first = FirstFinding(None);
    headwater_tools::verify_file(disk, path, &mut first)?;
    first.0.map_or(Ok(()), |finding| {
        Err(Error::corrupt(path, finding.at.offset.unwrap_or(0), finding.detail))
    })
}

struct FirstFinding(Option<Finding>);

impl Watcher for FirstFinding {
    fn finding(&mut self, finding: Finding) {
        self.0.get_or_insert(finding);
    }

    fn image(&mut self, _: ShardNo, _: bool, _: &[u8]) -> Result<(), String> {
        Ok(())
    }

    fn entry(&mut self, _: FoundEntry<'_>) -> Result<(), String> {
        Ok(())
    }
}
