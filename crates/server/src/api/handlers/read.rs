//! `GET {stream}` and `HEAD {stream}` (`protocol.md` §9): catch-up reads and metadata.

use std::sync::Arc;

use bytes::Bytes;
use headwater_core::ids::{Incarnation, Offset};
use headwater_core::position::{EventId, ReadTag};
use headwater_core::stream::read::{Beyond, Start, StreamMetadata};
use headwater_core::wire::accept::Representation;
use headwater_core::wire::coding::Coding;
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::query::{self, Live, OffsetToken, ReadQuery, ReadStart};
use headwater_core::wire::resume::{Reconnect, last_event_id};
use http::{StatusCode, header};

use super::{long_poll, sse};
use crate::api::App;
use crate::api::stream::metadata::head_headers;
use crate::api::stream::official::is_whole;
use crate::api::stream::page::{
    ReadKind, page_headers, page_reply, read_tag, representation, whole_reply,
};
use crate::config::Config;
use crate::http::access::admission::principal;
use crate::http::response::format::Page;
use crate::http::{Body, Encoders, Failure, HandlerResult, Head, Reply, StreamRef, respond};
use crate::node::EngineHandle;
use crate::node::engine_handle::lookup::ATTEMPTS_MAX;
use crate::node::engine_handle::page::SMALL_PAGE_BYTES;

pub(crate) async fn read(
    engine: &EngineHandle,
    app: &Arc<App>,
    head: &Head,
    stream_ref: StreamRef,
) -> HandlerResult {
    for _ in 0..ATTEMPTS_MAX {
        let mut metadata = stream_ref.check(engine.lookup_for_read(&stream_ref.name).await??)?;
        let mut query = head.query().read.clone()?;
        engine.require_storage(|| needs_storage(&app.config, head, &metadata, &query))?;
        if let Some(ReadStart::Since(_)) = query.start {
            // The search needs the exact time of the last write.
            metadata = Box::pin(engine.requested_stream(&stream_ref)).await?;
        }
        let is_relative = query.start.as_ref().is_some_and(ReadStart::is_relative);
        if let Some(last) = checked_event_id(head, &metadata, &query)? {
            let reconnect = Box::pin(reconnect(engine, &stream_ref, &metadata, last)).await?;
            let Some(rest) = reconnect.rest(query, &metadata)? else {
                return Ok(nothing_left(engine, &metadata, &reconnect));
            };
            query = rest;
        }
        let start = metadata.start(query.start.as_ref())?;
        let attempt = Attempt::new(&metadata, &query, &start);
        let answer = match (exact_start(engine, &metadata, &query, start).await, query.live) {
            (Err(failure), _) => Err(failure),
            // The other reads are boxed, since each waiting long-poll would have memory for them.
            (Ok(start), None) => {
                Box::pin(catch_up(engine, app, head, &metadata, &start, &query)).await
            }
            (Ok(start), Some(Live::LongPoll)) => {
                long_poll::read(engine, app, head, metadata, start, query).await
            }
            (Ok(start), Some(Live::Sse)) => {
                Box::pin(sse::read(engine, app, head, metadata, start, query, is_relative)).await
            }
        };
        let may_be_trimmed = matches!(answer, Err(Failure::Problem(..) | Failure::Broken(_)));
        if !(may_be_trimmed && attempt.was_trimmed(engine, &stream_ref).await?) {
            return answer.map(|reply| attempt.complete(engine, head, &stream_ref, reply));
        }
    }
    Err(Failure::unsettled())
}

/// What is kept of a read while it makes its response, or waits for one.
struct Attempt {
    asked: Option<ReadStart>,
    incarnation: Incarnation,
    retained: Offset,
    is_beyond_tail: bool,
}

impl Attempt {
    fn new(metadata: &StreamMetadata, query: &ReadQuery, start: &Start) -> Self {
        Self {
            asked: query.start.clone(),
            incarnation: metadata.incarnation(),
            retained: metadata.retained,
            is_beyond_tail: matches!(start, Start::Beyond(_)),
        }
    }

    /// Whether data was discarded during the read. That is no damage: the read begins anew, or is
    /// refused if its start is gone.
    async fn was_trimmed(
        &self,
        engine: &EngineHandle,
        stream_ref: &StreamRef,
    ) -> Result<bool, Failure> {
        let now = engine.requested_stream(stream_ref).await?;
        let start = now.start(self.asked.as_ref())?;
        Ok(now.retained != self.retained && start != Start::Now)
    }

    /// Adds the headers that all kinds of read have.
    fn complete(
        &self,
        engine: &EngineHandle,
        head: &Head,
        stream_ref: &StreamRef,
        mut reply: Reply,
    ) -> Reply {
        if self.is_beyond_tail {
            mark_beyond_tail(&mut reply);
        }
        engine.set_incarnation(reply.headers_mut(), self.incarnation);
        if stream_ref.incarnation.is_some() && head.headers.contains_key(h::STREAM_INCARNATION) {
            respond::add_vary(reply.headers_mut(), "stream-incarnation");
        }
        reply
    }
}

/// The last event that a reconnecting SSE reader has received. An imported stream refuses the
/// offsets of its former server, there and in the query.
fn checked_event_id(
    head: &Head,
    metadata: &StreamMetadata,
    query: &ReadQuery,
) -> Result<Option<EventId>, Failure> {
    let offset = || query::first(head.uri.query(), "offset");
    let event_id = if query.live == Some(Live::Sse) {
        let is_id = |text: &str| EventId::has_server_form(text, offset().as_deref());
        last_event_id(&head.headers, head.uri.query(), is_id)?
    } else {
        None
    };
    if metadata.is_imported() {
        offset().as_deref().map_or(Ok(()), OffsetToken::check_own_form)?;
        event_id.as_deref().map_or(Ok(()), OffsetToken::check_own_form)?;
    }
    Ok(event_id.map(|id| EventId::parse(&id)).transpose()?)
}

/// Where a read begins. For a time or a number of bytes, `start` is only the earliest possible
/// position, and storage finds the exact one.
async fn exact_start(
    engine: &EngineHandle,
    metadata: &StreamMetadata,
    query: &ReadQuery,
    start: Start,
) -> Result<Start, Failure> {
    match query.start {
        Some(ReadStart::Since(since)) => Box::pin(engine.start_since(metadata, since)).await,
        Some(ReadStart::TailBytes(count)) => {
            Box::pin(engine.start_before_tail(metadata, count)).await
        }
        _ => Ok(start),
    }
}

/// The response to a reconnecting SSE reader that has received everything.
fn nothing_left(engine: &EngineHandle, metadata: &StreamMetadata, reconnect: &Reconnect) -> Reply {
    let mut reply = sse::over(engine, metadata, &reconnect.last.offset);
    if reconnect.is_beyond_tail(metadata) {
        mark_beyond_tail(&mut reply);
    }
    reply
}

/// Tells the client that its offset was beyond the tail when the request arrived.
fn mark_beyond_tail(reply: &mut Reply) {
    let is_page = reply.headers().contains_key(header::ETAG);
    let headers = reply.headers_mut();
    headers.insert(h::STREAM_BEYOND_TAIL, respond::TRUE);
    // A long-poll gets messages once the stream has grown past its offset. From then on the offset
    // is valid, so no cache may give this response to another reader.
    if is_page {
        headers.insert(header::CACHE_CONTROL, respond::NO_STORE);
    }
}

/// Whether only the owner serves a read: it needs the times of messages, or a long page, which the
/// owner streams and reads ahead.
fn needs_storage(
    config: &Config,
    head: &Head,
    metadata: &StreamMetadata,
    query: &ReadQuery,
) -> bool {
    let unread = match (&query.start, metadata.start(query.start.as_ref())) {
        (Some(ReadStart::TailBytes(count)), _) => {
            metadata.tail.since(metadata.retained).min(*count)
        }
        (_, Ok(Start::At(offset))) => metadata.tail.since(offset),
        _ => 0,
    };
    let is_page = query.live != Some(Live::Sse) && query.max_records.is_none();
    (is_page && unread.min(query.page_bytes(config.read_page_bytes)) > SMALL_PAGE_BYTES)
        || matches!(query.start, Some(ReadStart::Since(_)))
        || head.query().wants_times != Ok(false)
}

/// Finds the position of a `Last-Event-ID` in the stream.
async fn reconnect(
    engine: &EngineHandle,
    stream_ref: &StreamRef,
    metadata: &StreamMetadata,
    last: EventId,
) -> Result<Reconnect, Failure> {
    let record = match metadata.start(Some(&ReadStart::Offset(last.offset.clone())))? {
        Start::At(offset) => {
            let found = engine.boundary(metadata, offset).await;
            if found.is_err() {
                engine.requested_stream(stream_ref).await?.at(offset)?;
            }
            found?
        }
        _ => None,
    };
    Ok(Reconnect { last, record, names_incarnation: stream_ref.incarnation.is_some() })
}

async fn catch_up(
    engine: &EngineHandle,
    app: &Arc<App>,
    head: &Head,
    metadata: &StreamMetadata,
    start: &Start,
    query: &ReadQuery,
) -> HandlerResult {
    match start {
        Start::Now => {
            engine.renew(metadata).await?;
            Ok(nothing_new(&app.encoders, head, metadata))
        }
        Start::Beyond(beyond) => {
            engine.renew(metadata).await?;
            Ok(nothing_yet(engine, &app.encoders, head, metadata, beyond))
        }
        Start::At(_) | Start::Record(_) => {
            let from = engine.place(metadata, start).await?;
            let kind = ReadKind::by(query);
            let page_bytes = query.page_bytes(app.config.read_page_bytes);
            // Most reads fit into one page, and are the same either way.
            if metadata.tail.since(from.offset) > page_bytes && is_whole(&app.config, head) {
                return whole_reply(engine, app, head, metadata, from, kind).await;
            }
            let page = engine.page(metadata, from, page_bytes, query.max_records).await?;
            page_reply(engine, app, head, metadata, page, kind).await
        }
    }
}

/// The empty response at the tail. It describes one instant, so it has no `ETag` and must not be
/// cached.
fn nothing_new(encoders: &Encoders, head: &Head, metadata: &StreamMetadata) -> Reply {
    let tail = metadata.end();
    let representation = representation(head, metadata);
    let body = match representation {
        Representation::Array if metadata.is_json() => Bytes::from_static(b"[]"),
        _ => Bytes::new(),
    };
    let mut reply = respond::to_read(StatusCode::OK, Body::Full(body));
    let page = Page { from: tail, to: tail };
    page_headers(reply.headers_mut(), metadata, page, representation);
    reply.headers_mut().insert(header::CACHE_CONTROL, respond::NO_STORE);
    encoders.vary(reply.headers_mut(), metadata);
    reply
}

/// The empty response beyond the tail. Like each response about an offset it has an `ETag`
/// (`protocol.md` §9.3), which is valid until the stream grows past that offset.
fn nothing_yet(
    engine: &EngineHandle,
    encoders: &Encoders,
    head: &Head,
    metadata: &StreamMetadata,
    beyond: &Beyond,
) -> Reply {
    let at = match beyond {
        Beyond::Offset(offset) => *offset,
        Beyond::Never(_) => Offset(u64::MAX),
    };
    let etag = read_tag(engine, metadata, at, at, representation(head, metadata), Coding::Identity);
    let mut reply = nothing_new(encoders, head, metadata);
    if Fields::of(&head.headers).if_none_match(&etag) {
        *reply.status_mut() = StatusCode::NOT_MODIFIED;
        *reply.body_mut() = Body::empty();
    }
    respond::insert_bytes(reply.headers_mut(), header::ETAG, etag.as_bytes());
    respond::insert(reply.headers_mut(), h::STREAM_NEXT_OFFSET, beyond);
    reply
}

/// `HEAD {stream}`: metadata. It does not extend a sliding TTL. Writers use it to check that their
/// stream still exists, so it accepts an earlier revision, and repeats that.
pub(crate) async fn head(
    engine: &EngineHandle,
    encoders: &Encoders,
    head: &Head,
    stream_ref: StreamRef,
) -> HandlerResult {
    let metadata = engine.requested_or_redacted(&stream_ref).await?;
    let revision = stream_ref.incarnation.map_or(metadata.revision, |named| named.revision);
    let mut reply = respond::to_read(StatusCode::OK, Body::empty());
    let headers = reply.headers_mut();
    engine.set_state_tag(headers, ReadTag { revision, ..metadata.tag() });
    head_headers(engine, principal(head), headers, &metadata)?;
    headers.insert(header::CACHE_CONTROL, respond::NO_STORE);
    encoders.vary(headers, &metadata);
    Ok(reply)
}
