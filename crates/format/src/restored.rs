//! The file `RESTORED`, which marks a restored data directory until it goes live.

use std::io;

use headwater_core::ids::NodeTime;

use crate::disk::Disk;
use crate::error::{Error, Result};
use crate::names::RESTORED;

/// More than the digits of a time and the end of their line.
const FILE_BYTES_MAX: usize = 32;

/// The mark of a restored directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Mark {
    /// When the newest restored API key was created. Later keys were made after the restore.
    pub newest_key: NodeTime,
}

impl Mark {
    /// Counts each key as restored. It stands for a file without a time.
    pub const ALL_KEYS: Self = Self { newest_key: NodeTime(u64::MAX) };

    /// The mark of the directory, if it has one.
    pub fn load(disk: &dyn Disk) -> Result<Option<Self>> {
        let failed = |source| Error::io(RESTORED, "reading", source);
        let Some(file) = disk.open_if_exists(RESTORED).map_err(failed)? else { return Ok(None) };
        let mut bytes = [0; FILE_BYTES_MAX];
        let len = file.read_at(&mut bytes, 0).map_err(failed)?;
        let line = str::from_utf8(&bytes[..len]).ok().and_then(|text| text.strip_suffix('\n'));
        let time = line.and_then(|line| line.parse().ok());
        Ok(Some(time.map_or(Self::ALL_KEYS, |time| Self { newest_key: NodeTime(time) })))
    }

    /// Marks the directory durably. An earlier mark is overwritten in place, so that the directory
    /// is never without one.
    pub fn store(self, disk: &dyn Disk) -> Result<()> {
        let write = || {
            let file = disk.open_if_exists(RESTORED)?.map_or_else(|| disk.create(RESTORED), Ok)?;
            file.write_at(format!("{:020}\n", self.newest_key.0).as_bytes(), 0)?;
            file.sync()?;
            disk.sync_dir("")
        };
        write().map_err(|source| Error::io(RESTORED, "writing", source))
    }

    /// Removes the mark durably. Returns whether there was one.
    pub fn remove(disk: &dyn Disk) -> Result<bool> {
        match disk.remove(RESTORED).and_then(|()| disk.sync_dir("")) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(Error::io(RESTORED, "removing", error)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::MemDisk;

    #[test]
    fn a_mark_is_read_back_until_it_is_removed() {
        let (disk, mark) = (MemDisk::new(), Mark { newest_key: NodeTime(7) });
        assert_eq!(Mark::load(&disk).unwrap(), None);
        Mark::ALL_KEYS.store(&disk).unwrap();
        mark.store(&disk).unwrap();
        assert_eq!(Mark::load(&disk).unwrap(), Some(mark));
        assert_eq!([(); 2].map(|()| Mark::remove(&disk).unwrap()), [true, false]);
        assert_eq!(Mark::load(&disk).unwrap(), None);
    }

    #[test]
    fn a_mark_that_is_cut_or_damaged_counts_each_key_as_restored() {
        for content in [&b""[..], b"17", b"1x\n", b"\xff\n"] {
            let disk = MemDisk::new();
            disk.create(RESTORED).unwrap().write_at(content, 0).unwrap();
            assert_eq!(Mark::load(&disk).unwrap(), Some(Mark::ALL_KEYS), "{content:?}");
        }
    }
}
