//! Sends the HTTP requests of `object_store` through a connection pool.

use async_trait::async_trait;
use http::StatusCode;
use http::header::RANGE;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, RetryConfig};

use crate::call::{CALL, Outcome};
use crate::connector::Pool;
use crate::failure::{Failure, error, refused, root_cause, transient};
use crate::store::{Error, ErrorKind};

/// The longest response that is neither an object nor a listing.
pub(crate) const SMALL_RESPONSE_BYTES_MAX: u64 = 256 << 10;

pub(crate) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

/// Marks the request for a listing. The library takes any other XML or HTML for an empty one.
#[derive(Clone)]
pub(crate) struct ExpectListing;

#[derive(Debug, Clone)]
pub(crate) struct Transport {
    pool: Pool,
    is_for_credentials: bool,
}

impl Transport {
    pub(crate) fn new(pool: Pool) -> Self {
        Self { pool, is_for_credentials: false }
    }

    /// A transport whose responses are never taken for statements about a key.
    pub(crate) fn for_credentials(&self) -> Self {
        Self { pool: self.pool.clone(), is_for_credentials: true }
    }

    fn name(&self) -> &'static str {
        if self.is_for_credentials { "credentials service" } else { "object store" }
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, Failure> {
        let has_range = request.headers().contains_key(RANGE);
        let expects_listing = request.extensions().get::<ExpectListing>().is_some();
        CALL.with(|call| call.allow_for(request.body().content_length()));
        let response = self.pool.request(request).await.map_err(|error| broken(&error))?;
        let (head, body) = response.into_parts();
        if !head.status.is_success() {
            let body = read(body, SMALL_RESPONSE_BYTES_MAX).await?;
            return Err(Failure::of_response(
                head.status,
                &head.headers,
                &body.unwrap_or_default(),
            ));
        }
        if has_range && head.status != StatusCode::PARTIAL_CONTENT {
            return Err(error(ErrorKind::Unsupported, "the Range header was ignored").into());
        }
        let limit = if self.is_for_credentials {
            SMALL_RESPONSE_BYTES_MAX
        } else {
            CALL.with(|call| call.response_bytes_max)
        };
        let too_long = || refused(format!("the response is longer than {limit} bytes"));
        let body = read(body, limit).await?.ok_or_else(too_long)?;
        if expects_listing && !is_listing(&body) {
            return Err(transient("the response is not a listing: check the endpoint").into());
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }

    fn attribute(&self, failure: Failure, host: &str) -> Failure {
        if !self.is_for_credentials && !matches!(failure, Failure::Other(_)) {
            return failure;
        }
        let Error { kind, message } = failure.into();
        error(kind, format!("{} at {host}: {message}", self.name())).into()
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let record = |outcome| CALL.with(|call| call.last_request.set(outcome));
        let host = request.uri().authority().cloned();
        record(Outcome::Waiting(self.name()));
        match self.send(request).await {
            Ok(response) => {
                record(Outcome::Succeeded(self.name()));
                Ok(response)
            }
            Err(failure) => {
                let host = host.as_ref().map_or("", |host| host.as_str());
                record(Outcome::Failed(self.attribute(failure, host)));
                Err(HttpError::new_boxed(HttpErrorKind::Unknown, "the request failed".into()))
            }
        }
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

/// Reads a whole body. `None` if it is longer than `limit`.
async fn read(mut body: Incoming, limit: u64) -> Result<Option<Vec<u8>>, Error> {
    let announced = body.size_hint().lower();
    if announced > limit {
        return Ok(None);
    }
    let mut bytes = Vec::with_capacity(usize::try_from(announced).unwrap_or(0));
    while let Some(frame) = body.frame().await {
        let data = frame.map_err(|error| broken(&error))?.into_data().unwrap_or_default();
        if (bytes.len() + data.len()) as u64 > limit {
            return Ok(None);
        }
        bytes.extend_from_slice(&data);
        CALL.with(|call| call.received(data.len()));
    }
    Ok(Some(bytes))
}

fn is_listing(body: &[u8]) -> bool {
    let text = String::from_utf8_lossy(body);
    ["<ListBucket", "<ListObjects", "<EnumerationResults"].iter().any(|root| text.contains(root))
}

fn broken(error: &dyn std::error::Error) -> Error {
    // The error of rustls is inside nested I/O errors, which `source` does not expose.
    let cause = root_cause(error);
    if cause.starts_with("invalid peer certificate") {
        return refused(format!("{cause}: check the endpoint and the CA bundle"));
    }
    transient(cause)
}
