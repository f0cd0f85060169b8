//! Repeats requests that can succeed later.

use std::sync::Once;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use headwater_client::internal::Backoff;
use http::StatusCode;

use crate::failure::Failure;
use crate::interrupt;
use crate::output::screen::say;

/// Retries while the server gets too many requests, and the wait before each.
const REPEATS_MAX: usize = 120;
const REPEAT_AFTER: Duration = Duration::from_millis(500);

/// Bounds of the wait before reconnecting.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(7);
/// A request that lasted this long had reached a working server, so its end resets the backoff.
const LIFE_MIN: Duration = Duration::from_secs(1);

/// Retries of a copy whose source was trimmed or got another snapshot meanwhile.
const STALE_RETRIES_MAX: usize = 3;

/// How long the answers of a server may lag behind one of its reads.
const LAG_MAX: Duration = Duration::from_mins(1);

/// Repeats `ask` until it has a result. Returns `None` after [`LAG_MAX`].
pub(crate) fn while_lagging<T>(
    ask: impl Fn() -> Result<Option<T>, Failure>,
) -> Result<Option<T>, Failure> {
    let begun = Instant::now();
    let mut backoff = Backoff::new(BACKOFF_MIN, REPEAT_AFTER);
    loop {
        match ask()? {
            None if begun.elapsed() < LAG_MAX => thread::sleep(backoff.next_delay()),
            result => return Ok(result),
        }
    }
}

/// Repeats `copy` if a retained offset or a snapshot has changed between two of its requests.
pub(crate) fn while_stale<T>(copy: impl FnMut() -> Result<T, Failure>) -> Result<T, Failure> {
    repeat(copy, Failure::is_stale, STALE_RETRIES_MAX, BACKOFF_MIN)
}

/// Sends a request, and repeats it while the server gets too many. The retries begin anew if other
/// threads of the command were served meanwhile, since those use up the same limit.
pub(crate) fn while_rate_limited<T>(send: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
    static SERVED: AtomicU64 = AtomicU64::new(0);
    loop {
        let served = SERVED.load(Ordering::Relaxed);
        match repeat(&send, Failure::is_rate_limited, REPEATS_MAX, REPEAT_AFTER) {
            Err(failure)
                if failure.is_rate_limited() && SERVED.load(Ordering::Relaxed) > served => {}
            sent => {
                SERVED.fetch_add(u64::from(sent.is_ok()), Ordering::Relaxed);
                return sent;
            }
        }
    }
}

/// Sends a request that does no harm if the server gets it twice. Repeats it while the server gets
/// too many, and once on a new connection if its connection is dead.
pub(crate) fn repeatable<T>(send: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
    repeat(|| while_rate_limited(&send), Failure::is_dead_connection, 1, BACKOFF_MIN)
}

fn repeat<T>(
    mut send: impl FnMut() -> Result<T, Failure>,
    is_retryable: fn(&Failure) -> bool,
    retries_max: usize,
    delay: Duration,
) -> Result<T, Failure> {
    for _ in 0..retries_max {
        match send() {
            Err(failure) if is_retryable(&failure) => thread::sleep(delay),
            sent => return sent,
        }
    }
    send()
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
    let shortest = Backoff::new(BACKOFF_MIN, BACKOFF_MAX);
    let (mut retries, mut backoff) = (0, shortest.clone());
    let mut notice = Notice::default();
    loop {
        interrupt::check()?;
        let begun = Instant::now();
        let failure = match read() {
            Err(failure) if failure.is_transient() && retries_max != Some(retries) => failure,
            done => return done,
        };
        notice.before_retry(&failure);
        if begun.elapsed() >= LIFE_MIN {
            backoff = shortest.clone();
        }
        thread::sleep(backoff.next_delay());
        retries += 1;
    }
}
