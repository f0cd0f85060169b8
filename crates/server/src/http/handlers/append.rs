//! `POST {stream}` (`protocol.md` §6): appends messages, closes a stream, or both.

use std::sync::Arc;

use bytes::Bytes;
use headwater_core::command::{AppendReceipt, Body, Command, Receipt};
use headwater_core::content::{ContentType, Mode};
use headwater_core::ids::StreamId;
use headwater_core::state::ProducerStamp;
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_core::wire::headers::{self as h, Fields};
use headwater_core::wire::query;
use headwater_engine::{EngineError, PendingOutcome};
use http::request::Parts;
use http::{HeaderMap, StatusCode, Version};
use tokio::time::Instant;

use crate::engine_threads::submit_and_commit;
use crate::http::request::body::{BodyMemory, BufferedBody, RequestBody};
use crate::http::request::head::check_encoding;
use crate::http::response::blocking::blocking;
use crate::http::response::respond::{self, Answer, Failure, Reply};
use crate::http::response::spare_headers;
use crate::http::{App, StreamRef};

/// Longer JSON bodies, in bytes, are parsed on another thread, since a worker serves other clients
/// too.
const JSON_BYTES_ON_WORKER_MAX: usize = 128 * 1024;

/// About how many headers a response with records, a producer or a credential has. Others fit into
/// a new map.
const HEADERS_EXPECTED: usize = 12;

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
    command: Command,
    /// The messages and bytes that it stores.
    size: [usize; 2],
    share: BodyMemory,
}

pub(crate) async fn append(
    app: &Arc<App>,
    head: &Parts,
    body: &mut RequestBody,
    stream_ref: StreamRef,
) -> Answer {
    let Read { command, size, share } = match read(app, head, body, &stream_ref).await {
        Ok(read) => read,
        // A missing stream is reported before other errors in the request.
        Err(failure) => {
            app.must_exist(&stream_ref).await?;
            return Err(failure);
        }
    };
    let receipt = if let Some(uplink) = &app.uplink {
        Box::pin(uplink.append(command)).await?
    } else {
        let submitted = Instant::now();
        let pending = submit(app, head, &command)?;
        // The log has a copy of the body. Its memory permit is kept until the copy is written.
        drop(command);
        let result = pending.wait().await?.decided();
        app.worker_metrics.ack.took(submitted.elapsed());
        app.count_append(&stream_ref.name, &result, size);
        result?
    };
    drop(share);
    match receipt {
        Receipt::Appended(receipt) => Ok(reply(app, &receipt, size[1] > 0)),
        _ => unreachable!("an append returns an append receipt"),
    }
}

/// Submits an append. If the log is idle and the worker has no other connection, the worker also
/// commits it. Over HTTP/2 it does not, since other requests of the connection might wait.
fn submit(app: &App, head: &Parts, command: &Command) -> Result<PendingOutcome, EngineError> {
    let may_block = head.version != Version::HTTP_2;
    match may_block.then(|| app.load.block_if_alone()).flatten() {
        Some(_blocked) => submit_and_commit(&app.engine, &app.metrics.commits, command),
        None => app.engine.submit(command),
    }
}

async fn read(
    app: &App,
    head: &Parts,
    body: &mut RequestBody,
    stream_ref: &StreamRef,
) -> Result<Read, Failure> {
    let fields = Fields::of(&head.headers);
    // Most appends have none of these headers, and then need no memory for them while the body
    // arrives.
    let headers = (!fields.is_plain())
        .then(|| AppendHeaders::read(fields, head.uri.query(), app.salt()))
        .transpose()?;
    check_encoding(fields)?;
    let (taken, incarnation) = app.take_body_of(stream_ref, body, app.longest_append()).await?;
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
        && let Some(wait) = app.wait_for_predecessor(head, &stream_ref.name, stamp, size[1])
    {
        wait.await?;
    }
    let append = Append::new(stream_ref.name.clone(), content, body);
    let command = match (headers, stream_ref.incarnation.or(incarnation)) {
        (None, None) => Command::Append(append),
        (headers, incarnation) => {
            headers.map_or_else(AppendHeaders::default, |headers| *headers).of(append, incarnation)
        }
    };
    Ok(Read { command, size, share })
}

impl AppendHeaders {
    fn read(fields: Fields<'_>, query: Option<&str>, salt: u64) -> Result<Box<Self>, Failure> {
        Ok(Box::new(Self {
            producer: fields.producer()?.map(Into::into),
            retry_age_ms: query::retry_age_ms(query)?,
            stream_seq: stream_seq(fields)?,
            close: fields.closed()?,
            record_match: fields.record_match()?,
            conditions: fields.conditions(salt)?,
        }))
    }

    /// The command of an append to the incarnation of the stream that the request was sent for.
    fn of(self, append: Append, incarnation: Option<StreamId>) -> Command {
        let Self { producer, retry_age_ms, stream_seq, close, record_match, conditions } = self;
        let append = Append { producer, retry_age_ms, stream_seq, close, record_match, ..append };
        Command::Append(append).only_if(Conditions { incarnation, ..conditions })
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

fn reply(app: &App, receipt: &AppendReceipt, has_messages: bool) -> Reply {
    let mut reply = respond::status(status(receipt, has_messages));
    let headers: &mut HeaderMap = reply.headers_mut();
    *headers = spare_headers::take();
    if receipt.records.is_some() || receipt.producer.is_some() || app.auth.is_some() {
        headers.reserve(HEADERS_EXPECTED);
    }
    app.set_state_tag(headers, receipt.tag);
    respond::next_offset(headers, receipt.next_offset);
    if receipt.closed {
        headers.insert(h::STREAM_CLOSED, respond::TRUE);
    }
    if let Some((epoch, seq)) = receipt.producer {
        respond::insert(headers, h::PRODUCER_EPOCH, epoch);
        respond::insert(headers, h::PRODUCER_SEQ, seq);
    }
    if let Some((start, next)) = receipt.records {
        respond::insert(headers, h::STREAM_RECORD_START, start);
        respond::insert(headers, h::STREAM_RECORD_NEXT, next);
    }
    reply
}

#[cfg(test)]
mod tests {
    use super::*;

    /// glibc caches freed blocks of up to this many bytes for each thread.
    const TCACHE_BYTES_MAX: usize = 1032;

    fn future_size<'a, F>(
        _: fn(&'a Arc<App>, &'a Parts, &'a mut RequestBody, StreamRef) -> F,
    ) -> usize {
        size_of::<F>()
    }

    #[test]
    fn the_append_future_fits_a_small_allocation() {
        assert!(future_size(append) <= TCACHE_BYTES_MAX, "{}", future_size(append));
    }
}
