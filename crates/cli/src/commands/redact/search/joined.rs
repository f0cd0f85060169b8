//! Pieces of a stream that follow each other in one buffer, and the search of that buffer.

use std::ops::Range;

use super::escapes::Decoded;
use super::matches::Matches;
use super::pattern::{PART_BYTES_MIN, Pattern};

/// The most levels of JSON inside JSON that are decoded. Each level takes one more pass.
const LEVELS_MAX: usize = 8;

/// Stored bytes, with the offset of each piece.
#[derive(Default)]
pub(super) struct Joined {
    bytes: Vec<u8>,
    pieces: Vec<Piece>,
}

/// A piece lasts until the next one begins.
struct Piece {
    start: usize,
    offset: u64,
}

/// Some bytes, and the same bytes after each level of their escapes: first those of JSON, and then
/// those of a URL.
struct Levels<'a> {
    stored: &'a [u8],
    decoded: Vec<Decoded>,
    json_depth: usize,
}

impl Joined {
    /// Appends the piece that is stored at `offset`. Returns the memory that this adds.
    pub(super) fn push(&mut self, offset: u64, bytes: &[u8]) -> usize {
        self.pieces.push(Piece { start: self.bytes.len(), offset });
        size_of::<Piece>() + self.extend(bytes)
    }

    /// Appends to the last piece. Returns the memory that this adds.
    pub(super) fn extend(&mut self, bytes: &[u8]) -> usize {
        self.bytes.extend_from_slice(bytes);
        bytes.len()
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.pieces.clear();
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The bytes of memory that it uses.
    pub(super) fn memory(&self) -> usize {
        self.bytes.len() + size_of_val(&self.pieces[..])
    }

    /// Whether the byte at `offset` follows its last piece.
    pub(super) fn ends_at(&self, offset: u64) -> bool {
        let end_of = |piece: &Piece| piece.offset + (self.bytes.len() - piece.start) as u64;
        self.pieces.last().map(end_of) == Some(offset)
    }

    /// The offset of its last piece.
    pub(super) fn last_offset(&self) -> u64 {
        self.pieces.last().map_or(0, |piece| piece.offset)
    }

    /// The offset and the bytes of each piece, as far as it lies in `range`.
    pub(super) fn pieces(&self, range: Range<usize>) -> impl Iterator<Item = (u64, &[u8])> {
        let first = self.piece_at(range.start);
        self.pieces.iter().enumerate().skip(first).map_while(move |(index, piece)| {
            let next = self.pieces.get(index + 1).map_or(self.bytes.len(), |next| next.start);
            let (start, end) = (piece.start.max(range.start), next.min(range.end));
            let offset = piece.offset + (start - piece.start) as u64;
            (start < end).then(|| (offset, &self.bytes[start..end]))
        })
    }

    /// Adds all matches to `matches`, and keeps only the end that further pieces can make a match.
    /// Returns whether the whole text may begin in that end.
    ///
    /// If the pieces are `in_strings` of JSON, their first level of escapes is not content.
    pub(super) fn search(
        &mut self,
        pattern: &Pattern,
        in_strings: bool,
        matches: &mut Matches,
    ) -> bool {
        let levels = Levels::of(&self.bytes);
        let mut has_begun = levels.decoded.iter().any(|level| level.is_cut);
        let mut kept = self.bytes.len();
        for depth in usize::from(in_strings).min(levels.json_depth)..=levels.deepest() {
            let bytes = levels.at(depth);
            let position = |at| levels.stored_position(depth, at);
            for found in pattern.find_whole(bytes) {
                matches.add_whole(self.stored(position(found.start)..position(found.end)));
            }
            let beginning = pattern.beginning(bytes);
            has_begun |= beginning.is_some();
            let last_window = bytes.len().saturating_sub(PART_BYTES_MIN - 1);
            let mut needed = beginning.map_or(last_window, |start| start.min(last_window));
            for part in pattern.find_parts(bytes, &mut matches.windows) {
                // A part that begins with the `n` of `\n` must not leave the backslash behind.
                let start = levels.outside_of_escapes(position(part.start));
                matches.add_part(part.len(), self.stored(start..position(part.end)));
                if part.end > last_window {
                    let earliest = bytes.len().saturating_sub(pattern.longest_match());
                    needed = needed.min(part.start.max(earliest));
                }
            }
            kept = kept.min(position(needed));
        }
        let kept = levels.outside_of_escapes(kept);
        self.keep_from(kept);
        has_begun
    }

    fn stored(&self, range: Range<usize>) -> impl Iterator<Item = Range<u64>> {
        self.pieces(range).map(|(offset, bytes)| offset..offset + bytes.len() as u64)
    }

    fn piece_at(&self, at: usize) -> usize {
        self.pieces.partition_point(|piece| piece.start <= at).saturating_sub(1)
    }

    fn keep_from(&mut self, at: usize) {
        if at == 0 {
            return;
        }
        let kept = self.pieces[self.piece_at(at)..].iter().map(|piece| Piece {
            start: piece.start.saturating_sub(at),
            offset: piece.offset + at.saturating_sub(piece.start) as u64,
        });
        *self = Self { pieces: kept.collect(), bytes: self.bytes[at..].to_vec() };
    }
}

impl<'a> Levels<'a> {
    fn of(stored: &'a [u8]) -> Self {
        let mut levels = Self { stored, decoded: Vec::new(), json_depth: 0 };
        while levels.deepest() < LEVELS_MAX
            && let Some(next) = Decoded::of_json(levels.at(levels.deepest()))
        {
            levels.decoded.push(next);
        }
        levels.json_depth = levels.deepest();
        let url = Decoded::of_url(levels.at(levels.deepest()));
        levels.decoded.extend(url);
        levels
    }

    fn deepest(&self) -> usize {
        self.decoded.len()
    }

    fn at(&self, depth: usize) -> &[u8] {
        self.decoded[..depth].last().map_or(self.stored, |level| &level.bytes)
    }

    fn stored_position(&self, depth: usize, at: usize) -> usize {
        self.decoded[..depth].iter().rev().fold(at, |at, level| level.encoded_position(at))
    }

    /// The last stored position up to `at` that is inside no escape of any level.
    fn outside_of_escapes(&self, at: usize) -> usize {
        let deepest = self.decoded.iter().fold(at, |at, level| level.decoded_position(at));
        self.stored_position(self.deepest(), deepest)
    }
}
