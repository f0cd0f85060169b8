//! Requests to any route, whose caller handles the response.

use std::convert::Infallible;
use std::io::{self, Read};

use http::Response;
use serde_json::Value;

use super::exchange::{Exchange, Hop, RawError, Redirects, Sent};
use super::raw_body::RawBody;
use crate::error::HeadwaterError;
use crate::pin::IncarnationPin;
use crate::request::Request;
use crate::runtime::block_on;

/// A request with the client's URL, headers and credential: see
/// [`Headwater::raw`](crate::Headwater::raw).
#[derive(Clone)]
#[must_use = "it does nothing until it is sent"]
pub struct RawRequest(pub(crate) Request);

impl RawRequest {
    /// Sets a header. A malformed one makes the request fail.
    pub fn header(self, name: &str, value: &str) -> Self {
        Self(self.0.header(name.to_owned(), value))
    }

    /// Adds a query parameter, and encodes its value.
    pub fn query(self, name: &str, value: &str) -> Self {
        Self(self.0.query(name, value))
    }

    /// Makes the request fail with `STREAM_REPLACED` unless the stream is that of `pin`.
    #[doc(hidden)]
    pub fn pinned(self, pin: &IncarnationPin) -> Self {
        Self(self.0.pinned(Some(pin)))
    }

    /// The request for the page after `page`, unless that is the last one of a listing.
    pub fn next_page(&self, page: &Value) -> Option<Self> {
        self.0.next_page(page["next_cursor"].as_str()).map(Self)
    }

    /// The same request to the target of `response`, if that is a redirect. Fails if it cannot be
    /// followed, as with a 301 for a write. The credential stays within the origin.
    pub fn next_hop(
        &self,
        response: &mut Response<RawBody>,
    ) -> Result<Option<Self>, HeadwaterError> {
        let Some(next) = self.0.next_hop(response)? else { return Ok(None) };
        block_on(Request::skip_redirect(&mut response.body_mut().rest))?;
        Ok(Some(Self(next)))
    }

    /// Sends the request once, and returns when the head of a response with any status has arrived.
    ///
    /// A read follows redirects. For `{stream}/snapshot`, it begins again if a publish has replaced
    /// the snapshot to which the server has just redirected.
    ///
    /// An error comes from the connection, or contains a [`HeadwaterError`].
    pub fn send(&self) -> io::Result<Response<RawBody>> {
        let redirects = if self.0.is_read() { Redirects::Followed } else { Redirects::Returned };
        self.exchange(redirects, |hop| hop.send(None, self.0.session.settings.timeout))
    }

    /// Like [`RawRequest::send`], with a body. Without its `length`, it is sent in chunks.
    ///
    /// With the header `Expect: 100-continue`, the server has a second to refuse the request before
    /// the body is read. Your own [`HttpClient`](crate::HttpClient) gets the body in one piece.
    pub fn send_body(
        &self,
        body: &mut dyn Read,
        length: Option<u64>,
    ) -> io::Result<Response<RawBody>> {
        self.exchange(Redirects::Returned, |hop| hop.upload(body, length))
    }

    fn exchange(&self, redirects: Redirects, mut send: impl FnMut(Hop) -> Sent) -> Sent {
        let exchange = Exchange::<Infallible>::run(&self.0, redirects, |hop| Ok(send(hop)));
        exchange.result.map_err(|error| match error {
            RawError::Request(error) | RawError::Foreign(error) => io::Error::other(error),
            RawError::NoResponse(error) | RawError::CutOff(error) => error,
        })
    }
}
