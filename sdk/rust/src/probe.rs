//! Tells a success that a proxy has rewritten from that of a catch-all.
//!
//! A probe is a request to the same URL that changes nothing: the server refuses it, and a
//! catch-all answers as before.

use std::io::{self, Write as _};
use std::sync::Once;
use std::time::Duration;

use http::header::{CONTENT_LENGTH, CONTENT_TYPE, DATE, ETAG, TRANSFER_ENCODING};
use http::{HeaderMap, Method, Response, StatusCode};

use crate::response::{PROBLEM, has_type, header, retry_after};
use crate::retry::MAX_RETRY_AFTER;

/// Web frameworks also call an empty body or `OK` HTML.
const MIN_PAGE_BYTES: u64 = 3;

/// Without `Retry-After`, they wait 1, 2, 4 and 8 s.
const MAX_RETRIES: u32 = 4;

const WARNING: &str = "headwater: writes may be lost, because something in front of the server \
                       also answers invalid writes with a success";

/// What follows from one attempt of a probe.
pub(crate) enum Verdict {
    Success,
    Foreign,
    /// Send [`Probe::request`] after this time.
    SendAfter(Duration),
}

/// The probes for one success. `R` is a request.
pub(crate) struct Probe<R> {
    pub(crate) request: R,
    /// Follows a probe that has succeeded. A route that hides the refusals of writes can still
    /// store them. Unlike a catch-all, it refuses this read.
    read: Option<R>,
    hides_refusals: bool,
    is_empty: bool,
    is_refusal: bool,
    retries: u32,
}

impl<R> Probe<R> {
    pub(crate) fn new(
        request: R,
        read: Option<R>,
        status: StatusCode,
        headers: &HeaderMap,
    ) -> Self {
        let is_empty = status == StatusCode::NO_CONTENT;
        let is_refusal = has_type(headers, PROBLEM);
        let read = read.filter(|_| !is_refusal);
        Self { request, read, hides_refusals: false, is_empty, is_refusal, retries: 0 }
    }

    /// `answer` is `None` after a failure of the network.
    pub(crate) fn judge<B>(&mut self, answer: Option<Response<B>>) -> Verdict {
        let Some(answer) = answer else { return self.retry(None) };
        let is_empty = answer.status() == StatusCode::NO_CONTENT;
        // A route can hide the status of a refusal, and still pass on its content type.
        let is_only_refusal = has_type(answer.headers(), PROBLEM) && !self.is_refusal;
        // A catch-all can answer writes with 204, and the read with 200.
        let has_other_status = is_empty != self.is_empty && !self.hides_refusals;
        match answer.status().as_u16() {
            // A busy gateway sends these, whatever is behind it.
            408 | 429 | 503 | 504 => self.retry(retry_after(answer.headers())),
            200..300 if has_other_status || is_only_refusal => self.accept(),
            200..300 => self.try_read(),
            ..400 => Verdict::Foreign,
            _ => self.accept(),
        }
    }

    fn accept(&self) -> Verdict {
        static WARNED: Once = Once::new();
        if self.hides_refusals {
            WARNED.call_once(|| drop(writeln!(io::stderr(), "{WARNING}")));
        }
        Verdict::Success
    }

    fn try_read(&mut self) -> Verdict {
        let Some(read) = self.read.take() else { return Verdict::Foreign };
        self.request = read;
        self.hides_refusals = true;
        self.retries = 0;
        Verdict::SendAfter(Duration::ZERO)
    }

    fn retry(&mut self, asked: Option<Duration>) -> Verdict {
        if self.retries == MAX_RETRIES {
            return Verdict::Foreign;
        }
        let delay = asked.unwrap_or(Duration::from_secs(1 << self.retries));
        self.retries += 1;
        Verdict::SendAfter(delay.min(MAX_RETRY_AFTER))
    }
}

/// A web page, or a page of messages in answer to a write.
pub(crate) fn is_page(status: StatusCode, headers: &HeaderMap) -> bool {
    let length = header(headers, CONTENT_LENGTH.as_str()).unwrap_or(u64::MAX);
    let is_web_page = has_type(headers, "text/html") && length >= MIN_PAGE_BYTES;
    status == StatusCode::OK && (is_web_page || has_messages(headers))
}

/// Whether these are the headers of a read of a stream.
pub(crate) fn has_messages(headers: &HeaderMap) -> bool {
    // The server sends this policy only with stored content.
    let is_content = headers.contains_key("stream-next-offset")
        && headers.get("content-security-policy").is_some_and(|policy| policy == "sandbox");
    is_content || headers.contains_key("stream-up-to-date")
}

/// The application has made the response, and would answer a probe in the same way.
pub(crate) fn is_from_mock(sent: &Method, headers: &HeaderMap) -> bool {
    let is_served = headers.contains_key(DATE) || headers.contains_key(ETAG);
    // A fixed response of `HAProxy` has only its length.
    let is_framed = headers.contains_key(CONTENT_LENGTH) || headers.contains_key(TRANSFER_ENCODING);
    let is_content = sent.is_safe() && headers.contains_key(CONTENT_TYPE);
    !is_served && (headers.contains_key("stream-next-offset") || (!is_framed && !is_content))
}
