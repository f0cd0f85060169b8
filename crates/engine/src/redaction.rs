//! The steps of a redaction. The caller repeats the last two while the outcome is stale:
//!
//! ```text
//! check_redaction ─► submit_redaction ◄─► prepare_redaction
//! ```

use std::collections::BTreeSet;
use std::mem::{replace, take};
use std::ops::Range;

use headwater_core::command::{Receipt, TypedCommand};
use headwater_core::ids::{BlobId, Incarnation, Offset, Record, StreamName};
use headwater_core::invalid::Invalid;
use headwater_core::refusal::Refusal;
use headwater_core::state::Digest;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::stream::redact::{Redact, check_ranges};
use headwater_format::manifest::Features;
use headwater_storage::{Chunk, Error};

use crate::{
    Engine, EngineError, Outcome, PendingOutcome, Recording, SnapshotUpload, SubmitOptions,
    UploadedSnapshot,
};

/// The check reads all messages between two ranges that are at most this far apart. Looking up a
/// message takes time for each earlier one of its append, so a lookup for each range would be
/// quadratic.
const GAP_BYTES_MAX: u64 = 256 << 10;

/// Reserves memory for a message of this length, in place of the previous one.
type Reserve<'a> = &'a mut dyn FnMut(usize) -> Result<(), Refusal>;

/// A redaction whose ranges are valid.
pub struct Redaction {
    command: Redact,
    /// Dropping it deletes the empty snapshot, unless a stream has got it.
    upload: Option<UploadedSnapshot>,
}

impl Engine {
    /// Checks ranges against the messages of a stream, whose metadata are durable. It keeps one
    /// message at a time in memory, and first passes its length to `reserve`, which may refuse.
    pub fn check_redaction(
        &self,
        stream: &StreamMetadata,
        ranges: &[Range<Offset>],
        keep_snapshots: &[Digest],
        reserve: Reserve<'_>,
    ) -> Result<Result<Redaction, Refusal>, Error> {
        if let Err(refusal) = stream.check_redactable(ranges) {
            return Ok(Err(refusal));
        }
        let mut sorted = ranges.to_vec();
        sorted.sort_unstable_by_key(|range| range.start);
        let mut rest = &sorted[..];
        while !rest.is_empty() {
            match self.check_nearby(stream, rest, reserve)? {
                Ok(later) => rest = later,
                Err(refusal) => return Ok(Err(refusal)),
            }
        }
        let command = Redact {
            name: stream.name.clone(),
            incarnation: stream.incarnation(),
            ranges: sorted.into_iter().collect(),
            keep_snapshots: keep_snapshots.to_vec(),
            is_allowed: false,
            empty_snapshot: None,
        };
        Ok(Ok(Redaction { command, upload: None }))
    }

    /// Submits a redaction. Its receipt has the streams that can read a range, and depends on all
    /// shards, so it waits for the whole log.
    pub fn submit_redaction(
        &self,
        redaction: &Redaction,
        recording: Option<&Recording>,
    ) -> Result<PendingOutcome<Vec<(StreamName, Incarnation)>>, EngineError> {
        let command = TypedCommand::redact(redaction.command.clone());
        let mut pending = self.writer.submit_with(&command, SubmitOptions::recorded(recording))?;
        match &pending.outcome {
            Outcome::Stale => return Ok(pending),
            // Only a redaction that changes something gets as far as being allowed.
            Outcome::Accepted(Receipt::Redacted(streams)) if redaction.command.is_allowed => {
                let buckets: BTreeSet<_> = streams.iter().map(|(name, _)| name.bucket()).collect();
                self.subscriptions.forget_errors(|bucket| buckets.contains(bucket));
            }
            Outcome::Accepted(_) | Outcome::Refused(_) => {}
        }
        pending.durable = self.log.durable(self.log.store.enqueued());
        Ok(pending)
    }

    /// Does what a stale redaction lacks: first it raises the stored format, and the next time it
    /// stores an empty snapshot under the new random id `blob`. This call blocks.
    pub fn prepare_redaction(&self, redaction: &mut Redaction, blob: BlobId) -> Result<(), Error> {
        let Redaction { command, upload } = redaction;
        if command.is_allowed {
            let empty = SnapshotUpload::begin(self, blob, &Redact::empty_content())?.finish()?;
            command.empty_snapshot = Some(upload.insert(empty).stored());
        } else {
            self.allow(Features::REDACTIONS)?;
            command.is_allowed = true;
        }
        Ok(())
    }

    /// Checks the first of the sorted ranges and those near it, in one read. Returns the others.
    fn check_nearby<'a>(
        &self,
        stream: &StreamMetadata,
        mut ranges: &'a [Range<Offset>],
        reserve: Reserve<'_>,
    ) -> Result<Result<&'a [Range<Offset>], Refusal>, Error> {
        let mut runs = ranges.chunk_by(|one, next| next.start.since(one.start) <= GAP_BYTES_MAX);
        let Some([first @ last] | [first, .., last]) = runs.next() else { return Ok(Ok(ranges)) };
        let floor = |offset| self.log.store.floor(stream.id, stream.lineage.as_deref(), offset);
        let mut start = floor(first.start)?.offset;
        let to = self.log.start_of(stream, Record(floor(last.start)?.record.0 + 1))?;
        let (mut reader, mut message) = (self.log.range(stream, start, to), Vec::new());
        while let Some(chunk) = reader.next()? {
            for (piece, end) in pieces_of(&chunk) {
                let (inside, later) = ranges.split_at(ranges.partition_point(|it| it.start < end));
                if !inside.is_empty() {
                    let len = usize::try_from(end.since(start)).unwrap_or(usize::MAX);
                    if message.is_empty() {
                        if let Err(refusal) = reserve(len) {
                            return Ok(Err(refusal));
                        }
                        message.reserve_exact(len);
                    }
                    message.extend_from_slice(piece);
                    if message.len() < len {
                        continue;
                    }
                    if let Err(invalid) = check_message(stream, start, &take(&mut message), inside)
                    {
                        return Ok(Err(invalid.into()));
                    }
                }
                (start, ranges) = (end, later);
            }
        }
        Ok(Ok(ranges))
    }
}

/// The bytes that a chunk has of each message, and the offset at which that message ends.
fn pieces_of(chunk: &Chunk) -> impl Iterator<Item = (&[u8], Offset)> {
    let whole = chunk.ends.iter().map(|end| (*end as usize, 0));
    let unfinished = (chunk.continues > 0).then_some((chunk.bytes.len(), chunk.continues));
    let mut from = 0;
    whole.chain(unfinished).map(move |(to, continues)| {
        (&chunk.bytes[replace(&mut from, to)..to], chunk.offset.plus(to as u64 + continues))
    })
}

/// Checks the ranges that begin in the message at `start`.
fn check_message(
    stream: &StreamMetadata,
    start: Offset,
    message: &[u8],
    ranges: &[Range<Offset>],
) -> Result<(), Invalid> {
    let position = |at: Offset| usize::try_from(at.since(start)).unwrap_or(usize::MAX);
    let ranges: Vec<_> = ranges.iter().map(|it| position(it.start)..position(it.end)).collect();
    check_ranges(&stream.content, message, &ranges).map_err(|Invalid { code, detail }| {
        Invalid::new(code, format!("{detail}; that message begins at offset {}", start.0))
    })
}
