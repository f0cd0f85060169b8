//! Reads a store without writing to it, even while it has an owner.

mod disk;
mod files;
mod history;
mod parts;

use std::ops::RangeInclusive;
use std::sync::Arc;

use headwater_core::ids::{BlobId, Lsn, WallTime};
use headwater_format::blob;
use headwater_format::disk::{Disk, MemDisk};
use headwater_format::error::{Error, Kind, Result};

use self::disk::ViewDisk;
pub use self::files::VersionFiles;
use self::history::Gap;
use self::parts::{Parts, outdated};
use crate::client::Client;
use crate::disk::TieredDisk;
use crate::full_body::FullBody;
use crate::layout::OpenSplit;
use crate::layout::{FileName, Heartbeat, Member, Mode, StoredFile, TailLog, Version};
use crate::position::Position;
use crate::restore::Restore;
use crate::split;
use crate::start_repair::suggest_repair;
use crate::{tail, versions};

/// How many versions are tried if the owner deletes their tails while they are read.
const OPEN_ATTEMPTS_MAX: usize = 10;

/// The owner of a store and its last heartbeat.
#[derive(Debug, Clone)]
pub struct Status {
    /// The newest manifest version.
    pub version: Version,
    /// `None` if the owner has written none.
    pub heartbeat: Option<Heartbeat>,
    /// The number of slots that a failover or a restore would read.
    pub tail_slots: u64,
    /// The moments that can be restored. `None` before the first version with a time.
    pub restorable: Option<RangeInclusive<WallTime>>,
    /// The split that the owner has last reported as open.
    pub split: Option<OpenSplit>,
    /// See [`Self::nodes`].
    pub(crate) members: Vec<Member>,
}

/// The content of a store at one time, as a data directory. It stays readable for the
/// [`crate::Settings::delete_after`] of the owner. The tail and a small cache are in memory.
///
/// Damaged and missing pages read as zeros, so that the intact data around them can be saved. After
/// reading, the caller must ask [`StoreView::check`] and [`StoreView::damage`].
pub struct StoreView {
    version: Version,
    last_lsn: Lsn,
    is_newest: bool,
    disk: Arc<ViewDisk>,
}

impl Status {
    /// Reads the status.
    ///
    /// # Errors
    /// `Format` if the store was never used.
    pub fn read(client: &Client) -> Result<Self> {
        let version = newest(client)?;
        let mut tail_slots = 0;
        for log in &version.tail {
            let end = log.end.map_or_else(|| tail::apparent_end(client, *log), Ok)?;
            tail_slots += end.saturating_sub(log.first);
        }
        let heartbeat = versions::heartbeat(client, version.epoch)?;
        let restorable = history::range(client, &version, heartbeat);
        let members = if version.mode == Mode::Durable { client.members()? } else { Vec::new() };
        let members = members.into_iter().map(|(_, member)| member).collect();
        let split = split::read_report(client, &version)?;
        Ok(Self { version, heartbeat, tail_slots, restorable, split, members })
    }
}

impl StoreView {
    /// Reads the newest manifest version and its tail.
    ///
    /// # Errors
    /// `Format` if the store has no data directory yet. `Corrupt`, `Unavailable`.
    pub fn open(client: &Arc<Client>) -> Result<Self> {
        Self::open_newest(client).map_err(suggest_repair)
    }

    fn open_newest(client: &Arc<Client>) -> Result<Self> {
        let mut version = newest(client)?;
        for _ in 0..OPEN_ATTEMPTS_MAX {
            let next = version.number + 1;
            match Self::newest_of(client, version) {
                // A newer version may have dropped an object that is missing.
                Err(error) if error.kind == Kind::Corrupt => {
                    version = versions::newest_from(client, next)?.ok_or(error)?;
                }
                opened => return opened,
            }
        }
        Err(outdated(&Version::key(version.number)))
    }

    /// Reads the state at `time`: every commit up to then, and no later one.
    ///
    /// # Errors
    /// Like [`Self::open`]. Also `Format` if the store does not have that state.
    pub fn open_at(client: &Arc<Client>, time: WallTime) -> Result<Self> {
        Self::try_at(client, time)?.map_err(|gap| {
            gap.widen(|edge| Self::try_at(client, edge).ok().and_then(Result::err))
                .error(client, time)
        })
    }

    fn try_at(client: &Arc<Client>, time: WallTime) -> Result<Result<Self, Gap>> {
        let (version, local) = (history::version_at(client, time)?, empty_disk(client));
        let explain = |error| history::explain(client, time, error);
        let body = FullBody::read(client, &version).map_err(explain)?;
        let restored = history::restore(client, &local, &version, &body, time).map_err(explain)?;
        Ok(restored.map(|last_lsn| Self {
            is_newest: false,
            ..Self::new(client, version, &body, &local, last_lsn)
        }))
    }

    fn newest_of(client: &Arc<Client>, version: Version) -> Result<Self> {
        versions::refuse_reserved(&version)?;
        if version.mode == Mode::Replica && version.body.is_none() {
            return Err(Error::format("", "the first upload of the replica has not ended"));
        }
        let body = FullBody::read(client, &version)?;
        let heartbeat = versions::heartbeat(client, version.epoch)?;
        let tail = tail::with_end(client, &version)?;
        check_end(client, &version, &tail)?;
        let local = empty_disk(client);
        let mut restore = Restore::begin(client, &local, &body, None)?;
        tail.into_iter().try_for_each(|log| restore.add_log(log))?;
        restore.require(heartbeat)?;
        Ok(Self::new(client, version, &body, &local, restore.last_lsn))
    }

    fn new(
        client: &Arc<Client>,
        version: Version,
        body: &FullBody,
        local: &TieredDisk,
        last_lsn: Lsn,
    ) -> Self {
        let parts = Parts::new(client, &version);
        let disk = Arc::new(ViewDisk::new(Arc::clone(&local.local), parts, body.files()));
        Self { version, last_lsn, is_newest: true, disk }
    }

    /// The read-only data directory. All blobs can be opened, but only added ones are listed.
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk) as _
    }

    /// Adds a blob with `len` bytes of data to the listing and to the read-ahead.
    pub fn add_blob(&self, id: BlobId, len: u64) {
        self.disk.add(StoredFile::new(FileName::Blob(id), blob::HEADER_BYTES + len));
    }

    /// Limits the read-ahead to some paths. At first, it expects that each directory is read
    /// completely, in the order of its listing.
    pub fn limit_read_ahead(&self, is_wanted: impl Fn(&str) -> bool) {
        self.disk.parts.lock().read_ahead.retain(|name, _| is_wanted(&name.path()));
    }

    /// `path` with a suffix that identifies the content in all views. The path alone does not,
    /// because file numbers are used again after a failover, and for the tail.
    pub fn unique_path(&self, path: &str) -> String {
        let Version { store_id, number, .. } = self.version;
        match self.disk.stored(path).map(|file| file.name) {
            Some(FileName::Blob(_)) => path.to_owned(),
            Some(name) => format!("{path}-{store_id:032x}-{}", name.epoch()),
            None => format!("{path}-{store_id:032x}-{number}-{}", self.last_lsn.0),
        }
    }

    /// Whether a [unique path](Self::unique_path) has the id of this store.
    pub fn is_own_path(&self, unique_path: &str) -> bool {
        unique_path.contains(&format!("-{:032x}-", self.version.store_id))
    }

    /// The id of the store.
    pub fn store_id(&self) -> u128 {
        self.version.store_id
    }

    /// Whether a split has begun, so that another store may have the same directory id.
    pub fn has_split(&self) -> bool {
        self.version.has_split()
    }

    /// Checks that no read has failed for another reason than damage.
    ///
    /// # Errors
    /// `Unavailable` if a request has failed, or the owner has deleted a file of this view.
    pub fn check(&self) -> Result<()> {
        self.disk.parts.lock().check()
    }

    /// An error for each damaged or missing object that was read, with its file. A missing blob may
    /// also have been deleted by the owner: only a newer state shows that.
    pub fn damage(&self) -> Vec<(FileName, Error)> {
        self.disk.parts.lock().damage()
    }

    /// The error for a file that the owner has deleted since a view was opened.
    pub fn outdated(name: FileName) -> Error {
        outdated(&name.key(0))
    }

    /// Marks the directory on `disk` as restored from this view, so that it may continue a replica.
    /// An earlier state never may.
    pub fn mark_restored(&self, disk: &dyn Disk) -> Result<()> {
        if !self.is_newest {
            return Ok(());
        }
        let mut position = Position::default();
        position.add_run(&self.version, Some(self.last_lsn));
        position.save(disk)
    }
}

fn newest(client: &Client) -> Result<Version> {
    let unused = || Error::format("", "the object store has no Headwater data under this prefix");
    versions::newest(client)?.ok_or_else(unused)
}

fn empty_disk(client: &Arc<Client>) -> TieredDisk {
    TieredDisk::new(client, Arc::new(MemDisk::new()), None)
}

/// Checks that the slot after `tail` was free, and not deleted after a newer version.
fn check_end(client: &Client, version: &Version, tail: &[TailLog]) -> Result<()> {
    let Some(&TailLog { name, end: Some(end), .. }) = tail.last() else { return Ok(()) };
    let is_kept = |it: Version| it.tail.iter().any(|log| log.name == name && log.first <= end);
    if versions::newest_from(client, version.number + 1)?.is_none_or(is_kept) {
        return Ok(());
    }
    client.require(&name.key(end), Some(0..1), |_| Ok(()))
}
