//! The parts of a stored file: one object each. Each page is compressed and checked on its own, so
//! that any range of pages can be read.
//!
//! ```text
//! part    index │ page │ page │ … │ padding │ index
//! index   magic │ file length │ length of each page │ crc
//! page    zstd frame, or the bytes themselves │ crc
//! ```
//! A part may also have only *plain* pages, as all parts up to format 2: bytes │ file length │ crc.

use std::cell::RefCell;
use std::ops::Range;

use headwater_format::codec::Cursor;
use zstd::zstd_safe::{CCtx, DCtx};

use super::file::FileName;
use super::index;

/// The bytes of a file in one page.
pub const PAGE_BYTES: u64 = 16 << 10;
/// The bytes of a file in one part.
pub const PART_BYTES: u64 = 4 << 20;
/// The pages of one part.
pub const PART_PAGES: u64 = PART_BYTES / PAGE_BYTES;

/// The length of the longest index.
pub const INDEX_BYTES_MAX: u64 = index_len(PART_PAGES);

/// The object of a full part has a multiple of this length, in all formats. So a listing shows
/// which files may have a further part.
pub const FULL_PART_MULTIPLE: u64 = 1 << 10;

const MAGIC: [u8; 8] = *b"HWATRPRT";
const CRC_BYTES: u64 = 4;
const PLAIN_TRAILER_BYTES: u64 = 8 + CRC_BYTES;

/// Level 3 makes pages of JSON no smaller.
const ZSTD_LEVEL: i32 = 1;
/// A page is stored compressed if that saves one byte in this many.
const SAVING_MIN: usize = 16;
/// The most pages after an incompressible one that are stored without an attempt.
const SKIPPED_PAGES_MAX: u32 = 7;

const _: () = assert!(plain_len(PART_BYTES).is_multiple_of(FULL_PART_MULTIPLE));

thread_local! {
    /// A new context costs more than the decompression of a page.
    static DECOMPRESSOR: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

/// A part of a file in one store. Pages are numbered from the start of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Part {
    /// The file.
    pub name: FileName,
    /// The number of the part in it.
    pub number: u64,
    /// The checksum of the store's id and the file's key.
    file_crc: u32,
}

/// Where the pages of a part are in its object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    /// The part.
    pub part: Part,
    /// `None` for plain pages.
    index: Option<Index>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Index {
    encoded: Vec<u8>,
    file_len: u64,
    /// The start of each page, and the end of the last one.
    bounds: Vec<u32>,
}

/// Checked bytes of a stored file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Pages {
    /// The bytes.
    pub data: Vec<u8>,
    /// The length of the whole file.
    pub file_len: u64,
}

/// What is left of a part.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Checked {
    /// The bytes up to the last intact page, with zeros for damaged pages.
    pub data: Vec<u8>,
    /// `None` if no page is intact.
    pub file_len: Option<u64>,
    /// The position of the first damage in the object.
    pub damaged_at: Option<u64>,
}

/// The length of the plain pages for `len` bytes of a file.
pub const fn plain_len(len: u64) -> u64 {
    len + len.div_ceil(PAGE_BYTES) * PLAIN_TRAILER_BYTES
}

const fn index_len(pages: u64) -> u64 {
    8 + 8 + 2 * pages + CRC_BYTES
}

impl Part {
    /// Part `number` of a file.
    pub fn new(checksum_id: u128, name: FileName, number: u64) -> Self {
        let file_crc =
            crc32c::crc32c(&[&checksum_id.to_le_bytes(), name.key(0).as_bytes()].concat());
        Self { name, number, file_crc }
    }

    /// The key of its object.
    pub fn key(self) -> String {
        self.name.key(self.number)
    }

    /// Its pages if it is full.
    pub fn pages(self) -> Range<u64> {
        self.number * PART_PAGES..(self.number + 1) * PART_PAGES
    }

    /// The first bytes of the object. In any format, they have its layout and the pages before
    /// `end`. If these are all pages, they are the whole object.
    pub fn prefix(self, end: u64) -> Range<u64> {
        let pages = plain_len((end - self.pages().start) * PAGE_BYTES);
        0..pages + 2 * INDEX_BYTES_MAX + FULL_PART_MULTIPLE
    }

    /// Encodes the object. `pages` has all bytes of the part.
    pub fn encode(self, Pages { data, file_len }: &Pages) -> Vec<u8> {
        let chunks = data.chunks(index(PAGE_BYTES));
        let mut encoded = [MAGIC, file_len.to_le_bytes()].concat();
        let mut out = vec![0; index(index_len(chunks.len() as u64))];
        let mut compressor = Compressor::new();
        for (page, bytes) in self.pages().zip(chunks) {
            let stored = compressor.compress(bytes);
            let len = u16::try_from(stored.len()).expect("a page does not grow");
            encoded.extend_from_slice(&len.to_le_bytes());
            out.extend_from_slice(stored);
            out.extend_from_slice(&self.crc(page, stored));
        }
        encoded.extend_from_slice(&self.crc(self.pages().start, &encoded));
        out[..encoded.len()].copy_from_slice(&encoded);
        out.extend(self.suffix(*file_len, out.len() as u64, &encoded));
        out
    }

    /// The same with plain pages, which take less time to read.
    pub fn encode_plain(self, Pages { data, file_len }: &Pages) -> Vec<u8> {
        let mut out = Vec::with_capacity(index(plain_len(data.len() as u64)));
        for (page, bytes) in self.pages().zip(data.chunks(index(PAGE_BYTES))) {
            let start = out.len();
            out.extend_from_slice(bytes);
            out.extend_from_slice(&file_len.to_le_bytes());
            out.extend_from_slice(&self.crc(page, &out[start..]));
        }
        out
    }

    /// The layout according to the first bytes of the object, if these have an intact index or an
    /// intact plain page.
    pub fn layout(self, prefix: &[u8]) -> Option<Layout> {
        let (layout, first) = (self.layout_or_plain(prefix), self.pages().start);
        let is_known = layout.index.is_some() || layout.decode(first..first + 1, prefix).is_some();
        is_known.then_some(layout)
    }

    /// The layout of the index at the start of `bytes`, or else that of plain pages. With a wrong
    /// layout, no page is intact.
    pub fn layout_or_plain(self, bytes: &[u8]) -> Layout {
        Layout { part: self, index: self.parse_index(bytes) }
    }

    /// The layout of a whole object, even if its first index is damaged.
    pub fn layout_of_object(self, object: &[u8]) -> Layout {
        let last = |pages| {
            let start = object.len().checked_sub(index(index_len(pages)))?;
            self.parse_index(&object[start..])
        };
        let index = self.parse_index(object).or_else(|| (1..=PART_PAGES).find_map(last));
        Layout { part: self, index }
    }

    /// Checks each byte of the object.
    pub fn check(self, object: &[u8]) -> Checked {
        let (layout, mut checked) = (self.layout_of_object(object), Checked::default());
        let from = |position: u64| object.get(index(position)..).unwrap_or_default();
        checked.damaged_at = (!object.starts_with(layout.encoded_index())).then_some(0);
        for page in layout.pages() {
            if checked.file_len.is_some_and(|len| page * PAGE_BYTES >= len) {
                break;
            }
            let start = layout.position(page);
            if let Some(intact) = layout.decode(page..page + 1, from(start)) {
                checked.data.resize(index(page % PART_PAGES * PAGE_BYTES), 0);
                checked.data.extend_from_slice(&intact.data);
                checked.file_len = Some(intact.file_len);
            } else {
                checked.damaged_at.get_or_insert(start);
            }
        }
        let end = layout.position(layout.pages().end);
        if from(end) != layout.suffix() {
            checked.damaged_at.get_or_insert(end);
        }
        checked
    }

    fn parse_index(self, bytes: &[u8]) -> Option<Index> {
        let mut cursor = Cursor::new(bytes.strip_prefix(&MAGIC)?);
        let file_len = cursor.u64()?;
        let is_possible = file_len <= FileName::PARTS_MAX * PART_BYTES;
        let len = self.len(file_len).filter(|len| *len > 0 && is_possible)?;
        let encoded = bytes.get(..index(index_len(len.div_ceil(PAGE_BYTES))))?;
        let (checked, crc) = encoded.split_last_chunk()?;
        if self.crc(self.pages().start, checked) != *crc {
            return None;
        }
        let mut end = encoded.len() as u64;
        let mut bounds = vec![u32::try_from(end).ok()?];
        for start in (0..len).step_by(index(PAGE_BYTES)) {
            let stored = u64::from(u16::from_le_bytes(cursor.array()?));
            end += (stored <= PAGE_BYTES.min(len - start)).then_some(stored + CRC_BYTES)?;
            bounds.push(u32::try_from(end).ok()?);
        }
        Some(Index { encoded: encoded.to_vec(), file_len, bounds })
    }

    /// How many bytes of a file of `file_len` it has.
    fn len(self, file_len: u64) -> Option<u64> {
        Some(file_len.checked_sub(self.number.checked_mul(PART_BYTES)?)?.min(PART_BYTES))
    }

    /// The bytes after the last page, which ends at `end`.
    fn suffix(self, file_len: u64, end: u64, encoded_index: &[u8]) -> Vec<u8> {
        let multiple = if self.len(file_len) == Some(PART_BYTES) { FULL_PART_MULTIPLE } else { 1 };
        let len = end + encoded_index.len() as u64;
        [&vec![0; index(len.next_multiple_of(multiple) - len)], encoded_index].concat()
    }

    /// The checksum covers the store, the file and the page's number, so that intact bytes in the
    /// wrong place are refused too.
    fn crc(self, page: u64, bytes: &[u8]) -> [u8; 4] {
        let place = crc32c::crc32c_append(self.file_crc, &page.to_le_bytes());
        crc32c::crc32c_append(place, bytes).to_le_bytes()
    }
}

impl Layout {
    /// The pages of the part. With plain pages, the last ones may not exist.
    pub fn pages(&self) -> Range<u64> {
        let Range { start, end } = self.part.pages();
        start..self.index.as_ref().map_or(end, |it| start + it.bounds.len() as u64 - 1)
    }

    /// Where a page of the part begins in the object, or where the last page ends.
    pub fn position(&self, page: u64) -> u64 {
        let Range { start, end } = self.pages();
        let number = page.clamp(start, end) - start;
        match &self.index {
            Some(it) => it.bounds[index(number)].into(),
            None => plain_len(number * PAGE_BYTES),
        }
    }

    /// The pages from `first` on that end within `len` stored bytes.
    pub fn pages_in(&self, first: u64, len: u64, file_len: u64) -> Range<u64> {
        let (end, object_len) = (self.position(first) + len, self.object_len(file_len));
        let pages = first..self.pages().end.min(file_len.div_ceil(PAGE_BYTES));
        let inside = pages.take_while(|page| self.position(page + 1).min(object_len) <= end);
        first..first + inside.count() as u64
    }

    /// The bytes of the object before its first page.
    pub fn encoded_index(&self) -> &[u8] {
        self.index.as_ref().map_or(&[], |it| &it.encoded)
    }

    /// The bytes of the object after its last page.
    pub fn suffix(&self) -> Vec<u8> {
        let end = self.position(self.pages().end);
        let suffix = |it: &Index| self.part.suffix(it.file_len, end, &it.encoded);
        self.index.as_ref().map(suffix).unwrap_or_default()
    }

    /// The length of the file, if the part has an index.
    pub fn file_len(&self) -> Option<u64> {
        self.index.as_ref().map(|it| it.file_len)
    }

    /// The length of the object in a file of `file_len`.
    pub fn object_len(&self, file_len: u64) -> u64 {
        match self.index {
            Some(_) => self.position(self.pages().end) + self.suffix().len() as u64,
            None => plain_len(self.part.len(file_len).unwrap_or(0)),
        }
    }

    /// Decodes `pages` from the start of `stored`. `None` if one is damaged or missing.
    pub fn decode(&self, pages: Range<u64>, mut stored: &[u8]) -> Option<Pages> {
        let mut out = Pages::default();
        for page in pages {
            let len = index(self.position(page + 1) - self.position(page));
            let (checked, crc) = stored.split_off(..len.min(stored.len()))?.split_last_chunk()?;
            if self.part.crc(page, checked) != *crc {
                return None;
            }
            let bytes;
            (bytes, out.file_len) = match &self.index {
                Some(it) => (checked, it.file_len),
                None => checked.split_last_chunk().map(|it| (it.0, u64::from_le_bytes(*it.1)))?,
            };
            let len = index(out.file_len.checked_sub(page * PAGE_BYTES)?.min(PAGE_BYTES));
            match self.index {
                _ if bytes.len() == len => out.data.extend_from_slice(bytes),
                Some(_) => decompress(bytes, len, &mut out.data)?,
                None => return None,
            }
        }
        Some(out)
    }
}

/// Compresses the pages of one part.
struct Compressor {
    context: CCtx<'static>,
    buffer: Vec<u8>,
    /// The pages that are still to be skipped, and those to skip after the next failed attempt.
    skips: u32,
    next_skips: u32,
}

impl Compressor {
    fn new() -> Self {
        Self { context: CCtx::create(), buffer: Vec::new(), skips: 0, next_skips: 0 }
    }

    /// A zstd frame that is shorter than `page`, or else `page`.
    fn compress<'a>(&'a mut self, page: &'a [u8]) -> &'a [u8] {
        if self.skips > 0 {
            self.skips -= 1;
            return page;
        }
        self.buffer.resize(page.len() - page.len().div_ceil(SAVING_MIN), 0);
        if let Ok(len) = self.context.compress(&mut self.buffer[..], page, ZSTD_LEVEL) {
            self.next_skips = 0;
            return &self.buffer[..len];
        }
        self.skips = self.next_skips;
        self.next_skips = (2 * self.next_skips + 1).min(SKIPPED_PAGES_MAX);
        page
    }
}

/// Frees this thread's context, which has pieces of the last page that it has decompressed.
pub(crate) fn forget_decompressed() {
    DECOMPRESSOR.set(DCtx::create());
}

/// Appends the content of `frame`, which must have `len` bytes. The sizes that a frame declares
/// have no effect on the memory that this takes.
fn decompress(frame: &[u8], len: usize, out: &mut Vec<u8>) -> Option<()> {
    let start = out.len();
    out.resize(start + len, 0);
    let written = DECOMPRESSOR.with_borrow_mut(|it| it.decompress(&mut out[start..], frame));
    (written == Ok(len)).then_some(())
}
