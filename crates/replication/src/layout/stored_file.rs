//! What a body or a segment list says about one file.

use std::sync::Arc;

use super::file::FileName;
use super::index;
use super::part::{PART_BYTES, plain_len};
use super::record::{Reader, Writer};

/// A file in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredFile {
    /// Its name.
    pub name: FileName,
    /// Its length in a data directory.
    pub len: u64,
    /// The length of each part's object. Empty if it is not known, as up to format 2.
    pub object_lens: Arc<[u32]>,
}

impl StoredFile {
    /// A file whose objects have unknown lengths.
    pub fn new(name: FileName, len: u64) -> Self {
        Self { name, len, object_lens: Arc::default() }
    }

    /// A file whose objects have these lengths.
    pub(crate) fn with_objects(name: FileName, len: u64, object_lens: &[u64]) -> Self {
        let narrow = |len: &u64| u32::try_from(*len).unwrap_or(u32::MAX);
        Self { name, len, object_lens: object_lens.iter().map(narrow).collect() }
    }

    /// The length that the object of a part should have. An unknown one is that of plain pages.
    pub fn object_len(&self, part: u64) -> u64 {
        let plain = || plain_len(self.len.saturating_sub(part * PART_BYTES).min(PART_BYTES));
        self.object_lens.get(index(part)).copied().map_or_else(plain, u64::from)
    }

    /// Encodes its length and those of its objects.
    pub(super) fn write_lens(&self, out: &mut Writer) {
        out.number(self.len).number(self.object_lens.len() as u64);
        for len in &*self.object_lens {
            out.number((*len).into());
        }
    }

    pub(super) fn read_lens(name: FileName, fields: &mut Reader<'_>) -> Option<Self> {
        let len = fields.number()?;
        let lens = if fields.format > 2 { fields.list(Reader::number)? } else { vec![] };
        Some(Self::with_objects(name, len, &lens))
    }
}
