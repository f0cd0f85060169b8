//! An object store can lose objects while no owner is running to notice it, for example to a
//! lifecycle rule. Without its newest manifest version or the end of its log, the next start would
//! fail or lack acknowledged writes.
//!
//! An owner keeps [`Copies`] of these objects on its disk. When that node starts again, this module
//! uploads those that the store has lost. Other files, such as segments, are uploaded later, by the
//! first *audit*, which checks the store for missing objects.
//!
//! A store that an operator has rolled back on purpose also lacks the newest objects, but must stay
//! as it is. The owner's heartbeat, an object that it keeps overwriting, tells the two cases apart:
//! after a rollback, the store has an older heartbeat than the local copy. If the heartbeat is lost
//! too, a manifest version is uploaded only if the operator creates the file [`UPLOAD_AGAIN`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use headwater_format::error::{Error, Kind, Result};
use headwater_format::names::{DIRS, STORE_CACHE, UPLOAD_AGAIN};

use crate::cache::BLOCK_DIR;
use crate::client::Client;
use crate::copies::{Copies, LOST_DIR};
use crate::layout::{Heartbeat, Slot, TailLog, Version};
use crate::{local, tail, versions};

/// Adds the advice to start the last owner, if `error` is about a lost or damaged object.
pub(crate) fn suggest_repair(mut error: Error) -> Error {
    if error.kind == Kind::Corrupt {
        error.detail += "; but first start the last owner, if that is another node: \
                         its data directory may repair the store";
    }
    error
}

/// The repairs of one start.
pub(crate) struct StartRepair {
    client: Arc<Client>,
    pub(crate) copies: Arc<Copies>,
    uploads: AtomicU64,
}

impl StartRepair {
    pub(crate) fn new(client: &Arc<Client>, copies: Copies) -> Self {
        Self { client: Arc::clone(client), copies: Arc::new(copies), uploads: AtomicU64::new(0) }
    }

    /// The number of objects that were uploaded again.
    pub(crate) fn uploads(&self) -> u64 {
        self.uploads.load(Ordering::Relaxed)
    }

    /// Like [`versions::newest`], after the upload of this directory's last version if the store
    /// has lost it. Only the store's heartbeats show that no other node has been the owner since.
    /// Without them, the operator has to confirm that with the file [`UPLOAD_AGAIN`].
    pub(crate) fn newest(&self) -> Result<Option<Version>> {
        let (client, disk) = (&*self.client, &self.copies.disk);
        let found = versions::newest(client);
        let confirmation = disk.open_if_exists(UPLOAD_AGAIN);
        let is_confirmed =
            confirmation.map_err(|e| Error::io(UPLOAD_AGAIN, "opening", e))?.is_some();
        let Some(own) = self.own_version()? else { return found };
        let key = Version::key(own.number);
        let is_lost = match &found {
            Ok(found) => found
                .as_ref()
                .is_none_or(|it| it.store_id == own.store_id && it.number < own.number),
            Err(error) => {
                error.kind == Kind::Corrupt && [&key, Version::PREFIX].contains(&&*error.at.path)
            }
        };
        let is_repaired = is_lost && (is_confirmed || self.has_last_heartbeat(own.epoch)?);
        if is_repaired {
            if let Some(heartbeat) = self.copies.heartbeat(own.epoch)?.filter(|_| is_confirmed) {
                client.put(&Heartbeat::key(own.epoch), &heartbeat.encode())?;
            }
            // A claim of another node may have got this number meanwhile.
            match versions::unless_unreadable(versions::create(client, &own))? {
                Some(_) => self.count_upload(&key),
                None => self.upload(&key, &own.encode())?,
            }
        }
        if is_confirmed && (is_repaired || found.is_ok()) {
            let removed = disk.remove(UPLOAD_AGAIN).and_then(|()| disk.sync_dir(""));
            removed.map_err(|e| Error::io(UPLOAD_AGAIN, "removing", e))?;
        }
        if is_repaired {
            return versions::newest(client);
        }
        if matches!(&found, Ok(Some(it)) if it.store_id == own.store_id && it.body != own.body) {
            self.report_discarded(&own)?;
        }
        found
    }

    /// Removes all data from the directory if `newest` has the files of a later owner. That data
    /// cannot repair the store any more, and no purge would reach it. Returns whether it is gone.
    pub(crate) fn clear_if_replaced(&self, newest: &Version) -> Result<bool> {
        let own_epoch = self.copies.version()?.map_or(0, |own| own.epoch);
        if newest.body.is_none_or(|body| body.epoch <= own_epoch) {
            return Ok(false);
        }
        if let Some(own) = self.own_version()?.filter(|own| own.store_id == newest.store_id) {
            self.report_discarded(&own)?;
        }
        for dir in DIRS.into_iter().chain([BLOCK_DIR]) {
            let cleared = local::clear(&*self.copies.disk, dir);
            cleared.map_err(|e| Error::io(dir, "clearing the cache", e))?;
        }
        self.copies.clear().map(|()| true)
    }

    /// The last version of this directory's last owner. That process may have ended between the
    /// creation of a version and its copy.
    fn own_version(&self) -> Result<Option<Version>> {
        let Some(mut own) = self.copies.version()? else { return Ok(None) };
        loop {
            match versions::unless_unreadable(versions::read(&self.client, own.number + 1))? {
                Some(Some(next)) if next.owner == own.owner => own = next,
                _ => return Ok(Some(own)),
            }
        }
    }

    /// Logs it if the store has gone on without commits of `own`, and keeps the last of them.
    fn report_discarded(&self, own: &Version) -> Result<()> {
        if !versions::is_stored(&self.client, own)? {
            tracing::warn!(
                key = Version::key(own.number),
                "the object store lacks the last state of this directory, as after a rollback"
            );
            return Ok(());
        }
        let Some(log) = own.tail.last() else { return Ok(()) };
        let copied = self.copies.slots(log.name)?;
        let Some(end) = tail::first_seal(&self.client, log.name, &copied)? else { return Ok(()) };
        let lost = (end..).map_while(|slot| self.slot(log.name.key(slot)).transpose());
        let lost: Vec<_> = lost.map(|slot| Ok(slot?.0)).collect::<Result<_>>()?;
        if !lost.is_empty() {
            self.copies.set_aside(&lost)?;
            tracing::error!(
                slots = lost.len(),
                "the object store has lost acknowledged commits, and another node has gone on \
                 without them; their copies are in {STORE_CACHE}/{LOST_DIR}"
            );
        }
        Ok(())
    }

    /// Uploads the last slots of this directory's log, if the store has lost them and no owner has
    /// continued without them. `claim` is not created yet, and its tail has only sealed logs.
    pub(crate) fn extend_tail(&self, claim: &mut Version) -> Result<()> {
        let Some(own) = self.own_version()?.filter(|own| own.body == claim.body) else {
            return Ok(());
        };
        let Some((&log, earlier)) = own.tail.split_last() else { return Ok(()) };
        let end = match claim.tail.strip_prefix(earlier) {
            Some([]) => log.first,
            Some(&[TailLog { name, end: Some(end), .. }]) if name == log.name => end,
            _ => return Ok(()),
        };
        let mut lost = (end..).map_while(|slot| self.slot(log.name.key(slot)).transpose());
        let Some((first_key, first)) = lost.next().transpose()? else { return Ok(()) };
        if !versions::is_stored(&self.client, &own)? || self.has_older_heartbeat(own.epoch)? {
            return Ok(());
        }
        lost.try_for_each(|lost| lost.and_then(|(key, slot)| self.upload(&key, &slot)))?;
        // This replaces the seal. Its only purpose was to stop a process that has ended.
        self.upload(&first_key, &first)?;
        let end = tail::seal(&self.client, log)?.slot;
        claim.tail = [earlier, &[TailLog { end: Some(end), ..log }]].concat();
        Ok(())
    }

    /// Like [`Client::require`]. If the object is missing or damaged, it uploads the copy.
    pub(crate) fn require<T>(&self, key: &str, decode: impl Fn(Bytes) -> Result<T>) -> Result<T> {
        let damage = match self.client.require(key, None, &decode) {
            Err(error) if error.kind == Kind::Corrupt => error,
            result => return result,
        };
        let copy = self.copies.read(key)?.and_then(|copy| Some((decode(copy.clone()).ok()?, copy)));
        let (decoded, copy) = copy.ok_or(damage)?;
        self.upload(key, &copy).map(|()| decoded)
    }

    fn slot(&self, key: String) -> Result<Option<(String, Bytes)>> {
        let Some(copy) = self.copies.read(&key)? else { return Ok(None) };
        Ok(matches!(Slot::decode(&key, &copy), Ok(Slot::Frames { .. })).then_some((key, copy)))
    }

    fn upload(&self, key: &str, copy: &Bytes) -> Result<()> {
        self.client.put(key, copy).map(|()| self.count_upload(key))
    }

    fn count_upload(&self, key: &str) {
        if self.uploads.fetch_add(1, Ordering::Relaxed) == 0 {
            tracing::error!(key, "the object store has lost objects; uploading them again");
        }
    }

    /// Whether the newest heartbeat in the store is the last one of this directory. The process may
    /// have ended between the upload of a heartbeat and its copy.
    fn has_last_heartbeat(&self, epoch: u64) -> Result<bool> {
        let is_last = versions::later_epoch(&self.client, epoch)?.is_none();
        let both = versions::heartbeat(&self.client, epoch)?.zip(self.copies.heartbeat(epoch)?);
        Ok(is_last && both.is_some_and(|(it, copy)| it == copy || it.count == copy.count + 1))
    }

    fn has_older_heartbeat(&self, epoch: u64) -> Result<bool> {
        let both = versions::heartbeat(&self.client, epoch)?.zip(self.copies.heartbeat(epoch)?);
        Ok(both.is_some_and(|(stored, copy)| stored.count < copy.count))
    }
}
