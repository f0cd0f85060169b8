//! Requests to any route, whose caller handles the response.

use std::io::{self, Read};

use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{Response, StatusCode};
use serde_json::Value;
use tokio::time::Instant;
use ureq::config::RedirectAuthHeaders;
use ureq::{Agent, AsSendBody, Body, ResponseExt as _, SendBody};

use crate::error::HeadwaterError;
use crate::form::ResponseForm;
use crate::pin::IncarnationPin;
use crate::redirect::{MAX_BODY_BYTES, Redirect, Trust};
use crate::request::Request;
use crate::runtime::block_on;
use crate::transport::agent::run_raw;

const MAX_SNAPSHOT_ATTEMPTS: usize = 20;

/// A request with the client's URL, headers and credential: see
/// [`Headwater::raw`](crate::Headwater::raw).
#[derive(Clone)]
#[must_use = "it does nothing until it is sent"]
pub struct RawRequest {
    pub(super) inner: Request,
    pub(super) agent: Option<Agent>,
}

impl RawRequest {
    /// Sets a header. A malformed one makes the request fail.
    pub fn header(self, name: &str, value: &str) -> Self {
        Self { inner: self.inner.header(name.to_owned(), value), ..self }
    }

    /// Adds a query parameter, and encodes its value.
    pub fn query(self, name: &str, value: &str) -> Self {
        Self { inner: self.inner.query(name, value), ..self }
    }

    /// Makes the request fail with `STREAM_REPLACED` unless the stream is that of `pin`.
    #[doc(hidden)]
    pub fn pinned(self, pin: &IncarnationPin) -> Self {
        Self { inner: self.inner.pinned(Some(pin)), ..self }
    }

    /// The request for the page after `page`, unless that is the last one of a listing.
    pub fn next_page(&self, page: &Value) -> Option<Self> {
        let inner = self.inner.next_page(page["next_cursor"].as_str())?;
        Some(Self { inner, agent: self.agent.clone() })
    }

    /// The same request to the target of `response`, if that is a redirect. Fails if it cannot be
    /// followed, as with a 301 for a write.
    ///
    /// The credential stays within the origin, or within the host if the agent has `SameHost`.
    pub fn next_hop(&self, response: &mut Response<Body>) -> Result<Option<Self>, HeadwaterError> {
        let trust = match self.agent.as_ref().map(|agent| agent.config().redirect_auth_headers()) {
            Some(RedirectAuthHeaders::SameHost) => Trust::Host,
            _ => Trust::Origin,
        };
        let Some(inner) = self.inner.next_hop(response, trust)? else { return Ok(None) };
        drop(response.body_mut().with_config().limit(MAX_BODY_BYTES as u64).read_to_vec());
        Ok(Some(Self { inner, agent: self.agent.clone() }))
    }

    /// Like [`ResponseForm::check`], but it also compares a write with its response, and accepts a
    /// read of a stream without its headers. `sent` is the request's JSON, if any.
    #[doc(hidden)]
    pub fn check<B>(
        &self,
        form: ResponseForm,
        sent: &[u8],
        success: &Response<B>,
        body: &[u8],
    ) -> Result<(), HeadwaterError> {
        self.inner.check_success(form, sent, success, body)
    }

    /// Where the request goes, if it comes from [`RawRequest::next_hop`].
    #[doc(hidden)]
    pub fn redirect(&self) -> Option<&Redirect> {
        self.inner.redirect()
    }

    /// Sends the request once, and returns when the head of a response with any status has arrived.
    ///
    /// A request for `{stream}/snapshot` is sent again if a publish has replaced the snapshot to which
    /// the server has just redirected.
    ///
    /// An error comes from the connection, or contains a [`HeadwaterError`].
    pub fn send(&self) -> io::Result<Response<Body>> {
        let send = || self.exchange(|request| request.map(drop));
        let mut response = send()?;
        for _ in 1..MAX_SNAPSHOT_ATTEMPTS {
            if !self.has_missed_snapshot(&response) {
                break;
            }
            response = send()?;
        }
        Ok(response)
    }

    /// Like [`RawRequest::send`], with a body. Without its `length`, it is sent in chunks.
    pub fn send_body(
        &self,
        body: &mut dyn Read,
        length: Option<u64>,
    ) -> io::Result<Response<Body>> {
        self.exchange(|mut request| {
            request.headers_mut().remove(CONTENT_LENGTH);
            request.headers_mut().extend(length.map(|length| (CONTENT_LENGTH, length.into())));
            request.map(|_| SendBody::from_reader(body))
        })
    }

    /// Whether the agent has followed a redirect to a snapshot that is gone.
    fn has_missed_snapshot(&self, response: &Response<Body>) -> bool {
        response.status() == StatusCode::NOT_FOUND
            && self.redirect().is_none()
            && self.inner.path().ends_with("/snapshot")
            && !response.get_uri().path().ends_with("/snapshot")
    }

    fn exchange<B: AsSendBody>(
        &self,
        with_body: impl FnOnce(http::Request<Bytes>) -> http::Request<B>,
    ) -> io::Result<Response<Body>> {
        let (inner, settings) = (&self.inner, &self.inner.session.settings);
        let no_agent =
            || io::Error::other(HeadwaterError::bad_argument("`raw` needs `with_agent`"));
        let agent = self.agent.as_ref().ok_or_else(no_agent)?;
        let token = block_on(inner.authorize()).and_then(|token| token.map_err(|it| it.error));
        let token = token.map_err(io::Error::other)?;
        let request = inner.build(&token, settings.timeout).map_err(io::Error::other)?;
        let sent_at = Instant::now();
        let response = run_raw(agent, with_body(request))?;
        if response.status() == StatusCode::UNAUTHORIZED {
            settings.credentials.forget(&token);
        } else if response.status() == StatusCode::FORBIDDEN {
            // The request is sent only once, so another token serves the next one.
            drop(block_on(settings.credentials.has_other_than(&token, sent_at, settings.timeout)));
        }
        inner.check_pin(&response).map_err(io::Error::other)?;
        Ok(response)
    }
}
