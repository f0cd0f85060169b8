//! `GET`, `PUT` and `PATCH {stream}/attrs` (`protocol.md` §20).

use bytes::Bytes;
use headwater_core::command::Command;
use headwater_core::content::Mode;
use headwater_core::invalid::{Invalid, code};
use headwater_core::json;
use headwater_core::stream::attributes::{MergeAttributes, SetAttributes};
use headwater_core::stream::condition::Conditions;
use headwater_core::wire::headers::{ATTRIBUTES_BYTES_MAX, Fields};
use headwater_engine::LoggedBytes;
use http::StatusCode;

use crate::http::bodies::{BufferedBody, SizeLimit};
use crate::http::request::head::check_encoding;
use crate::http::{Bodies, Body, Failure, HandlerResult, Head, RequestBody, StreamRef, respond};
use crate::node::OwnerHandle;

pub(crate) async fn get(owner: &OwnerHandle, stream_ref: StreamRef) -> HandlerResult {
    let metadata = owner.handle.requested_stream(&stream_ref).await?;
    let json = metadata.attributes.clone().unwrap_or(Bytes::from_static(b"{}"));
    let mut reply = respond::json_body(StatusCode::OK, Body::Full(json));
    owner.handle.set_incarnation(reply.headers_mut(), metadata.incarnation());
    Ok(reply)
}

pub(crate) async fn put(
    owner: &OwnerHandle,
    bodies: &Bodies,
    head: &Head,
    body: &mut RequestBody,
    stream_ref: StreamRef,
) -> HandlerResult {
    let (object, conditions) = take_object(owner, bodies, head, body, &stream_ref).await?;
    let is_empty = object.bytes[1..].trim_ascii_start() == b"}";
    let json = (!is_empty).then_some(object.bytes);
    let command = Command::SetAttributes(SetAttributes { name: stream_ref.name.clone(), json });
    owner.submit_to_stream(head, &stream_ref, command, conditions).await
}

pub(crate) async fn patch(
    owner: &OwnerHandle,
    bodies: &Bodies,
    head: &Head,
    body: &mut RequestBody,
    stream_ref: StreamRef,
) -> HandlerResult {
    let (BufferedBody { bytes: changes, mut share }, conditions) =
        take_object(owner, bodies, head, body, &stream_ref).await?;
    // The log gets all attributes, however small the change is.
    let present = owner.engine.lookup(&stream_ref.name).peek().and_then(|it| it.attributes);
    let merged_len = (present.map_or(0, |it| it.len()) + changes.len()).min(ATTRIBUTES_BYTES_MAX);
    let logged = LoggedBytes { queued: 0, group: merged_len };
    bodies.reserve_logged(&mut share, || body.tenant(), logged)?;
    let merge = MergeAttributes { name: stream_ref.name.clone(), changes };
    owner.submit_to_stream(head, &stream_ref, Command::MergeAttributes(merge), conditions).await
}

/// The JSON object in the body, without surrounding white space, and the conditions of the request.
async fn take_object(
    owner: &OwnerHandle,
    bodies: &Bodies,
    head: &Head,
    body: &mut RequestBody,
    stream_ref: &StreamRef,
) -> Result<(BufferedBody, Conditions), Failure> {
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
    let mut conditions = fields.conditions(&stream_ref.name, owner.handle.salt())?;
    let longest = SizeLimit::fixed(ATTRIBUTES_BYTES_MAX as u64);
    let (taken, incarnation) = owner.handle.take_body_of(bodies, stream_ref, body, longest).await?;
    conditions.incarnation = incarnation;
    let text = json::object(&taken.bytes).map_err(|error| {
        let detail = format!("the attributes of a stream are one JSON object: {error}");
        Invalid::new(code::INVALID_ATTRIBUTES, detail)
    })?;
    let bytes = Bytes::copy_from_slice(text.as_bytes());
    Ok((BufferedBody { bytes, share: taken.share }, conditions))
}
