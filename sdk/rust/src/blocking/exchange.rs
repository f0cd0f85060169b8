//! The way of a raw request to the server: its credential, redirects and checks.

use std::borrow::Cow;
use std::future::ready;
use std::io::{self, Read};
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{Response, StatusCode};
use tokio::time::Instant;

use super::raw_body::RawBody;
use crate::error::HeadwaterError;
use crate::form::ResponseForm;
use crate::redirect::Destination;
use crate::request::Request;
use crate::runtime::{block_on, block_on_this_thread};
use crate::session::Session;

/// A publish can replace the snapshot after each redirect to it.
const MAX_SNAPSHOT_ATTEMPTS: usize = 20;
/// The longest body that is read for a check. A page of 1000 streams is well below it.
const MAX_CHECKED_BYTES: u64 = 16 << 20;

/// The result of one [`Hop`].
pub type Sent = io::Result<Response<RawBody>>;

/// A request to the client's URL, or to the target of a redirect.
pub struct Hop {
    session: Session,
    request: http::Request<Bytes>,
}

impl Hop {
    /// Sends the request with a short body, if any, and waits `limit` for the response to begin.
    pub fn send(self, body: Option<&[u8]>, limit: Duration) -> Sent {
        let (settings, mut request) = (&self.session.settings, self.request);
        if let Some(body) = body {
            request.headers_mut().insert(CONTENT_LENGTH, body.len().into());
            *request.body_mut() = Bytes::copy_from_slice(body);
        }
        let response = block_on(settings.transport.send(request, limit, settings.timeout));
        Ok(response.map_err(io::Error::other)??.map(RawBody::new))
    }

    /// Sends the request with a body of any size. Without its `length`, it is sent in chunks.
    pub fn upload(self, input: &mut dyn Read, length: Option<u64>) -> Sent {
        let settings = &self.session.settings;
        let upload = settings.transport.upload(self.request, input, length, settings.timeout);
        Ok(block_on_this_thread(upload).map_err(io::Error::other)??.map(RawBody::new))
    }
}

/// Why a raw request has no response of the server.
#[derive(Debug)]
pub enum RawError<E> {
    /// The request is malformed, cannot follow a redirect, or has found a replaced stream.
    Request(HeadwaterError),
    /// The caller's own error.
    Caller(E),
    /// The connection has failed before the response began.
    NoResponse(io::Error),
    /// The connection has failed in the body that a check needs.
    CutOff(io::Error),
    /// A success does not have the form of the server's.
    Foreign(HeadwaterError),
}

impl<E> From<HeadwaterError> for RawError<E> {
    fn from(error: HeadwaterError) -> Self {
        Self::Request(error)
    }
}

/// How a raw request has ended.
pub struct Exchange<E> {
    /// A response with any status.
    pub result: Result<Response<RawBody>, RawError<E>>,
    /// Where the result comes from, unless that is the client's URL.
    pub destination: Option<Destination>,
    /// Whether the server has redirected to a snapshot that is gone.
    pub has_missed_snapshot: bool,
}

/// Whether a request follows redirects, or returns them as its response.
#[derive(Clone, Copy)]
pub(crate) enum Redirects {
    Followed,
    Returned,
}

impl<E> Exchange<E> {
    /// Calls `send` for each hop, and begins again if it has missed a snapshot.
    pub(crate) fn run(
        request: &Request,
        redirects: Redirects,
        mut send: impl FnMut(Hop) -> Result<Sent, E>,
    ) -> Self {
        let mut attempts = 0;
        loop {
            let mut destination = None;
            let result = attempt(request, redirects, &mut destination, &mut send);
            let is_missing = result.as_ref().is_ok_and(|it| it.status() == StatusCode::NOT_FOUND);
            let has_missed_snapshot = is_missing
                && request.asks_for_snapshot()
                && destination.as_ref().is_some_and(|it| it.redirect.path().contains("/snapshot/"));
            attempts += 1;
            if !has_missed_snapshot || attempts == MAX_SNAPSHOT_ATTEMPTS {
                return Self { result, destination, has_missed_snapshot };
            }
        }
    }

    /// Fails unless a success has `form`, and agrees with the `json` that was sent. The body can
    /// still be read.
    pub(crate) fn checked(self, request: &Request, form: ResponseForm, json: &[u8]) -> Self {
        let result = self.result.and_then(|mut response| {
            if !response.status().is_success() {
                return Ok(response);
            }
            if form.needs_body(&response) {
                let body = response.body_mut();
                let whole = body.read_to_vec(MAX_CHECKED_BYTES).map_err(RawError::CutOff)?;
                body.received = whole.into();
            }
            let checked = request.check_success(form, json, &response, &response.body().received);
            checked.map(|()| response).map_err(RawError::Foreign)
        });
        Self { result, ..self }
    }
}

fn attempt<E>(
    request: &Request,
    redirects: Redirects,
    destination: &mut Option<Destination>,
    send: &mut impl FnMut(Hop) -> Result<Sent, E>,
) -> Result<Response<RawBody>, RawError<E>> {
    let (session, settings) = (&request.session, &request.session.settings);
    let token = block_on(request.authorize())?.map_err(|failure| failure.error)?;
    let sent_at = Instant::now();
    let mut transmit = |request| {
        let sent = send(Hop { session: session.clone(), request }).map_err(RawError::Caller)?;
        sent.map(|response| response.map(|body| body.rest)).map_err(RawError::NoResponse)
    };
    let (last, response) = match redirects {
        Redirects::Followed => {
            block_on_this_thread(request.follow_redirects(&token, |it| ready(transmit(it))))?
        }
        Redirects::Returned => (Cow::Borrowed(request), transmit(request.build(&token)?)),
    };
    *destination = last.destination(&token);
    let response = response?;
    if response.status() == StatusCode::UNAUTHORIZED {
        settings.credentials.forget(&token);
    } else if response.status() == StatusCode::FORBIDDEN {
        // The request is sent only once, so another token serves the next one.
        block_on(settings.credentials.has_other_than(&token, sent_at, settings.timeout))?;
    }
    request.check_pin(&response)?;
    Ok(response.map(RawBody::new))
}
