//! The one reader of stored files: it downloads their pages and checks them. The cache of an owner
//! and the view of an offline command only decide what to download, and what to keep.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use headwater_format::error::{Error, Result};

use crate::client::Client;
use crate::layout::{FileName, PAGE_BYTES, PART_BYTES, Pages, index, stored_len};
use crate::versions;

const PART_PAGES: u64 = PART_BYTES / PAGE_BYTES;

/// Reads the files of one store.
pub(crate) struct Reader {
    pub(crate) client: Arc<Client>,
    store_id: u128,
}

/// Checked pages.
#[derive(Default)]
pub(crate) struct Checked {
    /// The bytes up to the last intact page, with zeros for damaged pages.
    pub(crate) data: Vec<u8>,
    /// `None` if no page is intact.
    pub(crate) file_len: Option<u64>,
    pub(crate) damage: Option<Damage>,
}

/// What is wrong with an object.
#[derive(Clone, Copy)]
pub(crate) enum Damage {
    Missing,
    /// The position of its first damaged page.
    At(u64),
}

impl Reader {
    pub(crate) fn new(client: &Arc<Client>, store_id: u128) -> Self {
        Self { client: Arc::clone(client), store_id }
    }

    /// Decodes `wanted` from `stored`, which begins with page `first`. `None` if a page is damaged.
    pub(crate) fn decode(
        &self,
        name: FileName,
        (first, stored): (u64, &[u8]),
        wanted: Range<u64>,
    ) -> Option<Pages> {
        let start = stored_len((wanted.start - first) * PAGE_BYTES);
        name.decode(self.store_id, wanted, stored.get(index(start)..)?)
    }

    /// Checks each page of a part.
    pub(crate) fn check_part(&self, name: FileName, part: u64, stored: &[u8]) -> Checked {
        let mut checked = Checked { data: Vec::with_capacity(stored.len()), ..Checked::default() };
        let first = part * PART_PAGES;
        for page in first..first + PART_PAGES {
            if checked.file_len.is_some_and(|len| page * PAGE_BYTES >= len) {
                break;
            }
            let at = (page - first) * PAGE_BYTES;
            if let Some(intact) = self.decode(name, (first, stored), page..page + 1) {
                checked.data.resize(index(at), 0);
                checked.data.extend_from_slice(&intact.data);
                checked.file_len = Some(intact.file_len);
            } else {
                checked.damage.get_or_insert(Damage::At(stored_len(at)));
            }
        }
        checked
    }

    /// Downloads `pages` of one part until those of them that are `wanted` are intact. Returns
    /// these, and the whole download.
    pub(crate) fn download_pages(
        &self,
        name: FileName,
        pages: Range<u64>,
        wanted: &Range<u64>,
    ) -> Result<(Pages, Bytes)> {
        let key = name.key(pages.start / PART_PAGES);
        let start = stored_len(pages.start % PART_PAGES * PAGE_BYTES);
        let bytes = start..start + stored_len((pages.end - pages.start) * PAGE_BYTES);
        self.client.require(&key, Some(bytes), |stored| {
            let intact = self.decode(name, (pages.start, &stored), wanted.clone());
            Ok((intact.ok_or_else(|| Damage::At(start).error(&key))?, stored))
        })
    }

    /// Downloads a part until it is intact, and returns it with the object. If it stays damaged,
    /// it returns its intact pages without the object.
    pub(crate) fn download_part(
        &self,
        name: FileName,
        part: u64,
    ) -> Result<(Checked, Option<Bytes>)> {
        let key = name.key(part);
        let damaged = Cell::new(Checked { damage: Some(Damage::Missing), ..Checked::default() });
        let intact = self.client.require(&key, None, |stored| {
            let checked = self.check_part(name, part, &stored);
            let Some(damage) = checked.damage else { return Ok((checked, Some(stored))) };
            damaged.set(checked);
            Err(damage.error(&key))
        });
        Ok(versions::unless_unreadable(intact)?.unwrap_or_else(|| (damaged.into_inner(), None)))
    }

    /// Reads the length of a file from its first page. `None` if that is unreadable.
    pub(crate) fn file_len(&self, name: FileName) -> Result<Option<u64>> {
        let first = versions::unless_unreadable(self.download_pages(name, 0..1, &(0..1)))?;
        Ok(first.map(|(page, _)| page.file_len))
    }
}

impl Damage {
    pub(crate) fn error(self, key: &str) -> Error {
        match self {
            Self::Missing => Error::corrupt(key, 0, "the object is missing from the store"),
            Self::At(at) => Error::corrupt(key, at, "a page of the object in the store is damaged"),
        }
    }
}
