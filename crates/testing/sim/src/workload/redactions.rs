//! Generates messages and snapshots with secrets, and valid redactions of them.

use std::fmt::Write as _;
use std::ops::Range;

use bytes::Bytes;
use headwater_core::command::{Command, StoredBlob};
use headwater_core::ids::{BlobId, Incarnation, Offset, Revision};
use headwater_core::state::Digest;
use headwater_core::stream::redact::Redact;

use super::Workload;
use crate::model::{Action, Model, SECRET_SIGN, Stream};

/// A snapshot has at most this many bytes of its stream's messages.
const SNAPSHOT_BYTES_MAX: usize = 2_000;

/// Whether the simulation of a seed has redactions. They change all its later choices, so the seeds
/// that tests name for a rare coincidence have none.
pub(crate) fn has_redactions(seed: u64) -> bool {
    (1..4).contains(&(seed % 11))
}

impl Workload {
    /// Makes most messages and all snapshots have secrets, and adds redactions to the commands.
    pub(crate) fn add_redactions(&mut self) {
        self.has_redactions = true;
    }

    /// A redaction of a stream that retains secrets, if there is one.
    pub(crate) fn redaction(&mut self, model: &Model) -> Option<Action> {
        let visible = model.streams.iter().filter(|(_, stream)| !stream.hidden);
        let streams: Vec<_> = visible.filter(|(_, stream)| !texts(stream).is_empty()).collect();
        let (name, stream) = (!streams.is_empty()).then(|| *self.rng.pick(&streams))?;
        let ranges = (0..self.rng.within(1, 3)).map(|_| self.range(stream)).collect();
        let snapshots = model.streams.values().filter_map(|stream| stream.snapshot.as_ref());
        let keeps_snapshots = self.rng.one_in(3);
        let redact = Redact {
            name: name.clone(),
            incarnation: Incarnation {
                stream: stream.id,
                revision: Revision::after(stream.revision),
            },
            ranges,
            keep_snapshots: snapshots.filter(|_| keeps_snapshots).map(|it| it.digest).collect(),
            is_allowed: true,
            empty_snapshot: Some(StoredBlob {
                blob: BlobId(self.rng.id()),
                len: 0,
                digest: Digest([u8::MAX; 32]),
            }),
        };
        Some(Action::plain(Command::Redact(Box::new(redact))))
    }

    /// A range of whole characters, from one byte up to a whole text.
    fn range(&mut self, stream: &Stream) -> Range<Offset> {
        let (offset, text) = *self.rng.pick(&texts(stream));
        let start = text.floor_char_boundary(self.rng.index(text.len()));
        let end = text.ceil_char_boundary(start + self.rng.pick(&[1, 12, 40, text.len()]));
        Offset(offset + start as u64)..Offset(offset + end as u64)
    }

    /// Secrets with gaps between them, in angle brackets.
    pub(super) fn secret_text(&mut self) -> String {
        let (mut text, len) = ("<".to_owned(), self.len());
        while text.len() <= len {
            let (digits, gap) = (self.rng.below(1 << 40), self.rng.index(len.min(200)));
            write!(text, "{SECRET_SIGN}{digits:010x}{:gap$}", "").expect("a string has room");
        }
        text + ">"
    }
}

/// A snapshot that repeats the oldest messages of a stream.
pub(super) fn snapshot_with_secrets(stream: &Stream) -> Bytes {
    let mut body = stream.messages[stream.first..].concat();
    body.truncate(SNAPSHOT_BYTES_MAX);
    body.into()
}

/// The text between the angle brackets of each retained message that has them, with its offset.
fn texts(stream: &Stream) -> Vec<(u64, &str)> {
    let (start, end) = if stream.is_json() { ("\"<", ">\",") } else { ("<", ">") };
    let texts = (stream.first..stream.next()).filter_map(|record| {
        let rest = str::from_utf8(&stream.messages[record]).ok()?.strip_prefix(start)?;
        // A fork can end inside a message.
        let text = rest.strip_suffix(end).unwrap_or(rest);
        (!text.is_empty()).then(|| (stream.start_of(record) + start.len() as u64, text))
    });
    texts.collect()
}
