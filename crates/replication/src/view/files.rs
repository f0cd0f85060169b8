//! The complete files of one manifest version, from which a standby prepares the state. They never
//! change, and each later version continues them.

use std::sync::Arc;

use headwater_core::ids::Lsn;
use headwater_format::disk::{Disk, MemDisk};
use headwater_format::error::Result;
use headwater_format::log_file::FileNo;
use headwater_format::manifest::Manifest;

use super::disk::ViewDisk;
use super::parts::Parts;
use crate::client::Client;
use crate::layout::{Body, FileName, PART_BYTES, Version, forget_decompressed};
use crate::versions;

/// One part is downloaded ahead for this many concurrent requests that the settings allow.
const REQUESTS_A_PART: u64 = 4;

/// The files of a version, without its tail and its segment lists. Reads are downloads, and use no
/// local disk.
pub struct VersionFiles {
    body: Body,
    disk: ViewDisk,
    read_ahead_bytes: u64,
}

impl Drop for VersionFiles {
    /// The thread of a standby lives on, and must not keep names that a purge erases.
    fn drop(&mut self) {
        forget_decompressed();
    }
}

impl VersionFiles {
    /// Reads the list of the files.
    pub fn open(client: &Arc<Client>, version: &Version) -> Result<Self> {
        let body = versions::body(client, version)?;
        let parts_ahead = (client.settings().concurrency as u64).div_ceil(REQUESTS_A_PART);
        let mut parts = Parts::new(client, version);
        parts.read_ahead_bytes = parts.read_ahead_bytes.min(parts_ahead * PART_BYTES);
        let read_ahead_bytes = parts.read_ahead_bytes;
        let disk = ViewDisk::new(Arc::new(MemDisk::new()), parts, body.files.iter());
        Ok(Self { body, disk, read_ahead_bytes })
    }

    /// The manifest of the data directory. It may lack segments.
    pub fn manifest(&self) -> &Manifest {
        &self.body.manifest
    }

    /// The last group in the log files.
    pub fn last_lsn(&self) -> Lsn {
        self.body.last_lsn
    }

    /// The files. Damaged and missing pages read as zeros, which fail the checks of their readers.
    pub fn disk(&self) -> &dyn Disk {
        &self.disk
    }

    /// The log files from `first` on, in order.
    pub fn log_files(&self, first: FileNo) -> Vec<FileNo> {
        let names = self.body.files.iter().map(|file| file.name);
        let mut numbers: Vec<_> = names.filter_map(|name| log_from(first, name)).collect();
        numbers.sort_unstable();
        numbers
    }

    /// Limits the read-ahead to the log files from `first` on, and to the checkpoint if that
    /// `has_checkpoint`. Returns about how much memory their download takes at a time.
    pub fn plan_reads(&self, first: FileNo, has_checkpoint: bool) -> u64 {
        let planned = &mut self.disk.parts.lock().read_ahead;
        planned.retain(|name, _| {
            log_from(first, *name).is_some()
                || (has_checkpoint && matches!(name, FileName::Checkpoint(..)))
        });
        let logs = planned.iter().filter(|(name, _)| matches!(name, FileName::Log(..)));
        let longest_log = logs.map(|(_, len)| *len).max().unwrap_or(0);
        // The cache has two rounds of parts, and a third is in flight, also in compressed form.
        (2 * planned.values().sum::<u64>()).min(4 * self.read_ahead_bytes) + longest_log
    }
}

impl Client {
    /// Manifest version `number`, if it exists.
    pub fn version(&self, number: u64) -> Result<Option<Version>> {
        versions::read(self, number)
    }

    /// Whether the store still has `version`. It has not if it was rolled back to an earlier one.
    pub fn has_version(&self, version: &Version) -> Result<bool> {
        versions::is_stored(self, version)
    }
}

/// The number of a log file, if it is `first` or a later one.
fn log_from(first: FileNo, name: FileName) -> Option<FileNo> {
    match name {
        FileName::Log(_, no) if no >= first => Some(no),
        _ => None,
    }
}
