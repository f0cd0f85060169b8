//! Local copies of the objects that the cache of blocks lacks: an owner's newest manifest version,
//! its body and segment lists, the slots of its tail, and the heartbeat. With them, a start repairs
//! a store that has lost objects while no owner could notice it. See `start_repair.rs`.
//!
//! An object is copied after the store has confirmed it. Copies are not synced, and their decoders
//! check them. So a failed write only makes a copy missing. A failed read does the same with a
//! warning, because the store rarely needs a copy. Only a lack of descriptors is an error.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use headwater_format::disk::{Disk, read_exactly};
use headwater_format::error::{Error, Result};

use crate::layout::{self, BodyName, Heartbeat, ListRef, LogName, Version};
use crate::settings::Settings;

const DIR: &str = "copy";

/// The directory for copies of commits that the store has lost for good. Nothing removes them.
pub(crate) const LOST_DIR: &str = "lost";

/// The copies, one file each.
pub(crate) struct Copies {
    pub(crate) disk: Arc<dyn Disk>,
    free_bytes_min: u64,
    has_warned: AtomicBool,
}

impl Copies {
    pub(crate) fn new(disk: Arc<dyn Disk>, settings: &Settings) -> Self {
        // The copies are more important than cached blocks, but less than the log.
        Self {
            disk,
            free_bytes_min: settings.free_bytes_min / 2,
            has_warned: AtomicBool::new(false),
        }
    }

    /// Adds or replaces a copy, if there is space for it.
    pub(crate) fn save(&self, key: &str, object: &[u8]) {
        let (path, needed) = (path(key), self.free_bytes_min.saturating_add(object.len() as u64));
        drop(self.disk.remove(&path));
        if self.disk.available().is_ok_and(|free| free >= needed) {
            drop(self.disk.create(&path).and_then(|file| file.write_at(object, 0)));
        }
    }

    /// The copy of an object. It is not checked.
    pub(crate) fn read(&self, key: &str) -> Result<Option<Bytes>> {
        let path = path(key);
        let read = || match self.disk.open_if_exists(&path)? {
            Some(file) => read_exactly(&*file, 0, file.len()?),
            None => Ok(None),
        };
        let copy = read().map_err(|e| Error::io(&path, "reading the cache", e));
        Ok(self.or_missing(copy)?.map(Bytes::from))
    }

    /// The last version that an owner has copied completely.
    pub(crate) fn version(&self) -> Result<Option<Version>> {
        let keys =
            self.or_missing(self.keys().map_err(|e| Error::io(DIR, "listing the cache", e)))?;
        let mut versions = Vec::new();
        for key in keys.iter().filter(|key| key.starts_with(Version::PREFIX)) {
            let copy = layout::number_of(key).zip(self.read(key)?);
            versions.extend(copy.and_then(|(number, copy)| Version::decode(number, &copy).ok()));
        }
        Ok(versions.into_iter().max_by_key(|version| version.number))
    }

    pub(crate) fn heartbeat(&self, epoch: u64) -> Result<Option<Heartbeat>> {
        let key = Heartbeat::key(epoch);
        Ok(self.read(&key)?.and_then(|copy| Heartbeat::decode(&key, &copy).ok()))
    }

    /// Copies `version`, whose body names `lists`, and removes the copies that it does not need.
    pub(crate) fn set_version(&self, version: &Version, lists: &[ListRef]) {
        let mut needed: BTreeSet<_> = lists.iter().map(|list| list.name.key()).collect();
        needed.extend([Version::key(version.number), Heartbeat::key(version.epoch)]);
        needed.extend(version.body.map(BodyName::key));
        drop(self.disk.create_dir(DIR));
        self.save(&Version::key(version.number), &version.encode());
        let is_in_tail = |key: &str| {
            let Some(slot) = layout::number_of(key) else { return false };
            version.tail.iter().any(|log| slot >= log.first && log.name.key(slot) == key)
        };
        // After an error, the next version removes them.
        for key in self.keys().unwrap_or_default() {
            if !is_in_tail(&key) && !needed.contains(&key) {
                drop(self.disk.remove(&path(&key)));
            }
        }
    }

    /// The slots of `log` that have a copy.
    pub(crate) fn slots(&self, log: LogName) -> Result<Vec<u64>> {
        let keys = self.or_missing(self.keys().map_err(|e| Error::io(DIR, "listing", e)))?;
        let prefix = log.prefix();
        Ok(keys.iter().filter_map(|key| layout::number_of(key.strip_prefix(&prefix)?)).collect())
    }

    /// Removes the copies of slots if the disk is short of space.
    pub(crate) fn trim(&self) {
        if self.disk.available().is_ok_and(|free| free < self.free_bytes_min) {
            self.remove_slots();
        }
    }

    /// Removes the copies of slots.
    pub(crate) fn remove_slots(&self) {
        let keys = self.keys().unwrap_or_default();
        let slots = keys.into_iter().filter(|key| key.starts_with(LogName::PREFIX));
        slots.for_each(|key| drop(self.disk.remove(&path(&key))));
    }

    /// Moves copies to [`LOST_DIR`].
    pub(crate) fn set_aside(&self, keys: &[String]) -> Result<()> {
        let rename =
            |key: &String| self.disk.rename(&path(key), &path(key).replacen(DIR, LOST_DIR, 1));
        let moved = self.disk.create_dir(LOST_DIR).and_then(|()| keys.iter().try_for_each(rename));
        moved.map_err(|e| Error::io(LOST_DIR, "keeping lost commits", e))
    }

    /// Durably removes the copies of versions, bodies and slots.
    pub(crate) fn clear(&self) -> Result<()> {
        let clear = || {
            self.disk.create_dir(DIR)?;
            // The heartbeat may be replaced meanwhile.
            let mut old =
                self.keys()?.into_iter().filter(|key| !key.starts_with(Heartbeat::PREFIX));
            old.try_for_each(|key| self.disk.remove(&path(&key)))?;
            self.disk.sync_dir(DIR)
        };
        clear().map_err(|e| Error::io(DIR, "clearing the cache", e))
    }

    /// Goes on without copies that cannot be read.
    fn or_missing<T: Default>(&self, read: Result<T>) -> Result<T> {
        match read {
            Err(error) if !error.lacks_descriptors() => {
                if !self.has_warned.swap(true, Ordering::Relaxed) {
                    tracing::warn!(%error, "an unreadable copy cannot repair the object store");
                }
                Ok(T::default())
            }
            read => read,
        }
    }

    fn keys(&self) -> io::Result<Vec<String>> {
        Ok(self.disk.list_if_exists(DIR)?.iter().map(|name| name.replace('.', "/")).collect())
    }
}

fn path(key: &str) -> String {
    format!("{DIR}/{}", key.replace('/', "."))
}
