//! Metrics from the operating system about files. It lists files of the data directory without the
//! [`Disk`](headwater_storage::Disk) trait, but reads none of them.

use std::fs;
use std::path::Path;

#[derive(Clone, Copy)]
pub(crate) struct Files {
    pub(crate) count: u64,
    pub(crate) bytes: u64,
}

/// The files in a directory. `None` if they cannot be read.
pub(crate) fn files(dir: &Path) -> Option<Files> {
    let lens = fs::read_dir(dir).ok()?.flatten().filter_map(|entry| entry.metadata().ok());
    let mut files = Files { count: 0, bytes: 0 };
    for found in lens.filter(fs::Metadata::is_file) {
        files.count += 1;
        files.bytes += found.len();
    }
    Some(files)
}
