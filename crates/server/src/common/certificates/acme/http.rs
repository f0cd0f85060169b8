//! The HTTP client for ACME.

use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_engine::clock;
use http::{HeaderMap, Request, Response, header};
use http_body_util::{BodyExt as _, Full};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use parking_lot::Mutex;

use crate::common::certificates::{BadCertificate, certificates};
use crate::common::http_client;

/// The timeout of a request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The longest response, in bytes.
const ANSWER_BYTES_MAX: u64 = 1024 * 1024;

/// Sends one request at a time and blocks its thread, which has no other work.
#[derive(Clone)]
pub(super) struct AcmeHttp {
    agent: ureq::Agent,
    /// The newest `Retry-After` of the CA that was not read yet.
    refused_for: Arc<Mutex<Option<Duration>>>,
}

impl AcmeHttp {
    /// Trusts the CA certificates in `trusted` or, without it, those that browsers trust.
    pub(super) fn new(trusted: Option<&Path>) -> Result<Self, BadCertificate> {
        let roots = trusted.map(certificates).transpose()?;
        let config = http_client::builder(Some(REQUEST_TIMEOUT), roots.as_deref())
            .http_status_as_error(false);
        Ok(Self { agent: config.build().new_agent(), refused_for: Arc::default() })
    }

    /// The newest `Retry-After` of the CA since the last call, if it sent one.
    pub(super) fn refused_for(&self) -> Option<Duration> {
        self.refused_for.lock().take()
    }

    fn ask(&self, request: Request<Bytes>) -> Result<BytesResponse, ureq::Error> {
        let answer = if request.body().is_empty() {
            self.agent.run(request.map(|_nothing| ()))?
        } else {
            self.agent.run(request.map(Vec::from))?
        };
        if let Some(wait) = retry_after(answer.headers()) {
            *self.refused_for.lock() = Some(wait);
        }
        let (head, body) = answer.into_parts();
        let body = body.into_with_config().limit(ANSWER_BYTES_MAX).read_to_vec()?;
        Ok(Response::from_parts(head, Full::new(Bytes::from(body))).into())
    }
}

/// The value of `Retry-After` (RFC 9110 §10.2.3), in seconds or as a date.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    let until = || httpdate::parse_http_date(text).ok()?.duration_since(clock::wall_time()).ok();
    text.parse().ok().map(Duration::from_secs).or_else(until)
}

impl HttpClient for AcmeHttp {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>> {
        let client = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let url = head.uri.to_string();
            client
                .ask(Request::from_parts(head, body.to_bytes()))
                .map_err(|error| Error::Other(io::Error::other(format!("{url}: {error}")).into()))
        })
    }
}
