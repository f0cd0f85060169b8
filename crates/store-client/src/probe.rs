//! Tests a store before a server relies on it. This file has what the probes share.

mod copy;
mod fencing;
mod requests;

use std::ops::Range;
use std::panic::resume_unwind;
use std::thread;
use std::time::{Duration, Instant};

pub use self::copy::probe_copy;
pub use self::fencing::probe;
pub use self::requests::{probe_recovery_reads, probe_requests};
use crate::store::{ErrorKind, ObjectStore, Result};

const TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of the only attempt to delete an object after a failure.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);
/// The first delay between attempts, which doubles, and the longest.
const RETRY_DELAY: Range<Duration> = Duration::from_millis(100)..Duration::from_millis(400);
/// A refusal is final after this time and this many repetitions.
const REFUSED_MAX: Duration = Duration::from_secs(2);
const REFUSALS_MIN: usize = 3;
/// How long a request is repeated after transient errors. It is repeated at least once.
const TRANSIENT_MAX: Duration = Duration::from_secs(5);

/// Writes and deletes an object below `probe/`, unless [`ObjectStore::deletion`] is known.
///
/// # Errors
/// The error of a request that keeps failing.
pub fn probe_deletion(store: &dyn ObjectStore, id: u128) -> Result<()> {
    if store.deletion().is_some() {
        return Ok(());
    }
    let key = format!("probe/{id:032x}-deletion");
    with_object(store, &key, TIMEOUT, || retry(|| store.put(&key, "probe".into(), TIMEOUT)))
}

/// Repeats `attempt` until it succeeds or its failure has lasted.
fn retry<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let (start, mut delay) = (Instant::now(), RETRY_DELAY.start);
    let (mut first_refusal, mut refusals) = (None, 0);
    loop {
        let error = match attempt() {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        let has_lasted = if error.kind == ErrorKind::Transient {
            start.elapsed() >= TRANSIENT_MAX && delay > RETRY_DELAY.start
        } else {
            refusals += 1;
            let since = first_refusal.get_or_insert_with(Instant::now);
            since.elapsed() >= REFUSED_MAX && refusals >= REFUSALS_MIN
        };
        if has_lasted {
            return Err(error);
        }
        thread::sleep(delay);
        delay = (delay * 2).min(RETRY_DELAY.end);
    }
}

/// Runs a check that writes `key`, and deletes the object afterwards.
fn with_object<T>(
    store: &dyn ObjectStore,
    key: &str,
    timeout: Duration,
    check: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let result = check();
    let deleted = match &result {
        Err(error) if error.kind != ErrorKind::Unsupported => store.delete(key, CLEANUP_TIMEOUT),
        _ => retry(|| store.delete(key, timeout)),
    };
    result.and_then(|value| deleted.map(|()| value))
}

/// Runs `count` checks side by side. Of their errors, a transient one is returned last.
fn concurrently<T: Send>(
    count: usize,
    check: impl Fn(usize) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    let check = &check;
    let results: Vec<_> = thread::scope(|scope| {
        let threads: Vec<_> = (0..count).map(|index| scope.spawn(move || check(index))).collect();
        let results = threads.into_iter().map(thread::ScopedJoinHandle::join);
        results.map(|result| result.unwrap_or_else(|panic| resume_unwind(panic))).collect()
    });
    let errors = results.iter().filter_map(|result| result.as_ref().err());
    match errors.min_by_key(|error| error.kind == ErrorKind::Transient) {
        Some(error) => Err(error.clone()),
        None => results.into_iter().collect(),
    }
}
