//! An owner deletes a replaced object only after a delay (`--store-delete-after`), since somebody
//! may still be reading it. The queue of these deletions is in memory, so an owner that stops or
//! crashes leaves unused objects in the store. Waiting a whole delay after each start is not enough
//! to remove them, because a server may always restart sooner.
//!
//! The *sweep* finds these objects by listing the store, one page in each step. It starts from the
//! *horizon*: the newest manifest version that is older than the delay. An object that was written
//! before the horizon's epoch (the term of one owner), and that the horizon does not name, has been
//! unused for the whole delay. No reader needs it, so the sweep deletes it, however briefly this
//! owner has run. Manifest versions and the seals that end old logs are never deleted.
//!
//! No manifest version names snapshot files (blobs). So each owner stores a list of the unused
//! ones, and the sweep deletes them once the horizon has reached that owner's epoch.

mod old_logs;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use headwater_core::ids::NodeTime;
use headwater_format::error::Result;
use headwater_store_client::Listed;

use self::old_logs::{OldLogs, Step};
use crate::claim::Claim;
use crate::client::Client;
use crate::clock::millis;
use crate::disk::TieredDisk;
use crate::full_body::{FullBody, NamedList};
use crate::layout::{
    self, BLOB_PREFIX, BodyName, FILE_PREFIXES, FileName, Heartbeat, ListName, LogName, Slot,
    StoredFile, UnusedBlobs, Version,
};
use crate::{garbage, parallel, versions};

/// How often the horizon is searched during the delay.
const SEARCHES: u32 = 4;

/// The sweeps of one epoch.
pub(crate) struct Sweep {
    /// When the horizon reaches this epoch.
    last_due: Duration,
    search_due: Duration,
    /// The epoch of the horizon in the last complete pass.
    swept: u64,
    pass: Option<Pass>,
    /// The last blob that was listed, and the number of lists written. `None` at the end.
    marking: Option<(String, u64)>,
    /// The segment lists of earlier epochs that this process has used.
    inherited_lists: BTreeSet<ListName>,
}

/// One pass over the objects from before a horizon.
struct Pass {
    epoch: u64,
    /// The files of the horizon, apart from inherited ones.
    named: BTreeSet<FileName>,
    /// The segment lists of the horizon, and the inherited ones.
    lists: BTreeSet<ListName>,
    /// The prefixes that are left. The last one is being listed.
    prefixes: Vec<&'static str>,
    /// The last key that was listed.
    after: String,
    old_logs: OldLogs,
}

impl Sweep {
    /// The sweep of an epoch whose first body was published one delay before `last_due`.
    pub(crate) fn new(last_due: Duration, inherited_lists: BTreeSet<ListName>) -> Self {
        let marking = Some((String::new(), 0));
        Self {
            last_due,
            search_due: Duration::ZERO,
            swept: 0,
            pass: None,
            marking,
            inherited_lists,
        }
    }

    /// The epochs before this one have left no unused objects behind.
    pub(crate) fn swept(&self) -> u64 {
        self.swept
    }

    /// Handles one page of a listing. Returns false if there was nothing to do.
    pub(crate) fn step(
        &mut self,
        claim: &Claim,
        disk: &TieredDisk,
        newest: &Version,
        full: &FullBody,
        now: NodeTime,
    ) -> Result<bool> {
        let (time, delay) = (claim.client.now(), claim.client.delete_after());
        if let Some(pass) = &mut self.pass {
            let stepped = pass.step(claim, disk);
            if pass.prefixes.is_empty() {
                (self.swept, self.pass) = (pass.epoch, None);
            } else if stepped.is_err() && pass.epoch < newest.epoch && time >= self.search_due {
                // A later horizon may delete the slots that keep this pass from listing.
                self.pass = None;
            }
            return stepped;
        }
        if (self.search_due..self.last_due).contains(&time) {
            let old = NodeTime(now.0.saturating_sub(millis(delay)));
            self.pass = self.find_horizon(claim, disk, newest, full, old)?;
            self.search_due = time + delay / SEARCHES;
        } else if let Some((after, lists)) = &self.marking {
            self.marking = mark_unused_blobs(claim, disk, after, *lists)?;
        } else if time >= self.last_due && self.swept < newest.epoch {
            self.pass =
                Some(Pass::new(self.swept..newest.epoch, newest, self.inherited_lists.clone()));
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// The pass for the last version that was published by `old`, if its epoch is not swept yet.
    fn find_horizon(
        &self,
        claim: &Claim,
        disk: &TieredDisk,
        newest: &Version,
        full: &FullBody,
        old: NodeTime,
    ) -> Result<Option<Pass>> {
        let client = &*claim.client;
        let is_old = |it: &Version| it.history.is_none_or(|history| history.published_at <= old);
        let horizon = versions::last_early(client, newest, is_old)?;
        let Some(horizon @ Version { history: Some(_), body: Some(name), .. }) = &horizon else {
            return Ok(None);
        };
        if name.epoch <= self.swept || name.epoch == newest.epoch {
            return Ok(None);
        }
        let mut pass = Pass::new(self.swept..name.epoch, newest, self.inherited_lists.clone());
        // The body is gone if an earlier owner had a shorter delay.
        let kept = versions::unless_unreadable(pass.keep(client, disk, horizon, full))?;
        Ok(kept.map(|()| pass))
    }
}

/// Lists one page of blobs, and stores which of them are unused. Returns where to go on.
fn mark_unused_blobs(
    claim: &Claim,
    disk: &TieredDisk,
    after: &str,
    lists: u64,
) -> Result<Option<(String, u64)>> {
    let page = claim.client.list(BLOB_PREFIX, after)?;
    let Some(last) = page.last() else {
        disk.inventory.lock().known_blobs = None;
        return Ok(None);
    };
    let inventory = disk.inventory.lock();
    let unused = page.iter().filter_map(|object| match FileName::of_key(&object.key)? {
        (FileName::Blob(id), part) if !inventory.known_blobs.as_ref()?.contains(&id) => {
            Some((id, part))
        }
        _ => None,
    });
    let unused = UnusedBlobs(unused.collect());
    drop(inventory);
    if !unused.0.is_empty() {
        // This proves that no later owner has written one of the blobs in the listing.
        claim.confirm()?;
        claim.client.put(&UnusedBlobs::key(claim.version.epoch, lists), &unused.encode())?;
    }
    Ok(Some((last.key.clone(), lists + 1)))
}

impl Pass {
    fn new(epochs: Range<u64>, newest: &Version, lists: BTreeSet<ListName>) -> Self {
        let others = [UnusedBlobs::PREFIX, Heartbeat::PREFIX, BodyName::PREFIX];
        Self {
            epoch: epochs.end,
            old_logs: OldLogs::new(epochs, newest),
            named: BTreeSet::new(),
            lists,
            // Logs come last, since their listing may be slow or fail.
            prefixes: [&[LogName::PREFIX][..], &FILE_PREFIXES, &others].concat(),
            after: String::new(),
        }
    }

    /// Keeps what `horizon` names. The lists that `newest` has too have only inherited files.
    fn keep(
        &mut self,
        client: &Client,
        disk: &TieredDisk,
        horizon: &Version,
        newest: &FullBody,
    ) -> Result<()> {
        let mut keep_files = |files: &[StoredFile]| {
            let names = files.iter().map(|file| file.name);
            self.named.extend(names.filter(|name| !disk.inventory.lock().has_inherited(*name)));
        };
        let body = versions::body(client, horizon)?;
        keep_files(&body.files);
        let replaced: Vec<_> =
            body.lists.iter().filter(|list| newest.list(list).is_none()).collect();
        let threads = client.settings().concurrency;
        for some in replaced.chunks(threads) {
            for list in parallel::map(some, threads, |list| NamedList::read(client, list))? {
                keep_files(&list.content.files);
            }
        }
        self.lists.extend(body.lists.iter().map(|list| list.name));
        Ok(())
    }

    /// Returns false while it waits for a listing.
    fn step(&mut self, claim: &Claim, disk: &TieredDisk) -> Result<bool> {
        let client = &*claim.client;
        let Some(prefix) = self.prefixes.last().copied() else { return Ok(true) };
        let (mut page, end_epoch) = match prefix {
            LogName::PREFIX => match self.old_logs.step(claim, &self.after)? {
                // The horizon's own epoch may have millions of slots.
                Step::Page(page) => (page, self.epoch),
                Step::Worked => return Ok(true),
                Step::Waiting => return Ok(false),
            },
            _ => (client.list(prefix, &self.after)?, self.epoch + 1),
        };
        page.retain(|object| layout::epoch_of(&object.key).is_none_or(|it| it < end_epoch));
        let mut leftovers = Vec::new();
        if prefix == UnusedBlobs::PREFIX {
            // Each list names a page of objects.
            page.truncate(1);
            for Listed { key, .. } in &page {
                let list = client.get(key, |bytes| UnusedBlobs::decode(key, &bytes));
                let Some(Some(mut list)) = versions::unless_unreadable(list)? else { continue };
                list.0.retain(|(id, _)| !disk.inventory.lock().blobs.contains_key(id));
                claim.confirm()?;
                garbage::delete_keys(client, &list.keys())?;
                leftovers.push(key.clone());
            }
        } else {
            let is_leftover = |object: &&Listed| self.is_leftover(object, disk);
            leftovers.extend(page.iter().filter(is_leftover).map(|object| object.key.clone()));
        }
        if !leftovers.is_empty() {
            claim.confirm()?;
            garbage::delete_keys(client, &leftovers)?;
        }
        if page.is_empty() {
            self.prefixes.pop();
        }
        self.after = page.pop().map(|object| object.key).unwrap_or_default();
        Ok(true)
    }

    /// Whether an object is from before the horizon and not needed. Seals and foreign keys stay.
    /// Inherited files stay too, since they may have readers: the garbage queue deletes them.
    fn is_leftover(&self, Listed { key, len }: &Listed, disk: &TieredDisk) -> bool {
        let Some(epoch) = layout::epoch_of(key).filter(|epoch| *epoch < self.epoch) else {
            return false;
        };
        if let Some((name, _)) = FileName::of_key(key) {
            return !self.named.contains(&name) && !disk.inventory.lock().has_inherited(name);
        }
        if let Some(list) = ListName::of_key(key) {
            return !self.lists.contains(&list);
        }
        if key.starts_with(LogName::PREFIX) {
            return layout::number_of(key).is_some() && *len > Slot::TAG_BYTES;
        }
        let body = layout::number_of(key).map(|version| BodyName { epoch, version }.key());
        body.as_ref() == Some(key) || *key == Heartbeat::key(epoch)
    }
}
