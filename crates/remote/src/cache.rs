//! Reads stored files through a cache of blocks on the local disk. Each read checks its pages, so a
//! damaged block is downloaded again, and the cache needs no syncs.

mod blocks;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use headwater_format::error::{Error, Result};
use parking_lot::Mutex;

use self::blocks::{BlockId, Blocks};
use crate::cached_only::check_download;
use crate::client::Client;
use crate::copies::Copies;
use crate::layout::{
    BLOCK_BYTES, FileName, PAGE_BYTES, PART_BYTES, Pages, StoredFile, Version, index, stored_len,
};
use crate::reader::Reader;
use crate::{parallel, versions};

const BLOCK_PAGES: u64 = BLOCK_BYTES / PAGE_BYTES;
const PART_BLOCKS: u64 = PART_BYTES / BLOCK_BYTES;

/// The most concurrent downloads for readers.
const DOWNLOADS_MAX: usize = 32;

/// Whether a read may wait for the disk or the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Blocking {
    Allowed,
    /// Instead of waiting, the read fails with `WouldWait`.
    Forbidden,
}

/// The reader of all stored files.
pub(crate) struct Cache {
    reader: Reader,
    blocks: Blocks,
    pub(crate) copies: Arc<Copies>,
    /// A download holds the lock that its block hashes to, and leaves the block there. So readers
    /// of one block share a request, even if the disk has no space for it.
    downloads: [Mutex<Option<(BlockId, Bytes)>>; DOWNLOADS_MAX],
}

impl Cache {
    /// Opens the cache beside `copies`, with the blocks of earlier runs.
    pub(crate) fn open(client: &Arc<Client>, store_id: u128, copies: &Arc<Copies>) -> Result<Self> {
        let blocks = Blocks::open(Arc::clone(&copies.disk), client.settings())?;
        let (reader, copies) = (Reader::new(client, store_id), Arc::clone(copies));
        Ok(Self { reader, blocks, copies, downloads: Default::default() })
    }

    /// Evicts the blocks and copies of earlier runs, unless `claim` continues their history. After
    /// a bucket was rolled back, its epochs and the names of its objects are used again. Owners'
    /// ids are not.
    pub(crate) fn continue_with(&self, claim: &Version) -> Result<()> {
        let mut is_continued = false;
        if let Some((first, owner)) = self.blocks.origin() {
            let has_owner = |number| {
                let version =
                    versions::unless_unreadable(versions::read(&self.reader.client, number))?;
                Ok(number <= claim.number && version.flatten().is_some_and(|it| it.owner == owner))
            };
            // The store may have lost the first version of that owner.
            let last = self.copies.version().map(|last| last.number);
            is_continued = has_owner(first)? || last.map_or(Ok(false), has_owner)?;
        }
        if !is_continued {
            self.copies.clear()?;
        }
        self.blocks.set_origin((claim.number, claim.owner), is_continued)
    }

    /// The disk space that the cache uses, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.blocks.bytes()
    }

    /// Evicts blocks if the disk is short of space, and then copies.
    pub(crate) fn trim(&self) {
        if !self.blocks.make_room(0) {
            self.copies.trim();
        }
    }

    /// The length of a stored file.
    pub(crate) fn file_len(&self, name: FileName) -> Result<u64> {
        Ok(self.pages(name, 0..1, Blocking::Allowed)?.file_len)
    }

    /// Fills `buf` from `position` of a stored file, which must have these bytes.
    pub(crate) fn read(
        &self,
        name: FileName,
        mut buf: &mut [u8],
        mut position: u64,
        blocking: Blocking,
    ) -> Result<()> {
        while !buf.is_empty() {
            let len = (buf.len() as u64).min(BLOCK_BYTES - position % BLOCK_BYTES);
            let pages = position / PAGE_BYTES..(position + len).div_ceil(PAGE_BYTES);
            let Pages { data, .. } = self.pages(name, pages, blocking)?;
            let start = position % PAGE_BYTES;
            let wanted = data.get(index(start)..index(start + len));
            let short = || Error::corrupt(&name.key(0), position, "the stored file is too short");
            let (filled, rest) = buf.split_at_mut(index(len));
            filled.copy_from_slice(wanted.ok_or_else(short)?);
            (buf, position) = (rest, position + len);
        }
        Ok(())
    }

    /// Caches a part of a file, as it is in the store.
    pub(crate) fn insert_part(&self, name: FileName, part: u64, stored: &[u8]) {
        let blocks = stored.chunks(index(stored_len(BLOCK_BYTES)));
        for (block, bytes) in (part * PART_BLOCKS..).zip(blocks) {
            self.blocks.insert((name, block), bytes);
        }
    }

    /// A part as it was in the store, if all its blocks are cached and intact.
    pub(crate) fn part(&self, name: FileName, part: u64) -> Option<Vec<u8>> {
        let read = |block| {
            self.blocks.read((name, block), 0, index(stored_len(BLOCK_BYTES)), Blocking::Allowed)
        };
        let blocks = part * PART_BLOCKS..(part + 1) * PART_BLOCKS;
        let stored = blocks.map_while(read).collect::<Vec<_>>().concat();
        self.reader.check_part(name, part, &stored).damage.is_none().then_some(stored)
    }

    /// Evicts all blocks of a file.
    pub(crate) fn remove(&self, name: FileName) {
        self.blocks.remove_file(name);
    }

    /// Downloads the parts of `files` that are not cached, side by side, as far as they fit.
    pub(crate) fn prefetch<'a>(&self, files: impl Iterator<Item = &'a StoredFile>) -> Result<()> {
        let (mut parts, mut room) = (Vec::new(), self.reader.client.settings().cache_bytes);
        for StoredFile { name, len } in files {
            let Some(left) = room.checked_sub(stored_len(*len)) else { break };
            room = left;
            let is_missing = |block: &u64| !self.blocks.contains((*name, *block));
            let missing = (0..len.div_ceil(BLOCK_BYTES)).filter(is_missing);
            parts.extend(missing.map(|block| (*name, block / PART_BLOCKS)));
        }
        parts.dedup();
        let download = |(name, part): &(FileName, u64)| {
            // A missing or damaged part is reported by the read that needs it.
            if let (_, Some(stored)) = self.reader.download_part(*name, *part)? {
                self.insert_part(*name, *part, &stored);
            }
            Ok(())
        };
        parallel::map(&parts, self.reader.client.settings().concurrency.div_ceil(2), download)
            .map(drop)
    }

    /// Checked pages of one block.
    fn pages(&self, name: FileName, pages: Range<u64>, blocking: Blocking) -> Result<Pages> {
        let id = (name, pages.start / BLOCK_PAGES);
        let start = stored_len(pages.start % BLOCK_PAGES * PAGE_BYTES);
        let len = stored_len((pages.end - pages.start) * PAGE_BYTES);
        let decode =
            |stored: Vec<u8>| self.reader.decode(name, (pages.start, &stored), pages.clone());
        match self.blocks.read(id, start, index(len), blocking).and_then(decode) {
            Some(pages) => Ok(pages),
            None if blocking == Blocking::Forbidden => Err(Error::would_wait()),
            None => self.download(id, &pages),
        }
    }

    /// Downloads a block until its `wanted` pages are intact.
    fn download(&self, id: BlockId, wanted: &Range<u64>) -> Result<Pages> {
        check_download(self.reader.client.settings().timeout)?;
        let (name, block) = id;
        let (key, first) = (name.key(block / PART_BLOCKS), block * BLOCK_PAGES);
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        // Neighbouring blocks get different locks, so that a whole log file fits.
        let lock =
            &self.downloads[index(hasher.finish().wrapping_add(block) % DOWNLOADS_MAX as u64)];
        let mut last = lock
            .try_lock_for(self.reader.client.settings().timeout)
            .ok_or_else(|| Error::unavailable(&key, "earlier downloads have not ended in time"))?;
        let shared = last.as_ref().filter(|(last_id, _)| *last_id == id);
        let decode =
            |(_, bytes): &(_, Bytes)| self.reader.decode(name, (first, bytes), wanted.clone());
        if let Some(pages) = shared.and_then(decode) {
            return Ok(pages);
        }
        let (pages, bytes) =
            self.reader.download_pages(name, first..first + BLOCK_PAGES, wanted)?;
        self.blocks.insert(id, &bytes);
        *last = Some((id, bytes));
        Ok(pages)
    }
}
