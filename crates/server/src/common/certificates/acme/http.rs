//! The HTTP client for ACME.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_engine::clock;
use http::{HeaderMap, Request, header};
use http_body_util::{BodyExt as _, Full};
use instant_acme::{BodyWrapper, BytesResponse, Error, HttpClient};
use parking_lot::Mutex;
use tokio_rustls::rustls::pki_types::CertificateDer;

use crate::common::http_client::{self, Limits, REDIRECTS_MAX};

const LIMITS: Limits = Limits {
    timeout: Some(Duration::from_secs(30)),
    redirects_max: REDIRECTS_MAX,
    response_bytes_max: 1024 * 1024,
};

/// Sends one request at a time and blocks its thread, which has no other work.
#[derive(Clone)]
pub(super) struct AcmeHttp {
    client: Arc<http_client::HttpClient>,
    /// The newest `Retry-After` of the CA that was not read yet.
    refused_for: Arc<Mutex<Option<Duration>>>,
}

impl AcmeHttp {
    /// Trusts the CA certificates in `trusted` or, without them, those that browsers trust.
    pub(super) fn new(trusted: Option<Vec<CertificateDer<'static>>>) -> io::Result<Self> {
        let client = Arc::new(http_client::HttpClient::start(LIMITS, trusted)?);
        Ok(Self { client, refused_for: Arc::default() })
    }

    /// The newest `Retry-After` of the CA since the last call, if it sent one.
    pub(super) fn refused_for(&self) -> Option<Duration> {
        self.refused_for.lock().take()
    }

    fn ask(&self, request: Request<Bytes>) -> io::Result<BytesResponse> {
        let answer = self.client.send(request)?;
        if let Some(wait) = retry_after(answer.headers()) {
            *self.refused_for.lock() = Some(wait);
        }
        Ok(answer.map(Full::new).into())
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
