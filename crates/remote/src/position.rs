//! The file that ties a local directory to a manifest version in the store.

use std::io;

use headwater_core::ids::Lsn;
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Result};
use headwater_format::names::{NEXT_STORE_POSITION, STORE_POSITION};

use crate::layout::Version;

/// More than the lines of the file need.
const FILE_BYTES_MAX: usize = 256;

/// The content of the file.
pub(crate) struct Position {
    /// The owner and the number of up to two versions. The file is written before a version is
    /// created, and the process may end in between. So it names the version before that one too.
    versions: Vec<(u128, u64)>,
    /// The last group at the first start after these versions. If a replica has later groups, the
    /// directory is an outdated copy, however much it has grown since.
    started_after: Option<Lsn>,
}

impl Position {
    /// Reads the file. A missing or damaged one names no version.
    pub(crate) fn load(disk: &dyn Disk) -> Result<Self> {
        let mut bytes = [0; FILE_BYTES_MAX];
        let len = match disk.open(STORE_POSITION).and_then(|file| file.read_at(&mut bytes, 0)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            read => read.map_err(|e| Error::io(STORE_POSITION, "reading", e))?,
        };
        let text = String::from_utf8_lossy(&bytes[..len]);
        let version = |line: &str| {
            let (owner, number) = line.split_once(' ')?;
            Some((u128::from_str_radix(owner, 16).ok()?, number.parse().ok()?))
        };
        let lsn = text.lines().find_map(|line| line.strip_prefix("lsn ")?.parse().ok());
        Ok(Self {
            versions: text.lines().filter_map(version).collect(),
            started_after: lsn.map(Lsn),
        })
    }

    /// Replaces the file durably.
    pub(crate) fn save(disk: &dyn Disk, before: Option<&Version>, next: &Version) -> Result<()> {
        let versions = before.into_iter().chain([next]).map(|it| (it.owner, it.number)).collect();
        Self { versions, started_after: None }.write(disk)
    }

    /// Records a start whose log ended at `recovered`. Returns that of the first such start.
    pub(crate) fn record_start(&mut self, disk: &dyn Disk, recovered: Lsn) -> Result<Lsn> {
        if let Some(earlier) = self.started_after {
            return Ok(earlier);
        }
        self.started_after = Some(recovered);
        self.write(disk).map(|()| recovered)
    }

    fn write(&self, disk: &dyn Disk) -> Result<()> {
        let versions =
            self.versions.iter().map(|(owner, number)| format!("{owner:032x} {number}\n"));
        let text: String =
            versions.chain(self.started_after.map(|lsn| format!("lsn {}\n", lsn.0))).collect();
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
        self.versions.iter().any(|(owner, _)| *owner == version.owner)
    }

    /// Whether this directory has written `version`, or was restored from it.
    pub(crate) fn is_at(&self, version: &Version) -> bool {
        self.versions.contains(&(version.owner, version.number))
    }

    /// The first number that this directory cannot have written.
    pub(crate) fn next_number(&self) -> u64 {
        self.versions.last().map_or(0, |(_, number)| number.saturating_add(1))
    }
}
