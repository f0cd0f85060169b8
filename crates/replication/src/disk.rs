//! The disk of a data directory whose files are also in the store.
//!
//! With a cache, the store is the primary copy: a local file is removed after its upload, reads go
//! through the cache, and nothing is synced. Without one, all files stay local. In both cases,
//! removing a file schedules the deletion of its objects.

mod file;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::ops::{Bound, Range};
use std::sync::{Arc, Weak};

use headwater_format::disk::{Disk, DiskFile};
use headwater_format::error::Result;
use headwater_storage::Downloads;
use parking_lot::Mutex;

use self::file::{Content, TieredFile};
use crate::cache::{Cache, FilePages};
use crate::client::Client;
use crate::clock::Clock;
use crate::file_set::{FileId, FileSet};
use crate::garbage::{Garbage, GarbageQueue};
use crate::inventory::{Inventory, StoredBlob, UploadQueue};
use crate::layout::{FileName, StoredFile};

/// The smallest number of entries at which closed files are removed from the table of open ones.
const PRUNE_AT_MIN: usize = 64;

/// A local disk together with the store. Locks are taken in the order of the fields.
pub(crate) struct TieredDisk {
    pub(crate) local: Arc<dyn Disk>,
    pub(crate) cache: Option<Arc<Cache>>,
    /// Held by [`Self::with_blobs`].
    reading_blobs: Mutex<()>,
    open: Mutex<OpenFiles>,
    pub(crate) inventory: Mutex<Inventory>,
    pins: Mutex<BTreeMap<String, Pin>>,
    pub(crate) garbage: GarbageQueue,
    /// Without a cache: the log files of this run, as far as the data directory has them open.
    open_logs: Mutex<BTreeMap<String, Weak<dyn DiskFile>>>,
}

/// All users of a file share one handle, which switches to the store after the upload.
#[derive(Default)]
struct OpenFiles {
    by_path: BTreeMap<String, Weak<TieredFile>>,
    prune_at: usize,
}

#[derive(Default)]
struct Pin {
    count: usize,
    is_removed: bool,
}

/// Delays the removal of a file until it is dropped, so that an upload gets a consistent state.
pub(crate) struct Pinned<'a> {
    disk: &'a TieredDisk,
    pub(crate) path: String,
}

/// Delays the removal of all files of a set until it is dropped. So they can be looked up one by
/// one, between commits.
pub(crate) struct PinnedSet<'a> {
    disk: &'a TieredDisk,
    pub(crate) file_set: Arc<FileSet>,
}

impl TieredDisk {
    pub(crate) fn new(client: &Arc<Client>, local: Arc<dyn Disk>, cache: Option<Cache>) -> Self {
        Self {
            local,
            cache: cache.map(Arc::new),
            reading_blobs: Mutex::default(),
            open: Mutex::default(),
            inventory: Mutex::new(Inventory::new()),
            pins: Mutex::default(),
            garbage: GarbageQueue::new(Arc::clone(client)),
            open_logs: Mutex::default(),
        }
    }

    /// A local log file. One that is still open is found even if somebody has deleted it, so that
    /// its last commits reach the replica.
    pub(crate) fn open_log(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let open = self.open_logs.lock().get(path).and_then(Weak::upgrade);
        open.map_or_else(|| self.local.open(path), Ok)
    }

    fn create_without_cache(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = self.local.create(path)?;
        if let Some(FileId::Log(_)) = FileId::of_path(path) {
            let mut open_logs = self.open_logs.lock();
            open_logs.retain(|_, log| log.strong_count() > 0);
            open_logs.insert(path.to_owned(), Arc::downgrade(&file));
        }
        Ok(file)
    }

    /// Pins files. The caller holds the lock of the inventory in which it has found them, and
    /// releases it before it drops the result.
    pub(crate) fn pin<'a>(&self, paths: impl Iterator<Item = &'a String>) -> Vec<Pinned<'_>> {
        let mut pins = self.pins.lock();
        let pin = |path: &String| {
            pins.entry(path.clone()).or_default().count += 1;
            Pinned { disk: self, path: path.clone() }
        };
        paths.map(pin).collect()
    }

    /// Pins the newest set of files, if it `is_wanted`. Only one set may be pinned at a time.
    pub(crate) fn pin_set(
        &self,
        is_wanted: impl FnOnce(&Arc<FileSet>) -> bool,
    ) -> Option<PinnedSet<'_>> {
        let mut inventory = self.inventory.lock();
        let file_set = inventory.file_set.clone().filter(is_wanted)?;
        inventory.pinned_set = Some((Arc::clone(&file_set), Vec::new()));
        Some(PinnedSet { disk: self, file_set })
    }

    /// Makes `file_set` the newest set. Calls must not overlap.
    pub(crate) fn set_files(&self, file_set: FileSet, clock: &dyn Clock) {
        let before = self.inventory.lock().file_set.clone();
        let changes = file_set.changes_since(before.as_deref());
        let at = clock.wall_time();
        self.inventory.lock().set_files(file_set, &changes, at);
    }

    /// Calls `read`, and returns its result with the blobs that were in use at that moment. Some
    /// later blobs may be among them.
    pub(crate) fn with_blobs<T>(&self, read: impl FnOnce(&Inventory) -> T) -> (T, Vec<StoredBlob>) {
        let _reading = self.reading_blobs.lock();
        let mut inventory = self.inventory.lock();
        inventory.removed_blobs = Some(Vec::new());
        let result = read(&inventory);
        let mut page = inventory.blob_page(Bound::Unbounded);
        drop(inventory);
        let mut blobs = Vec::new();
        while let Some(&(last, _)) = page.last() {
            blobs.append(&mut page);
            page = self.inventory.lock().blob_page(Bound::Excluded(last));
        }
        let removed = self.inventory.lock().removed_blobs.take();
        blobs.extend(removed.unwrap_or_default());
        blobs.sort_by_key(|(id, _)| *id);
        blobs.dedup_by_key(|(id, _)| *id);
        (result, blobs)
    }

    /// Records the upload of a file. With a cache, this removes the local file.
    pub(crate) fn uploaded(&self, file: &StoredFile) {
        let (path, open) = (file.name.path(), self.open.lock());
        self.inventory.lock().add_stored(file.clone());
        if let Some(cache) = &self.cache {
            if let Some(handle) = open.get(&path) {
                handle.replace(Content::stored(cache, file.name, Some(file.len)));
            }
            // If this fails, the file stays until it is unused.
            drop(self.local.remove(&path));
        }
    }

    /// Removes the held files that are uploaded. If the store is away, it removes all of them, and
    /// no further ones are held.
    pub(crate) fn release_held(&self, is_store_away: bool) {
        let next = (!is_store_away).then(UploadQueue::default);
        let held = std::mem::replace(&mut self.inventory.lock().held, next);
        // If a removal fails, the next start removes the file.
        held.iter().flat_map(UploadQueue::paths).for_each(|path| drop(self.remove(path)));
    }

    /// Whether a file that the data directory has removed stays for an upload.
    pub(crate) fn delays_removal(&self) -> bool {
        let inventory = self.inventory.lock();
        inventory.held.as_ref().is_some_and(|held| held.paths().len() > 0)
            || self.pins.lock().values().any(|pin| pin.is_removed)
    }

    /// Whether a reader has the file open. Unlike a local file, a deleted object is gone for it.
    pub(crate) fn is_open(&self, name: FileName) -> bool {
        self.open.lock().get(&name.path()).is_some()
    }

    /// The pages with `bytes` of a file. `None` unless it is read from the store.
    fn stored_pages(&self, path: &str, bytes: &Range<u64>) -> Option<FilePages> {
        self.stored(path).map(|file| FilePages::with(file.name, file.len, bytes))
    }

    fn stored(&self, path: &str) -> Option<StoredFile> {
        let id = FileId::of_path(path)?;
        self.inventory.lock().stored(id).cloned()
    }

    fn content(&self, cache: &Arc<Cache>, path: &str) -> io::Result<Content> {
        if let Some(file) = self.stored(path) {
            return Ok(Content::stored(cache, file.name, Some(file.len)));
        }
        match FileName::of_blob(path) {
            Some(name) => Ok(Content::stored(cache, name, None)),
            None => self.local.open(path).map(Content::Local),
        }
    }
}

impl Disk for TieredDisk {
    fn create(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let Some(cache) = &self.cache else { return self.create_without_cache(path) };
        cache.trim();
        let file = self.local.create(path)?;
        Ok(self.open.lock().insert(path, Content::Local(file)))
    }

    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let Some(cache) = &self.cache else { return self.local.open(path) };
        let mut open = self.open.lock();
        match open.get(path) {
            Some(file) => Ok(file),
            None => Ok(open.insert(path, self.content(cache, path)?)),
        }
    }

    /// Blobs that are only in the store are not listed. The sweep finds the unused ones.
    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let mut names = self.local.list(dir)?;
        if let Some([lowest, highest]) = FileId::bounds_of(dir) {
            let mut page = self.inventory.lock().stored_page(lowest..=highest);
            while let Some(&(last, _)) = page.last() {
                names.extend(page.iter().map(|(id, _)| id.path().split_off(dir.len() + 1)));
                let rest = (Bound::Excluded(last), Bound::Included(highest));
                page = self.inventory.lock().stored_page(rest);
            }
        }
        names.sort();
        names.dedup();
        Ok(names)
    }

    /// With a cache, a file that the store has needs no local one.
    fn is_deleted(&self, path: &str) -> bool {
        self.local.is_deleted(path) && (self.cache.is_none() || self.stored(path).is_none())
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        self.local.create_dir(dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.local.rename(from, to)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        let mut inventory = self.inventory.lock();
        if let Some((file_set, delayed)) = &mut inventory.pinned_set
            && FileName::new(path, 0).is_some_and(|name| file_set.contains(name))
        {
            delayed.push(path.to_owned());
            return Ok(());
        }
        if let Some(pin) = self.pins.lock().get_mut(path) {
            pin.is_removed = true;
            return Ok(());
        }
        if inventory.hold(path) {
            return Ok(());
        }
        inventory.frames.remove(path);
        let is_from_earlier_run = inventory.queued.len_of(path) == Some(0);
        let (is_unsent, partial) = (inventory.queued.remove(path), inventory.partial.remove(path));
        let garbage = match FileName::of_blob(path) {
            Some(name @ FileName::Blob(id)) => {
                inventory.remove_blob(id);
                inventory.end.skipped_blobs += u64::from(is_unsent);
                // An earlier run may have uploaded some or all of its parts.
                let len = || self.local.open(path).and_then(|file| file.len()).unwrap_or(0);
                let earlier = is_from_earlier_run.then(|| StoredFile::new(name, len()));
                let blob = partial.or(earlier).or((!is_unsent).then(|| StoredFile::new(name, 0)));
                blob.map(|blob| Garbage::Blob(blob, inventory.end.lsn))
            }
            _ => inventory.remove_stored(path).or(partial).map(Garbage::File),
        };
        drop(inventory);
        let Some(garbage) = garbage else { return self.local.remove(path) };
        self.garbage.push(garbage);
        match self.local.remove(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        if self.cache.is_some() { Ok(()) } else { self.local.sync_dir(dir) }
    }

    /// If space is short, cached blocks are evicted before a write is refused.
    fn available(&self) -> io::Result<u64> {
        if let Some(cache) = &self.cache {
            cache.trim();
        }
        self.local.available()
    }

    fn capacity(&self) -> io::Result<u64> {
        self.local.capacity()
    }

    fn copies_on_write(&self) -> bool {
        self.local.copies_on_write()
    }
}

impl Downloads for TieredDisk {
    fn is_local(&self, path: &str, bytes: &Range<u64>) -> bool {
        let stored = self.cache.as_ref().zip(self.stored_pages(path, bytes));
        stored.is_none_or(|(cache, pages)| cache.contains(&pages))
    }

    fn budget(&self) -> Result<u64> {
        self.cache.as_ref().map_or(Ok(0), |cache| cache.check_download().map(|()| cache.budget()))
    }

    fn prefetch(&self, ranges: &[(String, Range<u64>)]) -> Result<()> {
        let stored = ranges.iter().filter_map(|(path, bytes)| self.stored_pages(path, bytes));
        self.cache.as_ref().map_or(Ok(()), |cache| cache.prefetch(stored))
    }
}

impl OpenFiles {
    fn get(&self, path: &str) -> Option<Arc<TieredFile>> {
        self.by_path.get(path)?.upgrade()
    }

    fn insert(&mut self, path: &str, content: Content) -> Arc<TieredFile> {
        if self.by_path.len() >= self.prune_at {
            self.by_path.retain(|_, file| file.strong_count() > 0);
            self.prune_at = PRUNE_AT_MIN.max(2 * self.by_path.len());
        }
        let file = Arc::new(TieredFile::new(content));
        self.by_path.insert(path.to_owned(), Arc::downgrade(&file));
        file
    }
}

impl<'a> PinnedSet<'a> {
    /// Returns those of the files `ids` that the store has, and pins the others.
    pub(crate) fn look_up(
        self,
        ids: impl Iterator<Item = FileId>,
    ) -> (Vec<StoredFile>, Vec<Pinned<'a>>) {
        let mut stored = Vec::new();
        let mut missing = Vec::new();
        for id in ids {
            let file = self.disk.inventory.lock().stored(id).cloned();
            match file {
                Some(file) => stored.push(file),
                None => missing.extend(self.disk.pin([id.path()].iter())),
            }
        }
        (stored, missing)
    }
}

impl Drop for PinnedSet<'_> {
    fn drop(&mut self) {
        let pinned = self.disk.inventory.lock().pinned_set.take();
        for path in pinned.into_iter().flat_map(|(_, delayed)| delayed) {
            // If this fails, the next start removes the file.
            drop(self.disk.remove(&path));
        }
    }
}

impl Drop for Pinned<'_> {
    fn drop(&mut self) {
        let (path, mut pins) = (&self.path, self.disk.pins.lock());
        let pin = pins.get_mut(path).expect("a pin stays while it is counted");
        pin.count -= 1;
        if pin.count == 0 && pins.remove(path).is_some_and(|pin| pin.is_removed) {
            drop(pins);
            // If this fails, the next start removes the file.
            drop(self.disk.remove(path));
        }
    }
}
