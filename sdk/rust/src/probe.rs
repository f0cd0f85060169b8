//! Tells a success that a proxy has rewritten from that of a catch-all.
//!
//! A probe is a request to the same URL that changes nothing: the server refuses it, and a
//! catch-all answers as before.

use std::io::{self, Write as _};
use std::sync::Once;
use std::time::Duration;

use http::header::{CONTENT_LENGTH, CONTENT_TYPE, DATE, ETAG, TRANSFER_ENCODING};
use http::{HeaderMap, Method, Response, StatusCode};

use crate::response::{PROBLEM, has_protocol_header, has_type, header, retry_after};
use crate::retry::MAX_RETRY_AFTER;

/// Web frameworks also call an empty body or `OK` HTML.
const MIN_PAGE_BYTES: u64 = 3;

/// A refusal of the server has this text within its first [`BODY_BYTES`].
const PROBLEM_TYPE: &str = "urn:headwater:error:";
pub(crate) const BODY_BYTES: usize = 1024;

/// Without `Retry-After`, they wait 1, 2, 4 and 8 s.
const MAX_RETRIES: u32 = 4;

const WARNING: &str = "headwater: writes may be lost, because something in front of the server \
                       also answers invalid writes with a success";

/// What a client does if a write succeeds, but so does an invalid one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strictness {
    /// It fails.
    Strict,
    /// It warns if a response shows that the server is behind the route, and fails otherwise.
    Usual,
    /// It warns.
    Lenient,
}

/// What a probe finds out. Each follows if the one before has left a doubt.
#[derive(Clone, Copy)]
pub(crate) enum Question {
    /// Does the route pass on the refusal of a request like the original one?
    PassesRefusals,
    /// Does it turn writes into reads? The server then refuses the invalid query of a `POST`.
    ChangesMethod,
    /// Does it pass on the refusal of a read? A catch-all does not.
    PassesReads,
}

/// What follows from one attempt of a probe.
pub(crate) enum Verdict {
    Success,
    Foreign,
    /// Ask [`Probe::question`] after this time.
    SendAfter(Duration),
}

/// The probes for one success.
pub(crate) struct Probe {
    pub(crate) question: Question,
    pub(crate) status: StatusCode,
    is_read: bool,
    has_problem_type: bool,
    has_protocol_header: bool,
    strictness: Strictness,
    retries: u32,
}

impl Probe {
    pub(crate) fn new<B>(sent: &Method, success: &Response<B>, strictness: Strictness) -> Self {
        Self {
            question: Question::PassesRefusals,
            status: success.status(),
            is_read: sent.is_safe(),
            has_problem_type: has_type(success.headers(), PROBLEM),
            has_protocol_header: has_protocol_header(success.headers()),
            strictness,
            retries: 0,
        }
    }

    /// `answer` has the first [`BODY_BYTES`] of its body. It is `None` after a failure of the
    /// network.
    pub(crate) fn judge(&mut self, answer: Option<Response<Vec<u8>>>) -> Verdict {
        let Some(answer) = answer else { return self.retry(None) };
        let status = answer.status().as_u16();
        match status {
            // A busy gateway sends these, whatever is behind it.
            408 | 429 | 503 | 504 => return self.retry(retry_after(answer.headers())),
            300..400 => return Verdict::Foreign,
            _ => {}
        }
        // A route can hide the status of a refusal, and still pass on its content type or body.
        // The body of a read can be any content, so the probe's cannot be compared with it.
        let is_problem =
            is_problem(answer.headers(), if self.is_read { &[] } else { answer.body() });
        let is_refused = status >= 400 || (is_problem && !self.has_problem_type);
        let has_other_status = (status == 204) != (self.status == StatusCode::NO_CONTENT);
        let is_strict = self.is_read || self.strictness == Strictness::Strict;
        match self.question {
            Question::PassesRefusals if is_refused || has_other_status => Verdict::Success,
            Question::PassesRefusals if is_strict || self.has_problem_type => Verdict::Foreign,
            // A read gets no other status.
            Question::PassesRefusals if self.status == StatusCode::OK => {
                self.ask(Question::ChangesMethod)
            }
            // The route itself may not know the path of this probe.
            Question::ChangesMethod if status == 404 && !is_problem => self.look_for_server(),
            Question::ChangesMethod if is_refused => Verdict::Foreign,
            Question::PassesRefusals | Question::ChangesMethod => self.look_for_server(),
            Question::PassesReads if is_refused => warn(),
            Question::PassesReads => Verdict::Foreign,
        }
    }

    /// A route that hides the refusals of writes can still store them.
    fn look_for_server(&mut self) -> Verdict {
        if self.has_protocol_header || self.strictness == Strictness::Lenient {
            return warn();
        }
        self.ask(Question::PassesReads)
    }

    fn ask(&mut self, question: Question) -> Verdict {
        self.question = question;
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

fn warn() -> Verdict {
    static WARNED: Once = Once::new();
    WARNED.call_once(|| drop(writeln!(io::stderr(), "{WARNING}")));
    Verdict::Success
}

/// Whether a route has given the server's refusal of a write the status of a success. The receipt
/// of a stream can have the content type of refusals, but has no body.
pub(crate) fn is_hidden_refusal(headers: &HeaderMap, body: &[u8]) -> bool {
    let is_receipt = body.is_empty() && headers.contains_key("stream-next-offset");
    is_problem(headers, body) && !is_receipt
}

fn is_problem(headers: &HeaderMap, body: &[u8]) -> bool {
    let start = body.get(..BODY_BYTES).unwrap_or(body);
    has_type(headers, PROBLEM) || String::from_utf8_lossy(start).contains(PROBLEM_TYPE)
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
