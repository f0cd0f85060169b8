//! An append in its own request, to the URL of its stream.

use std::slice;

use http::{Method, StatusCode};
use serde::Deserialize;

use super::{Append, Appended, Try};
use crate::message::{encode, push_frame};
use crate::response::{self, incarnation, next_offset, refusal};
use crate::retry::Attempt;

#[derive(Deserialize)]
struct FrameResult {
    status: u16,
    code: Option<String>,
    error: Option<String>,
    stream_next_offset: Option<String>,
}

pub(super) async fn send(this: &Try) -> Attempt<Appended> {
    let Append { stream, content, producer } = &*this.append;
    let content_type = stream.content_type.as_str();
    let request = if content.is_batch {
        let mut frames = Vec::with_capacity(content.bytes());
        for message in &content.messages {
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
    let token = request.authorize().await?;
    let age = this.retry_age_ms().map(|age| age.to_string());
    let request = request.query("retry_age_ms", age.as_deref());
    let (head, body) = request.open_with(token).await?.into_parts();
    let (body, incarnation) = (body.collect().await?, incarnation(&head.headers));
    if !content.is_batch {
        let duplicate = head.status == StatusCode::NO_CONTENT;
        return Ok(Appended { offset: next_offset(&head.headers)?, incarnation, duplicate });
    }
    let mut offset = None;
    for FrameResult { status, code, error, stream_next_offset } in response::json::<Vec<_>>(&body)?
    {
        if let Some(detail) = error {
            return Err(refusal(status, code, detail, None).into());
        }
        offset = stream_next_offset;
    }
    Ok(Appended { offset: offset.unwrap_or_default(), incarnation, duplicate: false })
}
