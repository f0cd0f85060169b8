//! Presents the files of a backup as a read-only data directory. A file is opened when it is read.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use headwater_format::disk::{Disk, DiskFile};
use headwater_format::error::{Error, Result};
use headwater_format::log_file;
use headwater_format::manifest::{self, Manifest};

use super::{Defect, Stored, read_pieces};

/// A backup as a data directory.
pub struct View {
    disk: Arc<dyn Disk>,
    manifest: Arc<ViewFile>,
    /// The files that exist, by their path in a data directory.
    files: BTreeMap<String, Stored>,
    mismatches: Vec<Mismatch>,
}

/// A file that differs from the backup's list, so that a restore would fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mismatch {
    /// The path in a data directory.
    pub path: String,
    /// An explanation.
    pub detail: &'static str,
    /// Whether it is a log file that the manifest does not name. Only the list shows that its
    /// frames are lost: in the view, the log may just end earlier.
    pub is_tail: bool,
}

/// A file of the view.
enum ViewFile {
    /// The first `held` bytes of a file, followed by zeros up to `len`.
    Prefix { file: Arc<dyn DiskFile>, held: u64, len: u64 },
    /// Content in memory.
    Bytes(Vec<u8>),
}

impl View {
    /// Reads nothing, and so knows no mismatches.
    pub(super) fn new<'a>(
        disk: Arc<dyn Disk>,
        manifest: &[u8],
        files: impl IntoIterator<Item = &'a Stored>,
    ) -> Self {
        let manifest = Arc::new(ViewFile::Bytes(manifest.to_vec()));
        let files = files.into_iter().map(|file| (file.path.clone(), file.clone())).collect();
        Self { disk, manifest, files, mismatches: Vec::new() }
    }

    /// Compares `files` with what `disk` has: all by length, and the tail of the log by checksum.
    pub(super) fn checked(disk: Arc<dyn Disk>, manifest: &[u8], files: &[Stored]) -> Result<Self> {
        // A scan of the view reports a manifest that cannot be decoded.
        let floor = Manifest::decode(manifest).map_or(0, |manifest| manifest.floor);
        let mut view = Self::new(disk, manifest, files);
        for stored in files {
            let is_tail = stored.path.split_once('/').is_some_and(|(dir, name)| {
                dir == log_file::DIR && log_file::parse_name(name).is_some_and(|no| no >= floor)
            });
            let defect = defect(&*view.disk, stored, is_tail);
            let defect = defect.map_err(|e| Error::io(&stored.place, "reading a backup", e))?;
            if defect == Some(Defect::Missing) {
                view.files.remove(&stored.path);
            }
            if let Some(defect) = defect {
                let path = stored.path.clone();
                view.mismatches.push(Mismatch { path, detail: defect.detail(), is_tail });
            }
        }
        Ok(view)
    }

    /// The files that differ from the backup's list.
    pub fn mismatches(&self) -> &[Mismatch] {
        &self.mismatches
    }
}

/// How a file differs from its entry. Its bytes are read only `with_checksum`.
pub(super) fn defect(
    disk: &dyn Disk,
    stored: &Stored,
    with_checksum: bool,
) -> io::Result<Option<Defect>> {
    let Some(file) = disk.open_if_exists(&stored.place)? else { return Ok(Some(Defect::Missing)) };
    if file.len()? != stored.held {
        return Ok(Some(Defect::Length));
    }
    let differs = with_checksum && read_pieces(&*file, stored.held, |_, _| Ok(()))? != stored.crc;
    Ok(differs.then_some(Defect::Checksum))
}

impl Disk for View {
    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        if path == manifest::PATH {
            return Ok(Arc::clone(&self.manifest) as _);
        }
        let Stored { place, held, len, .. } =
            self.files.get(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(Arc::new(ViewFile::Prefix { file: self.disk.open(place)?, held: *held, len: *len }))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let paths = self.files.keys().map(String::as_str).chain([manifest::PATH]);
        let parts = paths.map(|path| path.rsplit_once('/').unwrap_or(("", path)));
        Ok(parts.filter(|(d, _)| *d == dir).map(|(_, name)| name.to_owned()).collect())
    }

    /// Nothing is ever written, so there is nothing to sync.
    fn sync_dir(&self, _dir: &str) -> io::Result<()> {
        Ok(())
    }

    fn available(&self) -> io::Result<u64> {
        Ok(0)
    }

    fn capacity(&self) -> io::Result<u64> {
        Ok(0)
    }
}

impl DiskFile for ViewFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        match self {
            Self::Prefix { file, held, len } => {
                let within = |end: u64| {
                    let rest = usize::try_from(end.saturating_sub(position));
                    rest.unwrap_or(usize::MAX).min(buf.len())
                };
                let (held, len) = (within(*held), within(*len));
                let read = file.read_at(&mut buf[..held], position)?;
                if read < held {
                    return Ok(read);
                }
                buf[held..len].fill(0);
                Ok(len)
            }
            Self::Bytes(bytes) => {
                let rest = usize::try_from(position).ok().and_then(|at| bytes.get(at..));
                let rest = rest.unwrap_or_default();
                let len = rest.len().min(buf.len());
                buf[..len].copy_from_slice(&rest[..len]);
                Ok(len)
            }
        }
    }

    fn len(&self) -> io::Result<u64> {
        match self {
            Self::Prefix { file, held, len } => {
                // A file that was truncated must also appear truncated.
                let real = file.len()?;
                Ok(if real < *held { real } else { *len })
            }
            Self::Bytes(bytes) => Ok(bytes.len() as u64),
        }
    }

    /// See [`View::sync_dir`].
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
