//! The inventory: the frames and complete files of a data directory, and which of them the store
//! has.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use headwater_core::ids::Lsn;
use headwater_format::footer::Summary;
use headwater_format::log_file::{self, FileNo};
use headwater_format::manifest::{IndexedFile, Manifest};
use headwater_format::{checkpoint, segment};

use crate::layout::{FileName, StoredFile};
use crate::log::LogEnd;

/// All maps are by the path in the data directory.
#[derive(Default)]
pub(crate) struct Inventory {
    /// The end of the local log.
    pub(crate) end: LogEnd,
    /// The frames that this process has written, by their log file.
    pub(crate) frames: BTreeMap<String, FrameRange>,
    /// The files for the next manifest version. `None` until the data directory is open.
    pub(crate) file_set: Option<Arc<FileSet>>,
    pub(crate) queued: UploadQueue,
    /// The files in the store, except for blobs, of which there may be millions.
    pub(crate) stored: BTreeMap<String, StoredFile>,
    /// The files that this process has inherited or uploaded, until the sweep has ended.
    pub(crate) in_use: Option<BTreeSet<FileName>>,
}

/// Files that should be uploaded though no manifest names them.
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

/// The complete files of a data directory at one time.
pub(crate) struct FileSet {
    pub(crate) manifest: Manifest,
    /// The paths, with the approximate lengths.
    pub(crate) files: BTreeMap<String, u64>,
    /// The last group in the log files.
    pub(crate) last_lsn: Lsn,
    /// The files are valid only together with the log up to this group.
    pub(crate) needs: Lsn,
}

impl Inventory {
    /// Adds a frame of `len` bytes.
    pub(crate) fn add_frame(&mut self, summary: &Summary, len: u64) {
        let LogEnd { lsn: after, file, bytes: start, time } = self.end;
        if file != summary.no {
            let frames = FrameRange { after, bytes: start..start };
            self.frames.insert(log_file::path(summary.no), frames);
        }
        if let Some(mut newest) = self.frames.last_entry() {
            newest.get_mut().bytes.end += len;
        }
        self.end = LogEnd { lsn: summary.last_lsn, file: summary.no, bytes: start + len, time };
    }

    /// See [`headwater_storage::Mirror::files`].
    pub(crate) fn set_files(
        &mut self,
        manifest: &Manifest,
        newer_logs: &[(FileNo, IndexedFile)],
        durable: Lsn,
    ) {
        let logs = manifest.files.iter().chain(newer_logs);
        let logs = logs.map(|(no, file)| (log_file::path(*no), file.len));
        let segments = manifest.segments.iter().map(|file| (segment::path(file.no), file.len));
        let mut files: BTreeMap<_, _> = logs.chain(segments).collect();
        for block in manifest.blocks() {
            *files.entry(checkpoint::path(block.file)).or_default() += block.len;
        }
        let before_floor = Lsn(manifest.floor_lsn.0.saturating_sub(1));
        let last_lsn = newer_logs.last().map_or(before_floor, |(_, file)| file.last_lsn);
        self.end.lsn = self.end.lsn.max(durable);
        let file_set = FileSet { manifest: manifest.clone(), files, last_lsn, needs: self.end.lsn };
        self.file_set = Some(Arc::new(file_set));
    }

    /// Adds a file that the store has.
    pub(crate) fn add_stored(&mut self, file: StoredFile) {
        self.keep(file.name);
        self.queued.remove(&file.name.path());
        if !matches!(file.name, FileName::Blob(_)) {
            self.stored.insert(file.name.path(), file);
        }
    }

    /// Protects a file from the sweep.
    pub(crate) fn keep(&mut self, name: FileName) {
        if let Some(in_use) = &mut self.in_use {
            in_use.insert(name);
        }
    }

    /// The bytes of the complete files that are not uploaded yet.
    pub(crate) fn unsent_bytes(&self) -> u64 {
        let files = self.file_set.iter().flat_map(|set| &set.files);
        let unsent = files.filter(|(path, _)| !self.stored.contains_key(*path));
        unsent.map(|(_, len)| len).sum::<u64>() + self.queued.bytes
    }
}

impl UploadQueue {
    pub(crate) fn paths(&self) -> impl ExactSizeIterator<Item = &String> {
        self.lens.keys()
    }

    pub(crate) fn insert(&mut self, path: String, len: u64) {
        self.bytes = self.bytes + len - self.lens.insert(path, len).unwrap_or(0);
    }

    /// Returns whether the file was queued.
    pub(crate) fn remove(&mut self, path: &str) -> bool {
        self.lens.remove(path).inspect(|len| self.bytes -= len).is_some()
    }
}
