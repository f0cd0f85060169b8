//! Tells a success of the server from that of a sign-in page or a web application.
//!
//! No header identifies older and other servers, so each route is judged by what it always sends.

use std::collections::HashMap;

use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, Method, Response, StatusCode};
use serde_json::Value;

use crate::error::{HeadwaterError, Result};
use crate::foreign::{BODY_BYTES, error_code_in, has_messages};
use crate::message::{FRAMES, JSON};
use crate::page::RawMessage;
use crate::response::{PROBLEM, broken_off, has_protocol_header, has_type, header};

const OFFSET_DIGITS: usize = 20;

/// What each successful response to a request has. It serves the callers of
/// [`Headwater::raw`](crate::Headwater::raw); all other methods check their responses.
#[derive(Debug, Clone, Copy)]
#[doc(hidden)]
pub struct ResponseForm(Form);

#[derive(Debug, Clone, Copy)]
enum Form {
    /// A stream's messages or snapshot, of any content type.
    Content,
    /// The headers of a create, an append or a close.
    Receipt,
    /// A new bucket. The official servers create a stream instead.
    Bucket,
    NoContent,
    /// The results of a batch.
    Batch,
    /// Any JSON object.
    Attributes,
    /// A JSON object with this member.
    Object(&'static str),
    NotHtml,
    Any,
}

type Members<'a> = HashMap<String, RawMessage<'a>>;

impl ResponseForm {
    /// That of a read of a stream, whatever its path is.
    pub const CONTENT: Self = Self(Form::Content);
    /// That of an unknown route: anything but a web page.
    pub const UNKNOWN: Self = Self(Form::NotHtml);

    /// The form for a request to `path`, which is relative to the client's URL.
    pub fn of(method: &Method, path: &str) -> Self {
        let path = path.split_once('?').map_or(path, |(path, _query)| path);
        let segments: Vec<&str> = path.split('/').skip(1).collect();
        if method != Method::HEAD {
            return Self(of_route(method.as_str(), &segments));
        }
        match of_route("GET", &segments) {
            Form::Attributes | Form::Object(_) => Self::UNKNOWN,
            form => Self(form),
        }
    }

    /// Whether a success has this form, but suggests that the write of `sent` has had no effect.
    pub(crate) fn shows_no_effect<B>(
        self,
        method: &Method,
        sent: &[u8],
        success: &Response<B>,
        body: &[u8],
        is_strict: bool,
    ) -> bool {
        if method.is_safe() || success.status() != StatusCode::OK {
            return false;
        }
        match self.0 {
            // A route that drops `Producer-Seq` sends neither messages nor the offset 0.
            Form::Receipt if method == Method::POST && is_like_read(success) => {
                is_strict || !body.is_empty() || has_zero_offset(success.headers())
            }
            Form::Object("lease_ttl_ms" | "bucket_id") => {
                let parse = |json| serde_json::from_slice::<Value>(json).ok();
                parse(sent)
                    .zip(parse(body))
                    .is_some_and(|(sent, result)| contradicts(&sent, &result))
            }
            _ => false,
        }
    }

    /// Whether [`ResponseForm::check`] or [`RawRequest::confirm`](crate::RawRequest::confirm)
    /// needs the body of this response.
    pub fn needs_body<B>(self, response: &Response<B>) -> bool {
        if matches!(self.0, Form::Receipt) && is_like_read(response) {
            return true;
        }
        let is_of_write = matches!(self.0, Form::Receipt | Form::Bucket | Form::NoContent);
        let length = header::<usize>(response.headers(), CONTENT_LENGTH.as_str());
        let can_be_refusal = is_of_write || length.is_some_and(|length| length <= BODY_BYTES);
        self.fits_head(response.status(), response.headers())
            .is_none_or(|fits| !fits && can_be_refusal)
    }

    /// Fails with [`HeadwaterError::Invalid`] unless a success has this form, and with
    /// [`HeadwaterError::Network`] if its JSON breaks off.
    pub fn check<B>(self, response: &Response<B>, body: &[u8]) -> Result<()> {
        let status = response.status();
        let headers = response.headers();
        let is_empty = header(headers, CONTENT_LENGTH.as_str()) == Some(0_u64);
        match self.fits_head(status, headers).map_or_else(|| self.fits_body(body), Ok) {
            Ok(true) => Ok(()),
            Err(error) if error.is_eof() && has_type(headers, JSON) && !is_empty => {
                Err(broken_off())
            }
            Ok(false) | Err(_) => Err(foreign(status, headers, body)),
        }
    }

    /// Whether the request is useless without its JSON. Such routes could also act on a probe.
    pub(crate) fn needs_json(self, method: &Method) -> bool {
        match self.0 {
            Form::Content | Form::Receipt | Form::Bucket | Form::NoContent => false,
            Form::Object("next_wake" | "lease_ttl_ms" | "bucket_id") => method.is_safe(),
            _ => true,
        }
    }

    /// `None` if only the body can show it.
    fn fits_head(self, status: StatusCode, headers: &HeaderMap) -> Option<bool> {
        let is_html = || has_type(headers, "text/html");
        match self.0 {
            Form::Any => Some(true),
            Form::Content => Some(is_content(headers)),
            Form::Receipt => Some(is_receipt(status, headers)),
            Form::NoContent => Some(status == StatusCode::NO_CONTENT),
            Form::NotHtml => Some(is_content(headers) || !is_html()),
            Form::Bucket if is_receipt(status, headers) => Some(true),
            // Ursula sends no header for a new bucket.
            Form::Bucket
                if status == StatusCode::CREATED && !headers.contains_key(CONTENT_TYPE) =>
            {
                Some(true)
            }
            Form::Attributes if has_type(headers, PROBLEM) => Some(false),
            Form::Batch if status == StatusCode::NO_CONTENT => Some(true),
            Form::Batch | Form::Attributes | Form::Object(_) if is_content(headers) => Some(true),
            _ if is_html() => Some(false),
            // The caller has asked for a coding, and decodes the body.
            _ if headers.contains_key(CONTENT_ENCODING) => Some(has_type(headers, JSON)),
            _ => None,
        }
    }

    fn fits_body(self, body: &[u8]) -> serde_json::Result<bool> {
        let members = || serde_json::from_slice::<Members<'_>>(body);
        match self.0 {
            Form::Batch => {
                let results: Vec<Members<'_>> = serde_json::from_slice(body)?;
                Ok(results.first().is_some_and(|first| first.contains_key("status")))
            }
            Form::Bucket => Ok(members()?.contains_key("bucket_id")),
            // The listing of a subscription's streams needs only those.
            Form::Object(member @ "lease_ttl_ms") => {
                Ok(members()?.keys().any(|name| name == member || name == "streams"))
            }
            Form::Object(member) => Ok(members()?.contains_key(member)),
            _ => members().map(|_| true),
        }
    }
}

/// The server answers a `POST` with 200 only for a producer.
fn is_like_read<B>(receipt: &Response<B>) -> bool {
    receipt.status() == StatusCode::OK && !receipt.headers().contains_key("producer-seq")
}

fn has_zero_offset(headers: &HeaderMap) -> bool {
    let offset: String = header(headers, "stream-next-offset").unwrap_or_default();
    offset.len() >= OFFSET_DIGITS && offset.trim_matches(['0', '_']).is_empty()
}

/// Whether a result has another value than the write has set. Lists have another form there.
fn contradicts(sent: &Value, result: &Value) -> bool {
    match (sent, result) {
        (Value::Array(_), _) => false,
        (Value::Object(sent), Value::Object(result)) => sent
            .iter()
            .any(|(name, value)| result.get(name).is_some_and(|other| contradicts(value, other))),
        _ => sent != result,
    }
}

fn foreign(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> HeadwaterError {
    let refusal = error_code_in(body).map(|code| format!("with the server's refusal {code}"));
    let content = refusal.or_else(|| header(headers, CONTENT_TYPE.as_str()));
    foreign_error(status, content.as_deref().unwrap_or("no content type"))
}

pub(crate) fn foreign_error(status: StatusCode, content: &str) -> HeadwaterError {
    HeadwaterError::bad_connection(format!(
        "something else has answered in place of the server: {status}, {content}"
    ))
}

fn is_content(headers: &HeaderMap) -> bool {
    let types = ["text/event-stream", "multipart/mixed", FRAMES];
    has_protocol_header(headers) || types.iter().any(|known| has_type(headers, known))
}

fn is_receipt(status: StatusCode, headers: &HeaderMap) -> bool {
    match status {
        StatusCode::OK if is_page(headers) => false,
        _ => has_protocol_header(headers) && !has_type(headers, PROBLEM),
    }
}

/// An HTTP client or a proxy that follows redirects itself can turn a write into a read.
fn is_page(headers: &HeaderMap) -> bool {
    has_messages(headers) || header(headers, CONTENT_LENGTH.as_str()) > Some(0_u64)
}

fn of_route(method: &str, segments: &[&str]) -> Form {
    match segments {
        [""] | ["-", "console" | "app", ..] => Form::Any,
        ["-", "subscriptions", _, rest @ ..]
        | ["v1", "stream", "__ds", "subscriptions", rest @ ..] => of_subscriptions(method, rest),
        ["-", rest @ ..] | ["v1", "stream", "__ds", rest @ ..] => of_server(method, rest),
        ["v1", "stream", path @ ..] => {
            of_stream(method, path.split(|segment| *segment == "~").nth(1).unwrap_or_default())
        }
        ["ds", _, rest @ ..] | [_, rest @ ..] => of_bucket(method, rest),
        [] => Form::NotHtml,
    }
}

fn of_bucket(method: &str, rest: &[&str]) -> Form {
    match (method, rest) {
        ("PUT", []) => Form::Bucket,
        ("GET", []) => Form::Object("bucket_id"),
        ("DELETE", []) => Form::NoContent,
        (_, []) => Form::NotHtml,
        ("GET", ["streams"]) => Form::Object("streams"),
        (_, [_, resource @ ..]) => of_stream(method, resource),
    }
}

fn of_stream(method: &str, resource: &[&str]) -> Form {
    match (method, resource) {
        ("PUT" | "POST", [] | ["restore"]) => Form::Receipt,
        ("GET", [] | ["bootstrap" | "snapshot", ..]) => Form::Content,
        ("PUT", ["attrs" | "snapshot" | "retention" | "retention-rule" | "restore", ..])
        | ("DELETE", _) => Form::NoContent,
        ("POST", ["append-batch"]) => Form::Batch,
        ("GET", ["attrs"]) => Form::Attributes,
        ("GET", ["boundary"]) => Form::Object("offset"),
        ("GET", ["forks"]) => Form::Object("forks"),
        ("GET", ["info"]) => Form::Object("tail_offset"),
        ("GET", ["producers"]) => Form::Object("producers"),
        _ => Form::NotHtml,
    }
}

fn of_subscriptions(method: &str, rest: &[&str]) -> Form {
    match (method, rest) {
        ("GET", []) => Form::Object("subscriptions"),
        ("GET" | "PUT" | "PATCH", [_]) => Form::Object("lease_ttl_ms"),
        ("POST", [_, "claim"]) => Form::Object("wake_id"),
        ("POST", [_, "ack" | "callback"]) => Form::Object("next_wake"),
        ("POST", [_, "seek" | "streams" | "release"]) | ("DELETE", _) => Form::NoContent,
        _ => Form::NotHtml,
    }
}

fn of_server(method: &str, route: &[&str]) -> Form {
    Form::Object(match (method, route) {
        ("DELETE", ["keys" | "limits", _]) | ("PUT", ["retention-rule", _]) => {
            return Form::NoContent;
        }
        ("POST", ["append", ..]) => "results",
        ("POST", ["read", ..])
        | ("GET", ["changes", _] | ["streams" | "top"] | ["purge", "forks"]) => "streams",
        ("GET", ["keys" | "jwks.json"]) | ("POST", ["webhook-keys"]) => "keys",
        ("POST", ["keys"]) => "key_id",
        ("POST", ["links"]) => "url",
        ("GET" | "PUT" | "PATCH", ["limits" | "usage", _]) => "bucket_id",
        ("GET", ["purge"]) => "requested",
        ("POST", ["purge"]) => "requested_at_ms",
        ("GET" | "POST" | "DELETE", ["split"]) => "phase",
        ("POST", ["split", "plan"]) => "objects",
        ("GET", ["audit-log"]) => "records",
        ("GET", ["buckets"]) => "buckets",
        ("GET", ["me"]) => "scopes",
        ("GET", ["readyz"]) => "recovered",
        ("GET", ["stats"]) => "samples",
        _ => return Form::NotHtml,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_may_have_the_name_that_serde_json_reserves() {
        let body = br#"{"streams":[{"messages":[{"$serde_json::private::RawValue":"{}"}]}]}"#;
        let response = Response::builder().header(CONTENT_TYPE, JSON).body(()).unwrap();
        ResponseForm::of(&Method::POST, "/-/read/demo").check(&response, body).unwrap();
    }
}
