//! Tells a success of the server from that of a sign-in page or a web application.
//!
//! No header identifies every server of the protocol, so each route is judged by what it always
//! sends. `request/checks.rs` also compares a write with its response.

use std::collections::HashMap;

use headwater_raw_json::RawJson;
use http::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, Method, Response, StatusCode};

use crate::error::{HeadwaterError, Result};
use crate::message::{FRAMES, JSON};
use crate::response::{PROBLEM, broken_off, has_protocol_header, has_type, header};

pub(crate) const MAY_BE_STORED: &str = "the write may have been stored";

/// A refusal of the server has this text within its first [`REFUSAL_BYTES`].
const PROBLEM_TYPE: &str = "urn:headwater:error:";
const REFUSAL_BYTES: usize = 1024;
/// The listing of a subscription's streams needs only those.
const SUBSCRIPTION: &str = "lease_ttl_ms|streams";

/// What each successful response to a request has.
#[derive(Debug, Clone, Copy)]
pub struct ResponseForm {
    form: Form,
    is_write: bool,
}

#[derive(Debug, Clone, Copy)]
enum Form {
    /// A stream's messages or snapshot, of any content type.
    Content,
    /// The confirmation of a write without a result: see [`is_receipt`].
    Receipt,
    /// The receipt of an append or a close.
    Append,
    /// A receipt, or an [`Self::Object`] with these members.
    ReceiptOr(&'static str),
    /// The results of a batch.
    Batch,
    /// Any JSON object.
    Attributes,
    /// A JSON object with one of these members, which `|` separates.
    Object(&'static str),
    NotHtml,
    Any,
}

type Members<'a> = HashMap<String, RawJson<&'a str>>;

impl ResponseForm {
    /// The form for a read of a stream, whatever its path is.
    pub const CONTENT: Self = Self { form: Form::Content, is_write: false };
    /// The form for a read of an unknown route: anything but a web page.
    pub const UNKNOWN: Self = Self { form: Form::NotHtml, is_write: false };

    /// The form for a request to `path`, which is relative to the client's URL.
    pub fn of(method: &Method, path: &str) -> Self {
        let path = path.split_once('?').map_or(path, |(path, _query)| path);
        let segments: Vec<&str> = path.split('/').skip(1).collect();
        let is_write = !method.is_safe() && !matches!(segments[..], ["-", "read", ..]);
        if method != Method::HEAD {
            return Self { form: of_route(method.as_str(), &segments), is_write };
        }
        match of_route("GET", &segments) {
            Form::Attributes | Form::Object(_) => Self::UNKNOWN,
            form => Self { form, is_write },
        }
    }

    pub(crate) fn is_of_append(self) -> bool {
        matches!(self.form, Form::Append)
    }

    /// Whether the result of this write has the values of its JSON.
    pub(crate) fn repeats_settings(self) -> bool {
        matches!(self.form, Form::ReceiptOr(SUBSCRIPTION | "bucket_id"))
    }

    /// Whether [`ResponseForm::check`] needs the body of this response.
    pub fn needs_body<B>(self, response: &Response<B>) -> bool {
        let (status, headers) = (response.status(), response.headers());
        if self.is_write {
            return status != StatusCode::NO_CONTENT && !is_of_read(status, headers);
        }
        let length = header::<usize>(headers, CONTENT_LENGTH.as_str());
        let can_be_refusal = length.is_some_and(|length| length <= REFUSAL_BYTES);
        self.fits_head(status, headers).is_none_or(|fits| !fits && can_be_refusal)
    }

    /// Fails with [`HeadwaterError::Invalid`] unless a success has this form, and with
    /// [`HeadwaterError::Network`] if its JSON breaks off.
    pub fn check<B>(self, response: &Response<B>, body: &[u8]) -> Result<()> {
        let (status, headers) = (response.status(), response.headers());
        let fits = match self.form {
            _ if self.is_write && is_of_read(status, headers) => {
                return Err(self.foreign(status, "as for a read"));
            }
            Form::Receipt | Form::Append | Form::NotHtml | Form::Batch
                if self.is_write && is_refusal(headers, body) =>
            {
                Ok(false)
            }
            Form::Receipt | Form::Append => Ok(is_receipt(status, headers, body)),
            Form::ReceiptOr(_) if is_receipt(status, headers, body) => {
                Ok(!is_refusal(headers, body))
            }
            // A result can quote the type of a refusal, so its member decides.
            _ => self.fits_head(status, headers).map_or_else(|| self.fits_body(body), Ok),
        };
        let is_empty = header(headers, CONTENT_LENGTH.as_str()) == Some(0_u64);
        match fits {
            Ok(true) => Ok(()),
            Err(error) if error.is_eof() && has_type(headers, JSON) && !is_empty => {
                Err(broken_off())
            }
            Ok(false) | Err(_) => Err(self.foreign(status, &describe(headers, body))),
        }
    }

    /// Like [`Self::check`], but a read of a stream needs no header of the protocol. Its caller
    /// knows which ones it uses.
    pub(crate) fn check_unless_content<B>(self, response: &Response<B>, body: &[u8]) -> Result<()> {
        let headers = response.headers();
        let may_be_content = matches!(self.form, Form::Content)
            && !has_type(headers, "text/html")
            && !is_refusal(headers, body);
        if may_be_content { Ok(()) } else { self.check(response, body) }
    }

    /// The error for a success that is not the server's.
    pub(crate) fn foreign(self, status: StatusCode, content: &str) -> HeadwaterError {
        let mut error = HeadwaterError::bad_connection(format!(
            "something else has answered in place of the server: {status}, {content}"
        ));
        if self.is_write {
            error.add_note(MAY_BE_STORED);
        }
        error
    }

    /// `None` if only the body can show it.
    fn fits_head(self, status: StatusCode, headers: &HeaderMap) -> Option<bool> {
        let is_html = || has_type(headers, "text/html");
        match self.form {
            Form::Any => Some(true),
            Form::Content => Some(is_content(headers)),
            Form::NotHtml => Some(is_content(headers) || !is_html()),
            Form::Attributes if has_type(headers, PROBLEM) => Some(false),
            Form::Batch if status == StatusCode::NO_CONTENT => Some(true),
            Form::Batch if is_content(headers) => Some(true),
            Form::Attributes | Form::Object(_) if !self.is_write && is_content(headers) => {
                Some(true)
            }
            _ if is_html() => Some(false),
            // The caller has asked for a coding, and decodes the body.
            _ if headers.contains_key(CONTENT_ENCODING) => Some(has_type(headers, JSON)),
            _ => None,
        }
    }

    fn fits_body(self, body: &[u8]) -> serde_json::Result<bool> {
        let members = || serde_json::from_slice::<Members<'_>>(body);
        match self.form {
            Form::Batch => {
                let results: Vec<Members<'_>> = serde_json::from_slice(body)?;
                Ok(results.first().is_some_and(|first| first.contains_key("status")))
            }
            Form::Object(names) | Form::ReceiptOr(names) => {
                members().map(|members| names.split('|').any(|name| members.contains_key(name)))
            }
            _ => members().map(|_| true),
        }
    }
}

/// A proxy that follows redirects itself can turn a write into a read.
fn is_of_read(status: StatusCode, headers: &HeaderMap) -> bool {
    status == StatusCode::OK && headers.contains_key("stream-up-to-date")
}

/// Each write to a stream gets such a header, so a gateway may replace its status and body.
fn is_receipt(status: StatusCode, headers: &HeaderMap, body: &[u8]) -> bool {
    let is_bare = matches!(status, StatusCode::CREATED | StatusCode::NO_CONTENT) && body.is_empty();
    is_bare || names_stream(headers)
}

fn names_stream(headers: &HeaderMap) -> bool {
    headers.contains_key("stream-incarnation") || headers.contains_key("stream-next-offset")
}

/// A route can hide the status of a refusal, and still pass on its content type or body.
fn is_refusal(headers: &HeaderMap, body: &[u8]) -> bool {
    // A new stream can have the content type of refusals.
    let is_of_stream = || body.is_empty() && names_stream(headers);
    error_code_in(body).is_some() || (has_type(headers, PROBLEM) && !is_of_stream())
}

/// The code of the server's refusal, even if a route has wrapped that in its own JSON.
fn error_code_in(body: &[u8]) -> Option<String> {
    let start = String::from_utf8_lossy(body.get(..REFUSAL_BYTES).unwrap_or(body));
    let (_, rest) = start.split_once(PROBLEM_TYPE)?;
    Some(rest.chars().take_while(|it| it.is_ascii_alphanumeric() || *it == '_').collect())
}

fn describe(headers: &HeaderMap, body: &[u8]) -> String {
    let refusal = error_code_in(body).map(|code| format!("with the server's refusal {code}"));
    let content = refusal.or_else(|| header(headers, CONTENT_TYPE.as_str()));
    content.unwrap_or_else(|| "no content type".to_owned())
}

fn is_content(headers: &HeaderMap) -> bool {
    let types = ["text/event-stream", "multipart/mixed", FRAMES];
    has_protocol_header(headers) || types.iter().any(|known| has_type(headers, known))
}

fn of_route(method: &str, segments: &[&str]) -> Form {
    match segments {
        [""] | ["-", "console" | "app", ..] => Form::Any,
        ["-", "subscriptions", _, rest @ ..]
        | ["v1", "stream", "__ds", "subscriptions", rest @ ..] => of_subscriptions(method, rest),
        ["-", "pools", _, "claim"] if method == "POST" => Form::Object("wakes"),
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
        ("PUT", []) => Form::ReceiptOr("bucket_id"),
        ("GET", []) => Form::Object("bucket_id"),
        ("DELETE", []) => Form::Receipt,
        (_, []) => Form::NotHtml,
        ("GET", ["streams"]) => Form::Object("streams"),
        (_, [_, resource @ ..]) => of_stream(method, resource),
    }
}

fn of_stream(method: &str, resource: &[&str]) -> Form {
    match (method, resource) {
        ("POST", []) => Form::Append,
        ("GET", [] | ["bootstrap" | "snapshot", ..]) => Form::Content,
        ("PUT", [] | ["attrs" | "snapshot" | "retention" | "retention-rule" | "restore", ..])
        | ("PATCH", ["attrs"])
        | ("POST", ["restore"])
        | ("DELETE", _) => Form::Receipt,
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
        ("GET", [_]) => Form::Object(SUBSCRIPTION),
        ("PUT" | "PATCH", [_]) => Form::ReceiptOr(SUBSCRIPTION),
        ("POST", [_, "claim"]) => Form::Object("wake_id|wakes"),
        ("POST", [_, "ack"]) => Form::ReceiptOr("next_wake|results"),
        ("POST", [_, "callback"]) => Form::ReceiptOr("next_wake"),
        ("POST", [_, "release"]) => Form::ReceiptOr("results"),
        ("POST", [_, "seek" | "streams"]) | ("DELETE", _) => Form::Receipt,
        _ => Form::NotHtml,
    }
}

fn of_server(method: &str, route: &[&str]) -> Form {
    Form::Object(match (method, route) {
        ("DELETE", ["keys" | "limits", _]) | ("PUT", ["retention-rule", _]) => {
            return Form::Receipt;
        }
        ("PUT" | "PATCH", ["limits", _]) => return Form::ReceiptOr("bucket_id"),
        ("POST", ["append", ..]) => "results",
        ("POST", ["read", ..])
        | ("GET", ["changes", _] | ["streams" | "top"] | ["purge", "forks"]) => "streams",
        ("GET", ["keys" | "jwks.json"]) | ("POST", ["webhook-keys"]) => "keys",
        ("POST", ["keys"]) => "key_id",
        ("POST", ["links"]) => "url",
        ("GET", ["limits" | "usage", _]) => "bucket_id",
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
