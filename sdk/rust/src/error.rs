//! The error of all operations.

use std::time::Duration;
use std::{fmt, io};

pub(crate) const CONFLICT_CODE: &str = "OFFSET_MISMATCH";
pub(crate) const TRIMMED_CODE: &str = "OFFSET_TRIMMED";

/// The result of an operation.
pub type Result<T, E = HeadwaterError> = std::result::Result<T, E>;

/// Why an operation failed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum HeadwaterError {
    /// The stream does not end at the expected offset. Nothing was appended.
    Conflict,
    /// Any other error response.
    #[non_exhaustive]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The server's error code. Answers to `HEAD`, and those of proxies, have none.
        code: Option<String>,
        /// An explanation for people.
        detail: String,
        /// The delay that the server asks for.
        retry_after: Option<Duration>,
    },
    /// No complete response arrived. A write may have been applied.
    Network(String),
    /// An argument, a message or a response is malformed.
    Invalid(String),
}

impl HeadwaterError {
    /// The HTTP status of an error response.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Conflict => Some(409),
            Self::Refused { status, .. } => Some(*status),
            Self::Network(_) | Self::Invalid(_) => None,
        }
    }

    /// The server's error code, such as `STREAM_NOT_FOUND`.
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Conflict => Some(CONFLICT_CODE),
            Self::Refused { code, .. } => code.as_deref(),
            Self::Network(_) | Self::Invalid(_) => None,
        }
    }

    /// The least delay before another attempt, if one can succeed.
    pub(crate) fn retry_delay(&self) -> Option<Duration> {
        match self {
            Self::Network(_) => Some(Duration::ZERO),
            Self::Refused { status: 408 | 429 | 502..=504, retry_after, .. } => {
                Some(retry_after.unwrap_or_default())
            }
            _ => None,
        }
    }

    pub(crate) fn replaced() -> Self {
        Self::refused(409, "STREAM_REPLACED", "another stream has this name now".to_owned())
    }

    pub(crate) fn history_lost(offset: &str) -> Self {
        let detail = format!(
            "the state cannot be loaded: retention has discarded the messages before {offset}, \
             and no snapshot covers them"
        );
        Self::refused(410, TRIMMED_CODE, detail)
    }

    fn refused(status: u16, code: &str, detail: String) -> Self {
        Self::Refused { status, code: Some(code.to_owned()), detail, retry_after: None }
    }

    pub(crate) fn invalid(cause: impl fmt::Display) -> Self {
        Self::Invalid(cause.to_string())
    }

    pub(crate) fn network(cause: impl fmt::Display) -> Self {
        Self::Network(cause.to_string())
    }

    pub(crate) fn of_request(error: ureq::Error) -> Self {
        match error {
            ureq::Error::BadUri(_) | ureq::Error::Http(_) => Self::invalid(error),
            // A failed TLS handshake, for example with an untrusted certificate.
            ureq::Error::Io(cause) if cause.kind() == io::ErrorKind::InvalidData => {
                Self::invalid(cause)
            }
            _ => Self::network(error),
        }
    }
}

impl fmt::Display for HeadwaterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Conflict => f.write_str("the stream does not end at the expected offset"),
            Self::Refused { code: Some(code), detail, .. } => write!(f, "{code}: {detail}"),
            Self::Refused { detail, .. } | Self::Invalid(detail) => f.write_str(detail),
            Self::Network(cause) => write!(f, "no complete answer from the server: {cause}"),
        }
    }
}

impl std::error::Error for HeadwaterError {}

/// Counts errors with one of these codes as success.
pub(crate) fn ignoring<T>(codes: &[&str], result: Result<T>) -> Result<()> {
    match result {
        Err(error) if !error.code().is_some_and(|code| codes.contains(&code)) => Err(error),
        _ => Ok(()),
    }
}
