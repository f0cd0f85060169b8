//! Downloads and checks whole parts of stored files, and their indexes.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use headwater_format::error::{Error, Result};

use crate::client::Client;
use crate::layout::{Checked, FileName, Layout, PART_BYTES, Part, StoredFile};
use crate::{parallel, versions};

/// Reads the files of one store.
pub(crate) struct Reader {
    pub(crate) client: Arc<Client>,
    checksum_id: u128,
}

/// What the store has of a part.
pub(crate) struct Download {
    pub(crate) checked: Checked,
    pub(crate) is_missing: bool,
}

/// What is wrong with an object.
#[derive(Clone, Copy)]
pub(crate) enum Damage {
    Missing,
    /// The position of its first damaged page or index.
    At(u64),
}

impl Reader {
    pub(crate) fn new(client: &Arc<Client>, checksum_id: u128) -> Self {
        Self { client: Arc::clone(client), checksum_id }
    }

    pub(crate) fn part(&self, name: FileName, number: u64) -> Part {
        Part::new(self.checksum_id, name, number)
    }

    /// Downloads a part until it is intact, and returns it with the object. If it stays damaged,
    /// it returns its intact pages without the object.
    pub(crate) fn download_part(
        &self,
        name: FileName,
        part: u64,
    ) -> Result<(Download, Option<Bytes>)> {
        let key = name.key(part);
        let damaged = Cell::new(Download { checked: Checked::default(), is_missing: true });
        let intact = self.client.require(&key, None, |object| {
            let checked = self.part(name, part).check(&object);
            let download = Download { checked, is_missing: false };
            let Some(damage) = download.damage() else { return Ok((download, Some(object))) };
            damaged.set(download);
            Err(damage.error(&key))
        });
        Ok(versions::unless_unreadable(intact)?.unwrap_or_else(|| (damaged.into_inner(), None)))
    }

    /// Reads the length of a file from the start of its first part. `None` if that is unreadable.
    pub(crate) fn file_len(&self, name: FileName) -> Result<Option<u64>> {
        Ok(self.layout(name, 0)?.map(|(_, file_len)| file_len))
    }

    /// Like [`Self::file_len`], with the lengths that its objects should have. That of an
    /// unreadable one is 0.
    pub(crate) fn measure(&self, name: FileName) -> Result<Option<StoredFile>> {
        let Some((first, len)) = self.layout(name, 0)? else { return Ok(None) };
        let later: Vec<_> = (1..len.div_ceil(PART_BYTES).min(FileName::PARTS_MAX)).collect();
        let mut object_lens = parallel::map(&later, self.client.settings().concurrency, |part| {
            Ok(self.layout(name, *part)?.map_or(0, |(layout, _)| layout.object_len(len)))
        })?;
        object_lens.insert(0, first.object_len(len));
        Ok(Some(StoredFile::with_objects(name, len, &object_lens)))
    }

    /// The layout of a part, and the length of its file.
    fn layout(&self, name: FileName, number: u64) -> Result<Option<(Layout, u64)>> {
        let (part, key) = (self.part(name, number), name.key(number));
        let first = part.pages().start;
        let parse = |prefix: &[u8]| {
            let layout = part.layout_or_plain(prefix);
            let in_page = || Some(layout.decode(first..first + 1, prefix)?.file_len);
            let file_len = layout.file_len().or_else(in_page)?;
            Some((layout, file_len))
        };
        versions::unless_unreadable(self.client.require(&key, Some(part.prefix(first + 1)), |it| {
            parse(&it).ok_or_else(|| Damage::At(0).error(&key))
        }))
    }
}

impl Download {
    pub(crate) fn damage(&self) -> Option<Damage> {
        if self.is_missing {
            Some(Damage::Missing)
        } else {
            self.checked.damaged_at.map(Damage::At)
        }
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
