//! The footer of a complete log file: the index of its streams.
//!
//! ```text
//! ··· last frame │ items of all streams │ table, sorted by stream │ trailer │ end of file
//! ```
//! Readers read the trailer first, then the table, then the items of one stream. Each part is
//! verified.

use std::collections::HashMap;
use std::sync::Arc;

use headwater_core::ids::{Lsn, NodeTime, Offset, Record, StreamId};

use crate::codec::{self, Cursor};
use crate::disk::{DiskFile, read_exactly};
use crate::entry::Placed;
use crate::error::{Error, Result};
use crate::frame;
use crate::hash::IdHash;
use crate::log_file::{self, FileNo};

/// The length of an item: one entry with data.
pub const ITEM_BYTES: u64 = 16;
/// The length of a stream's entry in the table.
pub const TABLE_ENTRY_BYTES: u64 = 48;
/// The length of the trailer.
pub const TRAILER_BYTES: u64 = 96;

const MAGIC: [u8; 8] = *b"HWATRFTR";
const VERSION: u32 = 1;
const SEALED: u32 = 1;

const _: () = assert!(size_of::<Item>() as u64 == ITEM_BYTES && ITEM_BYTES == 4 * 4);
const _: () = assert!(TABLE_ENTRY_BYTES == 3 * 8 + 6 * 4);
const _: () = assert!(TRAILER_BYTES == 8 + 4 + 4 + 16 + 5 * 8 + 5 * 4 + 4);

/// One entry with data. Offset and record count from the start of its run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Item {
    /// The number of bytes before it.
    pub offset: u32,
    /// The number of messages before it.
    pub record: u32,
    /// The position of the data head in the file.
    pub position: u32,
    /// The length of head and payload.
    pub len: u32,
}

/// The part of a stream that is in one file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamPart {
    /// The offset of the first byte.
    pub first: Offset,
    /// The ordinal of the first message.
    pub first_record: Record,
    /// The number of bytes.
    pub len: u32,
    /// The number of messages.
    pub records: u32,
    /// The newest earlier file with bytes of the stream, or 0.
    pub prev_file: FileNo,
}

impl StreamPart {
    /// The offset after the last byte.
    pub fn end(&self) -> Offset {
        Offset(self.first.0.saturating_add(u64::from(self.len)))
    }

    /// The ordinal after the last message.
    pub fn record_end(&self) -> Record {
        Record(self.first_record.0.saturating_add(u64::from(self.records)))
    }
}

/// The entries of one stream in one file. The run grows while the file is written.
#[derive(Debug, Clone)]
pub struct Run {
    /// The part of the stream.
    pub span: StreamPart,
    /// Its entries, in order.
    pub items: Vec<Item>,
}

impl Run {
    /// An empty run that starts at `placed`.
    pub fn starting_at(placed: &Placed, prev_file: FileNo) -> Self {
        let (first, first_record) = (placed.offset, placed.record);
        let span = StreamPart { first, first_record, len: 0, records: 0, prev_file };
        Self { span, items: Vec::new() }
    }

    /// Adds an entry. Fails with an explanation if the entry does not continue the run.
    pub fn push(&mut self, placed: &Placed) -> Result<(), String> {
        let span = &mut self.span;
        if placed.offset != span.end() || placed.record != span.record_end() {
            let (at, is) = (span.end(), placed.offset);
            return Err(format!("stream {:x} continues at {is} instead of {at}", placed.stream.0));
        }
        let (offset, record) = (span.len, span.records);
        self.items.push(Item { offset, record, position: placed.position, len: placed.len });
        span.len += placed.payload_len;
        span.records += placed.count;
        Ok(())
    }
}

/// The runs of the log file that is being written.
pub type Runs = HashMap<StreamId, Run, IdHash>;

/// The content of a log file, as needed to continue its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// The number of the file.
    pub no: FileNo,
    /// The log that it belongs to.
    pub log_id: u128,
    /// The first group. If the file has none, the next group.
    pub first_lsn: Lsn,
    /// The last group. If the file has none, the one before `first_lsn`.
    pub last_lsn: Lsn,
    /// The slot of the last frame.
    pub last_slot: u64,
    /// The checksum of the last frame.
    pub last_crc: u32,
    /// The time of the last frame.
    pub newest_time: NodeTime,
    /// The end of the last frame.
    pub frames_end: u64,
    /// Whether the last frame is a seal.
    pub sealed: bool,
}

impl Summary {
    /// The content of a file whose only frame is this one, which ends at `frames_end`.
    pub fn after(no: FileNo, header: &frame::Header, crc: u32, frames_end: u64) -> Self {
        Self {
            no,
            log_id: header.log_id,
            first_lsn: header.first_lsn,
            last_lsn: Lsn(header.first_lsn.0 + u64::from(header.groups) - 1),
            last_slot: header.slot,
            last_crc: crc,
            newest_time: header.time,
            frames_end,
            sealed: header.seal,
        }
    }
}

/// A guess at where the footer of a file begins, for a reader to whom each read is slow.
pub fn likely_start(file_len: u64) -> u64 {
    file_len.saturating_sub((file_len / 64).clamp(64 << 10, 256 << 10))
}

/// Encodes a footer.
pub fn encode(summary: &Summary, runs: &Runs) -> Vec<u8> {
    let mut streams: Vec<_> = runs.iter().collect();
    streams.sort_unstable_by_key(|(stream, _)| **stream);
    let mut out = Vec::new();
    let mut table = Vec::new();
    let mut item_count = 0u32;
    for (stream, run) in streams {
        let start = out.len();
        for item in &run.items {
            for field in [item.offset, item.record, item.position, item.len] {
                out.extend_from_slice(&field.to_le_bytes());
            }
        }
        let count = u32::try_from(run.items.len()).expect("a file has fewer than 2^32 entries");
        for field in [stream.0, run.span.first.0, run.span.first_record.0] {
            table.extend_from_slice(&field.to_le_bytes());
        }
        let crc = crc32c::crc32c(&out[start..]);
        let span = &run.span;
        for field in [span.len, span.records, span.prev_file, item_count, count, crc] {
            table.extend_from_slice(&field.to_le_bytes());
        }
        item_count += count;
    }
    out.extend_from_slice(&table);
    let trailer = encode_trailer(summary, runs.len(), item_count, crc32c::crc32c(&table));
    out.extend_from_slice(&trailer);
    out
}

fn encode_trailer(summary: &Summary, streams: usize, items: u32, table_crc: u32) -> Vec<u8> {
    let streams = u32::try_from(streams).expect("a file has fewer than 2^32 streams");
    let mut out = MAGIC.to_vec();
    out.extend_from_slice(&VERSION.to_le_bytes());
    out.extend_from_slice(&summary.no.to_le_bytes());
    out.extend_from_slice(&summary.log_id.to_le_bytes());
    let (first, last, time) = (summary.first_lsn.0, summary.last_lsn.0, summary.newest_time.0);
    for field in [first, last, summary.last_slot, time, summary.frames_end] {
        out.extend_from_slice(&field.to_le_bytes());
    }
    let flags = u32::from(summary.sealed) * SEALED;
    for field in [summary.last_crc, flags, streams, items, table_crc] {
        out.extend_from_slice(&field.to_le_bytes());
    }
    codec::put_crc(&mut out);
    assert_eq!(out.len() as u64, TRAILER_BYTES, "the layout in docs/format.md");
    out
}

/// The trailer of a footer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trailer {
    /// The content of the file.
    pub summary: Summary,
    streams: u32,
    items: u32,
    table_crc: u32,
}

impl Trailer {
    /// Decodes the trailer in the last bytes of file `no`. `None` if it is damaged or does not
    /// match the file's length.
    ///
    /// # Errors
    /// `Format` for another version.
    pub fn parse(no: FileNo, bytes: &[u8], file_len: u64) -> Result<Option<Self>> {
        let mut cursor = Cursor::new(bytes);
        if cursor.array() != Some(MAGIC) {
            return Ok(None);
        }
        let Some(intact) = codec::check_crc(bytes) else { return Ok(None) };
        if cursor.u32() != Some(VERSION) {
            let detail = format!("unsupported footer version, this program supports {VERSION}");
            return Err(Error::format(&log_file::path(no), detail));
        }
        let trailer = Self::parse_intact(intact);
        Ok(trailer.filter(|t| t.summary.no == no && t.end() == Some(file_len)))
    }

    fn parse_intact(bytes: &[u8]) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        cursor.take(12)?;
        let no = cursor.u32()?;
        let log_id = cursor.u128()?;
        let first_lsn = Lsn(cursor.u64()?);
        let last_lsn = Lsn(cursor.u64()?);
        let last_slot = cursor.u64()?;
        let newest_time = NodeTime(cursor.u64()?);
        let frames_end = cursor.u64()?;
        let last_crc = cursor.u32()?;
        let sealed = cursor.u32()? & SEALED != 0;
        let streams = cursor.u32()?;
        let items = cursor.u32()?;
        let table_crc = cursor.u32()?;
        let summary = Summary {
            no,
            log_id,
            first_lsn,
            last_lsn,
            last_slot,
            last_crc,
            newest_time,
            frames_end,
            sealed,
        };
        Some(Self { summary, streams, items, table_crc })
    }

    /// The sorted streams in the table, if the whole footer is valid. `file` is the whole file.
    pub fn streams(&self, file: &[u8]) -> Option<Vec<StreamId>> {
        let place = |at: u64| usize::try_from(at).ok();
        let (items_at, table_at) = (place(self.summary.frames_end)?, place(self.table_at()?)?);
        let items = file.get(items_at..table_at)?;
        let table = file.get(table_at..)?.get(..place(self.table_len())?)?;
        let mut cursor = Cursor::new((crc32c::crc32c(table) == self.table_crc).then_some(table)?);
        let mut streams = Vec::with_capacity(self.streams as usize);
        while !cursor.is_at_end() {
            let entry = TableEntry::parse(&mut cursor, self)?;
            let [at, len] = [entry.first_item, entry.item_count]
                .map(|items| place(u64::from(items) * ITEM_BYTES));
            let items = items.get(at?..)?.get(..len?)?;
            (crc32c::crc32c(items) == entry.items_crc).then_some(())?;
            streams.push(entry.stream);
        }
        Some(streams)
    }

    fn table_at(&self) -> Option<u64> {
        self.summary.frames_end.checked_add(u64::from(self.items) * ITEM_BYTES)
    }

    fn table_len(&self) -> u64 {
        u64::from(self.streams) * TABLE_ENTRY_BYTES
    }

    /// The length of the file according to the trailer.
    fn end(&self) -> Option<u64> {
        self.table_at()?.checked_add(self.table_len() + TRAILER_BYTES)
    }
}

/// The index of a complete log file: its streams, sorted.
#[derive(Debug)]
pub struct Table {
    /// The trailer.
    pub trailer: Trailer,
    /// The streams, in ascending order.
    pub streams: Vec<TableEntry>,
}

/// The entry of one stream in a complete log file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TableEntry {
    /// The stream.
    pub stream: StreamId,
    /// The part of the stream in the file.
    pub span: StreamPart,
    first_item: u32,
    item_count: u32,
    items_crc: u32,
}

impl TableEntry {
    fn parse(cursor: &mut Cursor<'_>, trailer: &Trailer) -> Option<Self> {
        let stream = StreamId(cursor.u64()?);
        let first = Offset(cursor.u64()?);
        let first_record = Record(cursor.u64()?);
        let len = cursor.u32()?;
        let records = cursor.u32()?;
        let prev_file = cursor.u32()?;
        let first_item = cursor.u32()?;
        let item_count = cursor.u32()?;
        let items_crc = cursor.u32()?;
        first_item.checked_add(item_count).filter(|end| *end <= trailer.items)?;
        let span = StreamPart { first, first_record, len, records, prev_file };
        Some(Self { stream, span, first_item, item_count, items_crc })
    }
}

impl Table {
    /// Reads and verifies the footer of file `no`, except for the items.
    pub fn load(no: FileNo, handle: &dyn DiskFile) -> Result<Self> {
        let path = log_file::path(no);
        let failed = |source| Error::io(&path, "reading a footer", source);
        let len = handle.len().map_err(failed)?;
        let at = len.saturating_sub(TRAILER_BYTES);
        let damaged = || Error::corrupt(&path, at, "the footer is damaged");
        let bytes = read_exactly(handle, at, TRAILER_BYTES).map_err(failed)?.ok_or_else(damaged)?;
        let trailer = Trailer::parse(no, &bytes, len)?.ok_or_else(damaged)?;
        let table_at = trailer.table_at().ok_or_else(damaged)?;
        let bytes = read_exactly(handle, table_at, trailer.table_len()).map_err(failed)?;
        let bytes = bytes.filter(|bytes| crc32c::crc32c(bytes) == trailer.table_crc);
        let damaged = || Error::corrupt(&path, table_at, "the table of the footer is damaged");
        let streams = Self::parse(&bytes.ok_or_else(damaged)?, &trailer).ok_or_else(damaged)?;
        Ok(Self { trailer, streams })
    }

    fn parse(bytes: &[u8], trailer: &Trailer) -> Option<Vec<TableEntry>> {
        let mut cursor = Cursor::new(bytes);
        let mut streams = Vec::with_capacity(trailer.streams as usize);
        while !cursor.is_at_end() {
            streams.push(TableEntry::parse(&mut cursor, trailer)?);
        }
        Some(streams)
    }

    /// The entry of `stream`.
    pub fn find(&self, stream: StreamId) -> Option<&TableEntry> {
        let at = self.streams.binary_search_by_key(&stream, |entry| entry.stream).ok()?;
        self.streams.get(at)
    }

    /// Reads and verifies the items of one stream.
    pub fn load_items(&self, entry: &TableEntry, handle: &dyn DiskFile) -> Result<Arc<[Item]>> {
        let path = log_file::path(self.trailer.summary.no);
        let at = self.trailer.summary.frames_end + u64::from(entry.first_item) * ITEM_BYTES;
        let len = u64::from(entry.item_count) * ITEM_BYTES;
        let failed = |source| Error::io(&path, "reading a footer", source);
        let bytes = read_exactly(handle, at, len).map_err(failed)?;
        let bytes = bytes.filter(|bytes| crc32c::crc32c(bytes) == entry.items_crc);
        let damaged = || Error::corrupt(&path, at, "the footer is damaged");
        let (items, _) = bytes.as_ref().ok_or_else(damaged)?.as_chunks::<16>();
        let field = |item: &[u8; 16], at: usize| {
            u32::from_le_bytes([item[at], item[at + 1], item[at + 2], item[at + 3]])
        };
        let parse = |item: &[u8; 16]| Item {
            offset: field(item, 0),
            record: field(item, 4),
            position: field(item, 8),
            len: field(item, 12),
        };
        Ok(items.iter().map(parse).collect())
    }

    /// The memory that this value uses, for the cache.
    pub fn weight(&self) -> u64 {
        (self.streams.len() * size_of::<TableEntry>() + size_of::<Self>()) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, MemDisk};

    fn placed(stream: u64, offset: u64, record: u64, position: u32) -> Placed {
        Placed {
            stream: StreamId(stream),
            offset: Offset(offset),
            record: Record(record),
            payload_len: 10,
            count: 2,
            position,
            len: 30,
        }
    }

    fn example() -> (Summary, Runs) {
        let mut runs = Runs::default();
        for (at, stream) in (0u32..).zip([9, 2, 9, 5, 9]) {
            let run = runs
                .get(&StreamId(stream))
                .map_or((100, 20), |run: &Run| (run.span.end().0, run.span.record_end().0));
            let placed = placed(stream, run.0, run.1, 200 + at * 50);
            let run = runs.entry(StreamId(stream)).or_insert_with(|| Run::starting_at(&placed, 3));
            run.push(&placed).unwrap();
        }
        let summary = Summary {
            no: 7,
            log_id: 1,
            first_lsn: Lsn(5),
            last_lsn: Lsn(9),
            last_slot: 4,
            last_crc: 77,
            newest_time: NodeTime(8),
            frames_end: 500,
            sealed: true,
        };
        (summary, runs)
    }

    #[test]
    fn a_footer_round_trips() {
        let (summary, runs) = example();
        let file = MemDisk::new().create("x").unwrap();
        let footer = encode(&summary, &runs);
        file.write_at(&footer, summary.frames_end).unwrap();
        let table = Table::load(7, &*file).unwrap();
        assert_eq!(table.trailer.summary, summary);
        assert_eq!(table.streams.len(), 3);
        for (stream, run) in &runs {
            let entry = table.find(*stream).unwrap();
            assert_eq!(entry.span, run.span);
            assert_eq!(table.load_items(entry, &*file).unwrap()[..], run.items[..]);
        }
        assert!(is_intact(7, &footer) && !is_intact(8, &footer));
    }

    /// Whether a file whose frames end at byte 500 ends with a valid footer.
    fn is_intact(no: FileNo, footer: &[u8]) -> bool {
        let file = [&[0; 500], footer].concat();
        let trailer = &file[file.len() - 96..];
        let trailer = Trailer::parse(no, trailer, file.len() as u64);
        trailer.is_ok_and(|trailer| trailer.is_some_and(|trailer| trailer.streams(&file).is_some()))
    }

    #[test]
    fn every_flipped_bit_of_a_footer_is_detected() {
        let (summary, runs) = example();
        let footer = encode(&summary, &runs);
        for bit in 0..footer.len() * 8 {
            let mut bad = footer.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(!is_intact(7, &bad), "bit {bit}");
        }
    }

    #[test]
    fn a_run_refuses_a_gap_in_offsets_or_records() {
        let mut run = Run::starting_at(&placed(1, 100, 20, 0), 0);
        run.push(&placed(1, 100, 20, 0)).unwrap();
        assert!(run.push(&placed(1, 111, 22, 0)).is_err());
        assert!(run.push(&placed(1, 110, 23, 0)).is_err());
        run.push(&placed(1, 110, 22, 0)).unwrap();
    }
}
