//! The oracle: compares the engine with the model.

pub(crate) mod subscription;

use std::fmt;
use std::ops::Range;

use derive_more::Display;
use headwater_core::ids::{BucketId, Offset, ShardNo, StreamName};
use headwater_core::state;
use headwater_core::stream::read::StreamMetadata;
use headwater_engine::{Engine, StreamNow};
use headwater_storage::{Chunk, Kind, Reader};

use crate::history::History;
use crate::model::{Account, Life, Model, Stream};

/// A violated guarantee.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
pub struct Violation(pub String);

impl Violation {
    /// Puts `context` in front of the description.
    pub(crate) fn prefixed(&self, context: &str) -> Self {
        Self(format!("{context}: {self}"))
    }
}

/// Result of a check.
pub(crate) type Check<T = ()> = Result<T, Violation>;

macro_rules! violation {
    ($($text:tt)*) => { Err($crate::oracle::Violation(format!($($text)*))) };
}
pub(crate) use violation;

/// The first difference between the engine's metadata of a stream and the expected ones.
pub(crate) fn difference(
    metadata: &StreamMetadata,
    hidden: bool,
    stream: &Stream,
) -> Option<String> {
    let differs = |what: &str, got: &dyn fmt::Debug, expected: &dyn fmt::Debug| {
        Some(format!("{what} is {got:?} instead of {expected:?}"))
    };
    if metadata.id != stream.id {
        return differs("the incarnation", &metadata.id, &stream.id);
    }
    if metadata.revision.number() != stream.revision && !hidden {
        return differs("the revision", &metadata.revision.number(), &stream.revision);
    }
    if hidden != stream.hidden {
        return differs("soft-deleted", &hidden, &stream.hidden);
    }
    let (got, expected) =
        ((metadata.tail.0, metadata.next.0), (stream.tail(), stream.next() as u64));
    if got != expected {
        return differs("the tail (and record)", &got, &expected);
    }
    let (got, expected) =
        ((metadata.retained.0, metadata.first.0), (stream.retained(), stream.first as u64));
    if got != expected {
        return differs("the earliest offset (and record)", &got, &expected);
    }
    if metadata.is_trimmed != stream.is_trimmed {
        return differs("trimmed", &metadata.is_trimmed, &stream.is_trimmed);
    }
    if metadata.closed != stream.closed {
        return differs("closed", &metadata.closed, &stream.closed);
    }
    if metadata.content != stream.content {
        return differs("the content type", &metadata.content, &stream.content);
    }
    if metadata.attributes != stream.attributes {
        return differs("the attributes", &metadata.attributes, &stream.attributes);
    }
    let got = metadata.snapshot.as_ref().map(|it| (it.offset.0, it.record.0, it.digest, it.blob));
    let expected =
        stream.snapshot.as_ref().map(|it| (it.offset, it.record as u64, it.digest, it.blob));
    if got != expected {
        return differs("the snapshot", &got, &expected);
    }
    let rule = metadata.rule.as_ref().map(|rule| rule.0).unwrap_or_default();
    if rule != stream.rule {
        return differs("the retention rule", &rule, &stream.rule);
    }
    let properties = metadata.properties.as_deref().cloned().unwrap_or_default();
    if !hidden && properties != stream.properties {
        return differs("the properties", &properties, &stream.properties);
    }
    let life = match &metadata.life {
        state::Life::Endless => Life::Endless,
        state::Life::Ttl { window, .. } => Life::Window(window.millis()),
        state::Life::Until { at, .. } => Life::Until(at.at().0),
    };
    if life != stream.life {
        return differs("the lifetime", &life, &stream.life);
    }
    None
}

/// Like [`difference`], but also checks that the last renewal is one that the log can have.
pub(crate) fn difference_after_restart(
    metadata: &StreamMetadata,
    hidden: bool,
    stream: &Stream,
    read: u64,
) -> Option<String> {
    let renewed = match &metadata.life {
        state::Life::Ttl { renewed_at, .. } => renewed_at.0,
        state::Life::Endless | state::Life::Until { .. } => stream.renewed,
    };
    let most = stream.renewed.max(read);
    if !hidden && !(stream.renewed..=most).contains(&renewed) {
        return Some(format!("renewed at {renewed}, not {}..={most}", stream.renewed));
    }
    difference(metadata, hidden, stream)
}

/// Checks that a restart has kept exactly the changes up to the end of its log. Returns that state,
/// with the numbers of kept and lost changes in flight.
pub(crate) fn resolve(
    engine: &Engine,
    history: &History,
    buckets: &[BucketId],
) -> Check<(Model, usize, usize)> {
    let (model, kept, lost) = history.recovered(engine.durable_lsn());
    let context = format!("after a restart that kept {kept} changes in flight and lost {lost}");
    check_memory(engine)?;
    for (name, stream) in &model.streams {
        let Some(StreamNow { metadata, is_deleted: hidden }) = engine.stream_now(name) else {
            return violation!("{context}: {} is missing", name.key());
        };
        let read = match history.reads.get(&stream.id) {
            _ if history.watched.contains(&stream.id) => engine.now().node.0,
            read => read.copied().unwrap_or(0),
        };
        if let Some(why) = difference_after_restart(&metadata, hidden, stream, read) {
            return violation!("{context}: {}: {why}", name.key());
        }
    }
    for bucket in buckets {
        let (exists, expected) = (engine.bucket_now(bucket).is_some(), model.has_bucket(bucket));
        if exists != expected {
            return violation!("{context}: bucket {} exists: {exists}", bucket.as_str());
        }
    }
    Ok((model, kept, lost))
}

/// Compares all streams and buckets. No change may be in flight.
pub(crate) fn check_everything(engine: &Engine, model: &Model) -> Check {
    check_metadata(engine, model)?;
    for (name, stream) in &model.streams {
        if let Some(StreamNow { metadata, is_deleted: false }) = engine.stream_now(name) {
            check_range(engine, &metadata, stream, stream.first, stream.next())?;
            check_snapshot(engine, name, stream)?;
        }
    }
    Ok(())
}

/// Checks that the engine's count of memory is the sum over its streams.
pub(crate) fn check_memory(engine: &Engine) -> Check {
    let mut memory = state::StreamMemory::default();
    for no in ShardNo::all() {
        engine.with_state(no, |shard| {
            for stream in shard.streams().filter(|it| !it.name.is_internal()) {
                memory = memory + stream.memory();
            }
        });
    }
    if engine.usage.memory() != memory {
        return violation!("the engine counts {:?} instead of {memory:?}", engine.usage.memory());
    }
    Ok(())
}

/// Like [`check_everything`], without reading any file.
pub(crate) fn check_metadata(engine: &Engine, model: &Model) -> Check {
    let (got, expected) = (engine.names(), model.streams.keys().cloned().collect::<Vec<_>>());
    if got != expected {
        return violation!("the streams are {got:?} instead of {expected:?}");
    }
    check_memory(engine)?;
    for (name, stream) in &model.streams {
        let Some(StreamNow { metadata, is_deleted: hidden }) = engine.stream_now(name) else {
            return violation!("{} is missing", name.key());
        };
        if let Some(why) = difference(&metadata, hidden, stream) {
            return violation!("{}: {why}", name.key());
        }
    }
    for bucket in &model.buckets {
        let (streams, listed) = model.bucket(bucket);
        let Some(now) = engine.bucket_now(bucket) else {
            return violation!("bucket {} is missing", bucket.as_str());
        };
        if (now.streams, &now.listed) != (streams, &listed) {
            return violation!(
                "bucket {} has {} streams and lists {:?} instead of {streams} and {listed:?}",
                bucket.as_str(),
                now.streams,
                now.listed
            );
        }
        check_account(engine, model, bucket)?;
    }
    subscription::check_all(engine, model)
}

/// Compares the limits and the usage of a bucket.
fn check_account(engine: &Engine, model: &Model, bucket: &BucketId) -> Check {
    let stored = engine.with_state(bucket.shard(), |state| {
        state.bucket(bucket).ok().map(|it| (it.limits(), it.usage.read_bytes))
    });
    let counters = engine.usage.counters(bucket.as_str());
    let got = stored.zip(counters.map(|it| (it.stored_bytes(), it.appended_bytes())));
    let Account { limits, appended_bytes, read_bytes, .. } = model.account(bucket);
    let expected = Some(((limits, read_bytes), (model.bytes_in(bucket), appended_bytes)));
    if got != expected {
        return violation!(
            "{bucket:?} has limits, and read, stored and appended bytes {got:?}, not {expected:?}"
        );
    }
    Ok(())
}

/// Reads a range of records, and compares bytes, boundaries and record numbers.
pub(crate) fn check_range(
    engine: &Engine,
    metadata: &StreamMetadata,
    stream: &Stream,
    from: usize,
    to: usize,
) -> Check {
    let (start, end) = (stream.start_of(from), stream.start_of(to));
    let mut expected = Expected::new(stream, from, to);
    let mut reader = engine.log.range(metadata, Offset(start), Offset(end));
    while expected.step(&mut reader, metadata.name.key())? {}
    Ok(())
}

fn check_snapshot(engine: &Engine, name: &StreamName, stream: &Stream) -> Check {
    let Some(snapshot) = stream.application_snapshot() else { return Ok(()) };
    let mut got = Vec::new();
    let mut read = || -> Result<(), headwater_storage::Error> {
        let blob = engine.blobs().open(snapshot.blob)?;
        while (got.len() as u64) < blob.len() {
            got.extend_from_slice(&blob.read(got.len() as u64, 1000)?);
        }
        Ok(())
    };
    match read() {
        Ok(()) if got == snapshot.body => Ok(()),
        Ok(()) => violation!("{}: the snapshot has other bytes", name.key()),
        Err(error) => violation!("{}: the snapshot cannot be read: {error}", name.key()),
    }
}

/// Expected rest of a read.
pub(crate) struct Expected {
    bytes: Vec<u8>,
    ends: Vec<u64>,
    offset: u64,
    record: u64,
    end: u64,
    /// The ranges of the redactions that were submitted after the read began.
    redacted: Vec<Range<Offset>>,
}

impl Expected {
    pub(crate) fn new(stream: &Stream, from: usize, to: usize) -> Self {
        let offset = stream.start_of(from);
        let bytes = stream.messages[from..to].concat();
        let ends = (from + 1..=to).map(|record| stream.start_of(record)).collect();
        let end = offset + bytes.len() as u64;
        Self { bytes, ends, offset, record: from as u64, end, redacted: Vec::new() }
    }

    /// From now on, the read may find either the old bytes or `x` in these ranges.
    pub(crate) fn allow_redaction(&mut self, ranges: &[Range<Offset>]) {
        self.redacted.extend_from_slice(ranges);
    }

    /// Reads and checks one piece. Returns false at the end.
    pub(crate) fn step(&mut self, reader: &mut Reader, name: &str) -> Check<bool> {
        match reader.next() {
            Ok(chunk) => self.take(chunk, name),
            Err(error) => violation!("{name}: reading at {}: {error}", self.offset),
        }
    }

    /// Checks one piece. Returns false at the end.
    pub(crate) fn take(&mut self, chunk: Option<Chunk>, name: &str) -> Check<bool> {
        let Some(chunk) = chunk else {
            return if self.offset == self.end {
                Ok(false)
            } else {
                violation!("{name}: the read ends at {} of {}", self.offset, self.end)
            };
        };
        let start = self.bytes.len() - to_usize(self.end - self.offset);
        let Some(expected) = self.bytes.get(start..start + chunk.bytes.len()) else {
            return violation!("{name}: the read goes on beyond {}", self.end);
        };
        if chunk.offset.0 != self.offset || chunk.record.0 != self.record {
            return violation!(
                "{name}: a piece says offset {} record {} at offset {} record {}",
                chunk.offset.0,
                chunk.record.0,
                self.offset,
                self.record
            );
        }
        let is_redacted = |at| self.redacted.iter().any(|range| range.contains(&Offset(at)));
        let mut pairs = chunk.bytes.iter().zip(expected).zip(self.offset..);
        if chunk.bytes != expected
            && !pairs.all(|((got, old), at)| got == old || (*got == b'x' && is_redacted(at)))
        {
            return violation!("{name}: wrong bytes after offset {}", self.offset);
        }
        let end = self.offset + chunk.bytes.len() as u64;
        let due = self.ends.iter().take_while(|at| **at <= end).count();
        let due: Vec<u64> = self.ends.drain(..due).collect();
        let got: Vec<u64> = chunk.ends.iter().map(|at| self.offset + u64::from(*at)).collect();
        if got != due {
            return violation!("{name}: messages end at {got:?} instead of {due:?}");
        }
        self.offset = end;
        self.record += due.len() as u64;
        Ok(true)
    }
}

/// After damage, reads must fail or return the right bytes, never wrong ones. Returns whether a
/// read failed.
pub(crate) fn check_damaged(engine: &Engine, model: &Model) -> Check<bool> {
    let mut noticed = false;
    for (name, stream) in &model.streams {
        let Some(StreamNow { metadata, is_deleted: false }) = engine.stream_now(name) else {
            if stream.hidden || engine.peek(name).is_some() {
                continue;
            }
            return violation!("{} vanished without a word", name.key());
        };
        if let Some(why) = difference(&metadata, false, stream) {
            return violation!("{}: {why}", name.key());
        }
        let mut expected = Expected::new(stream, stream.first, stream.next());
        let mut reader = engine.log.range(&metadata, metadata.retained, metadata.tail);
        loop {
            match expected.step(&mut reader, name.key()) {
                Ok(true) => {}
                Ok(false) => break,
                Err(Violation(why)) if why.contains("reading at") => {
                    noticed = true;
                    break;
                }
                Err(violation) => return Err(violation),
            }
        }
    }
    Ok(noticed)
}

/// Whether an error reports damage.
pub(crate) fn reports_damage(kind: Kind) -> bool {
    matches!(kind, Kind::Corrupt | Kind::Format)
}

fn to_usize(value: u64) -> usize {
    usize::try_from(value).expect("streams here are small")
}
