//! `GET` and `PUT {stream}/attrs` (`protocol.md` §20).

use std::sync::Arc;

use bytes::Bytes;
use headwater_core::command::Command;
use headwater_core::content::Mode;
use headwater_core::invalid::{Invalid, code};
use headwater_core::json;
use headwater_core::stream::attributes::SetAttributes;
use headwater_core::wire::headers::{ATTRIBUTES_BYTES_MAX, Fields};
use http::request::Parts;
use http::{HeaderValue, Response, StatusCode, header};

use crate::http::request::body::{RequestBody, SizeLimit};
use crate::http::request::head::check_encoding;
use crate::http::response::body::Body;
use crate::http::response::respond::{self, Answer, Failure};
use crate::http::{App, StreamRef};

pub(crate) async fn get(app: &Arc<App>, stream_ref: StreamRef) -> Answer {
    let metadata = app.requested_stream(&stream_ref).await?;
    let json = metadata.attributes.unwrap_or(Bytes::from_static(b"{}"));
    let mut reply = Response::new(Body::Full(json));
    let headers = reply.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(header::CACHE_CONTROL, respond::NO_STORE);
    app.set_incarnation(headers, metadata.id);
    Ok(reply)
}

pub(crate) async fn put(
    app: &Arc<App>,
    head: &Parts,
    body: &mut RequestBody,
    stream_ref: StreamRef,
) -> Answer {
    let fields = Fields::of(&head.headers);
    let content = fields.content_type()?;
    if content.is_some_and(|content| content.mode() != Mode::Json) {
        return Err(Failure::problem(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "ATTRIBUTES_NEED_JSON",
            "Attributes are JSON",
            "The attributes of a stream are one object of application/json.",
        ));
    }
    check_encoding(fields)?;
    let mut conditions = fields.conditions(app.salt())?;
    let longest = SizeLimit::fixed(ATTRIBUTES_BYTES_MAX as u64);
    let (taken, incarnation) = app.take_body_of(&stream_ref, body, longest).await?;
    conditions.incarnation = incarnation;
    let text = json::object(&taken.bytes).map_err(|error| {
        let detail = format!("the attributes of a stream are one JSON object: {error}");
        Invalid::new(code::INVALID_ATTRIBUTES, detail)
    })?;
    let empty = text[1..text.len() - 1].trim().is_empty();
    let json = (!empty).then(|| Bytes::copy_from_slice(text.as_bytes()));
    let command = Command::SetAttributes(SetAttributes { name: stream_ref.name.clone(), json });
    app.submit_to_stream(head, &stream_ref, command, conditions).await
}
