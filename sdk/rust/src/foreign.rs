//! Successes without the server's form: those that are errors, and the warning for the others.

use std::sync::Once;

use http::header::CONTENT_LENGTH;
use http::{HeaderMap, StatusCode};

use crate::response::{PROBLEM, has_type, header};
use crate::warning::warn_as;

/// Web frameworks also call an empty body or `OK` HTML.
const MIN_PAGE_BYTES: u64 = 3;

/// A refusal of the server has this text within its first [`BODY_BYTES`].
const PROBLEM_TYPE: &str = "urn:headwater:error:";
pub(crate) const BODY_BYTES: usize = 1024;

const WARNING: &str = "writes may be lost, because the response to one is not the \
                       server's. Check the URL. If your route or mock has its own response, use \
                       --no-write-warning, or silence_write_warning() in Rust";

static WARNED: Once = Once::new();

/// Turns off the warning `writes may be lost` for all clients of this process.
pub fn silence_write_warning() {
    WARNED.call_once(|| {});
}

pub(crate) fn warn_once() {
    WARNED.call_once(|| warn_as("headwater", WARNING));
}

/// A route can hide the status of a refusal, and still pass on its content type or body.
pub(crate) fn is_problem(headers: &HeaderMap, body: &[u8]) -> bool {
    has_type(headers, PROBLEM) || error_code_in(body).is_some()
}

/// The code of the server's refusal, even if a route has wrapped that in its own JSON.
pub(crate) fn error_code_in(body: &[u8]) -> Option<String> {
    let start = String::from_utf8_lossy(body.get(..BODY_BYTES).unwrap_or(body));
    let (_, rest) = start.split_once(PROBLEM_TYPE)?;
    Some(rest.chars().take_while(|it| it.is_ascii_alphanumeric() || *it == '_').collect())
}

/// A web page, or a page of messages in answer to a write.
pub(crate) fn is_page(status: StatusCode, headers: &HeaderMap) -> bool {
    let length = header(headers, CONTENT_LENGTH.as_str()).unwrap_or(u64::MAX);
    let is_web_page = has_type(headers, "text/html")
        && length >= MIN_PAGE_BYTES
        && !headers.contains_key("stream-next-offset");
    status == StatusCode::OK && (is_web_page || has_messages(headers))
}

/// Whether these are the headers of a read of a stream.
pub(crate) fn has_messages(headers: &HeaderMap) -> bool {
    // The server sends this policy only with stored content.
    let is_content = headers.contains_key("stream-next-offset")
        && headers.get("content-security-policy").is_some_and(|policy| policy == "sandbox");
    is_content || headers.contains_key("stream-up-to-date")
}
