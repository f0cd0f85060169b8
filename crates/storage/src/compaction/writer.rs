//! Writes a segment. The bytes of the streams come first. The heads and the index are kept in
//! memory, and are written at the end.

use std::sync::Arc;

use headwater_core::ids::{Boundary, Offset, Record, StreamId};
use headwater_format::codec::CHUNK_BYTES;
use headwater_format::disk::Disk;
use headwater_format::error::Result;
use headwater_format::footer::StreamPart;
use headwater_format::group;
use headwater_format::log_file::FileNo;
use headwater_format::segment::{
    BlockItem, ITEM_BYTES, PAGE_RUNS, RUN_BYTES, RunEntry, Segment, SegmentNo, Trailer, header,
    path,
};
use headwater_format::times::{TimeRun, time_of};

use crate::background_file::BackgroundFile;
use crate::read::Chunk;
use crate::replay_backlog::ReplayBacklog;

/// A block ends when it has this many bytes. With messages of up to 16 KiB, one read is enough for
/// a block.
const BLOCK_BYTES: u32 = 240 << 10;
/// A block ends when it has this many messages. A search for a message passes over all others of
/// the block.
const BLOCK_MESSAGES: usize = 1024;
/// The approximate size of one write to the file.
const WRITE_BYTES: usize = 256 << 10;

/// A segment that is being written. Dropping it before it is finished removes the file.
pub(super) struct SegmentWriter {
    no: SegmentNo,
    directory_id: u128,
    file: BackgroundFile,
    /// The bytes to write next.
    buffer: Vec<u8>,
    heads: Vec<u8>,
    items: Vec<u8>,
    table: Vec<u8>,
    runs: u32,
    directory: Vec<u8>,
    streams: Option<[StreamId; 2]>,
    /// The first and the last log file that its runs replace.
    pub(super) files: [FileNo; 2],
    open: Option<OpenRun>,
}

/// The run that bytes are added to.
struct OpenRun {
    stream: StreamId,
    span: StreamPart,
    files: [FileNo; 2],
    payload_at: u32,
    heads_at: u32,
    blocks: Vec<BlockItem>,
    block: OpenBlock,
}

/// The block that bytes are added to.
#[derive(Default)]
struct OpenBlock {
    len: u32,
    /// The messages that have ended.
    lens: Vec<u32>,
    /// Their times.
    times: Vec<TimeRun>,
    /// Bytes of the current, incomplete message.
    message_len: u32,
    crcs: Vec<u32>,
    /// The checksum of the current, incomplete chunk.
    crc: u32,
    chunk_len: usize,
}

/// The start of a run, and the log files that it replaces.
#[derive(Debug, Clone, Copy)]
pub(super) struct Begin {
    pub(super) stream: StreamId,
    /// `len` and `records` are 0, and grow with the bytes.
    pub(super) span: StreamPart,
    pub(super) files: [FileNo; 2],
}

impl Begin {
    /// See [`RunEntry::follows_gap`].
    pub(super) fn follows_gap(&self) -> bool {
        self.span.prev_file == self.files[0]
    }
}

impl SegmentWriter {
    pub(super) fn create(
        disk: Arc<dyn Disk>,
        log: Arc<ReplayBacklog>,
        no: SegmentNo,
        directory_id: u128,
    ) -> Result<Self> {
        Ok(Self {
            no,
            directory_id,
            file: BackgroundFile::create(disk, log, path(no))?,
            buffer: header(no, directory_id),
            heads: Vec::new(),
            items: Vec::new(),
            table: Vec::new(),
            runs: 0,
            directory: Vec::new(),
            streams: None,
            files: [FileNo::MAX, 0],
            open: None,
        })
    }

    /// The length so far.
    pub(super) fn len(&self) -> u64 {
        let described = self.heads.len() + self.items.len() + self.table.len();
        self.file.len() + (self.buffer.len() + described) as u64
    }

    /// Starts a run. Runs must be ordered by stream and log file.
    pub(super) fn begin(&mut self, begin: Begin) {
        assert!(self.open.is_none(), "one run ends before the next begins");
        let Begin { stream, span, files } = begin;
        let payload_at = narrow(self.file.len() + self.buffer.len() as u64);
        let heads_at = narrow(self.heads.len() as u64);
        let (blocks, block) = (Vec::new(), OpenBlock::default());
        self.open = Some(OpenRun { stream, span, files, payload_at, heads_at, blocks, block });
    }

    /// Appends bytes to the open run.
    pub(super) fn push(&mut self, Chunk { bytes, ends, times, .. }: &Chunk) -> Result<()> {
        let run = self.open.as_mut().expect("a run was begun");
        let mut start = 0;
        for end in ends.iter().map(|end| *end as usize) {
            run.block.add(&bytes[start..end]);
            start = end;
            if run.end_message(times) {
                run.close_block(&mut self.heads);
            }
        }
        run.block.add(&bytes[start..]);
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= WRITE_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    /// Ends the open run.
    pub(super) fn end(&mut self) {
        let mut run = self.open.take().expect("a run was begun");
        run.close_block(&mut self.heads);
        let first_item = narrow(self.items.len() as u64 / ITEM_BYTES);
        let (mut item_count, mut items_crc) = (0, 0);
        if run.blocks.len() > 1 {
            let start = self.items.len();
            run.blocks.iter().for_each(|block| block.encode(&mut self.items));
            item_count = narrow(run.blocks.len() as u64);
            items_crc = crc32c::crc32c(&self.items[start..]);
        }
        let entry = RunEntry {
            stream: run.stream,
            span: run.span,
            files: run.files,
            payload_at: run.payload_at,
            heads_at: run.heads_at,
            heads_len: narrow(self.heads.len() as u64) - run.heads_at,
            first_item,
            item_count,
            items_crc,
        };
        self.list(&entry);
    }

    /// Adds a run to the table.
    fn list(&mut self, entry: &RunEntry) {
        let new_page = (self.runs as usize).is_multiple_of(PAGE_RUNS);
        if new_page {
            self.close_page();
            self.directory.extend_from_slice(&entry.stream.0.to_le_bytes());
            self.directory.extend_from_slice(&entry.files[0].to_le_bytes());
        }
        entry.encode(&mut self.table);
        self.runs += 1;
        self.files = [self.files[0].min(entry.files[0]), self.files[1].max(entry.files[1])];
        let first = self.streams.map_or(entry.stream, |[first, _]| first);
        self.streams = Some([first, entry.stream]);
    }

    /// Writes the checksum of the last page after its key.
    fn close_page(&mut self) {
        if self.runs > 0 {
            let page = (self.runs as usize - 1) / PAGE_RUNS * PAGE_RUNS * RUN_BYTES;
            let crc = crc32c::crc32c(&self.table[page..]);
            self.directory.extend_from_slice(&crc.to_le_bytes());
        }
    }

    /// Completes the segment and makes its bytes durable, but not its name.
    pub(super) fn finish(mut self, level: u32, files: [FileNo; 2]) -> Result<Segment> {
        assert!(self.open.is_none(), "every run has ended");
        self.close_page();
        let heads_at = narrow(self.file.len() + self.buffer.len() as u64);
        let trailer = Trailer {
            no: self.no,
            directory_id: self.directory_id,
            heads_at,
            items_at: narrow(u64::from(heads_at) + self.heads.len() as u64),
            items: narrow(self.items.len() as u64 / ITEM_BYTES),
            runs: self.runs,
            directory_crc: crc32c::crc32c(&self.directory),
        };
        let parts = [&mut self.heads, &mut self.items, &mut self.table, &mut self.directory];
        for part in parts.map(std::mem::take) {
            self.flush()?;
            self.buffer = part;
        }
        self.buffer.extend_from_slice(&trailer.encode());
        self.flush()?;
        self.file.sync()?;
        self.file.keep();
        let streams = self.streams.expect("a segment is begun for a run");
        Ok(Segment { no: self.no, level, files, streams, len: self.file.len() })
    }

    fn flush(&mut self) -> Result<()> {
        self.file.write(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }
}

impl OpenRun {
    /// Ends the current message, and returns whether its block is full.
    fn end_message(&mut self, times: &[TimeRun]) -> bool {
        let block = &mut self.block;
        let before = u64::from(self.span.records) + block.lens.len() as u64;
        let record = Record(self.span.first_record.0 + before);
        let time = time_of(times, record);
        if time != block.times.last().and_then(|run| run.time) {
            block.times.push(TimeRun { record, time });
        }
        block.lens.push(std::mem::take(&mut block.message_len));
        block.len >= BLOCK_BYTES || block.lens.len() >= BLOCK_MESSAGES
    }

    fn close_block(&mut self, heads: &mut Vec<u8>) {
        let mut block = std::mem::take(&mut self.block);
        assert_eq!(block.message_len, 0, "a run ends where a message does");
        if block.lens.is_empty() {
            return;
        }
        if block.chunk_len > 0 {
            block.crcs.push(block.crc);
        }
        let StreamPart { first, first_record, len, records, .. } = &mut self.span;
        let head = narrow(heads.len() as u64) - self.heads_at;
        self.blocks.push(BlockItem { offset: *len, record: *records, head });
        let offset = Offset(first.0 + u64::from(*len));
        let record = Record(first_record.0 + u64::from(*records));
        let crcs = block.crcs.iter().copied();
        group::put_head(
            heads,
            self.stream,
            Boundary { offset, record },
            block.len,
            &block.lens,
            &block.times,
            crcs,
        );
        *len += block.len;
        *records += narrow(block.lens.len() as u64);
    }
}

impl OpenBlock {
    fn add(&mut self, mut bytes: &[u8]) {
        let len = narrow(bytes.len() as u64);
        self.len += len;
        self.message_len += len;
        while !bytes.is_empty() {
            let room = CHUNK_BYTES - self.chunk_len;
            let (now, later) = bytes.split_at(bytes.len().min(room));
            self.crc = crc32c::crc32c_append(self.crc, now);
            self.chunk_len += now.len();
            if self.chunk_len == CHUNK_BYTES {
                self.crcs.push(std::mem::take(&mut self.crc));
                self.chunk_len = 0;
            }
            bytes = later;
        }
    }
}

fn narrow(value: u64) -> u32 {
    u32::try_from(value).expect("a segment has fewer than 2^32 bytes")
}
