//! Claims the store for a replica. A directory may continue only the replica that it has written or
//! was restored from. So a server that starts on an empty or outdated disk never overwrites one.

use std::sync::Arc;

use headwater_core::ids::Lsn;
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Result};
use headwater_objects::ErrorKind;

use crate::claim::{self, Claim};
use crate::client::Client;
use crate::disk::TieredDisk;
use crate::layout::{Body, Mode, Version};
use crate::position::Position;
use crate::settings::Node;
use crate::versions;

/// Finds the usual mistakes with a single request, so that they can stop the start.
pub(super) fn check(client: &Client, local: &dyn Disk) -> Result<()> {
    let next = Position::load(local)?.next_number();
    match client.get_once(&Version::key(next)) {
        Ok(Some(_)) => Err(has_other_data()),
        Err(error) if error.kind != ErrorKind::Transient && next == 0 => {
            Err(Error::format("", error.message))
        }
        Ok(None) | Err(_) => Ok(()),
    }
}

/// Claims the store, and records which files it has already. The local log ended at `recovered`
/// when it was opened.
pub(super) fn claim(
    client: &Arc<Client>,
    disk: &TieredDisk,
    node: &Node,
    recovered: Lsn,
) -> Result<Arc<Claim>> {
    let mut position = Position::load(&*disk.local)?;
    let started_after = position.record_start(&*disk.local, recovered)?;
    let newest = versions::newest(client)?;
    if let Some(newest) = &newest {
        let is_ahead =
            versions::heartbeat(client, newest)?.is_some_and(|it| it.lag.stored > started_after);
        if newest.mode == Mode::Durable || is_ahead || !position.is_at(newest) {
            return Err(has_other_data());
        }
    }
    let version = claim::after(newest.as_ref(), node, Mode::Replica);
    let (key, body) = (Version::key(version.number), versions::body(client, &version)?);
    Position::save(&*disk.local, newest.as_ref(), &version)?;
    // If the claim is lost, the next attempt finds out to whom.
    let lost = || Error::unavailable(&key, "another request has written this version");
    let claim = Claim::make(client, version)?.ok_or_else(lost)?;
    reuse_files(disk, body);
    Ok(claim)
}

fn has_other_data() -> Error {
    Error::format(
        "",
        "the object store has data that this data directory does not continue: get it with \
         `headwater restore`, or replicate to another prefix",
    )
}

fn reuse_files(disk: &TieredDisk, body: Body) {
    let mut inventory = disk.inventory.lock();
    // A restored directory has a new id, which is in the headers of its files.
    let id = body.manifest.directory_id;
    if let Some(local) = inventory.file_set.clone().filter(|set| set.manifest.directory_id == id) {
        let files = body.files.into_iter();
        files
            .filter(|file| local.files.contains_key(&file.name.path()))
            .for_each(|file| inventory.add_stored(file));
    }
}
