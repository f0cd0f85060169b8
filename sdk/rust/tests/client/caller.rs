//! The token of the user for whom a task or thread acts.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _};
use headwater_client::{HeadwaterError, HttpClient, ResponseFuture};
use http::Request;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;

/// The manual asks for this, so that a retry does not get another connection to a silent node.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);

tokio::task_local!(pub(crate) static CALLER: String);

/// Empty without a caller.
pub(crate) fn token() -> String {
    CALLER.try_with(String::clone).unwrap_or_default()
}

/// An HTTP client that adds the caller's token, or else its own.
pub(crate) struct AsCaller(Client<HttpConnector, Full<Bytes>>, &'static str);

impl AsCaller {
    pub(crate) fn new(own_token: &'static str) -> Self {
        let mut builder = Client::builder(TokioExecutor::new());
        Self(builder.pool_idle_timeout(IDLE_TIMEOUT).build_http(), own_token)
    }
}

impl HttpClient for AsCaller {
    fn send(&self, mut request: Request<Bytes>) -> ResponseFuture {
        let token = CALLER.try_with(String::clone).unwrap_or_else(|_| self.1.to_owned());
        if !token.is_empty() {
            let value = format!("Bearer {token}").parse().expect("a header");
            request.headers_mut().insert("authorization", value);
        }
        let response = self.0.request(request.map(Full::new));
        Box::pin(async {
            let response = response.await.map_err(network)?;
            Ok(response.map(|body| body.into_data_stream().map_err(network).boxed()))
        })
    }
}

pub(crate) fn network(error: impl std::error::Error) -> HeadwaterError {
    HeadwaterError::Network(error.to_string())
}
