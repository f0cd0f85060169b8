//! Turns the items of an index into the positions of entries and blocks.

use headwater_core::ids::{Boundary, Offset, Record, StreamId};
use headwater_format::footer::{Item, StreamPart};
use headwater_format::log_file::FileNo;
use headwater_format::segment::{self, BlockItem, RunEntry};

use super::{FileRef, Key};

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

/// Positions that count from the start of a span.
pub(super) trait Relative {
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
pub(super) fn indexed_entry(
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
pub(super) fn indexed_block(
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
pub(super) fn position<T: Relative>(key: Key, span: StreamPart, items: &[T]) -> usize {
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
