//! Restores a backup, or the files of another disk, into a new data directory.

use std::sync::Arc;

use headwater_format::checkpoint;
use headwater_format::disk::{Disk, DiskFile, SyncQueue};
use headwater_format::error::{Error, Result};
use headwater_format::log_file;
use headwater_format::manifest::Manifest;
use headwater_format::names::{DIRS, RESTORING};
use headwater_format::restored::Mark;
use headwater_format::segment;

use super::{Backup, Copied, Defect, Stored, copy, create_anew, open, read_manifest};

/// A data directory that is being filled. It is marked as unfinished, so no server opens it. Each
/// call may fail as `Full` or `Io`.
pub struct Restore<'a> {
    to: &'a dyn Disk,
    directory_id: u128,
    copied: Copied,
    unsynced: SyncQueue<'a>,
}

/// Restores a backup into the empty directory `to`, which gets a new directory id. Until the
/// restore is complete, `to` is marked as unfinished, and no server opens it.
///
/// # Errors
/// `Format` if `from` is not a complete backup or `to` is not empty. `Corrupt` if the backup is
/// damaged. Also `Full` and `Io`.
pub fn restore(from: &dyn Disk, to: &dyn Disk, directory_id: u128) -> Result<Copied> {
    let backup = Backup::load(from)?;
    let backup = backup.ok_or_else(|| Error::format(super::PATH, "this is not a backup"))?;
    let mut restore = Restore::begin(to, directory_id)?;
    for stored in &backup.files {
        restore.copy_stored(from, stored)?;
    }
    restore.write_manifest(&backup.manifest)?;
    restore.finish()
}

impl<'a> Restore<'a> {
    /// Begins a restore into `to`, which gets a new directory id.
    ///
    /// # Errors
    /// `Format` if `to` is not empty.
    pub fn begin(to: &'a dyn Disk, directory_id: u128) -> Result<Self> {
        begin(to)?;
        Ok(Self { to, directory_id, copied: Copied::default(), unsynced: SyncQueue::new(to) })
    }

    /// Copies the file at `path` of the data directory `from`.
    pub fn copy(&mut self, from: &dyn Disk, path: &str) -> Result<()> {
        let failed = |source| Error::io(path, "restoring a file", source);
        let source = from.open(path).map_err(failed)?;
        let len = source.len().map_err(failed)?;
        let target = create_anew(self.to, path).map_err(failed)?;
        copy(&*source, len, &*target).map_err(failed)?;
        adopt(path, &target, self.directory_id)?;
        self.copied.add_copied(len);
        self.unsynced.add(path, &*target).map_err(failed)
    }

    /// Copies the manifest, after all other files. The directory can then be verified.
    pub fn copy_manifest(&mut self, from: &dyn Disk) -> Result<()> {
        self.write_manifest(&read_manifest(from)?)
    }

    /// Marks the directory as complete, and as restored.
    pub fn finish(self) -> Result<Copied> {
        Mark::ALL_KEYS.store(self.to)?;
        let failed = |source| Error::io(RESTORING, "finishing the restore", source);
        self.to.remove(RESTORING).map_err(failed)?;
        self.to.sync_dir("").map_err(failed)?;
        Ok(self.copied)
    }

    /// Copies a file of the backup `from`.
    fn copy_stored(&mut self, from: &dyn Disk, stored: &Stored) -> Result<()> {
        let Stored { path, place, len, held, crc } = stored;
        let damaged = |defect: Defect| Error::corrupt(place, 0, defect.detail());
        let source = open(from, place)?.ok_or_else(|| damaged(Defect::Missing))?;
        if source.len().map_err(|e| Error::io(place, "reading a length", e))? != *held {
            return Err(damaged(Defect::Length));
        }
        let failed = |source| Error::io(path, "restoring a file", source);
        let target = create_anew(self.to, path).map_err(failed)?;
        if len > held {
            target.allocate(*len).map_err(failed)?;
        }
        if copy(&*source, *held, &*target).map_err(failed)? != *crc {
            return Err(damaged(Defect::Checksum));
        }
        adopt(path, &target, self.directory_id)?;
        self.copied.add_copied(*held);
        self.unsynced.add(path, &*target).map_err(failed)
    }

    fn write_manifest(&mut self, bytes: &[u8]) -> Result<()> {
        self.unsynced.flush().map_err(|e| Error::io("", "syncing the restored files", e))?;
        for dir in DIRS {
            self.to.sync_dir(dir).map_err(|e| Error::io(dir, "syncing a directory", e))?;
        }
        Manifest { directory_id: self.directory_id, ..Manifest::decode(bytes)? }.store(self.to)
    }
}

/// Marks the directory as unfinished, and removes the files of an earlier restore that did not
/// finish.
fn begin(to: &dyn Disk) -> Result<()> {
    let failed = |source| Error::io(RESTORING, "preparing the restore", source);
    let names = to.list("").map_err(failed)?;
    let again = names.iter().any(|name| name == RESTORING);
    let mut found = names.into_iter().filter(|name| name != RESTORING).collect::<Vec<_>>();
    if again || found.is_empty() {
        for dir in DIRS {
            let names = to.list_if_exists(dir).map_err(failed)?;
            found.extend(names.into_iter().map(|name| format!("{dir}/{name}")));
        }
    }
    if let (Some(name), false) = (found.first(), again) {
        return Err(Error::format(name, "the target directory of the restore is not empty"));
    }
    if !again {
        to.create(RESTORING).and_then(|file| file.sync()).map_err(failed)?;
    }
    to.sync_dir("").map_err(failed)?;
    for path in found {
        to.remove(&path).map_err(failed)?;
    }
    for dir in DIRS {
        to.create_dir(dir).map_err(failed)?;
    }
    to.sync_dir("").map_err(failed)
}

/// Writes the new directory id into a file's header and trailer.
fn adopt(path: &str, file: &Arc<dyn DiskFile>, directory_id: u128) -> Result<()> {
    let (dir, name) = path.split_once('/').unwrap_or(("", path));
    let len = file.len().map_err(|e| Error::io(path, "reading a length", e))?;
    let read = |at: u64, len: usize| {
        let mut bytes = vec![0; len];
        let read =
            file.read_at(&mut bytes, at).map_err(|e| Error::io(path, "reading a header", e))?;
        bytes.truncate(read);
        Ok::<_, Error>(bytes)
    };
    let damaged = |at| Error::corrupt(path, at, "the backup has a damaged header");
    let mut parts: Vec<(u64, Vec<u8>)> = Vec::new();
    if let Some(no) = log_file::parse_name(name).filter(|_| dir == log_file::DIR) {
        let header = log_file::Header::parse(no, &read(0, log_file::HEADER_LEN)?)?;
        let header = header.ok_or_else(|| damaged(0))?;
        parts.push((0, log_file::Header { directory_id, ..header }.encode()));
    } else if let Some(no) = segment::parse_name(name).filter(|_| dir == segment::DIR) {
        parts.push((0, segment::header(no, directory_id)));
        let at = len.saturating_sub(segment::TRAILER_LEN as u64);
        let trailer =
            segment::adopt_trailer(no, &read(at, segment::TRAILER_LEN)?, len, directory_id)?;
        parts.push((at, trailer.ok_or_else(|| damaged(at))?));
    } else if let Some(no) = checkpoint::parse_name(name).filter(|_| dir == checkpoint::DIR) {
        parts.push((0, checkpoint::header(no, directory_id)));
    }
    for (at, bytes) in parts {
        file.write_at(&bytes, at).map_err(|e| Error::io(path, "writing a header", e))?;
    }
    Ok(())
}
