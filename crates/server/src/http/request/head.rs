//! The head of a request, and small questions about it.

use std::ops::{Deref, DerefMut};

use headwater_core::ids::BucketId;
use headwater_core::wire::headers::Fields;
use headwater_core::wire::path::{self, PathError, Target};
use headwater_core::wire::pools;
use headwater_core::wire::query::StreamQuery;
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, Uri, Version, header};

use crate::http::response::respond::Failure;

/// The head of a request, with what its URI says. That is parsed only here, so the URI must not be
/// changed.
pub(crate) struct Head {
    parts: Parts,
    target: Result<Target, Box<PathError>>,
    query: Option<Box<StreamQuery>>,
    /// Whether its connection is unencrypted, and can be reused after a response from files.
    pub(crate) allows_sendfile: bool,
}

impl Head {
    #[inline]
    pub(crate) fn new(parts: Parts) -> Self {
        let target = path::parse(parts.uri.path()).map_err(Box::new);
        let query = parts.uri.query().map(|raw| Box::new(StreamQuery::parse(raw)));
        Self { parts, target, query, allows_sendfile: false }
    }

    /// The parameters that requests on streams have. The route may ignore them.
    #[inline]
    pub(crate) fn query(&self) -> &StreamQuery {
        self.query.as_deref().unwrap_or(StreamQuery::empty())
    }

    /// Whether this is a read that waits for new data, if it is valid.
    pub(crate) fn is_live_read(&self) -> bool {
        self.query().is_live
            && (self.method == Method::GET || is_multi_read(&self.method, &self.uri))
    }

    /// `None` if the path names nothing.
    #[inline]
    pub(crate) fn target(&self) -> Option<&Target> {
        self.target.as_ref().ok()
    }

    /// Like [`Self::target`], with the 400 or 404 of a path that names nothing.
    #[inline]
    pub(crate) fn valid_target(&self) -> Result<&Target, Failure> {
        self.target.as_ref().map_err(|error| PathError::clone(error).into())
    }

    /// The bucket in the path. It is empty for the base surface.
    pub(crate) fn bucket(&self) -> Option<&str> {
        self.target()?.bucket()
    }

    /// Whether the response can have wakes, which the handler releases if the client has left.
    #[inline]
    pub(crate) fn may_claim(&self) -> bool {
        match &self.target {
            Ok(Target::Subscription { link: None, .. }) => {
                self.method == Method::POST
                    && matches!(self.uri.path().rsplit('/').next(), Some("claim" | "ack"))
            }
            Ok(target @ Target::Operational(_)) => pools::is_claim(target),
            _ => false,
        }
    }

    /// The same head, with one more extension.
    pub(crate) fn with_extension(&self, value: impl Clone + Send + Sync + 'static) -> Self {
        let mut parts = self.parts.clone();
        parts.extensions.insert(value);
        Self { allows_sendfile: self.allows_sendfile, ..Self::new(parts) }
    }

    /// Like [`Self::bucket`], but `None` for the base surface.
    pub(crate) fn bucket_id(&self) -> Option<BucketId> {
        BucketId::parse(self.bucket()?).ok()
    }
}

impl Deref for Head {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        &self.parts
    }
}

impl DerefMut for Head {
    fn deref_mut(&mut self) -> &mut Parts {
        &mut self.parts
    }
}

/// The elements of a header that is a list of tokens.
pub(crate) fn header_elements(
    headers: &http::HeaderMap,
    name: header::HeaderName,
) -> impl Iterator<Item = &[u8]> {
    let fields = headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
    fields.flat_map(|field| field.split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

pub(crate) fn is_get(method: &Method) -> bool {
    method == Method::GET || method == Method::HEAD
}

/// Whether a request changes nothing. A multi-stream read uses `POST` for its body.
pub(crate) fn is_read(method: &Method, uri: &Uri) -> bool {
    is_get(method) || is_multi_read(method, uri)
}

fn is_multi_read(method: &Method, uri: &Uri) -> bool {
    let rest = uri.path().strip_prefix("/-/read");
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/')) && method == Method::POST
}

/// Whether the response travels over HTTP/1.0, from this node or from one in `Via`. Without
/// `Content-Length`, it then ends with its connection, and so does one that is cut.
pub(crate) fn passes_http_10(head: &Parts) -> bool {
    head.version == Version::HTTP_10
        || header_elements(&head.headers, header::VIA).any(|hop| hop.starts_with(b"1.0 "))
}

/// Refuses a body with a content coding. It would be stored as sent, and misread later.
pub(crate) fn check_encoding(fields: Fields<'_>) -> Result<(), Failure> {
    if fields.has_content_encoding() {
        return Err(Failure::problem(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "UNSUPPORTED_CONTENT_ENCODING",
            "Content-Encoding is not supported",
            "Send the body without Content-Encoding.",
        ));
    }
    Ok(())
}
