//! The errors of connections.

use std::error::Error;
use std::fmt;
use std::io::{self, ErrorKind};

use headwater_connector::{Cause, InvalidProxy, causes};

use crate::error::HeadwaterError;

/// Nothing has arrived in time.
#[derive(Debug)]
pub(super) struct Silence {
    pub(super) has_answered: bool,
}

impl fmt::Display for Silence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("timeout")
    }
}

impl Error for Silence {}

impl From<Silence> for io::Error {
    fn from(silence: Silence) -> Self {
        Self::new(ErrorKind::TimedOut, silence)
    }
}

/// Whether a server that has answered before is silent, so that a new connection may work.
pub fn is_dead(error: &io::Error) -> bool {
    let silence = error.get_ref().and_then(|inner| inner.downcast_ref::<Silence>());
    silence.is_some_and(|silence| silence.has_answered)
}

/// The root cause of an HTTP library's error. Its kind is `InvalidData` only after a failed TLS
/// handshake, and `InvalidInput` for an unusable proxy.
pub(super) fn to_io(error: &(dyn Error + 'static), is_connecting: bool) -> io::Error {
    let kind = match causes(error).filter_map(kind_of).last() {
        Some(ErrorKind::InvalidData | ErrorKind::InvalidInput) if !is_connecting => None,
        kind => kind,
    };
    io::Error::new(kind.unwrap_or(ErrorKind::Other), Cause::of(error))
}

fn kind_of(error: &(dyn Error + 'static)) -> Option<ErrorKind> {
    if let Some(error) = error.downcast_ref::<io::Error>() {
        return Some(error.kind());
    }
    if error.downcast_ref().is_some_and(hyper::Error::is_incomplete_message) {
        return Some(ErrorKind::UnexpectedEof);
    }
    error.is::<InvalidProxy>().then_some(ErrorKind::InvalidInput)
}

/// A failed TLS handshake and an unusable proxy are not worth a retry.
pub(crate) fn of_io(error: io::Error) -> HeadwaterError {
    error.downcast().unwrap_or_else(|error: io::Error| match error.kind() {
        ErrorKind::InvalidData | ErrorKind::InvalidInput => HeadwaterError::bad_connection(error),
        _ => HeadwaterError::network(error),
    })
}
