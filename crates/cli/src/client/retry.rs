//! Which failures the commands retry, and for how long. The package's [`Schedule`] repeats them.

use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use headwater_client::internal::{Backoff, Patience, Schedule};
use http::StatusCode;

use crate::failure::{Failure, Outcome};
use crate::interrupt;
use crate::output::screen::say;

const SHORT_DELAY: Duration = Duration::from_millis(100);
const POLL_DELAY: Duration = Duration::from_millis(500);
const MINUTE: Patience = Patience::For(Duration::from_mins(1));

/// For a server whose answers lag behind one of its reads.
const LAGGING: Schedule = Schedule::new(MINUTE, Backoff::new(SHORT_DELAY, POLL_DELAY));
/// For a copy whose source was trimmed or got another snapshot meanwhile.
const STALE: Schedule = Schedule::new(Patience::Retries(3), Backoff::new(SHORT_DELAY, SHORT_DELAY));
const RATE_LIMITED: Schedule = Schedule::new(MINUTE, Backoff::new(POLL_DELAY, POLL_DELAY));
const DEAD_CONNECTION: Schedule =
    Schedule::new(Patience::Retries(1), Backoff::new(SHORT_DELAY, SHORT_DELAY));
const RECONNECTING: Backoff = Backoff::new(SHORT_DELAY, Duration::from_secs(7));

/// Repeats `ask` until it has a result. Returns `None` after a minute.
pub(crate) fn while_lagging<T>(
    ask: impl Fn() -> Result<Option<T>, Failure>,
) -> Result<Option<T>, Failure> {
    LAGGING.repeat(ask, |answer| matches!(answer, Ok(None)))
}

/// Repeats `copy` if a retained offset or a snapshot has changed between two of its requests.
pub(crate) fn while_stale<T>(copy: impl FnMut() -> Result<T, Failure>) -> Result<T, Failure> {
    STALE.repeat(copy, |copied| copied.as_ref().is_err_and(Failure::is_stale))
}

/// Sends a request, and repeats it while the server gets too many. The retries begin anew if other
/// threads of the command were served meanwhile, since those use up the same limit.
pub(crate) fn while_rate_limited<T>(send: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
    static SERVED: AtomicU64 = AtomicU64::new(0);
    let is_limited = |sent: &Result<T, _>| sent.as_ref().is_err_and(Failure::is_rate_limited);
    loop {
        let served = SERVED.load(Ordering::Relaxed);
        let sent = RATE_LIMITED.repeat(&send, is_limited);
        if !is_limited(&sent) || SERVED.load(Ordering::Relaxed) == served {
            SERVED.fetch_add(u64::from(sent.is_ok()), Ordering::Relaxed);
            return sent;
        }
    }
}

/// Sends a request that does no harm if the server gets it twice. Repeats it while the server gets
/// too many, and once on a new connection if its connection is dead.
pub(crate) fn repeatable<T>(send: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
    let is_dead = |sent: &Result<T, _>| sent.as_ref().is_err_and(Failure::is_dead_connection);
    DEAD_CONNECTION.repeat(|| while_rate_limited(&send), is_dead)
}

/// Tells the user why a request is repeated.
#[derive(Default)]
pub(crate) struct Notice {
    is_reconnecting: bool,
}

impl Notice {
    /// Reports an outage once per request. A rate limit can delay every request, so it is reported
    /// once per command.
    pub(crate) fn before_retry(&mut self, failure: &Failure) {
        static RATE_LIMIT: Once = Once::new();
        if failure.status() == Some(StatusCode::TOO_MANY_REQUESTS) {
            RATE_LIMIT.call_once(|| say(format_args!("slowing down: {}", failure.reason())));
        } else if !self.is_reconnecting {
            self.is_reconnecting = true;
            say(format_args!("reconnecting: {}", failure.reason()));
        }
    }
}

/// Repeats `read` while the server is unavailable, at most `retries_max` times if that is set.
pub(crate) fn while_unavailable<T>(
    retries_max: Option<u64>,
    mut read: impl FnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let patience = retries_max.map_or(Patience::Unlimited, Patience::Retries);
    let mut notice = Notice::default();
    Schedule::new(patience, RECONNECTING).repeat(
        || interrupt::check().and_then(|()| read()),
        |result| {
            let failure = result.as_ref().err().filter(|failure| failure.is_transient());
            failure.inspect(|failure| notice.before_retry(failure)).is_some()
        },
    )
}

/// Reads the next page of a stream through any outage. `read` returns the least time from its
/// request to the next one, which has passed afterwards.
pub(crate) fn follow_once(read: impl FnMut() -> Result<Option<Duration>, Failure>) -> Outcome {
    let begun = Instant::now();
    if let Some(interval) = while_unavailable(None, read)? {
        thread::sleep(interval.saturating_sub(begun.elapsed()));
    }
    Ok(())
}
