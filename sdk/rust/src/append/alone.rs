//! An append in its own request.

use std::slice;

use http::{Method, StatusCode};
use serde::Deserialize;

use super::shared::{self, Grouping};
use super::{Append, Appended, Outgoing};
use crate::error::{HeadwaterError, Result};
use crate::form::MAY_BE_STORED;
use crate::message::{encode, push_frame};
use crate::response::{self, broken_off, header, incarnation, next_offset, refusal};
use crate::retry::Attempt;
use crate::short_wait::Retried;

#[derive(Deserialize)]
struct FrameResult {
    status: u16,
    code: Option<String>,
    error: Option<String>,
    stream_next_offset: Option<String>,
    stream_record_next: Option<u64>,
}

pub(super) async fn send(this: &Outgoing) -> Attempt<Appended> {
    let Append { stream, content, producer, .. } = &*this.append;
    if content.close && content.messages.is_empty() {
        return Box::pin(close(this)).await;
    }
    // The URL of the stream would store the messages without the attributes.
    if content.attrs.is_some() {
        let exchange = shared::exchange(slice::from_ref(this), Grouping::Independent);
        let (mut results, _token) = Box::pin(exchange).await?;
        return results.pop().ok_or_else(broken_off)?.of(&this.append);
    }
    let content_type = stream.content_type.as_str();
    let request = if content.has_many_numbers() {
        let mut frames = Vec::with_capacity(content.bytes());
        for message in content.messages.iter() {
            push_frame(&mut frames, &encode(slice::from_ref(message), content_type));
        }
        stream.resource(Method::POST, "append-batch").body(content_type, frames)
    } else {
        stream.request(Method::POST).body(content_type, encode(&content.messages, content_type))
    };
    let request = request
        .header("stream-expected-offset", content.expect_offset.as_deref())
        .header("stream-closed", content.close.then_some("true"))
        .header("producer-id", producer.id.as_str())
        .header("producer-epoch", producer.epoch.to_string().as_str())
        .header("producer-seq", producer.seq.to_string().as_str());
    // The wait for a token counts in the age.
    let token = this.authorize(&request).await?;
    let age = this.retry_age_ms().map(|age| age.to_string());
    let request = request.query("retry_age_ms", age.as_deref());
    let (head, body) = request.open_with(token, this.retried).await?.into_parts();
    let (body, incarnation) = (body.collect().await?, incarnation(&head.headers));
    let producer_seq = header(&head.headers, "producer-seq");
    let incomplete = |error: HeadwaterError| error.with_note(MAY_BE_STORED);
    if content.has_many_numbers() {
        let frames = response::json(&body).map_err(incomplete)?;
        let appended = batch_result(frames, incarnation).map_err(|it| it.about(&stream.path))?;
        return Ok(Appended { producer_seq, ..appended });
    }
    Ok(Appended {
        offset: next_offset(&head.headers).map_err(incomplete)?,
        duplicate: head.status == StatusCode::NO_CONTENT,
        incarnation,
        first_record: header(&head.headers, "stream-record-start"),
        next_record: header(&head.headers, "stream-record-next"),
        first_end: None,
        producer_seq,
    })
}

/// A close without a message can be repeated, so it needs no producer.
async fn close(this: &Outgoing) -> Attempt<Appended> {
    let Append { stream, content, .. } = &*this.append;
    let request = (stream.request(Method::POST).header("stream-closed", "true"))
        .header("stream-expected-offset", content.expect_offset.as_deref());
    let token = this.authorize(&request).await?;
    let (head, body) = request.open_with(token, Retried::No).await?.into_parts();
    body.collect().await?;
    let offset = next_offset(&head.headers).unwrap_or_default();
    Ok(Appended { offset, duplicate: false, ..Appended::unplaced(incarnation(&head.headers)) })
}

fn batch_result(frames: Vec<FrameResult>, incarnation: Option<String>) -> Result<Appended> {
    let mut appended = Appended::unplaced(incarnation);
    for frame in frames {
        if let Some(detail) = frame.error {
            return Err(refusal(frame.status, frame.code, detail, None));
        }
        let offset = frame.stream_next_offset.unwrap_or_default();
        // A frame that the server stores now ends after the previous one.
        appended.duplicate = offset == appended.offset;
        appended.first_end.get_or_insert_with(|| offset.clone());
        appended.offset = offset;
        appended.next_record = frame.stream_record_next;
    }
    Ok(appended)
}
