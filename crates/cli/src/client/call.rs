//! A request of a command, and the messages for its failures.

use std::borrow::Cow;
use std::fmt::Display;
use std::io;

use headwater_client::{HeadwaterError, RawRequest, Redirect, ResponseForm};
use http::{Method, StatusCode};
use serde_json::Value;
use ureq::Body;

use super::incarnation::{self, Pin};
use super::response::Response;
use super::upload::Upload;
use super::{Client, connections, retry};
use crate::failure::hint::{self, Subject, for_no_response};
use crate::failure::{Exit, Failure, Outcome};
use crate::text::printable;

/// Larger bodies are sent with `Expect: 100-continue`.
const SMALL_BYTES_MAX: usize = 256 * 1024;

/// Attempts to get the current snapshot, which a publish can replace after each redirect to it.
const SNAPSHOT_ATTEMPTS_MAX: usize = 20;

/// The result of one request on the way to the server.
type Sent = io::Result<http::Response<Body>>;

/// A request that has not been sent. Any response but a success of the server is a [`Failure`].
#[must_use = "a call does nothing until it is sent"]
pub(crate) struct Call<'a> {
    client: &'a Client,
    request: RawRequest,
    form: ResponseForm,
    /// The body of [`Self::send_json`], which the result must not contradict.
    json: Vec<u8>,
    is_write: bool,
    /// Whether the server itself answers with a redirect, to the current snapshot.
    asks_for_snapshot: bool,
    /// The beginning of each message: "cannot …".
    what: String,
    subject: Subject,
    pin: Option<Pin>,
}

impl<'a> Call<'a> {
    pub(super) fn new(client: &'a Client, method: Method, path: &str, what: &dyn Display) -> Self {
        let place = if client.is_source { " at the source" } else { "" };
        let what = printable(&format!("cannot {what}{place}"));
        let is_write = !method.is_safe();
        let form = ResponseForm::of(&method, path);
        let request = client.server.raw(method, path);
        Self {
            client,
            form,
            json: Vec::new(),
            is_write,
            asks_for_snapshot: !is_write && path.ends_with("/snapshot"),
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
        let send = || self.exchange(|request| Ok(request.send()));
        for _ in 1..SNAPSHOT_ATTEMPTS_MAX {
            match send() {
                Err(failure) if self.asks_for_snapshot && failure.is_stale() => {}
                sent => return sent,
            }
        }
        send()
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
        let length = Some(body.len() as u64);
        self.exchange(|request| Ok(request.send_body(&mut io::Cursor::new(body), length)))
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
        call.exchange(|request| Ok(request.send_body(&mut body.open()?, length)))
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
        send: impl FnMut(&RawRequest) -> Result<Sent, Failure>,
    ) -> Result<Response, Failure> {
        match self.follow_redirects(send) {
            Err(failure) if self.client.is_source && !failure.is_conflict() => {
                let hint = "check the URL of the source; --source-auth and --source-ca apply to it";
                Err(failure.hint(hint))
            }
            checked => checked,
        }
    }

    fn follow_redirects(
        &self,
        mut send: impl FnMut(&RawRequest) -> Result<Sent, Failure>,
    ) -> Result<Response, Failure> {
        let mut hop = Cow::Borrowed(&self.request);
        loop {
            let explain = |failure| match hop.redirect() {
                Some(redirect) => self.after_redirect(failure, redirect),
                None => failure,
            };
            let sent = send(&hop).map_err(explain)?;
            let mut received = sent.map_err(|error| explain(self.failure(&error)))?;
            match hop.next_hop(&mut received) {
                Ok(Some(next)) => hop = Cow::Owned(next),
                Ok(None) => return self.response(&hop, received).map_err(explain),
                Err(error) => return Err(Failure::foreign(&self.what, &error)),
            }
        }
    }

    fn response(
        &self,
        request: &RawRequest,
        received: http::Response<Body>,
    ) -> Result<Response, Failure> {
        let mut response = Response::new(received, self.what.clone(), &self.subject)?;
        response.check_form(self.form, request, &self.json)?;
        if let Some(pin) = &self.pin {
            pin.check_response(response.headers(), &self.what)?;
        }
        Ok(response)
    }

    fn after_redirect(&self, failure: Failure, redirect: &Redirect) -> Failure {
        let lacks_credential = self.client.has_credential && !redirect.keeps_credential();
        let loss = if lacks_credential { " without the credential" } else { "" };
        let failure = failure.note(format_args!("{redirect}{loss}"));
        let is_at_snapshot = self.asks_for_snapshot && redirect.path().contains("/snapshot/");
        match failure.status() {
            Some(StatusCode::NOT_FOUND) if is_at_snapshot => failure.stale(),
            // Another site, or a server that conceals its streams. A delete would count as done.
            Some(StatusCode::NOT_FOUND)
                if self.is_write && (lacks_credential || failure.code().is_none()) =>
            {
                failure.exit(Exit::Failed).hint(hint::WRONG_URL)
            }
            Some(StatusCode::UNAUTHORIZED) if lacks_credential => failure.hint(hint::WRONG_URL),
            _ => failure,
        }
    }

    fn failure(&self, error: &io::Error) -> Failure {
        let (what, inner) = (&self.what, error.get_ref());
        match inner.and_then(|it| it.downcast_ref()) {
            Some(HeadwaterError::Refused { .. }) => incarnation::replaced(what),
            Some(HeadwaterError::Invalid(_)) => {
                let what = format!("{what}: a value does not fit into a header");
                Failure::because(Exit::Usage, what, error)
            }
            _ if is_bad_url(error) => Failure::because(Exit::Usage, what, error),
            _ => {
                let what = format!("{what}: no response from {}", self.client.base);
                Failure::because(Exit::Unavailable, what, error)
                    .hint(for_no_response(error))
                    .on_dead_connection(connections::is_dead(error))
            }
        }
    }
}

fn is_bad_url(error: &io::Error) -> bool {
    use ureq::Error::{BadUri, Http, InvalidProxyUrl};
    let inner = error.get_ref().and_then(|it| it.downcast_ref());
    matches!(inner, Some(BadUri(_) | InvalidProxyUrl | Http(_)))
}
