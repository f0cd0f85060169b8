//! A request of a command, and the messages for its failures.

use std::fmt::Display;
use std::io;

use headwater_client::internal::{self, Destination, Exchange, Hop, RawError, ResponseForm, Sent};
use headwater_client::{Fault, HeadwaterError, RawRequest};
use http::{Method, StatusCode};
use serde_json::Value;

use super::incarnation::{self, Pin};
use super::response::{Response, cut_off};
use super::upload::Upload;
use super::{Client, retry};
use crate::failure::hint::{self, Subject, for_no_response};
use crate::failure::{Exit, Failure, Outcome};
use crate::text::printable;

/// A longer body may still be on its way when the kernel has accepted its last byte.
const SHORT_BYTES_MAX: usize = 16 * 1024;
/// Larger bodies are sent with `Expect: 100-continue`.
const SMALL_BYTES_MAX: usize = 256 * 1024;

/// A request that has not been sent. Any response but a success of the server is a [`Failure`].
#[must_use = "a call does nothing until it is sent"]
pub(crate) struct Call<'a> {
    client: &'a Client,
    request: RawRequest,
    form: ResponseForm,
    /// The body of [`Self::send_json`], which the result must not contradict.
    json: Vec<u8>,
    /// The beginning of each message: "cannot …".
    what: String,
    subject: Subject,
    pin: Option<Pin>,
}

impl<'a> Call<'a> {
    pub(super) fn new(client: &'a Client, method: Method, path: &str, what: &dyn Display) -> Self {
        let place = if client.is_source { " at the source" } else { "" };
        let what = printable(&format!("cannot {what}{place}"));
        let form = ResponseForm::of(&method, path);
        let request = client.server.raw(method, path);
        Self {
            client,
            form,
            json: Vec::new(),
            request,
            what,
            subject: Subject::default(),
            pin: None,
        }
    }

    /// For a path that is not one of Headwater's routes.
    pub(crate) fn expecting(self, form: ResponseForm) -> Self {
        Self { form, ..self }
    }

    /// Sets the bucket and stream that hints name.
    pub(crate) fn about(self, subject: Subject) -> Self {
        Self { subject, ..self }
    }

    pub(crate) fn header(self, name: &str, value: impl Display) -> Self {
        Self { request: self.request.header(name, &value.to_string()), ..self }
    }

    pub(crate) fn header_if(self, name: &str, value: Option<impl Display>) -> Self {
        value.into_iter().fold(self, |call, value| call.header(name, value))
    }

    pub(crate) fn query(self, name: &str, value: impl Display) -> Self {
        Self { request: self.request.query(name, &value.to_string()), ..self }
    }

    pub(crate) fn query_if(self, name: &str, value: Option<impl Display>) -> Self {
        value.into_iter().fold(self, |call, value| call.query(name, value))
    }

    /// Makes the request fail if the stream is another one than that of `pin`.
    pub(crate) fn pinned(self, pin: &Pin) -> Self {
        Self { request: self.request.pinned(pin.shared()), pin: Some(pin.clone()), ..self }
    }

    /// Like [`Self::pinned`], but only the response is checked. The request does not name `pin`.
    pub(crate) fn checked(self, pin: &Pin) -> Self {
        Self { pin: Some(pin.clone()), ..self }
    }

    pub(crate) fn send(&self) -> Result<Response, Failure> {
        self.exchange(|hop| Ok(self.client.waits.send(hop, None)))
    }

    /// Sends a request that changes nothing, with [`retry::repeatable`].
    pub(crate) fn send_with_retries(&self) -> Result<Response, Failure> {
        retry::repeatable(|| self.send())
    }

    /// Error responses to HEAD have no body. This GET repeats the request that has got `refusal`,
    /// to get the reason. For the stream itself, it reads no data.
    pub(crate) fn explain_head(self, refusal: Failure) -> Failure {
        let repeated = self.query("offset", "now").send().err();
        let is_same = |failure: &Failure| failure.status() == refusal.status();
        repeated.filter(is_same).unwrap_or(refusal)
    }

    pub(crate) fn send_bytes(self, body: &[u8]) -> Result<Response, Failure> {
        if body.len() > SMALL_BYTES_MAX {
            return self.upload(|| Ok(body), Some(body.len() as u64));
        }
        self.send_at_once(body)
    }

    /// Sends a body without the round trip in which the server could refuse a large one.
    pub(crate) fn send_at_once(self, body: &[u8]) -> Result<Response, Failure> {
        if body.len() > SHORT_BYTES_MAX {
            let length = Some(body.len() as u64);
            return self.exchange(|hop| Ok(hop.upload(&mut io::Cursor::new(body), length)));
        }
        self.exchange(|hop| Ok(self.client.waits.send(hop, Some(body))))
    }

    pub(crate) fn send_json(self, body: Option<Value>) -> Result<Response, Failure> {
        let Some(body) = body else { return self.send() };
        let json = body.to_string().into_bytes();
        let call = Self { json: json.clone(), ..self };
        call.header("content-type", "application/json").send_bytes(&json)
    }

    /// Sends a large body. The server can refuse the request before the body is sent.
    pub(crate) fn upload(
        self,
        mut body: impl Upload,
        length: Option<u64>,
    ) -> Result<Response, Failure> {
        let call = self.header("expect", "100-continue");
        call.exchange(|hop| Ok(hop.upload(&mut body.open()?, length)))
    }

    /// Calls `each` with the entries that each page of a listing has in `member`. Returns the last
    /// page.
    pub(crate) fn each_page(
        self,
        member: &str,
        mut each: impl FnMut(&[Value]) -> Outcome,
    ) -> Result<Value, Failure> {
        self.pages_while(|page| {
            each(page[member].as_array().map_or(&[], Vec::as_slice)).map(|()| true)
        })
    }

    /// Calls `wants_more` with each page of a listing, until it returns false. Returns the last
    /// page.
    pub(crate) fn pages_while(
        mut self,
        mut wants_more: impl FnMut(&Value) -> Result<bool, Failure>,
    ) -> Result<Value, Failure> {
        loop {
            let page = self.send_with_retries()?.json()?;
            let wants_more = wants_more(&page)?;
            let next = self.request.next_page(&page).filter(|_| wants_more);
            let Some(next) = next else { return Ok(page) };
            self.request = next;
        }
    }

    /// The request for the page after `page`, unless that is the last one of a listing.
    pub(super) fn next_page(self, page: &Value) -> Option<Self> {
        Some(Self { request: self.request.next_page(page)?, ..self })
    }

    fn exchange(
        &self,
        send: impl FnMut(Hop) -> Result<Sent, Failure>,
    ) -> Result<Response, Failure> {
        let Exchange { result, destination, has_missed_snapshot } =
            internal::exchange(&self.request, self.form, &self.json, send);
        let response = result.map_err(|error| self.failure(error)).and_then(|received| {
            let response = Response::new(received, self.what.clone(), &self.subject)?;
            if let Some(pin) = &self.pin {
                pin.check_response(response.headers(), &self.what)?;
            }
            Ok(response)
        });
        response.map_err(|mut failure| {
            if let Some(destination) = &destination {
                failure = after_redirect(failure, destination);
            }
            if self.client.is_source && !failure.is_conflict() {
                let hint = "check the URL of the source; --source-auth and --source-ca apply to it";
                failure = failure.hint(hint);
            }
            if has_missed_snapshot { failure.stale() } else { failure }
        })
    }

    fn failure(&self, error: RawError<Failure>) -> Failure {
        let what = &self.what;
        match error {
            RawError::Caller(failure) => failure,
            RawError::Request(error) if error.code() == Some("STREAM_REPLACED") => {
                incarnation::replaced(what)
            }
            RawError::Request(error) if error.fault() == Some(Fault::Argument) => {
                let what = format!("{what}: a value does not fit into a header");
                Failure::because(Exit::Usage, what, &error)
            }
            RawError::Request(error @ HeadwaterError::Invalid(_)) => {
                Failure::because(Exit::Usage, what, &error)
            }
            RawError::Request(error) | RawError::Foreign(error) => match error {
                HeadwaterError::Network(_) => Failure::because(Exit::Unavailable, what, &error),
                _ => Failure::foreign(what, &error),
            },
            // The variable of a proxy is malformed.
            RawError::NoResponse(error) if error.kind() == io::ErrorKind::InvalidInput => {
                Failure::because(Exit::Usage, what, &error)
            }
            RawError::NoResponse(error) => {
                let what = format!("{what}: no response from {}", self.client.base);
                Failure::because(Exit::Unavailable, what, &error)
                    .hint(for_no_response(&error))
                    .on_dead_connection(internal::is_dead(&error))
            }
            RawError::CutOff(error) => cut_off(what, &error),
        }
    }
}

fn after_redirect(failure: Failure, destination: &Destination) -> Failure {
    let failure = failure.note(format_args!("{destination}"));
    match failure.status() {
        Some(StatusCode::NOT_FOUND) if destination.doubts_not_found(failure.code()) => {
            failure.exit(Exit::Failed).hint(hint::WRONG_URL)
        }
        Some(StatusCode::UNAUTHORIZED) if destination.lacks_credential => {
            failure.hint(hint::WRONG_URL)
        }
        _ => failure,
    }
}
