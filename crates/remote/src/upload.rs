//! Uploads complete files, part by part.

use std::sync::Arc;

use bytes::Bytes;
use headwater_core::ids::ShardNo;
use headwater_format::disk::{Disk, DiskFile, read_exactly};
use headwater_format::error::{Error, Result};
use headwater_tools::{Finding, FoundEntry, Watcher};

use crate::claim::Claim;
use crate::disk::TieredDisk;
use crate::layout::{FileName, PAGE_BYTES, PART_BYTES, Pages, StoredFile};
use crate::parallel::{self, Semaphore};

/// The most parts that are in memory at a time, over all files.
const PARTS_MAX: usize = 16;

/// The most parts of one file that are uploaded at a time.
const FILE_PARTS_MAX: usize = 4;

/// Uploads files in one epoch.
pub(crate) struct FileUploads {
    claim: Arc<Claim>,
    disk: Arc<TieredDisk>,
    parts: Semaphore,
}

impl FileUploads {
    pub(crate) fn new(claim: Arc<Claim>, disk: Arc<TieredDisk>) -> Self {
        Self { claim, disk, parts: Semaphore::new(PARTS_MAX) }
    }

    /// Uploads those of the files that the store lacks. They must not be removed meanwhile.
    pub(crate) fn upload_all(&self, paths: &[String]) -> Result<Vec<StoredFile>> {
        let threads = self.claim.client.settings().concurrency.min(PARTS_MAX);
        parallel::map(paths, threads, |path| self.upload(path))
    }

    /// Uploads a file, unless the store has it.
    ///
    /// # Errors
    /// `Corrupt` if the store is the primary copy, and the local file is damaged.
    pub(crate) fn upload(&self, path: &str) -> Result<StoredFile> {
        let name = FileName::new(path, self.claim.version.epoch);
        let name = name.ok_or_else(|| Error::format(path, "such a file cannot be stored"))?;
        {
            let mut inventory = self.disk.inventory.lock();
            if let Some(stored) = inventory.stored.get(path) {
                return Ok(*stored);
            }
            inventory.keep(name);
        }
        let failed = |source| Error::io(path, "opening a file for its upload", source);
        let file = self.disk.local.open(path).map_err(failed)?;
        let stored = StoredFile { name, len: file.len().map_err(failed)? };
        if self.disk.cache.is_some() {
            verify(&*self.disk.local, path)?;
        }
        let upload = |part: &u64| self.parts.run(|| self.upload_part(&*file, &stored, *part));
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
        let data = read(file, &name.path(), start, PART_BYTES.min(file_len - start))?;
        let store_id = self.claim.version.store_id;
        let bytes =
            Bytes::from(name.encode(store_id, start / PAGE_BYTES, &Pages { data, file_len }));
        self.claim.client.put(&name.key(part), &bytes)?;
        if let Some(cache) = &self.disk.cache {
            cache.insert_part(name, part, &bytes);
        }
        Ok(())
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
