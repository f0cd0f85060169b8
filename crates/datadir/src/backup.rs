//! Backups: consistent copies of a data directory, taken while a server may be writing.
//!
//! All files except the newest log file are written once and never changed. [`Capture`] copies
//! them until it has the directory at one lsn, and the server does not have to wait. The copies
//! have the same names as their sources. `BACKUP`, the list of all files, is renamed into place
//! after everything else is durable.

mod capture;
mod copier;
mod follower;
mod restore;
mod view;
mod writer;

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_format::codec::{self, Cursor};
use headwater_format::disk::{Disk, DiskFile, read_exactly};
use headwater_format::error::{Error, Result};
use headwater_format::manifest;
use headwater_format::names::{BACKUP as PATH, DIRS, NEXT_BACKUP as NEXT_PATH, RESTORING};

pub use capture::{Capture, SnapshotChange};
pub use restore::{Restore, restore};
pub use view::{Mismatch, View};
pub use writer::BackupWriter;

const MAGIC: [u8; 8] = *b"HWATRBAK";
const VERSION: u32 = 1;
/// The directory for log files that were still being written. Their names contain their length.
const TAIL_DIR: &str = headwater_format::names::BACKUP_TAIL;
/// The number of bytes copied at a time.
const COPY_BYTES: usize = 1 << 20;
/// The number of bytes written between two syncs. It is small, because a server may be waiting for
/// its own syncs on the same disk.
const SYNC_BYTES: usize = 4 << 20;

/// A complete backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// The id of the data directory that was backed up.
    pub directory_id: u128,
    manifest: Vec<u8>,
    files: Vec<Stored>,
}

/// One file of a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Stored {
    /// The path in a data directory.
    path: String,
    /// The path in the backup.
    place: String,
    /// The length in a data directory. The rest after the stored bytes is zero.
    len: u64,
    /// The number of stored bytes.
    held: u64,
    /// The checksum of the stored bytes.
    crc: u32,
}

/// How a file differs from the list of its backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Defect {
    Missing,
    Length,
    Checksum,
}

impl Defect {
    fn detail(self) -> &'static str {
        match self {
            Self::Missing => "the file is missing from the backup",
            Self::Length => "the file does not have the length in the backup's list",
            Self::Checksum => "the file does not match the checksum in the backup's list",
        }
    }
}

/// The result of a backup or a restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Copied {
    /// The number of files in the backup.
    pub files: u64,
    /// The number of bytes in the backup.
    pub bytes: u64,
    /// The number of files that were copied.
    pub copied_files: u64,
    /// The number of bytes that were copied.
    pub copied_bytes: u64,
}

impl Copied {
    /// Counts a file that did not have to be copied.
    fn add_reused(&mut self, bytes: u64) {
        self.files += 1;
        self.bytes += bytes;
    }

    fn add_copied(&mut self, bytes: u64) {
        self.add_reused(bytes);
        self.copied_files += 1;
        self.copied_bytes += bytes;
    }
}

impl Backup {
    /// The paths of its files in the backup.
    pub fn places(&self) -> impl Iterator<Item = &str> {
        self.files.iter().map(|file| file.place.as_str())
    }

    /// The complete backup on `disk`. `None` if there is none.
    ///
    /// # Errors
    /// `Corrupt` if its list is damaged. `Format` if it has another version or is incomplete, or if
    /// `disk` is an unfinished restore.
    pub fn load(disk: &dyn Disk) -> Result<Option<Self>> {
        let failed = |source| Error::io(PATH, "reading the list of a backup", source);
        let names = disk.list("").map_err(failed)?;
        if names.iter().any(|name| name == RESTORING) {
            let detail = "a restore into this directory has not finished: run it again";
            return Err(Error::format(RESTORING, detail));
        }
        if !names.iter().any(|name| name == PATH) {
            let started = names.iter().any(|name| name == NEXT_PATH);
            let detail = "the backup is incomplete: run it again";
            return if started { Err(Error::format(NEXT_PATH, detail)) } else { Ok(None) };
        }
        let file = disk.open(PATH).map_err(failed)?;
        let len = file.len().map_err(failed)?;
        let bytes = read_exactly(&*file, 0, len).map_err(failed)?;
        let damaged = || Error::corrupt(PATH, 0, "the list of the backup is damaged");
        let bytes = bytes.ok_or_else(damaged)?;
        let mut cursor = Cursor::new(&bytes);
        let (magic, version) = (cursor.array(), cursor.u32());
        if magic == Some(MAGIC) && version != Some(VERSION) {
            let detail = format!("unsupported backup version, this program supports {VERSION}");
            return Err(Error::format(PATH, detail));
        }
        let intact = codec::check_crc(&bytes).filter(|_| magic == Some(MAGIC));
        intact.and_then(Self::decode).ok_or_else(damaged).map(Some)
    }

    /// The backup on `disk` as a read-only data directory.
    ///
    /// # Errors
    /// `Io` if a file exists, but cannot be read.
    pub fn view(&self, disk: Arc<dyn Disk>) -> Result<View> {
        View::checked(disk, &self.manifest, &self.files)
    }

    /// The places of the files on `disk` that were lost or changed after they were copied.
    ///
    /// # Errors
    /// `Io` if a file exists, but cannot be read.
    pub fn damaged_places(&self, disk: &dyn Disk) -> Result<BTreeSet<String>> {
        let mut places = BTreeSet::new();
        for stored in &self.files {
            let defect = view::defect(disk, stored, true);
            if defect.map_err(|e| Error::io(&stored.place, "reading a backup", e))?.is_some() {
                places.insert(stored.place.clone());
            }
        }
        Ok(places)
    }

    /// Makes this the current backup on `out`, and removes the files that only older backups
    /// needed.
    ///
    /// # Errors
    /// `Full` or `Io`.
    pub fn publish(&self, out: &dyn Disk) -> Result<()> {
        let failed = |source| Error::io(PATH, "writing the list of a backup", source);
        let next = out.open(NEXT_PATH).map_err(failed)?;
        next.set_len(0).map_err(failed)?;
        next.write_at(&self.encode(), 0).map_err(failed)?;
        next.sync().map_err(failed)?;
        out.rename(NEXT_PATH, PATH).map_err(failed)?;
        out.sync_dir("").map_err(failed)?;
        let needed: BTreeSet<_> = self.files.iter().map(|file| file.place.as_str()).collect();
        for dir in dirs() {
            for name in out.list(dir).map_err(failed)? {
                let path = format!("{dir}/{name}");
                if !needed.contains(path.as_str()) {
                    out.remove(&path).map_err(failed)?;
                }
            }
        }
        Ok(())
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.extend_from_slice(&VERSION.to_le_bytes());
        out.extend_from_slice(&self.directory_id.to_le_bytes());
        put_bytes(&mut out, &self.manifest);
        codec::put_varint(&mut out, self.files.len() as u64);
        for file in &self.files {
            put_bytes(&mut out, file.path.as_bytes());
            put_bytes(&mut out, file.place.as_bytes());
            codec::put_varint(&mut out, file.len);
            codec::put_varint(&mut out, file.held);
            out.extend_from_slice(&file.crc.to_le_bytes());
        }
        codec::put_crc(&mut out);
        out
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        cursor.take(12)?;
        let directory_id = cursor.u128()?;
        let manifest = take_bytes(&mut cursor)?.to_vec();
        let mut files = Vec::new();
        for _ in 0..cursor.varint()? {
            files.push(Stored {
                path: take_path(&mut cursor)?,
                place: take_path(&mut cursor)?,
                len: cursor.varint()?,
                held: cursor.varint()?,
                crc: cursor.u32()?,
            });
        }
        cursor.is_at_end().then_some(Self { directory_id, manifest, files })
    }
}

/// The directories of a backup.
fn dirs() -> impl Iterator<Item = &'static str> {
    DIRS.into_iter().chain([TAIL_DIR])
}

fn read_manifest(disk: &dyn Disk) -> Result<Vec<u8>> {
    let failed = |source| Error::io(manifest::PATH, "reading the manifest", source);
    let file = disk.open(manifest::PATH).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => {
            Error::format(manifest::PATH, "this is not a data directory: it has no manifest")
        }
        _ => failed(error),
    })?;
    let len = file.len().map_err(failed)?;
    let damaged = || Error::corrupt(manifest::PATH, 0, "the manifest is damaged");
    read_exactly(&*file, 0, len).map_err(failed)?.ok_or_else(damaged)
}

/// Opens a file that may have been removed.
fn open(disk: &dyn Disk, path: &str) -> Result<Option<Arc<dyn DiskFile>>> {
    disk.open_if_exists(path).map_err(|e| Error::io(path, "opening a file", e))
}

/// Passes the first `len` bytes of a file to `each`, with their positions. Returns their checksum.
fn read_pieces(
    file: &dyn DiskFile,
    len: u64,
    mut each: impl FnMut(&[u8], u64) -> std::io::Result<()>,
) -> std::io::Result<u32> {
    let piece_len = |at: u64| usize::try_from(len - at).unwrap_or(COPY_BYTES).min(COPY_BYTES);
    let mut buffer = vec![0; piece_len(0)];
    let (mut at, mut crc) = (0, 0);
    while at < len {
        let read = file.read_at(&mut buffer[..piece_len(at)], at)?;
        if read == 0 {
            return Err(std::io::ErrorKind::UnexpectedEof.into());
        }
        crc = crc32c::crc32c_append(crc, &buffer[..read]);
        each(&buffer[..read], at)?;
        at += read as u64;
    }
    Ok(crc)
}

/// Copies `len` bytes, and returns their checksum. The last ones are not durable yet.
fn copy(from: &dyn DiskFile, len: u64, to: &dyn DiskFile) -> std::io::Result<u32> {
    let mut unsynced = 0;
    read_pieces(from, len, |piece, at| {
        if unsynced >= SYNC_BYTES {
            to.sync()?;
            unsynced = 0;
        }
        unsynced += piece.len();
        to.write_at(piece, at)?;
        // Small files are synced together, which takes fewer writes.
        if piece.len() == COPY_BYTES {
            to.start_writeback(at, at + piece.len() as u64);
        }
        Ok(())
    })
}

/// Creates a new file, and replaces an existing one.
fn create_anew(disk: &dyn Disk, path: &str) -> std::io::Result<Arc<dyn DiskFile>> {
    match disk.remove(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => disk.create(path),
    }
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    codec::put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

fn take_bytes<'a>(cursor: &mut Cursor<'a>) -> Option<&'a [u8]> {
    let len = cursor.varint()?;
    cursor.take_long(len)
}

/// Reads a relative path, which must not lead out of the directory.
fn take_path(cursor: &mut Cursor<'_>) -> Option<String> {
    let path = std::str::from_utf8(take_bytes(cursor)?).ok()?;
    let (dir, name) = path.split_once('/')?;
    let inside = dirs().any(|known| known == dir) && !name.contains('/') && !name.starts_with('.');
    inside.then(|| path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_in_a_backup_cannot_escape_the_directory() {
        let taken = |path: &str| {
            let mut bytes = Vec::new();
            put_bytes(&mut bytes, path.as_bytes());
            take_path(&mut Cursor::new(&bytes))
        };
        assert_eq!(taken("log/a").as_deref(), Some("log/a"));
        for path in ["a", "/a", "../a", "etc/a", "log/../a", "log/..", "log/.a", "log/a/b"] {
            assert_eq!(taken(path), None, "{path}");
        }
    }
}
