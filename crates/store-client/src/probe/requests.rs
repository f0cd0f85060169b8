//! Tries each kind and size of request that a server needs.

use std::ops::Range;
use std::time::{Duration, Instant};

use bytes::Bytes;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng as _};

use super::{TIMEOUT, concurrently, retry, with_object};
use crate::deadline::with_cutoff;
use crate::failure::{is_throttling, refused, transient};
use crate::store::{Error, ErrorKind, ObjectStore, Result};

const OLD: Bytes = Bytes::from_static(b"the first version");
const NEW: Bytes = Bytes::from_static(b"its replacement");
/// The time for the upload and the download of the large object together. A slower transfer is
/// abandoned, and is no failure.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(3);
/// The timeout of the last attempt of a listing. `MinIO` can queue it behind another process's
/// listing of millions of objects.
const QUEUED_LISTING_TIMEOUT: Duration = Duration::from_mins(5);

/// Takes the key of its object.
type Check<'a> = &'a (dyn Fn(&str) -> Result<()> + Sync);

/// Tries PUT, conditional PUT, GET, ranged GET, LIST and DELETE, and an object of `largest` bytes.
/// A store without conditional writes passes.
///
/// Returns the error of a request that keeps failing. Writes and deletes objects below `probe/`.
/// Each call needs a new `id`.
pub fn probe_requests(store: &dyn ObjectStore, id: u128, largest: usize) -> Result<()> {
    let checks: [Check<'_>; 5] = [
        &|key| overwrite(store, key),
        &|key| create(store, key),
        &|key| read_ranges(store, key, &[4..9, 10..1 << 20]),
        &|key| list(store, key, &[("probe/", &key[..key.len() - 1])]),
        &|key| transfer(store, key, largest),
    ];
    run(store, &format!("probe/{id:032x}-request"), &checks)
}

/// Like [`probe_requests`], for the further forms of ranged GET and LIST that a recovery uses.
pub fn probe_recovery_reads(store: &dyn ObjectStore, id: u128) -> Result<()> {
    let checks: [Check<'_>; 2] = [
        &|key| {
            // The search for the end of a log reads ranges of missing objects.
            ranged(store, key, || expect_missing(store.get(key, Some(0..1), TIMEOUT)?))?;
            // Stores differ where a range reaches the end of an object, or covers all of it.
            read_ranges(store, key, &[0..1, 0..OLD.len(), 0..OLD.len() + 1])
        },
        // From the start, after an existing key, and below an unused prefix.
        &|key| {
            list(store, key, &[("probe/", ""), ("probe/", key), (&format!("{key}-unused/"), "")])
        },
    ];
    run(store, &format!("probe/{id:032x}-read"), &checks)
}

/// Runs the checks side by side, each with a key that begins with `name`.
fn run(store: &dyn ObjectStore, name: &str, checks: &[Check<'_>]) -> Result<()> {
    let checked = concurrently(checks.len(), |index| {
        let key = format!("{name}-{index}");
        with_object(store, &key, TIMEOUT, || checks[index](&key))
    });
    checked.map(drop)
}

/// Reads before each write, so that a caching proxy shows.
fn overwrite(store: &dyn ObjectStore, key: &str) -> Result<()> {
    retry(|| expect_missing(store.get(key, None, TIMEOUT)?))?;
    retry(|| store.put(key, OLD, TIMEOUT))?;
    retry(|| compare("GET", store.get(key, None, TIMEOUT)?, &OLD))?;
    retry(|| store.put(key, NEW, TIMEOUT))?;
    retry(|| match store.get(key, None, TIMEOUT)? {
        Some(body) if body == OLD => {
            Err(refused("GET: a replaced object has its old content: turn off the proxy's cache"))
        }
        body => compare("GET", body, &NEW),
    })
}

fn create(store: &dyn ObjectStore, key: &str) -> Result<()> {
    retry(|| match store.create(key, OLD, TIMEOUT) {
        Ok(_) => compare("GET", store.get(key, None, TIMEOUT)?, &OLD),
        Err(error) if error.kind == ErrorKind::Unsupported => Ok(()),
        Err(error) => Err(error),
    })
}

fn read_ranges(store: &dyn ObjectStore, key: &str, ranges: &[Range<usize>]) -> Result<()> {
    retry(|| store.put(key, OLD, TIMEOUT))?;
    for &Range { start, end } in ranges {
        let read = || store.get(key, Some(start as u64..end as u64), TIMEOUT);
        ranged(store, key, || compare("ranged GET", read()?, &OLD[start..end.min(OLD.len())]))?;
    }
    Ok(())
}

fn ranged(store: &dyn ObjectStore, key: &str, read: impl Fn() -> Result<()>) -> Result<()> {
    let plain = || store.get(key, None, TIMEOUT).map(drop);
    retry_with_control(read, plain, "ranged GETs fail while others work: allow Range headers")
}

/// Lists each prefix after its key. Listings may be out of date, so the object may be absent.
fn list(store: &dyn ObjectStore, key: &str, listings: &[(&str, &str)]) -> Result<()> {
    retry(|| store.put(key, OLD, TIMEOUT))?;
    for (prefix, after) in listings {
        let read =
            |timeout| match store.list(prefix, after, timeout)?.iter().find(|it| it.key == key) {
                Some(object) if object.len != OLD.len() as u64 => {
                    Err(transient("LIST: the size of an object differs from what was written"))
                }
                _ => Ok(()),
            };
        let get = || store.get(key, None, TIMEOUT).map(drop);
        let wait = || {
            let timeout = QUEUED_LISTING_TIMEOUT;
            tracing::info!(prefix, ?timeout, "trying a listing with a longer timeout");
            read(timeout)
        };
        confirm_failure(retry(|| read(TIMEOUT)), get, wait, "a listing fails while GETs work")?;
    }
    Ok(())
}

fn transfer(store: &dyn ObjectStore, key: &str, len: usize) -> Result<()> {
    let body = random_bytes(len);
    let small_put = || store.put(key, OLD, TIMEOUT);
    let put = || store.put(key, body.clone(), TIMEOUT);
    let Some(time_left) = large_request("PUT", len, TRANSFER_TIME_MAX, put, small_put)? else {
        return Ok(());
    };
    let small_get = || store.get(key, Some(0..1), TIMEOUT).map(drop);
    let get = || compare("GET", store.get(key, None, TIMEOUT)?, &body);
    large_request("GET", len, time_left, get, small_get).map(drop)
}

/// Returns what is left of `time`, or `None` if the request is too slow.
fn large_request(
    name: &str,
    len: usize,
    time: Duration,
    large: impl Fn() -> Result<()>,
    small: impl Fn() -> Result<()>,
) -> Result<Option<Duration>> {
    let attempt = || {
        let start = Instant::now();
        let result = with_cutoff(start + time, &large);
        match time.checked_sub(start.elapsed()) {
            None if result.as_ref().is_err_and(is_unexplained) => Ok(None),
            time_left => result.map(|()| time_left),
        }
    };
    let advice = format!(
        "a {name} of {len} bytes fails while small ones work: raise the proxy's size limit, such \
         as client_max_body_size"
    );
    retry_with_control(attempt, small, &advice)
}

/// Like [`retry`]. A transient error becomes a refusal if it lasts while the `control` request
/// works: the store is not away then.
fn retry_with_control<T>(
    attempt: impl Fn() -> Result<T>,
    control: impl Fn() -> Result<()>,
    advice: &str,
) -> Result<T> {
    confirm_failure(retry(&attempt), control, attempt, advice)
}

/// Makes one last `attempt` if `result` is a transient error and the `control` request works.
fn confirm_failure<T>(
    result: Result<T>,
    control: impl Fn() -> Result<()>,
    attempt: impl Fn() -> Result<T>,
    advice: &str,
) -> Result<T> {
    match result {
        Err(error) if is_unexplained(&error) && control().is_ok() => attempt().map_err(|error| {
            if is_unexplained(&error) { refused(format!("{advice}: {error}")) } else { error }
        }),
        result => result,
    }
}

fn is_unexplained(error: &Error) -> bool {
    error.kind == ErrorKind::Transient && !is_throttling(error)
}

fn expect_missing(body: Option<Bytes>) -> Result<()> {
    body.map_or(Ok(()), |_| Err(transient("GET of a missing key: the response has content")))
}

fn compare(request: &str, body: Option<Bytes>, expected: &[u8]) -> Result<()> {
    match body {
        Some(body) if body == expected => Ok(()),
        Some(_) => Err(transient(format!("{request}: the content differs from what was written"))),
        None => Err(refused(format!(
            "{request}: an object is missing after its PUT: check the endpoint, and turn off the \
             proxy's cache"
        ))),
    }
}

/// Bytes that no proxy can compress.
fn random_bytes(len: usize) -> Bytes {
    let mut bytes = vec![0; len];
    SplitMix64::seed_from_u64(0).fill_bytes(&mut bytes);
    bytes.into()
}
