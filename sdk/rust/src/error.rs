//! The error of all operations.

use std::fmt;
use std::time::Duration;

pub(crate) const CONFLICT_CODE: &str = "OFFSET_MISMATCH";
pub(crate) const TRIMMED_CODE: &str = "OFFSET_TRIMMED";
pub(crate) const CLOSED_CODE: &str = "STREAM_CLOSED";
pub(crate) const REPLACED_CODE: &str = "STREAM_REPLACED";
pub(crate) const FENCED_CODE: &str = "PRODUCER_FENCED";
pub(crate) const MISSING_CODE: &str = "STREAM_NOT_FOUND";
/// The stream of an operation does not exist any more.
pub(crate) const GONE_CODES: [&str; 3] = [MISSING_CODE, "STREAM_DELETED", REPLACED_CODE];

/// `Invalid` has room only for a text, so that begins with its fault. `Display` leaves it out.
const ARGUMENT_LABEL: &str = "argument: ";
const CONNECTION_LABEL: &str = "connection: ";

/// An error of the application's code, such as a token function or a handler.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The result of an operation.
pub type Result<T, E = HeadwaterError> = std::result::Result<T, E>;

/// Why an operation failed.
///
/// [`Self::is_retryable`] and [`Self::fault`] tell a service how to respond:
///
/// ```
/// use headwater_client::{Fault, HeadwaterError};
///
/// fn status(error: &HeadwaterError) -> u16 {
///     match error.fault() {
///         _ if error.is_retryable() => 503,
///         Some(Fault::Argument) => 400,
///         _ => 500,
///     }
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum HeadwaterError {
    /// The stream does not end at the expected offset. Nothing was appended or deleted.
    Conflict,
    /// Any other error response.
    #[non_exhaustive]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The server's error code. Responses to `HEAD`, and those of proxies, have none.
        code: Option<String>,
        /// An explanation for people.
        detail: String,
        /// The delay that the server asks for.
        retry_after: Option<Duration>,
        /// The refusal that has led to this one, which `source()` returns.
        #[doc(hidden)]
        source: Option<Box<HeadwaterError>>,
        /// The stream that it is about, which `Display` names.
        #[doc(hidden)]
        stream: Option<Box<str>>,
        /// With `STREAM_REPLACED`: the stream is the same, but a redaction has changed messages.
        #[doc(hidden)]
        redacted: bool,
    },
    /// No complete response arrived. A write may have been applied.
    Network(String),
    /// An argument, a message or a response is malformed, or the response is not the server's.
    /// [`Self::fault`] says which. The text begins with a label for that, which `Display` omits.
    Invalid(String),
    /// A [`Cancellation`](crate::Cancellation) has ended the operation. A write may be applied.
    Cancelled,
}

/// What is wrong when an operation fails: see [`HeadwaterError::fault`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// An argument of the call, such as a name, a key or a message, is malformed or too large.
    Argument,
    /// A stored message or snapshot is unreadable or damaged, or needed messages are discarded.
    Data,
    /// The server cannot be reached or trusted, or something else responds in its place.
    Connection,
}

impl HeadwaterError {
    /// What is wrong. `None` after a cancellation, and if the server refuses a well-formed request,
    /// for example for a missing stream, a credential or a limit. [`Self::code`] then says why.
    pub fn fault(&self) -> Option<Fault> {
        match self {
            Self::Invalid(text) if text.starts_with(ARGUMENT_LABEL) => Some(Fault::Argument),
            Self::Invalid(text) if text.starts_with(CONNECTION_LABEL) => Some(Fault::Connection),
            Self::Invalid(_) => Some(Fault::Data),
            _ if self.has_code(&[TRIMMED_CODE, "DATA_DAMAGED"]) => Some(Fault::Data),
            Self::Refused { status: 400 | 413..=416 | 422 | 431, .. } => Some(Fault::Argument),
            Self::Network(_)
            | Self::Refused { status: 300..=399 | 407 | 502 | 504, code: None, .. } => {
                Some(Fault::Connection)
            }
            Self::Refused { .. } | Self::Conflict | Self::Cancelled => None,
        }
    }

    /// The HTTP status of an error response.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Conflict => Some(409),
            Self::Refused { status, .. } => Some(*status),
            Self::Network(_) | Self::Invalid(_) | Self::Cancelled => None,
        }
    }

    /// The server's error code, such as `STREAM_NOT_FOUND`. A refused `head` has only a status.
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Conflict => Some(CONFLICT_CODE),
            Self::Refused { code, .. } => code.as_deref(),
            Self::Network(_) | Self::Invalid(_) | Self::Cancelled => None,
        }
    }

    /// An error with the status 401. A token function returns it to end the request.
    pub fn unauthorized(detail: impl Into<String>) -> Self {
        Self::refused(401, "UNAUTHORIZED", detail.into())
    }

    pub(crate) fn has_code(&self, codes: &[&str]) -> bool {
        self.code().is_some_and(|code| codes.contains(&code))
    }

    pub(crate) fn is_redacted(&self) -> bool {
        matches!(self, Self::Refused { redacted: true, .. })
    }

    pub(crate) fn replaced() -> Self {
        Self::refused(409, REPLACED_CODE, "another stream has this name now".to_owned())
    }

    pub(crate) fn beyond_tail() -> Self {
        let detail = "the stream ends before this offset, so it was restored or created again";
        Self::refused(409, REPLACED_CODE, detail.to_owned())
    }

    pub(crate) fn history_lost(offset: &str) -> Self {
        let detail = format!(
            "retention has discarded the messages before {offset}, and no snapshot covers them"
        );
        Self::refused(410, TRIMMED_CODE, detail)
    }

    pub(crate) fn snapshot_declined(reason: &str) -> Self {
        let detail =
            format!("the state cannot be loaded: the first events are discarded, and {reason}");
        Self::refused(410, TRIMMED_CODE, detail)
    }

    pub(crate) fn refused(status: u16, code: &str, detail: String) -> Self {
        Self::of_response(status, Some(code.to_owned()), detail, None)
    }

    pub(crate) fn of_response(
        status: u16,
        code: Option<String>,
        detail: String,
        retry_after: Option<Duration>,
    ) -> Self {
        let (source, stream) = (None, None);
        Self::Refused { status, code, detail, retry_after, source, stream, redacted: false }
    }

    pub(crate) fn bad_argument(cause: impl fmt::Display) -> Self {
        Self::Invalid(format!("{ARGUMENT_LABEL}{cause}"))
    }

    pub(crate) fn bad_data(cause: impl fmt::Display) -> Self {
        Self::Invalid(cause.to_string())
    }

    /// A retry would not help, unlike after [`Self::network`].
    pub(crate) fn bad_connection(cause: impl fmt::Display) -> Self {
        Self::Invalid(format!("{CONNECTION_LABEL}{cause}"))
    }

    /// The error for a response that lacks a member, without which a result would be wrong.
    pub(crate) fn outdated_server(missing: &str, since: &str) -> Self {
        Self::bad_connection(format!(
            "the server sends no {missing}: upgrade it to {since} or later"
        ))
    }

    /// Names the stream of a refusal. An outage is not about one stream, so its error names none.
    pub(crate) fn about(mut self, name: impl fmt::Display) -> Self {
        if !self.is_retryable()
            && let Self::Refused { stream, .. } = &mut self
        {
            stream.get_or_insert_with(|| name.to_string().into());
        }
        self
    }

    /// Names the source of a fork instead of the fork, if the refusal is about that source.
    pub(crate) fn about_source(mut self, source: impl fmt::Display) -> Self {
        if let Self::Refused { code: Some(code), stream: Some(stream), .. } = &mut self
            && code.starts_with("FORK_")
        {
            *stream = source.to_string().into();
        }
        self
    }

    /// Sets the cause of a refusal.
    pub(crate) fn caused_by(mut self, cause: Self) -> Self {
        if let Self::Refused { source, .. } = &mut self {
            *source = Some(Box::new(cause));
        }
        self
    }

    pub(crate) fn network(cause: impl fmt::Display) -> Self {
        Self::Network(cause.to_string())
    }

    /// Adds `note` to the text.
    pub(crate) fn add_note(&mut self, note: &str) {
        if let Self::Refused { detail: text, .. } | Self::Network(text) | Self::Invalid(text) = self
        {
            *text = format!("{text} ({note})");
        }
    }

    pub(crate) fn with_note(mut self, note: &str) -> Self {
        self.add_note(note);
        self
    }

    /// JSON that ends too early is a response that broke off.
    pub(crate) fn of_json(error: serde_json::Error) -> Self {
        if error.is_eof() { Self::network(error) } else { Self::bad_connection(error) }
    }
}

impl fmt::Display for HeadwaterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Conflict => f.write_str("the stream does not end at the expected offset"),
            Self::Refused { code, detail, stream, .. } => {
                if let Some(code) = code {
                    write!(f, "{code}: ")?;
                }
                f.write_str(detail)?;
                stream.as_ref().map_or(Ok(()), |stream| write!(f, " (stream {stream})"))
            }
            Self::Invalid(text) => {
                let mut labels = [ARGUMENT_LABEL, CONNECTION_LABEL].into_iter();
                f.write_str(labels.find_map(|label| text.strip_prefix(label)).unwrap_or(text))
            }
            Self::Network(cause) => write!(f, "no complete answer from the server: {cause}"),
            Self::Cancelled => f.write_str("the operation was cancelled"),
        }
    }
}

impl std::error::Error for HeadwaterError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Refused { source: Some(source), .. } => Some(&**source),
            _ => None,
        }
    }
}

/// Counts errors with one of these codes as success.
pub(crate) fn ignoring<T>(codes: &[&str], result: Result<T>) -> Result<()> {
    match result {
        Err(error) if !error.has_code(codes) => Err(error),
        _ => Ok(()),
    }
}
