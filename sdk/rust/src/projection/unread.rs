//! A stream of which the application lacks something, and the batches that it gets of it.

use std::mem;

use super::positions::{BEGINNING, Position, Resumption, bytes_before};
use crate::bucket::StreamEntry;
use crate::message::Message;
use crate::page::{Batch, Gap};

/// A batch of [`Bucket::follow`](crate::Bucket::follow).
#[derive(Debug, Clone)]
#[non_exhaustive]
#[expect(clippy::struct_excessive_bools, reason = "the other packages have the same members")]
pub struct BucketBatch {
    /// The name of the stream.
    pub stream_id: String,
    /// The first batch of a new stream with this name: drop what you derived from the earlier one.
    ///
    /// A redacted stream also comes again in this way, unless it has discarded messages.
    /// A restore of the server replaces every stream, so keep data of which you may have the only
    /// copy.
    pub replaced: bool,
    /// The stream is gone: drop its position, and what you derived from it. The batch is empty.
    ///
    /// A restore of the server replaces every stream, and loses those that are newer than the
    /// backup, so keep data of which you may have the only copy.
    pub deleted: bool,
    /// Only with `bootstrap`. It stands for everything before the messages.
    pub snapshot: Option<Vec<u8>>,
    /// What is missing before the messages.
    pub gap: Option<Gap>,
    /// The messages, in order.
    pub messages: Vec<Message>,
    /// With [`with_times`](crate::ProjectionOptions::with_times), the time of each message of a
    /// JSON stream in Unix milliseconds. It is `None` if none is stored, as in a copy.
    pub times: Vec<Option<u64>>,
    /// The offset after them.
    pub offset: String,
    /// Identifies the stream of the offset.
    pub incarnation: Option<String>,
    /// Whether the offset was the end of the stream.
    pub up_to_date: bool,
    /// Whether no more messages will come.
    pub closed: bool,
}

impl BucketBatch {
    /// What to save with the results of this batch.
    pub fn position(&self) -> Position {
        Position { offset: self.offset.clone(), incarnation: self.incarnation.clone() }
    }

    /// Whether the stream has no message and no state.
    pub(super) fn is_of_empty_stream(&self) -> bool {
        let has_content = self.snapshot.is_some() || bytes_before(&self.offset) != Some(0);
        self.up_to_date && !has_content
    }

    pub(super) fn deletion(stream_id: String) -> Self {
        Self { deleted: true, ..Self::new(stream_id, Batch::empty(BEGINNING.to_owned(), None)) }
    }

    fn new(stream_id: String, batch: Batch) -> Self {
        let Batch { snapshot, messages, offset, up_to_date, closed, gap, incarnation, .. } = batch;
        Self {
            stream_id,
            replaced: false,
            deleted: false,
            snapshot,
            gap,
            messages,
            times: batch.times,
            offset,
            incarnation,
            up_to_date,
            closed,
        }
    }
}

/// What may stand for the earlier messages of a stream, and whether messages have their times.
#[derive(Clone, Copy)]
pub(super) struct History {
    pub(super) bootstrap: bool,
    pub(super) skip_gaps: bool,
    pub(super) has_times: bool,
}

#[derive(Clone)]
pub(super) struct Unread {
    pub(super) entry: StreamEntry,
    /// The application's position.
    pub(super) offset: String,
    replaced: bool,
    pub(super) needs_snapshot: bool,
    /// Where a shared request begins. `None` if the stream needs requests of its own.
    pub(super) start: Option<String>,
    /// What the shared requests skip.
    gap: Option<Gap>,
    /// What they have returned.
    pub(super) batch: Option<Batch>,
}

impl Unread {
    /// `None` if the application has everything.
    pub(super) fn of(entry: StreamEntry, resumption: Resumption, history: History) -> Option<Self> {
        let Resumption { offset, replaced } = resumption;
        let position = bytes_before(&offset);
        let gap = Gap::between(&offset, entry.retained_offset);
        let lacks_history = offset == BEGINNING || gap.is_some();
        // A re-created stream that is still empty can get its snapshot before it is read.
        let may_have_snapshot =
            entry.snapshot_offset.is_some() || (replaced && bytes_before(&entry.offset) == Some(0));
        let needs_snapshot = history.bootstrap && lacks_history && may_have_snapshot;
        // A stream without messages can have a snapshot.
        if !replaced && !needs_snapshot && position == bytes_before(&entry.offset) {
            return None;
        }
        let start = match &gap {
            _ if needs_snapshot || position.is_none() => None,
            Some(gap) => (history.skip_gaps && !history.bootstrap).then(|| gap.to_offset.clone()),
            None => Some(offset.clone()),
        };
        Some(Self { entry, offset, replaced, needs_snapshot, start, gap, batch: None })
    }

    /// The stream and the application's position, for an error.
    pub(super) fn place(&self) -> String {
        let offset =
            bytes_before(&self.offset).map_or(self.offset.clone(), |it| format!("{it:020}"));
        format!("in the stream {} at offset {offset}", self.entry.stream_id)
    }

    /// How much shared requests have yet to return.
    pub(super) fn missing_bytes(&self) -> u64 {
        let start = self.start.as_deref().and_then(bytes_before);
        start
            .zip(bytes_before(&self.entry.offset))
            .map_or(0, |(start, tail)| tail.saturating_sub(start))
    }

    /// Takes the stream's part of a shared response, which is `None` after a failure.
    pub(super) fn receive(&mut self, batch: Option<Batch>) {
        self.start = batch.as_ref().filter(|it| !it.up_to_date).map(|it| it.offset.clone());
        let Some(mut batch) = batch else { return };
        if let Some(earlier) = self.batch.take() {
            batch.prepend(earlier);
        }
        self.batch = Some(Batch { gap: self.gap.clone(), ..batch });
    }

    pub(super) fn advance(&mut self, batch: Batch) -> BucketBatch {
        self.offset.clone_from(&batch.offset);
        let replaced = mem::take(&mut self.replaced);
        BucketBatch { replaced, ..BucketBatch::new(self.entry.stream_id.clone(), batch) }
    }
}
