//! `GET {stream}/download` (`protocol.md` §9.6): all retained messages as one attachment.

use headwater_core::ids::Offset;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::accept::Representation;
use headwater_core::wire::attachment::content_disposition;
use headwater_core::wire::headers::Fields;
use http::{Method, StatusCode, header};

use crate::api::App;
use crate::api::stream::page::{ReadKind, page_headers, whole_reply};
use crate::http::response::format::{Form, Page};
use crate::http::{Encoders, Failure, HandlerResult, Head, Reply, StreamRef, respond};
use crate::node::EngineHandle;
use crate::node::engine_handle::lookup::ATTEMPTS_MAX;

pub(crate) async fn get(
    engine: &EngineHandle,
    app: &App,
    head: &Head,
    stream_ref: StreamRef,
) -> HandlerResult {
    // `Range` applies to GET only (RFC 9110 §14.2).
    let needs_beginning =
        head.method == Method::GET && Fields::of(&head.headers).resumes_unchecked();
    for _ in 0..ATTEMPTS_MAX {
        let metadata = stream_ref.check(engine.lookup_for_read(&stream_ref.name).await??)?;
        let oldest = metadata.boundary_of_retention();
        if needs_beginning && oldest.offset > Offset::ZERO {
            return Err(cannot_resume(&metadata));
        }
        let answer = if head.method == Method::HEAD {
            Ok(without_body(&app.encoders, &metadata))
        } else {
            whole_reply(engine, app, head, &metadata, oldest, ReadKind::Download).await
        };
        // Data discarded during the read is no damage: the read begins anew.
        if matches!(answer, Err(Failure::Problem(..) | Failure::Broken(_)))
            && engine.requested_stream(&stream_ref).await?.retained != oldest.offset
        {
            continue;
        }
        let mut reply = answer?;
        let headers = reply.headers_mut();
        engine.set_incarnation(headers, metadata.incarnation());
        let disposition = content_disposition(metadata.name.local());
        respond::insert_text(headers, header::CONTENT_DISPOSITION, &disposition);
        headers.insert(header::CONTENT_SECURITY_POLICY, respond::SANDBOX);
        return Ok(reply);
    }
    Err(Failure::unsettled())
}

/// The client would skip as many bytes as it has, although its own may have begun at an earlier
/// offset. The status is not 416, which clients take to mean that their file is complete.
fn cannot_resume(metadata: &StreamMetadata) -> Failure {
    let (mut problem, headers) = Failure::from(metadata.trimmed()).into_problem();
    problem.detail = format!(
        "History before {} was discarded, so a resumed download could have a hole. Download the \
         stream again, without Range.",
        metadata.retained
    );
    Failure::Problem(problem, headers)
}

/// The response to `HEAD`, with the size of the file. It reads no message, and extends no TTL.
fn without_body(encoders: &Encoders, metadata: &StreamMetadata) -> Reply {
    let page = Page { from: metadata.boundary_of_retention(), to: metadata.end() };
    let mut reply = respond::status(StatusCode::OK);
    let headers = reply.headers_mut();
    page_headers(headers, metadata, page, Representation::Array);
    if let Some(len) = Form::new(metadata.is_json(), Representation::Array, page).len(page) {
        headers.insert(header::CONTENT_LENGTH, len.into());
    }
    headers.insert(header::CACHE_CONTROL, respond::NO_STORE);
    encoders.vary(headers, metadata);
    reply
}
