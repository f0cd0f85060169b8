//! Makes responses. Handlers get their failures and headers from here too.

use headwater_core::wire::problem::{self, Problem};
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use serde::Serialize;

use super::body::Body;
pub(crate) use super::failure::{Failure, Summary, is_limit};
pub(crate) use super::headers::{
    ANY, CLOSE, INVALID_TOKEN, NO_CACHE, NO_STORE, SANDBOX, TRUE, add_vary, allow, common,
    content_type, expose, incarnation, insert, insert_bytes, insert_number, insert_text,
    keep_private, next_offset, sandbox, snapshot,
};
use super::spare_headers;

/// About how many headers the response to a read has. Reserving them avoids repeated growth.
const READ_HEADERS_EXPECTED: usize = 20;

/// A response.
pub(crate) type Reply = Response<Body>;

/// The result of a handler.
pub(crate) type HandlerResult = Result<Reply, Failure>;

/// A response without a body.
#[inline]
pub(crate) fn status(status: StatusCode) -> Reply {
    let mut reply = Response::new(Body::empty());
    *reply.status_mut() = status;
    reply
}

/// A response to a read of a stream, with room for its many headers. The fixed ones are constants,
/// and to insert them into a reused map takes fewer instructions than to clone a prepared one.
#[inline]
pub(crate) fn to_read(status: StatusCode, body: Body) -> Reply {
    let mut reply = Response::new(body);
    *reply.status_mut() = status;
    *reply.headers_mut() = spare_headers::take();
    reply.headers_mut().reserve(READ_HEADERS_EXPECTED);
    reply
}

/// A response of JSON. The members of its objects are sorted by name.
pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Reply {
    json_in_order(status, &serde_json::json!(value))
}

/// Like [`json`], with the members in the order of the fields.
pub(crate) fn json_in_order(status: StatusCode, value: &impl Serialize) -> Reply {
    json_body(status, Body::Full(json_text(value).into()))
}

/// JSON with the members in the order of the fields.
pub(crate) fn json_text(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("all keys in responses are strings")
}

/// A JSON object whose values are encoded already. Its names need no escapes.
pub(crate) fn json_object(members: &[(&str, &[u8])]) -> Vec<u8> {
    let mut parts: Vec<&[u8]> = vec![b"{"];
    for (index, (name, value)) in members.iter().enumerate() {
        let opening: &[u8] = if index == 0 { b"\"" } else { b",\"" };
        parts.extend([opening, name.as_bytes(), b"\":", value]);
    }
    parts.push(b"}");
    parts.concat()
}

/// Like [`json`], with a body that is encoded already.
pub(crate) fn json_body(status: StatusCode, body: Body) -> Reply {
    uncached(status, "application/json", body)
}

/// A response with a body that must not be cached.
pub(crate) fn uncached(status: StatusCode, media_type: &'static str, body: Body) -> Reply {
    let mut reply = Response::new(body);
    *reply.status_mut() = status;
    let headers = reply.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    headers.insert(header::CACHE_CONTROL, NO_STORE);
    reply
}

/// The `Content-Length` of a response.
pub(crate) fn length(reply: &Reply) -> Option<u64> {
    reply.headers().get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Serializes a problem as a response.
pub(crate) fn write(problem: &Problem, mut headers: HeaderMap) -> Reply {
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(problem::MEDIA_TYPE));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    let mut reply = Response::new(Body::Full(problem.to_json()));
    *reply.status_mut() = problem.status;
    *reply.headers_mut() = headers;
    reply
}

/// The failure of a path that names nothing.
pub(crate) fn nothing_here() -> Failure {
    Failure::problem(StatusCode::NOT_FOUND, "NOT_FOUND", "Not found", "This path does not exist.")
}
