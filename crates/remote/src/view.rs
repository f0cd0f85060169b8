//! Reads a store without writing to it, also while it has an owner.

use std::sync::Arc;

use headwater_format::disk::{Disk, MemDisk};
use headwater_format::error::{Error, Result};

use crate::cache::Cache;
use crate::client::Client;
use crate::disk::TieredDisk;
use crate::layout::{Heartbeat, Mode, Version};
use crate::position::Position;
use crate::restore::restore;
use crate::{log, versions};

/// The owner of a store and its last heartbeat.
#[derive(Debug, Clone)]
pub struct Status {
    /// The newest manifest version.
    pub version: Version,
    /// `None` if the owner has written none.
    pub heartbeat: Option<Heartbeat>,
}

/// The content of a store at one time, as a data directory. It stays readable for the
/// [`crate::Settings::delete_after`] of the owner. The tail and the cache are in memory.
pub struct StoreView {
    version: Version,
    disk: Arc<TieredDisk>,
}

impl Status {
    /// Reads the status.
    ///
    /// # Errors
    /// `Format` if the store was never used.
    pub fn read(client: &Client) -> Result<Self> {
        let version = newest(client)?;
        Ok(Self { heartbeat: versions::heartbeat(client, &version)?, version })
    }
}

impl StoreView {
    /// Reads the newest manifest version and its tail.
    ///
    /// # Errors
    /// `Format` if the store has no data directory yet.
    pub fn open(client: &Arc<Client>) -> Result<Self> {
        let mut version = newest(client)?;
        if version.mode == Mode::Replica && version.body.is_none() {
            return Err(Error::format("", "the first upload of the replica has not ended"));
        }
        if let Some(last) = version.tail.last_mut() {
            last.end = Some(log::find_end(client, *last)?);
        }
        let local = Arc::new(MemDisk::new());
        let cache = Cache::open(client, version.store_id, Arc::clone(&local) as _)?;
        let disk = Arc::new(TieredDisk::new(client, local, Some(cache)));
        restore(client, &disk, &versions::body(client, &version)?, &version.tail)?;
        Ok(Self { version, disk })
    }

    /// The data directory. Changes to it stay in memory. Blobs can be opened, but are not listed.
    pub fn disk(&self) -> Arc<dyn Disk> {
        Arc::clone(&self.disk) as _
    }

    /// Marks the directory on `disk` as restored from this view, so that it may continue a replica.
    pub fn mark_restored(&self, disk: &dyn Disk) -> Result<()> {
        Position::save(disk, None, &self.version)
    }
}

fn newest(client: &Client) -> Result<Version> {
    let unused = || Error::format("", "the object store has no Headwater data under this prefix");
    versions::newest(client)?.ok_or_else(unused)
}
