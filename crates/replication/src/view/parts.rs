//! The recently used parts of a view in memory, with read-ahead.

use std::collections::{BTreeMap, VecDeque};
use std::mem::discriminant;
use std::sync::Arc;

use headwater_format::error::{Error, Result};

use crate::client::Client;
use crate::layout::{Body, BodyName, FileName, ListRef, PART_BYTES, Version};
use crate::reader::{Damage, Download, Reader};
use crate::{parallel, versions};

/// A stored file, and the number of a part in it.
type PartId = (FileName, u64);

/// The most bytes that are downloaded together.
const READ_AHEAD_BYTES: u64 = 32 << 20;

/// Each part counts as at least this many bytes, which limits the number of parts.
const CHARGED_BYTES_MIN: u64 = 128 << 10;

/// The cache, and what has gone wrong so far.
pub(super) struct Parts {
    reader: Reader,
    /// The number of the manifest version.
    version: u64,
    /// The files that will be read, each with a length that it has at least.
    pub(super) read_ahead: BTreeMap<FileName, u64>,
    /// At most [`READ_AHEAD_BYTES`], and at least one part. The cache has twice as many.
    pub(super) read_ahead_bytes: u64,
    /// The most recently used part is the first one.
    cached: VecDeque<(PartId, Download)>,
    damage: BTreeMap<PartId, Damage>,
    /// All later reads fail at once, instead of waiting for the store again.
    failure: Option<Error>,
}

impl Parts {
    pub(super) fn new(client: &Arc<Client>, version: &Version) -> Self {
        let (read_ahead, cached, damage) = Default::default();
        let reader = Reader::new(client, version.checksum_id());
        Self {
            reader,
            version: version.number,
            read_ahead,
            read_ahead_bytes: READ_AHEAD_BYTES,
            cached,
            damage,
            failure: None,
        }
    }

    pub(super) fn get(&mut self, id: PartId) -> Result<&Download> {
        self.check()?;
        if let Some(used) = self.position(id).and_then(|at| self.cached.remove(at)) {
            self.cached.push_front(used);
        } else {
            self.failure = self.load(id).err();
            self.check()?;
        }
        let (_, part) = &self.cached[0];
        self.damage.extend(part.damage().map(|damage| (id, damage)));
        Ok(part)
    }

    /// Fails if a download has failed.
    pub(super) fn check(&self) -> Result<()> {
        let Some(Error { kind, at, detail, .. }) = &self.failure else { return Ok(()) };
        Err(Error { kind: *kind, at: at.clone(), detail: detail.clone(), source: None })
    }

    pub(super) fn damage(&self) -> Vec<(FileName, Error)> {
        let all = self.damage.iter();
        all.map(|((name, part), damage)| (*name, damage.error(&name.key(*part)))).collect()
    }

    fn position(&self, id: PartId) -> Option<usize> {
        self.cached.iter().position(|(cached, _)| *cached == id)
    }

    /// Downloads a part and those after it, and makes it the first one in the cache.
    fn load(&mut self, id: PartId) -> Result<()> {
        let mut fits = budget(self.read_ahead_bytes - PART_BYTES);
        let ahead = self.after(id).take_while(|(_, len)| fits(*len)).map(|(next, _)| next);
        let ahead = ahead.filter(|next| self.position(*next).is_none());
        let ids: Vec<_> = [id].into_iter().chain(ahead).collect();
        let parts = parallel::map(&ids, self.reader.client.settings().concurrency, |id| {
            self.download(*id)
        })?;
        for loaded in ids.into_iter().zip(parts).rev() {
            self.cached.push_front(loaded);
        }
        let mut fits = budget(2 * self.read_ahead_bytes);
        self.cached.retain(|(_, part)| fits(part.checked.data.len() as u64));
        Ok(())
    }

    fn download(&self, (name, part): PartId) -> Result<Download> {
        let (download, _) = self.reader.download_part(name, part)?;
        if download.is_missing && self.is_dropped(name)? {
            return Err(outdated(&name.key(part)));
        }
        Ok(download)
    }

    /// Whether a newer version no longer names the file, or is already replaced itself.
    fn is_dropped(&self, name: FileName) -> Result<bool> {
        if matches!(name, FileName::Blob(_)) {
            return Ok(false);
        }
        let newer = versions::newest_from(&self.reader.client, self.version + 1)?;
        let Some(key) = newer.and_then(|newer| newer.body).map(BodyName::key) else {
            return Ok(false);
        };
        let client = &self.reader.client;
        let Some(body) = client.get(&key, |bytes| Body::decode(&key, &bytes))? else {
            return Ok(true);
        };
        let covers = |list: &&ListRef| match name {
            FileName::Segment(_, no) => (list.first..=list.last).contains(&no),
            _ => false,
        };
        let files = match body.lists.iter().find(covers) {
            Some(list) => client.get(&list.name.key(), |object| Ok(list.decode(&object)?.files))?,
            None => Some(body.files),
        };
        Ok(files.iter().flatten().all(|file| file.name != name))
    }

    /// The parts that will be read after one, with their lengths. Only the first part of a file
    /// leads on to the next files, because readers look at the end of a file before its middle.
    fn after(&self, (name, part): PartId) -> impl Iterator<Item = (PartId, u64)> {
        let is_next = move |next: &FileName| {
            *next == name || (part == 0 && discriminant(next) == discriminant(&name))
        };
        let files = self.read_ahead.range(name..).take_while(move |(next, _)| is_next(next));
        files.flat_map(move |(&next, &len)| {
            let numbers = if next == name { part + 1 } else { 0 }..len.div_ceil(PART_BYTES);
            numbers.map(move |number| ((next, number), PART_BYTES.min(len - number * PART_BYTES)))
        })
    }
}

/// The error for an object that the owner no longer needed.
pub(super) fn outdated(key: &str) -> Error {
    let detail = "the server has deleted replaced data while this command was reading it: run the \
                  command again, or raise --store-delete-after of the server";
    Error::unavailable(key, detail)
}

/// A function that adds up the lengths of parts, and returns whether they fit into `bytes_max`.
fn budget(bytes_max: u64) -> impl FnMut(u64) -> bool {
    let mut bytes = 0;
    move |len| {
        bytes += len.max(CHARGED_BYTES_MIN);
        bytes <= bytes_max
    }
}
