//! Checks for all requests: the rules of RFC 9112 and RFC 9113 that hyper does not enforce.

use headwater_core::wire::headers::rare;
use http::request::Parts;
use http::{HeaderValue, StatusCode, Version, header};

use crate::config::hosts::is_host;
use crate::http::response::respond::Failure;

/// Refuses invalid request headers. Afterwards, `Host` is the host of the request, whether the
/// client sent it in `Host`, the target or `:authority`.
pub(crate) fn validate(head: &mut Parts) -> Result<(), Failure> {
    if head.version == Version::HTTP_2 && head.uri.authority().is_some() {
        check_host_and_authority(head)?;
    } else {
        check_transfer_codings(head)?;
        check_host(head)?;
    }
    // RFC 9112 §3.2.2: the host of an absolute target replaces `Host`.
    if let Some(authority) = head.uri.authority() {
        let host = HeaderValue::from_str(authority.as_str())
            .map_err(|_not_a_value| bad_host("the host of the absolute target is invalid"))?;
        if !is_host(authority.as_str().as_bytes()) {
            return Err(bad_host("the target has user information or an invalid host"));
        }
        head.headers.insert(header::HOST, host);
    }
    Ok(())
}

/// hyper requires `chunked` as the last coding, but accepts others before it.
fn check_transfer_codings(head: &Parts) -> Result<(), Failure> {
    let Some(mut codings) = rare(&head.headers, &header::TRANSFER_ENCODING) else { return Ok(()) };
    if let (Some(only), None) = (codings.next(), codings.next())
        && only.as_bytes().eq_ignore_ascii_case(b"chunked")
    {
        return Ok(());
    }
    let failure = Failure::problem(
        StatusCode::NOT_IMPLEMENTED,
        "UNSUPPORTED_TRANSFER_ENCODING",
        "Unsupported transfer coding",
        "The only supported transfer coding is chunked, once.",
    );
    Err(failure.closing())
}

/// RFC 9112 §3.2: exactly one valid `Host`. Only HTTP/1.0 requests may have none.
fn check_host(head: &Parts) -> Result<(), Failure> {
    let mut hosts = head.headers.get_all(header::HOST).iter();
    match (hosts.next(), hosts.next()) {
        (Some(host), None) if is_host(host.as_bytes()) => Ok(()),
        (Some(_), None) => Err(bad_host("the field Host must be a host with an optional port")),
        (Some(_), Some(_)) => Err(bad_host("the field Host is repeated")),
        (None, _) if head.version < Version::HTTP_11 => Ok(()),
        (None, _) => Err(bad_host("the field Host is missing")),
    }
}

/// RFC 9113 §8.3.1: `Host` is optional beside `:authority`, but must be equal to it.
fn check_host_and_authority(head: &Parts) -> Result<(), Failure> {
    let authority = head.uri.authority().map_or("", |authority| authority.as_str());
    let mut hosts = head.headers.get_all(header::HOST).iter();
    if hosts.any(|host| !host.as_bytes().eq_ignore_ascii_case(authority.as_bytes())) {
        return Err(bad_host("the field Host and :authority differ"));
    }
    Ok(())
}

fn bad_host(what: &str) -> Failure {
    let detail = format!("Expected one valid Host: {what}.");
    Failure::problem(StatusCode::BAD_REQUEST, "INVALID_HOST", "Invalid host", detail).closing()
}
