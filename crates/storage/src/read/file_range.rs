//! File ranges for `sendfile`: the operating system sends bytes directly from a file to a socket.
//! This is done only for bytes that were verified recently.

use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use headwater_core::ids::Offset;
use headwater_format::disk::DiskFile;

use super::context::LineageRange;
use super::{Reader, between};
use crate::location::{Blocking, FileRef, IndexedBlock, Layout};

/// Fewer bytes than this are faster to copy than to send separately.
pub(crate) const SENDFILE_BYTES_MIN: u64 = 16 << 10;

/// The maximum number of bytes per call, so that a thread can also serve its other readers.
const SENT_BYTES_MAX: u64 = 512 << 10;

/// A range of a file with bytes of a stream. The file stays readable while this value exists.
pub struct FileRange {
    file: Arc<dyn DiskFile>,
    range: Range<u64>,
    end: Offset,
}

impl FileRange {
    /// The offset in the stream after the last byte.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Excludes the last byte.
    pub fn shorten(&mut self) {
        self.range.end = self.range.end.saturating_sub(1).max(self.range.start);
        self.end = Offset(self.end.0.saturating_sub(1));
    }

    /// The number of bytes that are left to send.
    pub fn unsent_bytes(&self) -> u64 {
        self.range.end - self.range.start
    }

    /// Whether all bytes were sent.
    pub fn is_sent(&self) -> bool {
        self.range.is_empty()
    }

    /// Sends as many bytes as the socket accepts, up to a limit.
    ///
    /// # Errors
    /// `WouldBlock` if a non-blocking socket accepts no bytes, `UnexpectedEof` if the file has
    /// become shorter.
    pub fn send(&mut self, socket: BorrowedFd<'_>) -> io::Result<usize> {
        let len = (self.range.end - self.range.start).min(SENT_BYTES_MAX);
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        match self.file.send(socket, self.range.start, len)? {
            0 if len > 0 => Err(io::ErrorKind::UnexpectedEof.into()),
            sent => {
                self.range.start += sent as u64;
                Ok(sent)
            }
        }
    }
}

impl Reader {
    /// The next bytes as a file range, if there are enough of them, they were verified recently,
    /// and no mask is ahead. After `None`, the caller must use [`Reader::next`]. This never waits
    /// for the disk.
    ///
    /// It is only for readers of [bytes without message boundaries](Reader::bytes_only).
    pub fn next_file_range(&mut self) -> Option<FileRange> {
        let piece = *self.pieces.last()?;
        if !self.ready.is_empty() || self.masks.overlaps(piece.from..piece.to) {
            return None;
        }
        let open = self.open.as_ref().map(|open| open.block);
        let block = open.or_else(|| self.peek(piece))?;
        let mut range = payload(&block, piece.from, piece.to);
        let (file, reach) = self.context.location.checked_file(block.file, range.start)?;
        // The payloads of consecutive blocks are contiguous.
        let behind = self.indexed_blocks.iter().rev().skip(usize::from(self.open.is_none()));
        let mut last = block;
        for next in behind.take_while(|next| next.file == block.file && next.offset < piece.to) {
            let more = payload(next, next.offset, piece.to);
            if next.offset != last.end || more.start != range.end {
                break;
            }
            (range.end, last) = (more.end, *next);
        }
        range.end = range.end.min(reach);
        let len = range.end.saturating_sub(range.start);
        if len < SENDFILE_BYTES_MIN {
            return None;
        }
        let end = piece.from.plus(len);
        while self.indexed_blocks.last().is_some_and(|block| block.end <= end) {
            self.indexed_blocks.pop();
        }
        self.open.take_if(|open| open.block.end <= end);
        self.advance(end);
        Some(FileRange { file, range, end })
    }

    /// The entry or block at the start of `piece`. It remains the next one.
    fn peek(&mut self, piece: LineageRange) -> Option<IndexedBlock> {
        self.blocking = Blocking::Forbidden;
        let block = self.next_indexed(piece).ok()?;
        self.indexed_blocks.push(block);
        Some(block)
    }

    /// Records that a payload, or a part of it, was verified.
    pub(super) fn note_checked(&self, file_ref: FileRef, range: Range<u64>) {
        if range.end - range.start >= SENDFILE_BYTES_MIN {
            self.context.location.note_checked(file_ref, range);
        }
    }
}

/// The position in the file of the bytes between two offsets.
pub(super) fn payload(block: &IndexedBlock, from: Offset, to: Offset) -> Range<u64> {
    let payload_at = match block.layout {
        // The payload is at the end of the entry.
        Layout::Entry { position, len } => {
            let end = u64::from(position) + u64::from(len);
            end.saturating_sub(between(block.offset, block.end))
        }
        Layout::Block { payload_at, .. } => payload_at,
    };
    let at = |offset: Offset| payload_at + between(block.offset, offset.min(block.end));
    at(from)..at(to).max(at(from))
}
