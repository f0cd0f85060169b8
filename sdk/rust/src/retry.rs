//! Which failures are retried, after which delay, and for how long.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::error::{HeadwaterError, Result};

pub(crate) const FIRST_DELAY: Duration = Duration::from_millis(100);
pub(crate) const MAX_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_AFTER: Duration = Duration::from_mins(1);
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
    /// Only an operation without a limit on retries does.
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

/// How long an operation is retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Patience {
    /// From its first failure on.
    For(Duration),
    Unlimited,
}

impl Patience {
    pub(crate) const NONE: Self = Self::For(Duration::ZERO);
}

/// Delays that double, less up to half at random.
#[derive(Debug, Clone)]
pub struct Backoff {
    next: Duration,
    max: Duration,
}

impl Default for Backoff {
    /// The delays between the attempts of a request.
    fn default() -> Self {
        Self::new(FIRST_DELAY, MAX_DELAY)
    }
}

impl Backoff {
    /// Delays from `first` to `max`.
    pub fn new(first: Duration, max: Duration) -> Self {
        Self { next: first, max }
    }

    /// The delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.next / 100 * (51 + getrandom::u32().unwrap_or_default() % 50);
        self.next = self.max.min(self.next.saturating_mul(2));
        delay
    }
}

/// The failures in a row of one operation.
pub(crate) struct Retry {
    patience: Patience,
    backoff: Backoff,
    failed_at: Option<Instant>,
    renewals_left: u32,
}

impl Retry {
    pub(crate) fn new(patience: Patience, has_stored_token: bool) -> Self {
        let renewals_left = match patience {
            // Without a stored token, the first attempt already has a new one.
            Patience::For(_) => has_stored_token.into(),
            Patience::Unlimited => MAX_REFUSED_TOKENS - 1,
        };
        Self { patience, backoff: Backoff::default(), failed_at: None, renewals_left }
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
        let backoff = self.backoff.next_delay();
        let elapsed = self.failed_at.get_or_insert_with(Instant::now).elapsed();
        match (kind, self.patience) {
            (Kind::TokenRefused, _) if self.renewals_left > 0 => self.renewals_left -= 1,
            (Kind::Temporary | Kind::Lasting, Patience::Unlimited) => {}
            (Kind::Temporary, Patience::For(limit))
                if asked.saturating_add(backoff) <= limit.saturating_sub(elapsed) => {}
            _ => return Err(error),
        }
        Ok(asked.min(MAX_RETRY_AFTER) + backoff)
    }
}
