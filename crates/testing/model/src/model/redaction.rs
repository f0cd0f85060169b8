//! Redactions (`protocol.md` §31). Each fork has a copy of its messages here, so the model
//! overwrites the bytes in each stream that has them from the same origin.

use std::collections::BTreeSet;
use std::mem::{replace, take};
use std::ops::Range;

use serde::Deserialize;
use serde_json::{Value, json};

use super::syntax::media_type;
use super::{Answer, Key, Model, Snapshot, Stream};
use crate::ask::{ANY, Ask, Expect};
use crate::json::{elements, text};
use crate::ranges::is_redactable;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request {
    ranges: Vec<RequestedRange>,
    #[serde(default)]
    keep_snapshots: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RequestedRange {
    offset: u64,
    length: u64,
}

fn invalid() -> Expect {
    Expect::problem(400, "INVALID_REDACTION")
}

impl Model {
    pub(super) fn redact(&mut self, ask: &Ask, key: &Key) -> Answer {
        let stream = self.stream(key)?;
        let request: Request = serde_json::from_slice(&ask.body).map_err(|_cause| invalid())?;
        let ranges = request.ranges.iter().map(|it| it.offset..it.offset + it.length);
        let ranges: Vec<_> = ranges.collect();
        stream.check_ranges(&ranges)?;
        let readers = self.readers_of(key, &ranges.into_iter().flatten().collect());
        let drops_snapshot = |stream: &Stream, new: &[u64]| {
            stream.own_snapshot().is_some_and(|snapshot| {
                new.iter().any(|at| *at < snapshot.offset)
                    && !request.keep_snapshots.contains(&snapshot.digest)
            })
        };
        let is_blocked = readers.iter().any(|(key, new)| {
            self.streams[key].is_trimmed() && drops_snapshot(&self.streams[key], new)
        });
        self.coverage.count("redaction: snapshot of discarded history blocks it", is_blocked);
        if is_blocked {
            return Err(Expect::problem(409, "REDACTION_BLOCKED"));
        }
        self.note_origins(key, &readers);
        for (key, new) in readers.iter().filter(|(_, new)| !new.is_empty()) {
            let stream = self.streams.get_mut(key).expect("it can read the bytes");
            let is_dropped = drops_snapshot(stream, new);
            let is_covered = stream.own_snapshot().is_some_and(|it| new[0] < it.offset);
            self.coverage.count("redaction: snapshot is dropped", is_dropped);
            self.coverage.count("redaction: snapshot is kept", is_covered && !is_dropped);
            stream.overwrite(new);
            if is_dropped {
                stream.snapshot = Some(Snapshot::empty());
                stream.retention.publishes.clear();
            }
        }
        if readers.iter().any(|(_, new)| !new.is_empty()) {
            self.forget_pool_errors(&readers.iter().map(|(key, _)| key.0.as_str()).collect());
        }
        Ok(self.list_readers(&readers))
    }

    /// The streams that can read some of these bytes of a stream, each with the ones among them
    /// that are not redacted yet.
    fn readers_of(&self, requested: &Key, bytes: &BTreeSet<u64>) -> Vec<(Key, Vec<u64>)> {
        let requested = &self.streams[requested];
        let readers = self.streams.iter().filter_map(|(key, stream)| {
            let is_readable = |at: &u64| {
                !stream.deleted
                    && (stream.retained..stream.tail()).contains(at)
                    && self.origin(stream, *at).id == self.origin(requested, *at).id
            };
            let mut readable = bytes.iter().copied().filter(is_readable).peekable();
            readable.peek()?;
            let new = readable.filter(|at| !stream.redactions.bytes.contains(at));
            Some((key.clone(), new.collect()))
        });
        readers.collect()
    }

    /// The stream to which the byte of `stream` at this offset was written.
    fn origin<'a>(&'a self, stream: &'a Stream, at: u64) -> &'a Stream {
        let source = self.streams.values().find(|it| Some(it.id) == stream.parent);
        source.filter(|_| at < stream.inherited).map_or(stream, |source| self.origin(source, at))
    }

    /// Counts a write to each stream that stores a new byte, even if it cannot read it any more.
    fn note_origins(&mut self, key: &Key, readers: &[(Key, Vec<u64>)]) {
        let new = || readers.iter().flat_map(|(_, new)| new);
        let origins: Vec<_> = new().map(|at| self.origin(&self.streams[key], *at)).collect();
        let has_discarded = origins.iter().zip(new()).any(|(it, at)| *at < it.retained);
        let ids: Vec<_> = origins.iter().map(|origin| origin.id).collect();
        for (situation, occurs) in [
            ("redaction: nothing is new", origins.is_empty()),
            ("redaction: several streams change", readers.len() > 1 && !origins.is_empty()),
            ("redaction: source is deleted", origins.iter().any(|it| it.deleted)),
            ("redaction: source has discarded the bytes", has_discarded),
        ] {
            self.coverage.count(situation, occurs);
        }
        for origin in self.streams.values_mut().filter(|stream| ids.contains(&stream.id)) {
            origin.writes += 1;
        }
    }

    fn forget_pool_errors(&mut self, buckets: &BTreeSet<&str>) {
        for (key, subscription) in &mut self.subscriptions {
            if buckets.contains(key.0.as_str()) {
                let had_error = subscription.pool.forget_errors();
                self.coverage.count("redaction: pool forgets an error", had_error);
            }
        }
    }

    fn list_readers(&self, readers: &[(Key, Vec<u64>)]) -> Expect {
        let entry = |(key, new): &(Key, Vec<u64>)| {
            let incarnation =
                if new.is_empty() { self.streams[key].incarnation.as_str() } else { ANY };
            json!({ "path": Ask::of_key(key).home(), "incarnation": incarnation })
        };
        let mut streams: Vec<_> = readers.iter().map(entry).collect();
        streams.sort_by(|one, other| text(&one["path"]).cmp(text(&other["path"])));
        Expect::json(200, json!({ "streams": streams }))
    }

    /// Records the new incarnations in the response to a redaction.
    pub(super) fn learn_revisions(&mut self, response: &Value) -> Result<(), String> {
        for entry in elements(&response["streams"]) {
            let mut changed = self.streams.iter().filter(|(_, it)| it.incarnation == "*");
            if let Some((key, _)) = changed.find(|it| entry["path"] == Ask::of_key(it.0).home()) {
                self.learn_incarnation(&key.clone(), text(&entry["incarnation"]))?;
            }
        }
        Ok(())
    }
}

impl Stream {
    fn check_ranges(&self, ranges: &[Range<u64>]) -> Result<(), Expect> {
        if ranges.is_empty() || ranges.iter().any(|it| it.is_empty() || it.end > self.tail()) {
            return Err(invalid());
        }
        if ranges.iter().any(|range| range.start < self.retained) {
            return Err(self.trimmed());
        }
        let is_valid = |range: &Range<u64>| {
            let (record, start) = self.find_byte(range.start);
            let length = usize::try_from(range.end - range.start).expect("it is in the stream");
            is_redactable(
                &self.messages[record],
                &media_type(&self.content_type),
                &(start..start + length),
            )
        };
        if ranges.iter().all(is_valid) { Ok(()) } else { Err(invalid()) }
    }

    /// The index of the message that has the byte at this offset, and the byte's index in it.
    fn find_byte(&self, at: u64) -> (usize, usize) {
        let starts = self.boundaries();
        let record = starts.partition_point(|start| *start <= at) - 1;
        (record, usize::try_from(at - starts[record]).expect("a message in memory"))
    }

    /// Overwrites bytes, and begins a revision whose incarnation the response will tell.
    fn overwrite(&mut self, bytes: &[u64]) {
        for at in bytes {
            let (record, index) = self.find_byte(*at);
            self.messages[record][index] = b'x';
        }
        self.writes += 1;
        let redactions = &mut self.redactions;
        redactions.bytes.extend(bytes);
        redactions.earlier_incarnations.push(replace(&mut self.incarnation, "*".to_owned()));
        redactions.earlier_read_tags.extend(take(&mut redactions.read_tags));
        self.tag = self.tag.take().map(|(tag, _state)| (tag, None));
    }
}
