//! Lookups: find the entry or block that has a position of a stream.

use std::sync::Arc;

use bytes::Bytes;
use headwater_core::ids::{Boundary, Offset, Record, StreamId};
use headwater_format::disk::DiskFile;
use headwater_format::error::{Error, Kind, Result};
use headwater_format::footer::{Item, StreamPart, Table};
use headwater_format::log_file::{self, FileNo};
use headwater_format::segment::{self, BlockItem, Directory, Page, RunEntry, SegmentNo};

use super::bisect::Bisection;
use super::download::LocalPart;
use super::{
    Blocking, CacheKey, Cached, FileRef, Found, HandleKey, Index, Key, Limit, Location, Miss,
};

/// A walk begins to skip files after this many steps in segments. Most streams have fewer.
const PLAIN_STEPS_MAX: usize = 8;

/// The smallest part of a stream in an index, which has its own head: an entry in the log, or a
/// block in a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IndexedBlock {
    pub(crate) file: FileRef,
    pub(crate) stream: StreamId,
    pub(crate) offset: Offset,
    pub(crate) end: Offset,
    pub(crate) record: Record,
    pub(crate) record_end: Record,
    pub(crate) layout: Layout,
}

/// The positions of head and payload in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// The payload directly follows the head. `len` is the length of both.
    Entry { position: u32, len: u32 },
    /// Head and payload are in different parts of the file.
    Block { head_at: u64, head_len: u32, payload_at: u64 },
}

/// Which files to search first while a retired file still exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Prefer {
    /// The files that replaced it, which stay.
    Live,
    /// The retired file: an older reader may need data that compaction dropped.
    Retired,
}

/// The index of a stream in one file.
enum StreamIndex {
    Entries(StreamPart),
    Run(RunEntry),
}

impl StreamIndex {
    fn span(&self) -> &StreamPart {
        match self {
            Self::Entries(span) => span,
            Self::Run(run) => &run.span,
        }
    }

    /// The oldest log file that it replaces.
    fn oldest(&self, file_ref: FileRef) -> FileNo {
        match self {
            Self::Entries(_) => file_ref.file_no,
            Self::Run(run) => run.files[0],
        }
    }
}

impl Location {
    /// The part of `stream` with the position `key`. `None` if no file has it.
    pub(crate) fn find(&self, stream: StreamId, key: Key) -> Result<Option<IndexedBlock>> {
        if let Some(indexed) = self.find_warm(stream, key) {
            return Ok(Some(indexed));
        }
        let Some(file_ref) = self.path(stream, key, Blocking::Allowed)?.pop() else {
            return Ok(None);
        };
        let blocks = self.with_downloads(|blocking| {
            self.indexed_blocks(stream, file_ref, key, Limit::ONE, blocking)
        })?;
        Ok(blocks.into_iter().next())
    }

    /// The same without access to the disk. Also returns `None` if the disk would be needed.
    pub(crate) fn find_warm(&self, stream: StreamId, key: Key) -> Option<IndexedBlock> {
        let index = self.index.read();
        let mut no = index.head(stream);
        loop {
            let run = index.warm.get(&no)?.runs.get(&stream)?;
            if key.is_from_start_of(&run.span) {
                let at = position(key, run.span, &run.items);
                let indexed = indexed_entry(stream, no, run.span, &run.items, at);
                return indexed.filter(|_| key.is_before_end_of(&run.span));
            }
            no = run.span.prev_file;
        }
    }

    /// Calls `read` with the span of a stream in a log file, and its items from `first` on. `None`
    /// if they are not in memory. Commits wait meanwhile.
    pub(crate) fn with_warm_items<T>(
        &self,
        first: &IndexedBlock,
        read: impl FnOnce(StreamPart, &[Item]) -> Option<T>,
    ) -> Option<T> {
        let index = self.index.read();
        let run = index.warm.get(&first.file.file_no)?.runs.get(&first.stream)?;
        read(run.span, &run.items[position(Key::Byte(first.offset), run.span, &run.items)..])
    }

    /// The files from the newest bytes of `stream` back to those with `key`. Empty if no file has
    /// it. The newer files may be left out.
    pub(crate) fn path(
        &self,
        stream: StreamId,
        key: Key,
        blocking: Blocking,
    ) -> Result<Vec<FileRef>> {
        if self.downloads.is_some() {
            let local = if blocking == Blocking::Allowed { Blocking::DiskOnly } else { blocking };
            match self.walk(stream, key, Prefer::Live, local) {
                Ok(Some(path)) => return Ok(path),
                Err(error) if error.kind == Kind::WouldWait || Miss::of(&error).is_some() => {
                    if let Some(part) = self.search(stream, [key; 2], blocking)?.first() {
                        return Ok(vec![part.file]);
                    }
                }
                Ok(None) | Err(_) => {}
            }
        }
        if let Some(path) = self.walk(stream, key, Prefer::Live, blocking)? {
            return Ok(path);
        }
        Ok(self.walk(stream, key, Prefer::Retired, blocking)?.unwrap_or_default())
    }

    fn walk(
        &self,
        stream: StreamId,
        key: Key,
        prefer: Prefer,
        blocking: Blocking,
    ) -> Result<Option<Vec<FileRef>>> {
        let mut path = Vec::new();
        let mut bisection = Bisection::new(stream, key);
        let mut steps = 0;
        let mut no = self.index.read().head(stream);
        while no > 0 {
            let Some((file_ref, held)) = self.held(stream, no, key, prefer, blocking)? else {
                break;
            };
            path.push(file_ref);
            if key.is_from_start_of(held.span()) {
                // If this part ends before the position, this search finds nothing.
                return Ok(key.is_before_end_of(held.span()).then_some(path));
            }
            let prev_file = held.span().prev_file;
            if prev_file >= held.oldest(file_ref) {
                let detail = "the index names a previous file that is not older";
                return Err(Error::corrupt(&file_ref.path(), 0, detail));
            }
            no = prev_file;
            steps += usize::from(file_ref.segment.is_some());
            if steps >= PLAIN_STEPS_MAX
                && let Some(older) = bisection.skip(self, no, blocking)?
            {
                path.clear();
                no = older;
            }
        }
        Ok(None)
    }

    /// The file that has the data of log file `no` for `stream`. `None` if there is none.
    fn held(
        &self,
        stream: StreamId,
        no: FileNo,
        key: Key,
        prefer: Prefer,
        blocking: Blocking,
    ) -> Result<Option<(FileRef, StreamIndex)>> {
        let (warm, files) = {
            let index = self.index.read();
            let run = index.warm.get(&no).and_then(|live| live.runs.get(&stream));
            (run.map(|run| run.span), index.files(stream, no, prefer))
        };
        if let Some(span) = warm {
            return Ok(Some((FileRef::log(no), StreamIndex::Entries(span))));
        }
        for file_ref in files {
            let held = if let Some(segment) = file_ref.segment {
                self.run(segment, stream, no, key, blocking)?.map(StreamIndex::Run)
            } else {
                let table = self.table(no, blocking)?;
                let entry = table.find(stream).ok_or_else(|| stream_missing(stream, no))?;
                Some(StreamIndex::Entries(entry.span))
            };
            if let Some(held) = held {
                return Ok(Some((file_ref, held)));
            }
        }
        Ok(None)
    }

    /// The newest part of `stream` in a file, up to the log file that `file` names.
    pub(super) fn newest_part(
        &self,
        stream: StreamId,
        file: FileRef,
        blocking: Blocking,
    ) -> Result<Option<Found>> {
        let no = file.file_no;
        if let Some(segment) = file.segment {
            let run = self.last_run(segment, stream, no, blocking)?;
            return Ok(run.map(|RunEntry { files: [oldest, file_no], span, .. }| Found {
                file: FileRef { file_no, ..file },
                oldest,
                span,
            }));
        }
        let warm = self.index.read().warm.get(&no).map(|it| it.runs.get(&stream).map(|it| it.span));
        let span = match warm {
            Some(span) => span,
            None => self.table(no, blocking)?.find(stream).map(|entry| entry.span),
        };
        Ok(span.map(|span| Found { file, oldest: no, span }))
    }

    /// The parts of `stream` in the file `file_ref`, starting with the one that has `key`.
    pub(crate) fn indexed_blocks(
        &self,
        stream: StreamId,
        file_ref: FileRef,
        key: Key,
        limit: Limit,
        blocking: Blocking,
    ) -> Result<Vec<IndexedBlock>> {
        if let Some(no) = file_ref.segment {
            return self.block_index(stream, file_ref, no, key, limit, blocking);
        }
        let no = file_ref.file_no;
        let of = |span: StreamPart, items: &[Item]| {
            let first = position(key, span, items);
            let at = (first..items.len()).take(limit.count);
            at.map_while(|at| indexed_entry(stream, no, span, items, at))
                .take_while(|indexed| indexed.offset < limit.to)
                .collect()
        };
        {
            let index = self.index.read();
            if let Some(run) = index.warm.get(&no).and_then(|live| live.runs.get(&stream)) {
                return Ok(of(run.span, &run.items));
            }
        }
        let table = self.table(no, blocking)?;
        let entry = table.find(stream).ok_or_else(|| stream_missing(stream, no))?;
        let cache_key = CacheKey::Items(no, stream);
        if let Some(Cached::Items(items)) = self.cached(cache_key) {
            return Ok(of(entry.span, &items));
        }
        blocking.check()?;
        let items = table.load_items(entry, &*self.handle(HandleKey::Log(no), blocking)?)?;
        self.keep(cache_key, Cached::Items(Arc::clone(&items)), size_of_val(&*items) as u64);
        Ok(of(entry.span, &items))
    }

    fn block_index(
        &self,
        stream: StreamId,
        file_ref: FileRef,
        no: SegmentNo,
        key: Key,
        limit: Limit,
        blocking: Blocking,
    ) -> Result<Vec<IndexedBlock>> {
        let run = self.run(no, stream, file_ref.file_no, key, blocking)?;
        let run = run.ok_or_else(|| stream_missing_in_segment(stream, no))?;
        let directory = self.directory(no, blocking)?;
        let cache_key = CacheKey::Blocks(no, stream, run.files[0], run.heads_at);
        let items = if let Some(Cached::Blocks(items)) = self.cached(cache_key) {
            items
        } else {
            blocking.check()?;
            let items =
                directory.load_items(&run, &*self.handle(HandleKey::Segment(no), blocking)?)?;
            let weight = size_of_val(&*items) as u64;
            self.keep(cache_key, Cached::Blocks(Arc::clone(&items)), weight);
            items
        };
        let heads_at = directory.heads_at();
        let first = position(key, run.span, &items);
        Ok((first..items.len())
            .take(limit.count)
            .map_while(|at| indexed_block(file_ref, &run, &items, at, heads_at))
            .take_while(|indexed| indexed.offset < limit.to)
            .collect())
    }

    /// The run of `stream` in segment `no` that replaces log file `file_no`. Of several, it is the
    /// last one that starts at or before `key`, or else the first one.
    fn run(
        &self,
        no: SegmentNo,
        stream: StreamId,
        file_no: FileNo,
        key: Key,
        blocking: Blocking,
    ) -> Result<Option<RunEntry>> {
        let directory = self.directory(no, blocking)?;
        let Some(last_page) = directory.page_of(stream, file_no) else { return Ok(None) };
        for number in (0..=last_page).rev() {
            let page = self.page(no, &directory, number, blocking)?;
            for run in segment::up_to(&page, stream, file_no).iter().rev() {
                if run.stream != stream || run.files[1] < file_no {
                    return Ok(None);
                }
                if key.is_from_start_of(&run.span) || !run.follows_gap() {
                    return Ok(Some(*run));
                }
            }
        }
        Ok(None)
    }

    /// The last run of `stream` in segment `no` for log file `file_no` or an earlier one.
    fn last_run(
        &self,
        no: SegmentNo,
        stream: StreamId,
        file_no: FileNo,
        blocking: Blocking,
    ) -> Result<Option<RunEntry>> {
        let directory = self.directory(no, blocking)?;
        let Some(number) = directory.page_of(stream, file_no) else { return Ok(None) };
        let page = self.page(no, &directory, number, blocking)?;
        Ok(segment::last_up_to(&page, stream, file_no).copied())
    }

    fn page(
        &self,
        no: SegmentNo,
        directory: &Directory,
        number: usize,
        blocking: Blocking,
    ) -> Result<Page> {
        let key = CacheKey::Page(no, number);
        if let Some(Cached::Page(page)) = self.cached(key) {
            return Ok(page);
        }
        blocking.check()?;
        let page = directory.load_page(number, &*self.handle(HandleKey::Segment(no), blocking)?)?;
        self.keep(key, Cached::Page(Arc::clone(&page)), size_of_val(&*page) as u64);
        Ok(page)
    }

    /// The table in the footer of a file.
    pub(crate) fn table(&self, no: FileNo, blocking: Blocking) -> Result<Arc<Table>> {
        if let Some(Cached::Table(table)) = self.cached(CacheKey::Table(no)) {
            return Ok(table);
        }
        blocking.check()?;
        let table = Arc::new(Table::load(no, &*self.handle(HandleKey::Log(no), blocking)?)?);
        self.keep(CacheKey::Table(no), Cached::Table(Arc::clone(&table)), table.weight());
        Ok(table)
    }

    /// The directory of a segment: the first run of each page.
    pub(crate) fn directory(&self, no: SegmentNo, blocking: Blocking) -> Result<Arc<Directory>> {
        let key = CacheKey::Directory(no);
        if let Some(Cached::Directory(directory)) = self.cached(key) {
            return Ok(directory);
        }
        blocking.check()?;
        let directory =
            Arc::new(Directory::load(no, &*self.handle(HandleKey::Segment(no), blocking)?)?);
        self.keep(key, Cached::Directory(Arc::clone(&directory)), directory.weight());
        Ok(directory)
    }

    /// The same, but it does not go into the cache. A pass over all segments would fill that.
    pub(crate) fn directory_once(&self, no: SegmentNo) -> Result<Arc<Directory>> {
        if let Some(Cached::Directory(directory)) = self.cached(CacheKey::Directory(no)) {
            return Ok(directory);
        }
        Ok(Arc::new(Directory::load(no, &*self.segment_handle(no)?)?))
    }

    fn cached(&self, key: CacheKey) -> Option<Cached> {
        self.footers.lock().get(key)
    }

    fn keep(&self, key: CacheKey, value: Cached, weight: u64) {
        /// The approximate memory that a cached value uses besides its own bytes.
        const OVERHEAD_BYTES: u64 = 128;
        self.footers.lock().insert(key, value, weight + OVERHEAD_BYTES);
    }

    /// Reads exactly `len` bytes at `position` of a file. No checksum is verified.
    pub(crate) fn read(
        &self,
        file_ref: FileRef,
        position: u64,
        len: usize,
        blocking: Blocking,
    ) -> Result<Bytes> {
        let handle = self.handle(file_ref.handle(), blocking)?;
        self.buffers.read(len, |bytes| {
            let read = match blocking {
                Blocking::Allowed | Blocking::DiskOnly => handle.read_at(bytes, position).map(Some),
                Blocking::Forbidden => handle.read_now(bytes, position),
            };
            match read.map_err(|e| Error::io(&file_ref.path(), "reading stream bytes", e))? {
                Some(read) if read == len => Ok(()),
                Some(read) if blocking != Blocking::Forbidden => {
                    let end = position + read as u64;
                    Err(Error::corrupt(&file_ref.path(), end, "the file ends inside an entry"))
                }
                _ => Err(Error::would_wait()),
            }
        })
    }

    /// An open file, and the end of the recently verified range that contains `start`. `None`
    /// if there is no such range, or if the file is not open. This never waits for the disk.
    pub(crate) fn checked_file(
        &self,
        file_ref: FileRef,
        start: u64,
    ) -> Option<(Arc<dyn DiskFile>, u64)> {
        let reach = self.checked.reach(file_ref.handle(), start);
        if reach == start {
            return None;
        }
        Some((self.handle(file_ref.handle(), Blocking::Forbidden).ok()?, reach))
    }

    pub(crate) fn segment_handle(&self, no: SegmentNo) -> Result<Arc<dyn DiskFile>> {
        self.handle(HandleKey::Segment(no), Blocking::Allowed)
    }

    fn handle(&self, key: HandleKey, blocking: Blocking) -> Result<Arc<dyn DiskFile>> {
        let file = self.open(key, blocking)?;
        Ok(match self.downloads.as_ref().filter(|_| blocking == Blocking::DiskOnly) {
            Some(downloads) => Arc::new(LocalPart { file, key, downloads: Arc::clone(downloads) }),
            None => file,
        })
    }

    fn open(&self, key: HandleKey, blocking: Blocking) -> Result<Arc<dyn DiskFile>> {
        if let HandleKey::Log(no) = key
            && let Some(live) = self.index.read().warm.get(&no)
        {
            return Ok(Arc::clone(&live.file.handle));
        }
        if let Some(handle) = self.handles.lock().get(key) {
            return Ok(handle);
        }
        blocking.check()?;
        let path = &key.path();
        let handle = self.disk.open(path).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound => Error::corrupt(path, 0, "the file is missing"),
            _ => Error::io(path, "opening a file of stream bytes", error),
        })?;
        self.handles.lock().insert(key, Arc::clone(&handle), 1);
        Ok(handle)
    }
}

impl Index {
    /// The files that may have the data of log file `no` for `stream`, in the order of the search.
    fn files(&self, stream: StreamId, no: FileNo, prefer: Prefer) -> Vec<FileRef> {
        let log = self.indexed.contains_key(&no).then(|| FileRef::log(no));
        let log_is_retired = self.retired.contains(&no);
        let in_segment = |segment| FileRef { file_no: no, segment: Some(segment) };
        let covering = self.segments.covering(stream, no);
        let mut live: Vec<_> = covering.iter().map(|segment| in_segment(segment.no)).collect();
        let mut retired = Vec::new();
        let logs = if log_is_retired { &mut retired } else { &mut live };
        logs.extend(log);
        // Older segments come first, because newer ones may have dropped more.
        let covering = self.retired_segments.iter().filter(|segment| segment.covers(stream, no));
        retired.extend(covering.map(|segment| in_segment(segment.no)));
        match prefer {
            Prefer::Live => live.into_iter().chain(retired).collect(),
            Prefer::Retired => retired.into_iter().chain(live).collect(),
        }
    }
}

fn stream_missing(stream: StreamId, no: FileNo) -> Error {
    let detail = format!("the footer does not name stream {:016x}, but the index does", stream.0);
    Error::corrupt(&log_file::path(no), 0, detail)
}

fn stream_missing_in_segment(stream: StreamId, no: SegmentNo) -> Error {
    let detail = format!("the table does not name stream {:016x}, but the index does", stream.0);
    Error::corrupt(&segment::path(no), 0, detail)
}

/// Positions that count from the start of a span.
trait Relative {
    fn offset(&self) -> u32;
    fn record(&self) -> u32;
}

impl Relative for Item {
    fn offset(&self) -> u32 {
        self.offset
    }

    fn record(&self) -> u32 {
        self.record
    }
}

impl Relative for BlockItem {
    fn offset(&self) -> u32 {
        self.offset
    }

    fn record(&self) -> u32 {
        self.record
    }
}

/// The start and the end of the part that `items[at]` describes.
fn bounds<T: Relative>(span: StreamPart, items: &[T], at: usize) -> Option<[Boundary; 2]> {
    let place = |item: &T| {
        let offset = span.first.0.saturating_add(u64::from(item.offset()));
        let record = span.first_record.0.saturating_add(u64::from(item.record()));
        Boundary { offset: Offset(offset), record: Record(record) }
    };
    let end =
        items.get(at + 1).map_or(Boundary { offset: span.end(), record: span.record_end() }, place);
    Some([place(items.get(at)?), end])
}

/// The entry that `items[at]` describes.
fn indexed_entry(
    stream: StreamId,
    no: FileNo,
    span: StreamPart,
    items: &[Item],
    at: usize,
) -> Option<IndexedBlock> {
    let [Boundary { offset, record }, Boundary { offset: end, record: record_end }] =
        bounds(span, items, at)?;
    let Item { position, len, .. } = *items.get(at)?;
    let layout = Layout::Entry { position, len };
    Some(IndexedBlock { file: FileRef::log(no), stream, offset, end, record, record_end, layout })
}

/// The block that `items[at]` describes.
fn indexed_block(
    file_ref: FileRef,
    run: &RunEntry,
    items: &[BlockItem],
    at: usize,
    heads_at: u32,
) -> Option<IndexedBlock> {
    let [Boundary { offset, record }, Boundary { offset: end, record: record_end }] =
        bounds(run.span, items, at)?;
    let item = items.get(at)?;
    let layout = Layout::Block {
        head_at: u64::from(heads_at) + u64::from(run.heads_at) + u64::from(item.head),
        head_len: segment::head_len(run, items, at)?,
        payload_at: u64::from(run.payload_at) + u64::from(item.offset),
    };
    Some(IndexedBlock {
        file: file_ref,
        stream: run.stream,
        offset,
        end,
        record,
        record_end,
        layout,
    })
}

/// The last item that starts at or before this position.
fn position<T: Relative>(key: Key, span: StreamPart, items: &[T]) -> usize {
    let after = match key {
        Key::Byte(byte) => {
            let byte = byte.0.saturating_sub(span.first.0);
            items.partition_point(|item| u64::from(item.offset()) <= byte)
        }
        Key::Message(record) => {
            let record = record.0.saturating_sub(span.first_record.0);
            items.partition_point(|item| u64::from(item.record()) <= record)
        }
    };
    after.saturating_sub(1)
}
