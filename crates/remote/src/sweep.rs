//! The sweep: finds and deletes the objects that earlier owners have left behind. It runs once in
//! each epoch, when a manifest version names no slot and no body of an earlier epoch any more.

use std::collections::BTreeSet;
use std::time::Duration;

use headwater_format::error::Result;
use headwater_objects::Listed;

use crate::claim::Claim;
use crate::disk::TieredDisk;
use crate::garbage;
use crate::layout::{self, BodyName, FILE_PREFIXES, FileName, Heartbeat, LogName, Slot};

/// The progress of a sweep.
pub(crate) struct Sweep {
    due: Duration,
    /// The prefixes that are left. The last one is being listed.
    prefixes: Vec<&'static str>,
    /// The last key that was listed.
    after: String,
}

impl Sweep {
    pub(crate) fn new(due: Duration) -> Self {
        let others = [Heartbeat::PREFIX, BodyName::PREFIX, LogName::PREFIX];
        Self { due, prefixes: [&FILE_PREFIXES[..], &others].concat(), after: String::new() }
    }

    /// Sweeps one page of a listing. Returns false if there was nothing to do.
    pub(crate) fn step(&mut self, claim: &Claim, disk: &TieredDisk) -> Result<bool> {
        let client = &*claim.client;
        let Some(prefix) = self.prefixes.last().filter(|_| client.now() >= self.due) else {
            return Ok(false);
        };
        let page = client.list(prefix, &self.after)?;
        let last = page.last().map(|object| object.key.clone());
        let mut leftovers = Vec::new();
        if let Some(in_use) = &disk.inventory.lock().in_use {
            let is_leftover = |object: &Listed| is_leftover(object, claim.version.epoch, in_use);
            leftovers.extend(page.into_iter().filter(is_leftover).map(|object| object.key));
        }
        if !leftovers.is_empty() {
            // The names of blobs have no epoch. This proves that no later owner has written one of
            // those in the listing.
            claim.confirm()?;
            garbage::delete_keys(client, &leftovers)?;
        }
        if last.is_none() {
            self.prefixes.pop();
        }
        if self.prefixes.is_empty() {
            disk.inventory.lock().in_use = None;
        }
        self.after = last.unwrap_or_default();
        Ok(true)
    }
}

/// Whether an object is from before `epoch` and not needed. Seals and foreign keys stay. Inherited
/// files stay too, since they may have readers: the garbage queue deletes them.
fn is_leftover(Listed { key, len }: &Listed, epoch: u64, in_use: &BTreeSet<FileName>) -> bool {
    if let Some((name, _)) = FileName::of_key(key) {
        return name.epoch() < epoch && !in_use.contains(&name);
    }
    let Some(earlier) = layout::epoch_of(key).filter(|of_key| *of_key < epoch) else {
        return false;
    };
    if key.starts_with(LogName::PREFIX) {
        return layout::number_of(key).is_some() && *len > Slot::TAG_BYTES;
    }
    let body = layout::number_of(key).map(|version| BodyName { epoch: earlier, version }.key());
    body.as_ref() == Some(key) || *key == Heartbeat::key(earlier)
}
