//! Headers and errors of responses.

use std::str::FromStr;
use std::time::{Duration, SystemTime};

use http::{HeaderMap, Method, Response, StatusCode};
use serde::Deserialize;

use crate::error::{CONFLICT_CODE, HeadwaterError, Result};
use crate::message::is_type;
use crate::path::full_name;
use crate::transport::Body;

pub(crate) const PROBLEM: &str = "application/problem+json";
/// The length of Headwater's offsets.
pub(crate) const OFFSET_DIGITS: usize = 20;
const MAX_ERROR_BYTES: usize = 1 << 20;

pub(crate) fn has_protocol_header(headers: &HeaderMap) -> bool {
    let mut names = headers.keys().map(http::HeaderName::as_str);
    names.any(|name| name.starts_with("stream-") || name.starts_with("producer-"))
}

pub(crate) fn silence() -> HeadwaterError {
    HeadwaterError::network("timeout")
}

pub(crate) fn broken_off() -> HeadwaterError {
    HeadwaterError::network("the response broke off")
}

pub(crate) fn json<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(HeadwaterError::of_json)
}

#[derive(Default, Deserialize)]
struct Problem {
    code: Option<String>,
    detail: Option<String>,
    /// The name of the stream for which an atomic request is refused.
    stream: Option<String>,
    redacted: Option<bool>,
}

/// The error that a response without success stands for. `scope` is the place of the streams
/// of a request that appends to several.
pub(crate) async fn error(
    response: Response<Body>,
    method: &Method,
    scope: Option<&str>,
) -> HeadwaterError {
    let (head, mut body) = response.into_parts();
    let has_body = method != Method::HEAD;
    if is_replaced(method, head.status) {
        return HeadwaterError::replaced();
    }
    let Problem { code, detail, stream, redacted } = match body.collect_up_to(MAX_ERROR_BYTES).await
    {
        Err(error) => return error,
        Ok(body) => match json(&body) {
            Err(HeadwaterError::Network(_)) if has_body && has_type(&head.headers, PROBLEM) => {
                return broken_off();
            }
            problem => problem.unwrap_or_default(),
        },
    };
    let detail = detail.unwrap_or_else(|| head.status.to_string());
    let mut error = refusal(head.status.as_u16(), code, detail, retry_after(&head.headers));
    if let HeadwaterError::Refused { redacted: is_redacted, .. } = &mut error {
        *is_redacted = redacted == Some(true);
    }
    match scope.zip(stream) {
        Some((scope, name)) => error.about(full_name(scope, &name)),
        None => error,
    }
}

/// A response to `HEAD` has no body to say that the stream was replaced.
pub(crate) fn is_replaced(method: &Method, status: StatusCode) -> bool {
    method == Method::HEAD && status == StatusCode::CONFLICT
}

pub(crate) fn refusal(
    status: u16,
    code: Option<String>,
    detail: String,
    retry_after: Option<Duration>,
) -> HeadwaterError {
    if code.as_deref() == Some(CONFLICT_CODE) {
        return HeadwaterError::Conflict;
    }
    HeadwaterError::of_response(status, code, detail, retry_after)
}

pub(crate) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    header(headers, "retry-after").map(Duration::from_secs).or_else(|| {
        let date: httpdate::HttpDate = header(headers, "retry-after")?;
        SystemTime::from(date).duration_since(SystemTime::now()).ok()
    })
}

pub(crate) fn header<T: FromStr>(headers: &HeaderMap, name: &str) -> Option<T> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

pub(crate) fn has_type(headers: &HeaderMap, expected: &str) -> bool {
    header::<String>(headers, "content-type").is_some_and(|found| is_type(&found, expected))
}

/// Other servers of the protocol send none.
pub(crate) fn incarnation(headers: &HeaderMap) -> Option<String> {
    header(headers, "stream-incarnation")
}

pub(crate) fn has_placeholder(headers: &HeaderMap) -> bool {
    headers.contains_key("stream-snapshot-placeholder")
}

pub(crate) fn next_offset(headers: &HeaderMap) -> Result<String> {
    let missing = "the response has no Stream-Next-Offset: something else has answered, or a \
                   proxy drops that header";
    header(headers, "stream-next-offset").ok_or_else(|| HeadwaterError::bad_connection(missing))
}
