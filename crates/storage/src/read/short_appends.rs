//! Reads many short appends from the tail cache at once, such as the tokens of a chat. The index
//! has all that this read needs, so it parses no head.

use headwater_format::footer::{Item, StreamPart};

use super::chunk::Want;
use super::context::LineageRange;
use super::{Chunk, Ends, JOINED_BYTES_MAX, LOOKAHEAD_MIN, Reader, between};
use crate::location::{IndexedBlock, Layout};

/// The most entries in one chunk. Commits wait while they are copied.
const JOINED_ENTRIES_MAX: usize = 1024;

impl Reader {
    /// Joins `first` and the entries after it. `None` unless `first` is cached, and it and the next
    /// one are short.
    pub(super) fn join_short_appends(
        &mut self,
        first: IndexedBlock,
        piece: LineageRange,
    ) -> Option<Chunk> {
        let Layout::Entry { len, .. } = self.indexed_blocks.last()?.layout else { return None };
        let needs_head = self.want == Want::Times || first.offset < piece.from;
        if len > self.joined_bytes_max || needs_head || !self.context.holds(&first) {
            return None;
        }
        let (chunk, count) = self.context.location.with_warm_items(&first, |span, items| {
            let count = self.count_short(span, items, piece);
            let end = items.get(count).map_or(span.len, |next| next.offset);
            Some((self.copy_payloads(&first, &items[..count], end)?, count))
        })?;
        // If it has passed the last lookup, that one was full, and has left the file in the path.
        let left = (self.indexed_blocks.len() + 1).saturating_sub(count);
        self.indexed_blocks.truncate(left);
        self.lookahead = LOOKAHEAD_MIN;
        Some(chunk)
    }

    /// How many of the first `items` are short, need no head, and fit into `piece` and one chunk.
    fn count_short(&self, span: StreamPart, items: &[Item], piece: LineageRange) -> usize {
        let to = between(span.first, piece.from)
            + between(piece.from, piece.to).min(JOINED_BYTES_MAX as u64);
        let is_joined = |(at, item): &(usize, &Item)| {
            let next = items.get(at + 1);
            let record_end = next.map_or(span.records, |next| next.record);
            item.len <= self.joined_bytes_max
                && u64::from(next.map_or(span.len, |next| next.offset)) <= to
                && (self.want == Want::Bytes || record_end == item.record + 1)
        };
        items.iter().take(JOINED_ENTRIES_MAX).enumerate().take_while(is_joined).count()
    }

    /// The payloads of `items`, which end at `end` of their span. `None` unless there are several.
    fn copy_payloads(&self, first: &IndexedBlock, items: &[Item], end: u32) -> Option<Chunk> {
        let [Item { offset: start, .. }, _, ..] = *items else { return None };
        let end_of = |at: usize| items.get(at + 1).map_or(end, |next| next.offset);
        let payloads = items.iter().enumerate().map(|(at, item)| {
            let entry_end = u64::from(item.position) + u64::from(item.len);
            entry_end - u64::from(end_of(at) - item.offset)..entry_end
        });
        let bytes = self.context.tail_cache.join(first.file.file_no, payloads)?;
        let messages = if self.want == Want::Bytes { 0 } else { items.len() };
        let ends = (0..messages).map(|at| end_of(at) - start).collect();
        Some(Chunk::new(first.offset, first.record, bytes, Ends::Many(ends)))
    }
}
