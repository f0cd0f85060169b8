//! `GET {stream}?live=sse` (`protocol.md` §11): sends all messages from the start position, and
//! then new ones as they arrive. Each data event is sent together with its control event. On binary
//! streams and with `record_view=envelope`, each message has such a pair. Otherwise text and JSON
//! values are joined.

mod gzip;
pub(super) mod joined;
mod state_offsets;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use std::{io, mem};

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};
use headwater_core::content::Mode;
use headwater_core::ids::{Boundary, Offset, Record};
use headwater_core::stream::read::{Beyond, Start, StreamMetadata};
use headwater_core::wire::cursor;
use headwater_core::wire::headers as h;
use headwater_core::wire::query::{OffsetToken, ReadQuery};
use headwater_core::wire::sse::{self, Control, Ids, LOOK_BACK_BYTES, TextEvents};
use headwater_os::random;
use http::{HeaderName, HeaderValue, StatusCode, header};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::api::App;
use crate::api::sse_cache::{Event, EventKey, View};
use crate::api::stream::metadata::stream_headers;
use crate::api::stream::official::has_state_offsets;
use crate::auth::CredentialWatch;
use crate::common::limits::{LiveReaderPermit, MemoryPermit, SMALL_BYTES};
use crate::common::metrics::{LiveKind, OpenGuard};
use crate::config::Config;
use crate::http::response::encoders::Candidate;
use crate::http::response::format::Page;
use crate::http::{Body, Failure, HandlerResult, Head, Reply, respond};
use crate::node::EngineHandle;
use crate::node::engine_handle::lookup::Collected;
use crate::node::engine_handle::usage::BucketReader;
use crate::node::engine_handle::watch::{Watch, reached};

pub(super) use self::gzip::{Gzip, Piece};
use self::joined::{JOINED_BYTES_MAX, count_fitting, data_len_max};

/// `is_relative`: whether the URL names a relative start. A reconnect cannot find that again, so
/// the event ids then have the end of `max_records`.
pub(crate) async fn read(
    engine: &EngineHandle,
    app: &Arc<App>,
    head: &Head,
    metadata: StreamMetadata,
    start: Start,
    query: ReadQuery,
    is_relative: bool,
) -> HandlerResult {
    let position = match &start {
        Start::Beyond(beyond) => Position::Beyond(beyond.clone()),
        start => {
            let Boundary { offset, record } = engine.place(&metadata, start).await?;
            Position::At(offset, record)
        }
    };
    // From `now`, a closed stream has nothing to send, not even the rest of an incomplete
    // character.
    let is_over = start == Start::Now && metadata.closed;
    let text = match &position {
        Position::At(offset, _) if !is_over => text_behind(engine, &metadata, *offset).await?,
        _ => TextEvents::default(),
    };
    let permit = app.access.live_permit(head)?;
    engine.check_stream_readers(metadata.id)?;
    let bucket_reader = engine.bucket_reader(metadata.name.bucket_str()).await?;
    // After all refusals, as these do not extend a sliding TTL.
    engine.renew(&metadata).await?;
    // The watch begins before the headers are sent, so that the sliding TTL does not run during the
    // read.
    let watch = engine.watch(metadata.id).await?;
    let mut reply = reply();
    let headers = reply.headers_mut();
    if metadata.content.mode() == Mode::Binary {
        headers.insert(h::STREAM_SSE_DATA_ENCODING, HeaderValue::from_static("base64"));
    }
    let view = view(&app.config, head, &metadata);
    if view == View::Envelope {
        let content_type = HeaderValue::from_static(sse::ENVELOPE_MEDIA_TYPE);
        headers.insert(h::STREAM_DATA_CONTENT_TYPE, content_type);
    }
    stream_headers(headers, &metadata);
    let backlog = match position {
        Position::At(offset, _) => metadata.tail.since(offset),
        Position::Beyond(_) => 0,
    };
    let gzip =
        Gzip::for_backlog(&app.encoders, head, &Candidate::new(backlog, &[&metadata.content]));
    let end_record = match position {
        Position::At(_, first) if is_relative => {
            query.max_records.map(|it| first.0.saturating_add(it))
        }
        _ => None,
    };
    let reader = LiveReader {
        engine: engine.clone(),
        app: Arc::clone(app),
        watch,
        _permit: permit,
        bucket_reader,
        counted: OpenGuard::reader(
            app.telemetry.worker(),
            LiveKind::Sse,
            app.telemetry.bucket_metrics(&metadata.name),
        ),
        metadata,
        position,
        records_left: query.max_records,
        ids: Ids { end_record },
        view,
        text,
        seen: None,
        client_cursor: query.cursor,
        jitter: random::jitter(),
        last_offset_sent: None,
        until: deadline(&app.config),
        draining: app.shutdown.live_reads_end(),
        has_begun: false,
        credential_watch: app.access.credential_watch(head),
        ended: false,
    };
    match gzip {
        Some(gzip) => gzip.set_body(&mut reply, events_with_progress(reader)),
        None => *reply.body_mut() = Body::Live(Box::pin(events(reader))),
    }
    Ok(reply)
}

fn view(config: &Config, head: &Head, metadata: &StreamMetadata) -> View {
    if metadata.is_json() && head.query().wants_envelopes {
        View::Envelope
    } else if has_state_offsets(config, head, metadata) {
        View::StateOffsets
    } else {
        View::Stored
    }
}

/// The head of an SSE response.
pub(crate) fn reply() -> Reply {
    let mut reply = respond::to_read(StatusCode::OK, Body::empty());
    let headers = reply.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(sse::MEDIA_TYPE));
    headers.insert(
        header::CACHE_CONTROL,
        HeaderValue::from_static("no-cache, no-store, no-transform"),
    );
    headers.insert(ACCEL_BUFFERING, HeaderValue::from_static("no"));
    reply
}

/// The end of an SSE response that begins now.
pub(crate) fn deadline(config: &Config) -> Instant {
    let longest = config.sse_max_duration;
    // Up to 10 % shorter, so that readers that connected together do not reconnect together.
    let tenth_ms = u64::try_from(longest.as_millis() / 10).unwrap_or(u64::MAX);
    let less = Duration::from_millis(random::jitter() % tenth_ms.max(1));
    Instant::now() + longest.saturating_sub(less)
}

/// The response to a browser that has read a closed stream to its end, or all of `max_records`.
/// `EventSource` does not reconnect after a 204.
pub(crate) fn over(engine: &EngineHandle, metadata: &StreamMetadata, last: &OffsetToken) -> Reply {
    let mut reply = respond::status(StatusCode::NO_CONTENT);
    let headers = reply.headers_mut();
    let next = match last {
        OffsetToken::At(offset) => metadata.tail.min(*offset),
        _ => metadata.tail,
    };
    engine.set_incarnation(headers, metadata.incarnation());
    respond::next_offset(headers, next);
    if metadata.closed && next == metadata.tail {
        headers.insert(h::STREAM_CLOSED, respond::TRUE);
    }
    headers.insert(header::CACHE_CONTROL, respond::NO_STORE);
    reply
}

/// The most data of a stream in one write, in bytes, unless a single message is longer. A client
/// that does not read can keep this much in memory.
const WRITE_BYTES_MAX: u64 = 128 * 1024;

/// The most messages in one write if each has an event of its own.
const EVENTS_MAX: u64 = 1024;

/// The approximate overhead of an event, in bytes: two ids and the control event.
const AROUND_BYTES: u64 = 160;

/// What an event of a JSON stream has besides that: the records in its envelope and its control.
const ENVELOPE_BYTES: u64 = 96;

/// The most data in an event that joins messages, in bytes. The rest is for its id and its name.
const DATA_BYTES_MAX: usize = JOINED_BYTES_MAX - 128;

/// Turns off response buffering in nginx.
const ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The position of a live reader.
#[derive(Debug, Clone)]
enum Position {
    At(Offset, Record),
    Beyond(Beyond),
}

/// The state of one SSE response.
struct LiveReader {
    engine: EngineHandle,
    app: Arc<App>,
    watch: Watch,
    _permit: LiveReaderPermit,
    bucket_reader: BucketReader,
    metadata: StreamMetadata,
    position: Position,
    /// The number of records that may still be sent, if the client set a limit.
    records_left: Option<u64>,
    ids: Ids,
    view: View,
    text: TextEvents,
    /// The number of publications after which everything was sent.
    seen: Option<u64>,
    client_cursor: Option<String>,
    jitter: u64,
    /// The offset in the last control event. It is repeated only as a keep-alive.
    last_offset_sent: Option<Beyond>,
    until: Instant,
    draining: watch::Receiver<bool>,
    /// Whether the `retry` field was sent, which sets the reconnection delay.
    has_begun: bool,
    /// Ends the response when the credential of the reader expires.
    credential_watch: Option<Box<CredentialWatch>>,
    ended: bool,
    /// Counts the reader in the metrics.
    counted: OpenGuard,
}

/// The next action of a live reader.
enum Step {
    Send(Bytes),
    End,
}

fn events(reader: LiveReader) -> impl futures_util::Stream<Item = io::Result<Bytes>> + Send {
    stream::unfold(reader, |mut reader| async move { Some((Ok(reader.next().await?), reader)) })
}

/// An SSE response with these events, whose backlog `gzip` compresses.
pub(super) fn reply_with(
    gzip: Option<Gzip>,
    events: impl futures_util::Stream<Item = Piece> + Send + 'static,
) -> Reply {
    let mut reply = reply();
    match gzip {
        Some(gzip) => gzip.set_body(&mut reply, events),
        None => *reply.body_mut() = Body::Live(Box::pin(events.map(|piece| Ok(piece.text)))),
    }
    reply
}

/// Like [`events`], each with whether it reaches the tail.
fn events_with_progress(reader: LiveReader) -> impl futures_util::Stream<Item = Piece> + Send {
    stream::unfold(reader, |mut reader| async move {
        let text = reader.next().await?;
        Some((Piece { text, is_up_to_date: reader.at_end() }, reader))
    })
}

impl LiveReader {
    /// The next events. `None` at the end of the response.
    async fn next(&mut self) -> Option<Bytes> {
        if self.ended {
            return None;
        }
        if !mem::replace(&mut self.has_begun, true) {
            return Some(Bytes::from_static(sse::RETRY));
        }
        match self.step().await {
            // Without the lease, not even a keep-alive is true for sure.
            Ok(Step::Send(bytes)) => self.engine.confirm_lease().await.is_ok().then_some(bytes),
            // The response ends if the stream is deleted, trimmed or unreadable. The client gets
            // the reason when it reconnects.
            Ok(Step::End) => None,
            Err(failure) => {
                failure.broke_off(self.app.telemetry.worker());
                None
            }
        }
    }

    async fn step(&mut self) -> Result<Step, Failure> {
        loop {
            if self
                .credential_watch
                .as_ref()
                .is_some_and(|credential_watch| credential_watch.is_over())
            {
                return Ok(Step::End);
            }
            let mut changed = pin!(self.watch.changed());
            let publications = Some(self.watch.publications());
            if self.seen != publications {
                let newest = self.watch.lookup(&self.engine).await??;
                // A response has one revision. The next request finds out about the redaction.
                if newest.revision != self.metadata.revision {
                    self.ended = true;
                    return Ok(self.control_if_new().map_or(Step::End, Step::Send));
                }
                self.metadata = newest;
                let events = self.next_events().await?;
                self.seen = publications.filter(|_| self.at_end() && self.records_left.is_none());
                if let Some(bytes) = events {
                    return Ok(Step::Send(bytes));
                }
            }
            let now = Instant::now();
            if self.ended || now >= self.until || self.engine.has_lost_lease() {
                return Ok(Step::End);
            }
            if *self.draining.borrow_and_update() {
                self.ended = true;
                return Ok(Step::Send(self.control_only()));
            }
            let keep_alive = now + self.app.config.sse_keep_alive;
            let until = self.until.min(keep_alive);
            tokio::select! {
                // The next round checks all the others.
                biased;
                () = &mut changed => {}
                _ = self.draining.changed() => {}
                () = CredentialWatch::over_if_any(&mut self.credential_watch) => {
                    return Ok(Step::End);
                }
                () = tokio::time::sleep_until(until) => {
                    if until == keep_alive {
                        // This finds streams whose expiry could not be logged because the disk is
                        // full.
                        self.seen = None;
                        return Ok(Step::Send(self.control_only()));
                    }
                }
            }
        }
    }

    /// The next bytes to send: messages with their control event, or a control event alone. `None`
    /// if there is nothing to send.
    async fn next_events(&mut self) -> Result<Option<Bytes>, Failure> {
        if let Position::Beyond(beyond) = &self.position
            && let Some(reached) = reached(&self.metadata, beyond)
        {
            let Boundary { offset, record } =
                Box::pin(self.engine.place(&self.metadata, &reached)).await?;
            self.text = Box::pin(text_behind(&self.engine, &self.metadata, offset)).await?;
            self.position = Position::At(offset, record);
        }
        let Position::At(offset, _) = self.position else {
            return Ok(self.control_if_new());
        };
        if offset < self.metadata.retained {
            return Err(self.metadata.trimmed().into());
        }
        if self.records_left == Some(0) {
            self.ended = true;
            return Ok(None);
        }
        if offset >= self.metadata.tail {
            return Ok(self.broken_end().or_else(|| self.control_if_new()));
        }
        // With a limit of records, events end elsewhere than for other readers, so they are not
        // shared.
        let key = self.records_left.is_none().then(|| self.event_key(offset));
        if let Some(event) = key.as_ref().and_then(|key| self.app.events.get(key)) {
            self.count_read(event.to.offset.since(offset));
            return Ok(Some(self.take(event)));
        }
        // Boxed, since most readers only wait, or send an event that another one has encoded.
        Box::pin(self.make(key)).await
    }

    /// Encodes the next events from the data at the reader's position. They are cached for other
    /// readers with the same `key`.
    async fn make(&mut self, key: Option<EventKey>) -> Result<Option<Bytes>, Failure> {
        let Position::At(offset, record) = self.position else { return Ok(None) };
        let mode = self.metadata.content.mode();
        let bytes_max = self.app.config.read_page_bytes.min(WRITE_BYTES_MAX);
        let joins = mode != Mode::Binary && self.view != View::Envelope;
        let messages_max = match self.records_left {
            left if joins => left,
            left => Some(left.unwrap_or(EVENTS_MAX).min(EVENTS_MAX)),
        };
        let page = self
            .engine
            .page(&self.metadata, Boundary { offset, record }, bytes_max, messages_max)
            .await?;
        let len = page.to.offset.since(offset);
        let count = page.to.record.0 - record.0;
        let (text_len, events) = match mode {
            Mode::Json if self.view == View::Envelope => (len + count * ENVELOPE_BYTES, count),
            Mode::Json if self.view == View::StateOffsets => {
                let text_len = state_offsets::estimated_len(len, count);
                (text_len, 1 + text_len / DATA_BYTES_MAX as u64)
            }
            Mode::Json | Mode::Text => (len, 1 + len / DATA_BYTES_MAX as u64),
            Mode::Binary => (len.div_ceil(3) * 4, count),
        };
        let mut room = self.room(page, text_len + events * AROUND_BYTES).await;
        let messages = room
            .covering(pin!(self.engine.collect(&self.metadata, offset, page.to.offset)))
            .await?;
        let with_offsets =
            (self.view == View::StateOffsets).then(|| state_offsets::add(&messages, offset));
        let shown = with_offsets.as_ref().unwrap_or(&messages);
        let cursor = self.cursor().to_string();
        let capacity = text_len + events * AROUND_BYTES;
        let mut out = BytesMut::with_capacity(usize::try_from(capacity).unwrap_or(0));
        let mut sent = 0;
        while sent < messages.ends.len() {
            let next = sent + if joins { count_joined(shown, sent) } else { 1 };
            let to = Boundary {
                offset: offset.plus(messages.range(sent..next).end as u64),
                record: Record(record.0 + next as u64),
            };
            self.data_event(&mut out, to, &cursor, &shown.bytes[shown.range(sent..next)]);
            sent = next;
        }
        self.count_read(len);
        if let Some(left) = &mut self.records_left {
            *left = left.saturating_sub(count);
        }
        let bytes = room.fit(out.freeze());
        if let Some(key) = key {
            let event = Event { bytes: bytes.clone(), to: page.to, text: self.text };
            self.app.events.keep(key, event);
        }
        Ok(Some(bytes))
    }

    fn count_read(&self, bytes: u64) {
        self.counted.read(bytes);
        self.bucket_reader.count_usage(&self.engine, bytes);
    }

    /// Writes the events of the `messages` that end at `to`.
    fn data_event(&mut self, out: &mut BytesMut, to: Boundary, cursor: &str, messages: &[u8]) {
        match self.metadata.content.mode() {
            Mode::Json if self.view == View::Envelope => {
                let record = to.record.0 - 1;
                self.event(out, to, cursor, |out| sse::data_envelope(out, record, messages));
            }
            Mode::Json => self.event(out, to, cursor, |out| sse::data_json_array(out, messages)),
            Mode::Binary => self.event(out, to, cursor, |out| sse::data_base64(out, messages)),
            Mode::Text => {
                let mut text = self.text;
                let ends = self.metadata.closed && to.offset == self.metadata.tail;
                self.event(out, to, cursor, |out| text.data(out, messages, ends));
                self.text = text;
            }
        }
    }

    /// Writes a data event that ends at `to`, and its control event.
    fn event(
        &mut self,
        out: &mut BytesMut,
        to: Boundary,
        cursor: &str,
        data: impl FnOnce(&mut BytesMut),
    ) {
        let next_offset = to.offset.to_string();
        // With its own id: a reader that is disconnected right after it gets no data twice.
        self.ids.write(out, &next_offset, data);
        self.position = Position::At(to.offset, to.record);
        self.control(out, &next_offset, cursor);
    }

    /// The last event of a text stream that was closed inside a character.
    fn broken_end(&mut self) -> Option<Bytes> {
        let Position::At(offset, record) = self.position else { return None };
        if !self.metadata.closed || !self.text.is_inside_character() {
            return None;
        }
        let mut text = mem::take(&mut self.text);
        let (mut out, cursor) = (BytesMut::new(), self.cursor().to_string());
        self.event(&mut out, Boundary { offset, record }, &cursor, |out| text.data(out, b"", true));
        Some(out.freeze())
    }

    /// Reserves response memory for the events of a page of about `len` bytes. A client that does
    /// not read keeps all of them in memory.
    async fn room(&self, page: Page, len: u64) -> MemoryPermit {
        if len <= SMALL_BYTES {
            return MemoryPermit::default();
        }
        // The reader protects the data from deletion while this waits.
        let _kept = self.engine.protect(&self.metadata, page.from.offset, page.to.offset);
        let tenant = self.engine.tenant(self.metadata.name.bucket_str());
        self.app.budgets.response_memory().for_event(tenant, len).await
    }

    /// The key of the next event in the cache.
    fn event_key(&self, from: Offset) -> EventKey {
        let StreamMetadata { tail, closed, first, .. } = self.metadata;
        EventKey {
            incarnation: self.metadata.incarnation(),
            from,
            tail,
            closed,
            first,
            text: self.text,
            cursor: self.cursor(),
            view: self.view,
        }
    }

    /// Continues after an event that was encoded for another reader.
    fn take(&mut self, event: Event) -> Bytes {
        self.position = Position::At(event.to.offset, event.to.record);
        self.text = event.text;
        self.last_offset_sent = Some(self.next_offset());
        self.ended |= self.metadata.closed && self.at_end();
        event.bytes
    }

    fn cursor(&self) -> u64 {
        let now = self.engine.wall_time().0;
        cursor::next(self.client_cursor.as_deref(), now, self.jitter)
    }

    fn control_if_new(&mut self) -> Option<Bytes> {
        let new = self.last_offset_sent.as_ref() != Some(&self.next_offset());
        let closed = self.metadata.closed && self.at_end();
        (new || closed).then(|| self.control_only())
    }

    fn control_only(&mut self) -> Bytes {
        let (mut out, next_offset) = (BytesMut::new(), self.next_offset().to_string());
        let cursor = self.cursor().to_string();
        self.control(&mut out, &next_offset, &cursor);
        out.freeze()
    }

    fn control(&mut self, out: &mut BytesMut, next_offset: &str, cursor: &str) {
        let closed = self.metadata.closed && self.at_end();
        let next_record = match self.position {
            Position::At(_, record) => record.0,
            Position::Beyond(_) => self.metadata.next.0,
        };
        let json = self.metadata.is_json();
        let control = Control {
            next_offset,
            cursor: (!closed).then_some(cursor),
            up_to_date: self.at_end(),
            closed,
            first_record: json.then_some(self.metadata.first.0),
            next_record: json.then_some(next_record),
        };
        self.ids.write(out, next_offset, |out| sse::control(out, &control));
        self.last_offset_sent = Some(self.next_offset());
        self.ended |= closed;
    }

    fn at_end(&self) -> bool {
        match self.position {
            Position::At(offset, _) => offset == self.metadata.tail,
            Position::Beyond(_) => true,
        }
    }

    /// The offset from which the client continues.
    fn next_offset(&self) -> Beyond {
        match &self.position {
            Position::At(offset, _) => Beyond::Offset(*offset),
            Position::Beyond(beyond) => beyond.clone(),
        }
    }
}

/// The number of messages in the event that begins with the message at index `first`.
fn count_joined(messages: &Collected, first: usize) -> usize {
    if first + 1 == messages.ends.len() {
        return 1;
    }
    count_fitting(messages.each(first..messages.ends.len()).map(data_len_max), DATA_BYTES_MAX)
        .max(1)
}

/// The state of the text before an offset, such as an incomplete character. It is empty if that
/// text was discarded or is damaged.
async fn text_behind(
    engine: &EngineHandle,
    metadata: &StreamMetadata,
    offset: Offset,
) -> Result<TextEvents, Failure> {
    let from = Offset(offset.0.saturating_sub(LOOK_BACK_BYTES)).max(metadata.retained);
    if metadata.content.mode() != Mode::Text || from >= offset {
        return Ok(TextEvents::default());
    }
    match engine.collect(metadata, from, offset).await {
        Ok(text) => Ok(TextEvents::behind(&text.bytes)),
        Err(Failure::Broken(fault)) if fault.is_unavailable() => Err(Failure::Broken(fault)),
        Err(_) => Ok(TextEvents::default()),
    }
}
