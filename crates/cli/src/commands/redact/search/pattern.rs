//! Finds a text in pieces that follow each other, and maps each match back to the stored bytes.
//!
//! `memmem` searches inside a piece. At the ends of a piece, and after a match, the algorithm of
//! Knuth, Morris and Pratt continues byte by byte.

use std::collections::VecDeque;
use std::ops::Range;

use memchr::memmem::Finder;

use super::matches::Matches;

/// A text that is not empty, prepared for searches.
pub(crate) struct Pattern {
    text: String,
    finder: Finder<'static>,
    /// For each length of a prefix, the length of the longest shorter prefix that it ends with.
    fallbacks: Vec<usize>,
}

/// Decoded bytes, and where they are stored.
pub(super) struct Piece<'a> {
    bytes: &'a [u8],
    source: Source,
}

/// The stored form of `len` decoded bytes: those bytes, or an escape, which is longer.
struct Source {
    stored: Range<u64>,
    len: usize,
}

/// The end of the pieces so far, as far as it equals the beginning of the text.
#[derive(Default)]
pub(super) struct Beginning {
    len: usize,
    sources: VecDeque<Source>,
}

impl Pattern {
    pub(crate) fn new(text: &str) -> Self {
        let finder = Finder::new(text).into_owned();
        let mut pattern = Self { text: text.to_owned(), finder, fallbacks: vec![0, 0] };
        let mut matched = 0;
        for byte in text.bytes().skip(1) {
            matched = pattern.step(matched, byte);
            pattern.fallbacks.push(matched);
        }
        pattern
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    /// The matches in `bytes` that do not overlap an earlier one.
    pub(super) fn find_all(&self, bytes: &[u8]) -> impl Iterator<Item = Range<usize>> {
        let mut end = 0;
        std::iter::from_fn(move || {
            let start = end + self.finder.find(&bytes[end..])?;
            end = start + self.text.len();
            Some(start..end)
        })
    }

    /// Adds the matches that end in `piece`, which follows the pieces that have led to `beginning`.
    pub(super) fn advance(&self, beginning: &mut Beginning, piece: &Piece<'_>, all: &mut Matches) {
        let (bytes, len) = (piece.bytes, self.text.len());
        let (mut matched, mut at) = (beginning.len, 0);
        while at < bytes.len() {
            if matched == 0 {
                (matched, at) = self.skip(bytes, at);
            } else {
                (matched, at) = (self.step(matched, bytes[at]), at + 1);
            }
            if matched == len {
                beginning.add_end(len.saturating_sub(at), all);
                all.add(piece.source.part(at.saturating_sub(len)..at));
                matched = self.fallbacks[len];
            }
        }
        beginning.continue_with(&piece.source, matched);
    }

    /// Skips to the end of the next whole match, or else past the first byte of a match that the
    /// next piece may complete. Returns the matched length and the new position.
    fn skip(&self, bytes: &[u8], mut at: usize) -> (usize, usize) {
        let text = self.text.as_bytes();
        if bytes.len() - at >= text.len() {
            if let Some(start) = self.finder.find(&bytes[at..]) {
                return (text.len(), at + start + text.len());
            }
            at = bytes.len() - text.len() + 1;
        }
        let start = bytes[at..].iter().position(|byte| *byte == text[0]);
        start.map_or((0, bytes.len()), |start| (1, at + start + 1))
    }

    /// The matched length after `byte`.
    fn step(&self, mut matched: usize, byte: u8) -> usize {
        let text = self.text.as_bytes();
        while matched > 0 && text[matched] != byte {
            matched = self.fallbacks[matched];
        }
        matched + usize::from(text[matched] == byte)
    }
}

impl<'a> Piece<'a> {
    /// Bytes that are stored as they are.
    pub(super) fn literal(offset: u64, bytes: &'a [u8]) -> Self {
        Self::new(offset..offset + bytes.len() as u64, bytes)
    }

    pub(super) fn new(stored: Range<u64>, bytes: &'a [u8]) -> Self {
        Self { bytes, source: Source { stored, len: bytes.len() } }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        self.bytes
    }
}

impl Source {
    /// Where some of the decoded bytes are stored. An escape is one character, and a match has
    /// whole characters, so it has all of an escape.
    fn part(&self, decoded: Range<usize>) -> Range<u64> {
        let Range { start, end } = self.stored;
        if end - start == self.len as u64 {
            start + decoded.start as u64..start + decoded.end as u64
        } else {
            start..end
        }
    }

    /// The last `len` decoded bytes, or all of them.
    fn end(&self, len: usize) -> Self {
        let len = len.min(self.len);
        Self { stored: self.part(self.len - len..self.len), len }
    }
}

impl Beginning {
    /// The number of pieces that it has bytes of. It is 0 if no match has begun.
    pub(super) fn piece_count(&self) -> usize {
        self.sources.len()
    }

    /// The offset after its last byte.
    pub(super) fn end_offset(&self) -> u64 {
        self.sources.back().map_or(0, |source| source.stored.end)
    }

    /// Adds the ranges of its last `len` bytes to `matches`.
    fn add_end(&self, mut len: usize, matches: &mut Matches) {
        let mut sources = self.sources.iter().rev();
        while let Some(source) = sources.next().filter(|_| len > 0) {
            let end = source.end(len);
            len -= end.len;
            matches.add(end.stored);
        }
    }

    /// Appends `source`, and keeps the last `len` bytes.
    fn continue_with(&mut self, source: &Source, len: usize) {
        if len == 0 {
            self.sources.clear();
        } else if source.len > 0 {
            let end = source.end(len);
            let mut excess = self.len + end.len - len;
            while let Some(first) = self.sources.pop_front() {
                if first.len > excess {
                    self.sources.push_front(first.end(first.len - excess));
                    break;
                }
                excess -= first.len;
            }
            self.sources.push_back(end);
        }
        self.len = len;
    }
}
