//! The chain of manifest versions. Whoever creates the next version owns the store.

use headwater_core::ids::Lsn;
use headwater_format::error::{Error, Result};
use headwater_format::manifest::Manifest;

use crate::client::Client;
use crate::layout::{self, Body, BodyName, Heartbeat, Mode, Version};
use crate::parallel;

pub(crate) fn read(client: &Client, number: u64) -> Result<Option<Version>> {
    let bytes = client.get(&Version::key(number), None)?;
    bytes.map(|bytes| Version::decode(number, &bytes)).transpose()
}

/// The newest version among those from `first` on.
pub(crate) fn newest_from(client: &Client, first: u64) -> Result<Option<Version>> {
    let exists = |number| Ok(client.get(&Version::key(number), None)?.is_some());
    let end = parallel::first_missing(first, client.settings().concurrency, exists)?;
    if end == first { Ok(None) } else { read(client, end - 1) }
}

/// The newest version. `None` for a store that was never used.
///
/// Listings may be late, so they only guard against versions that somebody has deleted. An old
/// version must not be taken for the newest one then, nor the store for an unused one.
pub(crate) fn newest(client: &Client) -> Result<Option<Version>> {
    let mut newest = newest_from(client, 0)?;
    loop {
        let after = newest.as_ref().map(|newest| Version::key(newest.number)).unwrap_or_default();
        let listed = client.list(Version::PREFIX, &after)?;
        let last = listed.iter().rev().find_map(|object| layout::number_of(&object.key));
        match last.map(|last| newest_from(client, last)).transpose()?.flatten() {
            Some(later) => newest = Some(later),
            None => break,
        }
    }
    if newest.is_some() || client.list(BodyName::PREFIX, "")?.is_empty() {
        return Ok(newest);
    }
    let missing = || Error::corrupt(Version::PREFIX, 0, "the store has data, but no manifest");
    newest_from(client, 0)?.ok_or_else(missing).map(Some)
}

/// Adds `version` to the chain. Returns false if another node has written this number.
pub(crate) fn create(client: &Client, version: &Version) -> Result<bool> {
    let (key, bytes) = (Version::key(version.number), version.encode());
    // The store of a replica may ignore the condition.
    if version.mode == Mode::Replica
        && let Some(existing) = client.get(&key, None)?
    {
        return Ok(existing == bytes);
    }
    Ok(client.create(&key, &bytes, version.mode)? == bytes)
}

/// The body of a version, or that of a new data directory if it has none.
pub(crate) fn body(client: &Client, version: &Version) -> Result<Body> {
    let Some(key) = version.body.map(BodyName::key) else {
        let manifest = Manifest::new(version.store_id);
        return Ok(Body { manifest, last_lsn: Lsn::ZERO, files: Vec::new() });
    };
    Body::decode(&key, &client.require(&key, None)?)
}

/// The heartbeat of the owner of a version. `None` if it is missing or damaged.
pub(crate) fn heartbeat(client: &Client, version: &Version) -> Result<Option<Heartbeat>> {
    let key = Heartbeat::key(version.epoch);
    Ok(client.get(&key, None)?.and_then(|bytes| Heartbeat::decode(&key, &bytes).ok()))
}
