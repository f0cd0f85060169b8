//! The response to a request of a command.

use std::fmt::Display;
use std::io;

use headwater_client::RawBody;
use headwater_client::internal::{ResponseForm, is_dead};
use http::{HeaderMap, StatusCode};
use serde_json::Value;

use super::incarnation;
use super::spool::Spool;
use crate::failure::hint::Subject;
use crate::failure::problem::Problem;
use crate::failure::{Exit, Failure};
use crate::json;
use crate::output::screen::{Field, say};

/// Maximum JSON response. A page of 1000 streams with the longest names is well below it.
pub(super) const JSON_BYTES_MAX: u64 = 16 << 20;
/// Maximum part of an error body that is read.
const PROBLEM_BYTES_MAX: u64 = 1 << 20;

/// A successful response. Its body is read on demand.
pub(crate) struct Response {
    received: http::Response<RawBody>,
    what: String,
}

impl Response {
    /// Fails unless the response has a success status.
    pub(super) fn new(
        received: http::Response<RawBody>,
        what: String,
        subject: &Subject,
    ) -> Result<Self, Failure> {
        let (status, mut response) = (received.status(), Self { received, what });
        if status.is_success() {
            return Ok(response);
        }
        // If the body cannot be read, the status is sufficient.
        let body = response.bytes(PROBLEM_BYTES_MAX).unwrap_or_default();
        let is_text =
            response.header("content-type").is_some_and(|it| it.starts_with("text/plain"));
        let mut problem = if is_text { Problem::of_text(&body) } else { Problem::parse(&body) };
        if status == StatusCode::GONE {
            problem.retained_offset = response.header("stream-retained-offset").map(str::to_owned);
            problem.is_gap = response.flag("stream-snapshot-placeholder");
        }
        Err(Failure::refused(&response.what, status, &problem, subject))
    }

    /// Fails if the response to a read of a stream has none of the protocol's headers.
    pub(crate) fn check_stream_headers(&self) -> Result<(), Failure> {
        let checked = ResponseForm::CONTENT.check(&self.received, &[]);
        checked.map_err(|error| Failure::foreign(&self.what, &error))
    }

    /// For a command that is also of use behind a proxy that drops the protocol's headers.
    pub(crate) fn warn_without_stream_headers(&self) {
        if self.check_stream_headers().is_err() {
            say("warning: the result may be wrong, because the response has no Stream- headers. \
                 Check the URL, and let your proxy pass them on");
        }
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.received.status()
    }

    pub(crate) fn headers(&self) -> &HeaderMap {
        self.received.headers()
    }

    /// A header as text; `None` if it is missing or not text.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.received.headers().get(name)?.to_str().ok()
    }

    /// A header as JSON text; null if it is missing.
    pub(crate) fn text(&self, name: &str) -> Value {
        self.header(name).into()
    }

    /// A header as JSON number; null if it is missing or not a number.
    pub(crate) fn number(&self, name: &str) -> Value {
        self.header(name).and_then(|text| text.parse::<u64>().ok()).into()
    }

    /// Whether a header is `true`.
    pub(crate) fn flag(&self, name: &str) -> bool {
        self.header(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// A header that the protocol requires in this response.
    pub(crate) fn promised(&self, name: &str) -> Result<&str, Failure> {
        let Some(value) = self.header(name) else {
            self.check_stream_headers()?;
            return Err(self.protocol_error(format_args!("the response has no {name} header")));
        };
        Ok(value)
    }

    /// Fails if the response ends before `offset`, which the stream had already reached.
    pub(crate) fn check_reaches(&self, offset: &str) -> Result<(), Failure> {
        incarnation::check_not_shorter(offset, self.promised("stream-next-offset")?, &self.what)
    }

    /// Fields after a create, append, close or fork. `record_…` is null unless the stream is JSON.
    pub(crate) fn receipt(&self) -> Vec<Field> {
        vec![
            ("next_offset", self.text("stream-next-offset")),
            ("record_start", self.number("stream-record-start")),
            ("record_next", self.number("stream-record-next")),
            ("closed", self.flag("stream-closed").into()),
        ]
    }

    /// The body as a stream.
    pub(crate) fn into_reader(self) -> RawBody {
        self.received.into_body()
    }

    /// The body as a stream, for a command that prints it and so can be slow.
    pub(crate) fn into_spool(self) -> Spool {
        Spool::new(self.into_reader())
    }

    /// The whole body, of at most `bytes_max` bytes.
    pub(crate) fn bytes(&mut self, bytes_max: u64) -> Result<Vec<u8>, Failure> {
        let read = self.received.body_mut().read_to_vec(bytes_max);
        read.map_err(|error| cut_off(&self.what, &error))
    }

    /// Like [`Self::bytes`] for an array or an object, which shows whether a proxy has cut it.
    pub(crate) fn json_text(&mut self, bytes_max: u64) -> Result<Vec<u8>, Failure> {
        let text = self.bytes(bytes_max)?;
        self.whole_json(text)
    }

    /// Fails if the body `text` is only the beginning of an array or an object.
    pub(super) fn whole_json(&self, text: Vec<u8>) -> Result<Vec<u8>, Failure> {
        let may_be_empty =
            self.status() != StatusCode::OK || self.header("content-length").is_some();
        if json::is_cut(&text) || (text.is_empty() && !may_be_empty) {
            let error = io::Error::new(io::ErrorKind::UnexpectedEof, "its JSON is incomplete");
            return Err(self.on_lost()(&error));
        }
        Ok(text)
    }

    /// The whole body as JSON.
    pub(crate) fn json(&mut self) -> Result<Value, Failure> {
        self.parse()
    }

    /// Returns a function that converts an error while reading the body. Call it before the
    /// response is consumed.
    pub(crate) fn on_lost(&self) -> impl Fn(&io::Error) -> Failure + use<> {
        let what = self.what.clone();
        move |error| cut_off(&what, error)
    }

    /// An error for a response that violates the protocol.
    pub(crate) fn protocol_error(&self, why: impl Display) -> Failure {
        Failure::new(Exit::Failed, format!("{}: {why}", self.what))
    }
}

/// The body of the response to `what` has failed with `error`.
pub(super) fn cut_off(what: &str, error: &io::Error) -> Failure {
    Failure::because(Exit::Unavailable, format!("{what}: the response was cut off"), error)
        .on_dead_connection(is_dead(error))
}
