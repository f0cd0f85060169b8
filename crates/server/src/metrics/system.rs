//! Metrics from the operating system about files. It lists files of the data directory without the
//! [`Disk`](headwater_storage::Disk) trait, but reads none of them.

use std::fs;
use std::path::Path;

/// The number of files in a directory, and their size on disk in bytes. `None` if they cannot be
/// read.
pub(crate) fn files(dir: &Path) -> Option<(u64, u64)> {
    let lens = fs::read_dir(dir).ok()?.flatten().filter_map(|entry| entry.metadata().ok());
    let found = lens
        .filter(fs::Metadata::is_file)
        .fold((0, 0), |(files, bytes), found| (files + 1, bytes + found.len()));
    Some(found)
}
