//! Classifies failed requests, and words their messages.

use std::fmt::Display;

use http::{HeaderMap, StatusCode};

use crate::store::{Error, ErrorKind};
use crate::url::is_name;

const MESSAGE_CHARS_MAX: usize = 300;
const CODE_BYTES_MAX: usize = 64;

/// A failed request. For some calls it is a regular result.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The bucket exists, and the key does not.
    NoSuchKey(Error),
    /// The key exists, or another request is writing it.
    Conflict(Error),
    Other(Error),
}

impl Failure {
    /// Only the status and the code reach the message: error bodies can repeat credentials.
    pub(crate) fn of_response(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> Self {
        let body = String::from_utf8_lossy(body);
        let code = code(headers, &body).unwrap_or_default();
        let (kind, advice) = classify(status.as_u16(), code);
        let name = if code.is_empty() { status.canonical_reason().unwrap_or("") } else { code };
        let error = error(kind, format!("status {} {name}: {advice}", status.as_u16()));
        match (status.as_u16(), code) {
            // A 404 without a code can come from a proxy, and proves nothing.
            (404, "NoSuchKey" | "BlobNotFound") => Self::NoSuchKey(error),
            (304 | 409 | 412, _) if kind == ErrorKind::Transient => Self::Conflict(error),
            _ => Self::Other(error),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let (Failure::NoSuchKey(error) | Failure::Conflict(error) | Failure::Other(error)) =
            failure;
        error
    }
}

fn code<'a>(headers: &'a HeaderMap, body: &'a str) -> Option<&'a str> {
    let code = match headers.get("x-ms-error-code") {
        Some(code) => code.to_str().ok()?,
        None => body.split_once("<Code>")?.1.split_once("</Code>")?.0,
    };
    (code.len() <= CODE_BYTES_MAX && is_name(code)).then_some(code)
}

fn classify(status: u16, code: &str) -> (ErrorKind, &'static str) {
    use ErrorKind::{Refused, Transient, Unsupported};
    match (status, code) {
        (405 | 501, _) | (_, "NotImplemented" | "UnsupportedHeader") => {
            (Unsupported, "the store does not implement this request")
        }
        (408 | 429 | 499.., _)
        | (_, "RequestTimeout" | "IncompleteBody" | "IDPCommunicationError" | "Throttling")
        | (400, "KMS.ThrottlingException" | "ThrottlingException") => {
            (Transient, "the service is busy or unavailable")
        }
        (_, "NoSuchBucket") => (Refused, "create the bucket, or check its name"),
        (_, "ContainerNotFound" | "ContainerBeingDeleted") => {
            (Refused, "create the container, or check its name")
        }
        (304 | 409 | 412, _) => (Transient, "the request conflicts with another one"),
        (300..400, _) | (_, "AuthorizationHeaderMalformed") => {
            (Refused, "check the region and the endpoint")
        }
        (_, "RequestTimeTooSkewed") => (Refused, "check the clock of this machine"),
        (401 | 403, _) | (_, "ExpiredToken" | "InvalidToken" | "InvalidIdentityToken") => {
            (Refused, "check the credentials and their permissions")
        }
        (416, _) => (Refused, "the range starts after the end of the object"),
        _ => (Refused, "check the endpoint and the settings"),
    }
}

/// An error whose message is one short line.
pub(crate) fn error(kind: ErrorKind, message: impl Display) -> Error {
    let line = message.to_string().replace(char::is_control, " ");
    Error { kind, message: line.chars().take(MESSAGE_CHARS_MAX).collect() }
}

pub(crate) fn refused(message: impl Display) -> Error {
    error(ErrorKind::Refused, message)
}

pub(crate) fn transient(message: impl Display) -> Error {
    error(ErrorKind::Transient, message)
}

/// The innermost error. The outer ones contain URLs, which can contain tokens.
pub(crate) fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}
