//! Copies one state of a data directory that a server may be changing.
//!
//! Each round reads the manifest, follows the log to its end, and opens the files of that state
//! which no earlier round has opened. The first round in which none of them is gone fixes the
//! state. A round handles only the changes since the previous one, so the rounds get shorter.
//!
//! A server removes a file only after the manifest or the log has dropped it. So a file that was
//! missing in an earlier round, and is still needed, is lost. The verification reports it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use headwater_core::ids::{BlobId, StreamId};
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Result};
use headwater_format::manifest::{self, Manifest};
use headwater_format::{blob, checkpoint, log_file, segment};

use super::copier::{Copier, Wanted};
use super::follower::Follower;
use super::{Backup, BackupWriter, Copied, View, read_manifest};

/// The number of files that are open at a time, as long as the rounds get shorter.
const OPEN_FILES: usize = 128;
/// After this many rounds that had to copy, each further one doubles the number of open files.
const USUAL_COPY_ROUNDS: u32 = 4;
/// The most rounds that copy, and the most of all kinds.
const COPY_ROUNDS_MAX: u32 = 100;
const ROUNDS_MAX: u32 = 10_000;

/// The stream whose snapshot an entry of the log sets or removes, with its new body.
pub type SnapshotChange = fn(entry: &[u8]) -> Option<(StreamId, Option<BlobId>)>;

/// A backup of a data directory before its copy.
pub struct Capture<'a> {
    from: &'a dyn Disk,
    snapshot_change: SnapshotChange,
    open_files_max: usize,
    manifest_bytes: Vec<u8>,
    manifest: Manifest,
    log: Follower<'a>,
    /// Whether each snapshot body is known from a listing, or from the log since that listing.
    knows_blobs: bool,
    damaged: BTreeSet<String>,
}

impl<'a> Capture<'a> {
    /// Reads the manifest of `from`. If the server replaces files faster than they are copied, up
    /// to `open_files_max` of them are kept open.
    ///
    /// # Errors
    /// `Format` if `from` is no data directory, `Corrupt` if its manifest is damaged, or `Io`.
    pub fn new(
        from: &'a dyn Disk,
        snapshot_change: SnapshotChange,
        open_files_max: usize,
    ) -> Result<Self> {
        let manifest_bytes = read_manifest(from)?;
        let manifest = Manifest::decode(&manifest_bytes)?;
        Ok(Self {
            from,
            snapshot_change,
            open_files_max,
            log: Follower::new(from, &manifest),
            manifest_bytes,
            manifest,
            knows_blobs: false,
            damaged: BTreeSet::new(),
        })
    }

    /// See [`BackupWriter::replacing`].
    #[must_use]
    pub fn replacing(self, damaged: BTreeSet<String>) -> Self {
        Self { damaged, ..self }
    }

    /// Copies a state that is no older than the call. `snapshots` gets that state without its
    /// blobs, and returns those that it refers to. Files that the existing backup on `out` has are
    /// reused. The result becomes the current backup only after [`Backup::publish`].
    ///
    /// # Errors
    /// `Format` if `out` has other files. `Corrupt` if the end of the log cannot be found. `Full`.
    /// `Io`, which includes a copy that cannot catch up with the server.
    pub fn copy_to(
        mut self,
        out: &Arc<dyn Disk>,
        snapshots: impl FnOnce(&dyn Disk) -> Result<BTreeSet<BlobId>>,
    ) -> Result<(Backup, Copied)> {
        let damaged = std::mem::take(&mut self.damaged);
        let writer = BackupWriter::begin(self.from, &**out)?.replacing(damaged);
        let mut copier = Copier::new(self.from, writer, OPEN_FILES.min(self.open_files_max));
        self.catch_up(&mut copier)?;
        self.log.check_end()?;
        let mut places: BTreeSet<_> = self.finished_files().map(|file| file.place()).collect();
        if let Some(newest) = self.log.newest.filter(|it| it.tail.no >= self.manifest.floor) {
            places.insert(Wanted::Tail(newest.tail).place());
            copier.add_open(Wanted::Tail(newest.tail), newest.file)?;
        }
        copier.copy_open()?;

        let mut writer = copier.writer;
        let files = places.iter().filter_map(|place| writer.get(place));
        let state = View::new(Arc::clone(out), &self.manifest_bytes, files);
        for path in snapshots(&state)?.into_iter().map(blob::path) {
            // A damaged body looks like an unfinished upload, so the rounds have left it out.
            if writer.get(&path).is_none() {
                writer.copy(self.from, &path, path.clone())?;
            }
            places.insert(path);
        }
        writer.narrow(self.manifest_bytes, &places);
        writer.finish()
    }

    /// Runs rounds until each file of the current state is open or copied.
    fn catch_up(&mut self, copier: &mut Copier<'_>) -> Result<()> {
        let mut copy_rounds = 0;
        for _ in 0..ROUNDS_MAX {
            let knows_all = self.add_current_files(copier)?;
            let round = copier.end_round()?;
            if knows_all && !round.has_missed {
                return Ok(());
            }
            copy_rounds += u32::from(round.has_copied);
            if copy_rounds == COPY_ROUNDS_MAX {
                break;
            }
            if round.has_copied && copy_rounds > USUAL_COPY_ROUNDS {
                let doubled = copier.open_files_max.saturating_mul(2);
                copier.open_files_max = doubled.min(self.open_files_max);
            }
        }
        let detail = "the server replaces files faster than they are copied: raise `ulimit -n`, \
                      or use a faster target";
        let error = Error::io("", "copying", io::ErrorKind::TimedOut.into());
        Err(Error { detail: detail.to_owned(), ..error })
    }

    /// Advances to the current state, and adds its files. Returns whether these were all.
    fn add_current_files(&mut self, copier: &mut Copier<'_>) -> Result<bool> {
        self.reload_manifest()?;
        let mut changed = BTreeMap::new();
        let mut on_entry = |entry: &[u8]| changed.extend((self.snapshot_change)(entry));
        self.knows_blobs &= self.log.advance(&self.manifest, &mut on_entry)?;
        // Snapshots come first, because they can be replaced the soonest.
        if self.knows_blobs {
            changed.into_values().flatten().try_for_each(|id| copier.add(Wanted::Blob(id)))?;
        }
        // The server removes log files only below the floor.
        let floor = Manifest::decode(&read_manifest(self.from)?)?.floor;
        let knows_all = self.knows_blobs && floor == self.manifest.floor;
        self.finished_files().try_for_each(|file| copier.add(file))?;
        if !self.knows_blobs {
            self.add_all_blobs(copier)?;
        }
        Ok(knows_all)
    }

    fn add_all_blobs(&mut self, copier: &mut Copier<'_>) -> Result<()> {
        let names = self.from.list_if_exists(blob::DIR);
        for name in names.map_err(|e| Error::io(blob::DIR, "listing blobs", e))? {
            if let Some(id) = blob::parse_name(&name) {
                copier.add(Wanted::Blob(id))?;
            }
        }
        self.knows_blobs = true;
        Ok(())
    }

    fn reload_manifest(&mut self) -> Result<()> {
        self.manifest_bytes = read_manifest(self.from)?;
        let manifest = Manifest::decode(&self.manifest_bytes)?;
        if manifest.directory_id != self.manifest.directory_id {
            let detail = "another data directory has replaced this one during the backup";
            return Err(Error::format(manifest::PATH, detail));
        }
        self.manifest = manifest;
        Ok(())
    }

    /// The files of the current state that no longer change, except for snapshot bodies.
    fn finished_files(&self) -> impl Iterator<Item = Wanted> {
        let manifest = &self.manifest;
        let checkpoints: BTreeSet<_> = manifest.blocks().map(|block| block.file).collect();
        let logs = manifest.files.iter().map(|(no, _)| log_file::path(*no));
        let segments = manifest.segments.iter().map(|segment| segment::path(segment.no));
        let paths = checkpoints.into_iter().map(checkpoint::path).chain(logs).chain(segments);
        paths.map(Wanted::File).chain(self.log.finished.iter().copied().map(Wanted::Tail))
    }
}
