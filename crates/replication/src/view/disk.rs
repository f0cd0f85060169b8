//! The read-only disk of a view: the manifest and the tail in memory, other files in the store.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::io::ErrorKind::NotFound;
use std::sync::Arc;

use headwater_format::disk::{Disk, DiskFile};
use parking_lot::Mutex;

use super::parts::Parts;
use crate::layout::{FileName, PART_BYTES, StoredFile, index};

pub(super) struct ViewDisk {
    local: Arc<dyn Disk>,
    /// The listed files of the store, by path.
    stored: Mutex<BTreeMap<String, StoredFile>>,
    pub(super) parts: Arc<Mutex<Parts>>,
}

struct ViewFile {
    file: StoredFile,
    parts: Arc<Mutex<Parts>>,
}

impl ViewDisk {
    pub(super) fn new<'a>(
        local: Arc<dyn Disk>,
        parts: Parts,
        files: impl Iterator<Item = &'a StoredFile>,
    ) -> Self {
        let parts = Arc::new(Mutex::new(parts));
        let disk = Self { local, stored: Mutex::default(), parts };
        for file in files {
            disk.add(file.clone());
        }
        disk
    }

    pub(super) fn add(&self, file: StoredFile) {
        self.parts.lock().read_ahead.insert(file.name, file.len);
        self.stored.lock().insert(file.name.path(), file);
    }

    pub(super) fn stored(&self, path: &str) -> Option<StoredFile> {
        self.stored.lock().get(path).cloned()
    }

    /// Reads the exact length of a blob from its pages.
    fn blob(&self, name: FileName) -> io::Result<StoredFile> {
        let len = self.parts.lock().get((name, 0)).map_err(io::Error::other)?.checked.file_len;
        Ok(StoredFile::new(name, len.ok_or(NotFound)?))
    }
}

impl Disk for ViewDisk {
    fn open(&self, path: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = match (FileName::of_blob(path), self.stored(path)) {
            (Some(name), _) => self.blob(name)?,
            (None, Some(file)) => file,
            (None, None) => return self.local.open(path),
        };
        Ok(Arc::new(ViewFile { file, parts: Arc::clone(&self.parts) }))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let (stored, prefix) = (self.stored.lock(), format!("{dir}/"));
        let names = stored.keys().filter_map(|path| path.strip_prefix(&prefix)).map(str::to_owned);
        Ok(Vec::from_iter(names.chain(self.local.list(dir)?).collect::<BTreeSet<_>>()))
    }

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
        let end = self.file.len.min(position.saturating_add(buf.len() as u64));
        let (mut parts, mut at) = (self.parts.lock(), position);
        while at < end {
            let part = parts.get((self.file.name, at / PART_BYTES)).map_err(io::Error::other)?;
            let data = part.checked.data.get(index(at % PART_BYTES)..).unwrap_or_default();
            let len = (end - at).min(PART_BYTES - at % PART_BYTES);
            let wanted = &mut buf[index(at - position)..][..index(len)];
            let (found, lost) = wanted.split_at_mut(data.len().min(index(len)));
            found.copy_from_slice(&data[..found.len()]);
            lost.fill(0);
            at += len;
        }
        Ok(index(at - position))
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.len)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
