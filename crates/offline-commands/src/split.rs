//! What a split means for the backup or the restore of a store.

use std::sync::Arc;

use headwater_core::access::KeyId;
use headwater_core::ids::BucketId;
use headwater_core::values::Placement;
use headwater_datadir::Backup;
use headwater_engine::StoredShards;
use headwater_storage::{Disk, Error};

use super::archive::disk_of_backup;
use super::{OpenStore, StoreAddress, engine_options};

/// A bucket that a split has moved after the time of a restored state.
pub struct MovedBucket {
    /// Its name.
    pub name: String,
    /// The store of the cluster that it has moved to.
    pub store: String,
}

/// Refuses the state of a split's target before its first owner has taken over. That is a copy of
/// the source, so a directory with it would serve the buckets and keys of both sides.
pub(super) fn refuse_unfinished_target(store: &OpenStore) -> Result<(), Error> {
    let placement = placement_unless_damaged(store)?;
    let Some(split) = placement.fenced().filter(|it| it.target.id == store.view.store_id()) else {
        return Ok(());
    };
    let detail = format!(
        "no node has taken over after the split in this state, so it is still a copy of {0}: \
         start a node of the new cluster, choose a later time, or use {0}",
        split.source.url
    );
    Err(Error::format("", detail))
}

/// Refuses to replace a backup in `out` that has a bucket which has left since. `placement` is that
/// of the new backup.
pub(super) fn keep_backup_of_moved(
    placement: &Placement,
    out: &Arc<dyn Disk>,
) -> Result<(), Error> {
    let has_moved = !placement.moved.is_empty();
    // The writer reports a list that cannot be read.
    let Some(previous) = has_moved.then(|| Backup::load(&**out).ok()).flatten().flatten() else {
        return Ok(());
    };
    let is_needed = |shard| placement.moved.keys().any(|bucket| bucket.shard() == shard);
    let disk = disk_of_backup(previous.view(Arc::clone(out))?);
    let shards = match disk.and_then(|it| StoredShards::open(it, engine_options(), &is_needed)) {
        // The rest of a damaged backup can still be the only copy.
        Err(error) if error.is_about_content() => None,
        shards => Some(shards?),
    };
    let is_saved = |bucket: &&BucketId| {
        shards.as_ref().is_none_or(|shards| shards.state(bucket.shard()).bucket(bucket).is_ok())
    };
    let Some(bucket) = placement.moved.keys().find(is_saved) else { return Ok(()) };
    let detail = format!(
        "a split has moved the bucket {}, and the target may hold its only backup: keep it, and \
         back up to a new directory",
        bucket.as_str()
    );
    Err(Error::format("", detail))
}

/// The buckets that `restored` serves, although they have left the cluster at `address` since.
pub(super) fn moved_since(
    address: &StoreAddress,
    restored: &Placement,
) -> Result<Vec<MovedBucket>, Error> {
    let newest = placement(&OpenStore::open(&StoreAddress { at: None, ..address.clone() })?)?;
    let moved = newest.moved.iter().filter(|(id, _)| restored.elsewhere(id.as_str()).is_none());
    let moved = moved
        .map(|(id, store)| MovedBucket { name: id.as_str().to_owned(), store: store.to_string() });
    Ok(moved.collect())
}

/// The caller reports damage, and may save the rest.
pub(super) fn placement_unless_damaged(store: &OpenStore) -> Result<Arc<Placement>, Error> {
    match placement(store) {
        Err(error) if error.is_about_content() => Ok(Arc::default()),
        placement => placement,
    }
}

fn placement(store: &OpenStore) -> Result<Arc<Placement>, Error> {
    if !store.view.has_split() {
        return Ok(Arc::default());
    }
    let is_needed = |shard| shard == KeyId::shard();
    let shards = StoredShards::open(store.view.disk(), engine_options(), &is_needed);
    Ok(store.checked(shards)?.state(KeyId::shard()).placement().cloned().unwrap_or_default())
}
