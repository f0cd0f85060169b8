//! Backup of a data directory or an object store. The reasons for the design are in
//! `docs/decisions/0007-a-backup-catches-up-with-the-server.md`.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use headwater_core::entry::Entry;
use headwater_core::ids::{BlobId, StreamId};
use headwater_datadir::{Backup, BackupWriter, Capture, Copied, Verdict, View};
use headwater_engine::StoredShards;
use headwater_os::platform::raise_open_files_limit;
use headwater_replication::StoreView;
use headwater_storage::{Disk, Error, OsDisk};

use super::archive::disk_of_backup;
use super::{OpenStore, Report, Source, engine_options, snapshots, split, verify_disk};

/// The standard streams, the locks, the log that is followed, and the file that is written.
const OTHER_OPEN_FILES: usize = 16;

/// The result of a backup.
pub struct Saved {
    /// What was copied.
    pub copied: Copied,
    /// The result of verifying the copy.
    pub report: Report,
    /// Whether the copy has become the current backup. Otherwise it has damage, and the previous
    /// backup stays valid.
    pub published: bool,
    /// The files of the previous backup that were damaged, so that they were not reused.
    pub replaced: BTreeSet<String>,
}

/// A verified copy that has not replaced the previous backup yet.
struct Unpublished {
    out: Arc<dyn Disk>,
    backup: Backup,
    view: View,
    copied: Copied,
    report: Report,
}

/// Copies the current state of a data directory or store to `to`, while a server may write to it.
/// The state is no older than the call. Files that `to` already has are not copied again, unless
/// they are damaged. With `but_damage`, a damaged backup is published too, if a server could start
/// from it.
///
/// # Errors
///
/// `Format` if `from` is no data directory or `to` contains something else, or a bucket that a
/// split has moved since. `Corrupt` if the manifest is damaged. `Locked` if another backup to the
/// same place is running. `Full`, `Io`. `Unavailable` for a store.
pub fn backup(from: impl Into<Source>, to: &Path, but_damage: bool) -> Result<Saved, Error> {
    let from = from.into();
    from.check_target(to)?;
    let mut unpublished = copy(&from, to, BTreeSet::new())?;
    let replaced = unpublished.damaged_in_target()?;
    if !replaced.is_empty() {
        // It holds the lock of the target.
        drop(unpublished);
        unpublished = copy(&from, to, replaced.clone())?;
    }
    let Unpublished { out, backup, view, copied, report } = unpublished;
    let published = report.worst() < Some(Verdict::Version)
        || (but_damage && report.worst() == Some(Verdict::Damage) && can_start(view)?);
    if published {
        backup.publish(&*out)?;
    }
    Ok(Saved { copied, report, published, replaced })
}

impl Unpublished {
    /// The files whose damage does not come from the source.
    fn damaged_in_target(&self) -> Result<BTreeSet<String>, Error> {
        if self.report.worst() < Some(Verdict::Version) {
            return Ok(BTreeSet::new());
        }
        self.backup.damaged_places(&*self.out)
    }
}

/// Copies and verifies the source. The files of `to` at the `damaged` places are not reused.
fn copy(from: &Source, to: &Path, damaged: BTreeSet<String>) -> Result<Unpublished, Error> {
    let copy = match from {
        Source::Directory(dir) => copy_directory(dir, to, damaged)?,
        Source::Store(address) => copy_store(&OpenStore::with_blobs(address)?, to, damaged)?,
    };
    Ok(Unpublished { report: copy.report.with_mismatches(&copy.view), ..copy })
}

fn can_start(backup: View) -> Result<bool, Error> {
    let open = |disk| StoredShards::open(disk, engine_options(), &|_| true);
    match disk_of_backup(backup).and_then(open) {
        Err(error) if error.is_about_content() => Ok(false),
        opened => opened.map(|_| true),
    }
}

fn copy_directory(from: &Path, to: &Path, damaged: BTreeSet<String>) -> Result<Unpublished, Error> {
    let source = OsDisk::watch(from)?;
    let capture = Capture::new(&source, snapshot_change, open_files_max())?.replacing(damaged);
    let out: Arc<dyn Disk> = Arc::new(OsDisk::open(to)?);
    let (backup, copied) =
        capture.copy_to(&out, |state| Ok(snapshots(state)?.into_keys().collect()))?;
    let view = backup.view(Arc::clone(&out))?;
    let report = verify_disk(&view)?;
    // The placement of a directory in use is known only from its copy.
    if let Some(placement) = report.streams.placement() {
        split::keep_backup_of_moved(placement, &out)?;
    }
    Ok(Unpublished { out, backup, view, copied, report })
}

/// The most files of the source that may be open. The rest of the limit is for all other uses.
fn open_files_max() -> usize {
    let limit = usize::try_from(raise_open_files_limit()).unwrap_or(usize::MAX);
    (limit - limit / 8).saturating_sub(OTHER_OPEN_FILES).max(1)
}

/// See [`headwater_datadir::SnapshotChange`].
fn snapshot_change(entry: &[u8]) -> Option<(StreamId, Option<BlobId>)> {
    // The verification of the copy reports an invalid entry.
    match Entry::decode(entry).ok()? {
        Entry::Published { id, snapshot, .. } => Some((id, snapshot.stored_blob())),
        Entry::Created(created) => Some((created.id, created.snapshot?.stored_blob())),
        Entry::Redacted(redacted) => Some((redacted.id, redacted.snapshot?.stored_blob())),
        Entry::SoftDeleted { id } | Entry::Expired { id } | Entry::Removed { id } => {
            Some((id, None))
        }
        _ => None,
    }
}

fn copy_store(
    store: &OpenStore,
    to: &Path,
    damaged: BTreeSet<String>,
) -> Result<Unpublished, Error> {
    split::refuse_unfinished_target(store)?;
    let source = &store.view;
    let out: Arc<dyn Disk> = Arc::new(OsDisk::open(to)?);
    refuse_other_cluster(source, &*out)?;
    split::keep_backup_of_moved(&*split::placement_unless_damaged(store)?, &out)?;
    let mut writer = BackupWriter::begin(&*source.disk(), &*out)?.replacing(damaged);
    let mut paths = store.paths()?;
    paths.retain(|path| !writer.reuse(&source.unique_path(path)));
    source.limit_read_ahead(|path| paths.contains(path));
    let copy = |path: &String| writer.copy(&*source.disk(), path, source.unique_path(path));
    store.checked(paths.iter().try_for_each(copy))?;
    let (backup, copied) = writer.finish()?;
    let view = backup.view(Arc::clone(&out))?;
    let report = store.report(|_| verify_disk(&view))?;
    Ok(Unpublished { out, backup, view, copied, report })
}

/// Both sides of a split have the same directory id, but neither may replace the other's backup.
fn refuse_other_cluster(source: &StoreView, out: &dyn Disk) -> Result<(), Error> {
    // The writer reports a list that cannot be read.
    let previous = source.has_split().then(|| Backup::load(out).ok()).flatten().flatten();
    if previous.is_some_and(|it| !it.places().any(|place| source.is_own_path(place))) {
        let detail = "the backup is of another cluster: each side of a split needs its own";
        return Err(Error::format("", detail));
    }
    Ok(())
}
