//! The complete files of a data directory at one time, and how two such sets differ.

use std::collections::BTreeMap;

use headwater_core::ids::{Lsn, WallTime};
use headwater_format::log_file::{self, FileNo};
use headwater_format::manifest::{IndexedFile, Manifest};
use headwater_format::segment::SegmentNo;
use headwater_format::{checkpoint, segment};

use crate::layout::FileName;

/// A file of the data directory that a manifest can name. It takes less memory than its path.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FileId {
    Checkpoint(u64),
    Log(FileNo),
    Segment(SegmentNo),
}

/// The complete files of a data directory at one time.
pub(crate) struct FileSet {
    /// Counts the sets of this process.
    pub(crate) number: u64,
    pub(crate) manifest: Manifest,
    /// The files other than segments, with their approximate lengths.
    pub(crate) others: BTreeMap<FileId, u64>,
    /// The last group in the log files.
    pub(crate) last_lsn: Lsn,
    /// The files are valid only together with the log up to this group.
    pub(crate) needs: Lsn,
    /// When that was the last group.
    pub(crate) at: WallTime,
}

/// The difference between two sets of files.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Changes {
    pub(crate) removed: Vec<FileId>,
    /// With their approximate lengths.
    pub(crate) added: Vec<(FileId, u64)>,
}

impl FileId {
    /// `None` for a blob.
    pub(crate) fn of(name: FileName) -> Option<Self> {
        match name {
            FileName::Checkpoint(_, no) => Some(Self::Checkpoint(no)),
            FileName::Log(_, no) => Some(Self::Log(no)),
            FileName::Segment(_, no) => Some(Self::Segment(no)),
            FileName::Blob(_) => None,
        }
    }

    pub(crate) fn of_path(path: &str) -> Option<Self> {
        FileName::new(path, 0).and_then(Self::of)
    }

    /// The lowest and the highest id in a directory.
    pub(crate) fn bounds_of(dir: &str) -> Option<[Self; 2]> {
        match dir {
            checkpoint::DIR => Some([0, u64::MAX].map(Self::Checkpoint)),
            log_file::DIR => Some([0, FileNo::MAX].map(Self::Log)),
            segment::DIR => Some([0, SegmentNo::MAX].map(Self::Segment)),
            _ => None,
        }
    }

    pub(crate) fn path(self) -> String {
        match self {
            Self::Checkpoint(no) => checkpoint::path(no),
            Self::Log(no) => log_file::path(no),
            Self::Segment(no) => segment::path(no),
        }
    }
}

impl FileSet {
    /// See [`headwater_storage::Mirror::files`]. The inventory sets its number and its time.
    pub(crate) fn new(
        manifest: &Manifest,
        newer_logs: &[(FileNo, IndexedFile)],
        durable: Lsn,
    ) -> Self {
        let logs = manifest.files.iter().chain(newer_logs);
        let mut others: BTreeMap<_, _> =
            logs.map(|(no, file)| (FileId::Log(*no), file.len)).collect();
        for block in manifest.blocks() {
            *others.entry(FileId::Checkpoint(block.file)).or_default() += block.len;
        }
        let before_floor = Lsn(manifest.floor_lsn.0.saturating_sub(1));
        let last_lsn = newer_logs.last().map_or(before_floor, |(_, file)| file.last_lsn);
        let manifest = manifest.clone();
        Self { number: 0, manifest, others, last_lsn, needs: durable, at: WallTime(0) }
    }

    /// The files in ascending order, with their approximate lengths.
    pub(crate) fn files(&self) -> impl Iterator<Item = (FileId, u64)> {
        let segments = self.manifest.segments.iter();
        let others = self.others.iter().map(|(id, len)| (*id, *len));
        others.chain(segments.map(|segment| (FileId::Segment(segment.no), segment.len)))
    }

    /// Whether it has the file with the number of `name`, in any epoch.
    pub(crate) fn contains(&self, name: FileName) -> bool {
        match FileId::of(name) {
            Some(FileId::Segment(no)) => {
                self.manifest.segments.binary_search_by_key(&no, |segment| segment.no).is_ok()
            }
            other => other.is_some_and(|id| self.others.contains_key(&id)),
        }
    }

    pub(crate) fn changes_since(&self, before: Option<&Self>) -> Changes {
        let mut changes = Changes::default();
        let mut old = before.into_iter().flat_map(Self::files).map(|(id, _)| id).peekable();
        for (id, len) in self.files() {
            while let Some(removed) = old.next_if(|old| *old < id) {
                changes.removed.push(removed);
            }
            if old.next_if_eq(&id).is_none() {
                changes.added.push((id, len));
            }
        }
        changes.removed.extend(old);
        changes
    }
}
