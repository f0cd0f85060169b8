//! The final form of all responses: common headers, and the problem details of each refusal and
//! failure (`protocol.md` §2.6).

use std::fmt;
use std::io::{self, Write as _};
use std::time::Duration;

use headwater_core::ids::Offset;
use headwater_core::invalid::Invalid;
use headwater_core::position::ReadTag;
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::state::Snapshot;
use headwater_core::wire::cors;
use headwater_core::wire::etag::ETag;
use headwater_core::wire::headers as h;
use headwater_core::wire::path::{self, PathError, Resource, Target};
use headwater_core::wire::problem::{self, Effect, Problem};
use http::header::{self, HeaderName};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use serde::Serialize;
use smallvec::SmallVec;

use super::body::Body;
use super::request_body::BrokenBody;
use crate::engine::{self, EngineError};
use crate::metrics::WorkerMetrics;

/// A response.
pub(crate) type Reply = Response<Body>;

/// The result of a handler.
pub(crate) type Answer = Result<Reply, Failure>;

/// The longest offset, number or digest in a header, in bytes.
const SHORT_VALUE_BYTES: usize = 64;

/// The default of `Retry-After`, in seconds.
const RETRY_AFTER_SECONDS: u64 = 1;

/// The member of the problem details that names the setting behind a limit.
const LIMIT_NAME: &str = "limit_name";

/// Why a request was not successful.
#[derive(Debug)]
pub(crate) enum Failure {
    /// Refused by a rule of the protocol.
    Refused(Refusal),
    /// Refused by the server itself, or not possible at the moment.
    Problem(Box<Problem>, HeaderMap),
    /// An internal error, which is logged.
    Broken(Box<EngineError>),
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<SubscriptionRefusal> for Failure {
    fn from(refusal: SubscriptionRefusal) -> Self {
        Self::Refused(refusal.into())
    }
}

impl From<Invalid> for Failure {
    fn from(invalid: Invalid) -> Self {
        Self::Refused(invalid.into())
    }
}

impl From<Box<Problem>> for Failure {
    fn from(problem: Box<Problem>) -> Self {
        Self::Problem(problem, HeaderMap::new())
    }
}

impl From<PathError> for Failure {
    fn from(error: PathError) -> Self {
        match error {
            PathError::Invalid(invalid) => invalid.into(),
            PathError::Unknown { detail } => {
                Self::problem(StatusCode::NOT_FOUND, "NOT_FOUND", "Not found", detail)
            }
        }
    }
}

impl From<EngineError> for Failure {
    fn from(fault: EngineError) -> Self {
        Self::Broken(Box::new(fault))
    }
}

impl From<headwater_storage::Error> for Failure {
    fn from(error: headwater_storage::Error) -> Self {
        EngineError::from(error).into()
    }
}

impl Failure {
    /// A problem without additional members.
    pub(crate) fn problem(
        status: StatusCode,
        code: &'static str,
        title: &'static str,
        detail: impl Into<String>,
    ) -> Self {
        Self::Problem(Box::new(Problem::new(status, code, title, detail)), HeaderMap::new())
    }

    /// A limit was exceeded.
    pub(crate) fn limit(
        status: StatusCode,
        code: &'static str,
        title: &'static str,
        detail: impl Into<String>,
        limit: u64,
    ) -> Self {
        let mut problem = Problem::new(status, code, title, detail);
        problem.limit = Some(limit);
        Self::Problem(Box::new(problem), HeaderMap::new())
    }

    /// Adds the name of the setting that raises the limit.
    pub(crate) fn named(mut self, setting: &'static str) -> Self {
        if let Self::Problem(problem, _) = &mut self {
            problem.extra.push((LIMIT_NAME, setting.into()));
        }
        self
    }

    /// Sets `Retry-After`.
    pub(crate) fn retry_after(mut self, seconds: u64) -> Self {
        if let Self::Problem(_, headers) = &mut self {
            insert(headers, header::RETRY_AFTER, seconds);
        }
        self
    }

    /// A concurrency or memory limit is reached. A later attempt may succeed.
    pub(crate) fn busy(detail: &str, limit: u64) -> Self {
        let status = StatusCode::SERVICE_UNAVAILABLE;
        Self::limit(status, "OVERLOADED", "Server overloaded", detail, limit)
            .retry_after(RETRY_AFTER_SECONDS)
    }

    /// The stream changed during every attempt to decide the request.
    pub(crate) fn unsettled() -> Self {
        let detail = "The stream was changed or recreated during every attempt.";
        let status = StatusCode::SERVICE_UNAVAILABLE;
        Self::problem(status, "OVERLOADED", "Server overloaded", detail)
            .retry_after(RETRY_AFTER_SECONDS)
    }

    /// Too many concurrent requests over HTTP/2.
    pub(crate) fn many_streams(limit: usize) -> Self {
        let detail = "There are too many concurrent requests over HTTP/2.";
        Self::busy(detail, limit as u64).named("http2-max-streams")
    }

    /// The connection is closing and accepts no more requests.
    pub(crate) fn connection_closing() -> Self {
        let mut problem = Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "UNAVAILABLE",
            "Connection closing",
            "Nothing was changed. Send the request again on a new connection.",
        );
        problem.effect = Some(Effect::NotApplied);
        Self::Problem(Box::new(problem), HeaderMap::new()).retry_after(RETRY_AFTER_SECONDS)
    }

    /// The client stopped sending the body, or sent it too slowly.
    pub(crate) fn body_timeout(limit: Duration) -> Self {
        let ms = u64::try_from(limit.as_millis()).unwrap_or(u64::MAX);
        let detail = format!("The body made no progress within {ms} ms.");
        let status = StatusCode::REQUEST_TIMEOUT;
        Self::limit(status, "BODY_TIMEOUT", "Request body timeout", detail, ms)
            .named("body-timeout")
    }

    /// The body ended early, or its framing is invalid.
    pub(crate) fn broken_body(broken: BrokenBody) -> Self {
        let detail = match broken {
            BrokenBody::CutShort => "The connection ended before the body did.",
            BrokenBody::Framing => "The framing of the body is invalid.",
        };
        Self::problem(StatusCode::BAD_REQUEST, "BROKEN_BODY", "Incomplete request body", detail)
    }

    /// A handler panicked, which is a bug.
    pub(crate) fn panicked() -> Self {
        let mut problem = Problem::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            "INTERNAL",
            "Internal server error",
            "A bug ended the request. It may have been applied.",
        );
        problem.effect = Some(Effect::Unknown);
        Self::Problem(Box::new(problem), HeaderMap::new())
    }

    /// Closes the connection after this response.
    pub(crate) fn closing(mut self) -> Self {
        if let Self::Problem(_, headers) = &mut self {
            headers.insert(header::CONNECTION, CLOSE);
        }
        self
    }

    /// The request needs a valid credential.
    pub(crate) fn unauthorized(code: &'static str, detail: &str, challenge: HeaderValue) -> Self {
        let problem =
            Problem::new(StatusCode::UNAUTHORIZED, code, "Authentication required", detail);
        let mut headers = HeaderMap::new();
        headers.insert(header::WWW_AUTHENTICATE, challenge);
        Self::Problem(Box::new(problem), headers)
    }

    /// The resource does not support the method.
    pub(crate) fn method(allow: &str) -> Self {
        let problem = Problem::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "METHOD_NOT_ALLOWED",
            "Method not allowed",
            format!("This resource supports {allow}."),
        );
        let mut headers = HeaderMap::new();
        insert(&mut headers, header::ALLOW, allow);
        Self::Problem(Box::new(problem), headers)
    }

    /// Counts and logs a failure after the head of the response was sent. The returned error cuts
    /// the body off, which shows the client that it is incomplete.
    pub(crate) fn broke_off(&self, worker_metrics: &WorkerMetrics) -> io::Error {
        if let Self::Broken(fault) = self {
            let code = broken(fault).code;
            worker_metrics.refused(code, false);
            tracing::error!(fault = fault.message(), code, "a response was cut off");
        }
        io::Error::other("the rest of the response could not be read")
    }

    /// The problem details and headers for the client. `target` is the target of the request, for
    /// links.
    pub(crate) fn into_problem(self, target: Option<&Target<'_>>) -> (Box<Problem>, HeaderMap) {
        let (mut problem, headers) = self.problem_and_headers(target);
        if problem.status.is_server_error() {
            // Failures after a change was submitted say so themselves.
            problem.effect.get_or_insert(Effect::NotApplied);
        }
        (problem, headers)
    }

    fn problem_and_headers(self, target: Option<&Target<'_>>) -> (Box<Problem>, HeaderMap) {
        match self {
            Self::Problem(problem, headers) => (problem, headers),
            Self::Broken(fault) => (Box::new(broken(&fault)), HeaderMap::new()),
            Self::Refused(refusal) => {
                let code = refusal.code();
                let mut problem =
                    Problem::new(code.status, code.code, code.title, refusal.to_string());
                problem.limit = refusal.limit();
                if let Some(setting) = setting(&refusal) {
                    problem.extra.push((LIMIT_NAME, setting.into()));
                }
                if let Refusal::Subscription(refusal) = &refusal
                    && let SubscriptionRefusal::Claimed { holder, generation } = &**refusal
                {
                    problem.extra.push(("current_holder", holder.as_str().into()));
                    problem.extra.push(("generation", (*generation).into()));
                }
                let mut headers = metadata(&refusal);
                if let (Refusal::Trimmed { .. }, Some(Target::Stream { surface, name, resource })) =
                    (&refusal, target)
                {
                    let to = path::reference(*surface, name, [resource, &Resource::Bootstrap]);
                    insert(&mut headers, header::LINK, format!("<{to}>; rel=\"bootstrap\""));
                }
                (Box::new(problem), headers)
            }
        }
    }
}

fn broken(fault: &EngineError) -> Problem {
    let (status, code, title, detail) = if fault.is_full() {
        (
            StatusCode::INSUFFICIENT_STORAGE,
            "DISK_FULL",
            "Disk full",
            "Nothing was changed. Delete streams, advance retention or add disk space, then \
             send the request again.",
        )
    } else if fault.is_damage() {
        (
            StatusCode::INTERNAL_SERVER_ERROR,
            "DATA_DAMAGED",
            "Stored data is damaged",
            "A checksum does not match what was written. Other data is not affected.",
        )
    } else if fault.is_unavailable() {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "UNAVAILABLE",
            "Object store unavailable",
            "The object store has not answered in time. Send the request again.",
        )
    } else {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            "UNAVAILABLE",
            "Service unavailable",
            "The server is stopping or its storage has failed.",
        )
    };
    let mut problem = Problem::new(status, code, title, detail);
    if fault.is_unavailable() {
        problem.extra.push((LIMIT_NAME, "store-timeout".into()));
    }
    problem.effect = Some(match fault.effect {
        engine::Effect::NotApplied => Effect::NotApplied,
        engine::Effect::Unknown => Effect::Unknown,
    });
    problem
}

/// Whether a problem means that a limit of the server was reached.
pub(crate) fn is_limit(problem: &Problem) -> bool {
    problem.limit.is_some()
        || matches!(problem.code, "OVERLOADED" | "DISK_FULL")
        || problem.status == StatusCode::TOO_MANY_REQUESTS
}

/// Serializes a problem as a response.
pub(crate) fn write(problem: &Problem, mut headers: HeaderMap) -> Reply {
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(problem::MEDIA_TYPE));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    let mut reply = Response::new(Body::Full(problem.to_json()));
    *reply.status_mut() = problem.status;
    *reply.headers_mut() = headers;
    reply
}

/// The setting that raises the limit of a refusal, if there is one.
fn setting(refusal: &Refusal) -> Option<&'static str> {
    match refusal {
        Refusal::StreamLimit { .. } => Some("max-streams"),
        Refusal::BucketStreamLimit { .. } => Some("max-bucket-streams"),
        Refusal::BucketBytesLimit { .. } => Some("max-bucket-size"),
        Refusal::Subscription(refusal) => match **refusal {
            SubscriptionRefusal::Limit { .. } => Some("max-subscriptions"),
            SubscriptionRefusal::LinkLimit { .. } => Some("max-subscription-links"),
            _ => None,
        },
        _ => None,
    }
}

/// The headers that the protocol requires on a refusal.
fn metadata(refusal: &Refusal) -> HeaderMap {
    let mut headers = HeaderMap::new();
    match refusal {
        Refusal::StreamClosed { tail } => {
            headers.insert(h::STREAM_CLOSED, TRUE);
            next_offset(&mut headers, *tail);
        }
        Refusal::ProducerFenced { current } => {
            insert(&mut headers, h::PRODUCER_EPOCH, current);
        }
        Refusal::ProducerGap { expected, received } => {
            insert(&mut headers, h::PRODUCER_EXPECTED_SEQ, expected);
            insert(&mut headers, h::PRODUCER_RECEIVED_SEQ, received);
        }
        Refusal::ProducerLimit { .. } => {
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static("3600"));
        }
        Refusal::RecordMismatch { next, tail, .. } => {
            insert(&mut headers, h::STREAM_RECORD_NEXT, next);
            next_offset(&mut headers, *tail);
        }
        Refusal::Trimmed { retained, tail, snapshot, .. } => {
            insert(&mut headers, h::STREAM_RETAINED_OFFSET, retained);
            next_offset(&mut headers, *tail);
            if let Some(snapshot) = snapshot {
                snapshot_offset(&mut headers, snapshot);
            }
        }
        Refusal::BeyondTail { tail }
        | Refusal::OffsetMismatch { tail }
        | Refusal::StreamSeq { tail, .. }
        | Refusal::PreconditionFailed { current: Some(ReadTag { end: tail, .. }) } => {
            next_offset(&mut headers, *tail);
        }
        Refusal::RetentionBackwards { retained } => {
            insert(&mut headers, h::STREAM_RETAINED_OFFSET, retained);
        }
        Refusal::Retention { retained, why } => {
            headers = metadata(why);
            insert(&mut headers, h::STREAM_RETAINED_OFFSET, retained);
        }
        Refusal::SnapshotSuperseded { visible, retained, tail } => {
            snapshot(&mut headers, visible);
            insert(&mut headers, h::STREAM_RETAINED_OFFSET, retained);
            next_offset(&mut headers, *tail);
        }
        Refusal::SnapshotPrecondition(Some(visible)) => {
            snapshot(&mut headers, visible);
            insert(&mut headers, header::ETAG, ETag::of_digest(&visible.digest.to_string()));
        }
        Refusal::SnapshotMatchFailed(Some(visible))
        | Refusal::SnapshotStale(visible)
        | Refusal::SnapshotConflict(visible) => snapshot(&mut headers, visible),
        Refusal::Subscription(_) if refusal.code().status == StatusCode::UNAUTHORIZED => {
            headers.insert(header::WWW_AUTHENTICATE, INVALID_TOKEN);
        }
        _ => {}
    }
    headers
}

pub(crate) const TRUE: HeaderValue = HeaderValue::from_static("true");
pub(crate) const CLOSE: HeaderValue = HeaderValue::from_static("close");
/// The `WWW-Authenticate` for a credential that is not valid.
pub(crate) const INVALID_TOKEN: HeaderValue =
    HeaderValue::from_static("Bearer realm=\"headwater\", error=\"invalid_token\"");

pub(crate) const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");
/// Caches may store the response, but must revalidate it before use.
pub(crate) const NO_CACHE: HeaderValue = HeaderValue::from_static("no-cache");

/// Sets a header to a value that is printed as visible ASCII.
pub(crate) fn insert(headers: &mut HeaderMap, name: HeaderName, value: impl fmt::Display) {
    // Printed on the stack first, since growing a string takes several allocations.
    let mut text = SmallVec::<[u8; SHORT_VALUE_BYTES]>::new();
    if write!(text, "{value}").is_ok()
        && let Ok(value) = HeaderValue::from_bytes(&text)
    {
        headers.insert(name, value);
    }
}

/// Sets `Stream-Next-Offset`: where to read on, or the offset after an append.
pub(crate) fn next_offset(headers: &mut HeaderMap, offset: Offset) {
    if let Ok(value) = HeaderValue::from_bytes(&offset.digits()) {
        headers.insert(h::STREAM_NEXT_OFFSET, value);
    }
}

/// Sets the headers with the offset and the digest of the visible snapshot.
pub(crate) fn snapshot(headers: &mut HeaderMap, visible: &Snapshot) {
    snapshot_offset(headers, visible);
    insert(headers, h::STREAM_SNAPSHOT_DIGEST, visible.digest);
}

fn snapshot_offset(headers: &mut HeaderMap, visible: &Snapshot) {
    insert(headers, h::STREAM_SNAPSHOT_OFFSET, visible.offset);
    if visible.is_placeholder() {
        headers.insert(h::STREAM_SNAPSHOT_PLACEHOLDER, TRUE);
    }
}

/// A response without a body.
pub(crate) fn status(status: StatusCode) -> Reply {
    let mut reply = Response::new(Body::empty());
    *reply.status_mut() = status;
    reply
}

/// A JSON response that must not be cached.
pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Reply {
    let text = serde_json::to_vec(value).expect("all keys in responses are strings");
    json_body(status, Body::Full(text.into()))
}

/// Like [`json`], with a body that is encoded already.
pub(crate) fn json_body(status: StatusCode, body: Body) -> Reply {
    let mut reply = Response::new(body);
    *reply.status_mut() = status;
    let headers = reply.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(header::CACHE_CONTROL, NO_STORE);
    reply
}

/// The `Content-Length` of a response.
pub(super) fn length(reply: &Reply) -> Option<u64> {
    reply.headers().get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}

/// Sets the headers of a response to a CORS preflight request.
pub(super) fn allow(headers: &mut HeaderMap) {
    let list = HeaderValue::from_static;
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, list(cors::ALLOW_METHODS));
    headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, cors::ALLOW_HEADERS.clone());
    headers.insert(header::ACCESS_CONTROL_MAX_AGE, list("86400"));
}

/// Sets a sandbox policy: a browser that opens stored data as a page runs none of its scripts, and
/// gives it an opaque origin. PDF is excluded, since Safari shows no PDF in a sandbox.
pub(crate) fn sandbox(headers: &mut HeaderMap) {
    let kind = headers.get(header::CONTENT_TYPE).map_or(&b""[..], HeaderValue::as_bytes);
    let kind = kind.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii();
    if !kind.eq_ignore_ascii_case(b"application/pdf") {
        headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    }
}

/// Sets the headers of all responses (`protocol.md` §2.2).
pub(crate) fn common(headers: &mut HeaderMap) {
    const CORP: HeaderName = HeaderName::from_static("cross-origin-resource-policy");
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CORP, HeaderValue::from_static("cross-origin"));
}

/// Keeps a response to one credential out of shared caches. A browser that has stored it must
/// revalidate it, with its current credential (`protocol.md` §2.7).
pub(crate) fn keep_private(headers: &mut HeaderMap) {
    let kept = headers.get(header::CACHE_CONTROL).and_then(|value| value.to_str().ok());
    let value = match kept {
        Some(kept) if kept.contains("no-store") || kept.contains("private") => return,
        // A response to a write, which is never stored.
        None => "private",
        Some(_) => {
            let vary = headers.get(header::VARY).and_then(|value| value.to_str().ok());
            let vary = vary.map(|vary| format!("{vary}, authorization"));
            insert(headers, header::VARY, vary.as_deref().unwrap_or("authorization"));
            "private, no-cache"
        }
    };
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static(value));
}

/// Sets `Access-Control-Expose-Headers`. Responses that do not need it omit it, since it is longer
/// than most of them.
pub(crate) fn expose(headers: &mut HeaderMap) {
    headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, cors::EXPOSE_HEADERS.clone());
}
