//! Tests whether a store's put-if-absent is atomic.

use std::panic::resume_unwind;
use std::sync::Barrier;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::failure::{error, transient};
use crate::store::{Created, Error, ErrorKind, ObjectStore, Result};

const CONCURRENT_ROUNDS: usize = 4;
const WRITERS: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(3);
const ATTEMPTS_MAX: usize = 40;
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The store is unavailable after this many failures in a row, if they took at least `TIMEOUT`.
const FAILURES_MAX: usize = 12;

/// Checks that only one of several concurrent creates of a key succeeds. Returns `Unsupported` if
/// the store fails the check, and `Transient` if it is unavailable.
///
/// Each round writes and deletes an object below `probe/`. Each call needs a new `id`.
pub fn probe(store: &dyn ObjectStore, id: u128, rounds: usize) -> Result<()> {
    let probe = Probe { store, id, next_round: 0.into(), outage: Mutex::new(Outage::none()) };
    let results = concurrently(CONCURRENT_ROUNDS, |_| {
        (0..rounds.div_ceil(CONCURRENT_ROUNDS)).try_for_each(|_| probe.retry(|| probe.round()))
    });
    most_definite(results.into_iter().filter_map(Result::err)).map_or(Ok(()), Err)
}

struct Probe<'a> {
    store: &'a dyn ObjectStore,
    id: u128,
    next_round: AtomicUsize,
    outage: Mutex<Outage>,
}

/// The failures since the last successful request.
struct Outage {
    since: Instant,
    failures: usize,
}

impl Outage {
    fn none() -> Self {
        Self { since: Instant::now(), failures: 0 }
    }

    fn is_lasting(&self) -> bool {
        self.failures >= FAILURES_MAX && self.since.elapsed() >= TIMEOUT
    }
}

impl Probe<'_> {
    /// A repeated round has a new key, since failed requests may still change the old one.
    fn round(&self) -> Result<()> {
        let round = self.next_round.fetch_add(1, Ordering::Relaxed);
        let key = format!("probe/{:032x}-{round}", self.id);
        let verdict = self.race(&key).and_then(|winner| self.verify(&key, winner));
        verdict.and(self.request(|| self.store.delete(&key, TIMEOUT)))
    }

    /// Returns the winner. A race with too few responses proves nothing, and is `Transient`.
    fn race(&self, key: &str) -> Result<usize> {
        let start = Barrier::new(WRITERS);
        let results = concurrently(WRITERS, |writer| {
            start.wait();
            self.record(self.store.create(key, body(writer), TIMEOUT))
        });
        let winners: Vec<_> = (0..WRITERS).filter(|&at| results[at] == Ok(Created::Now)).collect();
        let responses = results.iter().flatten().count();
        match (&winners[..], most_definite(results.into_iter().filter_map(Result::err))) {
            ([_, _, ..], _) => Err(not_atomic(&format!(
                "{} of {WRITERS} concurrent creates of one key succeeded",
                winners.len()
            ))),
            (_, Some(error)) if error.kind != ErrorKind::Transient => Err(error),
            (&[winner], _) if responses >= WRITERS / 2 => Ok(winner),
            (_, Some(error)) => Err(error),
            (_, None) => {
                Err(transient("the store reports a conflict for each create of a new key"))
            }
        }
    }

    fn verify(&self, key: &str, winner: usize) -> Result<()> {
        if self.request(|| self.store.create(key, body(WRITERS), TIMEOUT))? == Created::Now {
            return Err(not_atomic("a create of an existing key succeeded"));
        }
        match self.request(|| self.store.get(key, None, TIMEOUT))? {
            Some(stored) if stored == body(winner) => Ok(()),
            Some(_) => Err(not_atomic("a failed create replaced an object")),
            None => Err(not_atomic("an object is missing after its create succeeded")),
        }
    }

    fn request<T>(&self, send: impl Fn() -> Result<T>) -> Result<T> {
        self.retry(|| self.record(send()))
    }

    fn record<T>(&self, result: Result<T>) -> Result<T> {
        match result {
            Ok(_) => *self.outage.lock() = Outage::none(),
            Err(_) => self.outage.lock().failures += 1,
        }
        result
    }

    fn retry<T>(&self, attempt: impl Fn() -> Result<T>) -> Result<T> {
        for _ in 1..ATTEMPTS_MAX {
            match attempt() {
                Err(Error { kind: ErrorKind::Transient, .. })
                    if !self.outage.lock().is_lasting() => {}
                result => return result,
            }
            thread::sleep(RETRY_DELAY);
        }
        attempt()
    }
}

fn body(writer: usize) -> Bytes {
    format!("writer {writer}").into()
}

fn not_atomic(reason: &str) -> Error {
    let message = format!("the store has no atomic put-if-absent (If-None-Match: *): {reason}");
    error(ErrorKind::Unsupported, message)
}

fn most_definite(errors: impl Iterator<Item = Error>) -> Option<Error> {
    errors.min_by_key(|error| error.kind == ErrorKind::Transient)
}

fn concurrently<T: Send>(count: usize, work: impl Fn(usize) -> T + Sync) -> Vec<T> {
    let work = &work;
    thread::scope(|scope| {
        let threads: Vec<_> = (0..count).map(|index| scope.spawn(move || work(index))).collect();
        let results = threads.into_iter().map(thread::ScopedJoinHandle::join);
        results.map(|result| result.unwrap_or_else(|panic| resume_unwind(panic))).collect()
    })
}
