//! The chain of manifest versions. The node that creates the next version owns the store.

use headwater_core::ids::Lsn;
use headwater_format::error::{Error, Kind, Result};
use headwater_format::manifest::Manifest;
use headwater_store_client::Listed;

use crate::client::Client;
use crate::layout::{self, Body, BodyName, Heartbeat, ListName, Mode, Origin, Version};
use crate::parallel;

/// Without a listing, this many versions after the newest known one are read.
const LOOK_AHEAD_VERSIONS: u64 = 16;

pub(crate) fn read(client: &Client, number: u64) -> Result<Option<Version>> {
    client.get(&Version::key(number), |bytes| Version::decode(number, &bytes))
}

/// Whether the store still has `version`, which it has had.
pub(crate) fn is_stored(client: &Client, version: &Version) -> Result<bool> {
    let decode = |bytes: bytes::Bytes| Version::decode(version.number, &bytes);
    let stored = unless_unreadable(client.require(&Version::key(version.number), None, decode))?;
    Ok(stored.as_ref() == Some(version))
}

/// The newest version among those from `first` on.
pub(crate) fn newest_from(client: &Client, first: u64) -> Result<Option<Version>> {
    let end =
        parallel::first_missing(first, client.settings().concurrency, |it| exists(client, it))?;
    if end == first {
        return Ok(None);
    }
    let decode = |bytes: bytes::Bytes| Version::decode(end - 1, &bytes);
    client.require(&Version::key(end - 1), None, decode).map(Some)
}

/// The newest version. `None` for a store that was never used.
///
/// # Errors
/// Also `Corrupt` if the store has lost all versions, or all of its last owner, but has other
/// objects of them.
pub(crate) fn newest(client: &Client) -> Result<Option<Version>> {
    let newest = newest_remaining(client)?;
    // The source of a split writes a body and a heartbeat before their version.
    if newest.as_ref().is_some_and(|it| it.awaited_source().is_some()) {
        return Ok(newest);
    }
    let later = later_epoch(client, newest.as_ref().map_or(0, |it| it.epoch))?;
    if later.is_none() && (newest.is_some() || client.list(BodyName::PREFIX, "")?.is_empty()) {
        return Ok(newest);
    }
    // A node may have claimed or reserved the store since the first read.
    let claim = newest_from(client, newest.as_ref().map_or(0, |it| it.number + 1))?;
    let explains =
        |it: &Version| it.awaited_source().is_some() || later.is_none_or(|epoch| it.epoch >= epoch);
    if claim.as_ref().is_some_and(explains) {
        return Ok(claim);
    }
    let detail = match newest.and(later).map(Heartbeat::key) {
        Some(key) => format!("the last owner's manifest is lost; to accept that, delete {key}"),
        None => "the store has data, but no manifest".to_owned(),
    };
    Err(Error::corrupt(Version::PREFIX, 0, detail))
}

/// Like [`newest`]. `hint` is the newest version that GETs have just found. If it is still the
/// newest, the search from version 0 is left out.
pub(crate) fn newest_with_hint(client: &Client, hint: Option<&Version>) -> Result<Option<Version>> {
    match hint {
        Some(hint) if is_newest(client, hint)? => Ok(Some(hint.clone())),
        _ => newest(client),
    }
}

/// Whether the store still has `version`, and lists no later version or owner. Writers wait for
/// these requests, so they run side by side.
fn is_newest(client: &Client, version: &Version) -> Result<bool> {
    let checks: [&(dyn Fn() -> Result<bool> + Sync); 3] = [
        &|| is_stored(client, version),
        &|| Ok(later_version(client, Some(version))?.is_none()),
        &|| Ok(later_epoch(client, version.epoch)?.is_none()),
    ];
    let passed = parallel::map(&checks, client.settings().concurrency, |check| check())?;
    Ok(!passed.contains(&false))
}

impl Client {
    /// The newest version, which names the owner. The search begins after a `known` one.
    pub fn newest_version(&self, known: Option<Version>) -> Result<Option<Version>> {
        match known {
            Some(known) => Ok(newest_from(self, known.number + 1)?.or(Some(known))),
            None => newest(self),
        }
    }
}

/// Fails if the store waits for a split, so that it has no state yet.
pub(crate) fn refuse_reserved(newest: &Version) -> Result<()> {
    let Some(Origin { url, .. }) = newest.awaited_source() else { return Ok(()) };
    let detail = format!(
        "the prefix has no data yet, and is reserved for a split: its nodes need --split-from \
         {url} and an empty data directory"
    );
    Err(Error::format("", detail))
}

/// The first epoch after `epoch` that has a heartbeat.
pub(crate) fn later_epoch(client: &Client, epoch: u64) -> Result<Option<u64>> {
    let page = client.list_patiently(Heartbeat::PREFIX, &Heartbeat::key(epoch))?;
    let epoch_of = |key: &str| layout::epoch_of(key).filter(|it| Heartbeat::key(*it) == key);
    client.find_listed(Heartbeat::PREFIX, page, |page| {
        Ok(page.iter().find_map(|object| epoch_of(&object.key)))
    })
}

/// The newest version that the store has.
///
/// Listings may be late, so they only guard against versions that somebody has deleted. An old
/// version must not be taken for the newest one then.
pub(crate) fn newest_remaining(client: &Client) -> Result<Option<Version>> {
    let mut newest = newest_from(client, 0)?;
    while let Some(later) = later_version(client, newest.as_ref())? {
        newest = Some(later);
    }
    Ok(newest)
}

/// Some version after `known`, also beyond deleted ones.
fn later_version(client: &Client, known: Option<&Version>) -> Result<Option<Version>> {
    let page = match known {
        None => client.list_patiently(Version::PREFIX, "")?,
        Some(known) => {
            let after = Version::key(known.number);
            match client.list_quickly(Version::PREFIX, &after) {
                Some(page) => page,
                None => match look_ahead(client, known)? {
                    Later::Nothing => return Ok(None),
                    Later::Number(number) => return newest_from(client, number),
                    Later::Unknown => client.list_patiently(Version::PREFIX, &after)?,
                },
            }
        }
    };
    client.find_listed(Version::PREFIX, page, |page| {
        // A late listing may have deleted versions.
        let mut numbers = page.iter().rev().filter_map(|object| layout::number_of(&object.key));
        numbers.find_map(|number| newest_from(client, number).transpose()).transpose()
    })
}

/// What follows a version, as far as that shows without a listing of the versions.
enum Later {
    Nothing,
    Number(u64),
    Unknown,
}

fn look_ahead(client: &Client, known: &Version) -> Result<Later> {
    // Each version but a claim has a body with its number, which is written before it. Old bodies
    // are deleted.
    let is_later_body = |object: &Listed| {
        ListName::of_key(&object.key).is_none()
            && layout::number_of(&object.key).is_some_and(|number| number > known.number + 1)
    };
    let known_body = known.body.map(BodyName::key).unwrap_or_default();
    let page = client.list_patiently(BodyName::PREFIX, &known_body)?;
    let later_body = client.find_listed(BodyName::PREFIX, page, |page| {
        Ok(page.iter().any(is_later_body).then_some(Later::Unknown))
    })?;
    let next: Vec<_> = (known.number + 1..=known.number + LOOK_AHEAD_VERSIONS).collect();
    let found = parallel::map(&next, client.settings().concurrency, |number| {
        Ok(exists(client, *number)?.then_some(*number))
    })?;
    let found = found.into_iter().flatten().max();
    Ok(found.map(Later::Number).or(later_body).unwrap_or(Later::Nothing))
}

fn exists(client: &Client, number: u64) -> Result<bool> {
    Ok(unless_unreadable(read(client, number))? != Some(None))
}

/// The last version up to `newest` that `is_early`, which must hold for all versions before it too.
/// Lost versions count as early ones, but are not returned.
pub(crate) fn last_early(
    client: &Client,
    newest: &Version,
    is_early: impl Fn(&Version) -> bool + Sync,
) -> Result<Option<Version>> {
    let read = |number| Ok(unless_unreadable(read(client, number))?.flatten());
    let is_late = |back: u64| match newest.number.checked_sub(back) {
        Some(number) => Ok(read(number)?.is_some_and(|version| !is_early(&version))),
        None => Ok(false),
    };
    let back = parallel::first_missing(0, client.settings().concurrency, is_late)?;
    Ok(newest.number.checked_sub(back).map(read).transpose()?.flatten().filter(is_early))
}

/// Adds `version` to the chain. Returns false if another node has written this number.
pub(crate) fn create(client: &Client, version: &Version) -> Result<bool> {
    let (key, bytes) = (Version::key(version.number), version.encode());
    // The store of a replica may ignore the condition.
    if version.mode == Mode::Replica
        && let Some(existing) = read(client, version.number)?
    {
        return Ok(existing.encode() == bytes);
    }
    let check = |stored: &[u8]| Version::decode(version.number, stored).map(drop);
    match client.create(&key, &bytes, version.mode, check) {
        Err(newer_program) if newer_program.kind == Kind::Format => Ok(false),
        stored => Ok(stored? == bytes),
    }
}

/// The body of a version, or that of a new data directory if it has none.
pub(crate) fn body(client: &Client, version: &Version) -> Result<Body> {
    let Some(key) = version.body.map(BodyName::key) else {
        let manifest = Manifest::new(version.store_id);
        return Ok(Body { manifest, last_lsn: Lsn::ZERO, files: Vec::new(), lists: Vec::new() });
    };
    client.require(&key, None, |bytes| Body::decode(&key, &bytes))
}

/// The heartbeat of the owner in `epoch`. `None` if it is missing or damaged.
pub(crate) fn heartbeat(client: &Client, epoch: u64) -> Result<Option<Heartbeat>> {
    let key = Heartbeat::key(epoch);
    Ok(unless_unreadable(client.get(&key, |bytes| Heartbeat::decode(&key, &bytes)))?.flatten())
}

/// `None` for an object that is damaged, missing though required, or of a newer format.
pub(crate) fn unless_unreadable<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind, Kind::Corrupt | Kind::Format) => Ok(None),
        result => result.map(Some),
    }
}
