//! The HTTP clients that carry requests.
//!
//! The default is hyper, because a request of ureq cannot be interrupted. reqwest is optional,
//! because its default TLS needs a second crypto library.

pub(crate) mod agent;
mod connector;
mod pool;
#[cfg(feature = "reqwest")]
mod reqwest;
mod tls;

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;
use std::{io, iter};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use http::{Request, Response, Uri};

pub(crate) use self::agent::AgentClient;
use crate::error::{HeadwaterError, Result};

/// The pieces of a response's body, as they arrive.
pub type ResponseBody = BoxStream<'static, Result<Bytes>>;

/// The result of [`HttpClient::send`].
pub type ResponseFuture = BoxFuture<'static, Result<Response<ResponseBody>>>;

/// An HTTP client of the application. With the feature `reqwest`, `reqwest::Client` is one.
pub trait HttpClient: Send + Sync + 'static {
    /// Sends a request once, and returns when the head of the response has arrived.
    ///
    /// Each status is a success here. [`HeadwaterError::Network`] is retried, and
    /// [`HeadwaterError::Invalid`] is not. Dropping the future or the body ends the request.
    fn send(&self, request: Request<Bytes>) -> ResponseFuture;
}

/// The longest wait of a request. It is in its extensions, for a client that cannot be interrupted.
#[derive(Clone, Copy)]
pub(crate) struct Timeout(pub(crate) Duration);

/// Uses hyper, unless the environment names a proxy for `url`, or `url` has a user.
pub(crate) fn default_client(url: &str) -> Arc<dyn HttpClient> {
    let needs_agent = url.parse::<Uri>().is_ok_and(|uri| {
        uri.authority().is_some_and(|authority| authority.as_str().contains('@'))
            || ureq::Proxy::try_from_env().is_some_and(|proxy| !proxy.is_no_proxy(&uri))
    });
    if needs_agent { Arc::new(AgentClient::default()) } else { Arc::new(pool::Pool::new()) }
}

/// An error with its causes. A failed TLS handshake is not worth a retry.
fn failure(error: &(dyn Error + 'static), is_connecting: bool) -> HeadwaterError {
    let causes = || iter::successors(Some(error), |cause| (*cause).source());
    let text = causes().map(ToString::to_string).collect::<Vec<_>>().join(": ");
    if is_connecting && causes().any(is_invalid_data) {
        HeadwaterError::bad_connection(text)
    } else {
        HeadwaterError::Network(text)
    }
}

fn is_invalid_data(error: &(dyn Error + 'static)) -> bool {
    error.downcast_ref::<io::Error>().is_some_and(|error| {
        error.kind() == io::ErrorKind::InvalidData
            || error.get_ref().is_some_and(|inner| is_invalid_data(inner))
    })
}
