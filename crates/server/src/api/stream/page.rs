//! One page of a stream as a response: its headers, and its body in the requested format.

use std::ops::RangeInclusive;

use headwater_core::ids::{Boundary, Offset};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::accept::Representation;
use headwater_core::wire::coding::Coding;
use headwater_core::wire::etag::{ETag, ReadIdentity};
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::query::{ReadQuery, ReadStart};
use http::{HeaderMap, HeaderValue, StatusCode, header};

use super::metadata::stream_headers;
use super::official::has_state_offsets;
use crate::api::App;
use crate::http::request::head::passes_http_10;
use crate::http::response::encode::{compressed, set_coding};
use crate::http::response::encoders::{Candidate, Compressor};
use crate::http::response::format::{Form, Page};
use crate::http::response::whole_read::WholeRead;
use crate::http::{Body, Encoders, Failure, Head, Reply, respond};
use crate::node::EngineHandle;
use crate::node::engine_handle::page::{BodyOptions, SMALL_PAGE_BYTES};
use crate::node::read_cache::Replay;

/// The lengths of the replays that are cached. A shorter one costs little more than its request.
const CACHED_REPLAY_BYTES: RangeInclusive<u64> = 8 << 10..=2 << 20;

/// `Cache-Control` of a page that ends before the tail. Such a page never changes. Caches may keep
/// it only briefly, since the stream may be deleted and its name used again.
const FULL: HeaderValue = HeaderValue::from_static("public, max-age=60");

/// `Cache-Control` of a long-poll response with data. A shared cache answers all clients that wait
/// at the same offset with it; browsers revalidate.
const POLLED: HeaderValue = HeaderValue::from_static("public, max-age=0, s-maxage=20");

/// The kind of a read, as far as it matters to the response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadKind {
    /// A catch-up read from an offset.
    Page,
    /// A long-poll from an offset.
    LongPoll,
    /// A read from a position relative to the current tail or retention boundary.
    Relative,
    /// A read from `tail-n`. Its client knows no start from which to compute the length.
    TailBytes,
    /// A download, which has only the plain form.
    Download,
}

impl ReadKind {
    pub(crate) fn by(query: &ReadQuery) -> Self {
        match &query.start {
            Some(ReadStart::TailBytes(_)) => Self::TailBytes,
            Some(start) if start.is_relative() => Self::Relative,
            _ if query.live.is_some() => Self::LongPoll,
            _ => Self::Page,
        }
    }

    /// Whether the response needs `Content-Length`, so that its client notices if it is cut. Each
    /// deploy cuts one that `exceeds_page`, and some proxies end it with a regular last chunk.
    fn needs_length(self, head: &Head, form: &Form, exceeds_page: bool) -> bool {
        let may_look_complete = || exceeds_page || passes_http_10(head);
        match self {
            Self::TailBytes => true,
            // Nobody parses a file while it is saved.
            Self::Download => may_look_complete(),
            Self::Page | Self::LongPoll | Self::Relative => {
                // The readers of frames compare a page with its offsets.
                let shows_cut = form.is_array() || matches!(form, Form::Frames { .. });
                !shows_cut && may_look_complete()
            }
        }
    }
}

impl Page {
    /// The `Cache-Control` of the page.
    fn cache_control(self, metadata: &StreamMetadata, asked: ReadKind) -> HeaderValue {
        match asked {
            _ if self.from.offset == self.to.offset => respond::NO_STORE,
            ReadKind::Relative | ReadKind::TailBytes | ReadKind::Download => respond::NO_STORE,
            ReadKind::LongPoll => POLLED,
            // A page that reaches the tail may be outdated soon. Its `ETag` makes revalidation
            // cheap.
            ReadKind::Page if self.to.offset == metadata.tail => respond::NO_CACHE,
            ReadKind::Page => FULL,
        }
    }
}

/// The `ETag` of a read from `start` to `end`. Both may be beyond the tail.
pub(crate) fn read_tag(
    engine: &EngineHandle,
    metadata: &StreamMetadata,
    start: Offset,
    end: Offset,
    representation: Representation,
    coding: Coding,
) -> ETag {
    ETag::of_read(&ReadIdentity {
        salt: engine.salt(),
        incarnation: metadata.incarnation(),
        start,
        end,
        closed: metadata.closed && end >= metadata.tail,
        placeholder: metadata.snapshot.as_ref().is_some_and(|it| it.is_placeholder()),
        representation,
        coding,
    })
}

/// The response with all messages from `from` to the tail.
pub(crate) async fn whole_reply(
    engine: &EngineHandle,
    app: &App,
    head: &Head,
    metadata: &StreamMetadata,
    from: Boundary,
    asked: ReadKind,
) -> Result<Reply, Failure> {
    let len = metadata.tail.since(from.offset);
    // A standby would have all of it in memory.
    engine.require_storage(|| len > SMALL_PAGE_BYTES)?;
    let page = Page { from, to: metadata.end() };
    let exceeds_page = len > app.config.read_page_bytes;
    // Boxed, since each read of a page would have memory for it.
    let mut reply = Box::pin(reply(engine, app, head, metadata, page, asked, exceeds_page)).await?;
    if exceeds_page {
        // If a proxy ends a cut response regularly, only its incomplete array shows the cut. The
        // official client takes a body without a single byte for an empty array.
        reply.body_mut().make_first_piece().await;
    }
    WholeRead::mark(&mut reply, &app.config, Some(len));
    Ok(reply)
}

/// The response to a catch-up read or a long-poll with data, or 304 if the client has it
/// already.
pub(crate) fn page_reply(
    engine: &EngineHandle,
    app: &App,
    head: &Head,
    metadata: &StreamMetadata,
    page: Page,
    asked: ReadKind,
) -> impl Future<Output = Result<Reply, Failure>> {
    reply(engine, app, head, metadata, page, asked, false)
}

/// The response with the messages of `page`. Only a whole read or a download `exceeds_page`.
async fn reply(
    engine: &EngineHandle,
    app: &App,
    head: &Head,
    metadata: &StreamMetadata,
    page: Page,
    asked: ReadKind,
    exceeds_page: bool,
) -> Result<Reply, Failure> {
    let representation = if asked == ReadKind::Download {
        Representation::Array
    } else if has_state_offsets(&app.config, head, metadata) {
        Representation::ArrayWithOffsets
    } else {
        representation(head, metadata)
    };
    let needs_length = asked.needs_length(
        head,
        &Form::new(metadata.is_json(), representation, page),
        exceeds_page,
    );
    let (etag, fresh) =
        tagged(engine, &app.encoders, head, metadata, page, representation, needs_length);
    let mut reply = match fresh {
        ConditionalResult::Known => respond::to_read(StatusCode::NOT_MODIFIED, Body::empty()),
        ConditionalResult::Coded(compressor) => {
            let is_replay =
                page.to.offset == metadata.tail && asked != ReadKind::LongPoll && !exceeds_page;
            let read = Read { page, representation, exceeds_page, needs_length, is_replay };
            read.respond(engine, app, head, metadata, compressor).await?
        }
    };
    let headers = reply.headers_mut();
    respond::insert_bytes(headers, header::ETAG, etag.as_bytes());
    page_headers(headers, metadata, page, representation);
    headers.insert(header::CACHE_CONTROL, page.cache_control(metadata, asked));
    respond::sandbox(headers);
    app.encoders.vary(headers, metadata);
    // Even without `auth`, a proxy may check credentials. A shared cache in front of that proxy
    // must not give the response to other clients.
    if head.headers.contains_key(header::AUTHORIZATION) {
        respond::keep_private(headers);
    }
    engine.renew(metadata).await?;
    Ok(reply)
}

/// What decides how the body of a page is made.
struct Read {
    page: Page,
    representation: Representation,
    exceeds_page: bool,
    needs_length: bool,
    /// Whether other readers are likely to ask for the same messages.
    is_replay: bool,
}

impl Read {
    /// A response with the body from the cache or from storage.
    async fn respond(
        &self,
        engine: &EngineHandle,
        app: &App,
        head: &Head,
        metadata: &StreamMetadata,
        compressor: Option<Compressor>,
    ) -> Result<Reply, Failure> {
        let Self { page, representation, .. } = *self;
        let form = Form::new(metadata.is_json(), representation, page);
        let mut len = form.len(page);
        let coding = compressor.as_ref().map_or(Coding::Identity, Compressor::coding);
        let (incarnation, from, to) = (metadata.incarnation(), page.from.offset, page.to.offset);
        let replay = Replay { incarnation, from, to, representation, coding };
        let replay_len = len.filter(|len| self.is_replay && CACHED_REPLAY_BYTES.contains(len));
        if let Some(body) = replay_len.and_then(|_| engine.cached_replay(&app.read_cache, replay)) {
            engine.count_read(&app.telemetry, metadata, to.since(from));
            return Ok(page_response(body, coding, len));
        }
        let has_records = matches!(form, Form::Records { .. });
        let with_times = has_records && head.query().wants_times.clone()?;
        let allows_sendfile = compressor.is_none() && head.allows_sendfile;
        let options = BodyOptions { form, with_times, allows_sendfile };
        let mut body = engine.page_body(&app.budgets, metadata, page, options).await?;
        // A client that reads only the beginning of a huge stream must not pay for all.
        if self.exceeds_page && body.is_long() {
            engine.count_as_sent(&app.telemetry, metadata, &mut body, to.since(from));
        } else {
            engine.count_read(&app.telemetry, metadata, to.since(from));
        }
        // A complete body has its length already.
        if self.needs_length && has_records && body.is_long() {
            let form = Form::new(metadata.is_json(), representation, page);
            let options = BodyOptions { form, with_times, allows_sendfile: false };
            len = Some(Box::pin(engine.body_len(metadata, page, options)).await?);
        }
        if let Some(compressor) = compressor {
            body = compressed(body, compressor);
        }
        if let Some(len) = replay_len {
            body =
                Box::pin(engine.cache_replay(&app.read_cache, metadata, replay, len, body)).await;
        }
        Ok(page_response(body, coding, len))
    }
}

/// A response whose `body` is in `coding`, and has `len` bytes without it.
fn page_response(body: Body, coding: Coding, len: Option<u64>) -> Reply {
    let mut reply = respond::to_read(StatusCode::OK, body);
    let headers = reply.headers_mut();
    match len {
        Some(len) if coding == Coding::Identity => {
            respond::insert_number(headers, header::CONTENT_LENGTH, len);
        }
        _ => set_coding(headers, coding),
    }
    reply
}

/// The `ETag` of a read response, which depends on the content coding, and whether the body is
/// needed.
fn tagged(
    engine: &EngineHandle,
    encoders: &Encoders,
    head: &Head,
    metadata: &StreamMetadata,
    page: Page,
    representation: Representation,
    needs_length: bool,
) -> (ETag, ConditionalResult) {
    let tag = |coding| {
        read_tag(engine, metadata, page.from.offset, page.to.offset, representation, coding)
    };
    let known = |etag: &ETag| Fields::of(&head.headers).if_none_match(etag);
    let candidate = Candidate::new(page.to.offset.since(page.from.offset), &[&metadata.content]);
    let coding = if needs_length { Coding::Identity } else { encoders.coding(head, &candidate) };
    let etag = tag(coding);
    if known(&etag) {
        return (etag, ConditionalResult::Known);
    }
    if coding == Coding::Identity {
        return (etag, ConditionalResult::Coded(None));
    }
    if let Some(compressor) = encoders.compressor(coding) {
        return (etag, ConditionalResult::Coded(Some(compressor)));
    }
    let etag = tag(Coding::Identity);
    let fresh =
        if known(&etag) { ConditionalResult::Known } else { ConditionalResult::Coded(None) };
    (etag, fresh)
}

/// The result of a conditional request.
enum ConditionalResult {
    /// The client has the current response: 304.
    Known,
    /// The client gets a body, which is compressed if a compressor is given.
    Coded(Option<Compressor>),
}

/// The requested format, if the stream has it.
pub(crate) fn representation(head: &Head, metadata: &StreamMetadata) -> Representation {
    if metadata.is_json() && head.query().wants_envelopes {
        return Representation::RecordNdjson;
    }
    let asked = Fields::of(&head.headers).representation();
    if metadata.is_json() || asked == Representation::Frames {
        asked
    } else {
        Representation::Array
    }
}

/// Sets the headers of a page.
pub(crate) fn page_headers(
    headers: &mut HeaderMap,
    metadata: &StreamMetadata,
    page: Page,
    representation: Representation,
) {
    let content = match representation {
        Representation::Array | Representation::ArrayWithOffsets => metadata.content.as_str(),
        other => other.media_type(),
    };
    respond::content_type(headers, content);
    respond::next_offset(headers, page.to.offset);
    let at_tail = page.to.offset == metadata.tail;
    if at_tail {
        headers.insert(h::STREAM_UP_TO_DATE, respond::TRUE);
        if metadata.closed {
            headers.insert(h::STREAM_CLOSED, respond::TRUE);
        }
    }
    stream_headers(headers, metadata);
    if metadata.is_json() {
        respond::insert_number(headers, h::STREAM_RECORD_START, page.from.record.0);
        respond::insert_number(headers, h::STREAM_RECORD_NEXT, page.to.record.0);
    }
}
