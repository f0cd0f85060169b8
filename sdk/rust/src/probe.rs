//! Tells a success that a proxy has rewritten from that of a catch-all.
//!
//! A probe is a request to the same URL that changes nothing: the server refuses it, and a
//! catch-all answers as before.

use std::io::{self, Write as _};
use std::sync::Once;
use std::time::Duration;

use http::header::{CONTENT_LENGTH, CONTENT_TYPE, DATE, ETAG, TRANSFER_ENCODING};
use http::{HeaderMap, Method, Response, StatusCode};

use crate::error::HeadwaterError;
use crate::response::{PROBLEM, has_type, header, retry_after};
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

/// What a probe finds out. Each follows if the one before has left a doubt.
#[derive(Clone, Copy)]
pub(crate) enum Question {
    /// Does the route pass on the refusal of a request like the original one?
    PassesRefusals,
    /// Does it turn a `POST` into a read? The server then refuses its invalid query.
    ChangesPost,
    /// Does it keep a `PUT` or `PATCH`, as `fetch` does after a 301? The server then refuses its
    /// invalid body.
    KeepsMethod,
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
    /// The error after [`Verdict::Foreign`].
    pub(crate) error: HeadwaterError,
    method: Method,
    /// Whether the server refuses the probe of [`Question::KeepsMethod`].
    can_ask_for_method: bool,
    has_problem_type: bool,
    /// Whether a doubt is an error, and not a warning.
    is_strict: bool,
    retries: u32,
}

impl Probe {
    pub(crate) fn new<B>(
        method: &Method,
        can_ask_for_method: bool,
        success: &Response<B>,
        strict_writes: bool,
        error: HeadwaterError,
    ) -> Self {
        Self {
            question: Question::PassesRefusals,
            status: success.status(),
            error,
            method: method.clone(),
            can_ask_for_method,
            has_problem_type: has_type(success.headers(), PROBLEM),
            is_strict: strict_writes || method.is_safe(),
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
            is_problem(answer.headers(), if self.method.is_safe() { &[] } else { answer.body() });
        let is_refused = status >= 400 || (is_problem && !self.has_problem_type);
        let has_other_status = (status == 204) != (self.status == StatusCode::NO_CONTENT);
        match self.question {
            Question::PassesRefusals if is_refused || has_other_status => Verdict::Success,
            Question::PassesRefusals if self.is_strict || self.has_problem_type => Verdict::Foreign,
            // A read gets no other status.
            Question::PassesRefusals if self.status == StatusCode::OK => {
                self.ask(Question::ChangesPost)
            }
            // The route itself may not know the path of this probe.
            Question::ChangesPost if status == 404 && !is_problem => warn(),
            Question::ChangesPost if is_refused => self.after_changed_post(),
            Question::KeepsMethod if !is_refused => Verdict::Foreign,
            // A route that hides the refusals of writes can still store them.
            _ => warn(),
        }
    }

    /// The first probe was a read, so the resource exists.
    fn after_changed_post(&mut self) -> Verdict {
        match self.method {
            Method::POST | Method::DELETE => Verdict::Foreign,
            _ if self.can_ask_for_method => self.ask(Question::KeepsMethod),
            _ => warn(),
        }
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
    has_type(headers, PROBLEM) || error_code_in(body).is_some()
}

/// The code of the server's refusal, also if a route has wrapped that in its own JSON.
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

/// The application has made the response, and would answer a probe in the same way.
pub(crate) fn is_from_mock(sent: &Method, headers: &HeaderMap) -> bool {
    let is_served = headers.contains_key(DATE) || headers.contains_key(ETAG);
    // A fixed response of `HAProxy` has only its length.
    let is_framed = headers.contains_key(CONTENT_LENGTH) || headers.contains_key(TRANSFER_ENCODING);
    let is_content = sent.is_safe() && headers.contains_key(CONTENT_TYPE);
    !is_served && (headers.contains_key("stream-next-offset") || (!is_framed && !is_content))
}
