//! `POST {stream}/restore` (`protocol.md` §5.2): the operator appends messages from a backup. They
//! do not count as appended, and no limit of the bucket refuses them.

use bytes::Bytes;
use headwater_core::command::{Body, TypedCommand};
use headwater_core::invalid::{Invalid, code};
use headwater_core::json::{self, Messages};
use headwater_core::multi_append::StreamAppend;
use headwater_core::refusal::Refusal;
use headwater_core::stream::append::Append;
use headwater_core::stream::usage::Metering;
use headwater_core::wire::accept::Representation;
use headwater_core::wire::batch::frames;
use headwater_core::wire::headers::Fields;
use headwater_engine::SubmitOptions;
use http::StatusCode;

use super::multi_append;
use crate::api::Call;
use crate::http::bodies::BufferedBody;
use crate::http::request::head::check_encoding;
use crate::http::response::blocking::blocking;
use crate::http::{Failure, HandlerResult, StreamRef, respond};
use crate::node::OwnerHandle;
use crate::node::engine_handle::append::Sent;

pub(crate) async fn append(
    owner: &OwnerHandle,
    call: Call<'_>,
    stream_ref: StreamRef,
) -> HandlerResult {
    let Call { app, head, body } = call;
    let stream = owner.handle.requested_stream(&stream_ref).await?;
    let fields = Fields::of(&head.headers);
    check_encoding(fields)?;
    let framed = Representation::Frames.media_type();
    let is_framed = fields.content_type()?.is_some_and(|it| it.media_type() == framed);
    let mut conditions = fields.conditions(&stream_ref.name, owner.handle.salt())?;
    conditions.incarnation = Some(stream.incarnation());
    let BufferedBody { bytes, share } = app.bodies.take(body, app.bodies.longest_append()).await?;
    let (messages, is_json) =
        (if is_framed { frames(bytes)? } else { vec![bytes] }, stream.is_json());
    let body = blocking(move || Ok(body_of(&messages, is_json))).await?;
    let append = Append::new(stream_ref.name, Some(stream.content.clone()), body);
    let command = TypedCommand::append(append).only_if(conditions);
    let options = SubmitOptions { recording: None, metering: Metering::Restore };
    let pending = owner.submit_with(&command, options).await?;
    let receipt = pending.wait().await?.receipt()??;
    drop(share);
    let mut reply = respond::status(StatusCode::NO_CONTENT);
    owner.handle.set_incarnation(reply.headers_mut(), stream.incarnation());
    respond::next_offset(reply.headers_mut(), receipt.next_offset);
    Ok(reply)
}

/// `POST {stream}/restore/appends` restores messages together with their idempotency keys.
pub(crate) async fn appends(
    owner: &OwnerHandle,
    call: Call<'_>,
    stream_ref: StreamRef,
) -> HandlerResult {
    let Call { app, head, body } = call;
    let OwnerHandle { handle, engine, .. } = owner;
    handle.requested_stream(&stream_ref).await?;
    let fields = Fields::of(&head.headers);
    check_encoding(fields)?;
    fields.refuse_of_one_stream()?;
    let BufferedBody { bytes, mut share } =
        app.bodies.take(body, app.bodies.longest_append()).await?;
    let request = multi_append::parse(handle, stream_ref.name.bucket(), bytes, true).await?;
    let adds_only_messages = |it: &StreamAppend| {
        *it.name() == stream_ref.name
            && !it.may_create()
            && it.attrs().is_none()
            && !it.append().close
    };
    if !request.is_atomic || !request.appends.iter().all(adds_only_messages) {
        return Err(invalid(
            "A restore is atomic, and only adds messages to the stream of its path.",
        ));
    }
    let sent: Vec<Sent> = request.appends.iter().map(Sent::of).collect();
    let tenant = body.tenant();
    let mut reserve = |logged| app.bodies.reserve_logged(&mut share, || tenant, logged);
    let (outcome, durable) =
        engine.writer.submit_multi_waiting(&request, Metering::Restore, &mut reserve).await?;
    drop(request);
    durable.await?;
    drop(share);
    multi_append::reply(handle, &app.telemetry, outcome, &sent, vec![None; sent.len()])
}

fn body_of(messages: &[Bytes], is_json: bool) -> Body {
    let messages: Vec<&[u8]> = messages.iter().map(AsRef::as_ref).collect();
    match messages[..] {
        [[]] => Body::Empty,
        _ if is_json => Body::Json(json::join(&messages)),
        _ => Body::Frames(Messages::of(&messages)),
    }
}

/// `PUT {stream}/restore` creates an empty stream. First content would count as appended.
pub(crate) async fn create(
    owner: &OwnerHandle,
    call: Call<'_>,
    stream_ref: StreamRef,
) -> HandlerResult {
    if !call.body.is_end() {
        return Err(invalid("A restore creates an empty stream. Send its messages by POST."));
    }
    super::create::create(owner, call, stream_ref, Metering::Restore).await
}

fn invalid(detail: &str) -> Failure {
    Refusal::from(Invalid::new(code::INVALID_REQUEST, detail)).into()
}
