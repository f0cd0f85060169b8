//! The error with which a handler delays its next attempt.

use std::error::Error;
use std::fmt;
use std::time::Duration;

/// A handler of a pool returns this error to say when its batch should come again, as after a rate
/// limit. The server delays a stream for at most an hour.
///
/// It also counts as the `source` of another error. In other subscriptions than pools, it is a
/// failure like any other.
///
/// ```
/// # use std::time::Duration;
/// # use headwater_client::*;
/// # async fn send_mails(_: &Batch) -> Result<u16, BoxError> { Ok(200) }
/// async fn handle(delivery: Delivery) -> Result<(), BoxError> {
///     if send_mails(&delivery.batch).await? == 429 {
///         return Err(RetryAfter(Duration::from_secs(30)).into());
///     }
///     Ok(())
/// }
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryAfter(
    /// The shortest time until the next attempt.
    pub Duration,
);

impl fmt::Display for RetryAfter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the handler has asked for a delay of {:?}", self.0)
    }
}

impl Error for RetryAfter {}
