//! The cached blocks: one local file each. The least recently used ones are evicted.

use std::collections::BTreeSet;
use std::sync::Arc;

use hashlink::LinkedHashMap;
use headwater_format::disk::Disk;
use headwater_format::error::{Error, Result};
use parking_lot::Mutex;

use super::Blocking;
use crate::layout::FileName;
use crate::settings::Settings;

const DIR: &str = "block";

/// The beginning of the name of an empty file, whose rest is the [`Origin`].
const ORIGIN: &str = "origin.";

/// Each block counts as at least this many bytes, which limits the number of files.
const CHARGED_BYTES_MIN: u64 = 64 << 10;

/// A stored file, and the number of a block in it.
pub(super) type BlockId = (FileName, u64);

/// The number and the owner of the last claim under which blocks were cached.
pub(super) type Origin = (u64, u128);

/// Blocks on the local disk. Errors of the disk only make a block missing.
pub(super) struct Blocks {
    disk: Arc<dyn Disk>,
    bytes_max: u64,
    free_bytes_min: u64,
    index: Mutex<Index>,
}

#[derive(Default)]
struct Index {
    /// The length of each block, the least recently used one first.
    blocks: LinkedHashMap<BlockId, u64>,
    /// The same blocks, sorted by file.
    ids: BTreeSet<BlockId>,
    origin: Option<Origin>,
    bytes: u64,
}

impl Blocks {
    pub(super) fn open(disk: Arc<dyn Disk>, settings: &Settings) -> Result<Self> {
        let names = disk.create_dir(DIR).and_then(|()| disk.list(DIR));
        let mut index = Index::default();
        for name in names.map_err(|e| Error::io(DIR, "opening the cache", e))? {
            match parse_name(&name).filter(|(id, _)| !index.blocks.contains_key(id)) {
                Some((id, len)) => index.insert(id, len),
                None if index.origin.is_none() && parse_origin(&name).is_some() => {
                    index.origin = parse_origin(&name);
                }
                None => drop(disk.remove(&format!("{DIR}/{name}"))),
            }
        }
        let Settings { cache_bytes: bytes_max, free_bytes_min, .. } = *settings;
        let blocks = Self { disk, bytes_max, free_bytes_min, index: Mutex::new(index) };
        blocks.make_room(0);
        Ok(blocks)
    }

    pub(super) fn origin(&self) -> Option<Origin> {
        self.index.lock().origin
    }

    /// Replaces the origin. An origin that survives a crash is valid for all blocks that do.
    pub(super) fn set_origin(&self, origin: Origin, keeps_blocks: bool) -> Result<()> {
        let failed = |source| Error::io(DIR, "clearing the cache", source);
        if !keeps_blocks {
            let blocks = std::mem::take(&mut *self.index.lock()).blocks;
            let mut names = self.disk.list(DIR).map_err(failed)?.into_iter();
            names
                .try_for_each(|name| self.disk.remove(&format!("{DIR}/{name}")))
                .map_err(failed)?;
            if !blocks.is_empty() {
                tracing::info!("cleared the cache, which may be of another history of the store");
            }
        }
        if let Some(old) = self.index.lock().origin.take() {
            self.disk.remove(&origin_path(old)).map_err(failed)?;
        }
        self.disk.sync_dir(DIR).map_err(failed)?;
        // Without space for it, the next start clears the cache.
        self.index.lock().origin = self.disk.create(&origin_path(origin)).ok().map(|_| origin);
        Ok(())
    }

    pub(super) fn bytes(&self) -> u64 {
        self.index.lock().bytes
    }

    pub(super) fn contains(&self, id: BlockId) -> bool {
        self.index.lock().touch(id).is_some()
    }

    /// Up to `len` bytes from `start` of a block. They are not checked.
    pub(super) fn read(
        &self,
        id: BlockId,
        start: u64,
        len: usize,
        blocking: Blocking,
    ) -> Option<Vec<u8>> {
        let block_len = self.index.lock().touch(id)?;
        let file = self.disk.open(&path(id, block_len)).ok()?;
        let mut bytes = vec![0; len];
        let read = match blocking {
            Blocking::Allowed => file.read_at(&mut bytes, start).ok()?,
            Blocking::Forbidden => file.read_now(&mut bytes, start).ok()??,
        };
        bytes.truncate(read);
        Some(bytes)
    }

    /// Adds or replaces a block, if there is space for it.
    pub(super) fn insert(&self, id: BlockId, bytes: &[u8]) {
        let len = bytes.len() as u64;
        self.remove(id);
        if !self.make_room(len.max(CHARGED_BYTES_MIN)) {
            return;
        }
        let path = path(id, len);
        match self.disk.create(&path).and_then(|file| file.write_at(bytes, 0)) {
            Ok(()) => self.index.lock().insert(id, len),
            Err(_no_space) => drop(self.disk.remove(&path)),
        }
        // Other threads may have used the same room.
        self.make_room(0);
    }

    pub(super) fn remove_file(&self, name: FileName) {
        let all = (name, 0)..=(name, u64::MAX);
        let ids: Vec<_> = self.index.lock().ids.range(all).copied().collect();
        for id in ids {
            self.remove(id);
        }
    }

    /// Evicts blocks until `bytes` more are within the limits. Returns false if that is impossible.
    pub(super) fn make_room(&self, bytes: u64) -> bool {
        let mut free = self.disk.available().unwrap_or(0);
        while self.bytes() + bytes > self.bytes_max
            || free < self.free_bytes_min.saturating_add(bytes)
        {
            let oldest = self.index.lock().blocks.keys().next().copied();
            let Some(oldest) = oldest else { return false };
            free += self.remove(oldest);
        }
        true
    }

    /// Removes a block, and returns its length.
    fn remove(&self, id: BlockId) -> u64 {
        let Some(len) = self.index.lock().remove(id) else { return 0 };
        drop(self.disk.remove(&path(id, len)));
        len
    }
}

impl Index {
    fn insert(&mut self, id: BlockId, len: u64) {
        self.remove(id);
        self.blocks.insert(id, len);
        self.ids.insert(id);
        self.bytes += len.max(CHARGED_BYTES_MIN);
    }

    fn remove(&mut self, id: BlockId) -> Option<u64> {
        let len = self.blocks.remove(&id)?;
        self.ids.remove(&id);
        self.bytes -= len.max(CHARGED_BYTES_MIN);
        Some(len)
    }

    /// Makes a block the most recently used one, and returns its length.
    fn touch(&mut self, id: BlockId) -> Option<u64> {
        self.blocks.to_back(&id).copied()
    }
}

/// The name includes the length, so that a start needs only a listing.
fn path((name, block): BlockId, len: u64) -> String {
    format!("{DIR}/{}.{len}", name.key(block).replace('/', "."))
}

fn origin_path((number, owner): Origin) -> String {
    format!("{DIR}/{ORIGIN}{number}.{owner:032x}")
}

fn parse_origin(name: &str) -> Option<Origin> {
    let (number, owner) = name.strip_prefix(ORIGIN)?.split_once('.')?;
    Some((number.parse().ok()?, u128::from_str_radix(owner, 16).ok()?))
}

fn parse_name(name: &str) -> Option<(BlockId, u64)> {
    let (id, len) = name.rsplit_once('.')?;
    Some((FileName::of_key(&id.replace('.', "/"))?, len.parse::<u32>().ok()?.into()))
}
