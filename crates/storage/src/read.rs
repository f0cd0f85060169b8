//! The read path: message boundaries, and the bytes of a range.
//!
//! Payloads from the tail cache are returned without a check of their checksums. Bytes from files
//! are only returned if they match the checksums of their entry.

mod chunk;
mod context;
mod file_range;
mod prefetch;
mod recent_plans;
mod short_appends;
mod walk;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use headwater_core::ids::{Lineage, Masks, Offset, StreamId};
use headwater_format::codec::CHUNK_BYTES;
use headwater_format::error::{Error, Kind, Result};
use headwater_format::group::Head;

use crate::epochs::{EpochGuard, EpochGuards, Protects, RemainingData};
use crate::location::{Blocking, FileRef, IndexedBlock, Key, Layout, Limit, Miss};
pub use chunk::{Chunk, Ends};
use chunk::{OpenEntry, Trust, Want, entry_chunk, join, matches, payload_chunk};
pub use context::Extent;
pub(crate) use context::ReadContext;
use context::{LineageRange, pieces};
pub use file_range::FileRange;
pub(crate) use file_range::SENDFILE_BYTES_MIN;
pub(crate) use recent_plans::RecentPlans;
use walk::Walk;

/// The maximum length of one read from a file, and of a chunk that is not from memory.
const WINDOW_BYTES: u64 = 256 << 10;
/// Entries of a stream are read together if at most this many other bytes are between them.
const GAP_BYTES_MAX: u64 = 16 << 10;
/// Consecutive entries of at most this length are copied into one chunk, up to the limit below.
const SMALL_BYTES: u32 = 4 << 10;
const JOINED_BYTES_MAX: usize = 64 << 10;
/// The number of entries per lookup. It starts low, since most reads are short. It doubles whenever
/// a lookup finds that many.
const LOOKAHEAD_MIN: usize = 16;
const LOOKAHEAD_MAX: usize = 256;

/// How often a reader repeats a lookup because a file was removed meanwhile.
const LOOKUPS_MAX: usize = 16;

/// Reads a range of a stream in chunks. While it exists, no file is removed that it still has to
/// read.
pub struct Reader {
    context: Arc<ReadContext>,
    /// `None` if the caller already holds an epoch guard.
    hold: Option<Hold>,
    /// The remaining parts of the range, in reverse order. The stream and each of its ancestors
    /// store one part.
    pieces: Vec<LineageRange>,
    /// The remaining files of the current part, in reverse order.
    path: Vec<FileRef>,
    /// The entries or blocks that were found in the current file, in reverse order.
    indexed_blocks: Vec<IndexedBlock>,
    /// How many entries the next lookup returns.
    lookahead: usize,
    /// A large entry that is read in several chunks.
    open: Option<OpenEntry>,
    /// Chunks that were read together with the last one.
    ready: VecDeque<Chunk>,
    /// The end of the bytes that it has prefetched from an object store.
    planned: Offset,
    blocking: Blocking,
    want: Want,
    /// Entries in memory of at most this length are joined.
    joined_bytes_max: u32,
    /// The redacted ranges, which files and caches may still have.
    masks: Masks,
}

/// Prevents the removal of the files that a reader still needs.
struct Hold {
    guard: EpochGuard,
    /// The streams of the reader's parts, in the same order.
    rest: Arc<RemainingData>,
}

impl Reader {
    pub(crate) fn new(
        context: Arc<ReadContext>,
        epochs: &Arc<EpochGuards>,
        stream: StreamId,
        lineage: Option<&Lineage>,
        from: Offset,
        to: Offset,
    ) -> Self {
        let cut = |piece: LineageRange| LineageRange {
            from: piece.from.max(from),
            to: piece.to.min(to),
            ..piece
        };
        let pieces = pieces(stream, lineage).map(cut).filter(|piece| piece.from < piece.to);
        let pieces: Vec<_> = pieces.collect();
        let rest =
            Arc::new(RemainingData::new(pieces.iter().map(|piece| (piece.stream, piece.from))));
        let guard = epochs.guard(Protects::Rest(Arc::clone(&rest)));
        Self::new_at(context, Some(Hold { guard, rest }), pieces, Vec::new())
    }

    /// Reads a range of one stream from the files in `path`, which are ordered from the newest to
    /// the oldest. The caller holds an epoch guard.
    pub(crate) fn over(
        context: Arc<ReadContext>,
        stream: StreamId,
        path: Vec<FileRef>,
        from: Offset,
        to: Offset,
    ) -> Self {
        let pieces = if from < to { vec![LineageRange { stream, from, to }] } else { Vec::new() };
        Self::new_at(context, None, pieces, path)
    }

    fn new_at(
        context: Arc<ReadContext>,
        hold: Option<Hold>,
        pieces: Vec<LineageRange>,
        path: Vec<FileRef>,
    ) -> Self {
        Self {
            context,
            hold,
            pieces,
            path,
            indexed_blocks: Vec::new(),
            lookahead: LOOKAHEAD_MIN,
            open: None,
            ready: VecDeque::new(),
            planned: Offset::ZERO,
            blocking: Blocking::Allowed,
            want: Want::Messages,
            joined_bytes_max: SMALL_BYTES,
            masks: Masks::default(),
        }
    }

    /// Overwrites the bytes of `masks` in each chunk from now on.
    #[inline]
    pub fn mask(&mut self, masks: &Masks) {
        if !masks.is_empty() {
            self.masks = masks.clone();
        }
    }

    /// Reads without message boundaries, which take time to find if the messages are small.
    #[must_use]
    pub fn bytes_only(mut self) -> Self {
        self.want = Want::Bytes;
        self
    }

    /// Joins only the shortest cached entries. For a caller that copies each message, a join would
    /// be a second copy.
    #[must_use]
    pub fn for_copying(mut self) -> Self {
        self.joined_bytes_max = SMALL_BYTES / 8;
        self
    }

    /// Also reads the times of the messages.
    #[must_use]
    pub fn with_times(mut self) -> Self {
        self.want = Want::Times;
        self
    }

    /// The next chunk. `None` at the end of the range.
    ///
    /// # Errors
    /// `Corrupt` if stored bytes are damaged, `Io` if they cannot be read. The next call tries the
    /// same bytes again.
    #[expect(clippy::should_implement_trait, reason = "a failed call does not end the range")]
    pub fn next(&mut self) -> Result<Option<Chunk>> {
        // Compaction reads all streams of its files, so the read-ahead of the cache suits it.
        if self.hold.is_some() && self.context.location.downloads().is_some() {
            match self.next_with(Blocking::DiskOnly) {
                Err(error) if Miss::of(&error).is_some() => self.prefetch()?,
                next => return next,
            }
        }
        self.next_with(Blocking::Allowed)
    }

    fn next_with(&mut self, blocking: Blocking) -> Result<Option<Chunk>> {
        self.blocking = blocking;
        for _ in 1..LOOKUPS_MAX {
            // A remembered place is from an earlier call, so any removal may have outdated it.
            let is_new =
                self.path.is_empty() && self.indexed_blocks.is_empty() && self.open.is_none();
            let removals = if is_new { self.removals() } else { 0 };
            match self.next_chunk() {
                // A file that the lookup searched, but that the reader does not need, may have been
                // removed. A purge also removes files that it needs.
                Err(error) if error.kind == Kind::Corrupt && self.removals() != removals => {}
                next => return next,
            }
        }
        self.next_chunk()
    }

    fn removals(&self) -> u64 {
        self.hold.as_ref().map_or(0, |hold| hold.guard.removals())
    }

    fn next_chunk(&mut self) -> Result<Option<Chunk>> {
        let Some(piece) = self.pieces.last().copied() else { return Ok(None) };
        let mut chunk = match (self.ready.pop_front(), self.open.take()) {
            (Some(chunk), open) => {
                self.open = open;
                Ok(chunk)
            }
            (None, Some(open)) => self.continue_entry(open, piece),
            (None, None) => self.next_entry(piece),
        };
        match &mut chunk {
            Ok(chunk) => {
                if !self.masks.is_empty() {
                    chunk.mask(&self.masks);
                }
                self.advance(chunk.end());
            }
            Err(_) => self.forget_place(),
        }
        chunk.map(Some)
    }

    /// Marks all bytes up to `end` as read.
    fn advance(&mut self, end: Offset) {
        let at = self.pieces.len().saturating_sub(1);
        let from = match self.pieces.last_mut() {
            Some(piece) if end < piece.to => {
                piece.from = end;
                end
            }
            _ => {
                self.pieces.pop();
                self.forget_place();
                Offset(u64::MAX)
            }
        };
        if let Some(hold) = &self.hold {
            hold.rest.advance(at, from);
        }
    }

    /// Makes the next call repeat the lookup.
    fn forget_place(&mut self) {
        (self.path, self.indexed_blocks, self.open) = (Vec::new(), Vec::new(), None);
        self.ready.clear();
    }

    /// Whether the whole range was read.
    pub fn is_at_end(&self) -> bool {
        self.pieces.is_empty()
    }

    /// The next chunk, if it is available without waiting for the disk: from memory, or from the
    /// operating system's cache. `None` means that the caller must use [`Reader::next`], which may
    /// wait.
    ///
    /// # Errors
    /// Like [`Reader::next`].
    pub fn next_now(&mut self) -> Result<Option<Chunk>> {
        match self.next_with(Blocking::Forbidden) {
            Err(error) if error.kind == Kind::WouldWait => Ok(None),
            next => next,
        }
    }

    /// Whether `next` will return bytes from memory.
    pub fn is_hot(&self) -> bool {
        let Some(piece) = self.pieces.last() else { return true };
        if !self.ready.is_empty() {
            return true;
        }
        if self.open.is_some() {
            return false;
        }
        let warm = || self.context.location.find_warm(piece.stream, Key::Byte(piece.from));
        let block = self.indexed_blocks.last().copied().or_else(warm);
        block.is_some_and(|block| self.context.holds(&block))
    }

    fn next_entry(&mut self, piece: LineageRange) -> Result<Chunk> {
        let block = self.next_indexed(piece)?;
        if let Some(chunk) = self.join_short_appends(block, piece) {
            return Ok(chunk);
        }
        if let Some(bytes) = self.context.in_memory(&block) {
            let chunk = entry_chunk(&block, &bytes, piece, Trust::Memory, self.want)?;
            return self.join_small(block, chunk, piece);
        }
        if between(block.offset, block.end) > WINDOW_BYTES {
            let open = self.open_entry(block)?;
            return self.continue_entry(open, piece);
        }
        match block.layout {
            Layout::Entry { .. } => self.read_window(block, piece),
            Layout::Block { .. } => self.read_blocks(block, piece),
        }
    }

    /// The entry at the start of `piece`.
    fn next_indexed(&mut self, piece: LineageRange) -> Result<IndexedBlock> {
        let key = Key::Byte(piece.from);
        let holds = |block: &IndexedBlock| block.offset <= piece.from && piece.from < block.end;
        while self.indexed_blocks.is_empty() {
            let fresh = self.path.is_empty();
            if fresh {
                self.path = self.context.location.path(piece.stream, key, self.blocking)?;
            }
            let file_ref = self.path.pop().ok_or_else(|| missing_data(piece.stream, piece.from))?;
            let limit = Limit { to: piece.to, count: self.lookahead };
            let mut indexed_blocks = self.context.location.indexed_blocks(
                piece.stream,
                file_ref,
                key,
                limit,
                self.blocking,
            )?;
            if indexed_blocks.first().is_some_and(holds) {
                if indexed_blocks.len() == limit.count {
                    // The file may have more entries of the stream.
                    self.path.push(file_ref);
                    self.lookahead = (self.lookahead * 2).min(LOOKAHEAD_MAX);
                }
                indexed_blocks.reverse();
                self.indexed_blocks = indexed_blocks;
            } else if fresh {
                return Err(missing_data(piece.stream, piece.from));
            }
        }
        let block = self.indexed_blocks.pop().filter(holds);
        block.ok_or_else(|| missing_data(piece.stream, piece.from))
    }

    /// Adds the following small entries that are also in memory. Up to a few KiB, a copy costs less
    /// than another chunk.
    fn join_small(
        &mut self,
        first: IndexedBlock,
        chunk: Chunk,
        piece: LineageRange,
    ) -> Result<Chunk> {
        let bytes_max = self.joined_bytes_max;
        let is_small = |block: &IndexedBlock| {
            let small = matches!(block.layout, Layout::Entry { len, .. } if len <= bytes_max);
            small && block.offset < piece.to
        };
        if !is_small(&first) || !self.indexed_blocks.last().is_some_and(is_small) {
            return Ok(chunk);
        }
        let mut len = chunk.bytes.len();
        let mut chunks = Vec::with_capacity(self.indexed_blocks.len() + 1);
        chunks.push(chunk);
        while let Some(next) = self.indexed_blocks.last().copied().filter(is_small) {
            let bytes = self.context.in_memory(&next);
            let Some(bytes) = bytes.filter(|_| len < JOINED_BYTES_MAX) else { break };
            chunks.push(entry_chunk(&next, &bytes, piece, Trust::Memory, self.want)?);
            len += bytes.len();
            self.indexed_blocks.pop();
        }
        Ok(join(chunks))
    }

    /// Reads `first` and the entries shortly after it in one read.
    fn read_window(&mut self, first: IndexedBlock, piece: LineageRange) -> Result<Chunk> {
        let mut window = vec![first];
        let Range { start, mut end } = entry_range(&first);
        while let Some(next) = self.indexed_blocks.last().copied() {
            let Range { start: next_start, end: next_end } = entry_range(&next);
            let close = next_start.checked_sub(end).is_some_and(|gap| gap <= GAP_BYTES_MAX);
            if !close || next.offset >= piece.to || next_end > start + WINDOW_BYTES {
                break;
            }
            end = next_end;
            window.push(next);
            self.indexed_blocks.pop();
        }
        let len = narrow(end - start);
        let bytes = self.context.location.read(first.file, start, len, self.blocking)?;
        let mut small = Vec::new();
        let mut small_bytes = 0;
        for block in &window {
            let Range { start: at, end: entry_end } = entry_range(block);
            let bytes = bytes.slice(narrow(at - start)..narrow(entry_end - start));
            let chunk = entry_chunk(block, &bytes, piece, Trust::Disk, self.want)?;
            self.note_checked(block.file, file_range::payload(block, block.offset, block.end));
            let is_small = chunk.bytes.len() <= SMALL_BYTES as usize;
            if !small.is_empty() && (!is_small || small_bytes >= JOINED_BYTES_MAX) {
                self.ready.push_back(join(std::mem::take(&mut small)));
                small_bytes = 0;
            }
            if is_small {
                small_bytes += chunk.bytes.len();
                small.push(chunk);
            } else {
                self.ready.push_back(chunk);
            }
        }
        if !small.is_empty() {
            self.ready.push_back(join(small));
        }
        Ok(self.ready.pop_front().expect("a window holds at least one entry"))
    }

    /// Reads `first` and the blocks after it. Their bytes are contiguous, and so are their heads.
    fn read_blocks(&mut self, first: IndexedBlock, piece: LineageRange) -> Result<Chunk> {
        let mut blocks = vec![first];
        let mut last = first;
        while let Some(next) = self.indexed_blocks.last().copied() {
            let here = next.offset == last.end && next.offset < piece.to;
            if !here || between(first.offset, next.end) > WINDOW_BYTES {
                break;
            }
            last = next;
            blocks.push(next);
            self.indexed_blocks.pop();
        }
        let BlockPlace { head_at: heads_at, payload_at, .. } = block_place(&first);
        let last_place = block_place(&last);
        let heads_len = narrow((last_place.head_at + last_place.head_len).saturating_sub(heads_at));
        let location = &self.context.location;
        let heads = location.read(first.file, heads_at, heads_len, self.blocking)?;
        let len = narrow(between(first.offset, last.end));
        let payload = location.read(first.file, payload_at, len, self.blocking)?;
        let (mut ends, mut times) = (Vec::new(), Vec::new());
        let mut record = None;
        for block in &blocks {
            let BlockPlace { head_at, head_len, .. } = block_place(block);
            let at = narrow(head_at.saturating_sub(heads_at));
            let head = heads.get(at..at + narrow(head_len)).ok_or_else(|| damaged(block, 0))?;
            let head = parse_head(block, head)?;
            let at = narrow(between(first.offset, block.offset));
            let bytes = payload.slice(at..at + head.payload_len as usize);
            let part = payload_chunk(block, &head, &heads, &bytes, piece, Trust::Disk, self.want)?;
            let shift = narrow32(between(first.offset.max(piece.from), part.offset));
            ends.extend(part.ends.iter().map(|end| shift + end));
            record.get_or_insert(part.record);
            times.extend(part.times);
        }
        self.note_checked(first.file, payload_at..payload_at + len as u64);
        let offset = first.offset.max(piece.from);
        let start = narrow(between(first.offset, offset));
        let end = narrow(between(first.offset, piece.to.min(last.end)));
        let record = record.unwrap_or(first.record);
        Ok(Chunk {
            times,
            ..Chunk::new(offset, record, payload.slice(start..end), Ends::Many(ends))
        })
    }

    fn open_entry(&self, block: IndexedBlock) -> Result<OpenEntry> {
        let bytes = self.context.read_head(&block, self.blocking)?;
        let head = parse_head(&block, &bytes)?;
        let mut walk = Walk::new(&head, &bytes);
        let message_end = walk.next_end().unwrap_or(0);
        let (crcs, times) = (bytes.slice_ref(head.crcs), self.want.times(&head));
        let payload_at = match block.layout {
            Layout::Entry { position, .. } => u64::from(position) + head.len as u64,
            Layout::Block { payload_at, .. } => payload_at,
        };
        Ok(OpenEntry { record: block.record, block, walk, message_end, crcs, times, payload_at })
    }

    /// Reads the next part of a large entry. Whole checksummed chunks are read, and the requested
    /// bytes are cut out of them.
    fn continue_entry(&mut self, mut open: OpenEntry, piece: LineageRange) -> Result<Chunk> {
        let block = open.block;
        let chunk = CHUNK_BYTES as u64;
        let start = between(block.offset, piece.from);
        let aligned = start / chunk * chunk;
        let wanted = between(block.offset, piece.to.min(block.end));
        let end = (aligned + WINDOW_BYTES).min(wanted);
        let aligned_end = end.next_multiple_of(chunk).min(between(block.offset, block.end));
        let small = |value| usize::try_from(value).expect("a window is small");
        let len = small(aligned_end - aligned);
        let at = open.payload_at + aligned;
        let bytes = self.context.location.read(block.file, at, len, self.blocking)?;
        let crcs = open.crcs.get(small(aligned / chunk) * 4..).unwrap_or_default();
        if !matches(&bytes, crcs) {
            return Err(damaged(&block, aligned));
        }
        self.note_checked(block.file, at..at + len as u64);
        let bytes = bytes.slice(small(start - aligned)..small(end - aligned));
        let (record, ends) = match self.want {
            Want::Messages | Want::Times => open.messages(start, end),
            Want::Bytes => (block.record, Ends::Many(Vec::new())),
        };
        let (offset, continues) = (piece.from, open.message_end.saturating_sub(end));
        let times = open.times.clone();
        if end < wanted {
            self.open = Some(open);
        }
        Ok(Chunk { offset, record, bytes, ends, continues, times })
    }
}

fn missing_data(stream: StreamId, offset: Offset) -> Error {
    let detail = format!("no file holds byte {offset} of stream {:016x}", stream.0);
    Error::corrupt("", 0, detail)
}

/// The error for damaged bytes. `at` counts from the start of the payload.
fn damaged(block: &IndexedBlock, at: u64) -> Error {
    let detail =
        format!("the bytes of the stream near offset {} are damaged", block.offset.plus(at));
    let start = match block.layout {
        Layout::Entry { position, .. } => u64::from(position),
        Layout::Block { payload_at, .. } => payload_at,
    };
    Error::corrupt(&block.file.path(), start, detail)
}

/// Verifies the head at the start of `bytes`, and checks that it is the one in the index.
fn parse_head<'a>(block: &IndexedBlock, bytes: &'a [u8]) -> Result<Head<'a>> {
    let head = Head::parse(bytes).ok_or_else(|| damaged(block, 0))?;
    let payload_len = between(block.offset, block.end);
    let len = match block.layout {
        Layout::Entry { len, .. } => u64::from(len).checked_sub(payload_len),
        Layout::Block { head_len, .. } => Some(u64::from(head_len)),
    };
    let same = (head.stream, head.offset, head.record)
        == (block.stream, block.offset, block.record)
        && u64::from(head.payload_len) == payload_len
        && len == Some(head.len as u64);
    if same { Ok(head) } else { Err(damaged(block, 0)) }
}

/// The bytes of an entry in its file.
fn entry_range(block: &IndexedBlock) -> Range<u64> {
    match block.layout {
        Layout::Entry { position, len } => {
            u64::from(position)..u64::from(position) + u64::from(len)
        }
        // Blocks are in other files, so they are never read together with entries.
        Layout::Block { .. } => u64::MAX..u64::MAX,
    }
}

struct BlockPlace {
    head_at: u64,
    head_len: u64,
    payload_at: u64,
}

fn block_place(block: &IndexedBlock) -> BlockPlace {
    match block.layout {
        Layout::Block { head_at, head_len, payload_at } => {
            BlockPlace { head_at, head_len: head_len.into(), payload_at }
        }
        Layout::Entry { position, len } => {
            BlockPlace { head_at: position.into(), head_len: len.into(), payload_at: 0 }
        }
    }
}

fn narrow(value: u64) -> usize {
    usize::try_from(value).expect("an entry fits in memory")
}

fn narrow32(value: u64) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

/// The number of bytes between two offsets from an index. 0 if the index is wrong.
fn between(earlier: Offset, later: Offset) -> u64 {
    later.0.saturating_sub(earlier.0)
}
