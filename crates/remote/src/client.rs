//! Requests to the object store, with retries and counters.

mod timeouts;

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use headwater_format::error::{Error, Result};
use headwater_objects::{self as objects, Created, ErrorKind, Listed, ObjectStore};

use self::timeouts::{Class, Timeouts};
use crate::clock::Clock;
use crate::layout::Mode;
use crate::settings::Settings;

/// The first pause between two attempts, and the longest one. It doubles each time.
const PAUSE: Range<Duration> = Duration::from_millis(10)..Duration::from_millis(500);

/// The kinds of requests, as stores bill them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Writes an object.
    Put,
    /// Reads an object.
    Get,
    /// Deletes an object.
    Delete,
    /// Lists objects.
    List,
}

/// An object store with retries. A call fails as `Unavailable` after [`Settings::timeout`], or at
/// once if the store refuses it.
pub struct Client {
    store: Arc<dyn ObjectStore>,
    clock: Arc<dyn Clock>,
    settings: Settings,
    /// No attempt begins after this time.
    deadline: OnceLock<Duration>,
    timeouts: Timeouts,
    requests: [AtomicU64; 4],
    failures: AtomicU64,
}

impl Client {
    /// A client for `store`.
    pub fn new(
        store: Arc<dyn ObjectStore>,
        clock: Arc<dyn Clock>,
        settings: Settings,
    ) -> Arc<Self> {
        let (deadline, timeouts, requests, failures) = Default::default();
        Arc::new(Self { store, clock, settings, deadline, timeouts, requests, failures })
    }

    /// The settings in use.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The number of requests so far. Each attempt counts.
    pub fn requests(&self, operation: Operation) -> u64 {
        self.requests[operation as usize].load(Ordering::Relaxed)
    }

    /// The number of failed attempts so far.
    pub fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// Lets all calls fail after `grace`, so that the process can end while the store is away.
    pub fn close_after(&self, grace: Duration) {
        self.deadline.get_or_init(|| self.now() + grace);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.deadline.get().is_some_and(|deadline| self.now() >= *deadline)
    }

    pub(crate) fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    pub(crate) fn now(&self) -> Duration {
        self.clock.now()
    }

    pub(crate) fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>> {
        let class = if range.is_some() { Class::Foreground } else { Class::of(key) };
        self.retry(key, class, move |timeout| self.try_get(key, range.clone(), timeout))
    }

    /// Reads an object that must exist.
    pub(crate) fn require(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes> {
        let missing = || Error::corrupt(key, 0, "the object is missing from the store");
        self.get(key, range)?.ok_or_else(missing)
    }

    /// Reads an object with a single attempt.
    pub(crate) fn get_once(&self, key: &str) -> objects::Result<Option<Bytes>> {
        self.try_get(key, None, self.timeouts.get(Class::Foreground))
    }

    pub(crate) fn put(&self, key: &str, body: &Bytes) -> Result<()> {
        self.put_as(Class::of(key), key, body)
    }

    /// Like [`Self::put`], while a client waits.
    pub(crate) fn put_in_foreground(&self, key: &str, body: &Bytes) -> Result<()> {
        self.put_as(Class::Foreground, key, body)
    }

    pub(crate) fn delete(&self, key: &str) -> Result<()> {
        self.retry(key, Class::Small, |timeout| self.count(Operation::Delete).delete(key, timeout))
    }

    pub(crate) fn list(&self, prefix: &str, after: &str) -> Result<Vec<Listed>> {
        self.retry(prefix, Class::Log, |timeout| {
            self.count(Operation::List).list(prefix, after, timeout)
        })
    }

    /// Writes an object unless the key exists. Returns the object that the key has afterwards.
    /// That is also `body` if an earlier attempt has written it.
    pub(crate) fn create(&self, key: &str, body: &Bytes, mode: Mode) -> Result<Bytes> {
        self.retry(key, Class::of(key), |timeout| {
            match self.count(Operation::Put).create(key, body.clone(), timeout) {
                Ok(Created::Now) => Ok(body.clone()),
                Ok(Created::Exists) => self.try_get(key, None, timeout)?.ok_or_else(|| {
                    let message = "another request is writing the object".to_owned();
                    objects::Error { kind: ErrorKind::Transient, message }
                }),
                // A replica has one writer, so any store will do.
                Err(error) if error.kind == ErrorKind::Unsupported && mode == Mode::Replica => {
                    self.count(Operation::Put).put(key, body.clone(), timeout)?;
                    Ok(body.clone())
                }
                Err(error) => Err(error),
            }
        })
    }

    fn put_as(&self, class: Class, key: &str, body: &Bytes) -> Result<()> {
        self.retry(key, class, |timeout| self.count(Operation::Put).put(key, body.clone(), timeout))
    }

    fn try_get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        timeout: Duration,
    ) -> objects::Result<Option<Bytes>> {
        self.count(Operation::Get).get(key, range, timeout)
    }

    /// Counts a request, and returns the store for it.
    fn count(&self, operation: Operation) -> &dyn ObjectStore {
        self.requests[operation as usize].fetch_add(1, Ordering::Relaxed);
        &*self.store
    }

    fn retry<T>(
        &self,
        key: &str,
        class: Class,
        attempt: impl Fn(Duration) -> objects::Result<T>,
    ) -> Result<T> {
        let (until, mut pause) = (self.now() + self.settings.timeout, PAUSE.start);
        while !self.is_closed() {
            let (began, usual) = (self.now(), self.timeouts.get(class));
            let deadline =
                if class == Class::Foreground { Some(&until) } else { self.deadline.get() };
            let result = attempt(deadline.map_or(usual, |it| it.saturating_sub(began).min(usual)));
            self.timeouts.adapt(class, usual, self.now().saturating_sub(began), result.is_ok());
            let error = match result {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            self.failures.fetch_add(1, Ordering::Relaxed);
            tracing::debug!(key, %error, "a request to the object store has failed");
            if error.kind != ErrorKind::Transient || self.now() + pause >= until {
                return Err(Error::unavailable(key, error.message));
            }
            self.clock.sleep(pause);
            pause = (pause * 2).min(PAUSE.end);
        }
        Err(Error::unavailable(key, "the object store did not answer before the server stopped"))
    }
}
