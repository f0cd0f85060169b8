//! Tells a success that a proxy has rewritten from that of a catch-all.
//!
//! A probe is a request to the same URL that changes nothing: the server refuses it, and a
//! catch-all answers as before.

use std::time::Duration;

use http::header::{CONTENT_LENGTH, CONTENT_TYPE, DATE, ETAG, TRANSFER_ENCODING};
use http::{HeaderMap, Method, Response, StatusCode};

use crate::response::{PROBLEM, has_type, header, retry_after};
use crate::retry::MAX_RETRY_AFTER;

/// Web frameworks also call an empty body or `OK` HTML.
const MIN_PAGE_BYTES: u64 = 3;

/// Without `Retry-After`, they wait 1, 2, 4 and 8 s.
const MAX_RETRIES: u32 = 4;

/// The method of the probe after a request with the method `sent` has got `status`.
pub(crate) fn method(sent: &Method, status: StatusCode) -> Method {
    match status {
        _ if sent.is_safe() => Method::GET,
        StatusCode::NO_CONTENT => Method::HEAD,
        _ => Method::POST,
    }
}

/// What follows from one attempt of a probe.
pub(crate) enum Verdict {
    Rewritten,
    Unconfirmed,
    RetryAfter(Duration),
}

/// Judges the answers to the probe for one success.
pub(crate) struct Probe {
    is_empty: bool,
    is_refusal: bool,
    retries: u32,
}

impl Probe {
    pub(crate) fn new(status: StatusCode, headers: &HeaderMap) -> Self {
        let is_empty = status == StatusCode::NO_CONTENT;
        Self { is_empty, is_refusal: has_type(headers, PROBLEM), retries: 0 }
    }

    /// `answer` is `None` after a failure of the network.
    pub(crate) fn judge<B>(&mut self, answer: Option<Response<B>>) -> Verdict {
        let Some(answer) = answer else { return self.retry(None) };
        let is_empty = answer.status() == StatusCode::NO_CONTENT;
        // A route can hide the status of a refusal, and still pass on its content type.
        let is_only_refusal = has_type(answer.headers(), PROBLEM) && !self.is_refusal;
        match answer.status().as_u16() {
            // A busy gateway sends these, whatever is behind it.
            408 | 429 | 503 | 504 => self.retry(retry_after(answer.headers())),
            200..300 if is_empty != self.is_empty || is_only_refusal => Verdict::Rewritten,
            ..400 => Verdict::Unconfirmed,
            _ => Verdict::Rewritten,
        }
    }

    fn retry(&mut self, asked: Option<Duration>) -> Verdict {
        if self.retries == MAX_RETRIES {
            return Verdict::Unconfirmed;
        }
        let delay = asked.unwrap_or(Duration::from_secs(1 << self.retries));
        self.retries += 1;
        Verdict::RetryAfter(delay.min(MAX_RETRY_AFTER))
    }
}

/// A web page, or a page of messages in answer to a write.
pub(crate) fn is_page(status: StatusCode, headers: &HeaderMap) -> bool {
    let length = header(headers, CONTENT_LENGTH.as_str()).unwrap_or(u64::MAX);
    let is_web_page = has_type(headers, "text/html") && length >= MIN_PAGE_BYTES;
    status == StatusCode::OK && (is_web_page || headers.contains_key("stream-up-to-date"))
}

/// The application has made the response, and would answer a probe in the same way.
pub(crate) fn is_from_mock(sent: &Method, headers: &HeaderMap) -> bool {
    let is_served = headers.contains_key(DATE) || headers.contains_key(ETAG);
    // A fixed response of `HAProxy` has only its length.
    let is_framed = headers.contains_key(CONTENT_LENGTH) || headers.contains_key(TRANSFER_ENCODING);
    let is_content = sent.is_safe() && headers.contains_key(CONTENT_TYPE);
    !is_served && (headers.contains_key("stream-next-offset") || (!is_framed && !is_content))
}
