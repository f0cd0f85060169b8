//! Sends the HTTP requests of `object_store`.

use std::sync::Arc;

use async_trait::async_trait;
use headwater_connector::{CertificateFault, root_cause};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_RANGE};
use http::response::Parts;
use http::{HeaderValue, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use hyper_util::client::legacy::connect::capture_connection;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientOptions, RetryConfig};

use crate::call::{CALL, Outcome};
use crate::connector::Client;
use crate::deadline::Deadline;
use crate::failure::{Failure, refused, transient};
use crate::request::{Request, SMALL_RESPONSE_BYTES_MAX};
use crate::response::Response;
use crate::store::Error;
use crate::upload::Upload;
use crate::variables::Endpoint;

pub(crate) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

/// The error of a request that could not be prepared.
pub(crate) fn unsent(error: impl std::error::Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, error)
}

#[derive(Debug, Clone)]
pub(crate) struct Transport {
    http: Client,
    is_for_credentials: bool,
    /// The setting that has chosen the store's endpoint, for errors.
    endpoint_setting: Option<&'static str>,
    authorization: Option<HeaderValue>,
}

impl Transport {
    pub(crate) fn new(http: Client) -> Self {
        Self { http, is_for_credentials: false, endpoint_setting: None, authorization: None }
    }

    /// A transport whose errors name the setting of `endpoint`.
    pub(crate) fn with_endpoint(http: Client, endpoint: Option<&Endpoint>) -> Self {
        Self { endpoint_setting: endpoint.map(|endpoint| endpoint.setting), ..Self::new(http) }
    }

    /// A transport whose responses are never taken for statements about a key.
    pub(crate) fn for_credentials(&self) -> Self {
        Self { is_for_credentials: true, ..self.clone() }
    }

    /// A transport that replaces the header `Authorization`, if there is a value.
    pub(crate) fn with_authorization(self, authorization: Option<HeaderValue>) -> Self {
        Self { authorization, ..self }
    }

    async fn send(&self, kind: Request, mut request: HttpRequest) -> Result<HttpResponse, Failure> {
        if let Some(value) = &self.authorization {
            request.headers_mut().insert(AUTHORIZATION, value.clone());
        }
        if kind == Request::Copy {
            // hyper sends no length for an empty body, and some stores answer that with 411.
            request.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(0));
        }
        let deadline = CALL.with(|call| Arc::clone(&call.deadline));
        let mut request = request.map(|body| Upload::new(body, Arc::clone(&deadline)));
        let connection = capture_connection(&mut request);
        let response = self.http.send(request).await.map_err(|error| broken(&error))?;
        // MinIO closes the connection after a 412, without `Connection: close`.
        if response.status() == StatusCode::PRECONDITION_FAILED
            && let Some(connection) = connection.connection_metadata().as_ref()
        {
            connection.poison();
        }
        deadline.received(0);
        let (mut head, body) = response.into_parts();
        if !head.status.is_success() {
            // The status counts even if the connection breaks after it.
            let body = read(body, SMALL_RESPONSE_BYTES_MAX, &deadline).await;
            let body = body.ok().flatten().unwrap_or_default();
            let response = Response::new(head.status, &head.headers, &body);
            return Err(Failure::of_response(kind, &response));
        }
        let limit = kind.response_bytes_max();
        let body = read(body, limit, &deadline).await?;
        let response = Response::new(head.status, &head.headers, body.as_deref().unwrap_or(&[]));
        if body.is_none() {
            let defect = format!("the response is longer than {limit} bytes");
            return Err(Failure::of_foreign(&response, &defect));
        }
        if let Some(defect) = response.defect(kind) {
            return Err(Failure::of_foreign(&response, defect));
        }
        if matches!(kind, Request::Copy | Request::CopyStatus) {
            Failure::of_copy(kind, &response).map_or(Ok(()), Err)?;
        }
        if kind == Request::Delete {
            CALL.with(|call| call.deletion.set(Some(response.deletion())));
        }
        let body = body.unwrap_or_default();
        if matches!(kind, Request::RangedGet { .. }) && head.status == StatusCode::OK {
            mark_as_range(&mut head, body.len())?;
        }
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

#[async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let record = |outcome| CALL.with(|call| call.last_request.set(outcome));
        let kind =
            if self.is_for_credentials { Request::Credentials } else { CALL.with(|it| it.request) };
        let host = request.uri().authority().map_or("", |host| host.as_str());
        let name = kind.at(host, self.endpoint_setting);
        record(Outcome::Waiting(name.clone()));
        match self.send(kind, request).await {
            Ok(response) => {
                record(Outcome::Succeeded(name));
                Ok(response)
            }
            Err(failure) => {
                record(Outcome::Failed(failure.within(&name)));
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

/// Turns a response with a whole object into one with a range: `object_store` accepts only 206.
fn mark_as_range(head: &mut Parts, len: usize) -> Result<(), Error> {
    let whole = HeaderValue::try_from(format!("bytes 0-{}/{len}", len.saturating_sub(1)));
    head.headers.entry(CONTENT_RANGE).or_insert(whole.map_err(transient)?);
    head.status = StatusCode::PARTIAL_CONTENT;
    Ok(())
}

/// Reads a whole body. `None` if it is longer than `limit`.
async fn read(
    mut body: Incoming,
    limit: u64,
    deadline: &Deadline,
) -> Result<Option<Vec<u8>>, Error> {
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
        deadline.received(data.len());
    }
    Ok(Some(bytes))
}

fn broken(error: &(dyn std::error::Error + 'static)) -> Error {
    let cause = root_cause(error);
    if CertificateFault::of(error).is_some() {
        return refused(format!("{cause}: check the endpoint and the CA bundle"));
    }
    transient(cause)
}
