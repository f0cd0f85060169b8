//! Which redirects are followed, and how far the credential goes with them.

use std::fmt;

use http::header::LOCATION;
use http::{HeaderName, Method, Response};
use url::Url;

use crate::error::{HeadwaterError, Result};
use crate::response::{header, refusal};

const MAX_HOPS: u8 = 10;
/// A longer body of a redirect is not read, so its connection is not used again.
pub(crate) const MAX_BODY_BYTES: usize = 16 << 10;

/// The beginnings of the headers that are known to have no credential.
const HARMLESS_HEADERS: [&str; 11] = [
    "accept",
    "cache-control",
    "content-",
    "expect",
    "if-",
    "last-event-id",
    "prefer",
    "producer-",
    "range",
    "stream-",
    "user-agent",
];

/// Where the credential may go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trust {
    /// To each port of the host, but not from HTTPS to HTTP.
    Host,
    Origin,
    /// No request leaves the origin. The application's HTTP client can add its own credential.
    OnlyOrigin,
}

/// Where redirects have led a request. Its text omits user and query, which can be credentials.
#[derive(Clone)]
pub(crate) struct Redirect {
    url: Url,
    hops: u8,
    keeps_credential: bool,
}

impl Redirect {
    /// The start of a request to `url`.
    pub(crate) fn start(url: &str) -> Result<Self> {
        let url = Url::parse(url).map_err(HeadwaterError::bad_connection)?;
        Ok(Self { url, hops: 0, keeps_credential: true })
    }

    /// The target of `response`, which is a redirect. Fails if the request cannot follow it.
    pub(crate) fn next<B>(
        &self,
        method: &Method,
        response: &Response<B>,
        trust: Trust,
    ) -> Result<Self> {
        let status = response.status();
        let refused = |detail| refusal(status.as_u16(), None, detail, None);
        let location: Option<String> = header(response.headers(), LOCATION.as_str());
        let url = location.and_then(|location| self.url.join(&location).ok());
        let url = url.filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.ok_or_else(|| refused(format!("{status} without a usable Location")))?;
        let loses_tls = self.url.scheme() == "https" && url.scheme() == "http";
        let is_trusted = match trust {
            Trust::Host => url.host() == self.url.host() && !loses_tls,
            Trust::Origin | Trust::OnlyOrigin => url.origin() == self.url.origin(),
        };
        let keeps_credential = self.keeps_credential && is_trusted;
        let next = Self { url, hops: self.hops + 1, keeps_credential };
        let obstacle = if !method.is_safe() && !matches!(status.as_u16(), 307 | 308) {
            "a write follows only 307 and 308"
        } else if !method.is_safe() && loses_tls {
            "a write does not leave TLS"
        } else if trust == Trust::OnlyOrigin && !is_trusted {
            "the application's HTTP client is not used for another origin"
        } else if next.hops > MAX_HOPS {
            "these are too many redirects"
        } else {
            return Ok(next);
        };
        Err(refused(format!("{next} ({status}), but {obstacle}")))
    }

    /// Whether the request still has the client's credential and headers.
    pub(crate) fn keeps_credential(&self) -> bool {
        self.keeps_credential
    }

    /// The encoded path of the target.
    pub(crate) fn path(&self) -> &str {
        self.url.path()
    }

    pub(crate) fn keeps_header(&self, name: &HeaderName) -> bool {
        self.keeps_credential || is_harmless(name.as_str())
    }

    /// The target, without the query parameters that `is_omitted` selects.
    pub(crate) fn url_without(&self, is_omitted: impl Fn(&str) -> bool) -> String {
        let parameters = self.url.query().unwrap_or_default().split('&');
        let query = parameters.filter(|pair| !is_omitted(pair)).collect::<Vec<_>>().join("&");
        let mut url = self.url.clone();
        url.set_query(Some(query.as_str()).filter(|query| !query.is_empty()));
        url.set_fragment(None);
        url.into()
    }
}

impl fmt::Display for Redirect {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "redirected to {}{}", self.url.origin().ascii_serialization(), self.path())
    }
}

/// The end of a request's redirects. Its text is the note that a failure there gets.
pub struct Destination {
    pub(crate) redirect: Redirect,
    /// Whether the client has a credential, which the request has lost on its way.
    pub lacks_credential: bool,
    pub(crate) is_write: bool,
}

impl Destination {
    /// Whether a 404 with this error code is no proof that the target of a write is gone, so that a
    /// delete must not count as done. It can come from another site, or from a server that conceals
    /// its streams from a request without a credential.
    pub fn doubts_not_found(&self, code: Option<&str>) -> bool {
        self.is_write && (self.lacks_credential || code.is_none())
    }
}

impl fmt::Display for Destination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let loss = if self.lacks_credential { " without the credential" } else { "" };
        write!(f, "{}{loss}", self.redirect)
    }
}

/// Whether a header is known to carry no credential.
pub(crate) fn is_harmless(header: &str) -> bool {
    let header = header.to_ascii_lowercase();
    HARMLESS_HEADERS.iter().any(|known| header.starts_with(known))
}

pub(crate) fn is_redirect<B>(response: &Response<B>) -> bool {
    matches!(response.status().as_u16(), 301..=303 | 307 | 308)
}
