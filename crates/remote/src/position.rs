//! The file that ties a local directory to a manifest version in the store.

use std::io;

use headwater_format::disk::Disk;
use headwater_format::error::{Error, Result};
use headwater_format::names::{NEXT_STORE_POSITION, STORE_POSITION};

use crate::layout::Version;

/// More than two lines of the file need.
const FILE_BYTES_MAX: usize = 256;

/// The owner and the number of up to two versions. The file is written before a version is
/// created, and the process may end in between. So it names the version before that one too.
pub(crate) struct Position(Vec<(u128, u64)>);

impl Position {
    /// Reads the file. A missing or damaged one names no version.
    pub(crate) fn load(disk: &dyn Disk) -> Result<Self> {
        let mut bytes = [0; FILE_BYTES_MAX];
        let len = match disk.open(STORE_POSITION).and_then(|file| file.read_at(&mut bytes, 0)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            read => read.map_err(|e| Error::io(STORE_POSITION, "reading", e))?,
        };
        let parse = |line: &str| {
            let (owner, number) = line.split_once(' ')?;
            Some((u128::from_str_radix(owner, 16).ok()?, number.parse().ok()?))
        };
        Ok(Self(String::from_utf8_lossy(&bytes[..len]).lines().filter_map(parse).collect()))
    }

    /// Replaces the file durably.
    pub(crate) fn save(disk: &dyn Disk, before: Option<&Version>, next: &Version) -> Result<()> {
        let line = |version: &Version| format!("{:032x} {}\n", version.owner, version.number);
        let text = before.map(line).unwrap_or_default() + &line(next);
        let write = || {
            drop(disk.remove(NEXT_STORE_POSITION));
            let file = disk.create(NEXT_STORE_POSITION)?;
            file.write_at(text.as_bytes(), 0)?;
            file.sync()?;
            disk.rename(NEXT_STORE_POSITION, STORE_POSITION)?;
            disk.sync_dir("")
        };
        write().map_err(|e| Error::io(STORE_POSITION, "writing", e))
    }

    /// Whether the owner of `version` ran in this directory.
    pub(crate) fn has_owner_of(&self, version: &Version) -> bool {
        self.0.iter().any(|(owner, _)| *owner == version.owner)
    }

    /// Whether this directory has written `version`, or was restored from it.
    pub(crate) fn is_at(&self, version: &Version) -> bool {
        self.0.contains(&(version.owner, version.number))
    }

    /// The first number that this directory cannot have written.
    pub(crate) fn next_number(&self) -> u64 {
        self.0.last().map_or(0, |(_, number)| number.saturating_add(1))
    }
}
