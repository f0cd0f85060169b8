//! Redactions (`protocol.md` §31). Each fork has a copy of its messages here, so the model
//! overwrites the bytes in each stream that has them from the same origin.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use headwater_core::ids::StreamName;
use headwater_core::stream::redact::Redact;

use super::{Age, Model, Overwritten, Snapshot, Stream};

/// The first character of each [`Secret`].
pub(crate) const SECRET_SIGN: &str = "§";

/// A text that the workload uses only once, so that a search can find it in files and objects.
pub(crate) type Secret = [u8; 12];

/// The streams that can read a range, each with its revision.
pub(super) type Readers = Vec<(StreamName, u32)>;

/// The secrets in `bytes` of which no byte is overwritten.
pub(crate) fn secrets_in(bytes: &[u8]) -> impl Iterator<Item = &Secret> {
    let is_secret = |it: &&Secret| it.starts_with(SECRET_SIGN.as_bytes()) && !it.contains(&b'x');
    bytes.array_windows().filter(is_secret)
}

impl Model {
    /// The result and the changes of a redaction whose ranges are valid.
    pub(super) fn expect_redaction(
        &self,
        redact: &Redact,
        age: &dyn Fn(&Stream) -> Age,
    ) -> Result<(Readers, Vec<Overwritten>), &'static str> {
        let requested = self.live(&redact.name, age)?;
        let (mut readers, mut changes) = (Vec::new(), Vec::new());
        for (name, stream) in self.streams.iter().filter(|(_, stream)| !stream.hidden) {
            let is_readable = |range: &Range<u64>| {
                (stream.retained()..stream.tail()).contains(&range.start)
                    && self.origin(stream, range.start).id == self.origin(requested, range.start).id
            };
            let all = redact.ranges.ranges().iter().map(|range| range.start.0..range.end.0);
            let mut ranges: Vec<_> = all.filter(is_readable).collect();
            let is_listed = !ranges.is_empty() && age(stream) != Age::Over;
            ranges.retain(|range| range.clone().any(|at| !stream.is_redacted(at)));
            if is_listed {
                readers.push((name.clone(), stream.revision + u32::from(!ranges.is_empty())));
            }
            if !ranges.is_empty() {
                let snapshot = stream.replacement_of_snapshot(redact, &ranges)?;
                changes.push(Overwritten { name: name.clone(), ranges, snapshot });
            }
        }
        Ok((readers, changes))
    }

    /// The stream to which the byte of `stream` at this offset was written.
    pub(crate) fn origin<'a>(&'a self, stream: &'a Stream, at: u64) -> &'a Stream {
        let origin = stream.origin.as_ref().filter(|_| at < stream.start_of(stream.inherited));
        let source = origin.and_then(|origin| self.by_id(origin.source_id));
        source.map_or(stream, |(_, source)| self.origin(source, at))
    }

    pub(super) fn overwrite(&mut self, Overwritten { name, ranges, snapshot }: &Overwritten) {
        let Some(stream) = self.streams.get_mut(name) else { return };
        for range in ranges {
            let record = stream.record_with(range.start);
            let index = |at: u64| usize::try_from(at - stream.start_of(record)).expect("in memory");
            let mut message = stream.messages[record].to_vec();
            message[index(range.start)..index(range.end)].fill(b'x');
            self.originals.push(std::mem::replace(&mut stream.messages[record], message.into()));
        }
        stream.redacted.extend(ranges.iter().cloned());
        stream.revision += 1;
        if snapshot.is_some() {
            stream.snapshot.clone_from(snapshot);
            stream.forget_snapshots();
        }
    }

    /// The secrets that redactions have overwritten, unless a client can still read a copy.
    pub(crate) fn redacted_secrets(&self) -> BTreeSet<Secret> {
        let mut secrets: BTreeSet<_> =
            self.originals.iter().flat_map(|message| secrets_in(message)).copied().collect();
        for readable in self.readable_bytes() {
            for secret in secrets_in(&readable) {
                secrets.remove(secret);
            }
        }
        secrets
    }

    /// The messages of each stream, and each snapshot.
    pub(crate) fn readable_bytes(&self) -> impl Iterator<Item = Bytes> {
        self.streams.values().filter(|stream| !stream.hidden).flat_map(|stream| {
            let snapshot = stream.snapshot.as_ref().map(|snapshot| snapshot.body.clone());
            snapshot.into_iter().chain([stream.messages[stream.first..].concat().into()])
        })
    }
}

impl Stream {
    fn is_redacted(&self, at: u64) -> bool {
        self.redacted.iter().any(|range| range.contains(&at))
    }

    /// The message that has the byte at this offset.
    fn record_with(&self, at: u64) -> usize {
        (0..self.next()).rfind(|record| self.start_of(*record) <= at).expect("it has the byte")
    }

    /// The empty snapshot, if the present one may have the bytes of `ranges`.
    fn replacement_of_snapshot(
        &self,
        redact: &Redact,
        ranges: &[Range<u64>],
    ) -> Result<Option<Snapshot>, &'static str> {
        let is_dropped = self.application_snapshot().is_some_and(|snapshot| {
            ranges.iter().any(|range| range.start < snapshot.offset)
                && !redact.keep_snapshots.contains(&snapshot.digest)
        });
        if is_dropped && self.is_trimmed {
            return Err("REDACTION_BLOCKED");
        }
        let empty = redact.empty_snapshot.as_ref().filter(|_| is_dropped);
        Ok(empty.map(|it| Snapshot {
            offset: 0,
            record: 0,
            digest: it.digest,
            blob: it.blob,
            body: Bytes::new(),
        }))
    }
}
