//! Appends the messages that a copy lacks, and reads them back.
//!
//! An existing copy is continued if the part that both streams retain has the same hash. Positions
//! count bytes like Headwater's offsets, so the source can have any offsets and any pages.

use std::ops::Range;

use blake3::{Hash, Hasher};

use crate::address::StreamAddress;
use crate::client::batch::Batch;
use crate::copy::cut::within;
use crate::copy::stream_reader::StreamReader;
use crate::copy::stream_writer::StreamWriter;
use crate::copy::transfer::progress;
use crate::failure::{Exit, Failure, Outcome};
use crate::parallel::pipeline;

/// A source and its copy.
pub(super) struct Messages<'a> {
    pub(super) source: &'a StreamReader<'a>,
    /// The copy, if it existed before this run.
    pub(super) existing: Option<&'a StreamReader<'a>>,
    pub(super) target: &'a StreamAddress,
}

/// The hash of consecutive messages.
struct Digest {
    hasher: Hasher,
    /// What is not hashed yet. BLAKE3 is several times as fast on long pieces.
    pending: Vec<u8>,
    is_json: bool,
}

const DIGEST_PIECE_BYTES: usize = 128 << 10;

/// A source of at most this size is read before it is written, since a thread would cost more than
/// it saves.
const SEQUENTIAL_BYTES_MAX: u64 = 256 << 10;

pub(super) const NOT_A_BOUNDARY: &str = "OFFSET_NOT_A_BOUNDARY";

const DIFFERS: &str = "it exists with other content";

impl Messages<'_> {
    /// The first position of the source that both streams retain.
    pub(super) fn common_start(&self) -> u64 {
        self.source.retained().max(self.existing.map_or(0, StreamReader::retained))
    }

    pub(super) fn copy(&self, writer: &mut StreamWriter<'_>) -> Outcome {
        let before = writer.tail();
        let mut write = |batch: Batch| writer.send_all(&batch);
        let copied = if self.source.len().is_some_and(|len| len <= SEQUENTIAL_BYTES_MAX) {
            self.read_rest(before, &mut write)
        } else {
            pipeline(|mut send| self.read_rest(before, &mut send), write)
        };
        let appended = copied.map_err(|failure| match failure.code() {
            Some(NOT_A_BOUNDARY) => conflict(self.target, DIFFERS),
            _ => failure,
        })?;
        if writer.tail() > before && self.hash_of(&writer.reader()?, before..u64::MAX)? != appended
        {
            return Err(failure(
                self.target,
                Exit::Corrupt,
                "the copy differs from what was written",
            ));
        }
        Ok(())
    }

    /// Compares the complete `copy` with a second read of the source. Where the offsets of the
    /// source do not count bytes, nothing else shows that the first read has lacked some.
    pub(super) fn compare_again(&self, copy: &StreamReader<'_>) -> Outcome {
        let Self { source, target, .. } = *self;
        let start = source.retained().max(copy.retained());
        let end = copy.tail().unwrap_or(0);
        let mut bar = progress("comparing", target, None);
        let mut content = Digest::of(source);
        let mut position = source.retained();
        let read_to = source.each_piece(None, |piece| {
            content.add(within(piece, position, &(start..end)));
            position += source.stored_len(piece);
            bar.add(source.stored_len(piece));
            Ok(())
        })?;
        if position > end && !source.has_grown_by(position - end, &read_to)? {
            return Err(failure(target, Exit::Corrupt, "the copy is shorter than its source"));
        }
        if self.hash_of(copy, start..position)? != content.finalize() {
            let why = "the copy differs from a second read of its source";
            return Err(failure(target, Exit::Corrupt, why));
        }
        Ok(())
    }

    /// Compares the part up to `end`, where the copy ends, and passes what follows to `send`.
    /// Returns the hash of the latter.
    fn read_rest(&self, end: u64, send: &mut dyn FnMut(Batch) -> Outcome) -> Result<Hash, Failure> {
        let Self { source, target, .. } = *self;
        let start = self.common_start();
        self.check_continues_at(end)?;
        let mut bar = progress("copying", target, source.len());
        let offset = source.is_headwater().then_some(start).filter(|start| *start > 0);
        let mut position = offset.unwrap_or(source.retained());
        bar.add(position - source.retained());
        let (mut common, mut appended) = (Digest::of(source), Digest::of(source));
        let mut unsent = Batch::default();
        source.each_message(offset, |message| {
            let old = within(message, position, &(start..end));
            let new = within(message, position, &(end..u64::MAX));
            let was_in_copy = position < end;
            position += source.stored_len(message);
            bar.add(source.stored_len(message));
            common.add(old);
            if was_in_copy && position >= end {
                self.compare(common.finalize(), position == end)?;
            }
            appended.add(new);
            if new.is_empty() { Ok(()) } else { unsent.push(new).map_or(Ok(()), &mut *send) }
        })?;
        if position < end {
            return Err(conflict(target, DIFFERS));
        }
        send(unsent).map(|()| appended.finalize())
    }

    /// Fails unless the source can be read from `end`, where the copy ends.
    fn check_continues_at(&self, end: u64) -> Outcome {
        let retained = self.source.retained();
        if retained > end {
            let why = format!(
                "it would have a gap: the source has discarded offsets {end} to {retained}, which \
                 the copy lacks"
            );
            return Err(conflict(self.target, &why));
        }
        if self.source.tail().is_some_and(|tail| tail < end) {
            return Err(conflict(self.target, DIFFERS));
        }
        Ok(())
    }

    /// The copy is read after the source, whose rule can discard the common part at any moment.
    fn compare(&self, common: Hash, ends_at_boundary: bool) -> Outcome {
        let Some(copy) = self.existing else { return Ok(()) };
        let is_equal = (ends_at_boundary || !self.keeps_boundaries())
            && self.hash_of(copy, self.common_start()..u64::MAX)? == common;
        if is_equal { Ok(()) } else { Err(conflict(self.target, DIFFERS)) }
    }

    /// Two runs can cut the text and binary data of another server into different messages.
    fn keeps_boundaries(&self) -> bool {
        self.source.is_headwater() || self.source.is_json()
    }

    fn hash_of(&self, copy: &StreamReader<'_>, range: Range<u64>) -> Result<Hash, Failure> {
        let len = copy.tail().map(|tail| tail.saturating_sub(range.start));
        let read_from = |mut position: u64| -> Result<Hash, Failure> {
            let mut bar = progress("verifying", self.target, len);
            let mut content = Digest::of(self.source);
            copy.each_message(Some(position), |message| {
                content.add(within(message, position, &range));
                position += copy.stored_len(message);
                bar.add(copy.stored_len(message));
                Ok(())
            })?;
            Ok(content.finalize())
        };
        match read_from(range.start) {
            // The source has discarded a part of what the copy has joined into one message.
            Err(failure) if failure.code() == Some(NOT_A_BOUNDARY) && !self.keeps_boundaries() => {
                read_from(copy.retained())
            }
            hash => hash,
        }
    }
}

impl Digest {
    fn of(source: &StreamReader<'_>) -> Self {
        Self { hasher: Hasher::new(), pending: Vec::new(), is_json: source.is_json() }
    }

    /// Like an offset, the hash counts a separator behind each JSON message.
    fn add(&mut self, message: &[u8]) {
        self.pending.extend_from_slice(message);
        if self.is_json && !message.is_empty() {
            self.pending.push(0);
        }
        if self.pending.len() >= DIGEST_PIECE_BYTES {
            let len = self.pending.len() - self.pending.len() % DIGEST_PIECE_BYTES;
            self.hasher.update(self.pending.drain(..len).as_slice());
        }
    }

    fn finalize(&self) -> Hash {
        self.hasher.clone().update(&self.pending).finalize()
    }
}

pub(super) fn conflict(target: &StreamAddress, why: &str) -> Failure {
    failure(target, Exit::Conflict, why)
}

pub(super) fn failure(target: &StreamAddress, exit: Exit, why: &str) -> Failure {
    Failure::new(exit, format!("cannot import {}", target.printable()))
        .causes([why])
        .hint("delete that stream, or import under another name with --as")
}
