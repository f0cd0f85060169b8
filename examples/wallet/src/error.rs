//! The failures of a request, and their responses.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use headwater_client::{Fault, HeadwaterError};

pub enum Error {
    NoFunds,
    Streams(HeadwaterError),
}

impl From<HeadwaterError> for Error {
    fn from(error: HeadwaterError) -> Self {
        Self::Streams(error)
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        let Self::Streams(error) = self else {
            return (StatusCode::PAYMENT_REQUIRED, "no funds").into_response();
        };
        let status = status_of(&error);
        if status.is_server_error() {
            tracing::error!("{error}");
            return status.into_response();
        }
        (status, error.to_string()).into_response()
    }
}

fn status_of(error: &HeadwaterError) -> StatusCode {
    match error.fault() {
        _ if error.is_retryable() => StatusCode::SERVICE_UNAVAILABLE,
        Some(Fault::Argument) => StatusCode::BAD_REQUEST,
        None if error.code() == Some("STREAM_NOT_FOUND") => StatusCode::NOT_FOUND,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
