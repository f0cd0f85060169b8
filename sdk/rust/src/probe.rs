//! Tells a success that a proxy has rewritten from that of a catch-all.
//!
//! A probe is a request to the same URL that changes nothing: the server refuses it, and a
//! catch-all answers as before.

use http::header::{CONTENT_LENGTH, CONTENT_TYPE, DATE, ETAG};
use http::{HeaderMap, Method, StatusCode};

use crate::response::{has_type, header};

/// Web frameworks also call an empty body or `OK` HTML.
const MIN_PAGE_BYTES: u64 = 3;

/// The method of the probe after a request with the method `sent` has got `status`.
pub(crate) fn method(sent: &Method, status: StatusCode) -> Method {
    match status {
        _ if sent.is_safe() => Method::GET,
        StatusCode::NO_CONTENT => Method::HEAD,
        _ => Method::POST,
    }
}

/// Whether the `answer` to a probe shows that `status` is not that of a catch-all.
pub(crate) fn confirms(status: StatusCode, answer: StatusCode) -> bool {
    if answer.is_success() {
        return (status == StatusCode::NO_CONTENT) != (answer == StatusCode::NO_CONTENT);
    }
    // A gateway sends these, whatever is behind it.
    !answer.is_redirection() && !matches!(answer.as_u16(), 408 | 429 | 502..=504)
}

/// A web page, or a page of messages in answer to a write.
pub(crate) fn is_page(status: StatusCode, headers: &HeaderMap) -> bool {
    let length = header(headers, CONTENT_LENGTH.as_str()).unwrap_or(u64::MAX);
    let is_web_page = has_type(headers, "text/html") && length >= MIN_PAGE_BYTES;
    status == StatusCode::OK && (is_web_page || headers.contains_key("stream-up-to-date"))
}

/// The application has made the response, and would answer a probe in the same way.
pub(crate) fn is_from_mock(headers: &HeaderMap) -> bool {
    let is_served = headers.contains_key(DATE) || headers.contains_key(ETAG);
    // A fixed response of `HAProxy` has only its length.
    let is_bare = !headers.contains_key(CONTENT_TYPE) && !headers.contains_key(CONTENT_LENGTH);
    !is_served && (is_bare || headers.contains_key("stream-next-offset"))
}
