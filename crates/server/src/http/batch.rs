//! `POST {stream}/append-batch` (`protocol.md` §19): many small appends in one request, each of
//! them decided separately.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use headwater_core::command::{AppendReceipt, Receipt};
use headwater_core::ids::Offset;
use headwater_core::invalid::{Invalid, code};
use headwater_core::refusal::Refusal;
use headwater_core::state::ProducerStamp;
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::Conditions;
use headwater_core::wire::headers::{self as h, Fields, NUMBER_MAX};
use http::request::Parts;
use http::{HeaderName, HeaderValue, StatusCode};
use serde::{Serialize, Serializer};
use tokio::time::Instant;

use super::append::{producer, read_body};
use super::request_body::{BufferedBody, RequestBody};
use super::respond::{self, Answer, Failure, Reply};
use super::{App, StreamRef, check_encoding};
use crate::engine::{Effect, EngineError, Outcome};

/// The most frames in one request.
const FRAMES_MAX: usize = 4096;

/// Headers of a single append, which are refused for a batch.
const NOT_HERE: [HeaderName; 3] = [h::STREAM_SEQ, h::STREAM_CLOSED, h::STREAM_RECORD_MATCH];

pub(super) async fn append(
    app: &Arc<App>,
    head: &Parts,
    body: &mut RequestBody,
    stream_ref: StreamRef,
) -> Answer {
    let metadata = app.metadata_for_write(&stream_ref.name).await?;
    let fields = Fields::of(&head.headers);
    if let Some(name) = NOT_HERE.iter().find(|name| head.headers.contains_key(*name)) {
        let detail = format!("the header {name} belongs to a single append");
        return Err(Invalid::new(code::INVALID_HEADER, detail).into());
    }
    let producer = producer(fields)?;
    let content = fields.content_type()?.ok_or(Refusal::ContentTypeMissing)?;
    check_encoding(fields)?;
    if !metadata.closed && !content.same_media_type(&metadata.content) {
        // The refusal shows the metadata, which has to be durable for that.
        app.requested_stream(&stream_ref).await?;
        return Err(Refusal::ContentTypeMismatch {
            expected: metadata.content.media_type(),
            got: content.media_type(),
        }
        .into());
    }
    let conditions = fields.conditions(app.engine.salt())?;
    let stream = stream_ref.incarnation.unwrap_or(metadata.id);
    let conditions = Conditions { incarnation: Some(stream), ..conditions };
    let BufferedBody { bytes, share } = app.take_body(body, app.longest_append()).await?;
    let mut appends = Vec::new();
    for (payload, index) in frames(bytes)?.into_iter().zip(0_u64..) {
        appends.push(Append {
            name: stream_ref.name.clone(),
            body: read_body(payload, Some(&content)).await?,
            content: Some(content.clone()),
            producer: producer.as_ref().map(|first| numbered(first, index)).transpose()?,
            stream_seq: None,
            close: false,
            record_match: None,
        });
    }
    let submitted = Instant::now();
    let sizes: Vec<usize> = appends.iter().map(|append| append.body.stored_bytes()).collect();
    let asked = appends.len();
    let (results, durable) = app.engine.submit_batch(appends, conditions);
    durable.await?;
    let results = results?;
    drop(share);
    app.worker_metrics.ack.took(submitted.elapsed());
    let mut outcomes = Vec::with_capacity(asked);
    for (result, bytes) in results.into_iter().zip(sizes) {
        match result {
            Ok(outcome) => {
                app.count_append(&stream_ref, &outcome, bytes);
                outcomes.push(outcome);
            }
            // Nothing of the batch was appended, so the whole request fails.
            Err(fault) if outcomes.is_empty() => return Err(fault.into()),
            Err(fault) if fault.is_unavailable() => {
                return Err(EngineError { effect: Effect::Unknown, ..fault }.into());
            }
            Err(_full) => break,
        }
    }
    let last = outcomes.iter().rev().find_map(receipt);
    let (tag, tail) =
        (last.map(|last| last.tag), last.map_or(metadata.tail, |last| last.next_offset));
    let mut reply = reply(outcomes, asked, tail, fields);
    match tag {
        Some(tag) => app.set_state_tag(reply.headers_mut(), tag),
        None => app.set_incarnation(reply.headers_mut(), stream),
    }
    Ok(reply)
}

/// The response to a batch of `asked` frames, after which the stream ends at `tail`.
fn reply(outcomes: Vec<Outcome>, asked: usize, tail: Offset, fields: Fields<'_>) -> Reply {
    let all_well = outcomes.len() == asked
        && outcomes.iter().all(|outcome| matches!(outcome, Outcome::Accepted(_)));
    if all_well && fields.prefers_minimal() {
        let mut reply = respond::status(StatusCode::NO_CONTENT);
        reply
            .headers_mut()
            .insert(h::PREFERENCE_APPLIED, HeaderValue::from_static("return=minimal"));
        return reply;
    }
    let mut reports: Vec<Report> =
        outcomes.into_iter().map(|outcome| Report::of(outcome, tail)).collect();
    reports.resize_with(asked, || Report::no_room(tail));
    respond::json(StatusCode::OK, &reports)
}

/// The result of one frame.
#[derive(Serialize)]
struct Report {
    status: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    #[serde(serialize_with = "as_text")]
    stream_next_offset: Offset,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream_record_start: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream_record_next: Option<u64>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stream_closed: bool,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde gives references")]
fn as_text<S: Serializer>(offset: &Offset, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(offset)
}

fn numbered(first: &ProducerStamp, index: u64) -> Result<ProducerStamp, Invalid> {
    let seq = first.seq + index;
    if seq > NUMBER_MAX {
        let detail = format!("the producer-seq of the last frame must be at most {NUMBER_MAX}");
        return Err(Invalid::new(code::INVALID_PRODUCER, detail));
    }
    Ok(ProducerStamp { seq, ..first.clone() })
}

/// Splits the body into frames. Each is a length in four bytes, big-endian, and a payload.
fn frames(mut body: Bytes) -> Result<Vec<Bytes>, Failure> {
    let broken = |why: &str| {
        Failure::problem(
            StatusCode::BAD_REQUEST,
            "INVALID_BATCH",
            "Malformed batch",
            format!("Nothing was appended: {why}."),
        )
    };
    let mut frames = Vec::new();
    while body.has_remaining() {
        if frames.len() == FRAMES_MAX {
            return Err(Failure::limit(
                StatusCode::PAYLOAD_TOO_LARGE,
                "TOO_MANY_FRAMES",
                "Too many frames",
                format!("A batch has at most {FRAMES_MAX} frames."),
                FRAMES_MAX as u64,
            ));
        }
        let len =
            body.try_get_u32().map_err(|_short| broken("the length of a frame is incomplete"))?;
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        if len == 0 {
            return Err(broken("a frame is empty"));
        }
        if len > body.remaining() {
            return Err(broken("a frame is incomplete"));
        }
        frames.push(body.split_to(len));
    }
    if frames.is_empty() {
        return Err(broken("it has no frames"));
    }
    Ok(frames)
}

fn receipt(outcome: &Outcome) -> Option<&AppendReceipt> {
    match outcome {
        Outcome::Accepted(Receipt::Appended(receipt)) => Some(receipt),
        _ => None,
    }
}

impl Report {
    /// The result of a frame. `tail` is the tail of the stream after the whole batch.
    fn of(outcome: Outcome, tail: Offset) -> Self {
        match outcome.decided() {
            Ok(Receipt::Appended(receipt)) => Self {
                status: 204,
                code: None,
                error: None,
                stream_next_offset: receipt.next_offset,
                stream_record_start: receipt.records.map(|(start, _)| start.0),
                stream_record_next: receipt.records.map(|(_, next)| next.0),
                stream_closed: false,
            },
            Ok(_) => unreachable!("an append returns an append receipt"),
            Err(refusal) => {
                let code = refusal.code();
                let error = refusal.to_string();
                let report = Self::refused(code.status.as_u16(), code.code, error, tail);
                match refusal {
                    Refusal::StreamClosed { tail } => {
                        Self { stream_next_offset: tail, stream_closed: true, ..report }
                    }
                    _ => report,
                }
            }
        }
    }

    /// The disk has no space for the frame.
    fn no_room(tail: Offset) -> Self {
        let error = "The disk has no space for this frame. Earlier frames are appended.";
        Self::refused(507, "DISK_FULL", error.to_owned(), tail)
    }

    fn refused(status: u16, code: &'static str, error: String, tail: Offset) -> Self {
        Self {
            status,
            code: Some(code),
            error: Some(error),
            stream_next_offset: tail,
            stream_record_start: None,
            stream_record_next: None,
            stream_closed: false,
        }
    }
}
