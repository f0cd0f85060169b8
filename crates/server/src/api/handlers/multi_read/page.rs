//! One page of a multi-stream read: a JSON object with an entry for each stream. The streams share
//! the size of the page, and are read side by side, since each may wait for an object store.

mod events;

use std::fmt::Display;
use std::io::Write as _;
use std::ops::Range;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::future::{Either, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use headwater_core::ids::{Boundary, Record, WallTime};
use headwater_core::json::without_separator;
use headwater_core::refusal::Refusal;
use headwater_core::stream::read::{Start, StreamMetadata};
use headwater_core::wire::multi::shares;
use headwater_os::random;
use serde_json::{Map, Value};

use super::reader::Reader;
use super::source::{Found, Source};
use super::stalled::{StalledRead, cause};
use crate::common::limits::MemoryPermit;
use crate::common::metrics::busiest::Traffic;
use crate::http::response::format::Page;
use crate::http::response::stream_failure::stream_failure;
use crate::http::{Failure, Telemetry};
use crate::node::EngineHandle;
use crate::node::engine_handle::lookup::Collected;

/// If storage finishes no stream for this long, a page leaves without the remaining ones.
const STALL_MAX: Duration = Duration::from_millis(500);

/// How long a page of [`Entries::AtHand`] waits for storage: once to find its messages, and once to
/// read them.
const AT_HAND_WAIT_MAX: Duration = Duration::from_millis(150);

/// About how many bytes an entry has besides its messages.
const ENTRY_BYTES: u64 = 256;

/// The most bytes that base64, quotes and a comma add to a message, besides a third of its length.
const BASE64_BYTES: u64 = 6;

/// The bytes of a message's time and its comma.
const TIME_BYTES: u64 = 14;

const IN_MEMORY: &str = "a buffer in memory takes any text";

/// Which streams a page has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Entries {
    /// All, and the page waits until at least one has messages or has failed.
    Plain,
    /// All, for a live reader, which soon reads another page.
    All,
    /// Those of which the client lacks something.
    Changed,
    /// Those whose messages are at hand. The page waits for no memory, and only briefly for
    /// storage.
    AtHand,
}

/// The form of a page's text.
#[derive(Debug, Clone, Copy)]
pub(super) enum Framing {
    /// One JSON object.
    Object,
    /// Only the array of its entries.
    Array,
    /// SSE events, each with one object.
    Events,
}

/// The text of a response, or of events.
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub(super) struct MultiPage {
    pub(super) text: Bytes,
    /// The response memory that was reserved for it.
    pub(super) memory: MemoryPermit,
    pub(super) has_entries: bool,
    /// The number of entries with messages.
    pub(super) with_messages: usize,
    /// Whether it has messages, the end of a stream, or a failure: anything that ends a long-poll.
    pub(super) has_news: bool,
    /// Whether it reaches the tail of all its streams.
    pub(super) is_up_to_date: bool,
    /// Whether a stream has failed in a way that a later request may not.
    pub(super) has_temporary_failure: bool,
}

/// The entry of one stream while the page is made.
struct Entry<'a> {
    source: &'a mut Source,
    found: Found,
    /// Whether it tells the client that the requested offset was beyond the tail.
    is_beyond_tail: bool,
    /// Its share of the page, in bytes.
    share: u64,
    /// The messages to send. `None` if the client waits beyond the tail, or storage was slow.
    range: Option<Page>,
    messages: Option<Collected>,
    /// The time of each message. `None` unless the client has asked for them, and they are JSON.
    times: Option<Vec<Option<WallTime>>>,
}

/// Reads about `page_bytes` bytes of `sources`, and moves their offsets.
pub(super) async fn read(
    Reader { engine, app, bucket, sources, with_times }: &mut Reader,
    which: Entries,
    framing: Framing,
    page_bytes: u64,
) -> Result<MultiPage, Failure> {
    let (engine, telemetry) = (&*engine, &app.telemetry);
    if which != Entries::Changed {
        sources.activate_all();
    }
    let sources = sources.active_mut().map(|(_, source)| source);
    let sources = sources.filter(|source| which != Entries::Changed || source.is_due);
    // All lookups begin before the first wait, so that they wait for the same commit.
    let lookups: Vec<_> = sources.map(|source| (source.lookup(engine), source)).collect();
    let mut entries = Vec::with_capacity(lookups.len());
    for (lookup, source) in lookups {
        let stream = match lookup {
            Some(lookup) => match lookup.await? {
                // All streams are in the same bucket.
                Err(refusal) if refusal.is_of_placement() => return Err(refusal.into()),
                found => Some(found),
            },
            None => None,
        };
        let found = source.find(telemetry, stream);
        let has_times = *with_times && matches!(&found, Found::Stream(it, _) if it.is_json());
        entries.push(Entry {
            found,
            // The first event has said it.
            is_beyond_tail: source.began_beyond_tail && which != Entries::Changed,
            source,
            share: 0,
            range: None,
            messages: None,
            times: has_times.then(Vec::new),
        });
    }
    let unread: Vec<u64> = entries.iter().map(Entry::unread).collect();
    let readable = unread.iter().filter(|bytes| **bytes > 0).count() as u64;
    let equal_share = page_bytes / readable.max(1);
    let plans = entries.iter_mut().zip(shares(&unread, page_bytes));
    let plans = plans.map(|(entry, share)| entry.plan(engine, telemetry, share, equal_share));
    side_by_side(plans, which).await;
    postpone_long_messages(&mut entries, page_bytes);
    let bytes = entries.iter().map(|entry| ENTRY_BYTES + entry.text_bytes()).sum();
    let tenant = engine.tenant(bucket.as_str());
    let memory = match which {
        Entries::AtHand => app.budgets.room_for_event_now(tenant, bytes)?,
        _ => app.budgets.room_for_event(tenant, bytes).await?,
    };
    let with_messages = entries.iter_mut().filter(|entry| entry.text_bytes() > 0);
    side_by_side(with_messages.map(|entry| entry.collect(engine, telemetry)), which).await;
    // All at once, so that the renewals share a commit.
    let with_ttl = entries.iter_mut().filter(|entry| entry.has_ttl());
    join_all(with_ttl.map(|entry| entry.renew(engine, telemetry))).await;
    let with_messages = entries.iter().filter(|entry| entry.text_bytes() > 0).count();
    let has_news = entries.iter().any(Entry::is_news);
    let is_up_to_date = entries.iter().all(|entry| match &entry.found {
        Found::Stream(stream, _) => entry.is_up_to_date(stream),
        Found::Missing | Found::Failure(_) => true,
    });
    let has_temporary_failure = entries
        .iter()
        .any(|entry| matches!(&entry.found, Found::Failure(it) if it["status"] == 503));
    let written: Vec<&Entry<'_>> = entries.iter().filter(|entry| entry.is_among(which)).collect();
    let has_entries = !written.is_empty();
    let parts = written.iter().map(|entry| (*entry, entry.all_messages()));
    let capacity = usize::try_from(bytes).unwrap_or(0);
    let text = match framing {
        Framing::Object => object(engine, parts, capacity).into(),
        Framing::Array => {
            let mut out = Vec::with_capacity(capacity);
            write_array(engine, parts, &mut out);
            out.into()
        }
        Framing::Events => events::write(engine, &written, which, &object(engine, parts, capacity)),
    };
    entries.iter_mut().for_each(Entry::advance);
    Ok(MultiPage {
        text,
        memory,
        has_entries,
        with_messages,
        has_news,
        is_up_to_date,
        has_temporary_failure,
    })
}

/// The JSON object with these entries. Each has the messages with the given indexes.
fn object<'a>(
    engine: &EngineHandle,
    parts: impl IntoIterator<Item = (&'a Entry<'a>, Range<usize>)>,
    capacity: usize,
) -> Vec<u8> {
    let mut out = Vec::with_capacity(capacity);
    out.extend_from_slice(b"{\"streams\":");
    write_array(engine, parts, &mut out);
    out.push(b'}');
    out
}

fn write_array<'a>(
    engine: &EngineHandle,
    parts: impl IntoIterator<Item = (&'a Entry<'a>, Range<usize>)>,
    out: &mut Vec<u8>,
) {
    out.push(b'[');
    for (index, (entry, messages)) in parts.into_iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        entry.write(engine, messages, out);
    }
    out.push(b']');
}

/// Runs `all` reads, and drops those that stall. Each returns whether its entry has news.
fn side_by_side<F: Future<Output = bool>>(
    mut all: impl Iterator<Item = F>,
    which: Entries,
) -> impl Future<Output = ()> {
    match (all.next(), all.next()) {
        // A live page usually has one stream, which needs no queue.
        (Some(only), None) if matches!(which, Entries::All | Entries::Changed) => {
            Either::Left(tokio::time::timeout(STALL_MAX, only).map(drop))
        }
        (first, second) => {
            let reads = first.into_iter().chain(second).chain(all).collect();
            Either::Right(finish_reads(reads, which))
        }
    }
}

async fn finish_reads(mut reads: FuturesUnordered<impl Future<Output = bool>>, which: Entries) {
    if which == Entries::AtHand {
        let _are_slow = tokio::time::timeout(AT_HAND_WAIT_MAX, reads.count()).await.is_err();
        return;
    }
    let mut may_leave = which != Entries::Plain;
    while !reads.is_empty() {
        match tokio::time::timeout(STALL_MAX, reads.next()).await {
            Ok(is_news) => may_leave |= is_news == Some(true),
            Err(_stalled) if may_leave => return,
            Err(_stalled) => {}
        }
    }
}

/// A stream gets its next message even if that is longer than its share. Once such messages have
/// filled a second page, the other ones wait for the next request. A random stream is first, so
/// that none waits for ever.
fn postpone_long_messages(entries: &mut [Entry<'_>], page_bytes: u64) {
    // A random number takes a system call, and most pages postpone nothing.
    if entries.iter().map(Entry::excess).sum::<u64>() <= page_bytes {
        return;
    }
    let first = usize::try_from(random::jitter() % entries.len() as u64).unwrap_or(0);
    let (before, from_first) = entries.split_at_mut(first);
    let mut excess = 0;
    for Entry { range, share, .. } in from_first.iter_mut().chain(before) {
        let Some(range) = range.as_mut().filter(|it| it.to.offset.since(it.from.offset) > *share)
        else {
            continue;
        };
        if excess > page_bytes {
            range.to = range.from;
        }
        excess += range.to.offset.since(range.from.offset).saturating_sub(*share);
    }
}

impl Entry<'_> {
    /// The bytes that the client lacks. With `tail-N`, its first message can begin before them.
    fn unread(&self) -> u64 {
        match &self.found {
            Found::Stream(stream, Start::At(offset)) => stream.tail.since(*offset),
            Found::Stream(_, Start::Record(_)) => self.source.tail_bytes().unwrap_or(0),
            _ => 0,
        }
    }

    /// The bytes by which the planned messages exceed the share.
    fn excess(&self) -> u64 {
        let planned = self.range.map_or(0, |Page { from, to }| to.offset.since(from.offset));
        planned.saturating_sub(self.share)
    }

    /// The length of the messages as JSON text.
    fn text_bytes(&self) -> u64 {
        let (Found::Stream(stream, _), Some(Page { from, to })) = (&self.found, self.range) else {
            return 0;
        };
        let bytes = to.offset.since(from.offset);
        let base64 = if stream.is_json() { 0 } else { bytes / 3 };
        bytes + base64 + self.bytes_per_message() * (to.record.0 - from.record.0)
    }

    /// The bytes that each message adds to the text, whatever its length is.
    fn bytes_per_message(&self) -> u64 {
        match &self.times {
            Some(_) => TIME_BYTES,
            None if self.is_json() => 0,
            None => BASE64_BYTES,
        }
    }

    /// The indexes of the messages that were read.
    fn all_messages(&self) -> Range<usize> {
        0..self.messages.as_ref().map_or(0, |messages| messages.ends.len())
    }

    /// The part of `range` that has the messages with these indexes.
    fn part(&self, indexes: Range<usize>) -> Option<Page> {
        let (Some(Page { from, .. }), Some(messages)) = (self.range, &self.messages) else {
            return self.range;
        };
        let boundary = |byte: usize, index: usize| Boundary {
            offset: from.offset.plus(byte as u64),
            record: Record(from.record.0 + index as u64),
        };
        let bytes = messages.range(indexes.clone());
        Some(Page {
            from: boundary(bytes.start, indexes.start),
            to: boundary(bytes.end, indexes.end),
        })
    }

    fn is_json(&self) -> bool {
        matches!(&self.found, Found::Stream(stream, _) if stream.is_json())
    }

    fn has_ttl(&self) -> bool {
        matches!(&self.found, Found::Stream(stream, _) if stream.life.window_ms().is_some())
    }

    /// Whether the client has everything that the stream has.
    fn is_up_to_date(&self, stream: &StreamMetadata) -> bool {
        self.range.map_or(self.unread() == 0, |range| range.to.offset == stream.tail)
    }

    fn is_news(&self) -> bool {
        match &self.found {
            Found::Stream(stream, _) => {
                self.text_bytes() > 0 || (stream.closed && self.is_up_to_date(stream))
            }
            Found::Missing => false,
            Found::Failure(_) => true,
        }
    }

    /// Whether a page of these entries has this one.
    fn is_among(&self, which: Entries) -> bool {
        match which {
            Entries::Plain | Entries::All => true,
            Entries::Changed => {
                self.is_news() || (self.source.is_new() && !matches!(self.found, Found::Missing))
            }
            Entries::AtHand => self.text_bytes() > 0,
        }
    }

    /// Finds the messages that fit into `share` bytes, or the next one. Tiny messages are several
    /// times as long in base64 or with times, so what these add must fit into `added_bytes_max`.
    async fn plan(
        &mut self,
        engine: &EngineHandle,
        telemetry: &Telemetry,
        share: u64,
        added_bytes_max: u64,
    ) -> bool {
        self.share = share;
        let messages_max =
            added_bytes_max.checked_div(self.bytes_per_message()).map(|it| it.max(1));
        let (Found::Stream(stream, start), false) = (&self.found, self.source.is_stalled()) else {
            return false;
        };
        let planned = match self.source.place(engine, stream, start).await {
            Ok(Some(from)) => {
                // The share of `tail-N` does not cover the beginning of its first message.
                let lead = stream.tail.since(from.offset).saturating_sub(self.unread());
                engine.page(stream, from, share.max(1) + lead, messages_max).await.map(Some)
            }
            other => other.map(|_beyond| None),
        };
        match planned {
            Ok(range) => self.range = range,
            Err(failure) => Box::pin(self.fail(engine, telemetry, failure)).await,
        }
        self.is_news()
    }

    /// Reads the planned messages. If it is dropped before, the entry has none.
    async fn collect(&mut self, engine: &EngineHandle, telemetry: &Telemetry) -> bool {
        let (Found::Stream(stream, _), Some(range)) = (&self.found, self.range.take()) else {
            return false;
        };
        let (from, to) = (range.from.offset, range.to.offset);
        let collected = match &mut self.times {
            None => engine.collect(stream, from, to).await,
            Some(times) => Box::pin(engine.collect_with_times(stream, from, to)).await.map(
                |(messages, all)| {
                    *times = all;
                    messages
                },
            ),
        };
        match collected {
            Ok(messages) => {
                let sent = to.since(from);
                engine.count_read(telemetry, stream, sent);
                telemetry.count_part(&stream.name, Traffic { sent, ..Traffic::default() });
                (self.range, self.messages) = (Some(range), Some(messages));
            }
            Err(failure) => Box::pin(self.fail(engine, telemetry, failure)).await,
        }
        true
    }

    async fn renew(&mut self, engine: &EngineHandle, telemetry: &Telemetry) {
        if let Found::Stream(stream, _) = &self.found
            && let Err(failure) = engine.renew(stream).await
        {
            Box::pin(self.fail(engine, telemetry, failure)).await;
        }
    }

    async fn fail(&mut self, engine: &EngineHandle, telemetry: &Telemetry, mut failure: Failure) {
        if let Found::Stream(stream, start) = &self.found {
            failure = cause(engine, stream, start, failure).await;
        }
        (self.found, self.range) =
            (Found::Failure(stream_failure(telemetry.worker(), failure)), None);
    }

    fn advance(&mut self) {
        match &self.found {
            Found::Stream(stream, start) if self.range.is_none() && self.unread() > 0 => {
                let (stream, start) = ((**stream).clone(), start.clone());
                let tail_bytes = self.source.tail_bytes();
                let bytes = self.share.max(1);
                self.source.stall(StalledRead { stream, start, tail_bytes, bytes });
            }
            Found::Stream(stream, _) => self.source.advance(stream, self.range.map(|it| it.to)),
            Found::Missing => {}
            Found::Failure(_) => self.source.finish(),
        }
    }

    /// Writes the entry with the messages that have these indexes.
    fn write(&self, engine: &EngineHandle, indexes: Range<usize>, out: &mut Vec<u8>) {
        out.extend_from_slice(b"{\"stream\":");
        serde_json::to_writer(&mut *out, self.source.name().local()).expect(IN_MEMORY);
        match &self.found {
            Found::Stream(stream, start) => self.write_stream(engine, stream, start, indexes, out),
            Found::Missing => write_missing(out),
            Found::Failure(members) => write_failure(members, out),
        }
        out.push(b'}');
    }

    fn write_stream(
        &self,
        engine: &EngineHandle,
        stream: &StreamMetadata,
        start: &Start,
        indexes: Range<usize>,
        out: &mut Vec<u8>,
    ) {
        out.extend_from_slice(b",\"status\":200,\"messages\":[");
        let part = self.part(indexes.clone());
        let is_up_to_date = self.is_up_to_date(stream) && indexes.end == self.all_messages().end;
        match &self.messages {
            Some(json) if stream.is_json() => {
                out.extend_from_slice(without_separator(&json.bytes[json.range(indexes.clone())]));
            }
            Some(binary) => write_base64(binary.each(indexes.clone()), out),
            None => {}
        }
        if let Some(times) = &self.times {
            out.extend_from_slice(b"],\"times\":[");
            write_times(&times[indexes], out);
        }
        let next_offset: &dyn Display = match (&part, start) {
            (Some(range), _) => &range.to.offset,
            (None, Start::Beyond(beyond)) => beyond,
            (None, Start::At(offset)) => offset,
            // Storage was too slow to find the message.
            (None, Start::Record(_)) => &format!("tail-{}", self.unread()),
            (None, Start::Now) => &stream.tail,
        };
        let incarnation = engine.incarnation(stream.incarnation());
        let is_closed = stream.closed && is_up_to_date;
        write!(out, r#"],"next_offset":"{next_offset}","incarnation":"{incarnation}""#)
            .expect(IN_MEMORY);
        write!(out, r#","up_to_date":{is_up_to_date},"closed":{is_closed}"#).expect(IN_MEMORY);
        if self.is_beyond_tail {
            out.extend_from_slice(br#","beyond_tail":true"#);
        }
        if let Some((rule, _)) = stream.rule.as_deref().filter(|_| self.source.is_conditional()) {
            write!(out, r#","retention_rule":"{rule}""#).expect(IN_MEMORY);
        }
        if !stream.is_json() {
            out.extend_from_slice(b",\"encoding\":\"base64\",\"content_type\":");
            serde_json::to_writer(&mut *out, stream.content.as_str()).expect(IN_MEMORY);
        } else if let Some(Page { from, to }) = part {
            write!(out, r#","record_start":{},"record_next":{}"#, from.record, to.record)
                .expect(IN_MEMORY);
        }
    }
}

/// A failure has no messages and no `next_offset`, so that no client skips what it has not read.
fn write_failure(members: &Map<String, Value>, out: &mut Vec<u8>) {
    out.extend_from_slice(b",\"messages\":[]");
    for (name, value) in members.iter().filter(|(name, _)| *name != "next_offset") {
        write!(out, ",\"{name}\":{value}").expect(IN_MEMORY);
    }
}

/// The client continues at the beginning, so that it misses nothing even if it has asked for `now`.
fn write_missing(out: &mut Vec<u8>) {
    let (refusal, code) = (Refusal::StreamNotFound, Refusal::StreamNotFound.code().code);
    write!(out, r#","status":404,"messages":[],"next_offset":"-1""#).expect(IN_MEMORY);
    write!(out, r#","code":"{code}","detail":{}"#, Value::from(refusal.to_string()))
        .expect(IN_MEMORY);
}

fn write_times(times: &[Option<WallTime>], out: &mut Vec<u8>) {
    for (index, time) in times.iter().enumerate() {
        if index > 0 {
            out.push(b',');
        }
        serde_json::to_writer(&mut *out, &time.map(|it| it.0)).expect(IN_MEMORY);
    }
}

fn write_base64<'a>(messages: impl Iterator<Item = &'a [u8]>, out: &mut Vec<u8>) {
    for (index, message) in messages.enumerate() {
        let comma = if index == 0 { "" } else { "," };
        write!(out, "{comma}\"{}\"", STANDARD.encode(message)).expect(IN_MEMORY);
    }
}
