//! Errors of commands: message, causes, hint and exit code.

pub(crate) mod hint;
pub(crate) mod problem;

use std::error::Error;
use std::fmt::Display;
use std::io;
use std::path::Path;

use headwater_client::HeadwaterError;
use http::StatusCode;

use self::hint::Subject;
use self::problem::Problem;
use crate::text::printable;

/// The result of a verb.
pub(crate) type Outcome = Result<(), Failure>;

/// Exit codes, documented in `headwater --help` and `docs/cli.md`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Exit {
    #[default]
    Failed,
    Usage,
    NotFound,
    Conflict,
    Auth,
    Unavailable,
    Corrupt,
    /// Done except for damaged data.
    ButDamaged,
    /// Exit code from the server's error.
    Server(u8),
}

/// Why a command ended early.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The reader of stdout went away. This is not an error.
    BrokenPipe,
    /// A signal has interrupted the command, which exits with this code. Nothing is reported.
    Interrupted(u8),
    /// All other errors. Boxed, because it is rare and large.
    Reported(Box<Report>),
}

/// A failure as it is printed.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties of a failure")]
pub(crate) struct Report {
    pub(crate) what: String,
    pub(crate) causes: Vec<String>,
    pub(crate) hint: Option<String>,
    pub(crate) exit: Exit,
    /// The status of the response, if there was one.
    status: Option<StatusCode>,
    is_stale: bool,
    is_foreign: bool,
    is_dead_connection: bool,
    is_gap: bool,
    retained_offset: Option<String>,
    code: Option<String>,
    limit: Option<u64>,
    stream: Option<String>,
}

impl Failure {
    /// `what` failed.
    pub(crate) fn new(exit: Exit, what: impl Into<String>) -> Self {
        Self::Reported(Box::new(Report { what: what.into(), exit, ..Report::default() }))
    }

    /// `what` failed because of `cause` and its sources.
    pub(crate) fn because(exit: Exit, what: impl Into<String>, cause: &dyn Error) -> Self {
        let chain = std::iter::successors(Some(cause), |&error| error.source());
        Self::new(exit, what).causes(chain)
    }

    /// For `map_err`: "cannot `verb` `path`".
    pub(crate) fn of_file(exit: Exit, verb: &str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self::because(exit, format!("cannot {verb} {}", path.display()), &error)
    }

    /// Nothing can be created in the temporary directory.
    pub(crate) fn of_temporary_directory(exit: Exit, error: &io::Error) -> Self {
        let path = std::env::temp_dir();
        let what = format!("cannot write to the temporary directory {}", path.display());
        Self::because(exit, what, error).hint("set TMPDIR to a writable directory with free space")
    }

    /// Writing to stdout failed.
    // By value, so that it fits `map_err`.
    #[expect(clippy::needless_pass_by_value, reason = "the shape of map_err")]
    pub(crate) fn stdout(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::BrokenPipe => Self::BrokenPipe,
            _ => Self::because(Exit::Failed, "cannot write to stdout", &error),
        }
    }

    /// The server refused `what`.
    pub(crate) fn refused(
        what: &str,
        status: StatusCode,
        problem: &Problem,
        subject: &Subject,
    ) -> Self {
        let title =
            problem.title.as_deref().or(status.canonical_reason()).unwrap_or("the server refused");
        let code = problem.code.as_deref().map(|code| format!(" {code}"));
        let facts = format!("{}{}", status.as_u16(), code.unwrap_or_default());
        let cause = match &problem.detail {
            Some(detail) => format!("{} ({facts})", printable(detail)),
            None => format!("the server answered {facts}"),
        };
        Self::Reported(Box::new(Report {
            what: format!("{what}: {}", printable(title)),
            causes: vec![cause],
            hint: hint::for_refusal(status, problem, subject),
            exit: Exit::of(status, problem.code.as_deref()),
            status: Some(status),
            is_stale: false,
            is_foreign: false,
            is_dead_connection: false,
            is_gap: problem.is_gap,
            retained_offset: problem.retained_offset.clone(),
            code: problem.code.clone(),
            limit: problem.limit,
            stream: problem.stream.clone(),
        }))
    }

    /// The snapshot that a copy needs is no longer the visible one.
    pub(crate) fn snapshot_replaced() -> Self {
        Self::new(Exit::Conflict, "the snapshot was replaced during the copy")
            .stale()
            .hint("run the command again")
    }

    /// Something else than the server has answered, or a redirect cannot be followed.
    pub(crate) fn foreign(what: &str, error: &HeadwaterError) -> Self {
        let mut failure = Self::because(Exit::Failed, what, error);
        if let Self::Reported(report) = &mut failure {
            report.is_foreign = true;
        }
        failure.hint(hint::WRONG_URL)
    }

    /// Whether it comes from [`Self::foreign`].
    pub(crate) fn is_foreign(&self) -> bool {
        matches!(self, Self::Reported(report) if report.is_foreign)
    }

    /// Sets [`Self::is_stale`].
    pub(crate) fn stale(mut self) -> Self {
        if let Self::Reported(report) = &mut self {
            report.is_stale = true;
        }
        self
    }

    /// Makes this failure the cause of `what`.
    pub(crate) fn within(mut self, what: String) -> Self {
        if let Self::Reported(report) = &mut self {
            let why = std::mem::replace(&mut report.what, what);
            report.causes.insert(0, why);
        }
        self
    }

    /// Adds causes, each printed on a line.
    pub(crate) fn causes(mut self, causes: impl IntoIterator<Item = impl Display>) -> Self {
        if let Self::Reported(report) = &mut self {
            report.causes.extend(causes.into_iter().map(|c| c.to_string()));
        }
        self
    }

    /// Adds `note` to the [reason](Self::reason).
    pub(crate) fn note(mut self, note: impl Display) -> Self {
        if let Self::Reported(report) = &mut self {
            let reason = report.causes.last_mut().unwrap_or(&mut report.what);
            *reason = format!("{reason}; {note}");
        }
        self
    }

    /// Replaces the exit code.
    pub(crate) fn exit(mut self, exit: Exit) -> Self {
        if let Self::Reported(report) = &mut self {
            report.exit = exit;
        }
        self
    }

    /// Sets the hint.
    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        if let Self::Reported(report) = &mut self {
            report.hint = Some(hint.into());
        }
        self
    }

    /// Sets [`Self::is_dead_connection`].
    pub(crate) fn on_dead_connection(mut self, is_dead: bool) -> Self {
        if let Self::Reported(report) = &mut self {
            report.is_dead_connection = is_dead;
        }
        self
    }

    /// Whether a server that has answered before is silent. It may have got the request.
    pub(crate) fn is_dead_connection(&self) -> bool {
        matches!(self, Self::Reported(report) if report.is_dead_connection)
    }

    /// Whether the resource was not found.
    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Self::Reported(report) if report.exit == Exit::NotFound)
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        matches!(self, Self::Interrupted(_))
    }

    /// Whether there was a conflict.
    pub(crate) fn is_conflict(&self) -> bool {
        matches!(self, Self::Reported(report) if report.exit == Exit::Conflict)
    }

    /// Whether damaged data were found.
    pub(crate) fn is_damage(&self) -> bool {
        matches!(self, Self::Reported(report) if report.exit == Exit::Corrupt)
    }

    /// Whether the server has refused the request because it gets too many. The same request can
    /// succeed later.
    pub(crate) fn is_rate_limited(&self) -> bool {
        self.status() == Some(StatusCode::TOO_MANY_REQUESTS) || self.code() == Some("OVERLOADED")
    }

    /// Whether the server has answered that the request has changed nothing.
    pub(crate) fn is_refusal(&self) -> bool {
        self.status()
            .is_some_and(|it| it.is_client_error() || it == StatusCode::INSUFFICIENT_STORAGE)
    }

    /// The status of the response, if there was one.
    pub(crate) fn status(&self) -> Option<StatusCode> {
        let Self::Reported(report) = self else { return None };
        report.status
    }

    /// The value of the limit that the request has exceeded.
    pub(crate) fn limit(&self) -> Option<u64> {
        let Self::Reported(report) = self else { return None };
        report.limit
    }

    /// The stream that the server's error names.
    pub(crate) fn stream(&self) -> Option<&str> {
        let Self::Reported(report) = self else { return None };
        report.stream.as_deref()
    }

    /// Where the stream begins now, if the requested messages were discarded.
    pub(crate) fn retained_offset(&self) -> Option<&str> {
        let Self::Reported(report) = self else { return None };
        report.retained_offset.as_deref()
    }

    /// Whether the requested messages were discarded, and no snapshot covers them.
    pub(crate) fn is_gap(&self) -> bool {
        matches!(self, Self::Reported(report) if report.is_gap)
    }

    /// Whether the stream was trimmed or got another snapshot after it was opened.
    pub(crate) fn is_stale(&self) -> bool {
        self.retained_offset().is_some()
            || matches!(self, Self::Reported(report) if report.is_stale)
    }

    /// The error code of the server.
    pub(crate) fn code(&self) -> Option<&str> {
        let Self::Reported(report) = self else { return None };
        report.code.as_deref()
    }

    /// Whether a retry can succeed.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::Reported(report) if report.exit == Exit::Unavailable)
    }

    /// The last cause, for messages about errors that do not end the command.
    pub(crate) fn reason(&self) -> &str {
        match self {
            Self::BrokenPipe => "broken pipe",
            Self::Interrupted(_) => "interrupted",
            Self::Reported(report) => report.causes.last().unwrap_or(&report.what),
        }
    }
}

/// Turns "not found" into `None`.
pub(crate) fn unless_missing<T>(result: Result<T, Failure>) -> Result<Option<T>, Failure> {
    match result {
        Err(failure) if failure.is_missing() => Ok(None),
        result => result.map(Some),
    }
}

/// For a command with more work than its output, which would otherwise end early with exit code 0.
pub(crate) fn unless_broken_pipe(printed: Outcome) -> Outcome {
    match printed {
        Err(Failure::BrokenPipe) => Ok(()),
        printed => printed,
    }
}

impl Exit {
    /// The exit code for an HTTP status and error code.
    pub(crate) fn of(status: StatusCode, code: Option<&str>) -> Self {
        match (status.as_u16(), code) {
            // The protocol uses 403, but the cause is a newer epoch and not a missing permission.
            (_, Some("PRODUCER_FENCED")) => Self::Conflict,
            (_, Some("DATA_DAMAGED")) => Self::Corrupt,
            (404 | 410, _) => Self::NotFound,
            (409 | 412, _) => Self::Conflict,
            (401 | 403, _) => Self::Auth,
            (407 | 408 | 429 | 502 | 503 | 504 | 507, _) => Self::Unavailable,
            _ => Self::Failed,
        }
    }

    pub(crate) fn code(self) -> u8 {
        match self {
            Self::Failed => 1,
            Self::Usage => 2,
            Self::NotFound => 3,
            Self::Conflict => 4,
            Self::Auth => 5,
            Self::Unavailable => 6,
            Self::Corrupt => 7,
            Self::ButDamaged => 8,
            Self::Server(code) => code,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(failure: Failure) -> Report {
        match failure {
            Failure::Reported(report) => *report,
            Failure::BrokenPipe | Failure::Interrupted(_) => panic!("a report"),
        }
    }

    #[test]
    fn statuses_have_the_documented_exit_codes() {
        for (status, code, exit) in [
            (400, None, 1),
            (401, None, 5),
            (403, None, 5),
            (403, Some("PRODUCER_FENCED"), 4),
            (404, Some("STREAM_NOT_FOUND"), 3),
            (410, Some("OFFSET_TRIMMED"), 3),
            (409, None, 4),
            (412, None, 4),
            (413, None, 1),
            (500, None, 1),
            (500, Some("DATA_DAMAGED"), 7),
            (503, None, 6),
            (507, None, 6),
        ] {
            let status = StatusCode::from_u16(status).unwrap();
            assert_eq!(Exit::of(status, code).code(), exit, "{status} {code:?}");
        }
    }

    #[test]
    fn a_refusal_has_title_detail_status_code_and_hint() {
        let body = br#"{"title":"No such bucket","detail":"There is no bucket \"demo\".",
            "code":"BUCKET_NOT_FOUND","status":404}"#;
        let subject = Subject::bucket("demo");
        let status = StatusCode::NOT_FOUND;
        let report = report(Failure::refused(
            "cannot create demo/hello",
            status,
            &Problem::parse(body),
            &subject,
        ));
        assert_eq!(report.what, "cannot create demo/hello: No such bucket");
        assert_eq!(report.causes, ["There is no bucket \"demo\". (404 BUCKET_NOT_FOUND)"]);
        let hint = report.hint.expect("a common code has a hint");
        assert!(hint.contains("headwater bucket create demo"), "{hint}");
    }

    #[test]
    fn a_503_reports_its_readiness_status_or_plain_text_body() {
        let report_of = |problem| {
            let status = StatusCode::SERVICE_UNAVAILABLE;
            report(Failure::refused("cannot use it", status, &problem, &Subject::default()))
        };
        let ready = report_of(Problem::parse(br#"{"status":"disk_full","recovered":true}"#));
        assert_eq!(ready.causes, ["the server answered 503 disk_full"]);
        assert!(ready.hint.expect("a hint").contains("disk is full"));
        let text = report_of(Problem::of_text(b"This port speaks TLS: use an https: URL.\n"));
        assert_eq!(text.causes, ["This port speaks TLS: use an https: URL. (503)"]);
        assert_eq!(Problem::of_text(&[b'x'; problem::TEXT_BYTES_MAX + 1]), Problem::default());
    }

    #[test]
    fn a_response_without_problem_details_reports_its_status() {
        for body in [&b""[..], b"<html>", b"[1]", br#"{"code":7}"#] {
            let report = report(Failure::refused(
                "cannot read demo/x",
                StatusCode::BAD_GATEWAY,
                &Problem::parse(body),
                &Subject::bucket("demo"),
            ));
            assert_eq!(report.what, "cannot read demo/x: Bad Gateway");
            assert_eq!(report.causes, ["the server answered 502"]);
        }
    }

    #[test]
    fn a_broken_pipe_is_success() {
        let gone = Failure::stdout(io::ErrorKind::BrokenPipe.into());
        assert!(matches!(gone, Failure::BrokenPipe));
        let full = Failure::stdout(io::ErrorKind::StorageFull.into());
        assert_eq!(report(full).exit, Exit::Failed);
    }
}
