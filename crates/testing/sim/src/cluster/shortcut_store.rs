//! The shortcuts that change the requests of a process, or the responses to them.

mod lease;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use headwater_replication::layout::{
    self, Body, BodyName, FileName, LogName, Pages, Part, Slot, UnusedBlobs, Version,
};
use headwater_store_client::{Created, Hedged, Listed, ObjectStore, Result};
use parking_lot::Mutex;

use super::Shortcut;
use super::bucket::{Write, is_seal, version_in};
use super::host::Host;
use super::task::{self, Micros};

/// The store of a process. Without a shortcut, it passes everything on unchanged.
pub(super) struct ShortcutStore {
    pub(super) host: Host,
    pub(super) shortcut: Option<Shortcut>,
    pub(super) memory: Mutex<Memory>,
}

/// What a process with a shortcut remembers. Times are those of its machine.
#[derive(Default)]
pub(super) struct Memory {
    /// When the response to the last confirmation arrived.
    pub(super) confirmed_at: Option<Micros>,
    /// When the last attempt of the last commit began.
    pub(super) committed_at: Option<Micros>,
    /// When the copy of the last hedged commit was sent.
    pub(super) hedged_at: Option<Micros>,
    /// The last slot whose copy has got the response "exists".
    conflicting_slot: Option<String>,
    pub(super) had_lease: bool,
    pub(super) has_released: bool,
    /// The first slot whose commit has not ended.
    next_slot: u64,
    /// Writes that count as done, but are not sent yet.
    deferred: Vec<(String, Write)>,
    uploaded: BTreeSet<String>,
    listed_blobs_at: Option<Micros>,
    /// A version that the process takes to be in the store, without a request.
    pub(super) trusted_version: Option<Version>,
}

impl ObjectStore for ShortcutStore {
    fn create(&self, key: &str, body: Bytes, timeout: Duration) -> Result<Created> {
        let Some(shortcut) = self.shortcut else { return self.host.create(key, body, timeout) };
        match version_in(key, &body) {
            _ if shortcut == Shortcut::ExistsIsSuccess => {
                self.host.create(key, body, timeout).map(|_| Created::Now)
            }
            Some(version) => self.create_version(shortcut, &version, timeout),
            None if is_seal(key, body.len() as u64) => {
                self.create_seal(shortcut, key, body, timeout)
            }
            None => self.create_frame(shortcut, key, &body, timeout),
        }
    }

    fn create_hedged(&self, key: &str, body: Bytes, timeout: Duration, delay: Duration) -> Hedged {
        let (None | Some(Shortcut::LeaseFromHedge | Shortcut::HedgeConflictIsFence)) =
            self.shortcut
        else {
            return Hedged { created: self.create(key, body, timeout), has_copy: false };
        };
        let hedged = self.host.create_hedged(key, body.clone(), timeout, delay);
        if let Hedged { created: Ok(created), has_copy: true } = hedged
            && self.host.env.bucket.lock().get(key) == Some(body)
        {
            let mut memory = self.memory.lock();
            memory.hedged_at = Some(self.host.state.lock().hedges.copy_sent_at);
            memory.conflicting_slot = (created == Created::Exists).then(|| key.to_owned());
        }
        hedged
    }

    fn put(&self, key: &str, body: Bytes, timeout: Duration) -> Result<()> {
        match self.shortcut {
            Some(Shortcut::BlobUploadedAfterCommit) if key.starts_with("blob/") => {
                self.defer(key, Write::Put(body));
                return Ok(());
            }
            Some(Shortcut::SweepBlobsUnconfirmed) if key.starts_with(UnusedBlobs::PREFIX) => {
                let unused = UnusedBlobs::decode(key, &body).expect("an owner has encoded it");
                return unused.keys().iter().try_for_each(|key| self.host.delete(key, timeout));
            }
            Some(Shortcut::SweepInheritedBlobs) => {
                self.memory.lock().uploaded.insert(key.to_owned());
            }
            _ => {}
        }
        self.host.put(key, body.clone(), timeout)?;
        if self.shortcut == Some(Shortcut::FilesWithoutEpoch) {
            self.replace_in_other_epochs(key, &body);
        }
        Ok(())
    }

    fn get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        timeout: Duration,
    ) -> Result<Option<Bytes>> {
        if self.host.epoch().is_some()
            && let Some(it) =
                self.memory.lock().trusted_version.take_if(|it| Version::key(it.number) == key)
        {
            return Ok(Some(it.encode()));
        }
        let Some(shortcut) = self.shortcut else { return self.host.get(key, range, timeout) };
        if shortcut == Shortcut::HedgeConflictIsFence
            && self.memory.lock().conflicting_slot.as_deref() == Some(key)
        {
            return Ok(Some(Slot::Seal { is_clean: false }.encode()));
        }
        // A process reads its own deferred upload from its disk.
        if let Some((_, Write::Put(body))) =
            self.memory.lock().deferred.iter().find(|it| it.0 == key)
        {
            return Ok(Some(body.clone()));
        }
        match self.host.epoch() {
            Some(epoch) if key.starts_with(Version::PREFIX) => {
                self.confirm(shortcut, epoch, key, timeout)
            }
            None if shortcut == Shortcut::PreparedSkipsLog && key.starts_with(BodyName::PREFIX) => {
                Ok(self.host.get(key, range, timeout)?.map(|body| with_log_covered(key, body)))
            }
            _ => self.host.get(key, range, timeout),
        }
    }

    fn delete(&self, key: &str, timeout: Duration) -> Result<()> {
        self.host.delete(key, timeout)?;
        if self.shortcut == Some(Shortcut::DeleteBeforeVersion) {
            self.send_deferred(timeout)?;
        }
        Ok(())
    }

    fn list(&self, prefix: &str, after: &str, timeout: Duration) -> Result<Vec<Listed>> {
        let page = self.host.list(prefix, after, timeout)?;
        // An owner lists in its sweep and in its audit.
        if let (Some(shortcut), Some(epoch)) = (self.shortcut, self.host.epoch()) {
            for object in page.iter().filter(|object| self.is_swept_too(shortcut, epoch, object)) {
                self.host.delete(&object.key, timeout)?;
            }
            self.memory.lock().listed_blobs_at = (prefix == "blob/").then(|| self.host.elapsed());
        }
        Ok(page)
    }
}

impl ShortcutStore {
    pub(super) fn new(host: Host) -> Self {
        Self { shortcut: host.env.config.shortcut, host, memory: Mutex::default() }
    }

    fn create_version(
        &self,
        shortcut: Shortcut,
        version: &Version,
        timeout: Duration,
    ) -> Result<Created> {
        let (key, body) = (Version::key(version.number), version.encode());
        let (is_claim, bucket) = (self.host.epoch().is_none(), &self.host.env.bucket);
        if shortcut == Shortcut::VersionOverwritten {
            return self.host.put(&key, body, timeout).map(|()| Created::Now);
        }
        if shortcut == Shortcut::DeleteBeforeVersion && !is_claim {
            self.send_deferred(timeout)?;
            return Ok(self.defer(&key, Write::Create(body)));
        }
        let named_before = bucket.lock().named.clone();
        let created = self.host.create(&key, body, timeout)?;
        match (shortcut, created) {
            (Shortcut::ClaimBeforeSeal, _) => self.send_deferred(timeout)?,
            (Shortcut::VersionDeleted, Created::Now) if version.number > 2 => {
                self.host.delete(&Version::key(version.number - 2), timeout)?;
            }
            (Shortcut::SweepBeforeHorizon, Created::Now) if !is_claim => {
                let dropped = &named_before - &bucket.lock().named;
                for key in dropped.iter().filter(|key| key.starts_with(LogName::PREFIX)) {
                    self.host.delete(key, timeout)?;
                }
            }
            (Shortcut::LogNameReused, Created::Now) if is_claim => self.inherit_slots(version),
            (Shortcut::EpochNotWon, Created::Exists) if is_claim => {
                let other =
                    self.host.get(&key, None, timeout)?.and_then(|it| version_in(&key, &it));
                if other.is_some_and(|other| other.epoch == version.epoch) {
                    return Ok(Created::Now);
                }
            }
            (Shortcut::FileDeletedUnderReader, Created::Now) => {
                let dropped = &named_before - &bucket.lock().named;
                for key in dropped.iter().filter(|key| FileName::of_key(key).is_some()) {
                    self.host.delete(key, timeout)?;
                }
            }
            _ => {}
        }
        Ok(created)
    }

    fn create_seal(
        &self,
        shortcut: Shortcut,
        key: &str,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Created> {
        let is_release = self.host.epoch().is_some();
        self.memory.lock().has_released = is_release;
        match shortcut {
            Shortcut::ClaimBeforeSeal if !is_release => Ok(self.defer(key, Write::Create(body))),
            Shortcut::CleanSealBeforeServing if is_release => {
                self.host.create(key, Slot::Seal { is_clean: true }.encode(), timeout)
            }
            _ => self.host.create(key, body, timeout),
        }
    }

    fn create_frame(
        &self,
        shortcut: Shortcut,
        key: &str,
        body: &Bytes,
        timeout: Duration,
    ) -> Result<Created> {
        let began = self.host.elapsed();
        let created = self.host.create(key, body.clone(), timeout)?;
        if shortcut == Shortcut::BlobUploadedAfterCommit {
            self.send_deferred(timeout)?;
        }
        if created == Created::Now || self.host.env.bucket.lock().get(key).as_ref() == Some(body) {
            let mut memory = self.memory.lock();
            memory.next_slot = layout::number_of(key).map_or(0, |slot| slot + 1);
            memory.committed_at = Some(began);
        }
        Ok(created)
    }

    /// Reads the version at `key`, which is missing if no other node has claimed the store.
    fn confirm(
        &self,
        shortcut: Shortcut,
        epoch: u64,
        key: &str,
        timeout: Duration,
    ) -> Result<Option<Bytes>> {
        let stored = self.host.env.bucket.lock().get(key).and_then(|it| version_in(key, &it));
        if shortcut == Shortcut::ConfirmReadsTriedSlot && stored.is_some_and(|it| it.epoch <= epoch)
        {
            // A read of the audit. If it failed, no sweep would get as far as the tried slot.
            return self.host.get(key, None, timeout);
        }
        task::wait_until(|| self.needs_renewal());
        let seems_missing = match shortcut {
            Shortcut::SweepBlobsUnconfirmed => {
                self.memory.lock().listed_blobs_at == Some(self.host.elapsed())
            }
            Shortcut::ConfirmReadsTriedSlot => {
                let slot = LogName { epoch, id: self.host.id }.key(self.memory.lock().next_slot);
                self.host.get(&slot, None, timeout)?.is_none()
            }
            _ => false,
        };
        let version = if seems_missing { None } else { self.host.get(key, None, timeout)? };
        if version.is_none() {
            self.memory.lock().confirmed_at = Some(self.host.elapsed());
        }
        Ok(version)
    }

    /// Whether the sweep of `epoch` deletes an object because of the shortcut.
    fn is_swept_too(&self, shortcut: Shortcut, epoch: u64, Listed { key, len }: &Listed) -> bool {
        let Some(of_key) = layout::epoch_of(key) else {
            return shortcut == Shortcut::SweepInheritedBlobs
                && !self.memory.lock().uploaded.contains(key);
        };
        let (is_file, is_seal) = (FileName::of_key(key).is_some(), is_seal(key, *len));
        let is_unnamed = is_file && !self.host.env.bucket.lock().named.contains(key);
        match shortcut {
            Shortcut::SealDeleted => is_seal && of_key < epoch,
            Shortcut::SweepOwnFiles => is_unnamed && of_key == epoch,
            Shortcut::SweepInheritedFiles => is_unnamed && of_key < epoch,
            Shortcut::SweepLaterFiles => is_file && of_key > epoch,
            Shortcut::SweepLaterSlots => {
                key.starts_with(LogName::PREFIX) && !is_seal && of_key > epoch
            }
            _ => false,
        }
    }

    /// Gives the log of a claim the slots that are left of the log two epochs before it.
    fn inherit_slots(&self, claim: &Version) {
        let (log, bucket) =
            (LogName { epoch: claim.epoch, id: claim.owner }, &self.host.env.bucket);
        let slots = bucket.lock().list(LogName::PREFIX, "", Micros::MAX);
        for old in slots.iter().filter(|it| layout::epoch_of(&it.key) == claim.epoch.checked_sub(2))
        {
            let found = layout::number_of(&old.key).zip(bucket.lock().get(&old.key));
            let (slot, bytes) = found.expect("the slot is listed");
            self.host.apply(&log.key(slot), &Write::Create(bytes));
        }
    }

    /// Replaces the files that differ from `key` only in their epoch, with valid checksums.
    fn replace_in_other_epochs(&self, key: &str, body: &[u8]) -> Option<()> {
        let ((name, part), bucket) = (FileName::of_key(key)?, &self.host.env.bucket);
        let Version { store_id, epoch: newest, .. } = bucket.lock().newest.clone()?;
        let checked = Part::new(store_id, name, part).check(body);
        let pages = Pages { file_len: checked.file_len?, data: checked.data };
        for other in (1..=newest).filter_map(|epoch| FileName::new(&name.path(), epoch)) {
            if other != name && bucket.lock().get(&other.key(part)).is_some() {
                let object = Part::new(store_id, other, part).encode(&pages);
                self.host.apply(&other.key(part), &Write::Put(object.into()));
            }
        }
        Some(())
    }

    fn defer(&self, key: &str, write: Write) -> Created {
        self.memory.lock().deferred.push((key.to_owned(), write));
        Created::Now
    }

    fn send_deferred(&self, timeout: Duration) -> Result<()> {
        loop {
            let Some((key, write)) = self.memory.lock().deferred.first().cloned() else {
                return Ok(());
            };
            self.host.write(&key, &write, timeout)?;
            self.memory.lock().deferred.remove(0);
        }
    }
}

/// A body whose manifest says that the images have all groups of its log files.
fn with_log_covered(key: &str, bytes: Bytes) -> Bytes {
    let Ok(mut body) = Body::decode(key, &bytes) else { return bytes };
    for saved in &mut body.manifest.shards {
        saved.lsn = saved.lsn.max(body.last_lsn);
    }
    body.encode()
}
