//! `POST {stream}` (`protocol.md` §6): appends messages, closes a stream, or both.

use bytes::Bytes;
use headwater_core::command::{AppendReceipt, Body, BodySize, TypedCommand};
use headwater_core::content::{ContentType, Mode};
use headwater_core::ids::{Incarnation, RecordRange, StreamName};
use headwater_core::state::ProducerStamp;
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_core::values::ProducerSeq;
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::query;
use http::{HeaderMap, StatusCode};

use crate::api::App;
use crate::http::bodies::{BodyMemory, BufferedBody};
use crate::http::request::head::check_encoding;
use crate::http::response::blocking::blocking;
use crate::http::response::spare_headers;
use crate::http::{Access, Failure, HandlerResult, Head, Reply, RequestBody, StreamRef, respond};
use crate::node::EngineHandle;

/// Longer JSON bodies, in bytes, are parsed on another thread, since a worker serves other clients
/// too.
const JSON_BYTES_ON_WORKER_MAX: usize = 128 * 1024;

/// About how many headers a response with records, a producer or a credential has. Others fit into
/// a new map.
pub(super) const HEADERS_EXPECTED: usize = 12;

/// The protocol headers of an append, and the parameter that goes with a producer.
#[derive(Default)]
struct AppendHeaders {
    producer: Option<ProducerStamp>,
    retry_age_ms: Option<u32>,
    stream_seq: Option<Bytes>,
    close: bool,
    record_match: Option<u64>,
    conditions: Conditions,
}

/// An append whose body was read completely.
struct Read {
    command: TypedCommand<AppendReceipt>,
    /// The messages and bytes that it stores.
    size: BodySize,
    share: BodyMemory,
}

pub(crate) async fn append(
    engine: &EngineHandle,
    app: &App,
    head: &Head,
    body: &mut RequestBody,
    stream_ref: StreamRef,
) -> HandlerResult {
    let Read { command, size, share } = match read(engine, app, head, body, &stream_ref).await {
        Ok(read) => read,
        // A missing stream is reported before other errors in the request.
        Err(failure) => {
            engine.must_exist(&stream_ref).await?;
            return Err(failure);
        }
    };
    // The log has a copy of the body. Its memory permit is kept until the copy is written.
    let receipt = engine.append(head, &stream_ref.name, command, size)?.await?;
    drop(share);
    Ok(reply(engine, &app.access, &receipt, size.bytes > 0))
}

async fn read(
    engine: &EngineHandle,
    app: &App,
    head: &Head,
    body: &mut RequestBody,
    stream_ref: &StreamRef,
) -> Result<Read, Failure> {
    let fields = Fields::of(&head.headers);
    // Most appends have none of these headers, and then need no memory for them while the body
    // arrives.
    let headers = (!fields.is_plain())
        .then(|| AppendHeaders::read(fields, head.uri.query(), &stream_ref.name, engine.salt()))
        .transpose()?;
    if headers.as_ref().is_some_and(|headers| headers.close) {
        Box::pin(app.permissions(engine, head).require_close(&stream_ref.name)).await?;
    }
    check_encoding(fields)?;
    let (taken, incarnation) =
        engine.take_body_of(&app.bodies, stream_ref, body, app.bodies.longest_append()).await?;
    let BufferedBody { bytes, share } = taken;
    // A close without a body has no content, whatever `Content-Type` says.
    let content = if bytes.is_empty() { None } else { fields.content_type()? };
    let body = if is_long(&bytes) {
        Box::pin(read_body(bytes, content.as_ref())).await?
    } else {
        Body::read(bytes, content.as_ref())
    };
    let size = body.size();
    if let Some(stamp) = headers.as_ref().and_then(|headers| headers.producer.as_ref())
        && let Some(wait) =
            engine.wait_for_predecessor(&app.access, head, &stream_ref.name, stamp, size.bytes)
    {
        wait.await?;
    }
    let append = Append::new(stream_ref.name.clone(), content, body);
    let command = match (headers, stream_ref.incarnation.or(incarnation)) {
        (None, None) => TypedCommand::append(append),
        (headers, incarnation) => {
            headers.map_or_else(AppendHeaders::default, |headers| *headers).of(append, incarnation)
        }
    };
    Ok(Read { command, size, share })
}

impl AppendHeaders {
    fn read(
        fields: Fields<'_>,
        query: Option<&str>,
        stream: &StreamName,
        salt: u64,
    ) -> Result<Box<Self>, Failure> {
        Ok(Box::new(Self {
            producer: fields.producer()?.map(Into::into),
            retry_age_ms: query::retry_age_ms(query)?,
            stream_seq: stream_seq(fields)?,
            close: fields.closed()?,
            record_match: fields.record_match()?,
            conditions: fields.conditions(stream, salt)?,
        }))
    }

    /// The command of an append to the incarnation of the stream that the request was sent for.
    fn of(self, append: Append, incarnation: Option<Incarnation>) -> TypedCommand<AppendReceipt> {
        let Self { producer, retry_age_ms, stream_seq, close, record_match, conditions } = self;
        let append = Append { producer, retry_age_ms, stream_seq, close, record_match, ..append };
        TypedCommand::append(append).only_if(Conditions { incarnation, ..conditions })
    }
}

/// Whether a JSON body is too long to be parsed on a worker.
pub(crate) fn is_long(bytes: &Bytes) -> bool {
    bytes.len() > JSON_BYTES_ON_WORKER_MAX
}

/// The messages of a body, as far as they can be separated without the stream's metadata.
pub(crate) async fn read_body(
    bytes: Bytes,
    content: Option<&ContentType>,
) -> Result<Body, Failure> {
    let is_json = |content: &ContentType| content.mode() == Mode::Json;
    if !is_long(&bytes) || !content.is_some_and(is_json) {
        return Ok(Body::read(bytes, content));
    }
    let content = content.cloned();
    blocking(move || Ok(Body::read(bytes, content.as_ref()))).await
}

pub(crate) fn stream_seq(fields: Fields<'_>) -> Result<Option<Bytes>, Failure> {
    Ok(fields.stream_seq()?.map(|seq| Bytes::copy_from_slice(seq.as_bytes())))
}

/// A new batch of a producer gets 200, so that it can be distinguished from a repetition.
pub(crate) fn status(receipt: &AppendReceipt, has_messages: bool) -> StatusCode {
    let fresh_batch = receipt.producer.is_some() && !receipt.repeated && has_messages;
    if fresh_batch { StatusCode::OK } else { StatusCode::NO_CONTENT }
}

fn reply(
    engine: &EngineHandle,
    access: &Access,
    receipt: &AppendReceipt,
    has_messages: bool,
) -> Reply {
    let mut reply = respond::status(status(receipt, has_messages));
    let headers: &mut HeaderMap = reply.headers_mut();
    *headers = spare_headers::take();
    if receipt.records.is_some() || receipt.producer.is_some() || access.auth().is_some() {
        headers.reserve(HEADERS_EXPECTED);
    }
    engine.set_state_tag(headers, receipt.tag);
    respond::next_offset(headers, receipt.next_offset);
    if receipt.closed {
        headers.insert(h::STREAM_CLOSED, respond::TRUE);
    }
    if let Some(ProducerSeq { epoch, seq }) = receipt.producer {
        respond::insert_number(headers, h::PRODUCER_EPOCH, epoch);
        respond::insert_number(headers, h::PRODUCER_SEQ, seq);
    }
    if let Some(RecordRange { start, next }) = receipt.records {
        respond::insert_number(headers, h::STREAM_RECORD_START, start.0);
        respond::insert_number(headers, h::STREAM_RECORD_NEXT, next.0);
    }
    reply
}

#[cfg(test)]
mod tests {
    use super::*;

    /// glibc caches freed blocks of up to this many bytes for each thread.
    const TCACHE_BYTES_MAX: usize = 1032;

    fn future_size<'a, F>(
        _: fn(&'a EngineHandle, &'a App, &'a Head, &'a mut RequestBody, StreamRef) -> F,
    ) -> usize {
        size_of::<F>()
    }

    #[test]
    fn the_append_future_fits_a_small_allocation() {
        assert!(future_size(append) <= TCACHE_BYTES_MAX, "{}", future_size(append));
    }
}
