//! The encoding of a segment's header, runs, blocks and trailer.

use headwater_core::ids::{Offset, Record, StreamId};

use super::{SegmentNo, path};
use crate::codec::{self, Cursor};
use crate::error::{Error, Result};
use crate::footer::StreamPart;
use crate::log_file::FileNo;

/// The length of the header, which is followed by the first run.
pub const HEADER_LEN: usize = 36;
/// The length of one block's entry.
pub const ITEM_BYTES: u64 = 12;
/// The length of one run's entry.
pub const RUN_BYTES: usize = 68;
/// The number of runs in each page of the table. Only the last page may have fewer.
pub const PAGE_RUNS: usize = 64;
/// The length of one page's entry in the directory.
pub(super) const DIRECTORY_ENTRY_BYTES: usize = 16;
/// The length of the trailer.
pub const TRAILER_LEN: usize = 56;

const MAGIC: [u8; 8] = *b"HWATRSEG";
const VERSION: u32 = 1;

const _: () = assert!(HEADER_LEN == 8 + 4 + 4 + 16 + 4);
const _: () = assert!(RUN_BYTES == 3 * 8 + 11 * 4 && ITEM_BYTES == 3 * 4);
const _: () = assert!(DIRECTORY_ENTRY_BYTES == 8 + 4 + 4);
const _: () = assert!(TRAILER_LEN == 8 + 4 + 4 + 16 + 5 * 4 + 4);

/// A contiguous part of a stream in a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunEntry {
    /// The stream.
    pub stream: StreamId,
    /// The range of the stream. An empty range only names the file with earlier bytes.
    pub span: StreamPart,
    /// The first and the last log file whose entries it replaces.
    pub files: [FileNo; 2],
    /// The position of its bytes.
    pub payload_at: u32,
    /// The position of the heads of its blocks.
    pub heads_at: u32,
    /// The total length of these heads.
    pub heads_len: u32,
    /// The index of its first block. A single block is not listed.
    pub first_item: u32,
    /// The number of listed blocks.
    pub item_count: u32,
    /// The checksum of the list.
    pub items_crc: u32,
}

/// Some messages of a run. All values count from the start of the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockItem {
    /// The number of bytes before the block.
    pub offset: u32,
    /// The number of messages before the block.
    pub record: u32,
    /// The position of its head in the run's heads.
    pub head: u32,
}

impl RunEntry {
    /// Whether the run before this one in the table replaces the same log files. The bytes between
    /// the two were not needed.
    pub fn follows_gap(&self) -> bool {
        self.span.prev_file == self.files[0]
    }

    /// Appends the encoded run to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let Self { stream, span, files, payload_at, heads_at, heads_len, .. } = self;
        for field in [stream.0, span.first.0, span.first_record.0] {
            out.extend_from_slice(&field.to_le_bytes());
        }
        let [oldest, newest] = *files;
        for field in [span.len, span.records, span.prev_file, oldest, newest] {
            out.extend_from_slice(&field.to_le_bytes());
        }
        let (items, crc) = ([self.first_item, self.item_count], self.items_crc);
        for field in [*payload_at, *heads_at, *heads_len, items[0], items[1], crc] {
            out.extend_from_slice(&field.to_le_bytes());
        }
    }

    /// Decodes the next run of a table.
    pub fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        let stream = StreamId(cursor.u64()?);
        let (first, first_record) = (Offset(cursor.u64()?), Record(cursor.u64()?));
        let (len, records, prev_file) = (cursor.u32()?, cursor.u32()?, cursor.u32()?);
        let span = StreamPart { first, first_record, len, records, prev_file };
        let files = [cursor.u32()?, cursor.u32()?];
        Some(Self {
            stream,
            span,
            files,
            payload_at: cursor.u32()?,
            heads_at: cursor.u32()?,
            heads_len: cursor.u32()?,
            first_item: cursor.u32()?,
            item_count: cursor.u32()?,
            items_crc: cursor.u32()?,
        })
    }
}

impl BlockItem {
    /// Appends the encoded block to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        for field in [self.offset, self.record, self.head] {
            out.extend_from_slice(&field.to_le_bytes());
        }
    }

    /// Decodes the next block of a list.
    pub fn decode(cursor: &mut Cursor<'_>) -> Option<Self> {
        Some(Self { offset: cursor.u32()?, record: cursor.u32()?, head: cursor.u32()? })
    }
}

/// The header of segment `no`.
pub fn header(no: SegmentNo, directory_id: u128) -> Vec<u8> {
    let mut out = MAGIC.to_vec();
    out.extend_from_slice(&VERSION.to_le_bytes());
    out.extend_from_slice(&no.to_le_bytes());
    out.extend_from_slice(&directory_id.to_le_bytes());
    codec::put_crc(&mut out);
    assert_eq!(out.len(), HEADER_LEN, "the layout in docs/format.md");
    out
}

/// The directory id in the header of segment `no`. `None` if the header is damaged.
///
/// # Errors
/// `Format` for another version.
pub(super) fn parse_header(no: SegmentNo, bytes: &[u8]) -> Result<Option<u128>> {
    let mut cursor = Cursor::new(bytes);
    let (magic, version) = (cursor.array(), cursor.u32());
    let Some(intact) = bytes.get(..HEADER_LEN).and_then(codec::check_crc) else { return Ok(None) };
    if magic == Some(MAGIC) && version != Some(VERSION) {
        let detail = format!("unsupported segment version, this program supports {VERSION}");
        return Err(Error::format(&path(no), detail));
    }
    let mut cursor = Cursor::new(intact);
    let (found, found_no) = (cursor.take(12).is_some() && magic == Some(MAGIC), cursor.u32());
    Ok(cursor.u128().filter(|_| found && found_no == Some(no)))
}

/// The trailer of a segment, with the positions of its parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trailer {
    /// The number of the segment.
    pub no: SegmentNo,
    /// The data directory that it belongs to.
    pub directory_id: u128,
    /// Where the heads start: the end of the bytes.
    pub heads_at: u32,
    /// Where the items start: the end of the heads.
    pub items_at: u32,
    /// The number of items.
    pub items: u32,
    /// The number of runs.
    pub runs: u32,
    /// The checksum of the directory.
    pub directory_crc: u32,
}

impl Trailer {
    /// Encodes the trailer.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.extend_from_slice(&VERSION.to_le_bytes());
        out.extend_from_slice(&self.no.to_le_bytes());
        out.extend_from_slice(&self.directory_id.to_le_bytes());
        let Self { heads_at, items_at, items, runs, directory_crc, .. } = *self;
        for field in [heads_at, items_at, items, runs, directory_crc] {
            out.extend_from_slice(&field.to_le_bytes());
        }
        codec::put_crc(&mut out);
        assert_eq!(out.len(), TRAILER_LEN, "the layout in docs/format.md");
        out
    }

    /// Decodes the trailer of segment `no`, which is `len` bytes long. `None` if it is damaged.
    ///
    /// # Errors
    /// `Format` for another version.
    pub fn parse(no: SegmentNo, bytes: &[u8], len: u64) -> Result<Option<Self>> {
        let mut cursor = Cursor::new(bytes);
        let (magic, version) = (cursor.array(), cursor.u32());
        let Some(intact) = codec::check_crc(bytes).filter(|_| magic == Some(MAGIC)) else {
            return Ok(None);
        };
        if version != Some(VERSION) {
            let detail = format!("unsupported segment version, this program supports {VERSION}");
            return Err(Error::format(&path(no), detail));
        }
        Ok(Self::parse_intact(intact).filter(|t| t.no == no && t.end() == Some(len)))
    }

    fn parse_intact(bytes: &[u8]) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        cursor.take(12)?;
        let no = cursor.u32()?;
        let directory_id = cursor.u128()?;
        let (heads_at, items_at) = (cursor.u32()?, cursor.u32()?);
        let (items, runs) = (cursor.u32()?, cursor.u32()?);
        let directory_crc = cursor.u32()?;
        Some(Self { no, directory_id, heads_at, items_at, items, runs, directory_crc })
    }

    /// Where the table starts.
    pub fn table_at(&self) -> u64 {
        u64::from(self.items_at) + u64::from(self.items) * ITEM_BYTES
    }

    /// Where the directory starts.
    pub fn directory_at(&self) -> u64 {
        self.table_at() + u64::from(self.runs) * RUN_BYTES as u64
    }

    /// The number of pages of the table.
    pub fn pages(&self) -> usize {
        (self.runs as usize).div_ceil(PAGE_RUNS)
    }

    /// The length of the directory in bytes.
    pub fn directory_len(&self) -> usize {
        self.pages() * DIRECTORY_ENTRY_BYTES
    }

    /// The length of the file according to the trailer.
    fn end(&self) -> Option<u64> {
        let sane = self.heads_at <= self.items_at && self.heads_at as usize >= HEADER_LEN;
        let end = self.directory_at() + (self.directory_len() + TRAILER_LEN) as u64;
        sane.then_some(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_is_recognised_by_its_magic_its_version_and_its_number() {
        let own = header(7, 3);
        assert_eq!(parse_header(7, &own).unwrap(), Some(3));
        assert_eq!(parse_header(8, &own).unwrap(), None);
        let changed = |at: usize| {
            let mut other = own[..own.len() - 4].to_vec();
            other[at] ^= 1;
            codec::put_crc(&mut other);
            parse_header(7, &other)
        };
        assert_eq!(changed(0).unwrap(), None);
        assert!(changed(MAGIC.len()).is_err());
    }

    #[test]
    fn a_trailer_with_overlapping_sections_is_invalid() {
        let end = |heads_at, items_at| {
            let (no, directory_id, items, runs, directory_crc) = (1, 2, 0, 0, 0);
            Trailer { no, directory_id, heads_at, items_at, items, runs, directory_crc }.end()
        };
        assert_eq!(end(100, 200), Some(200 + TRAILER_LEN as u64));
        assert_eq!((end(200, 100), end(3, 100)), (None, None));
    }
}
