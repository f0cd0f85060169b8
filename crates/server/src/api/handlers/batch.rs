//! `POST {stream}/append-batch` (`protocol.md` §19): many small appends in one request, each of
//! them decided separately.

use headwater_contract::FrameResult;
use headwater_core::command::AppendReceipt;
use headwater_core::ids::{Offset, RecordRange};
use headwater_core::position::ReadTag;
use headwater_core::refusal::Refusal;
use headwater_core::stream::condition::Conditions;
use headwater_core::wire::batch::{BatchFields, frames};
use headwater_core::wire::headers::{self as h, Fields};
use headwater_engine::{Effect, EngineError, typed_receipt};
use http::{HeaderValue, StatusCode};
use tokio::time::Instant;

use super::append::read_body;
use crate::api::Call;
use crate::http::bodies::BufferedBody;
use crate::http::request::head::check_encoding;
use crate::http::response::failure::limit_name;
use crate::http::{HandlerResult, Reply, StreamRef, respond};
use crate::node::OwnerHandle;

/// About what an append takes in the log besides its messages and their lengths.
const APPEND_OVERHEAD_BYTES: u64 = 512;

type Decided = Result<AppendReceipt, Refusal>;

pub(crate) async fn append(
    owner: &OwnerHandle,
    call: Call<'_>,
    stream_ref: StreamRef,
) -> HandlerResult {
    let Call { app, head, body } = call;
    let metadata = owner.handle.metadata_for_write(&stream_ref.name).await?;
    let fields = Fields::of(&head.headers);
    let batch = BatchFields::parse(&head.headers, head.uri.query())?;
    check_encoding(fields)?;
    if let Err(mismatch) = batch.check_content(&metadata) {
        // The refusal shows the metadata, which has to be durable for that.
        owner.handle.requested_or_redacted(&stream_ref).await?;
        return Err(mismatch.into());
    }
    let conditions = fields.conditions(&stream_ref.name, owner.handle.salt())?;
    let stream = stream_ref.incarnation.unwrap_or(metadata.incarnation());
    let conditions = Conditions { incarnation: Some(stream), ..conditions };
    let BufferedBody { bytes, share } = app.bodies.take(body, app.bodies.longest_append()).await?;
    let mut appends = Vec::new();
    for (payload, index) in frames(bytes)?.into_iter().zip(0_u64..) {
        let body = read_body(payload, Some(&batch.content)).await?;
        appends.push(batch.append(stream_ref.name.clone(), index, body)?);
    }
    let sizes: Vec<_> = appends.iter().map(|append| append.body.size()).collect();
    if let Some(stamp) = appends.first().and_then(|first| first.producer.as_ref())
        && let Some(wait) = owner.handle.wait_for_predecessor(
            &app.access,
            head,
            &stream_ref.name,
            stamp,
            sizes.iter().map(|size| size.bytes).sum(),
        )
    {
        wait.await?;
    }
    let submitted = Instant::now();
    let log_bytes = sizes.iter().map(|size| 2 * size.bytes as u64 + APPEND_OVERHEAD_BYTES).sum();
    owner.engine.log.wait_for_space(log_bytes).await?;
    let asked = appends.len();
    let (results, durable) = owner.engine.writer.submit_batch(appends, conditions);
    durable.await?;
    let results = results?;
    drop(share);
    app.telemetry.worker().ack.took(submitted.elapsed());
    let mut outcomes = Vec::with_capacity(asked);
    for (result, size) in results.into_iter().zip(sizes) {
        match result {
            Ok(outcome) => {
                let result = outcome.receipt()?;
                app.telemetry.count_append(&stream_ref.name, &result, size);
                outcomes.push(match result {
                    Ok(receipt) => Ok(typed_receipt::<AppendReceipt>(receipt)?),
                    Err(refusal) => Err(refusal),
                });
            }
            // Nothing of the batch was appended, so the whole request fails.
            Err(fault) if outcomes.is_empty() => return Err(fault.into()),
            Err(fault) if fault.is_unavailable() || fault.lacks_log_file() => {
                return Err(EngineError { effect: Effect::Unknown, ..fault }.into());
            }
            Err(_full) => break,
        }
    }
    // The fence of a split has come before the first frame, so it refuses the whole request.
    if let Some(Err(refusal)) = outcomes.first()
        && refusal.is_of_placement()
        && outcomes.iter().all(Result::is_err)
    {
        return Err(refusal.clone().into());
    }
    // The response has the status 200, so nothing else counts a batch that has reached a limit.
    let mut refusals = outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
    if let Some(refusal) = refusals.find(|refusal| limit_name(refusal).is_some()) {
        app.telemetry.worker().refused(refusal.code().code, true);
    }
    let last = outcomes.iter().flatten().next_back();
    let (tag, tail) =
        (last.map(|last| last.tag), last.map_or(metadata.tail, |last| last.next_offset));
    let mut reply = reply(outcomes, asked, tail, fields);
    match tag {
        Some(tag) => {
            // Only the first written frame has the conditions, and with them an earlier revision.
            let tag = ReadTag { revision: stream.revision, ..tag };
            owner.handle.set_state_tag(reply.headers_mut(), tag);
        }
        None => owner.handle.set_incarnation(reply.headers_mut(), stream),
    }
    Ok(reply)
}

/// The response to a batch of `asked` frames, after which the stream ends at `tail`.
fn reply(outcomes: Vec<Decided>, asked: usize, tail: Offset, fields: Fields<'_>) -> Reply {
    let all_well = outcomes.len() == asked && outcomes.iter().all(Result::is_ok);
    if all_well && fields.prefers_minimal() {
        let mut reply = respond::status(StatusCode::NO_CONTENT);
        reply
            .headers_mut()
            .insert(h::PREFERENCE_APPLIED, HeaderValue::from_static("return=minimal"));
        return reply;
    }
    let mut results: Vec<_> = outcomes.into_iter().map(|outcome| result(outcome, tail)).collect();
    let no_room = "The disk has no space for this frame. Earlier frames are appended.";
    results.resize_with(asked, || refused(507, "DISK_FULL", no_room.to_owned(), tail));
    respond::json_in_order(StatusCode::OK, &results)
}

/// The result of a frame. `tail` is the tail of the stream after the whole batch.
fn result(outcome: Decided, tail: Offset) -> FrameResult {
    let refusal = match outcome {
        Ok(receipt) => {
            return FrameResult {
                status: 204,
                stream_next_offset: receipt.next_offset.to_string(),
                stream_record_start: receipt.records.map(|RecordRange { start, .. }| start.0),
                stream_record_next: receipt.records.map(|RecordRange { next, .. }| next.0),
                ..FrameResult::default()
            };
        }
        Err(refusal) => refusal,
    };
    let code = refusal.code();
    let at = |tail| refused(code.status.as_u16(), code.code, refusal.to_string(), tail);
    match refusal {
        Refusal::StreamClosed { tail } => FrameResult { stream_closed: true, ..at(tail) },
        _ => FrameResult { limit_name: limit_name(&refusal).map(str::to_owned), ..at(tail) },
    }
}

fn refused(status: u16, code: &str, error: String, tail: Offset) -> FrameResult {
    FrameResult {
        status,
        code: Some(code.to_owned()),
        error: Some(error),
        stream_next_offset: tail.to_string(),
        ..FrameResult::default()
    }
}
