//! Which failures are retried, after which delay, and for how long.

mod schedule;

use std::time::Duration;

use tokio::time::sleep;

pub use self::schedule::{Backoff, Patience, Schedule};
pub(crate) use self::schedule::{FIRST_DELAY, MAX_DELAY};
use crate::error::{HeadwaterError, Result};

/// An operation without a limit on retries fails at this refused token in a row.
const MAX_REFUSED_TOKENS: u32 = 3;

/// The result of one attempt.
pub(crate) type Attempt<T> = Result<T, Failure>;

#[derive(Debug, Clone)]
pub(crate) struct Failure {
    pub(crate) error: HeadwaterError,
    pub(crate) kind: Kind,
}

impl Failure {
    /// Whether a read of several streams would fail again. The server responds with 408 if a proxy
    /// does not pass on the body.
    pub(crate) fn rules_out_endpoint(&self) -> bool {
        matches!(self.kind, Kind::Final | Kind::Lasting) || self.error.status() == Some(408)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Each operation retries it.
    Temporary,
    /// Only an operation without a limit on retries repeats the request.
    Lasting,
    /// The server has refused a token that can be renewed.
    TokenRefused,
    /// The token function has ended the request.
    Denied,
    Final,
}

impl Kind {
    pub(crate) fn of_refusal(status: u16, code: Option<&str>) -> Self {
        match (status, code) {
            (_, Some("DISK_FULL")) => Self::Lasting,
            (501 | 505 | 507, _) | (_, Some("DATA_DAMAGED")) => Self::Final,
            (408 | 421 | 425 | 429 | 500..=599, _) => Self::Temporary,
            _ => Self::Final,
        }
    }
}

impl From<HeadwaterError> for Failure {
    fn from(error: HeadwaterError) -> Self {
        let kind = match error.status() {
            Some(status) => Kind::of_refusal(status, error.code()),
            None if matches!(error, HeadwaterError::Network(_)) => Kind::Temporary,
            None => Kind::Final,
        };
        Self { error, kind }
    }
}

impl HeadwaterError {
    /// Whether the same call can succeed later, because the server is unreachable or busy.
    ///
    /// The client has already retried for [`retry_for`](crate::AsyncHeadwater::retry_for). A write
    /// may have been applied, so repeat only one that has a key.
    pub fn is_retryable(&self) -> bool {
        matches!(Failure::from(self.clone()).kind, Kind::Temporary | Kind::Lasting)
    }
}

/// Decides by their kind which failures of one operation are retried.
pub(crate) struct Retry {
    schedule: Schedule,
    renewals_left: u32,
}

impl Retry {
    pub(crate) fn new(patience: Patience, has_stored_token: bool) -> Self {
        let renewals_left = match patience {
            // Without a stored token, the first attempt already has a new one.
            Patience::Retries(_) | Patience::For(_) => has_stored_token.into(),
            Patience::Unlimited => MAX_REFUSED_TOKENS - 1,
        };
        Self { schedule: Schedule::new(patience, Backoff::default()), renewals_left }
    }

    /// Waits until the next attempt is due, or returns the error that ends the operation.
    pub(crate) async fn wait(&mut self, failure: Failure) -> Result<()> {
        sleep(self.delay(failure)?).await;
        Ok(())
    }

    pub(crate) fn delay(&mut self, Failure { error, kind }: Failure) -> Result<Duration> {
        let asked = match &error {
            HeadwaterError::Refused { retry_after: Some(asked), .. } => *asked,
            _ => Duration::ZERO,
        };
        let (delay, is_in_time) = self.schedule.after_failure(asked);
        match kind {
            Kind::TokenRefused if self.renewals_left > 0 => self.renewals_left -= 1,
            Kind::Lasting if self.schedule.is_unlimited() => {}
            Kind::Temporary if is_in_time => {}
            _ => return Err(error),
        }
        Ok(delay)
    }
}
