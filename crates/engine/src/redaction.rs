//! The steps of a redaction. The caller repeats the last two while the outcome is stale:
//!
//! ```text
//! check_redaction ─► submit_redaction ◄─► prepare_redaction
//! ```

use std::collections::BTreeSet;
use std::ops::Range;

use headwater_core::command::{Receipt, TypedCommand};
use headwater_core::ids::{BlobId, Boundary, Incarnation, Offset, Record, StreamName};
use headwater_core::invalid::Invalid;
use headwater_core::refusal::{RedactionRefusal, Refusal};
use headwater_core::state::Digest;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::stream::redact::{Redact, check_ranges};
use headwater_format::manifest::Features;
use headwater_storage::Error;

use crate::{
    Engine, EngineError, Outcome, PendingOutcome, Recording, SnapshotUpload, SubmitOptions,
    UploadedSnapshot,
};

/// A redaction whose ranges are valid.
pub struct Redaction {
    command: Redact,
    /// Dropping it deletes the empty snapshot, unless a stream has got it.
    upload: Option<UploadedSnapshot>,
}

impl Engine {
    /// Checks ranges against the messages of a stream, whose metadata are durable. It reads one
    /// message at a time from the disk.
    pub fn check_redaction(
        &self,
        stream: &StreamMetadata,
        ranges: &[Range<Offset>],
        keep_snapshots: &[Digest],
    ) -> Result<Result<Redaction, Refusal>, Error> {
        if let Err(refusal) = stream.check_redactable(ranges) {
            return Ok(Err(refusal));
        }
        let mut sorted = ranges.to_vec();
        sorted.sort_unstable_by_key(|range| range.start);
        let mut rest = &sorted[..];
        while let Some(first) = rest.first() {
            let (start, message) = self.message_at(stream, first.start)?;
            let end = start.plus(message.len() as u64);
            let inside;
            (inside, rest) = rest.split_at(rest.partition_point(|it| it.start < end).max(1));
            let position = |at: Offset| usize::try_from(at.since(start)).unwrap_or(usize::MAX);
            let inside: Vec<_> =
                inside.iter().map(|it| position(it.start)..position(it.end)).collect();
            if let Err(Invalid { code, detail }) = check_ranges(&stream.content, &message, &inside)
            {
                let detail = format!("{detail}; that message begins at offset {}", start.0);
                return Ok(Err(Invalid::new(code, detail).into()));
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
    pub fn prepare_redaction(
        &self,
        redaction: &mut Redaction,
        blob: BlobId,
    ) -> Result<Result<(), Refusal>, Error> {
        let Redaction { command, upload } = redaction;
        if command.is_allowed {
            let empty = SnapshotUpload::begin(self, blob, &Redact::empty_content())?.finish()?;
            command.empty_snapshot = Some(upload.insert(empty).stored());
        } else {
            command.is_allowed = self.allow_after_upgrade(Features::REDACTIONS)?;
        }
        Ok(if command.is_allowed { Ok(()) } else { Err(RedactionRefusal::OlderNode.into()) })
    }

    /// The start and the bytes of the message that has the byte at `offset`.
    fn message_at(
        &self,
        stream: &StreamMetadata,
        offset: Offset,
    ) -> Result<(Offset, Vec<u8>), Error> {
        let Boundary { offset: start, record } =
            self.log.store.floor(stream.id, stream.lineage.as_deref(), offset)?;
        let end = self.log.start_of(stream, Record(record.0 + 1))?;
        let (mut reader, mut message) =
            (self.log.range(stream, start, end).bytes_only(), Vec::new());
        while let Some(chunk) = reader.next()? {
            message.extend_from_slice(&chunk.bytes);
        }
        Ok((start, message))
    }
}
