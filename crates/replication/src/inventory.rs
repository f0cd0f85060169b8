//! The inventory: the frames and complete files of a data directory, and which of them the store
//! has.
//!
//! Each commit takes its lock. So whoever needs all files or blobs reads them a page at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use headwater_core::ids::{BlobId, Lsn, WallTime};
use headwater_format::footer::Summary;
use headwater_format::log_file;

use crate::file_set::{Changes, FileId, FileSet};
use crate::layout::{FileName, StoredFile};
use crate::log::LogEnd;

/// The most bytes and the most files that stay on the disk only for their upload.
const HELD_BYTES_MAX: u64 = 256 << 20;
const HELD_FILES_MAX: usize = 10_000;

/// The most files or blobs that are read under the lock at a time.
pub(crate) const PAGE_FILES: usize = 1_000;

/// A blob, with the lengths of its objects if those are known.
pub(crate) type StoredBlob = (BlobId, Arc<[u32]>);

/// Maps with a text as their key are by the path in the data directory.
#[derive(Default)]
pub(crate) struct Inventory {
    /// The end of the local log.
    pub(crate) end: LogEnd,
    /// The frames that this process has written, by their log file.
    pub(crate) frames: BTreeMap<String, FrameRange>,
    /// The files for the next manifest version. `None` until the data directory is open.
    pub(crate) file_set: Option<Arc<FileSet>>,
    /// Those of them that the store lacks.
    unsent: UploadQueue,
    /// See [`crate::disk::PinnedSet`]: the set, and the paths whose removal it has delayed.
    pub(crate) pinned_set: Option<(Arc<FileSet>, Vec<String>)>,
    /// Files that should be uploaded though no manifest names them.
    pub(crate) queued: UploadQueue,
    /// The end of the frames that a replica has, as [`LogEnd::bytes`] counts.
    pub(crate) shipped: u64,
    /// Blobs and log files that the data directory has removed before their batch. They stay until
    /// then, so that each moment can be restored. `None` for an owner, and while the store is away.
    pub(crate) held: Option<UploadQueue>,
    /// The files whose upload has begun but not ended. The store may have some of their parts.
    pub(crate) partial: BTreeMap<String, StoredFile>,
    /// The files in the store, except for blobs.
    stored: BTreeMap<FileId, StoredFile>,
    /// The blobs in use that the store has, with the lengths of their objects if those are known.
    pub(crate) blobs: BTreeMap<BlobId, Arc<[u32]>>,
    /// The blobs that were removed while somebody reads the pages of all blobs.
    pub(crate) removed_blobs: Option<Vec<StoredBlob>>,
    /// The last of the earlier epochs whose files this process has used.
    inherited_epoch: u64,
    /// The files of those epochs that this process has removed.
    removed_inherited: BTreeSet<FileName>,
    /// The blobs that this process has used, until the sweep has listed the others.
    pub(crate) known_blobs: Option<BTreeSet<BlobId>>,
}

/// Files that wait for their upload.
#[derive(Default)]
pub(crate) struct UploadQueue {
    lens: BTreeMap<String, u64>,
    bytes: u64,
}

/// The frames in one log file.
#[derive(Debug, Clone)]
pub(crate) struct FrameRange {
    /// The group before the first one.
    pub(crate) after: Lsn,
    /// Their position among the bytes that [`LogEnd::bytes`] counts.
    pub(crate) bytes: Range<u64>,
}

impl Inventory {
    pub(crate) fn new() -> Self {
        Self { known_blobs: Some(BTreeSet::new()), ..Self::default() }
    }

    /// Adds a frame of `len` bytes.
    pub(crate) fn add_frame(&mut self, summary: &Summary, len: u64) {
        let LogEnd { lsn: after, file, bytes: start, .. } = self.end;
        if file != summary.no {
            let frames = FrameRange { after, bytes: start..start };
            self.frames.insert(log_file::path(summary.no), frames);
        }
        if let Some(mut newest) = self.frames.last_entry() {
            newest.get_mut().bytes.end += len;
        }
        self.end =
            LogEnd { lsn: summary.last_lsn, file: summary.no, bytes: start + len, ..self.end };
    }

    /// Makes `file_set` the newest set at the time `at`. It differs from the last one by `changes`.
    pub(crate) fn set_files(&mut self, file_set: FileSet, changes: &Changes, at: WallTime) {
        for id in &changes.removed {
            self.unsent.remove(&id.path());
        }
        for (id, len) in changes.added.iter().filter(|(id, _)| !self.stored.contains_key(id)) {
            self.unsent.insert(id.path(), *len);
        }
        self.end.lsn = self.end.lsn.max(file_set.needs);
        let number = self.file_sets() + 1;
        self.file_set = Some(Arc::new(FileSet { number, needs: self.end.lsn, at, ..file_set }));
    }

    /// The number of the newest set of files, or 0.
    pub(crate) fn file_sets(&self) -> u64 {
        self.file_set.as_ref().map_or(0, |file_set| file_set.number)
    }

    /// The position of the first frame in the log file that begins after group `lsn`.
    pub(crate) fn file_after(&self, lsn: Lsn) -> Option<u64> {
        self.frames.values().find(|frames| frames.after == lsn).map(|frames| frames.bytes.start)
    }

    /// Adds a file that the store has.
    pub(crate) fn add_stored(&mut self, file: StoredFile) {
        let path = file.name.path();
        self.queued.remove(&path);
        self.unsent.remove(&path);
        self.partial.remove(&path);
        match file.name {
            FileName::Blob(id) => drop(self.blobs.insert(id, file.object_lens)),
            name => self.stored.extend(FileId::of(name).map(|id| (id, file))),
        }
    }

    /// A file that is in the store.
    pub(crate) fn stored(&self, id: FileId) -> Option<&StoredFile> {
        self.stored.get(&id)
    }

    pub(crate) fn segment_count(&self) -> usize {
        self.file_set.as_ref().map_or(0, |file_set| file_set.manifest.segments.len())
    }

    /// The first page of the files in `range` that are in the store.
    pub(crate) fn stored_page(&self, range: impl RangeBounds<FileId>) -> Vec<(FileId, StoredFile)> {
        self.stored.range(range).take(PAGE_FILES).map(|(id, file)| (*id, file.clone())).collect()
    }

    /// A page of the blobs in use.
    pub(crate) fn blob_page(&self, from: Bound<BlobId>) -> Vec<StoredBlob> {
        let blobs = self.blobs.range((from, Bound::Unbounded));
        blobs.take(PAGE_FILES).map(|(id, lens)| (*id, Arc::clone(lens))).collect()
    }

    /// Removes a file other than a blob, and returns it if the store has it.
    pub(crate) fn remove_stored(&mut self, path: &str) -> Option<StoredFile> {
        let file = self.stored.remove(&FileId::of_path(path)?)?;
        if file.name.epoch() <= self.inherited_epoch {
            self.removed_inherited.insert(file.name);
        }
        Some(file)
    }

    pub(crate) fn remove_blob(&mut self, id: BlobId) {
        let blob = self.blobs.remove_entry(&id);
        if let Some(removed) = &mut self.removed_blobs {
            removed.extend(blob);
        }
    }

    /// Whether this process has ever used this file of an earlier epoch.
    pub(crate) fn has_inherited(&self, name: FileName) -> bool {
        self.has_stored(name) || self.removed_inherited.contains(&name)
    }

    /// Adds a file that an earlier epoch has stored. The length of a blob may be 0 for unknown.
    pub(crate) fn inherit(&mut self, file: StoredFile) {
        match file.name {
            FileName::Blob(id) => self.keep_blob(id),
            name => self.inherited_epoch = self.inherited_epoch.max(name.epoch()),
        }
        self.add_stored(file);
    }

    /// Adds the blobs that earlier epochs have stored. Sorted ones are added many times faster.
    pub(crate) fn inherit_blobs(&mut self, mut ids: Vec<BlobId>) {
        ids.sort_unstable();
        self.blobs.append(&mut ids.iter().map(|id| (*id, Arc::default())).collect());
        if let Some(known) = &mut self.known_blobs {
            known.append(&mut ids.into_iter().collect());
        }
    }

    /// Replaces what is known about the objects of a file, if it is still in use.
    pub(crate) fn update(&mut self, file: StoredFile) {
        if self.has_stored(file.name) {
            self.add_stored(file);
        }
    }

    /// Protects a blob from the sweep.
    pub(crate) fn keep_blob(&mut self, id: BlobId) {
        if let Some(known) = &mut self.known_blobs {
            known.insert(id);
        }
    }

    /// Whether a file is in use, and was uploaded.
    pub(crate) fn has_stored(&self, name: FileName) -> bool {
        match name {
            FileName::Blob(id) => self.blobs.contains_key(&id),
            _ => FileId::of(name)
                .and_then(|id| self.stored(id))
                .is_some_and(|file| file.name == name),
        }
    }

    /// Holds a file for the next batch instead of its removal, if the limits allow that. Blobs of
    /// earlier runs are queued without a length, and may be incomplete.
    pub(crate) fn hold(&mut self, path: &str) -> bool {
        let frames = self.frames.get(path).map(|frames| &frames.bytes);
        let unsent = frames.filter(|it| it.end > self.shipped).map(|it| it.end - it.start);
        let len = unsent.or(self.queued.len_of(path)).filter(|len| *len > 0);
        let (Some(held), Some(len)) = (&mut self.held, len) else { return false };
        let fits = held.bytes + len <= HELD_BYTES_MAX && held.lens.len() < HELD_FILES_MAX;
        if fits {
            held.insert(path.to_owned(), len);
        }
        fits
    }

    /// The bytes of the complete files that are not uploaded yet.
    pub(crate) fn unsent_bytes(&self) -> u64 {
        self.unsent.bytes + self.queued.bytes
    }
}

impl FrameRange {
    /// The position of `bytes` in the log file.
    pub(crate) fn in_file(&self, bytes: &Range<u64>) -> Range<u64> {
        let at = |byte| log_file::HEADER_BYTES + byte - self.bytes.start;
        at(bytes.start)..at(bytes.end)
    }
}

impl UploadQueue {
    pub(crate) fn paths(&self) -> impl ExactSizeIterator<Item = &String> {
        self.lens.keys()
    }

    pub(crate) fn insert(&mut self, path: String, len: u64) {
        self.bytes = self.bytes + len - self.lens.insert(path, len).unwrap_or(0);
    }

    pub(crate) fn len_of(&self, path: &str) -> Option<u64> {
        self.lens.get(path).copied()
    }

    /// Returns whether the file was queued.
    pub(crate) fn remove(&mut self, path: &str) -> bool {
        self.lens.remove(path).inspect(|len| self.bytes -= len).is_some()
    }
}
