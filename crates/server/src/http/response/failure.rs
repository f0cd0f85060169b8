//! Why a request has failed, and the problem details that the client gets (`protocol.md` §2.6).

use std::io;
use std::time::Duration;

use headwater_core::invalid::Invalid;
use headwater_core::limits::{EffectiveLimit, Limit};
use headwater_core::position::ReadTag;
use headwater_core::refusal::{RedactionRefusal, Refusal, SubscriptionRefusal};
use headwater_core::wire::etag::ETag;
use headwater_core::wire::headers as h;
use headwater_core::wire::path;
use headwater_core::wire::path::PathError;
use headwater_core::wire::problem::{Effect, Problem};
use headwater_engine::{self as engine, EngineError};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use tokio::task::JoinError;

use super::headers::{CLOSE, INVALID_TOKEN, TRUE, insert, next_offset, snapshot, snapshot_offset};
use crate::common::metrics::WorkerMetrics;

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

/// Why a body is incomplete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BrokenBody {
    /// The connection or HTTP/2 stream has ended early.
    CutShort,
    /// The chunked or length framing is invalid.
    Framing,
    /// The file with its copy for another attempt cannot be read.
    CopyLost,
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

/// A panic in a task fails only the request that waits for it.
impl From<JoinError> for Failure {
    fn from(_panicked: JoinError) -> Self {
        Self::panicked()
    }
}

/// What the problem details of a [`Failure`] will say.
pub(crate) struct Summary {
    pub(crate) status: StatusCode,
    pub(crate) code: &'static str,
    pub(crate) effect: Option<Effect>,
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

    pub(crate) fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        if let Self::Problem(_, headers) = &mut self {
            headers.insert(name, value);
        }
        self
    }

    /// Says whether the request has changed anything.
    pub(crate) fn with_effect(mut self, effect: Effect) -> Self {
        if let Self::Problem(problem, _) = &mut self {
            problem.effect = Some(effect);
        }
        self
    }

    /// Sets `Retry-After`.
    pub(crate) fn retry_after(self, seconds: u64) -> Self {
        self.with_header(header::RETRY_AFTER, seconds.into())
    }

    /// Something that the request needs is away. A later attempt may succeed.
    pub(crate) fn unavailable(title: &'static str, detail: impl Into<String>) -> Self {
        Self::problem(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", title, detail)
            .retry_after(RETRY_AFTER_SECONDS)
    }

    /// The permissions of a request depend on a scope stream, which cannot be read.
    pub(crate) fn unreadable_scope_stream() -> Self {
        let detail = "The scope stream of the token cannot be read now. Nothing was changed.";
        Self::unavailable("The token cannot be checked", detail).with_effect(Effect::NotApplied)
    }

    /// A concurrency or memory limit is reached. A later attempt may succeed.
    pub(crate) fn busy(detail: &str, limit: u64) -> Self {
        let status = StatusCode::SERVICE_UNAVAILABLE;
        Self::limit(status, "OVERLOADED", "Server overloaded", detail, limit).retry_below(limit)
    }

    /// The process has reached `--memory`. An open connection would take as much as the reader.
    pub(crate) fn no_reader_memory(limit: u64) -> Self {
        let detail = "The server has no memory for further live readers.";
        Self::busy(detail, limit).named("memory").closing()
    }

    /// Invites a retry, unless the limit is 0 and so admits nothing.
    fn retry_below(self, limit: u64) -> Self {
        if limit == 0 { self } else { self.retry_after(RETRY_AFTER_SECONDS) }
    }

    /// The stream changed during every attempt to decide the request.
    pub(crate) fn unsettled() -> Self {
        let detail = "The stream was changed or recreated during every attempt.";
        let status = StatusCode::SERVICE_UNAVAILABLE;
        Self::problem(status, "OVERLOADED", "Server overloaded", detail)
            .retry_after(RETRY_AFTER_SECONDS)
    }

    /// A stream has the most live readers.
    pub(crate) fn many_readers(limit: u64) -> Self {
        Self::reader_limit("stream", limit).named("max-stream-readers")
    }

    /// A bucket has the most live readers.
    pub(crate) fn many_bucket_readers(limit: u64) -> Self {
        Self::reader_limit("bucket", limit).named(Limit::LiveReaders.name())
    }

    /// A user has the most live readers.
    pub(crate) fn many_user_readers(limit: u64) -> Self {
        Self::reader_limit("user", limit).named("max-user-readers")
    }

    fn reader_limit(subject: &str, limit: u64) -> Self {
        let detail = format!("The {subject} has reached its limit of live readers.");
        let (status, title) = (StatusCode::TOO_MANY_REQUESTS, "Too many live readers");
        Self::limit(status, "TOO_MANY_READERS", title, detail, limit).retry_below(limit)
    }

    /// A standby has no response from the owner.
    pub(crate) fn owner_unavailable(reason: &str, effect: Effect) -> Self {
        let detail =
            format!("This node is a standby and has no response from the owner: {reason}.");
        Self::unavailable("Owner unavailable", detail).with_effect(effect)
    }

    /// The connection is closing and accepts no more requests.
    pub(crate) fn connection_closing() -> Self {
        let detail = "Nothing was changed. Send the request again on a new connection.";
        Self::unavailable("Connection closing", detail).with_effect(Effect::NotApplied)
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
            BrokenBody::CopyLost => {
                let detail = "This node cannot read its copy of the body.";
                return Self::unavailable("Disk error", detail).with_effect(Effect::NotApplied);
            }
        };
        Self::problem(StatusCode::BAD_REQUEST, "BROKEN_BODY", "Incomplete request body", detail)
    }

    /// A handler panicked, which is a bug.
    pub(crate) fn panicked() -> Self {
        let detail = "A bug ended the request. It may have been applied.";
        Self::problem(
            StatusCode::INTERNAL_SERVER_ERROR,
            "INTERNAL",
            "Internal server error",
            detail,
        )
        .with_effect(Effect::Unknown)
    }

    /// Closes the connection after this response.
    pub(crate) fn closing(self) -> Self {
        self.with_header(header::CONNECTION, CLOSE)
    }

    /// The request needs a valid credential.
    pub(crate) fn unauthorized(code: &'static str, detail: &str, challenge: HeaderValue) -> Self {
        Self::problem(StatusCode::UNAUTHORIZED, code, "Authentication required", detail)
            .with_header(header::WWW_AUTHENTICATE, challenge)
    }

    /// The resource does not support the method.
    pub(crate) fn method(allow: &str) -> Self {
        let detail = format!("This resource supports {allow}.");
        let (status, mut headers) = (StatusCode::METHOD_NOT_ALLOWED, HeaderMap::new());
        insert(&mut headers, header::ALLOW, allow);
        let problem = Problem::new(status, "METHOD_NOT_ALLOWED", "Method not allowed", detail);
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

    /// The problem details and headers for the client.
    pub(crate) fn into_problem(self) -> (Box<Problem>, HeaderMap) {
        let (mut problem, headers) = self.problem_and_headers();
        if problem.status.is_server_error() {
            // Failures after a change was submitted say so themselves.
            problem.effect.get_or_insert(Effect::NotApplied);
        }
        (problem, headers)
    }

    /// Whether a split has refused the request: its bucket is fenced, or has moved.
    pub(crate) fn is_of_placement(&self) -> bool {
        matches!(self, Self::Refused(refusal) if refusal.is_of_placement())
    }

    pub(crate) fn is_of_credential(&self) -> bool {
        self.summary().status == StatusCode::UNAUTHORIZED
    }

    pub(crate) fn summary(&self) -> Summary {
        let of = |it: &Problem| Summary { status: it.status, code: it.code, effect: it.effect };
        match self {
            Self::Problem(problem, _) => of(problem),
            Self::Broken(fault) => of(&broken(fault)),
            Self::Refused(refusal) => {
                Summary { status: refusal.code().status, code: refusal.code().code, effect: None }
            }
        }
    }

    fn problem_and_headers(self) -> (Box<Problem>, HeaderMap) {
        match self {
            Self::Problem(problem, headers) => (problem, headers),
            Self::Broken(fault) => (Box::new(broken(&fault)), HeaderMap::new()),
            Self::Refused(refusal) => {
                let code = refusal.code();
                let mut problem =
                    Problem::new(code.status, code.code, code.title, refusal.to_string());
                problem.limit = refusal.limit();
                if let Some(name) = limit_name(&refusal) {
                    problem.extra.push((LIMIT_NAME, name.into()));
                }
                if let Refusal::Subscription(refusal) = &refusal
                    && let SubscriptionRefusal::Claimed { holder, generation } = &**refusal
                {
                    problem.extra.push(("current_holder", holder.as_str().into()));
                    problem.extra.push(("generation", (*generation).into()));
                }
                if refusal.is_of_revision() {
                    problem.extra.push(("redacted", true.into()));
                }
                if let Refusal::Redaction(refusal) = &refusal
                    && let RedactionRefusal::Snapshot { stream, snapshot } = &**refusal
                {
                    problem.extra.push(("stream", path::of_stream(stream).into()));
                    problem.extra.push(("snapshot_offset", snapshot.offset.to_string().into()));
                }
                if let Refusal::BucketMoved { store } | Refusal::KeyMoved { store } = &refusal {
                    problem.effect = Some(Effect::NotApplied);
                    problem.extra.push(("store", (**store).into()));
                }
                (Box::new(problem), metadata(&refusal))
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
            "A file with this data is missing or corrupt; the server's log names it. Other data \
             is not affected.",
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

/// The `Link` by which a 421 names the other cluster, even without a body.
pub(crate) fn moved_link(store: &str) -> String {
    format!("<{store}>; rel=\"alternate\"")
}

/// Whether a problem means that a limit of the server was reached.
pub(crate) fn is_limit(problem: &Problem) -> bool {
    problem.limit.is_some()
        || matches!(problem.code, "OVERLOADED" | "DISK_FULL")
        || problem.status == StatusCode::TOO_MANY_REQUESTS
}

/// The setting, or the limit of the bucket, that raises the limit of a refusal.
pub(crate) fn limit_name(refusal: &Refusal) -> Option<&'static str> {
    let name = |limit: &EffectiveLimit, of_server, of_bucket: Limit| {
        Some(if limit.is_default { of_server } else { of_bucket.name() })
    };
    match refusal {
        Refusal::StreamLimit { .. } => Some("max-streams"),
        Refusal::ProducerLimit { .. } => Some("max-producers"),
        Refusal::MemoryFull { .. } => Some("memory"),
        Refusal::LoggedTooLarge { .. } | Refusal::BodyMemoryFull { .. } => Some("max-body-memory"),
        Refusal::BucketStreamLimit(limit) => name(limit, "max-bucket-streams", Limit::Streams),
        Refusal::BucketBytesLimit(limit) => name(limit, "max-bucket-size", Limit::Bytes),
        Refusal::Subscription(refusal) => match &**refusal {
            SubscriptionRefusal::Limit(limit) => {
                name(limit, "max-subscriptions", Limit::Subscriptions)
            }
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
        Refusal::Fenced | Refusal::BodyMemoryFull { .. } => {
            insert(&mut headers, header::RETRY_AFTER, RETRY_AFTER_SECONDS);
        }
        Refusal::BucketMoved { store } | Refusal::KeyMoved { store } => {
            insert(&mut headers, header::LINK, moved_link(store));
        }
        Refusal::ProducerLimit { .. } => {
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static("3600"));
        }
        Refusal::RecordMismatch { next, tail, .. } => {
            insert(&mut headers, h::STREAM_RECORD_NEXT, next);
            next_offset(&mut headers, *tail);
        }
        Refusal::RecordOutOfRange { next } => insert(&mut headers, h::STREAM_RECORD_NEXT, next),
        Refusal::Trimmed { retained, tail, snapshot, records, .. } => {
            insert(&mut headers, h::STREAM_RETAINED_OFFSET, retained);
            next_offset(&mut headers, *tail);
            if let Some(snapshot) = snapshot {
                snapshot_offset(&mut headers, snapshot);
            }
            if let Some(records) = records {
                insert(&mut headers, h::STREAM_RECORD_FIRST, records.start);
                insert(&mut headers, h::STREAM_RECORD_NEXT, records.end);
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

/// Names the cause if the `If-Match` of a write has failed with a weak tag.
pub(crate) fn explain_weak_tag(head: &Parts, problem: &mut Problem) {
    if problem.code == "PRECONDITION_FAILED"
        && !head.method.is_safe()
        && h::Fields::of(&head.headers).has_weak_if_match()
    {
        let cause = "If-Match has a weak tag, which never matches. A proxy that compresses \
            responses, such as nginx with gzip, adds W/ to their ETag: send the tag without it. ";
        problem.detail.insert_str(0, cause);
    }
}
