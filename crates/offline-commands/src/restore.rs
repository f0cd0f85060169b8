//! Makes a new data directory of a backup or an object store.

use std::path::Path;
use std::sync::Arc;

use headwater_core::access::Key;
use headwater_core::ids::NodeTime;
use headwater_datadir::{Backup, Copied, Finding, Restore, Verdict};
use headwater_format::names::RESTORING;
use headwater_format::restored::Mark;
use headwater_os::random;
use headwater_storage::{Disk, Error, OsDisk};

use super::{Activity, MovedBucket, OpenStore, Source, keys, refused, split, verify_disk};

/// The result of a restore.
pub struct Restored {
    /// What was copied.
    pub copied: Copied,
    /// The API keys of the backup. Keys that were revoked after the backup are valid again once the
    /// directory is live, unless all keys were left out.
    pub keys: Vec<Key>,
    /// What takes effect when the new directory goes live.
    pub activity: Activity,
    /// The buckets of an earlier state that now belong to another cluster.
    pub moved: Vec<MovedBucket>,
    /// The store of the cluster whose split has made the restored one.
    pub split_from: Option<String>,
}

/// Restores a backup or a store into the empty or missing directory `to`, which gets its own id.
/// `with_keys` says whether the API keys of the source are valid in it.
///
/// # Errors
///
/// `Format` if `from` is no complete backup or replica, or `to` is not empty. `Corrupt` if the
/// source is damaged. `Locked`, `Full`, `Io`, `Unavailable`.
pub fn restore(from: impl Into<Source>, to: &Path, with_keys: bool) -> Result<Restored, Error> {
    let from = from.into();
    from.check_target(to)?;
    let copied = match &from {
        Source::Directory(dir) => from_backup(dir, to)?,
        Source::Store(address) => from_store(&OpenStore::with_blobs(address)?, to)?,
    };
    let disk: Arc<dyn Disk> = Arc::new(OsDisk::open(to)?);
    let engine = keys::open(&disk)?;
    engine
        .mark_restored()
        .map_err(|it| it.cause.unwrap_or_else(|| refused(to, "the log has stopped")))?;
    let keys = if with_keys { keys::list(&engine) } else { keys::revoke_all(&engine, to)? };
    let activity = Activity::of(&engine);
    engine.seal()?;
    let newest_key = engine.keys_now().iter().map(|key| key.created_at).max();
    Mark { newest_key: newest_key.unwrap_or(NodeTime(0)) }.store(&*disk)?;
    let moved = match &from {
        Source::Store(address) if address.at.is_some() => {
            // An earlier state is also restored from a store whose newest one cannot be read.
            split::moved_since(address, &engine.placement().unwrap_or_default()).unwrap_or_default()
        }
        _ => Vec::new(),
    };
    let split_from =
        engine.placement().and_then(|it| Some(it.received.as_ref()?.source.to_string()));
    Ok(Restored { copied, keys, activity, moved, split_from })
}

/// Lets a server start on a restored directory without being paused. Returns false if it already
/// could.
///
/// # Errors
///
/// `Format` if `dir` is no complete data directory. `Locked` while a server uses it. `Io`.
pub fn go_live(dir: &Path) -> Result<bool, Error> {
    if dir.join(RESTORING).exists() {
        return Err(refused(dir, "a restore into this directory has not finished: run it again"));
    }
    Mark::remove(&OsDisk::open_existing(dir)?)
}

fn from_backup(from: &Path, to: &Path) -> Result<Copied, Error> {
    let source = OsDisk::open_to_read(from)?;
    if Backup::load(&source)?.is_none() {
        return Err(refused(from, "this is not a backup"));
    }
    headwater_datadir::restore(&source, &OsDisk::open(to)?, random::id())
}

fn from_store(store: &OpenStore, to: &Path) -> Result<Copied, Error> {
    split::refuse_unfinished_target(store)?;
    let paths = store.intact(store.paths())?;
    let (source, target) = (store.view.disk(), OsDisk::open(to)?);
    let mut restore = Restore::begin(&target, random::id())?;
    for path in paths {
        store.intact(restore.copy(&*source, &path))?;
    }
    restore.copy_manifest(&*source)?;
    verify(&target)?;
    store.view.mark_restored(&target)?;
    restore.finish()
}

/// Reads the copy back. This also finds files that were damaged before their upload.
fn verify(disk: &dyn Disk) -> Result<(), Error> {
    verify_disk(disk)?.findings.into_iter().try_for_each(
        |Finding { verdict, at, detail, .. }| match verdict {
            Verdict::Damage => Err(Error::corrupt(&at.path, at.offset.unwrap_or(0), detail)),
            Verdict::Version => Err(Error::format(&at.path, detail)),
            Verdict::Leftover | Verdict::Torn => Ok(()),
        },
    )
}
