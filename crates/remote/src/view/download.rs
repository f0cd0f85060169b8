//! Downloads and checks whole parts of stored files, and keeps what is intact of damaged ones.

use std::cell::Cell;
use std::sync::Arc;

use headwater_format::error::{Error, Result};

use crate::client::Client;
use crate::layout::{Body, BodyName, FileName, PAGE_BYTES, PART_BYTES, Version, index, stored_len};
use crate::{parallel, versions};

/// A stored file, and the number of a part in it.
pub(super) type PartId = (FileName, u64);

/// A checked part.
#[derive(Default)]
pub(super) struct Part {
    /// The bytes up to the last intact page, with zeros for damaged pages.
    pub(super) data: Vec<u8>,
    /// `None` if no page is intact.
    pub(super) file_len: Option<u64>,
    pub(super) damage: Option<Damage>,
}

/// What is wrong with an object.
#[derive(Clone, Copy)]
pub(super) enum Damage {
    Missing,
    /// The position of its first damaged page.
    At(u64),
}

/// Downloads the files of one manifest version.
pub(super) struct Downloader {
    client: Arc<Client>,
    store_id: u128,
    version: u64,
}

impl Downloader {
    pub(super) fn new(client: &Arc<Client>, version: &Version) -> Self {
        Self { client: Arc::clone(client), store_id: version.store_id, version: version.number }
    }

    /// Downloads parts side by side.
    pub(super) fn download_all(&self, ids: &[PartId]) -> Result<Vec<Part>> {
        parallel::map(ids, self.client.settings().concurrency, |id| self.download(*id))
    }

    fn download(&self, (name, part): PartId) -> Result<Part> {
        let key = name.key(part);
        let damaged = Cell::new(Part { damage: Some(Damage::Missing), ..Part::default() });
        let intact = self.client.require(&key, None, |stored| {
            let part = self.decode((name, part), &stored);
            let Some(damage) = part.damage else { return Ok(part) };
            damaged.set(part);
            Err(damage.error(&key))
        });
        match (versions::unless_unreadable(intact)?, damaged.into_inner()) {
            (None, Part { damage: Some(Damage::Missing), .. }) if self.is_dropped(name)? => {
                Err(outdated(&key))
            }
            (intact, damaged) => Ok(intact.unwrap_or(damaged)),
        }
    }

    /// Whether a newer version no longer names the file, or is already replaced itself.
    fn is_dropped(&self, name: FileName) -> Result<bool> {
        if matches!(name, FileName::Blob(_)) {
            return Ok(false);
        }
        let newer = versions::newest_from(&self.client, self.version + 1)?;
        let Some(key) = newer.and_then(|newer| newer.body).map(BodyName::key) else {
            return Ok(false);
        };
        let body = self.client.get(&key, |bytes| Body::decode(&key, &bytes))?;
        Ok(body.is_none_or(|body| body.files.iter().all(|file| file.name != name)))
    }

    fn decode(&self, (name, number): PartId, stored: &[u8]) -> Part {
        let mut part = Part { data: Vec::with_capacity(stored.len()), ..Part::default() };
        for at in (0..PART_BYTES).step_by(index(PAGE_BYTES)) {
            let in_file = number * PART_BYTES + at;
            if part.file_len.is_some_and(|len| in_file >= len) {
                break;
            }
            let (page, rest) = (in_file / PAGE_BYTES, stored.get(index(stored_len(at))..));
            if let Some(page) = rest.and_then(|it| name.decode(self.store_id, page..page + 1, it)) {
                part.data.resize(index(at), 0);
                part.data.extend_from_slice(&page.data);
                part.file_len = Some(page.file_len);
            } else {
                part.damage.get_or_insert(Damage::At(stored_len(at)));
            }
        }
        part
    }
}

impl Damage {
    pub(super) fn error(self, key: &str) -> Error {
        match self {
            Self::Missing => Error::corrupt(key, 0, "the object is missing from the store"),
            Self::At(at) => Error::corrupt(key, at, "a page of the object in the store is damaged"),
        }
    }
}

/// The error for an object that the owner no longer needed.
pub(super) fn outdated(key: &str) -> Error {
    let detail = "the server has deleted replaced data while this command was reading it: run the \
                  command again, or raise --store-delete-after of the server";
    Error::unavailable(key, detail)
}
