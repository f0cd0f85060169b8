//! Lookups: find the entry or block that has a position of a stream.

use std::sync::Arc;

use headwater_core::ids::StreamId;
use headwater_format::error::{Error, Kind, Result};
use headwater_format::footer::{Item, StreamPart};
use headwater_format::log_file::{self, FileNo};
use headwater_format::segment::{self, RunEntry, SegmentNo};

use super::bisect::Bisection;
use super::block::{IndexedBlock, indexed_block, indexed_entry, position};
use super::{
    Blocking, CacheKey, Cached, FileRef, Found, HandleKey, Index, Key, Limit, Location, Miss,
};

/// A walk begins to skip files after this many steps in segments. Most streams have fewer.
const PLAIN_STEPS_MAX: usize = 8;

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
            let mut found = Vec::with_capacity(at.len());
            let entries = at.map_while(|at| indexed_entry(stream, no, span, items, at));
            found.extend(entries.take_while(|indexed| indexed.offset < limit.to));
            found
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
        let items = table.load_items(entry, &*self.index_handle(HandleKey::Log(no), blocking)?)?;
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
            let file = self.index_handle(HandleKey::Segment(no), blocking)?;
            let items = directory.load_items(&run, &*file)?;
            // A run of one block has no items in the file, so the cache would save no read.
            if run.item_count > 0 {
                let weight = size_of_val(&*items) as u64;
                self.keep(cache_key, Cached::Blocks(Arc::clone(&items)), weight);
            }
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
