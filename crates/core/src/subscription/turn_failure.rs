//! Why a turn of a pool has failed (`protocol.md` §25.9).

use super::progress::shortened;
use super::retry::RETRY_AFTER_MS_MAX;

/// What a worker reports with the last ack of a turn that has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TurnFailure {
    /// The handler's error. It can quote messages, so it must be neither stored nor logged.
    pub error: Option<Box<str>>,
    /// The shortest delay before the next wake of the stream, in milliseconds.
    pub retry_after_ms: Option<u64>,
}

impl TurnFailure {
    /// Cuts both values to their limits. `None` if the worker has sent neither.
    pub fn new(error: Option<&str>, retry_after_ms: Option<u64>) -> Option<Self> {
        (error.is_some() || retry_after_ms.is_some()).then(|| Self {
            error: error.map(|error| shortened(error).into()),
            retry_after_ms: retry_after_ms.map(|ms| ms.min(RETRY_AFTER_MS_MAX)),
        })
    }
}
