//! File operations for which the portable implementation is wrong or slow on macOS.

use std::fs::File;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate, fstat, statfs};
use rustix::io::Result;

use super::{Platform, Space};

pub(super) struct MacOs;

impl Platform for MacOs {
    /// `statvfs` cuts the numbers of blocks to 32 bits here, which is 16 TiB.
    fn space(&self, path: &Path) -> Result<Space> {
        let found = statfs(path)?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_bsize.into());
        Ok(Space { capacity: bytes(found.f_blocks), available: bytes(found.f_bavail) })
    }

    /// rustix calls `fcntl(F_PREALLOCATE)` and then `ftruncate`, which would shorten a longer file.
    fn allocate(&self, file: &File, offset: u64, len: u64) -> Result<()> {
        if offset + len <= fstat(file)?.st_size.cast_unsigned() {
            return Ok(());
        }
        fallocate(file, FallocateFlags::empty(), offset, len)
    }
}
